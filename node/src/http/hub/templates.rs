//! Chat templates for Ollama before 0.30, which ignores the Jinja template in a GGUF file and would send raw prompts.
//!
//! The format is recognised by the special tokens in the Jinja template. These templates have no tool calls.

use super::files::File;
use crate::services::failure::Failure;

/// A GGUF key as it is stored: its length, its name, and the type of a string.
const KEY: &[u8] = b"\x17\0\0\0\0\0\0\0tokenizer.chat_template\x08\0\0\0";
/// How much of a file is searched. The key follows the vocabulary, and the largest ones take 20 MB.
const HEADER_BYTES_MAX: u64 = 32 << 20;
const STEP_BYTES: u64 = 1 << 20;
/// How much of a Jinja template is searched for tokens.
const TEMPLATE_BYTES_MAX: u64 = 64 << 10;

/// A chat format.
#[derive(Debug)]
pub(super) struct Format {
    /// Tokens that its Jinja templates contain.
    markers: &'static [&'static str],
    /// Ollama's `TEMPLATE`.
    pub(super) template: &'static str,
    /// Ollama's parameters, as JSON.
    pub(super) params: &'static str,
}

/// The first match applies.
pub(super) static FORMATS: [Format; 6] = [
    // Phi-4
    Format {
        markers: &["<|im_start|>", "<|im_sep|>"],
        template: "{{ range .Messages }}<|im_start|>{{ .Role }}<|im_sep|>{{ .Content }}<|im_end|>{{ end }}\
                   <|im_start|>assistant<|im_sep|>",
        params: r#"{"stop":["<|im_end|>"]}"#,
    },
    // ChatML: Qwen, SmolLM and others
    Format {
        markers: &["<|im_start|>"],
        template: "{{ range .Messages }}<|im_start|>{{ .Role }}\n{{ .Content }}<|im_end|>\n{{ end }}<|im_start|>assistant\n",
        params: r#"{"stop":["<|im_end|>"]}"#,
    },
    // Llama 3
    Format {
        markers: &["<|start_header_id|>", "<|eot_id|>"],
        template: "{{ range .Messages }}<|start_header_id|>{{ .Role }}<|end_header_id|>\n\n{{ .Content }}<|eot_id|>{{ end }}\
                   <|start_header_id|>assistant<|end_header_id|>\n\n",
        params: r#"{"stop":["<|eot_id|>"]}"#,
    },
    // Gemma, which has no system role
    Format {
        markers: &["<start_of_turn>"],
        template: "{{ range .Messages }}<start_of_turn>{{ if eq .Role \"assistant\" }}model{{ else }}user{{ end }}\n\
                   {{ .Content }}<end_of_turn>\n{{ end }}<start_of_turn>model\n",
        params: r#"{"stop":["<end_of_turn>"]}"#,
    },
    // Phi-3
    Format {
        markers: &["<|assistant|>", "<|end|>"],
        template: "{{ range .Messages }}<|{{ .Role }}|>\n{{ .Content }}<|end|>\n{{ end }}<|assistant|>\n",
        params: r#"{"stop":["<|end|>"]}"#,
    },
    // Mistral
    Format {
        markers: &["[INST]"],
        template: "{{ range .Messages }}{{ if eq .Role \"assistant\" }}{{ .Content }}</s>{{ else }}\
                   [INST] {{ .Content }} [/INST]{{ end }}{{ end }}",
        params: r#"{"stop":["[INST]"]}"#,
    },
];

/// The chat format of a GGUF file, if it has a template of a known format. Reads only as much of the file as that takes.
pub(super) async fn detect(weights: &File) -> Result<Option<&'static Format>, Failure> {
    let mut header = Vec::new();
    while (header.len() as u64) < weights.artifact.size.min(HEADER_BYTES_MAX) {
        let (searched, end) = (
            header.len().saturating_sub(KEY.len()),
            header.len() as u64 + STEP_BYTES,
        );
        weights.extend(&mut header, end).await?;
        let Some(found) = memchr::memmem::find(header.get(searched..).unwrap_or_default(), KEY) else {
            continue;
        };
        let start = searched + found + KEY.len();
        weights
            .extend(&mut header, start as u64 + TEMPLATE_BYTES_MAX)
            .await?;
        return Ok(header.get(start..).and_then(format_of));
    }
    Ok(None)
}

/// The format of the GGUF string at the start of `value`.
fn format_of(value: &[u8]) -> Option<&'static Format> {
    let (length, rest) = value.split_first_chunk()?;
    let length = usize::try_from(u64::from_le_bytes(*length)).ok()?;
    let jinja = String::from_utf8_lossy(rest.get(..length).unwrap_or(rest));
    let fits = |format: &&Format| format.markers.iter().all(|marker| jinja.contains(marker));
    FORMATS.iter().find(fits)
}
