//! Warnings about logged or recorded traffic.

warnings! {
    /// A reason to doubt a result on stored requests.
    TrafficWarning {
        SampledLog { column: String = "sample_weight".into() }
            => "sampled-log", Serious, Stored, "sampled log",
            format!("the log has sample weights in column '{column}', but the results are unweighted");
        UnmatchedLabels { count: u64 = 12, default: String = "legit".into() }
            => "unmatched-labels", Caution, Data, "unmatched labels",
            format!("{count} labels matched no request; if their ids are written differently, their requests wrongly count as '{default}'");
        MarksLeftOut { marks: usize = 40 }
            => "marks-left-out", Serious, Data, "marks left out",
            format!(
                "{marks} requests marked --correct or --incorrect are left out, because a mark judges only the served response. The \
                 remaining selection is biased if the served response decided which requests got a label"
            );
        ContextNotSent { contexts: usize = 40 }
            => "context-not-sent", Caution, Data, "context not sent",
            format!("{contexts} chats had a system prompt, earlier turns or tools; a classifier or a --task gets only the last user message");
        QueuedTraffic
            => "queued-traffic", Caution, Stored, "queued traffic",
            "some traffic may be left out: the spool holds requests or labels that only a running node stores; start it with `fieldmark node run`";
    }
}
