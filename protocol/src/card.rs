//! Model cards: `README.md` with the Hugging Face YAML header, the single source of licence, tags
//! and task.
//!
//! Of the header's keys those are read that say what a model is and may be used for; keys that others define
//! are left alone. Where Hugging Face takes one value or a list, so does this.

use serde::{Deserialize, Serialize};

/// Most bytes of a card.
pub const CARD_BYTES_MAX: usize = 1024 * 1024;

/// Licences that allow anyone to redistribute a model for any purpose, by their identifiers on the Hugging Face Hub.
const OPEN_LICENSES: &str = "afl-3.0 agpl-3.0 apache-2.0 artistic-2.0 bsd bsd-2-clause bsd-3-clause bsd-3-clause-clear bsl-1.0 \
    cc-by-2.0 cc-by-2.5 cc-by-3.0 cc-by-4.0 cc-by-sa-3.0 cc-by-sa-4.0 cc0-1.0 cdla-permissive-1.0 cdla-permissive-2.0 \
    cdla-sharing-1.0 ecl-2.0 epl-1.0 epl-2.0 eupl-1.1 eupl-1.2 gpl gpl-2.0 gpl-3.0 isc lgpl lgpl-2.1 lgpl-3.0 mit mpl-2.0 ms-pl \
    ncsa odbl odc-by openmdw-1.0 osl-3.0 pddl postgresql unlicense wtfpl zlib";

/// The tag of the additive models that table campaigns train.
pub const ADDITIVE_TAG: &str = "additive-model";
/// The licence in a generated card, until the author chooses one.
pub const UNSTATED: &str = "unstated";
/// What it says in place of the first paragraph.
pub const PURPOSE: &str = "What it does, in a sentence.";
/// What it says in place of the model's training.
pub const TRAINING: &str = "On which data, by whom, until when.";

/// A card that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CardError {
    /// Larger than [`CARD_BYTES_MAX`].
    #[error("the model card has {0} bytes, the limit is {CARD_BYTES_MAX}")]
    TooLong(usize),
    /// No YAML block between two `---` lines at the top.
    #[error(
        "the model card README.md does not start with a YAML header between '---' lines; \
         begin it with\n---\nlicense: apache-2.0\n---"
    )]
    NoHeader,
    /// The header is not YAML of the expected shape.
    #[error("the model card's header cannot be read: {0}")]
    Syntax(String),
    /// A value given a name: aliases of aliases unfold to any size.
    #[error(
        "the model card's header: YAML anchors and aliases are not supported; replace '{0}' with the value itself"
    )]
    Anchor(String),
    /// No licence, so users could not know whether they may run the model.
    #[error("the model card's header has no licence; add a line such as 'license: apache-2.0'")]
    NoLicense,
    /// `license: other` says nothing by itself.
    #[error(
        "the model card's header has 'license: other' without a name; add 'license_name: …' and, if the licence text is \
         available, 'license_link: …'"
    )]
    UnnamedLicense,
    /// A value that cannot be what its key stands for.
    #[error("the model card's header: '{key}: {found}' {problem}")]
    Value {
        /// The key.
        key: &'static str,
        /// What it says.
        found: String,
        /// What is wrong and what to do.
        problem: &'static str,
    },
}

/// What Fieldmark reads of a card.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Card {
    /// `license:`; several are joined by ` AND `. For `other`, the `license_name:`.
    pub license: String,
    /// `license_link:`
    pub license_link: String,
    /// `tags:`
    pub tags: Vec<String>,
    /// `pipeline_tag:`
    pub task: String,
    /// `base_model:`, the models this one was made from, as Hugging Face names them.
    pub base_models: Vec<String>,
    /// `language:`
    pub languages: Vec<String>,
    /// `datasets:`
    pub datasets: Vec<String>,
    /// `metrics:`
    pub metrics: Vec<String>,
    /// `library_name:`
    pub library: String,
    /// First paragraph of the text that is not a heading.
    pub summary: String,
}

/// The header's keys that are read.
#[derive(Deserialize)]
struct Header {
    #[serde(default)]
    license: OneOrMore,
    #[serde(default)]
    license_name: String,
    #[serde(default)]
    license_link: String,
    #[serde(default)]
    tags: OneOrMore,
    #[serde(default)]
    pipeline_tag: String,
    #[serde(default)]
    base_model: OneOrMore,
    #[serde(default)]
    language: OneOrMore,
    #[serde(default)]
    datasets: OneOrMore,
    #[serde(default)]
    metrics: OneOrMore,
    #[serde(default)]
    library_name: String,
}

