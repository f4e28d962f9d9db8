//! Warnings about the rows of a local result, which their readers find.

warnings! {
    /// A reason to doubt that rows were read as their owner meant them.
    SampleWarning {
        UnlinkedPersons
            => "unlinked-persons", Caution, Data, "persons not linked",
            "the predictions come from several runs, each with its own pseudonyms, so a person in two of them counts twice and the \
             confidence intervals may be too narrow; add a column of persons, and name it with --person";
        IgnoredProbabilities { column: String = "score".into(), prediction: String = "prediction".into() }
            => "ignored-probabilities", Caution, Withheld, "probabilities ignored",
            format!("the probabilities in '{column}' disagree with the classes in '{prediction}', and are ignored; give each class a column that is named after it");
        OutdatedSnapshot { dataset: String = "daily".into() }
            => "outdated-snapshot", Caution, Stored, "outdated snapshot",
            format!("the file of dataset '{dataset}' has changed since its snapshot, which these results describe; run `fieldmark data refresh {dataset}`");
    }
}
