//! Datasets as annotation tools, speech toolkits and benchmarks write them.

use serde_json::Value;

use super::*;
use crate::{Audio, decode_audio};

const TEXT: &str = "😀 Zoë left Rome";

fn all_marked(name: &str, text: &str, options: &ReadOptions) -> Vec<String> {
    read(name, text, options).iter().map(marked).collect()
}

fn span(start: usize, end: usize, text: &str, label: &str) -> Value {
    json!({"start": start, "end": end, "text": text, "labels": [label]})
}

fn task(id: u8, annotations: &[(Value, &str)]) -> Value {
    let annotation = |(span, flag): &(Value, &str)| {
        let result = [
            json!({"type": "labels", "from_name": "label", "value": span}),
            json!({"type": "relation"}),
        ];
        json!({"result": result, *flag: true})
    };
    let annotations = Vec::from_iter(annotations.iter().map(annotation));
    json!({"id": id, "data": {"body": TEXT}, "annotations": annotations, "predictions": []})
}

#[test]
fn label_studio_counts_only_the_annotations_that_stand() {
    let (zoe, rome) = (span(2, 5, "Zoë", "PER"), span(11, 15, "Rome", "LOC"));
    let in_utf16 = span(12, 16, "Rome", "LOC");
    let full = json!([
        task(1, &[(zoe.clone(), "was_cancelled"), (in_utf16, "")]),
        task(2, &[(rome.clone(), ""), (zoe.clone(), "ground_truth")]),
        task(3, &[(zoe.clone(), "was_cancelled")]),
        task(4, &[]),
    ]);
    let options = ReadOptions::default();
    assert_eq!(
        all_marked("a.json", &full.to_string(), &options),
        ["Rome/LOC", "Zoë/PER"]
    );
    let row = |id: u8, span: &Value| json!({"id": id, "text": TEXT, "label": [span], "annotator": 1});
    let minimal =
        json!([row(1, &zoe), row(1, &zoe), {"id": 2, "text": TEXT, "annotator": 1}, {"id": 3, "text": TEXT}]);
    assert_eq!(
        all_marked("a.json", &minimal.to_string(), &options),
        ["Zoë/PER", ""]
    );
    for disputed in [
        json!([row(1, &zoe), row(1, &rome)]),
        json!([task(1, &[(zoe, ""), (rome, "")])]),
    ] {
        let folder = written(&[("a.json", &disputed.to_string())]);
        refused(
            &folder.path().join("a.json"),
            &options,
            "annotators of this task disagree",
        );
    }
}

#[test]
fn rejected_and_empty_annotations_have_no_say_about_entities() {
    let (zoe, rome) = (span(2, 5, "Zoë", "PER"), span(11, 15, "Rome", "LOC"));
    let mut tasks = [1, 2, 3].map(|id| task(id, &[(rome.clone(), ""), (zoe.clone(), "")]));
    tasks[0]["annotations"][0]["last_action"] = json!("rejected");
    tasks[1]["annotations"][1]["result"] = json!([]);
    tasks[2]["annotations"] = json!([{"result": []}]);
    let [first, second, third] = tasks.each_ref().map(Value::to_string);
    let folder = written(&[
        ("a.json", &json!(tasks).to_string()),
        ("tasks/1.json", &first),
        ("tasks/2.json", &second),
        ("tasks/3.json", &third),
    ]);
    for name in ["a.json", "tasks"] {
        let file = open(folder.path().join(name)).unwrap();
        let notes = file.annotation_notes().concat();
        assert!(notes.contains("1 rejected by a reviewer, 1 empty"), "{notes}");
        assert_eq!(
            Vec::from_iter(sources(file).iter().map(marked)),
            ["Zoë/PER", "Rome/LOC", ""]
        );
    }
    let row = |id: u8, spans: &[&Value]| json!({"id": id, "text": TEXT, "label": spans, "annotator": 1});
    let minimal = json!([
        row(1, &[]),
        row(1, &[&zoe]),
        row(2, &[&rome]),
        row(2, &[]),
        row(3, &[]),
        row(3, &[])
    ]);
    assert_eq!(
        all_marked("a.json", &minimal.to_string(), &ReadOptions::default()),
        ["Zoë/PER", "Rome/LOC", ""]
    );
}

