//! Tests of the company policy: each rule, and files with mistakes.

use super::*;

const ADA: PublicKey = PublicKey::new([0xad; 32]);

fn model<'m>(license: &'m str, runtime: &'m str) -> Subject<'m> {
    Subject {
        title: "digits@1.0".to_owned(),
        license,
        runtime,
        publisher: Some(ADA),
        origin: None,
    }
}

fn verdict(text: &str, model: &Subject<'_>) -> Result<(), String> {
    let policy = CompanyPolicy::parse("/data/policy.toml", text);
    policy.allows(model).map_err(|error| error.message)
}

#[test]
fn an_absent_rule_allows_everything_and_an_empty_one_nothing() {
    let any = model("proprietary", "python");
    assert_eq!(verdict("", &any), Ok(()));
    assert_eq!(CompanyPolicy::default().allows_mode(Mode::Trusted), Ok(()));
    for rule in ["licenses", "publishers", "runtimes"] {
        let refusal = verdict(&format!("{rule} = []"), &any).unwrap_err();
        assert!(
            refusal.contains(&format!("`{rule}` in /data/policy.toml")),
            "{refusal}"
        );
    }
}

#[test]
fn every_licence_of_a_model_must_be_allowed() {
    let policy = "licences = ['open', 'Llama3.2']";
    for allowed in ["MIT", "llama3.2", "apache-2.0 AND llama3.2"] {
        assert_eq!(verdict(policy, &model(allowed, "onnx")), Ok(()), "{allowed}");
    }
    for refused in ["cc-by-nc-4.0", "mit AND gemma", "open", "unknown", "llama3"] {
        assert!(verdict(policy, &model(refused, "onnx")).is_err(), "{refused}");
    }
    assert!(verdict("licenses = ['mit']", &model("apache-2.0", "onnx")).is_err());
}

#[test]
fn a_hub_owner_admits_own_imports_but_not_a_strangers_claim() {
    let origin = |source: &str| HubOrigin {
        source: source.to_owned(),
        commit: String::new(),
        modified: false,
    };
    let policy = "publishers = ['hf:Qwen', 'ollama:gemma3']";
    let imported = |source: &str, publisher: Option<PublicKey>| {
        let origin = origin(source);
        let subject = Subject {
            publisher,
            origin: Some(&origin),
            ..model("mit", "gguf")
        };
        verdict(policy, &subject).is_ok()
    };
    assert!(imported("hf:qwen/Qwen3-8B", None) && imported("ollama:gemma3:4b", None));
    assert!(!imported("hf:Qwen-copies/Qwen3-8B", None) && !imported("ollama:gemma3n:e2b", None));
    assert!(!imported("hf:Qwen/Qwen3-8B", Some(ADA)));
    assert_eq!(
        verdict(&format!("publishers = ['{ADA}']"), &model("mit", "onnx")),
        Ok(())
    );
}

#[test]
fn a_mistake_allows_nothing_and_is_named() {
    for (text, named) in [
        ("\nlicense = ['mit']", "line 2: unknown field `license`"),
        ("licenses = 'mit'", "line 1"),
        ("publishers = ['ada']", "'ada'"),
        ("publishers = ['hf:']", "'hf:'"),
        ("runtimes = ['pytorch']", "torchscript"),
    ] {
        let refusal = verdict(text, &model("mit", "onnx")).unwrap_err();
        assert!(refusal.contains(named), "{refusal}");
        assert!(
            CompanyPolicy::parse("", text)
                .allows_mode(Mode::Isolated)
                .is_err()
        );
    }
}

#[test]
fn trusted_mode_can_be_forbidden() {
    let policy = CompanyPolicy::parse("policy.toml", "\u{feff}trusted_mode = false\r\n");
    assert_eq!(policy.allows_mode(Mode::Isolated), Ok(()));
    let refusal = policy.allows_mode(Mode::Trusted).unwrap_err();
    assert!(refusal.message.contains("`trusted_mode = false`"), "{refusal}");
}

#[test]
fn own_totals_are_refused_by_their_rule_and_by_a_minimum_of_contributors() {
    let verdict = |text: &str, per_site: bool| {
        let extra = Extra {
            per_site,
            ..Extra::default()
        };
        let policy = CompanyPolicy::parse("policy.toml", text);
        policy.allows_sites(&extra).map_err(|error| error.message)
    };
    for allowed in ["", "per_site = true", "min_contributors = 5\nper_site = true"] {
        assert_eq!(verdict(allowed, true), Ok(()), "{allowed}");
    }
    for (text, rule) in [
        ("per_site = false", "`per_site = false`"),
        ("min_contributors = 5", "`min_contributors`"),
    ] {
        assert!(verdict(text, true).unwrap_err().contains(rule), "{text}");
        assert_eq!(verdict(text, false), Ok(()));
    }
}

#[test]
fn a_rule_or_an_invalid_file_keeps_the_worst_case_send_time() {
    let allows = |text| CompanyPolicy::parse("policy.toml", text).allows_noisy_send_time();
    assert_eq!(
        ["", "noisy_send_time = false", "noisy_send_time = 1"].map(allows),
        [true, false, false]
    );
}
