//! `fieldmark-origin.json`: where a package was imported from, and whether its model may be redistributed.
//!
//! It is a separate file because released versions reject manifests with unknown keys. It is published with the package.

use std::collections::BTreeSet;
use std::path::Path;

use fieldmark_protocol::card::{self, UNSTATED};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::release::{Artifact, HubOrigin};
use serde::{Deserialize, Serialize};

use crate::{Package, PackageError, files};

/// Name of the file inside a package directory.
pub const ORIGIN_FILE: &str = "fieldmark-origin.json";

/// Maximum length of a summary, in characters.
const SUMMARY_CHARS_MAX: usize = 240;

/// Who can download a model from its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    /// Anyone.
    Public,
    /// Users who have accepted the owner's conditions.
    Gated,
    /// Only the owner.
    Private,
    /// The model was imported without contacting the hub.
    #[serde(other)]
    Unknown,
}

/// The source of an imported model. Unknown keys are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// `hf:OWNER/NAME` or `ollama:NAME:TAG`.
    pub source: String,
    /// Git commit of the repository, or SHA-256 of the Ollama manifest, in hex.
    pub commit: String,
    /// The licence at the source, which editing the model card does not change.
    pub license: String,
    /// Who can download it there.
    pub access: Access,
    /// SHA-256 of each weights file at the source.
    pub weights_sha256: BTreeSet<ContentHash>,
}

impl Origin {
    /// Reads the origin file, if it is among the package's files.
    pub(crate) fn read(folder: &Path, listed: &[String]) -> Result<Option<Self>, PackageError> {
        if !listed.iter().any(|file| file == ORIGIN_FILE) {
            return Ok(None);
        }
        let path = folder.join(ORIGIN_FILE);
        let read = serde_json::from_str(&files::read_text(&path)?);
        read.map(Some).map_err(|error| PackageError::File {
            path,
            detail: format!(
                "not in the format that `fieldmark import` writes ({error}); import the model again"
            ),
        })
    }

    /// The origin of a release with these files.
    pub(crate) fn of_release(&self, artifacts: &[Artifact]) -> HubOrigin {
        let weights = artifacts.iter().filter(|artifact| is_weights(&artifact.path));
        HubOrigin {
            source: self.source.clone(),
            commit: self.commit.clone(),
            modified: weights.map(|artifact| artifact.sha256).collect::<BTreeSet<_>>() != self.weights_sha256,
        }
    }

    /// Why publishing this model needs confirmation, if it does.
    #[must_use]
    pub fn restriction(&self) -> Option<String> {
        let Self { source, license, .. } = self;
        Some(match self.access {
            Access::Private => format!("{source} is a private repository"),
            Access::Gated => {
                format!("{source} is gated (licence: {license}), so its owner decides who may download it")
            }
            _ if license == UNSTATED => {
                format!("{source} states no licence, so it may not be redistributable")
            }
            _ if !card::is_open_license(license) => {
                format!("{source} has the licence '{license}', which may restrict or forbid redistribution")
            }
            Access::Unknown => {
                format!("{source} was imported offline, so it is not known whether it is gated")
            }
            Access::Public => return None,
        })
    }
}

impl Package {
    /// Where it was imported from.
    #[must_use]
    pub fn origin(&self) -> Option<&Origin> {
        self.origin.as_ref()
    }

    /// The error for publishing it without confirmation, if its redistribution is restricted.
    #[must_use]
    pub fn unconfirmed(&self) -> Option<String> {
        let restriction = self.origin()?.restriction()?;
        Some(format!(
            "{restriction}. Anyone in the network can download a release, and it cannot be deleted. If you have the right to \
             redistribute this model, pass --confirm-redistribution"
        ))
    }
}

