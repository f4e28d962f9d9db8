//! Model cards from a hub. A card is kept unchanged if a release can use it; otherwise only its header is rewritten.

use fieldmark_protocol::card::{self, CARD_BYTES_MAX, Card, CardError, UNSTATED};
use serde_norway::{Mapping, Value};

/// Keys of the header that Fieldmark reads, besides those of the licence.
const KEYS: [&str; 8] = [
    "license_link",
    "pipeline_tag",
    "library_name",
    "tags",
    "base_model",
    "language",
    "datasets",
    "metrics",
];
/// The limits of a release on the number of tags, and on the length of a tag or licence in bytes.
const VALUES_MAX: usize = 64;
const VALUE_BYTES_MAX: usize = 128;

/// Whether a file holds licence terms, which must usually accompany a copy of the model.
pub(crate) fn is_license_file(path: &str) -> bool {
    let name = path.to_ascii_uppercase();
    let stem = name.trim_end_matches(".TXT").trim_end_matches(".MD");
    let starts = ["LICENSE", "LICENCE", "NOTICE", "COPYING", "USE_POLICY"];
    starts.iter().any(|start| stem.starts_with(start)) && !stem.contains(['/', '.'])
}

/// The licence that a card states.
pub(crate) fn license(text: &str) -> Option<String> {
    let mut header = header(text);
    header.retain(|key, _| key == "license" || key == "license_name");
    parse(&header)
        .map(|card| card.license)
        .filter(|license| license.len() <= VALUE_BYTES_MAX)
}

/// The card with this licence and a header that a release can use, if it needs any change.
pub(crate) fn repaired(text: &str, license: &str) -> Option<String> {
    let fits = |card: &Card| {
        card.tags.len() <= VALUES_MAX
            && card
                .tags
                .iter()
                .chain([&card.task])
                .all(|value| value.len() <= VALUE_BYTES_MAX)
    };
    let stated = Card::parse(text);
    if stated
        .as_ref()
        .is_ok_and(|card| card.license == license && fits(card))
    {
        return None;
    }
    let (original, mut kept) = (header(text), Mapping::new());
    if license == UNSTATED {
        kept.insert("license".into(), "other".into());
        kept.insert("license_name".into(), UNSTATED.into());
    } else {
        kept.insert("license".into(), license.into());
    }
    for key in KEYS {
        let Some(mut value) = original.get(key).cloned() else {
            continue;
        };
        if let Value::Sequence(values) = &mut value {
            values.truncate(VALUES_MAX);
        }
        kept.insert(key.into(), value);
        if !parse(&kept).is_some_and(|card| fits(&card)) {
            kept.remove(key);
        }
    }
    let mut repaired = render(&kept) + card::body(text);
    repaired.truncate(repaired.floor_char_boundary(CARD_BYTES_MAX));
    Some(repaired)
}

/// The YAML header. It is empty if it is missing or malformed, or has anchors, which can expand without bound.
fn header(text: &str) -> Mapping {
    if matches!(
        Card::parse(text),
        Err(CardError::Anchor(_) | CardError::TooLong(_) | CardError::NoHeader)
    ) {
        return Mapping::new();
    }
    let front = text.strip_suffix(card::body(text)).unwrap_or_default();
    let lines: Vec<&str> = front
        .lines()
        .skip(1)
        .take_while(|line| !line.starts_with("---"))
        .collect();
    serde_norway::from_str(&lines.join("\n")).unwrap_or_default()
}

fn render(header: &Mapping) -> String {
    format!(
        "---\n{}---\n",
        serde_norway::to_string(header).unwrap_or_default()
    )
}

fn parse(header: &Mapping) -> Option<Card> {
    Card::parse(&render(header)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_usable_card_is_unchanged() {
        let text = "---\nlicense: other\nlicense_name: acme\nwidget: [{text: x}]\n---\n# M\n";
        assert_eq!(license(text).unwrap(), "acme");
        assert_eq!(repaired(text, "acme"), None);
    }

    #[test]
    fn other_cards_keep_their_text_and_their_usable_keys() {
        let tags = vec!["t"; 100].join(", ");
        let odd = format!(
            "---\nlicense: mit\nlanguage: English (UK)\npipeline_tag: fill-mask\ntags: [{tags}]\n---\n# M\n\nText.\n"
        );
        assert_eq!(license(&odd).unwrap(), "mit");
        let card = Card::parse(&repaired(&odd, "mit").unwrap()).unwrap();
        assert_eq!(
            (card.task.as_str(), card.summary.as_str(), card.tags.len()),
            ("fill-mask", "Text.", VALUES_MAX)
        );
        for text in [
            "# M\n\nText.",
            "---\ntags: [a]\n---\nText.",
            "---\nlicense: other\n---\nText.",
            "---\n[\n---\nText.",
        ] {
            assert_eq!(license(text), None, "{text}");
            for license in [UNSTATED, "mit"] {
                let card = Card::parse(&repaired(text, license).unwrap()).unwrap();
                assert_eq!((card.license.as_str(), card.summary.as_str()), (license, "Text."));
            }
        }
    }

    #[test]
    fn licence_files_are_texts_at_the_top_of_a_repository() {
        assert!(
            ["LICENSE", "license.txt", "USE_POLICY.md", "Notice", "LICENSE-2"]
                .into_iter()
                .all(is_license_file)
        );
        assert!(
            !["license_plates.bin", "licenses/a.txt", "license.py"]
                .into_iter()
                .any(is_license_file)
        );
    }
}
