//! Warnings about the rows of a local result, which their readers find.

warnings! {
    /// A reason to doubt that rows were read as their owner meant them.
    SampleWarning {
        UnappliedWeights { column: String = "sample_weight".into() }
            => "unapplied-weights", Serious, Data, "weights not applied",
            format!("column '{column}' looks like sample weights, but the results are unweighted; to apply them, pass --weight '{column}'");
        UnusedPersonColumn
            => "unused-person-column", Caution, Data, "persons unknown",
            "--person has no effect: these files name no persons, so all records count as independent";
        UnlinkedPersons
            => "unlinked-persons", Caution, Data, "persons not linked",
            "the predictions come from several runs, each with its own pseudonyms, so a person in two of them counts twice and the \
             confidence intervals may be too narrow; add a column of persons, and name it with --person";
        PossibleGroundTruth { column: String = "outcome".into() }
            => "possible-ground-truth", Serious, Data, "may not be scores",
            format!("column '{column}' looks like the ground truth, but the table was read as per-record scores; if it holds predictions or probabilities, pass --label '{column}'");
        AssumedClassOrder { columns: Vec<String> = vec!["p0".into(), "p1".into()], classes: Vec<String> = vec!["cat".into(), "dog".into()] }
            => "assumed-class-order", Caution, Data, "class order assumed",
            format!("the probabilities in {} were matched by position to {}, and no predicted class confirms that; name each column after its class", columns.join(", "), classes.join(", "));
        InvertedProbabilities { column: String = "score".into(), class: String = "fraud".into() }
            => "inverted-probabilities", Serious, Data, "inverted probabilities",
            format!("column '{column}' was read as the probability of '{class}', but is lower in the rows with that label; name it after the class that it belongs to");
        IgnoredProbabilities { column: String = "score".into(), prediction: String = "prediction".into() }
            => "ignored-probabilities", Caution, Data, "probabilities ignored",
            format!("the probabilities in '{column}' disagree with the classes in '{prediction}', and are ignored; give each class a column that is named after it");
        OutdatedSnapshot { dataset: String = "daily".into() }
            => "outdated-snapshot", Caution, Stored, "outdated snapshot",
            format!("the file of dataset '{dataset}' has changed since its snapshot, which these results describe; run `fieldmark data refresh {dataset}`");
    }
}
