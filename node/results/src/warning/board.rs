//! Warnings about a leaderboard. Local results for each site use those about sites too.

const STUFFED: &str = "one party could have sent every report under made-up identities";

warnings! {
    /// A reason to doubt a leaderboard.
    BoardWarning {
        OpenToAnyone { closes_after_reports: u32 = 12 }
            => "open-to-anyone", Serious, Published, "open to anyone",
            match closes_after_reports {
                0 => format!("Anyone may contribute: {STUFFED}."),
                reports => format!("Anyone may contribute: {STUFFED}, and closed the window to others with its first {reports}."),
            };
        UntrustedEndorser
            => "untrusted-endorser", Serious, Published, "unvetted companies",
            format!("An endorser outside the trust policy admits the companies: {STUFFED}.");
        UntrustedOperator
            => "untrusted-operator", Serious, Published, "unvetted companies",
            format!("An operator outside the trust policy chose the companies: {STUFFED}.");
        UntrustedCommittee
            => "untrusted-committee", Serious, Published, "untrusted committee",
            "An aggregator is not in the trust policy under which this was computed. A single dishonest aggregator can change any \
             result without being detected.";
        Unconfirmed
            => "unconfirmed", Serious, Published, "unconfirmed",
            "Unconfirmed: a share was signed with a key that is no longer valid, and neither another aggregator nor a witness that \
             you trust confirms it. A stolen key could have backdated this result, so it does not rank.";
        Refused { sentences: String = "The result is refused: the sum counts too many records.".into() }
            => "refused", Serious, Published, "refused", sentences;
        ImbalancedClasses { baseline: String = "0.950".into() }
            => "imbalanced-classes", Serious, Published, "imbalanced classes",
            format!("The classes are imbalanced, so accuracy alone is misleading: the majority-class baseline is about {baseline}.");
        UnexpectedLabels { class: String = "yes".into(), share: String = "21%".into(), expected: String = "5% to 15%".into() }
            => "unexpected-labels", Serious, Published, "unexpected labels",
            format!("Unexpected labels: {share} of the records are '{class}', but the data contract expects {expected}.");
        LabelsNotRandom { sentences: String = "The labels are not a random sample: only alarms have one.".into() }
            => "labels-not-random", Serious, Published, "labels not random", sentences;
        UnmatchedLabels { share: String = "27%".into(), classes: Option<usize> = Some(2) }
            => "other-labels", Caution, Published, "other labels not scored",
            format!(
                "The scores are those on {} classes; {share} of the records have another label, and are not scored. If such a label \
                 means one of the classes, its company needs a label map.",
                classes.map_or_else(|| "the known".to_owned(), |count| count.to_string())
            );
        UnusableTargets { share: String = "12%".into() }
            => "unusable-targets", Serious, Published, "targets not scored",
            format!("{share} of the records are not scored, because their label is not a number within the data contract's range.");
        ClippedErrors { model: String = "a@1.0.0".into(), bound: String = "at least 65.8".into(), share: String = "16%".into(), cap: f64 = 400.0 }
            => "clipped-errors", Serious, Published, "error is at least this",
            format!(
                "The true score of {model} is {bound}: {share} of its errors are above the cap of {cap}, and count as {cap}. The next \
                 window raises the cap, unless a data contract fixes it."
            );
        TargetsOutOfRange { share: String = "16%".into() }
            => "targets-out-of-range", Serious, Published, "R² is biased",
            format!("R² is biased, because {share} of the labels are outside the range in which their variance is measured. The next window widens it.");
        LowConditionCap { model: String = "a@1.0.0".into(), cap: f64 = 0.416 }
            => "low-condition-cap", Caution, Published, "findings are capped",
            format!(
                "Findings count an error only up to {cap}, which is less than twice the mean error of {model}. Its errors by condition \
                 are at least those shown, weaknesses may be missed, and none is called fixed. The next window raises this cap."
            );
        FailedRecords { model: String = "a@1.0.0".into(), share: String = "12%".into() }
            => "failed-records", Caution, Published, "failed on some records",
            format!("{model} gave no prediction for {share} of the records, which count as its worst result.");
        BestBelowChance { model: String = "a@1.0.0".into() }
            => "best-below-chance", Serious, Published, "below chance",
            format!("{model} scores significantly below chance, which usually means that the companies' labels are inverted or coded differently.");
        ModelBelowChance { model: String = "b@1.0.0".into() }
            => "model-below-chance", Caution, Published, "a model is below chance",
            format!("{model} scores significantly below chance, which usually means that its class names are in the wrong order.");
        SitesDisagree { sites: String = "site 6".into() }
            => "sites-disagree", Serious, Published, "sites disagree",
            format!("The results of {sites} contradict those of the other sites, which often means inverted labels or other units.");
        IncompleteSites { scored: usize = 6, sites: usize = 7 }
            => "incomplete-sites", Serious, Published, "sites without a result",
            format!("Only {scored} of {sites} sites have enough records of each class for a result.");
        RestsOnFewSites { sentence: String = "The lead is no longer significant without site 2.".into() }
            => "rests-on-few-sites", Serious, Published, "rests on few sites", sentence;
        RestsOnHonesty { model: String = "a@1.0.0".into(), decisive_influence: Option<String> = Some("0.250".into()) }
            => "rests-on-one-company", Serious, Published, "may rest on one company",
            format!(
                "The lead of {model} is significant only if every company was honest.{}",
                decisive_influence.map_or_else(String::new, |influence| format!(
                    " One company could have caused this lead: a single report can move each score by up to {influence}."
                ))
            );
    }
}
