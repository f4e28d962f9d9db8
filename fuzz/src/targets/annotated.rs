//! Annotated datasets and audio.

use fieldmark_fl::registry::STRUCTURED;
use fieldmark_node_data::{DatasetFile, ReadOptions, TargetKind, decode_audio_within, open_with, sample_wav};

/// The first byte selects the file that the others replace.
const FILES: [(&str, &str); 6] = [
    (
        "a.conll",
        "-DOCSTART- O\n\nBo B-PER\nLi I-PER\n\n# sent_id = 2\n1\tRome\tS-LOC\t-\t-\n",
    ),
    (
        "tags.jsonl",
        r#"{"tokens": ["Zoë", "ran"], "tags": ["B-PER", "O"]}"#,
    ),
    (
        "spans.jsonl",
        r#"{"text": "Zoë ran", "spans": [[0, 3, "PER"]], "query": "a", "positive": ["b"], "negative": []}"#,
    ),
    ("rows.csv", "query,passage,label\na,b,1\nc,b,0\na,d,0\n"),
    ("qrels/test.tsv", "1\t1\t2\n1 0 2 0\n"),
    (
        "coco.json",
        r#"{"images": [{"id": 1, "file_name": "a", "width": 9, "height": 9}], "categories": [{"id": 1, "name": "a"}],
        "annotations": [{"image_id": 1, "category_id": 1, "bbox": [1, 2, 3, 4]}]}"#,
    ),
];

pub(super) fn dataset(bytes: &[u8]) {
    // A machine without room for a temporary file finds no bug.
    let (Ok(folder), Some((first, content))) = (tempfile::tempdir(), bytes.split_first()) else {
        return;
    };
    let path = folder.path().join(
        FILES
            .get(usize::from(*first) % FILES.len())
            .map_or("", |(name, _)| name),
    );
    drop(std::fs::create_dir(folder.path().join("qrels")));
    drop(
        ["corpus.csv", "queries.csv"].map(|name| std::fs::write(folder.path().join(name), "_id,text\n1,a\n")),
    );
    drop(std::fs::write(&path, content));
    for info in STRUCTURED {
        let options = ReadOptions {
            target: TargetKind::Structured(info.kind),
            ..ReadOptions::default()
        };
        open_with(&path, &options)
            .and_then(DatasetFile::records)
            .into_iter()
            .flatten()
            .take(64)
            .for_each(drop);
    }
}

pub(super) fn datasets() -> Vec<Vec<u8>> {
    (0..)
        .zip(FILES)
        .map(|(at, (_, text))| [&[at], text.as_bytes()].concat())
        .collect()
}

pub(super) fn recording(bytes: &[u8]) {
    if let Ok(audio) = decode_audio_within(bytes, 2) {
        assert!(audio.samples.len() <= 96_000 && audio.samples.iter().all(|sample| sample.abs() <= 1.0));
    }
}

pub(super) fn recordings() -> Vec<Vec<u8>> {
    vec![
        sample_wav(1),
        include_bytes!("../../../node/data/src/audio/tone.flac").into(),
        include_bytes!("../../../node/data/src/audio/tone.mp3").into(),
    ]
}
