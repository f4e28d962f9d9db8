//! Every kind of mistake in a campaign's file, with the words in which its author is told: `golden/mistakes.txt`.

use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_protocol::campaign::{Campaign, TaskPosition};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::Eligibility;
use fieldmark_protocol::task::TaskVersion;
use fieldmark_protocol::{Kind, RecordId, Runtime};

use super::tests::with_head;
use super::{CampaignSpec, Cost, Trained, draft, preview};
use crate::specs::challenges::Mistake;
use crate::specs::challenges::golden::{NOW_MS, Node};
use crate::specs::spec_file::{Refused, SpecFile};
use crate::testing;

const SOUND: &str = include_str!("golden/sound.toml");
const HEAD: &str = include_str!("golden/head.toml");

/// An author's node that also knows releases with a head: `intents` and `wide` with 77 classes, and `prices` for regression.
/// `encoder` is their backbone, which runs Python on texts.
fn node() -> Node {
    let (mut node, mut author) = (Node::new(), testing::Signer::identity(31));
    let mut backbone = Release {
        runtime: Runtime::Python,
        ..testing::release("1.0.0")
    };
    backbone.inputs[0].datatype = "BYTES".into();
    let classes: Vec<String> = (0..77).map(|class| format!("intent-{class}")).collect();
    let classes: Vec<&str> = classes.iter().map(String::as_str).collect();
    let named = |name: &str| backbone.clone().with_name(name, "1.0.0");
    for release in [
        named("encoder"),
        with_head(named("intents").with_labels(&classes)),
        with_head(named("wide").with_labels(&classes)),
        with_head(named("prices")),
    ] {
        author.say(&mut node.store, Kind::Release, release.encode());
    }
    node
}

/// The parts of these models.
fn trained(view: &ReleaseView, part: &str) -> Result<Trained, Mistake> {
    let release = &view.release;
    let length = match (part, release.name.as_str()) {
        ("", "wide") => return Ok(Trained::head(200, 77)),
        ("", _) => return Ok(Trained::head(96, release.labels.len().max(1))),
        ("head", _) => 650,
        ("block", _) => 5_000,
        ("body", _) => 20_000,
        _ => return Err(Mistake::new("train", "the model has no such part")),
    };
    Ok(Trained {
        parameters: vec![format!("{part}.weight")],
        length,
    })
}