#[test]
fn spacy_prodigy_and_conll_under_any_name_give_the_same_entity() {
    let pair = json!([TEXT, {"entities": [[2, 5, "PER"]]}]);
    let entity = json!({"start": 2, "end": 5, "label": "PER"});
    let document = json!({"text": TEXT, "ents": [entity], "tokens": [{"id": 0}], "spans": {"sc": []}});
    let sentence = |tag: &str| json!({"tokens": [{"orth": "Zoë", "ner": tag}, {"orth": "left", "ner": "O"}]});
    let rejected = json!({"start": 11, "end": 15, "label": "PER", "answer": "reject"});
    for (name, text) in [
        ("a.json", json!([pair]).to_string()),
        ("a.jsonl", pair.to_string()),
        (
            "a.json",
            json!({"classes": ["PER"], "annotations": [pair]}).to_string(),
        ),
        ("a.json", format!("{document:#}")),
        (
            "a.json",
            json!([{"id": 0, "paragraphs": [{"sentences": [sentence("U-PER"), sentence("-")]}]}]).to_string(),
        ),
        (
            "a.jsonl",
            json!({"text": TEXT, "spans": [entity, rejected]}).to_string(),
        ),
        ("a.bmes", "Zoë S-PER\n".to_owned()),
        ("a.csv", "Zoë B-PER\nleft O\n".to_owned()),
    ] {
        assert_eq!(
            all_marked(name, &text, &of(Kind::Entities)),
            ["Zoë/PER"],
            "{text}"
        );
    }
}

#[test]
fn ms_marco_is_read_without_headers_or_quoting() {
    let folder = written(&[
        ("collection.tsv", "0\t\"Cats purr\n1\tdogs \"bark\"\n"),
        ("queries.dev.tsv", "7\twhy\n"),
        ("queries.dev.small.tsv", "7\twhy dogs bark\n"),
        ("queries.train.tsv", "8\tcats\n"),
        ("qrels.dev.small.tsv", "7\t0\t1\t1\n"),
        ("qrels.train.tsv", "8\t0\t0\t1\n"),
    ]);
    for (path, query, passage) in [("", "why dogs bark", "1"), ("qrels.train.tsv", "cats", "0")] {
        let file = open(folder.path().join(path)).unwrap();
        let passages = file
            .corpus()
            .unwrap()
            .passages()
            .unwrap()
            .map(|passage| passage.unwrap().text);
        assert_eq!(Vec::from_iter(passages), ["\"Cats purr", "dogs \"bark\""]);
        let source = sources(file).remove(0);
        assert!(matches!(source.views.get("clean"), Some(View::Query(found)) if found.text == query));
        assert_eq!(
            source.target.to_string(),
            json!({"grades": {passage: 1}}).to_string()
        );
    }
}

#[test]
fn common_voice_keeps_its_quotes_and_drops_rejected_clips() {
    let table = "client_id\tpath\tsentence\tup_votes\tdown_votes\tage\n\
                 c\ta.wav\t\"Stop, she said\t2\t1\t\nc\tb.wav\twrong\t1\t2\t\nc\tc.wav\t\"Go\" now\t2\t0\t\n";
    let folder = written(&[
        ("test.tsv", table),
        ("invalidated.tsv", table),
        ("clips/b.wav", ""),
    ]);
    for name in ["clips/a.wav", "clips/c.wav"] {
        std::fs::write(folder.path().join(name), sample_wav(1)).unwrap();
    }
    for path in [folder.path(), &folder.path().join("test.tsv")] {
        let transcripts = sources(open(path).unwrap())
            .into_iter()
            .map(|source| source.target.to_string());
        assert_eq!(Vec::from_iter(transcripts), ["\"Stop, she said", "\"Go\" now"]);
    }
}

