//! Warnings that the analysis of local rows finds, on every route.

warnings! {
    /// A reason to doubt local metrics.
    AnalysisWarning {
        ImbalancedLabels
            => "imbalanced-labels", Serious, Withheld, "imbalanced labels",
            "the labels are imbalanced, so accuracy alone names no winner; choose a ranking metric with --metric";
        HiddenMetrics {
            shown: Vec<String> = vec!["precision".into()],
            reason: String = "the labels are not a random sample: no label is 'legit'".into(),
        } => "hidden-metrics", Caution, Withheld, "selected labels",
            match shown.as_slice() {
                [] => format!("the metrics cannot be measured, because {reason}"),
                names => format!("metrics other than {} cannot be measured, because {reason}", names.join(", ")),
            };
        UncheckedLabels
            => "unchecked-labels", Caution, Data, "labels not checked",
            "the labelled rows were not compared with the unlabelled ones, so the results are biased unless they are a random sample";
        UnconfirmedWeights { column: String = "amount".into(), cause: String = "no label is 'legit'".into() }
            => "unconfirmed-weights", Serious, Data, "weights may not correct labels",
            format!("the labelled rows are not a random sample ({cause}), so the results are biased unless the weights in '{column}' include \
                     the inverse label rates");
        UnevenLabelRates
            => "uneven-label-rates", Caution, Data, "label rates differ by site",
            "sites have labels for different fractions of their rows, which biases pooled scores but not those of each site";
        NearlyConstant {
            model: String = "a".into(),
            class: String = "no".into(),
            predicted: f64 = 0.99,
            labelled: f64 = 0.6,
            is_weighted: bool = false,
            scores_separate: bool = false,
        } => "nearly-constant", Caution, Model, "nearly constant model",
            format!(
                "{model} predicts '{class}' for {:.0}% of the {}records, but only {:.0}% have that label; {}",
                100.0 * predicted,
                if is_weighted { "weighted " } else { "" },
                100.0 * labelled,
                match scores_separate {
                    true => "its scores do separate the classes, so try another threshold",
                    false => "check that it gets the input it expects",
                }
            );
        UndefinedMetric { metric: &'static str = "AUROC", is_structured: bool = false }
            => "undefined-metric", Serious, Withheld, "undefined metric",
            format!("{metric} is undefined if {}", match is_structured {
                true => "nothing is annotated or predicted",
                false => "the ground truth does not vary, the positive class is absent, or a predicted number is missing",
            });
        FewPersons { minimum: u64 = 10 }
            => "few-persons", Serious, Data, "few persons",
            format!("there are fewer than {minimum} persons, so the confidence intervals are unreliable");
        FewRecords { minimum: u64 = 10 }
            => "few-records", Serious, Data, "few records",
            format!("there are fewer than {minimum} records, so the confidence intervals are unreliable");
        FewEffectiveRecords { minimum: u64 = 10 }
            => "few-effective-records", Serious, Data, "small effective sample",
            format!("the effective sample size is below {minimum}, so the confidence intervals are unreliable");
        NoPersons { column: String = "patient".into() }
            => "no-persons", Caution, Data, "no persons",
            format!("no record has a person in '{column}', so all records count as independent");
        RecordsWithoutSite { column: String = "hospital".into(), count: u64 = 1, all: u64 = 21 }
            => "records-without-site", Caution, Data, "records without a site",
            format!("'{column}' is empty or a marker of a missing value in {count} of {all} records; they count only in pooled results");
        SingleSite { column: String = "hospital".into(), site: String = "north".into() }
            => "single-site", Caution, Data, "one site",
            format!("--site has no effect: '{site}' is the only site in '{column}', and at least two are needed");
        SitesWithoutValue {
            metric: &'static str = "precision",
            sites: Vec<String> = vec!["north".into()],
            requirement: String = "predictions of the class".into(),
        } => "sites-without-value", Caution, Withheld, "sites left out",
            format!("no {metric} within '{}': a site needs {requirement}", sites.join("', '"));
        UnknownTypes { types: String = "DATE".into() }
            => "unknown-types", Caution, Data, "unknown types",
            format!("--types names {types}, which the data never has");
        SpuriousTypes { model: String = "a".into(), types: String = "MISC".into() }
            => "spurious-types", Caution, Model, "types not in the data",
            format!("{model} predicts {types}, which the data never has; these predictions count as errors");
        MissedTypes { model: String = "a".into(), types: String = "LOC".into() }
            => "missed-types", Caution, Model, "types never predicted",
            format!("{model} never predicts {types} with enough confidence; if it lacks these types or names them differently, use --types or \
                     --label-map");
        ToolsNotSent { count: usize = 2, all: usize = 9 }
            => "tools-not-sent", Caution, Data, "tools not sent",
            format!("{count} of {all} conversations define tools, which are not sent to the models; only traffic recorded with \
                 --feedback-context is replayed with its tools");
    }
}
