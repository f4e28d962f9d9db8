//! Warnings about how a prediction log or a table of labels was read. They are stored with the requests.

warnings! {
    /// A reason to doubt that stored requests are what their owner meant.
    LogWarning {
        MixedModels { column: String = "served_entity_id".into(), values: String = "champion, challenger".into() }
            => "mixed-models", Serious, Stored, "mixed models",
            format!("the logs name several models in column '{column}' ({values}), which are scored as one; log each as NAME@VERSION, or, if they are one model, log them again with --replace --one-model");
        DoubtfulScores { evidence: String = "every probability of 'fraud' is at least 0.5".into() }
            => "doubtful-scores", Caution, Data, "doubtful scores", evidence;
        UnusedConfidence { classes: usize = 3 }
            => "unused-confidence", Caution, Withheld, "confidence not stored",
            format!("--confidence is not stored: with {classes} classes, it does not determine the other probabilities. The log gives accuracy, precision, recall and F1; for AUROC and log-loss, log a column for each class with --probabilities");
        PartlyReplaced
            => "partly-replaced-log", Serious, Stored, "outdated classes",
            "these requests were logged before the model's classes were corrected; log them again with --replace";
        LabelsOfOtherClasses { requests: u64 = 40 }
            => "labels-of-other-classes", Serious, Stored, "labels read for other classes",
            format!("the labels of {requests} requests were read before the model's classes were corrected, so codes such as 1 may have the wrong class; import them again");
        ConflictingLabels { requests: u64 = 12 }
            => "conflicting-labels", Caution, Stored, "conflicting labels",
            format!("one import gave different labels to the same request ({requests} in all), and the last row counts; to take the newest, import them with --label-time COLUMN");
    }
}
