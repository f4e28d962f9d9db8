//! New records fall into the topic of the examples that they resemble.

use fieldmark_protocol::task::{ConditionFamily, Conditions, Feature};

use super::*;

const SUBJECTS: [[&str; 6]; 3] = [
    ["invoice", "refund", "charged", "payment", "receipt", "billing"],
    [
        "parcel",
        "courier",
        "tracking",
        "delivery",
        "shipped",
        "warehouse",
    ],
    ["password", "login", "locked", "account", "reset", "username"],
];

/// Eight texts of each subject, each with four of its words. They make three clusters.
fn texts(groups: Option<[&str; 3]>) -> Vec<TextExample> {
    let example = |at: usize| {
        let words = Vec::from_iter(SUBJECTS[at / 8].iter().copied().cycle().skip(at).take(4));
        TextExample {
            group: groups.map(|groups| groups[at / 8].to_owned()),
            text: format!("Please help with the {}.", words.join(" and ")),
        }
    };
    (0..24).map(example).collect()
}

fn topic(topics: &Topics, vector: Vec<f32>) -> String {
    let family = ConditionFamily::Topics(topics.clone());
    let level = family.levels_of(&Feature::Vector(vector)).iter().next().unwrap();
    let name = family.level_names().swap_remove(level);
    Conditions {
        families: vec![family],
        ..Conditions::default()
    }
    .check()
    .unwrap();
    name
}

#[test]
fn clusters_of_texts_are_named_by_their_own_words() {
    let topics = of_texts(&texts(None)).unwrap();
    assert_eq!(topics.names.len(), 3);
    for words in SUBJECTS {
        let name = topic(
            &topics,
            text::vector(&format!("My {} has no {}!", words[0].to_uppercase(), words[3])),
        );
        let mut own = name.strip_prefix("topic ").unwrap().trim_matches('\'').split('/');
        assert!(own.all(|word| words.contains(&word)), "{name}");
    }
    for other in ["Please help with the weather", ""] {
        assert_eq!(topic(&topics, text::vector(other)), "none of these topics");
    }
}

#[test]
fn groups_of_examples_are_the_topics() {
    let topics = of_texts(&texts(Some(["money", "delivery", "access"]))).unwrap();
    assert_eq!(topics.names, ["access", "delivery", "money"]);
    assert_eq!(
        topic(&topics, text::vector("a refund of my payment")),
        "topic 'money'"
    );
}

#[test]
fn images_fall_into_the_topic_of_their_colours() {
    let plain = |colour: [u8; 3]| Picture {
        width: 4,
        height: 4,
        channels: 3,
        bytes: colour.repeat(16),
    };
    let example = |at: u8| {
        let (group, colour) = if at < 5 {
            ("forest", [20, 140 + at, 30])
        } else {
            ("snow", [230 + at; 3])
        };
        ImageExample::new(Some(group.to_owned()), String::new(), &plain(colour))
    };
    let topics = of_images(&Vec::from_iter((0..10).map(example))).unwrap();
    for (colour, expected) in [
        ([30, 150, 40], "topic 'forest'"),
        ([250; 3], "topic 'snow'"),
        ([200, 0, 0], "none of these topics"),
    ] {
        assert_eq!(
            topic(
                &topics,
                Thumbnail::at_usual_size(&plain(colour)).unwrap().vector()
            ),
            expected
        );
    }
}

#[test]
fn too_few_examples_and_too_many_groups_are_refused() {
    let mut examples = texts(None);
    assert_eq!(of_texts(&examples[..9]), Err(TopicsError::TooFewExamples(8)));
    for (at, example) in examples.iter_mut().enumerate() {
        example.group = Some(at.to_string());
    }
    assert_eq!(of_texts(&examples), Err(TopicsError::TooManyGroups(24)));
}
