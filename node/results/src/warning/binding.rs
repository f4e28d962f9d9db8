//! Warnings about how a file's rows and labels fit its models. Every command that reads data gets the same ones.

warnings! {
    /// A reason to doubt that data means to its models what it means to its owner.
    BindingWarning {
        LabelsWithoutClass {
            share: String = "27% of the records (81 of 300)".into(),
            labels: String = "'neutral'".into(),
            owner: String = "the model".into(),
            effect: String = "the score is that of its 2 classes".into(),
            advice: String = "If it means a class, add `--label-map neutral=CLASS`".into(),
        } => "labels-without-class", Caution, Withheld, "labels that are not classes",
            format!("{share} have another label ({labels}), which is not a class of {owner}; {effect}{}{advice}", if advice.is_empty() { "" } else { ". " });
        NoMatchingLabel {
            labels: String = "'0', '1'".into(),
            owner: String = "a@1.0.0".into(),
            classes: String = "'fraud', 'legit'".into(),
            advice: String = "To state their meaning, add `--label-map 0=legit,1=fraud`".into(),
        } => "no-matching-label", Serious, Private, "no label is a class",
            format!("no label ({labels}) is a class of {owner} ({classes}). {advice}");
        LabelsByPosition {
            pairs: String = "0 → fraud, 1 → legit".into(),
            owner: String = "a@1.0.0".into(),
            advice: String = "To state their meaning, add `--label-map 0=legit,1=fraud`".into(),
        } => "labels-by-position", Serious, Stored, "labels matched by position",
            format!("labels were matched with the classes of {owner} by position ({pairs}), which may be wrong. {advice}");
        DoubtfulLabelMatch {
            matched: String = "1 → yes".into(),
            unmatched: String = "'2'".into(),
            owner: String = "a@1.0.0".into(),
        } => "doubtful-label-match", Serious, Private, "labels may be coded differently",
            format!("only some labels match classes of {owner} ({matched}, but not {unmatched}), so they may be coded differently; state the meaning of each with --label-map");
        MissingClass {
            model: String = "a@1.0.0".into(),
            labels: String = "'neutral'".into(),
            share: String = "27% of the records (81 of 300)".into(),
        } => "missing-class", Caution, Model, "a model lacks a class",
            format!("{model} has no class for {labels}, unlike another model, so it is incorrect on {share}");
        UnknownMappedClass { names: String = "'notbook'".into(), advice: String = "; similar classes: 'notebook'".into() }
            => "unknown-mapped-class", Caution, Stored, "label map names no class",
            format!("the label map names {names}, which no model has as a class{advice}");
        RepeatedIdentifier { column: String = "customer_id".into(), most: u64 = 12 }
            => "repeated-identifier", Caution, Private, "repeated identifier",
            format!("column '{column}' looks like an identifier that repeats, in up to {most} records. Records count as independent, so \
                     confidence intervals are too narrow and findings may be false, and in a private task a person with several loses \
                     more privacy; if it identifies persons, pass {}", crate::advised("--person", &column));
        UnweightedReport { sentence: String = "column 'sample_weight' looks like sample weights, which private tasks do not apply".into() }
            => "unweighted-report", Caution, Stored, "reports are unweighted", sentence;
        BelowChance {
            model: String = "a@1.0.0".into(),
            score: String = "balanced accuracy 0.08 (chance level: 0.50)".into(),
            cause: String = "Check which label means which class".into(),
        } => "below-chance", Serious, Model, "below chance on your data",
            format!("{model} scores significantly below chance on your data: {score}. {cause}");
        SingleModelBelowChance { model: String = "b@1.0.0".into(), score: String = "AUROC 0.10 (chance level: 0.50)".into(), other: String = "a@1.0.0".into() }
            => "single-model-below-chance", Caution, Model, "one model is below chance",
            format!("{model} scores significantly below chance on your data: {score}. {other} does not, on the same labels, so check the \
                     units of the columns that {model} reads, or ask its vendor about the order of its classes");
    }
}
