//! Words the remedies of the node's refusals as commands and flags.

use fieldmark_node::private_eval::label_check;
use fieldmark_results::Remedy;

/// An error message, followed by the advice for its remedy.
#[expect(clippy::too_many_lines, reason = "one exhaustive table")]
pub(crate) fn advised(message: &str, remedy: Option<&Remedy>) -> String {
    let Some(remedy) = remedy else {
        return message.to_owned();
    };
    let advice: &str = match remedy {
        Remedy::SeeAccessRequests => "`fieldmark access list` shows its state",
        Remedy::SeeBudgets => "`fieldmark budget` shows the reserved, committed and remaining budget",
        Remedy::SeeCustomers { model } => {
            &format!("use a name or fingerprint from `fieldmark access list {model}`")
        }
        Remedy::SeeIsolation => "`fieldmark doctor` shows what is missing",
        Remedy::SeeNodes => "`fieldmark identity show` lists its nodes",
        Remedy::SeeReceipt { challenge } => {
            &format!("`fieldmark challenge receipt {challenge}` shows the proof")
        }
        Remedy::SeeReleases => "`fieldmark search` lists the known releases",
        Remedy::SeeSubmissions { challenge } => &format!("see `fieldmark challenge submissions {challenge}`"),
        Remedy::AcceptOpen => "to accept that, pass --open",
        Remedy::AddModel => "add one with --add",
        Remedy::AvoidQueue => {
            "if you trust the models of a challenge, join it with --trust-models; `fieldmark challenge leave` ends the other task"
        }
        Remedy::ChooseAccess => {
            "choose who may download it with --access request, --access feedback or --access public"
        }
        Remedy::ConfirmAbort => "add --trust-abort to confirm that at least one is honest",
        Remedy::ConfirmRaise => "add --raise to confirm",
        Remedy::ConfirmRedistribution => {
            "if you have the right to redistribute it, pass --confirm-redistribution and --access"
        }
        Remedy::Force => "use --force to remove it anyway",
        Remedy::GiveReason => "pass --reason",
        Remedy::IsolatedMode => "join in isolated mode (without --trust-models and --scores)",
        Remedy::KeepSource { source } => &format!(
            "to replace the data, omit --source or set it to '{source}'; to keep both, give the new data a different --name"
        ),
        Remedy::KeepTrafficBudget {
            source,
            is_population,
        } => &format!(
            "join with --dataset feedback:MODEL {} {}",
            if *is_population {
                "--population"
            } else {
                "--source"
            },
            fieldmark_results::shell_quoted(source)
        ),
        Remedy::LowerTrafficRate { rate } => &format!(
            "join with --traffic-rate {}",
            fieldmark_results::shell_quoted(rate)
        ),
        Remedy::MapLabels { maps, unchanged } => &label_check::advice(maps, unchanged.as_ref()),
        Remedy::OmitBudget => "omit --budget and --delta",
        Remedy::AddPersons => {
            "add the dataset with `fieldmark data add FILE --name NAME --person COLUMN`, or join a feedback series with --population"
        }
        Remedy::ChoosePopulation => {
            "pass --population NAME; a feedback series can also be joined with --no-population"
        }
        Remedy::KeepIdentifiers => {
            "write each person's identifier as before or, if these are other persons, pass --distinct-persons"
        }
        Remedy::KeepIdColumn { column } => &format!(
            "keep that column, and pass {} without --in-place",
            fieldmark_results::advised("--id", column)
        ),
        Remedy::RenewUnderName { dataset } => {
            &format!("run `fieldmark data add FILE --name {dataset} --new-budget`")
        }
        Remedy::StateDistinct => {
            "if none of these records was in a version with an earlier budget, pass --distinct-records; otherwise export only the new ones"
        }
        Remedy::NamePersons { column } => &format!(
            "add the data with {} or, to give its records a separate budget, with --no-population",
            fieldmark_results::advised("--person", column)
        ),
        Remedy::AnswerSeries => "pass --joined SERIES=DATASET or --not-joined SERIES for each",
        Remedy::ForceReconcile => "pass --force to reconcile anyway",
        Remedy::DeclareCopy => "if this is an older copy, stop it and run `fieldmark identity catch-up`",
        Remedy::ReconcileBudgets => "run `fieldmark budget reconcile`",
        Remedy::OmitOrder => "omit --order",
        Remedy::RaiseBudget { epsilon: None } => "pass a larger --budget",
        Remedy::RaiseBudget { epsilon: Some(cost) } => {
            &format!("to accept this cost, join with --budget {cost}")
        }
        Remedy::SeparateTraffic { epsilon: None } => {
            "if none of the dataset's records is among the requests, join with --distinct-traffic"
        }
        Remedy::SeparateTraffic {
            epsilon: Some(needed),
        } => &format!(
            "join with --budget {needed} or, if none of the file's records is among the requests, with --distinct-traffic"
        ),
        Remedy::RestrictAccess => "to restrict a new version, publish it with --access request",
        Remedy::RestrictForMirrors => "--mirror needs --access request or --access feedback",
        Remedy::SupplyScores => {
            "score each record as `fieldmark challenge show` describes, and join with --scores FILE"
        }
        Remedy::TrustedMode => "if you trust the models, join with --trust-models",
        Remedy::TrustPrompt => {
            "read it with `fieldmark challenge show`, and if you trust it and the models, join with --trust-models"
        }
        Remedy::AddDataset => "register it with `fieldmark data add`",
        Remedy::AgreeToChallenge {
            model,
            operator,
            challenge,
        } => &format!(
            "`fieldmark access list` shows what that means; to agree, run `fieldmark access grant {model} {operator} --for {challenge}`"
        ),
        Remedy::Endorse {
            operator,
            role,
            model,
            challenge,
        } => &format!(
            "the operator asks with `fieldmark access request {model} --for {challenge} --accept-license`, or the vendor runs \
             `fieldmark endorse {operator} --as {role}`"
        ),
        Remedy::Join { series } => &format!("join it with `fieldmark {series} join`"),
        Remedy::Leave { series } => &format!("to stop contributing, run `fieldmark {series} leave NAME`"),
        Remedy::MapColumns => "if they have other names, add it again with --column THEIRS=OURS",
        Remedy::NamePairColumns => "specify both columns with `fieldmark data add --attributes a,b`",
        Remedy::Pull { model } => &format!("download it with `fieldmark pull {model}`"),
        Remedy::RecoverLog => {
            "keep it running and connect it to a node that knows its identity with `fieldmark join LINE`; \
             `fieldmark identity show` shows the progress. Only if no peer ever received the missing records, stop the node and run \
             `fieldmark identity catch-up --skip`"
        }
        Remedy::RemoveOrReport => {
            "use `fieldmark rm` to remove it from this node, or `fieldmark issue open` to report a problem with it"
        }
        Remedy::RequestAccess { model } => {
            &format!("request access with `fieldmark access request {model} --accept-license`")
        }
        Remedy::RequestAdmission => {
            "on a public network, `fieldmark admission request DOMAIN` asks its endorser to admit you, or shows the status of your request"
        }
        Remedy::RequestChallengeAccess { model, challenge } => &format!(
            "`fieldmark access license {model}` prints its licence. To accept it and get access until the window closes, join with \
             --accept-license, or run `fieldmark access request {model} \
             --challenge {challenge} --accept-license`"
        ),
        Remedy::RestoreIdentity => {
            "to use the identity on this machine, create a new data directory with `fieldmark restore`"
        }
        Remedy::RevokeGrant { model, customer } => {
            &format!("end a grant with `fieldmark access revoke {model} {customer}`")
        }
        Remedy::SetTarget { target } => {
            &format!("add the data again with `fieldmark data add --target {target}`")
        }
        Remedy::Unsubscribe => "remove one with `fieldmark unsubscribe`",
        Remedy::TrustAggregator => {
            "if you believe that one of its aggregators is honest, name them all in `fieldmark trust add A B`"
        }
        Remedy::TrustAuthor { author } => &format!(
            "if you trust its vendor, run `fieldmark trust add --vendor {author}`, or join a challenge or a head campaign \
             with --trust-models"
        ),
    };
    format!("{message}; {advice}")
}

#[cfg(test)]
mod tests {
    use fieldmark_api::failure::Refusal;
    use fieldmark_results::CommandError;
    use serde_json::json;

    use super::*;
    use crate::failure::Failure;
    use crate::output::causes;

    #[test]
    fn advice_is_the_same_for_local_errors_and_those_of_the_node() {
        let model = "digits".to_owned();
        let error = CommandError::new("conflict", "no").with(Remedy::Pull { model });
        let sent = json!(Refusal::from(error.clone()));
        assert_eq!(sent["remedy"], json!({"kind": "pull", "model": "digits"}));
        let received: Refusal = serde_json::from_value(sent).unwrap();
        let expected = "no; download it with `fieldmark pull digits`";
        assert_eq!(causes(&Failure::from(received).into()), expected);
        assert_eq!(causes(&error.into()), expected);
    }

    #[test]
    fn refusals_of_earlier_and_later_nodes_keep_their_message() {
        let earlier = json!({"code": "budget", "message": "spent"});
        let later = json!({"code": "budget", "message": "spent", "remedy": {"kind": "unknown"}});
        for sent in [earlier, later] {
            let received: Refusal = serde_json::from_value(sent).unwrap();
            assert_eq!(Failure::from(received).message, "spent");
        }
    }
}
