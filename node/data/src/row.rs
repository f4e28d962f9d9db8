//! One row of a file: one view of one source record. The checks that do not depend on other rows, and the hashes by
//! which rows are compared.

use std::borrow::Cow;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;

use fieldmark_protocol::text;

use crate::error::{DataError, Location, shortened};
use crate::source::{SliceName, Source, Target, TargetKind, View};

/// Most bytes of a record's id.
const RECORD_ID_BYTES_MAX: usize = 256;
/// Most bytes of a label, as in a release, and of a group.
const LABEL_BYTES_MAX: usize = 128;

/// The slice of rows of a table without slices.
pub(crate) const CLEAN: &str = "clean";

/// One view of one record.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Row {
    pub(crate) location: Location,
    pub(crate) record_id: String,
    pub(crate) slice: SliceName,
    pub(crate) target: Target,
    pub(crate) group: Option<String>,
    /// In the order of the table's attributes.
    pub(crate) attributes: Vec<Option<String>>,
    pub(crate) view: View,
    /// See [`crate::as_written`].
    pub(crate) spellings: Vec<(String, String)>,
}

/// The memory of a row that is no longer needed, for the next one.
#[derive(Debug, Default)]
pub(crate) struct Buffers {
    pub(crate) id: String,
    pub(crate) label: String,
    pub(crate) numbers: Vec<f64>,
    pub(crate) attributes: Vec<Option<String>>,
}

impl Buffers {
    /// Leaves the record without its id, target and first view.
    #[inline]
    pub(crate) fn take(used: &mut Source) -> Self {
        let view = used.views.iter_mut().next();
        Self::new(
            std::mem::take(&mut used.record_id),
            std::mem::replace(&mut used.target, Target::Value(0.0)),
            view.map(|(_, view)| std::mem::replace(view, View::Numbers(Vec::new()))),
        )
    }

    #[inline]
    pub(crate) fn of(row: Row) -> Self {
        Self {
            attributes: row.attributes,
            ..Self::new(row.record_id, row.target, Some(row.view))
        }
    }

    #[inline]
    fn new(id: String, target: Target, view: Option<View>) -> Self {
        Self {
            id,
            attributes: Vec::new(),
            label: if let Target::Class(label) = target {
                label
            } else {
                String::new()
            },
            numbers: if let Some(View::Numbers(numbers)) = view {
                numbers
            } else {
                Vec::new()
            },
        }
    }
}

/// A text in the memory of another.
#[inline]
pub(crate) fn refilled(mut buffer: String, text: &str) -> String {
    text.clone_into(&mut buffer);
    buffer
}

impl Row {
    /// Checks id, slice, label and group. Features are checked where they are parsed, where their column
    /// has a name. A label in free text has no limits.
    pub(crate) fn check(&self, path: &Path, kind: TargetKind) -> Result<(), DataError> {
        let fail = |column: &str, found: &str, expected, fix| {
            let (path, column, found) = (path.to_owned(), column.into(), shortened(found).into());
            Err(DataError::Value {
                path,
                location: self.location,
                column,
                found,
                expected,
                fix,
            })
        };
        let id = &self.record_id;
        if !self.has_valid_id() {
            let expected = "an id of 1 to 256 bytes without control characters";
            return fail("record_id", id, expected, "give every source record its own id");
        }
        if let Cow::Owned(slice) = &self.slice
            && text::name("a slice name", slice).is_err()
        {
            let expected = "a name of 1 to 64 characters from a-z, 0-9, '-', '_' and '.'";
            return fail("slice", &self.slice, expected, "rename the slice");
        }
        let is_name = |name: &str| !name.is_empty() && is_free(name, LABEL_BYTES_MAX);
        let expected = "1 to 128 bytes without control characters";
        if let Some(label) = self
            .target
            .class()
            .filter(|label| !kind.is_free_form() && !is_name(label))
        {
            let fix = match label {
                "" => "label the record or remove it",
                _ if label.starts_with('[') => {
                    "for annotated spans, use --target entities; for expected answers, --target text"
                }
                _ => "shorten the label or, for expected answers in free text, use --target text",
            };
            return fail("label", label, expected, fix);
        }
        match self.group.as_deref().filter(|group| !is_name(group)) {
            Some(group) => fail("group", group, expected, "shorten the group name"),
            None => Ok(()),
        }
    }

