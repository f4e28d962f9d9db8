//! The syntax of `hf:` and `ollama:` names.

use std::fmt;
use std::str::FromStr;

use fieldmark_protocol::release::check_path;

use crate::Error;

const HUB: &str = "hf:";
const OLLAMA: &str = "ollama:";
/// Maximum length of one part of a name, in bytes.
const PART_BYTES_MAX: usize = 96;

/// Whether a name refers to the Hugging Face Hub.
#[must_use]
pub fn is_hub(name: &str) -> bool {
    name.starts_with(HUB)
}

/// Whether a name refers to the Hugging Face Hub or the Ollama store.
#[must_use]
pub fn is_source(name: &str) -> bool {
    is_hub(name) || name.starts_with(OLLAMA)
}

/// A model as the user names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reference {
    /// `hf:OWNER/NAME[@REVISION][:QUANT]`
    Hub(HubReference),
    /// `ollama:[HOST/][NAMESPACE/]NAME[:TAG]`
    Ollama(OllamaReference),
}

/// A repository of the Hugging Face Hub.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HubReference {
    /// `OWNER/NAME`.
    pub(crate) repository: String,
    /// A branch, tag or commit.
    pub(crate) revision: String,
    /// A GGUF quantisation, `onnx`, or a file name.
    pub(crate) variant: Option<String>,
}

/// A model in the Ollama store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OllamaReference {
    pub(crate) host: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) tag: String,
}

impl FromStr for Reference {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (parsed, expected) = match text.strip_prefix(OLLAMA) {
            Some(name) => (
                OllamaReference::parse(name).map(Self::Ollama),
                "ollama:NAME[:TAG], such as ollama:qwen3:8b",
            ),
            None => (
                text.strip_prefix(HUB)
                    .and_then(HubReference::parse)
                    .map(Self::Hub),
                "hf:OWNER/NAME[@REVISION][:QUANT], such as hf:sentence-transformers/all-MiniLM-L6-v2",
            ),
        };
        parsed.ok_or_else(|| Error::Usage(format!("invalid model name {text:?}; expected {expected}")))
    }
}

impl HubReference {
    fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix("//").unwrap_or(text);
        let (text, variant) = match text.split_once(':') {
            Some((text, variant)) => (text, Some(variant)),
            None => (text, None),
        };
        let (repository, revision) = text.split_once('@').unwrap_or((text, "main"));
        let (owner, name) = repository.split_once('/')?;
        // The cache joins owner and name with `--`, which the hub therefore forbids.
        let is_valid = is_part(owner)
            && is_part(name)
            && !repository.contains("--")
            && check_path(revision).is_ok()
            && variant.is_none_or(|variant| check_path(variant).is_ok() && !variant.contains(['@', ':']));
        is_valid.then(|| Self {
            repository: repository.to_owned(),
            revision: revision.to_owned(),
            variant: variant.map(str::to_owned),
        })
    }
}

impl fmt::Display for HubReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{HUB}{}", self.repository)
    }
}

impl OllamaReference {
    const HOST: &str = "registry.ollama.ai";
    const NAMESPACE: &str = "library";

    fn parse(text: &str) -> Option<Self> {
        let (host, namespace, last) = match *text.split('/').collect::<Vec<_>>() {
            [last] => (Self::HOST, Self::NAMESPACE, last),
            [namespace, last] => (Self::HOST, namespace, last),
            [host, namespace, last] => (host, namespace, last),
            _ => return None,
        };
        let (name, tag) = last.split_once(':').unwrap_or((last, "latest"));
        let is_valid = host.splitn(2, ':').chain([namespace, name, tag]).all(is_part);
        is_valid.then(|| Self {
            host: host.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            tag: tag.to_owned(),
        })
    }
}

impl fmt::Display for OllamaReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(OLLAMA)?;
        if self.host != Self::HOST {
            write!(f, "{}/{}/", self.host, self.namespace)?;
        } else if self.namespace != Self::NAMESPACE {
            write!(f, "{}/", self.namespace)?;
        }
        write!(f, "{}:{}", self.name, self.tag)
    }
}

/// Whether a part of a name is safe in a URL and as a file name.
fn is_part(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=PART_BYTES_MAX).contains(&text.len()) && !text.starts_with('.') && text.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hub_names_have_an_optional_revision_and_variant() {
        for (text, revision, variant) in [
            ("hf:timm/resnet18.a1_in1k", "main", None),
            ("hf://timm/resnet18.a1_in1k@v1.0", "v1.0", None),
            ("hf:timm/resnet18.a1_in1k:Q4_K_M", "main", Some("Q4_K_M")),
            (
                "hf:timm/resnet18.a1_in1k@refs/pr/1:onnx",
                "refs/pr/1",
                Some("onnx"),
            ),
        ] {
            let expected = HubReference {
                repository: "timm/resnet18.a1_in1k".to_owned(),
                revision: revision.to_owned(),
                variant: variant.map(str::to_owned),
            };
            assert_eq!(text.parse::<Reference>().unwrap(), Reference::Hub(expected));
        }
    }

    #[test]
    fn ollama_names_are_printed_in_their_shortest_form_with_a_tag() {
        for (text, printed) in [
            ("ollama:qwen3", "ollama:qwen3:latest"),
            ("ollama:library/qwen3:8b", "ollama:qwen3:8b"),
            ("ollama:ada/smol", "ollama:ada/smol:latest"),
            (
                "ollama:127.0.0.1:8090/ada/smol:q4",
                "ollama:127.0.0.1:8090/ada/smol:q4",
            ),
        ] {
            let Ok(Reference::Ollama(reference)) = text.parse() else {
                panic!("{text}");
            };
            assert_eq!(reference.to_string(), printed);
        }
    }

    #[test]
    fn malformed_names_are_usage_errors() {
        let names = "hf: hf:gpt2 hf:a/b/c hf:../b hf:a/.. hf:a/b@ hf:a/b@../x hf:a/b: hf:a--b/c hf:a/b?x hf:a/b:q4@main \
            ollama: ollama:../x ollama:a:.. ollama:a/b/c/d a/b";
        for text in names.split(' ') {
            assert!(
                matches!(text.parse::<Reference>(), Err(Error::Usage(_))),
                "{text}"
            );
        }
    }
}
