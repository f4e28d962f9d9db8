//! Small GGUF files that are well formed and hold no model that runs, for tests and fuzz targets.

use super::MAGIC;
use super::keys::{LIST, TEXT};
use super::tensors::ALIGNMENT;

/// A file that is put together key by key.
#[derive(Debug, Clone, Default)]
pub struct Example {
    keys: Vec<Vec<u8>>,
    tensors: Vec<Vec<u8>>,
    weights_bytes: u64,
}

impl Example {
    /// A model of this architecture: 2 layers, 8 heads of which 2 have keys, vectors of 64, a context of 2,048, one tensor.
    #[must_use]
    pub fn model(architecture: &str) -> Self {
        let numbers = [
            ("context_length", 2048),
            ("block_count", 2),
            ("embedding_length", 64),
            ("attention.head_count", 8),
            ("attention.head_count_kv", 2),
        ];
        let named = Self::default().text("general.architecture", architecture);
        let with = |file: Self, (key, number)| file.number(&format!("{architecture}.{key}"), number);
        numbers
            .into_iter()
            .fold(named, with)
            .tensor("token_embd.weight", 64)
    }

    /// With a key whose value is a text.
    #[must_use]
    pub fn text(self, key: &str, value: &str) -> Self {
        self.key(key, TEXT, &text(value))
    }

    /// With a key whose value is a list of texts.
    #[must_use]
    pub fn texts(self, key: &str, values: &[&str]) -> Self {
        let mut list = [&TEXT.to_le_bytes()[..], &(values.len() as u64).to_le_bytes()].concat();
        list.extend(values.iter().flat_map(|value| text(value)));
        self.key(key, LIST, &list)
    }

    /// With a key whose value is a `u32`.
    #[must_use]
    pub fn number(self, key: &str, value: u32) -> Self {
        self.key(key, 4, &value.to_le_bytes())
    }

    /// With a key of any type and bytes.
    #[must_use]
    pub fn key(mut self, key: &str, of: u32, value: &[u8]) -> Self {
        self.keys
            .push([&text(key)[..], &of.to_le_bytes(), value].concat());
        self
    }

    /// With a tensor of this many zeros of 32 bits.
    #[must_use]
    pub fn tensor(mut self, name: &str, values: u16) -> Self {
        let (sizes, of) = (1_u32.to_le_bytes(), 0_u32.to_le_bytes());
        let (size, offset) = (u64::from(values).to_le_bytes(), self.weights_bytes.to_le_bytes());
        self.tensors
            .push([&text(name)[..], &sizes, &size, &of, &offset].concat());
        self.weights_bytes += (u64::from(values) * 4).next_multiple_of(ALIGNMENT);
        self
    }

    /// The file.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        let count = |table: &[Vec<u8>]| (table.len() as u64).to_le_bytes();
        let mut bytes = [
            MAGIC,
            &3_u32.to_le_bytes(),
            &count(&self.tensors),
            &count(&self.keys),
        ]
        .concat();
        bytes.extend(self.keys.iter().chain(&self.tensors).flatten());
        let header = bytes.len() as u64;
        bytes.extend((header..header.next_multiple_of(ALIGNMENT) + self.weights_bytes).map(|_| 0));
        bytes
    }
}

fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u64).to_le_bytes(), text.as_bytes()].concat()
}
