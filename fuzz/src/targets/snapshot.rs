//! Snapshots of datasets.

use fieldmark_node_data::{DatasetFile, Fields};

/// The offset of the first section.
const START: usize = 12;

pub(super) fn file(bytes: &[u8]) {
    // A machine without room for a temporary file finds no bug.
    let Ok(copy) = tempfile::NamedTempFile::new() else {
        return;
    };
    let mut bytes = bytes.to_vec();
    let mut offset = START;
    while let Some(next) = repair_checksum(&mut bytes, offset) {
        offset = next;
    }
    drop(std::fs::write(copy.path(), bytes));
    let Ok(file) = DatasetFile::open_snapshot(copy.path()) else {
        return;
    };
    drop((file.verify(), file.load(), Fields::of(&file)));
    let columns = file.summary().columns.clone();
    let records = file.with_spellings(&columns).records();
    records.into_iter().flatten().for_each(drop);
}

pub(super) fn files() -> Vec<Vec<u8>> {
    vec![include_bytes!("../../../node/data/src/snapshot/format-1.bin").into()]
}

/// Lets a changed section reach its decoder. Returns the offset of the next one.
fn repair_checksum(bytes: &mut [u8], offset: usize) -> Option<usize> {
    let (length, rest) = bytes.get_mut(offset..)?.split_first_chunk_mut::<4>()?;
    let (checksum, rest) = rest.split_first_chunk_mut::<4>()?;
    let content = rest.get(..u32::from_le_bytes(*length) as usize)?;
    *checksum = crc32fast::hash(&[(offset as u64).to_le_bytes().as_slice(), content].concat()).to_le_bytes();
    Some(offset + 8 + content.len())
}
