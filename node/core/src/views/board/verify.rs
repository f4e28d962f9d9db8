//! Makes a leaderboard's proof, and verifies one by recomputing the leaderboard from its records alone.

use std::collections::BTreeSet;

use fieldmark_api::boards::{Board, Disclosures, Party, Verification};
use fieldmark_ledger::board::{self as ledger_board, BoardInputs};
use fieldmark_ledger::catalogue::ResolveError;
use fieldmark_ledger::proof::{self, LoadError, Loaded};
use fieldmark_ledger::{series, tasks};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::proof::{Entry, Proof, ProofError};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId};

use super::{BoardError, TrendCache, board, disclosures, trend};

/// What a reader requires of a proof.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Requirements {
    /// Fewest independent witnesses.
    pub witnesses: usize,
    /// Keys or fingerprints. If there are any, they must include the operator and every aggregator, and only they count as witnesses.
    pub trust: Vec<String>,
    /// The name or id of another window of the proof's series.
    pub window: Option<String>,
}

/// A proof that cannot be verified.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VerifyError {
    #[error(transparent)]
    Proof(#[from] ProofError),
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error("the proof lacks valid records of its challenge or task")]
    Incomplete,
    #[error(
        "the challenge uses a task that another identity signed, so its signer is not the operator of this result"
    )]
    Borrowed,
    #[error("the proof lacks the record of release {}", .0.short())]
    NoRelease(RecordId),
    #[error("the proof has no window '{0}' in its series")]
    NoWindow(String),
    #[error("{0}: expected an identity key or its fingerprint; names are not unique")]
    Trust(String),
    #[error(transparent)]
    Board(#[from] BoardError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The proof file of a challenge's leaderboard.
///
/// # Errors
/// [`BoardError`] if the challenge is not known, or its records exceed the limits of a proof.
pub fn proof(store: &dyn Read, challenge: &RecordId, policy: &TrustPolicy) -> Result<Vec<u8>, BoardError> {
    let inputs = ledger_board::gather(store, challenge)?.ok_or(BoardError::NoChallenge(*challenge))?;
    Ok(proof::collect(store, &inputs, &policy.aggregators)?.encode()?)
}

/// Checks every signature of a proof, and recomputes its leaderboard.
///
/// # Errors
/// [`VerifyError`] if the proof is not valid. A valid one that does not meet the requirements is not an error.
pub fn verify(bytes: &[u8], required: &Requirements) -> Result<Verification, VerifyError> {
    let proof = Proof::decode(bytes)?;
    let Loaded { store, operator_log } = proof::load(&proof)?;
    let id = window(&store, &proof.challenge, required.window.as_deref())?;
    let inputs = ledger_board::gather(&store, &id)?.ok_or(VerifyError::Incomplete)?;
    if inputs.task.author != inputs.challenge.author {
        return Err(VerifyError::Borrowed);
    }
    if let Some(missing) = inputs.missing.first() {
        return Err(VerifyError::NoRelease(*missing));
    }
    let policy = policy(&proof, &inputs, &required.trust)?;
    let board = board(&store, &id, &policy)?;
    let disclosures = disclosures::with_log(&store, &board, &inputs, &policy, &operator_log)?;
    let counts = |identity| required.trust.is_empty() || policy.aggregators.contains(identity);
    let witnesses = disclosures.witnesses.iter();
    let witnesses =
        witnesses.filter(|witness| witness.is_independent_confirmation() && counts(&witness.party.identity));
    let witnesses: Vec<Party> = witnesses.map(|witness| witness.party.clone()).collect();
    let is_series = series::windows(&store, &id)?.len() > 1;
    let trend = is_series.then(|| trend(&store, &id, &policy, &mut TrendCache::default()));
    let mut unmet = unmet(&board, &disclosures, witnesses.len(), required);
    // The operator decides who may contribute, so a stranger with an honest committee can still make up a result.
    if !counts(&inputs.challenge.author) {
        unmet.push(format!(
            "your trust list does not name the operator, {}",
            listed(board.publication.operator.iter().cloned())
        ));
    }
    let dissenters = disclosures
        .witnesses
        .iter()
        .filter(|witness| witness.disagrees && policy.aggregators.contains(&witness.party.identity));
    unmet.extend(dissenters.map(|witness| format!("{} cosigned a different result", witness.party)));
    let covered = listed_up_to(&store, &operator_log, &inputs.challenge.author)?;
    let forks = proof
        .entries
        .iter()
        .filter(|entry| matches!(entry, Entry::Fork(_)));
    Ok(Verification {
        verified: unmet.is_empty(),
        unmet,
        signatures: proof.entries.len() + forks.count(),
        operator_records: operator_log.len(),
        proved: proved(&board, &witnesses, covered),
        not_proved: not_proved(required),
        witnesses,
        board,
        disclosures,
        trend: trend.transpose()?,
    })
}

/// How many records at the start of the operator's log have no challenge whose task is missing from the proof.
fn listed_up_to(
    store: &dyn Read,
    operator_log: &[RecordId],
    operator: &PublicKey,
) -> Result<usize, StoreError> {
    for (position, id) in operator_log.iter().enumerate() {
        if let Some(view) = tasks::challenge(store, id)?
            && tasks::task(store, &view.challenge.task)?.is_none_or(|task| task.author != *operator)
        {
            return Ok(position);
        }
    }
    Ok(operator_log.len())
}

/// The window that the reader asked for.
fn window(store: &dyn Read, own: &RecordId, asked: Option<&str>) -> Result<RecordId, VerifyError> {
    let Some(asked) = asked else { return Ok(*own) };
    let id = match tasks::resolve_challenge(store, asked) {
        Err(ResolveError::Store(error)) => return Err(error.into()),
        found => found.ok(),
    };
    let windows = series::windows(store, own)?;
    let found = id.filter(|id| windows.iter().any(|window| window.challenge.id == *id));
    found.ok_or_else(|| VerifyError::NoWindow(asked.to_owned()))
}

/// The reader's policy. A reader who names nobody learns what follows if the committee is honest.
fn policy(proof: &Proof, inputs: &BoardInputs, trust: &[String]) -> Result<TrustPolicy, VerifyError> {
    let committee = inputs.task.task.committee.iter().map(|seat| seat.identity);
    let mut aggregators: BTreeSet<PublicKey> = committee.clone().filter(|_| trust.is_empty()).collect();
    let signers = proof.entries.iter().filter_map(|entry| match entry {
        Entry::Record(record) => Some(record.header().author),
        _ => None,
    });
    let known: BTreeSet<PublicKey> = signers.chain(committee).collect();
    for text in trust {
        let digits = text.trim().to_ascii_lowercase();
        match digits.parse::<PublicKey>() {
            Ok(key) => aggregators.extend([key]),
            Err(_) if PublicKey::is_fingerprint(&digits) => {
                aggregators.extend(known.iter().filter(|key| key.to_string().starts_with(&digits)));
            }
            Err(_) => return Err(VerifyError::Trust(text.clone())),
        }
    }
    Ok(TrustPolicy {
        aggregators,
        ..TrustPolicy::default()
    })
}

fn listed(parties: impl Iterator<Item = Party>) -> String {
    parties
        .map(|party| party.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

fn aggregators(board: &Board, only_strangers: bool) -> String {
    let seats = board
        .committee
        .iter()
        .filter(|seat| !only_strangers || !seat.trusted);
    listed(seats.map(|seat| Party {
        identity: seat.identity,
        name: seat.name.clone(),
    }))
}

fn unmet(board: &Board, disclosures: &Disclosures, witnesses: usize, required: &Requirements) -> Vec<String> {
    let mut unmet = Vec::new();
    if let Some(refusal) = &board.refusal {
        unmet.push(refusal.clone());
    } else if board.phase != "released" {
        unmet.push(format!(
            "the proof has no result: the challenge's phase is '{}'",
            board.phase
        ));
    }
    if board.phase == "released" && board.records.is_none() {
        unmet.push("the shares do not fit the task, so they give no scores".to_owned());
    }
    if board.committee.iter().any(|seat| !seat.trusted) {
        unmet.push(format!(
            "your trust list does not name every aggregator: {}",
            aggregators(board, true)
        ));
    }
    if board.publication.unconfirmed {
        unmet.push(
            "a share was signed with a key that is no longer valid, and nobody whom you trust confirms it"
                .to_owned(),
        );
    }
    if witnesses < required.witnesses {
        let whose = if required.trust.is_empty() {
            ""
        } else {
            " that you trust"
        };
        unmet.push(format!(
            "witnesses required: {}; the proof has {witnesses} independent witnesses{whose} that confirm the result and the operator's log",
            required.witnesses
        ));
        let silent = disclosures
            .witnesses
            .iter()
            .filter(|witness| !witness.cosigned && !witness.disagrees);
        unmet.extend(silent.map(|witness| format!("{} was asked to cosign, but has not", witness.party)));
    }
    unmet
}

fn proved(board: &Board, witnesses: &[Party], operator_records: usize) -> Vec<String> {
    let operator = listed(board.publication.operator.iter().cloned());
    let mut proved = vec![format!(
        "The operator {operator} signed the challenge: its models, committee and privacy parameters."
    )];
    if board.records.is_some() || board.refusal.is_some() {
        proved.push(format!(
            "The aggregators {} each signed the same {} reports, a commitment, and a share that opens it.",
            aggregators(board, false),
            board.contributors
        ));
    }
    if board.records.is_some() {
        proved.push("The scores and confidence intervals follow from the sum of those shares.".to_owned());
    }
    if operator_records > 0 {
        proved.push(format!(
            "No challenge is left out of the first {operator_records} records of the operator's log."
        ));
    }
    if !witnesses.is_empty() {
        proved.push(format!(
            "Independent witnesses cosigned this result and the operator's log: {}.",
            listed(witnesses.iter().cloned())
        ));
    }
    proved
}

fn not_proved(required: &Requirements) -> Vec<String> {
    let mut limits = vec![
        "That the scores are correct. Any one aggregator can change a score or the record count without being detected, within what \
         valid reports could give.",
        "That the reports came from real companies, that their labels were true, or that they ran the models as stated.",
        "That nothing else was signed: later challenges, revocations, cosignatures, or other shares by an aggregator.",
    ];
    if required.trust.is_empty() {
        limits.push("Who is behind these keys: anyone can choose any name.");
    }
    limits.into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::series::contributor::describes;
    use crate::testing::Field;

    /// Two windows, and the proof of the first.
    fn series() -> (Field, [RecordId; 2], Vec<u8>) {
        let mut field = Field::new();
        let [a, b] = ["1.0.0", "2.0.0"].map(|version| field.ada.release(&mut field.store, version));
        let first = field.challenge("tills", &[a, b], &["clean"], &[&[90], &[80]]);
        let second = field.next("tills-w1", first, &[a], &["clean"], &[&[70]]);
        let bytes = proof(&field.store, &first, &field.policy()).unwrap();
        (field, [first, second], bytes)
    }

    #[test]
    fn a_proof_gives_the_leaderboard_and_the_trend_of_the_node() {
        let (field, [first, second], bytes) = series();
        let (store, policy) = (&field.store, field.policy());
        let found = verify(&bytes, &Requirements::default()).unwrap();
        assert!(found.verified, "{:?}", found.unmet);
        assert_eq!(found.board, board(store, &first, &policy).unwrap());
        assert_eq!(
            found.trend,
            Some(trend(store, &first, &policy, &mut TrendCache::default()).unwrap())
        );
        assert_eq!(
            found.disclosures,
            disclosures(store, &found.board, &policy).unwrap()
        );
        assert_eq!(
            found.disclosures.latest.map(|window| window.challenge),
            Some(second)
        );
        let window = Some("tills-w1".to_owned());
        let later = verify(
            &bytes,
            &Requirements {
                window,
                ..Requirements::default()
            },
        )
        .unwrap();
        assert_eq!(later.board, board(store, &second, &policy).unwrap());
    }

    #[test]
    fn a_share_that_turns_3000_records_into_a_million_is_refused_by_every_reader() {
        let mut field = Field::new();
        let a = field.ada.release(&mut field.store, "1.0.0");
        field.contributors = (3, 3_000);
        let first = field.challenge("w0", &[a], &["clean"], &[&[90]]);
        let second = field.next("w1", first, &[a], &["clean"], &[&[90]]);
        field.inflation = 334;
        let false_one = field.next("w2", second, &[a], &["clean"], &[&[50]]);
        let (store, policy) = (&field.store, field.policy());

        let shown = board(store, &false_one, &policy).unwrap();
        assert_eq!(
            (shown.phase.as_str(), shown.records, shown.first()),
            ("refused", None, None)
        );
        let cause = shown.conclusion().warnings.pop().unwrap().message;
        assert!(
            cause.contains("about 1002000 records, but its reports can hold only 0 to 30000"),
            "{cause}"
        );

        let found = verify(
            &proof(store, &false_one, &policy).unwrap(),
            &Requirements::default(),
        )
        .unwrap();
        assert_eq!(
            (found.verified, &found.unmet, &found.board),
            (false, &vec![cause], &shown)
        );
        assert!(!found.proved.concat().contains("scores"), "{:?}", found.proved);

        let series = found.trend.unwrap();
        let pooled = series.models[0].pooled.as_ref().unwrap().score.unwrap();
        assert_eq!(
            (series.models[0].points.len(), pooled.to_string().as_str()),
            (2, "0.900")
        );
        assert!(series.warnings().concat().contains("w2: The result is refused"));
        assert_eq!(super::super::latest(store, &first).unwrap(), second);
        let honest = verify(&proof(store, &second, &policy).unwrap(), &Requirements::default()).unwrap();
        assert!(
            honest.verified && honest.disclosures.latest.is_none(),
            "{:?}",
            honest.unmet
        );
    }

    #[test]
    fn one_site_cannot_use_the_room_of_the_others() {
        let mut field = Field::new();
        let a = field.ada.release(&mut field.store, "1.0.0");
        field.inflation = 11;
        let id = field.per_site("sites", &[a], &[&[90], &[80], &[70]]);
        let refusal = board(&field.store, &id, &field.policy())
            .unwrap()
            .refusal
            .unwrap();
        assert!(
            refusal.contains("in group 1, the sum counts about 11000 records"),
            "{refusal}"
        );
    }

    #[test]
    fn a_strangers_challenge_cannot_borrow_a_result() {
        let (mut field, [first, _], _) = series();
        let payload = tasks::challenge(&field.store, &first)
            .unwrap()
            .unwrap()
            .challenge
            .encode();
        let borrowed = field
            .ada
            .say(&mut field.store, fieldmark_protocol::Kind::Challenge, payload);
        let bytes = proof(&field.store, &borrowed, &field.policy()).unwrap();
        assert!(matches!(
            verify(&bytes, &Requirements::default()),
            Err(VerifyError::Borrowed)
        ));
        let inputs = ledger_board::gather(&field.store, &borrowed).unwrap().unwrap();
        let refusal = describes(&inputs.challenge, &inputs.task).unwrap_err();
        assert!(refusal.message.contains("another operator"));
        let listed = tasks::challenges_of(&field.store, &inputs.task.id).unwrap();
        assert_eq!(Vec::from_iter(listed.iter().map(|view| view.id)), [first]);
    }

    #[test]
    fn a_challenge_that_describes_other_slices_is_marked_and_cannot_be_joined() {
        let (mut field, [first, _], _) = series();
        let mut challenge = tasks::challenge(&field.store, &first).unwrap().unwrap().challenge;
        (challenge.slices[0].name, challenge.clean_slice) = ("night".into(), "night".into());
        let changed = field.operator.say(
            &mut field.store,
            fieldmark_protocol::Kind::Challenge,
            challenge.encode(),
        );
        for (id, differs) in [(first, false), (changed, true)] {
            let bytes = proof(&field.store, &id, &field.policy()).unwrap();
            let notices = verify(&bytes, &Requirements::default()).unwrap().board.notices;
            assert_eq!(notices.concat().contains("different slices"), differs);
            let inputs = ledger_board::gather(&field.store, &id).unwrap().unwrap();
            assert_eq!(describes(&inputs.challenge, &inputs.task).is_err(), differs);
        }
    }

    #[test]
    fn the_readers_requirements_are_checked() {
        let (field, [first, _], bytes) = series();
        let unmet = |witnesses, trust: &[String]| {
            let required = Requirements {
                witnesses,
                trust: trust.to_vec(),
                window: None,
            };
            verify(&bytes, &required).map(|found| found.unmet.join("; "))
        };
        let committee = Vec::from_iter(field.policy().aggregators.iter().map(PublicKey::fingerprint));
        let operator = tasks::challenge(&field.store, &first).unwrap().unwrap().author;
        assert_eq!(
            unmet(0, &[committee.clone(), vec![operator.to_string()]].concat()).unwrap(),
            ""
        );
        assert!(
            unmet(0, &committee)
                .unwrap()
                .contains("does not name the operator")
        );
        assert!(unmet(0, &committee[..1]).unwrap().contains(&committee[1]));
        assert!(unmet(1, &[]).unwrap().contains("has 0 independent witnesses"));
        assert!(matches!(
            unmet(0, &["lab".to_owned()]),
            Err(VerifyError::Trust(_))
        ));
    }

    #[test]
    fn a_lead_within_one_contributors_influence_is_not_called_significant() {
        let (_, _, bytes) = series();
        let mut board = verify(&bytes, &Requirements::default()).unwrap().board;
        board.publication.unvetted = None;
        let found = board.conclusion();
        assert!(
            found.statements[1].contains("by 0.100") && found.winner.is_none(),
            "{found:?}"
        );
        assert!(
            found.warnings[0]
                .message
                .contains("One company could have caused this lead")
        );
        let mut tied = board.clone();
        tied.models[0].rank = [1, 2];
        assert!(!format!("{:?}", tied.conclusion()).contains("company"));
        // The lead exceeds twice this influence, but its lower confidence limit does not.
        let least = board.differences[0].difference.lo.0;
        board.influence = Some(super::super::Fixed(least / 2 + 1));
        assert!(
            board.conclusion().warnings[0]
                .message
                .ends_with("only if every company was honest.")
        );
        board.influence = Some(super::super::Fixed(least / 2));
        let found = board.conclusion();
        assert!(found.statements[1].ends_with("Significantly better than every other model."));
        assert_eq!(found.winner.as_deref(), Some("digits@1.0.0"));
    }
}