    fn has_valid_id(&self) -> bool {
        !self.record_id.is_empty() && is_free(&self.record_id, RECORD_ID_BYTES_MAX)
    }

    /// What a row without a text or features is compared by: its label and attributes, or else its id.
    pub(crate) fn remainder(&self) -> String {
        let attributes = self.attributes.iter().flatten().map(String::as_str);
        let values = self.target.class().into_iter().chain(attributes);
        let values: Vec<&str> = values.filter(|value| !value.is_empty()).collect();
        match values.is_empty() {
            true => self.record_id.clone(),
            false => values.join("\n"),
        }
    }

    /// A hash of what all rows of a record must share: target, group and attributes. In a free-form table any column may be
    /// model input, so attributes may differ between slices.
    pub(crate) fn shared_hash(&self, kind: TargetKind) -> [u8; 8] {
        let attributes = self.attributes.iter().filter(|_| !kind.is_free_form());
        let mut hasher = DefaultHasher::new();
        self.hash_target(&mut hasher);
        for part in std::iter::once(&self.group).chain(attributes) {
            hasher.write_u64(part.as_ref().map_or(u64::MAX, |text| text.len() as u64));
            hasher.write(part.as_deref().unwrap_or_default().as_bytes());
        }
        hasher.finish().to_be_bytes()
    }

    /// A hash of the label and of everything that a model may read. In a table, that includes the attributes.
    pub(crate) fn content_hash(&self) -> [u8; 16] {
        wide(|hasher| {
            self.hash_target(hasher);
            if matches!(self.view, View::Numbers(_) | View::Text(_)) {
                self.attributes.hash(hasher);
            }
            match &self.view {
                View::Text(text) => hasher.write(text.as_bytes()),
                View::Query(query) => hasher.write(query.text.as_bytes()),
                View::Audio(audio) => {
                    let spaced = audio.samples.iter().step_by(1 + audio.samples.len() / 4096);
                    spaced.for_each(|sample| hasher.write_u32(sample.to_bits()));
                }
                View::Numbers(numbers) => numbers
                    .iter()
                    .for_each(|number| hasher.write_u64(number.to_bits())),
                View::Picture(picture) => {
                    hasher.write_usize(picture.width);
                    hasher.write(&picture.bytes);
                }
            }
        })
    }

    fn hash_target(&self, hasher: &mut DefaultHasher) {
        match &self.target {
            Target::Class(label) => {
                hasher.write(label.as_bytes());
                hasher.write_u8(0xff);
            }
            Target::Value(value) => hasher.write_u64(value.to_bits()),
            Target::Preference(preference) => hasher.write(preference.name().as_bytes()),
        }
    }
}

/// Whether a text is at most so long and without control characters, which most show at a glance.
fn is_free(text: &str, limit: usize) -> bool {
    let is_plain = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    is_plain && text.len() <= limit || text::free("a name", text, limit).is_ok()
}

/// A hash of an id.
pub(crate) fn id_hash(id: &str) -> [u8; 16] {
    /// An odd number, so that multiplying by it is a bijection. It spreads ids over the first bytes, which sorting compares first.
    const MIXER: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;
    if id.len() >= size_of::<u128>() {
        return wide(|hasher| hasher.write(id.as_bytes()));
    }
    let packed = id
        .bytes()
        .fold(1, |packed: u128, byte| packed << 8 | u128::from(byte));
    packed.wrapping_mul(MIXER).to_be_bytes()
}

/// 128 bits out of two runs of the library's 64-bit hash, which differ in where they start. Rows of one file are
/// compared by it, never rows of different people, so it need not withstand anyone who looks for two of a kind.
fn wide(write: impl Fn(&mut DefaultHasher)) -> [u8; 16] {
    let run = |start: u8| {
        let mut hasher = DefaultHasher::new();
        hasher.write_u8(start);
        write(&mut hasher);
        u128::from(hasher.finish())
    };
    (run(0) << 64 | run(1)).to_be_bytes()
}