/// The summary of a hub's model card: the start of its description section, or else of its first prose. Such cards often begin
/// with badges, a table of contents or an appeal for donations.
pub(crate) fn summary(card: &str) -> Option<String> {
    let outside_code = card::body(card).split("```").step_by(2);
    let lines: Vec<&str> = outside_code.flat_map(str::lines).map(str::trim).collect();
    let is_description = |line: &&str| {
        let title = line.trim_matches(['#', '*', ':', ' ']).to_lowercase();
        line.starts_with('#') && matches!(title.as_str(), "description" | "model description")
    };
    let section = lines
        .iter()
        .copied()
        .skip_while(|line| !is_description(line))
        .skip(1);
    let described = first_paragraph(section.take_while(|line| !line.starts_with('#')));
    // The templates of transformers leave a placeholder in that section.
    let described = described.filter(|text| {
        let text = text.to_lowercase();
        !text.contains("more information needed") && !text.contains("has been automatically generated")
    });
    let text = described.or_else(|| first_paragraph(lines.iter().copied()))?;
    let labels = ["Model Description: ", "Model description: "];
    let unlabelled = labels.iter().find_map(|label| text.strip_prefix(label));
    Some(shortened(unlabelled.unwrap_or(&text)))
}

/// A text within the length of a summary: its first whole sentences, or else its first whole words.
fn shortened(text: &str) -> String {
    if text.chars().count() <= SUMMARY_CHARS_MAX {
        return text.to_owned();
    }
    let head: String = text.chars().take(SUMMARY_CHARS_MAX - 1).collect();
    // A capital letter follows the end of a sentence, but rarely an abbreviation.
    let sentences = head.rmatch_indices(". ").find_map(|(at, _)| {
        let is_end = text.get(at + 2..)?.starts_with(char::is_uppercase);
        text.get(..=at).filter(|_| is_end)
    });
    let words = head.rsplit_once(' ').map_or(head.as_str(), |(words, _)| words);
    sentences.map_or_else(|| format!("{words}…"), str::to_owned)
}

/// The first paragraph of prose, as plain text. It ends before a list or a table.
fn first_paragraph<'a>(lines: impl Iterator<Item = &'a str>) -> Option<String> {
    const BLOCKS: [&str; 6] = ["#", "- ", "* ", "+ ", "1. ", "|"];
    const NOT_PROSE: [&str; 4] = ["<", ">", "![", "[!"];
    let starts = |line: &str, marks: &[&str]| marks.iter().any(|mark| line.starts_with(mark));
    let paragraph = lines
        .skip_while(|line| !line.contains(' ') || starts(line, &BLOCKS) || starts(line, &NOT_PROSE))
        .take_while(|line| !line.is_empty() && !starts(line, &BLOCKS));
    let words: Vec<&str> = paragraph.flat_map(str::split_whitespace).collect();
    let mut text = words.join(" ").replace("**", "");
    text.retain(|c| !c.is_control());
    // `[text](target)` becomes `text`.
    let (mut plain, mut rest) = (String::new(), text.as_str());
    while let Some((before, after)) = rest.split_once("](")
        && let (Some((start, label)), Some((_, end))) = (before.rsplit_once('['), after.split_once(')'))
    {
        plain.extend([start, label]);
        rest = end;
    }
    plain.push_str(rest);
    (!plain.is_empty()).then_some(plain)
}

/// The end of an error about a model that was not found, if `name` looks like a repository of the Hugging Face Hub without
/// its `hf:` prefix, or like the URL of one.
#[must_use]
pub fn hub_hint(name: &str) -> Option<String> {
    const FILES: [&str; 9] = [
        ".onnx",
        ".gguf",
        ".safetensors",
        ".pt",
        ".pth",
        ".pkl",
        ".py",
        ".json",
        ".toml",
    ];
    let address = name.strip_prefix("https://").unwrap_or(name);
    let page = ["huggingface.co/", "hf.co/"]
        .iter()
        .find_map(|host| address.strip_prefix(host));
    let mut parts = page.unwrap_or(name).split(['/', '?', '#']);
    let (owner, model) = (parts.next()?, parts.next()?);
    let is_part = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric())
            && part
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    let is_path = parts.next().is_some()
        || Path::new(owner).is_dir()
        || FILES.iter().any(|extension| model.ends_with(extension));
    (is_part(owner) && is_part(model) && (page.is_some() || !is_path))
        .then(|| format!("; for a model on the Hugging Face Hub, use hf:{owner}/{model}"))
}

