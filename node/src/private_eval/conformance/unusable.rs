//! The records of a structured kind that add nothing to a task. They only cause warnings, because no record may decide whether a node joins.

use fieldmark_fl::registry::Kind;
use fieldmark_node_data::{DataError, DatasetFile, Relevance, Source, View};

use crate::private_eval::structured::Bounds;

/// Counts those records, and says what to do about them. It blocks.
pub(super) fn warnings(bounds: Bounds, file: DatasetFile) -> Result<Vec<String>, DataError> {
    let (records, kind) = (file.summary().records, file.summary().target.kind());
    let lacks_entities = kind == Some(Kind::Entities) && file.annotated_types().is_empty();
    let has_corpus = file.corpus().is_some();
    let (mut oversized, mut unanswered) = (0_u64, 0_u64);
    for source in file.records_with(&[0; 32])? {
        let source = source?;
        oversized += u64::from(!bounds.admits(&source));
        unanswered += u64::from(lacks_relevant_passage(&source));
    }
    let fix = match kind {
        Some(Kind::Entities) => format!(
            "; split texts of more than {} bytes into sentences",
            bounds.text_bytes
        ),
        Some(Kind::Retrieval) if has_corpus => format!("; keep each text within {} bytes", bounds.text_bytes),
        Some(Kind::Retrieval) => format!(
            "; keep each text within {} bytes, and each query within {} passages",
            bounds.text_bytes, bounds.passages
        ),
        _ => String::new(),
    };
    let warnings = [
        (oversized > 0).then(|| {
            format!("{oversized} of {records} records exceed the task's largest record, and are neither scored nor trained on{fix}")
        }),
        (unanswered > 0).then(|| {
            format!(
                "{unanswered} of {records} queries have no relevant passage to find, so they score 0 and train nothing; check that \
                 their judgements give one of their passages a grade above 0"
            )
        }),
        lacks_entities.then(|| "no record has an entity, so a model can only learn to find none; check the file's tags".to_owned()),
    ];
    Ok(warnings.into_iter().flatten().collect())
}

/// False unless the record is a query. A join plans no time for reading a corpus, so its passages are taken to exist.
fn lacks_relevant_passage(source: &Source) -> bool {
    let is_query = source.views.values().any(|view| matches!(view, View::Query(_)));
    let target = source.target.class().filter(|_| is_query);
    let Some(Relevance { grades, candidates }) = target.and_then(|target| serde_json::from_str(target).ok())
    else {
        return false;
    };
    let exists = |id: &String| candidates.is_empty() || candidates.contains(id);
    !grades.iter().any(|(id, grade)| *grade > 0 && exists(id))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use fieldmark_node_data::{ReadOptions, TargetKind};
    use fieldmark_protocol::task::{Extra, Ranking, Structure};

    use super::*;

    fn of_files(kind: Kind, name: &str, files: &[(&str, &str)]) -> Vec<String> {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(folder.path().join(name), text).unwrap();
        }
        let extra = Extra {
            text_bytes_max: 10,
            ranking: Some(Ranking {
                structure: Some(Box::<Structure>::default()),
                ..Ranking::default()
            }),
            ..Extra::default()
        };
        let options = ReadOptions {
            target: TargetKind::Structured(kind),
            ..ReadOptions::default()
        };
        let file = DatasetFile::open_undecoded(&folder.path().join(name), &options).unwrap();
        warnings(Bounds::of_inputs(&extra).unwrap(), file).unwrap()
    }

    #[test]
    fn queries_with_only_zero_grades_are_counted() {
        let queries =
            String::from_iter((1..=3).map(|at| format!("{{\"_id\": \"q{at}\", \"text\": \"q {at}\"}}\n")));
        let files = [
            ("corpus.jsonl", "{\"_id\": \"p\", \"text\": \"a\"}\n"),
            ("queries.jsonl", &queries),
            (
                "qrels.tsv",
                "query-id\tcorpus-id\tscore\nq1\tp\t1\nq2\tp\t0\nq3\tp\t0\n",
            ),
        ];
        let found = of_files(Kind::Retrieval, "", &files);
        assert!(
            matches!(&found[..], [only] if only.starts_with("2 of 3 queries")),
            "{found:?}"
        );
    }

    #[test]
    fn long_texts_and_data_without_entities_are_reported() {
        let found = of_files(
            Kind::Entities,
            "a.conll",
            &[("a.conll", "short O\n\nmuch O\ntoo O\nlong O\n")],
        );
        assert!(
            found[0].starts_with("1 of 2 records") && found[0].contains("10 bytes"),
            "{found:?}"
        );
        assert!(found[1].starts_with("no record has an entity"), "{found:?}");
    }
}
