//! Texts: which tokenizers the page follows, and what Fieldmark's own makes of awkward texts.
//!
//! Those tokens come from the runner itself. It is given the tokenizer and a graph that takes what the model takes and
//! returns just that.

use std::fs;
use std::path::Path;

use fieldmark_package::{Package, inspect, place};
use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_FILE};
use fieldmark_tensors::Tensor;
use serde::Serialize;
use serde_json::{Value, json};

use crate::ExportError;
use crate::description::stored;
use crate::error::write;

/// What `page/words.js` and `page/text.js` have.
const NORMALIZERS: [&str; 11] = [
    "BertNormalizer",
    "Lowercase",
    "NFC",
    "NFD",
    "NFKC",
    "NFKD",
    "StripAccents",
    "Strip",
    "Replace",
    "Prepend",
    "Precompiled",
];
const PRE_TOKENIZERS: [&str; 9] = [
    "BertPreTokenizer",
    "Whitespace",
    "WhitespaceSplit",
    "CharDelimiterSplit",
    "Punctuation",
    "Digits",
    "Split",
    "ByteLevel",
    "Metaspace",
];
const POST_PROCESSORS: [&str; 4] = [
    "BertProcessing",
    "RobertaProcessing",
    "TemplateProcessing",
    "ByteLevel",
];
const MODELS: [&str; 4] = ["WordLevel", "WordPiece", "BPE", "Unigram"];
const INPUTS: [&str; 4] = ["input_ids", "attention_mask", "token_type_ids", "position_ids"];

/// Texts on which ports of tokenizers differ.
const AWKWARD: [&str; 12] = [
    "The soup was good, but we didn't like the waiter's jokes!!! (Really?)",
    "",
    "  two  spaces,\ta tab,\r\nlines\n\nand an end   ",
    "Größe, naïve café, cafe\u{301}, İstanbul, ΟΔΥΣΣΕΥΣ, ǅ, Ångström",
    "1,234.50 € costs $5 + ½ × 3² = ٣٤ <b>a_b</b> #tag @name a^b`c~",
    "日本語のテキスト、中文𠀀。한국어 ｆｕｌｌ～ﬁ ㋿",
    "مرحبا שלום नमस्ते สวัสดี привет",
    "😀 👩‍👩‍👧 🇩🇪 ❤\u{fe0f} 🫠🫠 good",
    "no\u{a0}break zero\u{200b}width soft\u{ad}hyphen \u{feff}mark next\u{85}line \u{1}\u{fffd}\u{e000} \u{3000}",
    "“quoted” — dash… a\u{2e43}b a\u{1ac0}b ▁marked",
    "[CLS] [MASK] <s> a <mask> b</s><unk> <|endoftext|> constructor __proto__",
    "Pneumonoultramicroscopicsilicovolcanoconiosis aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
];
/// Words of a text that most models cut.
const LONG_WORDS: usize = 600;

/// How texts become the inputs of a graph.
#[derive(Debug, Clone, Serialize)]
pub struct Tokens {
    /// The type of the tokenizer's model, which older files leave out.
    model: String,
    pub(crate) length_max: Option<u32>,
    pub(crate) prefix: String,
    pub(crate) inputs: Vec<TokenInput>,
    checks: Vec<Value>,
    /// The manifest's inputs.
    #[serde(skip)]
    texts: Vec<String>,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct TokenInput {
    pub(crate) name: String,
    pub(crate) datatype: String,
    /// Where the graph always takes so many.
    pub(crate) length: Option<u64>,
}

/// That the page follows the package's tokenizer, if it has one.
///
/// # Errors
/// [`ExportError::Tokenizer`] naming the part that it does not.
pub fn check(package: &Package) -> Result<(), ExportError> {
    match file(package)?.as_ref().and_then(lacking) {
        Some(part) => Err(ExportError::Tokenizer(part)),
        None => Ok(()),
    }
}

impl Tokens {
    /// Of a package with a tokenizer, whose graph is `onnx`. Writes into `echo` a package that answers with the tokens.
    ///
    /// # Errors
    /// [`ExportError::Input`] where the graph takes something else, too.
    pub fn new(package: &Package, onnx: &Path, echo: &Path) -> Result<Option<Self>, ExportError> {
        let manifest = package.manifest();
        let (Some(tokenizer), Some(file)) = (&manifest.tokenizer, file(package)?) else {
            return Ok(None);
        };
        let input = |slot: inspect::Slot| match INPUTS.contains(&slot.name.as_str()) {
            true => Ok(TokenInput {
                length: slot.shape.and_then(|shape| u64::try_from(*shape.get(1)?).ok()),
                datatype: slot.datatype.unwrap_or_default(),
                name: slot.name,
            }),
            false => Err(ExportError::Input {
                name: slot.name,
                problem: "is not a tokenizer output",
            }),
        };
        let tokens = Self {
            model: model(&file).to_owned(),
            length_max: tokenizer.length_max,
            prefix: tokenizer.prefix.clone(),
            inputs: inspect::file(onnx)?
                .inputs
                .into_iter()
                .map(input)
                .collect::<Result<_, _>>()?,
            checks: Vec::new(),
            texts: manifest.inputs.iter().map(|input| input.name.clone()).collect(),
        };
        write(&echo.join(MANIFEST_FILE), tokens.echo_manifest())?;
        write(
            &echo.join(CARD_FILE),
            "---\nlicense: cc0-1.0\n---\n\nReturns its tokens.\n",
        )?;
        write(&echo.join("model.onnx"), tokens.echo_graph())?;
        let copy = echo.join("tokenizer.json");
        place::copy(&package.folder().join(&tokenizer.file), &copy).map_err(ExportError::io(&copy))?;
        Ok(Some(tokens))
    }

