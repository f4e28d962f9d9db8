//! What a reader must know about a model, a leaderboard or a campaign, beside the warnings about its scores.
//!
//! The terminal and the pages lay these out, and neither chooses nor rewords them.

use std::fmt;

use fieldmark_protocol::RecordId;
use serde::{Serialize, Serializer};

use crate::boards::{AuthorEntries, Board, Disclosures, Estimate, OtherChallenge, Party, Role};
use crate::campaigns::{CampaignSummary, worse_warning};
use crate::marketplace::{ModelOverview, fingerprinted};

/// Challenges that a notice names.
const NAMED_MAX: usize = 5;

/// How prominent a notice is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// It can change whether to use the model or the result, so it comes first.
    Alert,
    /// It qualifies the result.
    Note,
}

/// One fact for the reader. Its text can contain names that other parties chose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// The vendor withdrew the release; the reason may be empty.
    Withdrawn { reason: String },
    /// The vendor's log forked.
    ConflictingRecords,
    /// A campaign's result lost its held-out comparison.
    WorseThanParent { release: String, difference: Estimate },
    /// A later window of the series has a result.
    NotLatest(OtherChallenge),
    /// There are so many later windows, and none has a result.
    LaterWindows(usize),
    /// This aggregator's key was revoked or has forked.
    InvalidKey(String),
    /// The operator's log forked at this position.
    OperatorForked(u64),
    /// The operator held other challenges with the same models.
    OtherChallenges {
        total: usize,
        without_result: usize,
        newest: Vec<String>,
    },
    /// An author had several chances to come first.
    SeveralEntries(AuthorEntries),
    /// A witness cosigned another result.
    WitnessDisagrees(Party),
    /// A witness saw a longer log of the operator.
    WitnessSawMore(Party),
    /// One of the leaderboard's own `notices`, on how it was scored.
    Scoring(String),
    /// Aggregators withheld their shares of a campaign's step.
    ShareWithheld {
        step: String,
        aggregators: Vec<String>,
        is_repeated: bool,
    },
    /// No valid reports could give the sums of a campaign's step.
    StepRefused {
        step: String,
        reason: String,
        is_repeated: bool,
    },
}

impl Notice {
    /// A stable identifier.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Withdrawn { .. } => "withdrawn",
            Self::ConflictingRecords => "conflicting-records",
            Self::WorseThanParent { .. } => "worse-than-parent",
            Self::NotLatest(_) => "not-latest",
            Self::LaterWindows(_) => "later-windows",
            Self::InvalidKey(_) => "invalid-key",
            Self::OperatorForked(_) => "operator-forked",
            Self::OtherChallenges { .. } => "other-challenges",
            Self::SeveralEntries(_) => "several-entries",
            Self::WitnessDisagrees(_) => "witness-disagrees",
            Self::WitnessSawMore(_) => "witness-saw-more",
            Self::Scoring(_) => "scoring",
            Self::ShareWithheld { .. } => "share-withheld",
            Self::StepRefused { .. } => "step-refused",
        }
    }

    /// How prominent it is.
    #[must_use]
    pub const fn level(&self) -> Level {
        match self {
            Self::LaterWindows(_)
            | Self::OtherChallenges { .. }
            | Self::SeveralEntries(_)
            | Self::Scoring(_) => Level::Note,
            _ => Level::Alert,
        }
    }

    /// The challenge to which it refers the reader.
    #[must_use]
    pub const fn challenge(&self) -> Option<RecordId> {
        match self {
            Self::NotLatest(latest) => Some(latest.challenge),
            _ => None,
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let repeated = |is_repeated: &bool| if *is_repeated { " It was repeated." } else { "" };
        f.write_str(&match self {
            Self::Withdrawn { reason } if reason.is_empty() => {
                "Withdrawn by its vendor. Its results remain on existing leaderboards.".to_owned()
            }
            Self::Withdrawn { reason } => {
                format!("Withdrawn by its vendor. Its results remain on existing leaderboards. Reason: {reason}")
            }
            Self::ConflictingRecords => "The vendor signed conflicting records. Its key may be compromised.".to_owned(),
            Self::WorseThanParent { release, difference } => worse_warning(release, *difference) + ".",
            Self::NotLatest(latest) => format!("This is not the latest result of its series; that is {}.", latest.name),
            Self::LaterWindows(count) => format!("Later windows of this series: {count}, none with a result."),
            Self::InvalidKey(aggregator) => format!("The key of the aggregator {aggregator} is no longer valid."),
            Self::OperatorForked(position) => {
                format!("The operator's log forked at record {position}, so later challenges may be hidden.")
            }
            Self::OtherChallenges { total, without_result, newest } => format!(
                "The operator's other challenges and windows with these models: {total}, of which {without_result} without a result: {}{}.",
                newest.join(", "),
                if *total > NAMED_MAX { ", …" } else { "" }
            ),
            Self::SeveralEntries(AuthorEntries { party, here, overall }) if overall > here => {
                format!("{party} entered {overall} models or variants in these challenges, {here} of them here.")
            }
            Self::SeveralEntries(author) => format!("{} entered {} models or variants.", author.party, author.here),
            Self::WitnessDisagrees(party) => format!("{party} cosigned a different result for this window."),
            Self::WitnessSawMore(party) => {
                format!("{party} saw records in the operator's log that are missing here, so challenges may be hidden.")
            }
            Self::Scoring(text) => text.clone(),
            Self::ShareWithheld { step, aggregators, is_repeated } => {
                format!("In {step}, a share was withheld by {}.{}", aggregators.join(", "), repeated(is_repeated))
            }
            Self::StepRefused { step, reason, is_repeated } => {
                format!("There is no result of {step}. {reason}{}", repeated(is_repeated))
            }
        })
    }
}

