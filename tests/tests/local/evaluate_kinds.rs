//! `evaluate` on structured targets, with models so simple that every expected number can be derived.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use fieldmark_tests::{CommandOutput, Programs, answer};
use serde_json::{Value, json};

use crate::server::{Answer, Faulty, full};

const TEXT: &str = "{ name = 'text', datatype = 'BYTES', shape = [-1] }";
/// The first query finds its passage at rank 1, and the second at rank 2.
const NDCG: f64 = (1.0 + 0.630_929_753_6) / 2.0;

struct Desk(tempfile::TempDir);

impl Desk {
    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.with_file_name(""))?;
        Ok(fs::write(path, content)?)
    }

    fn read(&self, name: &str) -> Result<String> {
        Ok(fs::read_to_string(self.0.path().join(name))?)
    }

    /// A `predict.py` that returns a Python expression.
    fn model(
        &self,
        name: &str,
        inputs: &str,
        [output, datatype, shape]: [&str; 3],
        expression: &str,
    ) -> Result<()> {
        let manifest = format!(
            "model = {{ name = '{name}', version = '1.0.0', runtime = 'python', artifact = 'predict.py' }}\ninput = [{inputs}]\n\
             output = [{{ name = '{output}', datatype = '{datatype}', shape = [{shape}] }}]"
        );
        self.write(&format!("{name}/fieldmark.toml"), manifest)?;
        self.write(
            &format!("{name}/README.md"),
            "---\nlicense: mit\n---\n# A model\n",
        )?;
        self.write(
            &format!("{name}/predict.py"),
            format!(
                "import json, re\ndef predict(model, inputs):\n    return {{'{output}': {expression}}}\n"
            ),
        )
    }

    fn run(&self, line: &str) -> Result<CommandOutput> {
        let programs = Programs::beside_this_test()?;
        let mut command = programs.fieldmark();
        command.current_dir(&self.0).args(line.split(' '));
        command
            .env("FIELDMARK_DATA", self.0.path().join("none"))
            .env("XDG_CACHE_HOME", self.0.path().join("cache"));
        answer(&programs, command, Duration::from_secs(300))
    }

    fn evaluate(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.run(&format!("--json evaluate {line}"))?.success()?.stdout,
        )?)
    }

    fn refuses(&self, line: &str, why: &str) -> Result<()> {
        let done = self.run(line)?;
        assert!(
            done.code != Some(0) && done.stderr.contains(why),
            "{line}: {}",
            done.stderr
        );
        Ok(())
    }
}

#[track_caller]
fn near(found: &Value, path: &str, expected: f64) {
    let value = found.pointer(&format!("/models/{path}")).and_then(Value::as_f64);
    assert!(
        value.is_some_and(|value| (value - expected).abs() < 1e-5),
        "{path} is not {expected}: {found}"
    );
}

#[track_caller]
fn has(text: &impl ToString, part: &str) {
    assert!(
        text.to_string().contains(part),
        "no {part:?} in {}",
        text.to_string()
    );
}

/// A corpus of two blocks, a model that counts three words, and a reranker that prefers long passages.
fn search() -> Result<Desk> {
    let desk = Desk(tempfile::tempdir()?);
    let filler = (0..1100).map(|at| format!("fish number {at} swims"));
    let texts = ["cat", "dog"]
        .map(String::from)
        .into_iter()
        .chain(filler)
        .chain(["dog and <fish>".to_owned()]);
    let rows = texts
        .enumerate()
        .map(|(at, text)| json!({ "_id": format!("d{at}"), "text": text }).to_string());
    desk.write("beir/corpus.jsonl", Vec::from_iter(rows).join("\n"))?;
    desk.write(
        "beir/queries.jsonl",
        "{\"_id\":\"a\",\"text\":\"cat\"}\n{\"_id\":\"b\",\"text\":\"dog\"}\n",
    )?;
    desk.write(
        "beir/qrels/test.tsv",
        "query-id\tcorpus-id\tscore\na\td0\t1\nb\td1102\t1\n",
    )?;
    desk.model(
        "counts",
        TEXT,
        ["embedding", "FP64", "-1, 3"],
        "[[float(text.count(word)) for word in ['cat', 'dog', 'fish']] for text in inputs['text']]",
    )?;
    let pair = format!("{TEXT}, {}", TEXT.replace("text", "text_pair"));
    desk.model(
        "long",
        &pair,
        ["value", "FP64", "-1"],
        "[float(len(b) * (a in b)) for a, b in zip(inputs['text'], inputs['text_pair'])]",
    )?;
    Ok(desk)
}

