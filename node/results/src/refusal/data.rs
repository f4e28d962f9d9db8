//! Refusals about the roles of a table's columns, and about how its labels fit the models.

use crate::advised;

/// An option with each of some values, as alternatives.
fn any_of(option: &str, values: &[String]) -> String {
    Vec::from_iter(values.iter().map(|value| advised(option, value))).join(" or ")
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
