//! The error of a command, with a stable code for programs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{message}")]
pub struct CommandError {
    /// A stable word for programs: `not-found`, `refused`, `budget`, `invalid`, `conflict`.
    pub code: &'static str,
    /// What, where and why.
    pub message: String,
    /// What the caller can do about it.
    pub remedy: Option<Box<Remedy>>,
}

impl CommandError {
    /// An error with its stable word.
    #[must_use]
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            remedy: None,
        }
    }

    /// Adds what the caller can do about the error.
    #[must_use]
    pub fn with(mut self, remedy: Remedy) -> Self {
        self.remedy = Some(Box::new(remedy));
        self
    }

    /// An error in how a command was called.
    #[must_use]
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new("usage", message)
    }

    /// Something that the caller named does not exist.
    #[must_use]
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new("not-found", message)
    }
}

/// What resolves a refusal. Each client words it with its own commands and options, and ignores unknown kinds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Remedy {
    // Look something up.
    SeeAccessRequests,
    SeeBudgets,
    SeeCustomers {
        model: String,
    },
    SeeIsolation,
    SeeNodes,
    SeeReceipt {
        challenge: String,
    },
    SeeReleases,
    SeeSubmissions {
        challenge: String,
    },

    // Repeat the request with another setting.
    /// State that the series may be open to anyone.
    AcceptOpen,
    AddModel,
    AddPersons,
    AgreeToChallenge {
        model: String,
        operator: String,
        challenge: String,
    },
    AvoidQueue,
    ChooseAccess,
    ChoosePopulation,
    KeepIdColumn {
        column: String,
    },
    KeepIdentifiers,
    NamePersons {
        column: String,
    },
    ConfirmAbort,
    ConfirmRaise,
    ConfirmRedistribution,
    Force,
    GiveReason,
    IsolatedMode,
    KeepSource {
        source: String,
    },
    /// Join with the source or population that paid for an earlier snapshot of the traffic.
    KeepTrafficBudget {
        source: String,
        is_population: bool,
    },
    /// Read only this fraction of the stored requests.
    LowerTrafficRate {
        rate: String,
    },
    /// State what each label means.
    MapLabels {
        /// The plausible label maps.
        maps: Vec<BTreeMap<String, String>>,
        /// If the models score below chance, the map that confirms the labels as they are. It is empty if it would be too long.
        unchanged: Option<BTreeMap<String, String>>,
    },
    OmitBudget,
    OmitOrder,
    RaiseBudget {
        epsilon: Option<String>,
    },
    /// Ask for the new budget under the name of the dataset with the earlier records.
    RenewUnderName {
        dataset: String,
    },
    RestrictAccess,
    RestrictForMirrors,
    /// State that no record is among the requests, or register the file with a budget of this ε.
    SeparateTraffic {
        epsilon: Option<String>,
    },
    /// State that no record was in an earlier generation.
    StateDistinct,
    SupplyScores,
    TrustedMode,
    TrustPrompt,

    // Make another request. `series` is `challenge`, `feedback` or `campaign`.
    AddDataset,
    Endorse {
        operator: String,
        role: String,
        #[serde(default)]
        model: String,
        #[serde(default)]
        challenge: String,
    },
    Join {
        series: String,
    },
    Leave {
        series: String,
    },
    MapColumns,
    NamePairColumns,
    Pull {
        model: String,
    },
    RecoverLog,
    /// Account for what was spent after a backup.
    ReconcileBudgets,
    /// State for each series whether it was joined.
    AnswerSeries,
    /// Reconcile despite the objection.
    ForceReconcile,
    /// State that the data directory is an older copy.
    DeclareCopy,
    RemoveOrReport,
    RequestAccess {
        model: String,
    },
    /// Ask an endorser to admit this identity.
    RequestAdmission,
    RequestChallengeAccess {
        model: String,
        challenge: String,
    },
    RestoreIdentity,
    RevokeGrant {
        model: String,
        customer: String,
    },
    SetTarget {
        target: String,
    },
    Unsubscribe,
    TrustAggregator,
    TrustAuthor {
        author: String,
    },
}