    /// The requests for that package: awkward texts, or pairs of them.
    #[must_use]
    pub fn questions(&self) -> Vec<Vec<Tensor>> {
        let long = |words: usize| "one good day we ".repeat(words / 4);
        let mut texts: Vec<String> = AWKWARD.map(str::to_owned).into();
        texts.extend([long(LONG_WORDS), long(LONG_WORDS + 40)]);
        let request = |at: usize| {
            let both = self.texts.iter().zip(texts.iter().cycle().skip(at));
            both.map(|(name, text)| Tensor::texts(name, [1], [text]))
                .collect()
        };
        (0..texts.len()).map(request).collect()
    }

    /// Notes the answer to one of the questions, which the page has to repeat.
    pub fn expect(&mut self, question: &[Tensor], answer: Vec<Tensor>) {
        let texts = question.iter().flat_map(Tensor::text_elements);
        let texts: Vec<_> = texts.map(|text| String::from_utf8_lossy(text)).collect();
        let named = |(tensor, input): (Tensor, &TokenInput)| {
            let name = input.name.clone();
            stored(&Tensor { name, ..tensor })
        };
        let tensors: Vec<Value> = answer.into_iter().zip(&self.inputs).map(named).collect();
        self.checks.push(json!({ "texts": texts, "tensors": tensors }));
    }

    /// On how many texts the page is checked.
    #[must_use]
    pub fn checked(&self) -> usize {
        self.checks.len()
    }

    fn echo_manifest(&self) -> String {
        let text = |name: &String| json!({ "name": name, "datatype": "BYTES", "shape": [1] });
        let output = |input: &TokenInput| json!({ "name": format!("{}_out", input.name), "datatype": input.datatype, "shape": [1, -1] });
        let manifest = json!({
            "model": { "name": "tokens", "version": "1.0.0", "runtime": "onnx", "artifact": "model.onnx" },
            "input": self.texts.iter().map(text).collect::<Vec<_>>(),
            "output": self.inputs.iter().map(output).collect::<Vec<_>>(),
            "tokenizer": { "file": "tokenizer.json", "prefix": self.prefix, "length_max": self.length_max.unwrap_or(0) },
        });
        toml::to_string(&manifest).expect("a table without nulls is TOML")
    }

    /// An `Identity` for each input, by the field numbers of `onnx.proto3`.
    fn echo_graph(&self) -> Vec<u8> {
        let mut graph = field(2, b"tokens");
        for input in &self.inputs {
            let out = format!("{}_out", input.name);
            let length = input
                .length
                .map_or_else(|| field(2, b"tokens"), |length| number(1, length));
            let shape = [field(1, &number(1, 1)), field(1, &length)].concat();
            let datatype = number(1, if input.datatype == "INT32" { 6 } else { 7 });
            let kind = field(2, &field(1, &[datatype, field(2, &shape)].concat()));
            let value = |name: &str| [field(1, name.as_bytes()), kind.clone()].concat();
            let node = [
                field(1, input.name.as_bytes()),
                field(2, out.as_bytes()),
                field(4, b"Identity"),
            ];
            graph.extend(
                [
                    field(1, &node.concat()),
                    field(11, &value(&input.name)),
                    field(12, &value(&out)),
                ]
                .concat(),
            );
        }
        [number(1, 8), field(7, &graph), field(8, &number(2, 17))].concat()
    }
}

/// A field of protobuf that is a number.
fn number(tag: u8, mut value: u64) -> Vec<u8> {
    let mut bytes = vec![tag << 3];
    loop {
        let [low, ..] = value.to_le_bytes();
        value >>= 7;
        bytes.push(low & 0x7f | if value > 0 { 0x80 } else { 0 });
        if value == 0 {
            return bytes;
        }
    }
}

/// One that is a text or a message.
fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = number(tag, content.len() as u64);
    bytes.iter_mut().take(1).for_each(|key| *key |= 2);
    bytes.extend_from_slice(content);
    bytes
}

