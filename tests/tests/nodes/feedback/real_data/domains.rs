//! An embedding model and a token classifier from `publish` to a better version and a refit, in isolated mode and with the defaults.

use std::time::Instant;

use anyhow::{Result, ensure};
use fieldmark_tests::{Consortium, OPERATOR, python3};

use super::improving::{Terminals, result_of};
use super::{COMPANIES, DATA, participants, start_among, text};

const DOMAINS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/domains.py");

fn domains(network: &Consortium, arguments: &[&str]) -> Result<String> {
    let mut python = python3(network.people.named(OPERATOR)?.programs())?;
    let output = python
        .args([DOMAINS, DATA])
        .args(arguments)
        .current_dir(network.path(""))
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Takes a model through the loop. Returns the gains of the version and of its refit, in points, on the records that no company has.
#[allow(clippy::print_stderr, reason = "the docs quote this output")]
fn gains(network: &Consortium, source: &str, (case, own): (&str, &str), options: &str) -> Result<[f64; 2]> {
    domains(network, &[&["companies", case], network.companies()].concat())?;
    let model = source.rsplit('/').next().unwrap_or(source).to_lowercase();
    let (mut terminals, started) = (Terminals::new(network), Instant::now());
    let step = |name: &str| eprintln!("{name} after {:.0?}", started.elapsed());
    terminals.enter(OPERATOR, &format!("publish hf:{source}"))?;
    let created = terminals.enter(
        OPERATOR,
        &format!("feedback create {model} {}", participants(network)?),
    )?;
    step("published");
    terminals.join_as_printed(
        &created,
        ["challenge", "show", &format!("{model}-in-use")],
        options,
    )?;
    step("joined");
    result_of(network, &model)?;
    step("reported");
    eprintln!("{}", terminals.enter(OPERATOR, &format!("show {model}"))?);
    let verdict = terminals.improve(&model, "")?;
    step("improved");
    ensure!(text(&verdict, "/metrics/0/outcome")? == "better", "{verdict}");
    terminals.enter(OPERATOR, &format!("pull {model} --out better"))?;
    eprintln!(
        "{}",
        terminals.enter("acme", &format!("refit {model}@1.1.0 --dataset {own} --out own"))?
    );
    step("refitted");
    terminals.check_counts(3)?;
    let score = |folder: &str| {
        anyhow::Ok(
            100.0
                * domains(network, &["score", case, folder])?
                    .trim()
                    .parse::<f64>()?,
        )
    };
    let [parent, version, refitted] = [score(source)?, score("better")?, score("own")?];
    eprintln!(
        "{verdict}\nOn other records: parent {parent:.1}, version {version:.1}, refitted {refitted:.1}"
    );
    Ok([version - parent, refitted - parent])
}

#[test]
#[ignore = "slow: downloads MiniLM, and runs it on 15,000 texts"]
fn minilm_is_improved_on_banking_questions() -> Result<()> {
    let Some(network) = start_among(&COMPANIES, "FIELDMARK_TRANSFORMERS")? else {
        return Ok(());
    };
    let [version, refitted] = gains(
        &network,
        "sentence-transformers/all-MiniLM-L6-v2",
        ("banking77", "acme-faq"),
        "--public-corpus",
    )?;
    ensure!(
        version >= 4.5 && refitted >= 9.0,
        "the gains are {version} and {refitted}"
    );
    let card = std::fs::read_to_string(network.path("better/README.md"))?;
    ensure!(
        card.contains("Embed your passages again") && network.path("better/embedding_matrix.npy").exists(),
        "{card}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: downloads BERT, and runs it on 3,500 sentences"]
fn a_token_classifier_is_improved_on_loan_agreements() -> Result<()> {
    let Some(network) = start_among(
        &["acme", "globex", "initech", "hooli", "umbrella"],
        "FIELDMARK_TRANSFORMERS",
    )?
    else {
        return Ok(());
    };
    let [version, refitted] = gains(&network, "dslim/bert-base-NER", ("sec", "acme.conll"), "")?;
    ensure!(
        version >= 35.0 && refitted >= 35.0,
        "the gains are {version} and {refitted}"
    );
    let card = std::fs::read_to_string(network.path("better/README.md"))?;
    ensure!(card.contains("worse on the domain"), "{card}");
    Ok(())
}