/// A text, or a list of texts. YAML reads a bare `no`, the language, as a truth value.
#[derive(Default, Deserialize)]
#[serde(untagged)]
enum OneOrMore {
    #[default]
    None,
    One(Scalar),
    More(Vec<Scalar>),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Scalar {
    Text(String),
    Truth(bool),
    Number(f64),
}

impl OneOrMore {
    fn list(self) -> Vec<String> {
        let text = |scalar| match scalar {
            Scalar::Text(text) => text.trim().to_owned(),
            Scalar::Truth(truth) => if truth { "yes" } else { "no" }.to_owned(),
            Scalar::Number(number) => number.to_string(),
        };
        let list: Vec<String> = match self {
            Self::None => Vec::new(),
            Self::One(one) => vec![text(one)],
            Self::More(more) => more.into_iter().map(text).collect(),
        };
        list.into_iter().filter(|text| !text.is_empty()).collect()
    }
}

impl Card {
    /// Reads a card.
    ///
    /// # Errors
    /// [`CardError`] with what to add.
    pub fn parse(text: &str) -> Result<Self, CardError> {
        if text.len() > CARD_BYTES_MAX {
            return Err(CardError::TooLong(text.len()));
        }
        let (header, body) = split(text).ok_or(CardError::NoHeader)?;
        if let Some(found) = anchor(header) {
            return Err(CardError::Anchor(found.chars().take(40).collect()));
        }
        let header: Header = serde_norway::from_str(header).map_err(|e| CardError::Syntax(e.to_string()))?;
        let license = license(header.license.list(), header.license_name.trim())?;
        let card = Self {
            license,
            license_link: header.license_link,
            tags: header.tags.list(),
            task: header.pipeline_tag,
            base_models: header.base_model.list(),
            languages: header.language.list(),
            datasets: header.datasets.list(),
            metrics: header.metrics.list(),
            library: header.library_name,
            summary: summary(body),
        };
        card.check()?;
        Ok(card)
    }

