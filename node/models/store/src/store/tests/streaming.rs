//! Blobs that are read while they download.

use super::*;

const GROUP: usize = 64 << 10;
const SIZE: u64 = 9 * GROUP_BYTES + 100;

#[test]
fn a_range_of_a_complete_blob_is_read_at_any_offset() {
    let (_dir, store) = store();
    let data = bytes(SIZE, 1);
    let hash = store.import_bytes(&data).unwrap().hash;
    let end = data.len();
    for offset in [0, 1, GROUP - 1, GROUP, 9 * GROUP + 7, end, end + 1] {
        for most in [0, 1, GROUP, 3 * GROUP + 5, usize::MAX] {
            let expected = &data[offset.min(end)..offset.saturating_add(most).min(end)];
            assert_eq!(store.read_range(&hash, count(offset), most).unwrap(), expected);
        }
    }
    assert!(store.read_range(&hash, u64::MAX, 9).unwrap().is_empty());
    assert!(store.read_range(&BlobHash([7; 32]), 0, 9).unwrap().is_empty());
}

#[test]
fn a_range_of_an_incomplete_blob_ends_at_the_first_missing_group() {
    let (_dir, source) = store();
    let data = bytes(SIZE, 2);
    let hash = source.import_bytes(&data).unwrap().hash;
    let (_target_dir, target) = partial_with(&source, &hash, &[2, 3, 5, 9]);
    let read = |offset: usize| target.read_range(&hash, count(offset), usize::MAX).unwrap();
    assert!(read(0).is_empty() && read(4 * GROUP).is_empty());
    assert_eq!(read(2 * GROUP + 9), data[2 * GROUP + 9..4 * GROUP]);
    assert_eq!(read(9 * GROUP), data[9 * GROUP..]);
    let present = target.present(&hash).unwrap().unwrap();
    assert_eq!(
        (present.is_complete, present.runs),
        (false, vec![2..4, 5..6, 9..10])
    );
    assert!(source.present(&hash).unwrap().unwrap().is_complete);
    assert_eq!(source.present(&BlobHash([7; 32])).unwrap(), None);
}

#[test]
fn damaged_bytes_are_never_returned() {
    let (_dir, store) = store();
    let mut data = bytes(SIZE, 3);
    let hash = store.import_bytes(&data).unwrap().hash;
    data[GROUP + 1] ^= 1;
    fs::write(store.path_of(&hash).unwrap(), &data).unwrap();
    assert_eq!(store.read_range(&hash, 0, usize::MAX).unwrap(), data[..GROUP]);
    let error = store.read_range(&hash, GROUP_BYTES, 1).unwrap_err();
    assert!(matches!(error, BlobError::Damaged { group: 1, .. }), "{error}");
}

#[test]
fn a_hint_follows_its_reader_and_ends_with_the_blob() {
    let (_dir, source) = store();
    let hash = source.import_bytes(&bytes(SIZE, 4)).unwrap().hash;
    source.prefer(&hash, 0);
    assert!(
        source.preferred(&hash).is_empty(),
        "nobody waits for a complete blob"
    );
    let (_target_dir, target) = partial_with(&source, &hash, &[2, 3, 9]);
    for offset in [2 * GROUP_BYTES + 1, 9 * GROUP_BYTES, 2 * GROUP_BYTES] {
        target.prefer(&hash, offset);
    }
    assert_eq!(target.preferred(&hash), [9, 2]);
    for offset in [2 * GROUP_BYTES, 9 * GROUP_BYTES] {
        target.read_range(&hash, offset, usize::MAX).unwrap();
    }
    assert_eq!(target.preferred(&hash), [4]);
    (0..1000).for_each(|group| target.prefer(&hash, group * GROUP_BYTES));
    assert_eq!(target.preferred(&hash).len(), 256);
}
