//! Refusals about the roles of a table's columns, and about how its labels fit the models.

use crate::advised;

/// Most alternatives that a refusal lists.
const LISTED_MAX: usize = 8;

/// An option with each of some values, as alternatives. The last is always among them.
fn any_of(option: &str, values: &[String]) -> String {
    let listed = values
        .iter()
        .enumerate()
        .filter(|(at, _)| at + 1 < LISTED_MAX || at + 1 == values.len());
    Vec::from_iter(listed.map(|(_, value)| advised(option, value))).join(" or ")
}

refusals! {
    /// What only the owner of a table can say about it.
    DataRefusal {
        SeveralPersons { columns: Vec<String> = vec!["customer_id".into(), "account_id".into()] }
            => "several-persons",
            format!("the columns '{}' may each identify the persons whose rows belong together", columns.join("', '")),
            format!("pass --person none if the rows are independent, or else {}", any_of("--person", &columns));
        PossiblePerson { column: String = "student".into() }
            => "possible-person",
            format!("column '{column}' may identify the persons whose rows belong together"),
            format!("pass --person none if it does not, or else {}", advised("--person", &column));
        CoordinateAsLabel { others: Vec<String> = vec!["price".into()] }
            => "coordinate-as-label",
            "column 'y' has the name of a label, but beside 'x' it may be a coordinate",
            format!("select the label with {} or --label y", any_of("--label", &others));
        NoLabelIsAClass { cause: String = "no label ('0', '1') is a class of a ('fraud', 'legit')".into(), advice: String = "add `--label-map 0=legit,1=fraud`".into() }
            => "unmapped-labels", cause, advice;
        OtherCoding {
            owner: String = "a@1.0.0".into(),
            matched: String = "1 → 1".into(),
            unmatched: String = "'2'".into(),
            advice: String = "add `--label-map 1=0,2=1`".into(),
        } => "other-coding",
            format!("only some labels match classes of {owner} ({matched}, but not {unmatched}), so they may be coded differently"), advice;
        UnknownClassInMap { names: String = "'notbook'".into(), similar: String = "; similar classes: 'notebook'".into() }
            => "unknown-class-in-map",
            format!("the label map names {names}, which no model has as a class{similar}"),
            "correct --label-map";
        ContradictedCodes {
            evidence: String = "a@1.0.0 predicts '0' less often for that label than for the others".into(),
            maps: Vec<String> = vec!["--label-map 0=1,1=0".into(), "--label-map 0=0,1=1".into()],
        } => "contradicted-codes",
            format!("the labels seem to be coded differently from the classes, because {evidence}"),
            format!("state their meaning with `{}`", maps.join("` or `"));
        ContradictedColumn {
            column: String = "y".into(),
            evidence: String = "a@1.0.0 has an R² below -1".into(),
            others: Vec<String> = vec!["price".into()],
        } => "contradicted-column",
            format!("column '{column}' does not seem to be the label, because {evidence}"),
            format!("select the label with {}", any_of("--label", &[others, vec![column]].concat()));
        IgnoredTextPair { model: String = "a".into(), pair: [String; 2] = ["premise".into(), "hypothesis".into()], is_stated: bool = false }
            => "ignored-text-pair",
            format!("the data has text pairs, but {model} gets only one text"),
            match (is_stated, pair) {
                (true, [first, _]) => format!("import it with --text-pair, or evaluate it by itself with {}", advised("--text", first)),
                (false, [first, second]) => format!(
                    "pass {} to give a Transformers classifier both, or {} to give it one",
                    advised("--text-pair", second),
                    advised("--text", first)
                ),
            };
        SpuriousTypes { model: String = "a".into(), types: Vec<String> = vec!["MISC".into()], known: Vec<String> = vec!["PER".into()] }
            => "unannotated-types",
            format!("{model} often predicts {}, which the data never has", types.join(", ")),
            format!(
                "score only the annotated types with {}, count the others as errors with {}, or rename the data's with --label-map",
                advised("--types", known.join(",")),
                advised("--types", [known, types].concat().join(","))
            );
        UncappedRows
            => "uncapped-rows",
            "no row has a person, so the rows of a person cannot be capped",
            "name their column with --person, or remove --rows-per-person and --positives-per-person";
        PossibleWeights { column: String = "survey_weight".into() }
            => "possible-weights",
            format!("column '{column}' looks like sample weights, which change every result"),
            format!("pass --weight none to ignore it, or apply it with {}", advised("--weight", &column));
        UnsupportedWeights { column: String = "sample_weight".into(), what: &'static str = "private tasks" }
            => "unsupported-weights",
            format!("column '{column}' has sample weights, which {what} cannot apply, so the results would describe these rows and not their population"),
            "to accept that, pass --weight none";
    }
}
