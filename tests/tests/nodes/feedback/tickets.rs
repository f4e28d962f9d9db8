//! Support tickets, and keyword classifiers whose accuracy on them is known exactly.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::post;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/tickets");
pub(super) const SLICES: [&str; 2] = ["web", "phone"];
/// Keywords of the fixture with their classes.
const KEYWORDS: [(&str, &str); 5] = [
    ("parcel", "delivery"),
    ("invoice", "billing"),
    ("cancel", "cancellation"),
    ("guarantee", "warranty"),
    ("money", "refund"),
];
/// The keywords of a class that no ticket has.
const DECOYS: [&str; 3] = ["login", "password", "locked"];

/// A ticket, which its number determines. Every hundred have the same mix.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ticket(pub(super) usize);

impl Ticket {
    /// Blocks of 50 alternate between the slices.
    pub(super) fn slice(self) -> &'static str {
        let [web, phone] = SLICES;
        if self.0 % 100 < 50 { web } else { phone }
    }

    fn keyword(self) -> (&'static str, &'static str) {
        KEYWORDS
            .into_iter()
            .cycle()
            .nth(self.0 % KEYWORDS.len())
            .unwrap_or_default()
    }

    pub(super) fn text(self) -> String {
        format!("Ticket {} is about the {}.", self.0, self.keyword().0)
    }

    /// The keyword is misleading in 10% of the first slice and in 40% of the second.
    pub(super) fn label(self) -> &'static str {
        let is_misleading = matches!(self.0 % 100, 0..5 | 50..70);
        if is_misleading {
            "complaint"
        } else {
            self.keyword().1
        }
    }

    /// Sends it to a server's `triage` with a request id.
    pub(super) fn send(self, address: &str, id: &str) -> Result<()> {
        send_text(address, id, self.slice(), &self.text())
    }
}

/// Sends any text in the same way.
pub(super) fn send_text(address: &str, id: &str, slice: &str, text: &str) -> Result<()> {
    let body = json!({ "inputs": [{ "name": "text", "datatype": "BYTES", "shape": [1], "data": [text] }] });
    let headers = [("X-Request-Id", id), ("X-Fieldmark-Slice", slice)];
    let (status, response) = post(address, "/v2/models/triage/infer", &headers, &body)?;
    ensure!(
        status == 200 && response.get("id") == Some(&id.into()),
        "request {id}: {status} {response}"
    );
    Ok(())
}

/// A release of the fixture that takes the first `confused` keywords for those of another class.
#[derive(Debug, Clone, Copy)]
pub(super) struct Classifier {
    pub(super) name: &'static str,
    version: &'static str,
    confused: usize,
}

pub(super) const TRIAGE: Classifier = Classifier {
    name: "triage",
    version: "1.0.0",
    confused: 0,
};
pub(super) const RIVAL: Classifier = Classifier {
    name: "rival",
    confused: 2,
    ..TRIAGE
};
pub(super) const WORSE_TRIAGE: Classifier = Classifier {
    version: "2.0.0",
    confused: 3,
    ..TRIAGE
};

impl Classifier {
    pub(super) fn title(self) -> String {
        format!("{}@{}", self.name, self.version)
    }

    /// Its accuracy on every hundred tickets, or on those of one slice.
    pub(super) fn accuracy(self, slice: Option<&str>) -> f64 {
        let tickets = (0..100)
            .map(Ticket)
            .filter(|ticket| slice.is_none_or(|slice| ticket.slice() == slice));
        let is_correct = |ticket: &Ticket| {
            ticket.0 % KEYWORDS.len() >= self.confused && ticket.label() == ticket.keyword().1
        };
        tickets.clone().filter(is_correct).count() as f64 / tickets.count() as f64
    }

    /// Writes its package, and returns the directory as an argument.
    pub(super) fn package(self, folder: &Path) -> Result<String> {
        let read = |name: &str| -> Result<Value> {
            Ok(serde_json::from_slice(&fs::read(Path::new(FIXTURE).join(name))?)?)
        };
        let (mut tokenizer, config) = (read("tokenizer.json")?, read("config.json")?);
        let vocabulary = tokenizer
            .pointer_mut("/model/vocab")
            .context("the tokenizer has no vocabulary")?;
        for ((keyword, _), decoy) in KEYWORDS.into_iter().zip(DECOYS).take(self.confused) {
            (vocabulary[keyword], vocabulary[decoy]) = (vocabulary[decoy].take(), vocabulary[keyword].take());
        }
        let labels =
            Value::from_iter((0..10).map(|class: u8| config.pointer(&format!("/id2label/{class}")).cloned()));
        let Self { name, version, .. } = self;
        let manifest = format!(
            "[model]\nname = '{name}'\nversion = '{version}'\nruntime = 'onnx'\nartifact = 'model.onnx'\nlabels = {labels}\n\
             [tokenizer]\nfile = 'tokenizer.json'\nlength_max = 64\n[[input]]\nname = 'text'\ndatatype = 'BYTES'\nshape = [-1]\n\
             [[output]]\nname = 'logits'\ndatatype = 'FP32'\nshape = [-1, 10]\nrole = 'logits'\n[sample]\nfile = 'sample.json'\n"
        );
        fs::create_dir_all(folder)?;
        fs::copy(Path::new(FIXTURE).join("model.onnx"), folder.join("model.onnx"))?;
        fs::write(folder.join("tokenizer.json"), tokenizer.to_string())?;
        fs::write(folder.join("fieldmark.toml"), manifest)?;
        fs::write(folder.join("sample.json"), r#"{"text": ["The app crashes."]}"#)?;
        fs::write(
            folder.join("README.md"),
            "---\nlicense: apache-2.0\n---\n# Triage\nCounts keywords.\n",
        )?;
        Ok(folder.to_string_lossy().into_owned())
    }

    /// Publishes it in a network, and has the companies pull it. Returns its directory.
    pub(super) fn publish(self, network: &fieldmark_tests::Consortium) -> Result<String> {
        let package = self.package(&network.path("packages").join(self.name))?;
        network.publish_package(self.name).map(|()| package)
    }
}

#[test]
fn the_classifiers_differ_from_each_other_and_between_the_slices() {
    let by_slice = |model: Classifier| SLICES.map(|slice| model.accuracy(Some(slice)));
    assert_eq!(
        [TRIAGE, RIVAL, WORSE_TRIAGE].map(by_slice),
        [[0.9, 0.6], [0.54, 0.36], [0.36, 0.24]]
    );
}