    /// Values that tools rely on have the form these tools know.
    fn check(&self) -> Result<(), CardError> {
        let wrong = |key, found: &str, problem| CardError::Value {
            key,
            found: found.chars().take(80).collect(),
            problem,
        };
        let word = |text: &str| {
            text.chars()
                .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
        };
        if !word(&self.task) {
            let problem = "is not a valid task; use a Hugging Face task such as image-classification";
            return Err(wrong("pipeline_tag", &self.task, problem));
        }
        let named = |text: &&String| text.split('/').count() > 2 || text.contains(char::is_whitespace);
        if let Some(base) = self.base_models.iter().find(named) {
            return Err(wrong(
                "base_model",
                base,
                "is not a valid model name; use NAME or AUTHOR/NAME",
            ));
        }
        if let Some(language) = self.languages.iter().find(|text| !word(&text.to_lowercase())) {
            return Err(wrong(
                "language",
                language,
                "is not a valid language code; use a code such as en",
            ));
        }
        let link = &self.license_link;
        let reaches = link.is_empty() || link.starts_with("https://") || !link.contains(':');
        if !reaches {
            let problem = "must be an https URL or a file in the package";
            return Err(wrong("license_link", link, problem));
        }
        Ok(())
    }
}

/// The first word that may be an anchor: `&` where a value may begin, and a name. Without anchors there are no aliases.
fn anchor(header: &str) -> Option<&str> {
    let begins = |before: &str| {
        let last = before.chars().next_back();
        last.is_none_or(|c| c.is_whitespace() || "[{,:?-\u{feff}".contains(c))
    };
    header.match_indices('&').find_map(|(at, _)| {
        let (before, word) = header.split_at_checked(at)?;
        let word = word.split_whitespace().next().filter(|word| word.len() > 1)?;
        begins(before).then_some(word)
    })
}

/// Whether a card's licence, or each of several, is a standard open one.
#[must_use]
pub fn is_open_license(license: &str) -> bool {
    let is_open = |name: &str| {
        OPEN_LICENSES
            .split(' ')
            .any(|open| open.eq_ignore_ascii_case(name))
    };
    license.split(" AND ").all(is_open)
}

fn license(licenses: Vec<String>, name: &str) -> Result<String, CardError> {
    match licenses.as_slice() {
        [] => Err(CardError::NoLicense),
        [one] if one == "other" && name.is_empty() => Err(CardError::UnnamedLicense),
        [one] if one == "other" => Ok(name.to_owned()),
        several => Ok(several.join(" AND ")),
    }
}

/// One line on what a generated card still lacks, if anything.
#[must_use]
pub fn unfinished(text: &str) -> Option<String> {
    let mut found = Vec::new();
    if Card::parse(text).is_ok_and(|card| card.license == UNSTATED) {
        found.push(format!(
            "its licence is '{UNSTATED}', so users cannot know its terms of use"
        ));
    }
    if body(text).lines().any(is_placeholder) {
        found.push("it still has placeholders, which pages leave out".to_owned());
    }
    (!found.is_empty()).then(|| format!("the model card (README.md) is unfinished: {}", found.join("; ")))
}

/// A card or a summary without its placeholders, and without the sections that had nothing else.
#[must_use]
pub fn without_placeholders(text: &str) -> String {
    let lines = Vec::from_iter(text.split_inclusive('\n'));
    let is_filled = |section: &&[&str]| {
        let is_text =
            |line: &&str| !(line.trim().is_empty() || line.starts_with("## ") || is_placeholder(line));
        section.iter().any(is_text) || !section.iter().copied().any(is_placeholder)
    };
    let sections = lines
        .chunk_by(|_, next| !next.starts_with("## "))
        .filter(is_filled);
    sections
        .flatten()
        .copied()
        .filter(|line| !is_placeholder(line))
        .collect()
}

fn is_placeholder(line: &str) -> bool {
    let line = line.trim();
    [PURPOSE, TRAINING, "What it is not for."].contains(&line)
        || line.starts_with("- ") && line.ends_with(": …")
}

/// Whether the header has `gated:` with any value but `false`. Hugging Face also writes `auto` and `manual`.
#[must_use]
pub fn is_gated(text: &str) -> bool {
    #[derive(Deserialize)]
    struct Gate {
        #[serde(default)]
        gated: serde_norway::Value,
    }
    let header = split(text).filter(|(header, _)| anchor(header).is_none());
    let Some((header, _)) = header else {
        return false;
    };
    match serde_norway::from_str(header).map(|gate: Gate| gate.gated) {
        Ok(serde_norway::Value::Null | serde_norway::Value::Bool(false)) => false,
        Ok(serde_norway::Value::String(word)) => {
            !["false", "no", "off"].contains(&word.to_lowercase().as_str())
        }
        _ => true,
    }
}

/// The text below the YAML header, for showing the card.
#[must_use]
pub fn body(text: &str) -> &str {
    split(text).map_or(text, |(_, body)| body)
}

/// The header between two lines of `---`, and what follows, whatever editors did to marks and ends of lines.
fn split(text: &str) -> Option<(&str, &str)> {
    let (first, rest) = text.trim_start_matches('\u{feff}').split_once('\n')?;
    let mut length = 0;
    let mut lines = rest.split_inclusive('\n');
    let end = lines.find(|line| {
        let ends = line.starts_with("---");
        length += if ends { 0 } else { line.len() };
        ends
    })?;
    let (header, after) = rest.split_at(length);
    (first.trim_end() == "---").then_some((header, after.get(end.len()..)?))
}

fn summary(body: &str) -> String {
    let lines = body.lines().map(str::trim);
    let paragraph = lines
        .skip_while(|line| line.is_empty() || line.starts_with('#'))
        .take_while(|line| !line.is_empty());
    let words: Vec<&str> = paragraph.flat_map(str::split_whitespace).collect();
    words.join(" ").chars().take(240).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_gated_is_recognised() {
        let gated = |line: &str| is_gated(&format!("---\nlicense: mit\n{line}\n---\ngated: true\n"));
        for value in [
            "true",
            "True",
            "yes",
            "auto",
            "manual",
            "'true'",
            "1",
            "true\ngated: false",
        ] {
            assert!(gated(&format!("gated: {value}")), "{value}");
        }
        for line in ["", "gated:", "gated: false", "gated: No", "# gated: true"] {
            assert!(!gated(line), "{line}");
        }
    }

    #[test]
    fn a_card_without_a_header_or_licence_says_what_to_add() {
        assert_eq!(Card::parse("# Model"), Err(CardError::NoHeader));
        assert_eq!(Card::parse("---\ntags: [a]\n---\n"), Err(CardError::NoLicense));
    }

    #[test]
    fn values_that_would_unfold_are_refused_before_they_are_read() {
        let mut bomb = String::from("---\nlicense: mit\na0: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
        for level in 1..40 {
            let ten = vec![format!("*a{}", level - 1); 10].join(", ");
            bomb.push_str(&format!("a{level}: &a{level} [{ten}]\n"));
        }
        bomb.push_str("tags: *a39\n---\n");
        assert_eq!(Card::parse(&bomb), Err(CardError::Anchor("&a0".to_owned())));
        for value in [
            "- &a x",
            "[&a x]",
            "{?&a b: 1}",
            "{b: 1,&a c: 2}",
            "{\"b\":&a 1}",
            "\n  &a x",
        ] {
            let card = format!("---\nlicense: mit\nx: {value}\n---\n");
            assert!(matches!(Card::parse(&card), Err(CardError::Anchor(_))), "{value}");
        }
        let alias = Card::parse("---\nlicense: mit\ntags: *a\n---\n");
        assert!(matches!(alias, Err(CardError::Syntax(_))));
        let plain = Card::parse("---\nlicense: mit\ntags: [R&D, AT&T, this & that]\n---\n").unwrap();
        assert_eq!(plain.tags, ["R&D", "AT&T", "this & that"]);
    }

    #[test]
    fn what_hugging_face_takes_as_one_or_many_is_taken_either_way() {
        let card = "---\nlicense: [mit, apache-2.0]\ntags: digits\nlanguage:\n- en\n- no\n\
                    base_model: acme/digits\ndatasets: [mnist]\nmetrics: accuracy\nlibrary_name: sklearn\n\
                    model-index:\n- name: x\n---\n";
        let card = Card::parse(card).unwrap();
        assert_eq!(card.license, "mit AND apache-2.0");
        assert_eq!(
            (card.tags, card.languages),
            (vec!["digits".to_owned()], vec!["en".to_owned(), "no".to_owned()])
        );
        assert_eq!(
            (card.base_models, card.library.as_str()),
            (vec!["acme/digits".to_owned()], "sklearn")
        );
        assert_eq!(
            (card.datasets, card.metrics),
            (vec!["mnist".to_owned()], vec!["accuracy".to_owned()])
        );
    }

    #[test]
    fn values_that_no_tool_would_understand_are_named() {
        for (line, sign) in [
            ("pipeline_tag: Image Classification", "pipeline_tag"),
            ("base_model: a/b/c", "base_model"),
            ("language: English (UK)", "language"),
            ("license_link: http://example.org", "license_link"),
        ] {
            let error = Card::parse(&format!("---\nlicense: mit\n{line}\n---\n")).unwrap_err();
            assert!(
                matches!(error, CardError::Value { key, .. } if key == sign),
                "{error}"
            );
        }
        assert_eq!(
            Card::parse("---\nlicense: other\n---\n"),
            Err(CardError::UnnamedLicense)
        );
        let named = Card::parse("---\nlicense: other\nlicense_name: acme-1\n---\n").unwrap();
        assert_eq!(named.license, "acme-1");
    }

    #[test]
    fn what_is_still_to_be_said_is_found() {
        let begun = format!(
            "---\nlicense: other\nlicense_name: {UNSTATED}\n---\n# M\n\n{PURPOSE}\n\n- Input `x`: FP32 [1]: …\n"
        );
        let line = unfinished(&begun).unwrap();
        assert!(line.contains(UNSTATED) && line.contains("placeholders") && !line.contains('\n'));
        let done = "---\nlicense: mit\n---\n# M\n\nReads digits … quickly.\n## Empty\n";
        assert_eq!(unfinished(done), None);
        assert_eq!(
            without_placeholders(&format!("{done}## Training\n\n{TRAINING}\n")),
            done
        );
        assert_eq!(without_placeholders(body(&begun)).trim(), "# M");
        assert_eq!(without_placeholders(PURPOSE), "");
    }

    #[test]
    fn the_first_paragraph_is_the_summary() {
        let card = Card::parse("---\nlicense: mit\n---\n# Title\n\nOne\ntwo.\n\nThree.").unwrap();
        assert_eq!(card.summary, "One two.");
        assert_eq!(body("---\nlicense: mit\n---\n# Title"), "# Title");
    }

    #[test]
    fn what_editors_change_makes_no_difference() {
        let plain = Card::parse("---\nlicense: mit\n---\n# Title\n\nOne\ntwo.\n\nThree.\n").unwrap();
        for text in [
            "\u{feff}---\r\nlicense: mit\r\n---  \r\n# Title\r\n\r\nOne\r\ntwo.\r\n \r\nThree.\r\n",
            "--- \nlicense: mit\n---\n# Title\nOne\ntwo.\n   \nThree.",
        ] {
            assert_eq!(Card::parse(text).unwrap(), plain, "{text:?}");
        }
    }
}
