//! Refusals about tables of scores, prediction logs and imported labels.

use crate::advised;

refusals! {
    /// What only the owner of saved predictions or labels can say about them.
    LogRefusal {
        PossibleGroundTruth { column: String = "outcome".into() }
            => "possible-ground-truth",
            format!("column '{column}' looks like the ground truth, because the other columns separate its two values as probabilities would"),
            format!("pass --metric score if they are per-record scores, or else {}", advised("--label", &column));
        UnpredictedLabels {
            labels: String = "'pending'".into(),
            share: String = "25% of the records (250 of 1000)".into(),
            dropped: String = "--label-map pending=".into(),
            kept: String = "--label-map pending=pending".into(),
        } => "unpredicted-labels",
            format!("{share} have a label that no model predicts ({labels}), and the table does not say whether that is a class"),
            format!("count them as errors with `{kept}`, or leave them out with `{dropped}`");
        NoListedLabel { labels: String = "'0', '1'".into() }
            => "no-listed-label",
            format!("no label ({labels}) is among the classes in --labels"),
            "translate the labels with --label-map, or correct --labels";
        UnstatedClassOrder { columns: Vec<String> = vec!["p0".into(), "p1".into()], classes: Vec<String> = vec!["cat".into(), "dog".into()] }
            => "unstated-class-order",
            format!("the probabilities in '{}' do not name their classes, and no predicted class shows their order", columns.join("', '")),
            format!("list the classes in that order, which for scikit-learn is {}", advised("--labels", classes.join(",")));
        InvertedProbabilities { column: String = "score".into(), class: String = "fraud".into(), other: String = "legit".into() }
            => "inverted-probabilities",
            format!("column '{column}' would be the probability of '{class}', but is lower in the rows with that label"),
            format!(
                "pass `{}` if it does belong to '{class}', or `{}` if it belongs to '{other}'",
                advised("--labels", format!("{other},{class}")),
                advised("--labels", format!("{class},{other}"))
            );
        NoPersonColumn { column: String = "patient".into() }
            => "no-person-column",
            format!("these files have no column '{column}' and name no persons"),
            "remove --person, or save the results with --predictions and add that column to the file";
        OnlyForTables { option: &'static str = "--label-map" }
            => "only-for-tables",
            format!("{option} cannot change results that are already scored"),
            format!("remove {option}, or pass a table of predictions and labels");
        SeveralClassesOfLabel { label: String = "pc".into() }
            => "several-classes-of-label",
            format!("the label map gives '{label}' several classes, which a table of predictions cannot have"),
            "give it one class in --label-map";
        MisorderedScores { evidence: String = "the probabilities contradict the predicted classes".into(), advice: String = "give their order with --classes".into() }
            => "misordered-scores", evidence, advice;
        PossibleConfidence { class: String = "fraud".into() }
            => "possible-confidence",
            format!("every probability of '{class}' is at least 0.5, as that of the predicted class would be"),
            format!("if it is that, pass the class as --prediction and this column as --confidence, or else add {}", advised("--positive", &class));
        SeveralModels { column: String = "variant".into(), values: String = "a, b".into(), name: String = "fraud".into(), first: String = "a".into() }
            => "several-models",
            format!("the column '{column}' names several models ({values})"),
            format!(
                "pass --one-model if they are one, or log each by itself, such as {} with {}",
                crate::shell_quoted(&format!("{name}@{first}")),
                advised("--where", format!("{column}={first}"))
            );
        OtherModel { column: String = "variant".into(), value: String = "b".into(), earlier: String = "a".into(), name: String = "fraud".into() }
            => "other-model",
            format!("the column '{column}' names the model '{value}', but earlier logs named '{earlier}'"),
            format!("pass --one-model if they are one, or log this one as another version, such as {}", crate::shell_quoted(&format!("{name}@{value}")));
        OtherSamplingRate { column: String = "sample_weight".into(), earlier: f64 = 20.0, own: f64 = 1.0 }
            => "other-sampling-rate",
            format!("'{column}' is {own} in this log and {earlier} in an earlier one, but results on logs are unweighted"),
            "to accept that, pass --weight none";
        UnmappedCodes { labels: String = "'0', '1'".into(), owner: String = "a".into(), classes: String = "'cat', 'dog'".into(), advice: String = "add `--label-map 0=cat,1=dog`".into() }
            => "unmapped-codes",
            format!("some labels are codes ({labels}) that name no class of {owner} ({classes})"), advice;
        ConflictingLabels { requests: usize = 12, id: String = "p-7".into() }
            => "conflicting-labels",
            format!("different rows give different labels to the same request, such as '{id}' ({requests} in all), and no time says which is newer"),
            "name the labels' times with --label-time COLUMN, tell recurring ids apart with --time COLUMN, or let the last row count with --keep-last";
    }
}