/// Whether a file holds weights in a format that is imported from hubs.
#[must_use]
pub fn is_weights(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    // External data of ONNX models: `model.onnx_data`, `model.onnx_data_1`, `model.onnx.data`.
    [".safetensors", ".gguf", ".onnx", ".onnx.data"]
        .iter()
        .any(|extension| name.ends_with(extension))
        || name.contains(".onnx_data")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn origin(license: &str, access: Access) -> Origin {
        Origin {
            source: "hf:acme/cats".to_owned(),
            commit: "ab".repeat(20),
            license: license.to_owned(),
            access,
            weights_sha256: BTreeSet::new(),
        }
    }

    #[test]
    fn only_public_models_with_open_licences_need_no_confirmation() {
        for license in [
            "apache-2.0",
            "MIT",
            "mit AND cc-by-4.0",
            "cdla-sharing-1.0",
            "zlib",
        ] {
            assert_eq!(origin(license, Access::Public).restriction(), None, "{license}");
        }
        for (license, access, reason) in [
            ("mit", Access::Gated, "is gated"),
            ("mit", Access::Private, "private"),
            ("mit", Access::Unknown, "offline"),
            (UNSTATED, Access::Public, "no licence"),
            ("", Access::Public, "may restrict"),
            ("cc-by-nc-4.0", Access::Public, "may restrict"),
            ("llama3.2", Access::Public, "may restrict"),
            ("mit AND gemma", Access::Public, "may restrict"),
        ] {
            let restriction = origin(license, access).restriction().unwrap();
            assert!(restriction.contains(reason), "{restriction}");
        }
    }

    #[test]
    fn the_summary_of_a_hub_card_is_its_first_prose() {
        let card = "---\nlicense: mit\n---\n# M\n<img src=\"a\">\n\n## Contents\n- [Details](#details)\n\n```\nx = 1\n```\n\
            ## Details\n**Model:** a tuned\n[BERT](https://example.org) (small).\n\nMore text.";
        assert_eq!(summary(card).unwrap(), "Model: a tuned BERT (small).");
        assert_eq!(summary("---\nlicense: mit\n---\n# M\n"), None);
    }

    #[test]
    fn a_summary_prefers_the_description_and_ends_before_a_list() {
        for (card, expected) in [
            ("Please donate.\n\n## Model description\n\nIt tags.", "It tags."),
            (
                "It tags.\n\n## Model description\n\nMore information needed",
                "It tags.",
            ),
            (
                "It tags.\n\n## Description\n- a b\n## Usage\nInstall it.",
                "It tags.",
            ),
            ("**Model Description:** It tags.\n- **By:** Ada", "It tags."),
        ] {
            assert_eq!(summary(card).unwrap(), expected, "{card}");
        }
    }

    #[test]
    fn a_long_summary_is_cut_after_a_sentence_or_a_word() {
        let words = "wörds ".repeat(50);
        assert_eq!(
            shortened(&format!("It tags. By Ada et al. and {words}")),
            "It tags."
        );
        let cut = shortened(&words);
        assert!(cut.ends_with(" wörds…") && cut.chars().count() <= SUMMARY_CHARS_MAX);
    }

    #[test]
    fn hub_names_and_urls_get_a_hint_but_paths_do_not() {
        for name in ["acme/cats-1.5", "https://huggingface.co/acme/cats-1.5/tree/main"] {
            assert!(hub_hint(name).unwrap().ends_with(" hf:acme/cats-1.5"), "{name}");
        }
        for name in [
            "cats",
            "./cats",
            "/a/b",
            "a/b/c",
            "a/m.onnx",
            "hf:a/b",
            "https://example.org/a",
        ] {
            assert_eq!(hub_hint(name), None, "{name}");
        }
    }

    #[test]
    fn a_release_with_other_weights_is_marked_as_modified() {
        let dir = crate::tests::package();
        let release = || Package::read(dir.path()).unwrap().hash().unwrap();
        assert_eq!(release().origin, None);
        fs::write(dir.path().join("head.safetensors"), "weights").unwrap();
        let mut stated = origin("mit", Access::Public);
        let hashed = files::hash(dir.path(), "head.safetensors").unwrap();
        stated.weights_sha256.insert(hashed.sha256);
        fs::write(dir.path().join(ORIGIN_FILE), serde_json::to_vec(&stated).unwrap()).unwrap();
        assert!(!release().origin.unwrap().modified);
        fs::write(dir.path().join("head.safetensors"), "fine-tuned").unwrap();
        assert!(release().origin.unwrap().modified);
        fs::write(dir.path().join(ORIGIN_FILE), "{}").unwrap();
        assert!(Package::read(dir.path()).is_err());
    }
}