#[test]
fn a_corpus_is_embedded_once_and_a_reranker_gets_candidates() -> Result<()> {
    let desk = search()?;
    let found = desk.evaluate("./counts ./long --dataset beir --html a.html --predictions a.csv")?;
    near(&found, "0/overall/value", NDCG);
    near(&found, "1/overall/value", 1.0);
    has(&found, "1103 embedded, 0 from the cache");
    has(&found, "long reranks the top 100 BM25 candidates");
    has(&desk.read("a.html")?, "dog and &lt;fish&gt;");
    near(&desk.evaluate("--scores a.csv")?, "0/overall/value", NDCG);
    let found = desk.evaluate("./counts ./long --dataset beir --candidates 1 --metric mrr@10")?;
    near(&found, "0/overall/value", 0.75);
    near(&found, "1/overall/value", 0.5);
    has(&found, "0 embedded, 1103 from the cache");
    // With this prompt the second query has the vector of its passage.
    let found = desk.evaluate("./counts --dataset beir --query-prompt fish --limit 1")?;
    near(&found, "0/overall/value", 1.0);
    has(
        &desk.evaluate("./counts --dataset beir --document-prompt fish")?,
        "1103 embedded",
    );
    desk.refuses("explain ./long --dataset beir", "the target 'retrieval'")?;
    desk.refuses(
        "evaluate ./counts --dataset beir --metric wer",
        "these metrics apply: ndcg-10",
    )
}

#[test]
fn the_columns_decide_between_reranking_and_regression() -> Result<()> {
    let desk = search()?;
    let rows = "cat,a cat,1\ncat,a dog,0\ndog,a dog,1\ndog,no dog at all,0\n";
    desk.write("ranked.csv", format!("query,passage,label\n{rows}"))?;
    desk.write("similar.csv", format!("sentence1,sentence2,label\n{rows}"))?;
    near(
        &desk.evaluate("./long --dataset ranked.csv")?,
        "0/metrics/ndcg-10/value",
        NDCG,
    );
    let found = desk.evaluate("./long --dataset similar.csv --text sentence1 --text-pair sentence2")?;
    near(&found, "0/mean_absolute_error", 21.0 / 4.0);
    Ok(())
}

#[test]
fn a_server_is_retried_and_its_vectors_are_ordered_by_index() -> Result<()> {
    let desk = search()?;
    let server = Faulty::start(|body, number| {
        let texts = body["input"].as_array().unwrap().iter().enumerate().rev();
        let data = texts.map(|(index, text)| {
            let counts = ["cat", "dog", "fish"].map(|word| text.to_string().matches(word).count());
            json!({ "index": index, "embedding": counts })
        });
        match number {
            0 => Answer::Full(429, "retry-after: 0\r\n", String::new()),
            1 => Answer::Half,
            _ => full(200, &json!({ "model": "smol", "data": Vec::from_iter(data) })),
        }
    });
    let line = format!(
        "--json evaluate smol ./long --dataset beir --endpoint {}",
        server.url()
    );
    let done = desk.run(&line)?.success()?;
    assert!(!done.stderr.contains("no effect"), "{}", done.stderr);
    near(&done.stdout.parse()?, "0/overall/value", NDCG);
    let sent: usize = server.asked()[2..]
        .iter()
        .map(|body| body["input"].as_array().unwrap().len())
        .sum();
    assert_eq!(sent, 1103 + 2);
    let short = Faulty::start(|_, _| full(200, &json!({ "data": [{ "index": 0, "embedding": [1] }] })));
    desk.refuses(
        &format!("evaluate smol --dataset beir --endpoint {}", short.url()),
        "one embedding for each index",
    )
}

#[test]
fn entities_are_scored_over_the_corpus_and_by_type() -> Result<()> {
    let (desk, output) = (Desk(tempfile::tempdir()?), ["entities", "BYTES", "-1"]);
    desk.write(
        "a.conll",
        "Ann B-PER\nmet O\nBob B-PER\n\nin O\nParis B-LOC\n\nnothing O\n",
    )?;
    let capitals = "[json.dumps([dict(entity_group='PER' if len(m[0]) == 3 else 'CITY', start=m.start(), end=m.end()) \
                    for m in re.finditer('[A-Z][a-z]+', text)]) for text in inputs['text']]";
    desk.model("capitals", TEXT, output, capitals)?;
    let found = desk.evaluate("./capitals --dataset a.conll --html a.html")?;
    near(&found, "0/overall/value", 4.0 / 6.0);
    near(&found, "0/breakdown/types/PER/metrics/F1", 1.0);
    has(&found, "capitals predicts CITY, which the data never has");
    has(&found, "capitals never predicts LOC");
    has(&desk.read("a.html")?, "title=\"missed\">Paris <small>LOC</small>");
    for (option, expected) in [
        ("--types PER,LOC", 0.8),
        ("--label-map LOC=CITY", 1.0),
        ("--label-map LOC=", 1.0),
    ] {
        near(
            &desk.evaluate(&format!("./capitals --dataset a.conll {option}"))?,
            "0/overall/value",
            expected,
        );
    }
    desk.model("broken", TEXT, output, "['[{}]' for text in inputs['text']]")?;
    desk.refuses(
        "evaluate ./broken --dataset a.conll",
        "broken: malformed prediction for record '",
    )
}

