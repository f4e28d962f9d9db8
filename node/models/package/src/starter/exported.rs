//! Turns the draft of a Transformers package into that of an ONNX package, if the model can be exported.
//!
//! The original files stay in the package, so that transformers can still load it. Inputs and outputs keep their names.

use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::Tokenizer;
use serde_json::Value;

use super::beside::{self, Beside};
use super::transformers::Download;
use super::{Draft, Start, describe, sentences};
use crate::job::JobError;
use crate::saved::encoder::{Encoder, ExportError, Exported};
use crate::transformers::{EXPORTED_ENTRY, Task};

const TOKENIZER_FILE: &str = "exported/tokenizer.json";
const EXPORTED: &str = "exported to ONNX with the same outputs, so companies can evaluate it faster on private data; the original \
                        weights are also included (--no-onnx skips the export)";
/// The start of the note on a failed export.
pub const NOT_EXPORTED: &str = "not exported to ONNX";
const COST: &str = "the package runs with transformers instead. It is just as private, but a company that evaluates it on private \
                    data starts a new process for each record, which takes several times longer and cannot use a GPU";

impl Draft {
    /// Exports the model, or notes why that failed. The result holds the draft's new files.
    pub(super) async fn export<'s>(
        &mut self,
        start: &'s Start,
        download: &Download,
        task: Task,
    ) -> Option<Exported<'s>> {
        let applies = matches!(
            task,
            Task::TextClassification | Task::Embedding(_) | Task::ImageClassification
        );
        if !start.exports_onnx || !applies {
            return None;
        }
        let cause = match Box::pin(self.try_export(start, download, task)).await {
            Ok(exported) => {
                self.notes.push(EXPORTED.to_owned());
                return Some(exported);
            }
            Err(ExportError::Job(JobError::Tool { cause, .. })) => cause,
            Err(error) => error.to_string(),
        };
        self.notes
            .extend([format!("{NOT_EXPORTED}: {cause}"), COST.to_owned()]);
        None
    }

    /// Changes the draft only if it succeeds.
    async fn try_export<'s>(
        &mut self,
        start: &'s Start,
        download: &Download,
        task: Task,
    ) -> Result<Exported<'s>, ExportError> {
        let (Some(builder), [output]) = (&start.converter, self.outputs.as_slice()) else {
            return Err(ExportError::Unsupported(
                "the export has to run the model, which --no-run forbids",
            ));
        };
        let folders = std::slice::from_ref(&download.folder);
        if has_prompts(download) {
            return Err(ExportError::Unsupported(
                "it has its own prompts, which an ONNX package applies differently",
            ));
        }
        let mut inputs = self.inputs.clone();
        if let (Task::ImageClassification, [image]) = (task, inputs.as_mut_slice()) {
            let beside = Beside::read(folders)?;
            image.picture = beside.picture;
            let [height, width] = image.picture.as_ref().map_or([-1; 2], describe::size);
            "FP32".clone_into(&mut image.datatype);
            image.shape = vec![-1, beside.channels, height, width];
        }
        let encoder = Encoder {
            folder: &download.folder,
            files: &download.files,
            task,
            inputs: &inputs,
            output,
        };
        let exported = Box::pin(encoder.export(builder)).await?;
        self.files
            .push((exported.graph.clone(), EXPORTED_ENTRY.to_owned()));
        if let Some(tokenizer) = &exported.tokenizer {
            self.files
                .push((tokenizer.path.clone(), TOKENIZER_FILE.to_owned()));
            self.tokenizer = Some(Tokenizer {
                file: TOKENIZER_FILE.to_owned(),
                length_max: Some(tokenizer.tokens_max),
                prefix: String::new(),
                pad_to_max: false,
            });
        }
        self.runtime = Runtime::Onnx;
        EXPORTED_ENTRY.clone_into(&mut self.entry);
        self.inputs = inputs;
        self.sample = None;
        self.sampled = true;
        Ok(exported)
    }
}

/// Whether a Sentence Transformers model names prompts, or excludes them from pooling.
fn has_prompts(download: &Download) -> bool {
    let config = |name: &str| beside::config(std::slice::from_ref(&download.folder), name);
    let model = config("config_sentence_transformers.json");
    let mut prompts = model
        .get("prompts")
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    let pooling = config(&sentences::pooling_file(Some(&config("modules.json"))));
    prompts.any(|(_, text)| text.as_str() != Some(""))
        || pooling.get("include_prompt") == Some(&Value::Bool(false))
}