/// The samples of each row of a manifest for one recording, after a check that every way of reading it has one version.
fn segments(recording: &[u8], rows: &[Value]) -> Result<Vec<Vec<f32>>, String> {
    let line = |row: &Value| {
        let mut row = row.clone();
        (row["audio_filepath"], row["text"]) = (json!("a.wav"), json!("a"));
        row.to_string() + "\n"
    };
    let folder = written(&[("metadata.jsonl", &String::from_iter(rows.iter().map(line)))]);
    std::fs::write(folder.path().join("a.wav"), recording).unwrap();
    let file = open(folder.path()).map_err(|error| error.to_string())?;
    file.roster(&[1; 32]).unwrap();
    let samples = |source: &Source| match source.views.get("clean") {
        Some(View::Audio(audio)) => audio.samples.clone(),
        _ => Vec::new(),
    };
    Ok(sources(file).iter().map(samples).collect())
}

#[test]
fn a_segment_has_exactly_its_samples() {
    // No two stretches of it are alike.
    let mut wav = sample_wav(3);
    let header = wav.len() - 2 * 48_000;
    wav.splice(header.., (-24_000..24_000_i16).flat_map(i16::to_le_bytes));
    let whole = decode_audio(&wav).unwrap().samples;
    for (row, range) in [
        (json!({"offset": 0.5, "duration": 1.0}), 8000..24_000),
        (json!({"offset": 2.5, "duration": 0.7}), 40_000..48_000),
        (json!({"start": 1, "end": 2, "duration": 3}), 16_000..32_000),
        (json!({"start_ms": 2000, "end_ms": -1}), 32_000..48_000),
        (json!({"duration": 1.5}), 0..24_000),
        (json!({"duration": 2.96}), 0..48_000),
        (json!({"start_time": 1_700_000_000}), 0..48_000),
        (json!({"begin_time": 600, "end_time": 603}), 0..48_000),
        (
            json!({"start_time": "2026-12-20T08:30:00Z", "duration": 3000}),
            0..48_000,
        ),
    ] {
        assert!(
            segments(&wav, std::slice::from_ref(&row)).unwrap() == [&whole[range]],
            "{row}"
        );
    }
    for row in [
        json!({"offset": 600, "duration": 3}),
        json!({"offset": 2, "duration": 2}),
        json!({"offset": "0:01"}),
        json!({"start": 2, "end": 1}),
    ] {
        assert!(segments(&wav, &[row]).unwrap_err().contains("line 1: "));
    }
}

#[test]
fn a_compressed_recording_is_cut_after_decoding() {
    let mp3 = include_bytes!("../../audio/noise.mp3").repeat(7);
    let Audio { samples, rate } = decode_audio(&mp3).unwrap();
    let rows = [0.0, 0.25, 0.5].map(|offset| json!({"offset": offset, "duration": 0.25}));
    let expected = Vec::from_iter(samples.chunks(rate as usize / 4).take(3));
    assert!(segments(&mp3, &rows).unwrap() == expected);
}

#[test]
fn the_advice_for_a_manifest_beside_its_recordings_works() {
    let folder = written(&[("manifests/test.jsonl", ""), ("audio/a.wav", "")]);
    let at = |name: &str| folder.path().join(name);
    std::fs::write(at("audio/a.wav"), sample_wav(1)).unwrap();
    let row = json!({"audio_filepath": at("audio/a.wav"), "duration": 1.0, "text": "a"});
    std::fs::write(at("manifests/test.jsonl"), row.to_string()).unwrap();
    refused(
        &at("manifests/test.jsonl"),
        &of(Kind::Speech),
        "move this file to a directory",
    );
    std::fs::rename(at("manifests/test.jsonl"), at("test.jsonl")).unwrap();
    assert_eq!(
        sources(open_with(at("test.jsonl"), &of(Kind::Speech)).unwrap()).len(),
        1
    );
}

#[test]
fn the_segment_of_common_voice_is_not_a_part_of_a_recording() {
    for (column, is_noted) in [("up_votes", false), ("speaker", true)] {
        let folder = written(&[(
            "metadata.csv",
            &format!("path,sentence,{column},segment\na.wav,a,2,\n"),
        )]);
        let notes = (speech::READER.open)(folder.path(), &of(Kind::Speech))
            .unwrap()
            .header
            .notes;
        assert_eq!(notes.concat().contains("to cut recordings"), is_noted);
    }
}