/// What the author's node says to a file.
fn told(node: &Node, text: &str) -> Vec<String> {
    let file = match SpecFile::<CampaignSpec>::read(text.as_bytes()) {
        Ok(file) => file,
        Err(mistakes) => return mistakes,
    };
    match draft(&file.spec, &node.store, &node.operator, NOW_MS, trained) {
        Ok(campaign) => {
            campaign.check().unwrap();
            Cost::of(&campaign).unwrap();
            Vec::new()
        }
        Err(Refused::Mistakes(mistakes)) => file.located(&mistakes),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn mistakes_are_told_in_the_same_words() {
    let node = node();
    for (golden, sound) in [
        (include_str!("golden/mistakes.txt"), SOUND),
        (include_str!("golden/head_mistakes.txt"), HEAD),
    ] {
        assert_eq!(told(&node, sound), Vec::<String>::new());
        testing::told_as_in(golden, sound, |text| told(&node, text));
    }
}

#[test]
fn a_head_campaign_gets_its_defaults() {
    let node = node();
    let drafted = |text: &str| -> Campaign {
        let spec = SpecFile::<CampaignSpec>::read(text.as_bytes()).unwrap().spec;
        draft(&spec, &node.store, &node.operator, NOW_MS, trained).unwrap()
    };
    let campaign = drafted(HEAD);
    let (task, plan) = (&campaign.round, campaign.method.plan().unwrap());
    assert_eq!(
        (task.version, task.round().unwrap().length),
        (TaskVersion::CURRENT, 7_469)
    );
    assert_eq!((task.closes_at_ms, plan.round_ms), (3_600_000, 600_000));
    assert_eq!((plan.scale_micro, plan.prior_micro), (20_000_000, 0));
    assert_eq!((campaign.records, plan.rounds[2].norm_max), (8_000, 983_040));
    let extra = &task.statistics.extra;
    assert_eq!((extra.text_bytes_max, extra.pixels_max), (4_096, 512 * 512));
    // A task lists at most 64 classes, and accuracy needs none.
    assert!(extra.classes.is_empty());
    assert_eq!(task.eligibility, Eligibility::Open);

    let stated = drafted(&format!("{HEAD}round_seconds = 7200\ntext_bytes_max = 256\n")).round;
    assert_eq!(
        (stated.closes_at_ms, stated.statistics.extra.text_bytes_max),
        (7_200_000, 256)
    );
}

#[test]
fn a_head_campaign_that_plans_by_size_leaves_a_tenth_for_the_send_time() {
    let node = node();
    let variances = |keys: &str| {
        let spec = SpecFile::<CampaignSpec>::read(format!("{HEAD}{keys}").as_bytes())
            .unwrap()
            .spec;
        let campaign = draft(&spec, &node.store, &node.operator, NOW_MS, trained).unwrap();
        assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
        Cost::of(&campaign).unwrap();
        let rounds = campaign
            .method
            .plan()
            .unwrap()
            .rounds
            .iter()
            .map(|round| round.sigma_squared);
        Vec::from_iter(rounds.chain([campaign.comparison.sigma_squared]))
    };
    for (plain, sized) in variances("").into_iter().zip(variances("plans_by_size = true\n")) {
        assert!((plain as f64 / sized as f64 - 0.9).abs() < 1e-3);
    }
}

#[test]
fn a_campaign_signs_its_contract_with_the_classes_of_its_model() {
    let node = node();
    for (sound, classes) in [(HEAD, 77), (SOUND, testing::release("1.0.0").labels.len())] {
        let text = format!("{sound}[[column]]\nname = 'x'\ntype = 'text'\n");
        assert_eq!(told(&node, &text), Vec::<String>::new());
        let spec = SpecFile::<CampaignSpec>::read(text.as_bytes()).unwrap().spec;
        let campaign = draft(&spec, &node.store, &node.operator, NOW_MS, trained).unwrap();
        let round = Campaign::decode(&campaign.encode()).unwrap().round;
        assert_eq!(
            (
                round.version,
                round.statistics.extra.contract.unwrap().classes.len()
            ),
            (TaskVersion::CURRENT, classes)
        );
    }
}

#[test]
fn a_preview_checks_everything_but_the_model() {
    let node = node();
    let previewed = |text: &str| {
        let text = text.replace("model = \"intents\"", "model = \"./unpublished\"");
        let spec = SpecFile::<CampaignSpec>::read(text.as_bytes()).unwrap().spec;
        preview(&spec, &node.store, &node.operator, NOW_MS).map_err(|error| error.to_string())
    };
    previewed(HEAD).unwrap().check().unwrap();
    let closed = previewed(&HEAD.replace("open = true", "")).unwrap_err();
    assert!(closed.starts_with("eligible: "), "{closed}");
    let unknown = previewed(&HEAD.replace("aggregator-two", "nobody")).unwrap_err();
    assert!(unknown.starts_with("committee: "), "{unknown}");
}

#[test]
fn every_step_of_a_campaign_can_require_persons() {
    let node = Node::new();
    let mut spec = SpecFile::<CampaignSpec>::read(SOUND.as_bytes()).unwrap().spec;
    spec.per_person = true;
    let trained = Trained {
        parameters: vec!["head.weight".into()],
        length: 650,
    };
    let campaign = draft(&spec, &node.store, &node.operator, NOW_MS, |_, _| Ok(trained)).unwrap();
    let campaign = Campaign::decode(&campaign.encode()).unwrap();
    let position = TaskPosition::default();
    for task in [
        campaign.task(&position),
        campaign.compared(&position, RecordId::new([9; 32])),
    ] {
        assert!(task.statistics.extra.per_person);
        crate::aggregation::params::check(&task).unwrap();
    }
}

#[test]
fn a_restricted_release_is_not_trained() {
    let mut node = Node::new();
    let access = fieldmark_protocol::release::Access::Request;
    let release = testing::release("1.0.0")
        .with_name("closed", "1.0.0")
        .with_access(access, Vec::new());
    testing::Signer::identity(30).say(&mut node.store, release.kind(), release.encode());
    let mistakes = told(&node, &SOUND.replace("model = \"digits", "model = \"closed"));
    assert!(
        mistakes.concat().contains("closed@1.0.0 is restricted"),
        "{mistakes:?}"
    );
}