fn file(package: &Package) -> Result<Option<Value>, ExportError> {
    let Some(tokenizer) = &package.manifest().tokenizer else {
        return Ok(None);
    };
    let path = package.folder().join(&tokenizer.file);
    let read = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    read.map(Some).map_err(ExportError::io(&path))
}

fn text<'v>(value: &'v Value, pointer: &str) -> &'v str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn model(file: &Value) -> &str {
    let has = |pointer| file.pointer(pointer).is_some();
    match text(file, "/model/type") {
        "" if has("/model/merges") => "BPE",
        "" if has("/model/vocab/0/0") => "Unigram",
        "" if has("/model/max_input_chars_per_word") => "WordPiece",
        "" => "WordLevel",
        stated => stated,
    }
}

/// The steps of a part of the file, whose sequences have theirs under `key`.
fn steps<'v>(part: Option<&'v Value>, key: &str) -> Vec<&'v Value> {
    match part.filter(|part| !part.is_null()) {
        Some(part) => match part.get(key).and_then(Value::as_array) {
            Some(inner) => inner.iter().flat_map(|step| steps(Some(step), key)).collect(),
            None => vec![part],
        },
        None => Vec::new(),
    }
}

/// The first thing in a `tokenizer.json` that the page would do otherwise.
fn lacking(file: &Value) -> Option<String> {
    let normalizers = steps(file.get("normalizer"), "normalizers");
    let splitters = steps(file.get("pre_tokenizer"), "pretokenizers");
    let processors = steps(file.get("post_processor"), "processors");
    let unknown = |what: &str, steps: &[&Value], known: &[&str]| {
        let other = steps
            .iter()
            .map(|step| text(step, "/type"))
            .find(|kind| !known.contains(kind))?;
        Some(format!("the {what} '{other}'"))
    };
    let marks = processors
        .iter()
        .filter(|step| text(step, "/type") != "ByteLevel");
    let is_first = |step: &&Value| text(step, "/prepend_scheme") == "first";
    let is_alone = normalizers.is_empty() && text(file, "/pre_tokenizer/type") == "Metaspace";
    let dropout = file.pointer("/model/dropout").and_then(Value::as_f64);
    let has_prefix = !text(file, "/model/continuing_subword_prefix").is_empty();
    let others = [
        (!MODELS.contains(&model(file)), "an unsupported model type"),
        (dropout.is_some_and(|dropout| dropout > 0.0), "dropout"),
        (
            model(file) == "BPE" && has_prefix,
            "merges with a continuing_subword_prefix",
        ),
        (marks.count() > 1, "several post-processors that add tokens"),
        (
            splitters.iter().any(is_first) && !is_alone,
            "a Metaspace step for the first word only, combined with other steps",
        ),
    ];
    unknown("normalizer", &normalizers, &NORMALIZERS)
        .or_else(|| unknown("pre-tokenizer", &splitters, &PRE_TOKENIZERS))
        .or_else(|| unknown("post-processor", &processors, &POST_PROCESSORS))
        .or_else(|| {
            others
                .iter()
                .find(|(is, _)| *is)
                .map(|(_, what)| (*what).to_owned())
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_page_would_do_otherwise_is_named() {
        let words = json!({ "type": "WordPiece" });
        let within = json!({ "type": "Sequence", "normalizers": [{ "type": "NFC" }, { "type": "Nmt" }] });
        let first = json!({ "type": "Metaspace", "prepend_scheme": "first" });
        for (file, expected) in [
            (
                json!({ "model": words, "normalizer": null, "pre_tokenizer": first }),
                None,
            ),
            (
                json!({ "model": words, "normalizer": within }),
                Some("the normalizer 'Nmt'"),
            ),
            (
                json!({ "model": words, "pre_tokenizer": { "type": "UnicodeScripts" } }),
                Some("the pre-tokenizer 'UnicodeScripts'"),
            ),
            (
                json!({ "model": { "merges": [], "dropout": 0.1 } }),
                Some("dropout"),
            ),
        ] {
            assert_eq!(lacking(&file).as_deref(), expected);
        }
        assert!(lacking(&json!({ "normalizer": { "type": "NFC" }, "pre_tokenizer": first })).is_some());
    }
}