#[test]
fn the_word_error_rate_is_that_of_the_corpus_in_every_slice() -> Result<()> {
    let desk = Desk(tempfile::tempdir()?);
    for seconds in 1..=3 {
        desk.write(
            &format!("calls/{seconds}.wav"),
            fieldmark_node_data::sample_wav(seconds),
        )?;
    }
    desk.write(
        "calls/metadata.csv",
        "file_name,transcription,speaker,line\n1.wav,Yes!,a,1\n2.wav,yes we can go,b,1\n3.wav,no,b,2\n",
    )?;
    let inputs = "{ name = 'audio', datatype = 'FP32', shape = [-1, -1] }, { name = 'sampling_rate', datatype = 'INT32', shape = [-1] }";
    for word in ["no", "yes"] {
        desk.model(
            word,
            inputs,
            ["transcript", "BYTES", "-1"],
            &format!("['{word}']"),
        )?;
    }
    let found = desk.evaluate(
        "./no ./yes --dataset calls --person speaker --slice first=line==1 --predictions a.jsonl",
    )?;
    near(&found, "0/overall/value", 5.0 / 6.0);
    near(&found, "1/overall/value", 4.0 / 6.0);
    near(&found, "1/slices/first", 3.0 / 5.0);
    assert_eq!([&found["persons"], &found["comparisons"][0]["better"]], [2, 1]);
    // One record shows no variation, which must not pass for certainty.
    let one = &desk.evaluate("./yes --dataset calls --limit 1")?["models"][0]["overall"];
    assert!(
        one["hi"].as_f64() > one["value"].as_f64().map(|value| value + 0.5),
        "{one}"
    );
    desk.refuses("evaluate --scores a.jsonl", "WER is not the mean")?;
    let done = desk
        .run("evaluate ./yes --dataset calls --normaliser none --query-prompt q")?
        .success()?;
    has(&done.stdout, "0.8333");
    has(&done.stderr, "normaliser: none");
    has(&done.stderr, "--query-prompt has no effect");
    Ok(())
}

#[test]
fn boxes_count_from_the_threshold_and_are_drawn_on_their_image() -> Result<()> {
    let desk = Desk(tempfile::tempdir()?);
    let object = |x: u8| json!({ "image_id": 1, "category_id": 7, "bbox": [x, 0, 10, 10] });
    let coco = json!({
        "images": [{ "id": 1, "file_name": "a.png", "width": 960, "height": 40 }],
        "annotations": [object(0), object(20)],
        "categories": [{ "id": 7, "name": "<cat>" }],
    });
    desk.write("coco/instances.json", coco.to_string())?;
    image::RgbImage::new(960, 40).save(desk.0.path().join("coco/a.png"))?;
    desk.model(
        "three",
        "{ name = 'image', datatype = 'UINT8', shape = [-1, -1, -1, 3], picture = { scale = 1.0 } }",
        ["objects", "BYTES", "-1"],
        "[json.dumps([dict(label='<cat>', score=score, box=dict(xmin=x, ymin=0, xmax=x + 10, ymax=10)) \
         for x, score in [(0, 0.9), (40, 0.6), (20, 0.1)]])]",
    )?;
    let found = desk.evaluate("./three --dataset coco --html a.html")?;
    has(&desk.read("a.html")?, "1 (a.png)");
    has(&found, "confidence intervals are unreliable");
    near(&found, "0/overall/value", 0.5);
    near(
        &found,
        "0/breakdown/overall/mAP",
        (51.0 + 50.0 * 2.0 / 3.0) / 101.0,
    );
    has(
        &desk.read("a.html")?,
        "&lt;cat&gt;: missed</title><rect x=\"10\" y=\"0\" width=\"5\"",
    );
    near(
        &desk.evaluate("./three --dataset coco --threshold 0.05")?,
        "0/overall/value",
        0.8,
    );
    Ok(())
}
