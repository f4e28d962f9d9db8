//! Every kind of mistake in a campaign's file, with the words in which its author is told: `golden/mistakes.txt`.

use fieldmark_protocol::Kind;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{SCORER_VERSION, TRAINING_VERSION};

use super::{CampaignSpec, Trained, draft};
use crate::challenges::Mistake;
use crate::challenges::golden::{NOW_MS, Node};
use crate::spec_file::{Refused, SpecFile};
use crate::testing;

const SOUND: &str = include_str!("golden/sound.toml");

/// What the author's node says to a file. Its models have a part `head`.
fn told(node: &Node, text: &str) -> Vec<String> {
    let file = match SpecFile::<CampaignSpec>::read(text.as_bytes()) {
        Ok(file) => file,
        Err(mistakes) => return mistakes,
    };
    let signed = draft(
        &file.spec,
        &node.store,
        &node.operator,
        NOW_MS,
        |_, part| match part {
            "head" => Ok(Trained {
                parameters: vec!["head.weight".into()],
                length: 650,
            }),
            _ => Err(Mistake::new("train", "the model has no such part")),
        },
    );
    match signed {
        Ok(campaign) => {
            campaign.check().unwrap();
            Vec::new()
        }
        Err(Refused::Mistakes(mistakes)) => file.located(&mistakes),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn mistakes_are_told_in_the_same_words() {
    let node = Node::new();
    assert_eq!(told(&node, SOUND), Vec::<String>::new());
    testing::told_as_in(include_str!("golden/mistakes.txt"), SOUND, |text| {
        told(&node, text)
    });
}

#[test]
fn a_campaign_has_at_least_the_task_version_of_its_base() {
    let mut node = Node::new();
    let release = Release {
        name: "mood".into(),
        measured_from: SCORER_VERSION,
        ..testing::release("1.0.0")
    };
    testing::Signer::identity(30).say(&mut node.store, Kind::Release, release.encode());
    for (model, version) in [("digits", TRAINING_VERSION), ("mood", SCORER_VERSION)] {
        let mut spec = SpecFile::<CampaignSpec>::read(SOUND.as_bytes()).unwrap().spec;
        spec.model = model.to_owned();
        let trained = Trained {
            parameters: vec!["head.weight".into()],
            length: 650,
        };
        let campaign = draft(&spec, &node.store, &node.operator, NOW_MS, |_, _| Ok(trained)).unwrap();
        campaign.check().unwrap();
        assert_eq!(campaign.round.version, version, "{model}");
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