impl Serialize for Notice {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Fields {
            code: &'static str,
            level: Level,
            message: String,
        }
        let fields = Fields {
            code: self.code(),
            level: self.level(),
            message: self.to_string(),
        };
        fields.serialize(serializer)
    }
}

impl ModelOverview {
    /// The notices about the release.
    #[must_use]
    pub fn notices(&self) -> Vec<Notice> {
        let (release, row) = (&self.release, &self.release.row);
        let withdrawn = row.withdrawn.then(|| Notice::Withdrawn {
            reason: release.withdrawn_reason.clone().unwrap_or_default(),
        });
        let worse = row.worse_than_parent.map(|difference| Notice::WorseThanParent {
            release: format!("{}@{}", row.name, row.version),
            difference,
        });
        let conflict = release.author_equivocated.then_some(Notice::ConflictingRecords);
        [conflict, withdrawn, worse].into_iter().flatten().collect()
    }
}

impl Board {
    /// The notices about the leaderboard, with its disclosures.
    #[must_use]
    pub fn all_notices(&self, disclosures: &Disclosures) -> Vec<Notice> {
        let invalid = self.committee.iter().filter(|seat| seat.key_invalid);
        let mut notices = Vec::from_iter(invalid.map(|seat| Notice::InvalidKey(seat.label())));
        notices.extend(self.notices.iter().cloned().map(Notice::Scoring));
        notices.extend(disclosures.notices());
        notices
    }
}

impl Disclosures {
    /// The notices that follow from the disclosures alone.
    #[must_use]
    pub fn notices(&self) -> Vec<Notice> {
        let mut notices =
            Vec::from_iter(
                self.worse_than_parent
                    .iter()
                    .map(|worse| Notice::WorseThanParent {
                        release: worse.name.clone(),
                        difference: worse.difference,
                    }),
            );
        notices.extend(match &self.latest {
            Some(latest) => Some(Notice::NotLatest(latest.clone())),
            None => (self.later_windows > 0).then_some(Notice::LaterWindows(self.later_windows)),
        });
        notices.extend(self.operator_forked_at.map(Notice::OperatorForked));
        let named = |other: &OtherChallenge| match other.phase.as_str() {
            // A window has this phase before it opens, too.
            "open" => format!("{} (pending)", other.name),
            phase => format!("{} ({phase})", other.name),
        };
        notices.extend((self.other_challenges_total > 0).then(|| {
            Notice::OtherChallenges {
                total: self.other_challenges_total,
                without_result: self.without_result,
                newest: self
                    .other_challenges
                    .iter()
                    .rev()
                    .take(NAMED_MAX)
                    .map(named)
                    .collect(),
            }
        }));
        let several = self.authors.iter().filter(|author| author.overall > 1);
        notices.extend(several.cloned().map(Notice::SeveralEntries));
        // Anyone can cosign anything, so only those with a part in the challenge can raise a doubt.
        for witness in self
            .witnesses
            .iter()
            .filter(|witness| witness.role != Role::Unnamed)
        {
            if witness.disagrees {
                notices.push(Notice::WitnessDisagrees(witness.party.clone()));
            } else if witness.cosigned && !witness.saw_same_log {
                notices.push(Notice::WitnessSawMore(witness.party.clone()));
            }
        }
        notices
    }
}

impl CampaignSummary {
    /// The notices about the campaign and its steps.
    #[must_use]
    pub fn notices(&self) -> Vec<Notice> {
        let result = self.result.as_ref().and_then(|result| result.name.as_deref());
        let mut notices =
            Vec::from_iter(
                self.worse_than_parent()
                    .map(|difference| Notice::WorseThanParent {
                        release: result.unwrap_or("The result").to_owned(),
                        difference,
                    }),
            );
        for step in &self.steps {
            let aggregators = step.withheld.iter();
            notices.extend((!step.withheld.is_empty()).then(|| {
                Notice::ShareWithheld {
                    step: step.title(),
                    aggregators: aggregators
                        .map(|one| fingerprinted(one.name.as_deref(), &one.identity))
                        .collect(),
                    is_repeated: step.repeated,
                }
            }));
            notices.extend(step.refusal.clone().map(|reason| Notice::StepRefused {
                step: step.title(),
                reason,
                is_repeated: step.repeated,
            }));
        }
        notices
    }
}
