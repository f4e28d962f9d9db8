//! Failures as HTTP answers: `{"error": {"code", "message", "remedy"}}`. Codes are stable words, messages are for
//! people. Every error of a layer below becomes a status here, and nowhere else.

use std::collections::BTreeMap;
use std::fmt;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use fieldmark_api::challenges::Mistake;
use fieldmark_api::failure::{FailureAnswer, Refusal};
use fieldmark_ledger::catalogue::ResolveError;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::specs::challenges::NextError;
use fieldmark_node_core::specs::spec_file::Refused;
use fieldmark_node_core::views::board::BoardError;
use fieldmark_node_data::DataError;
use fieldmark_package::PackageError;
use fieldmark_protocol::machine::{Damage, StoreError};
use fieldmark_results::Remedy;
use fieldmark_tensors::values::ValueError;
use utoipa::openapi::{ContentBuilder, Ref, RefOr, ResponseBuilder};
use utoipa::{IntoResponses, ToSchema as _};

use crate::home::HomeError;

/// A request that was not done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// HTTP status.
    pub status: StatusCode,
    /// A stable word for programs.
    pub code: &'static str,
    /// What, where, why, and what to do.
    pub message: String,
    /// What the caller can do about it.
    pub(crate) remedy: Option<Box<Remedy>>,
    /// What must be changed in what was sent, where the node looked for all of it.
    mistakes: Box<[Mistake]>,
    /// The stored value that could not be read, if that is why.
    pub(crate) damage: Option<Box<Damage>>,
    /// The identities to choose from, if a reference is ambiguous.
    pub(crate) identities: Box<[fieldmark_protocol::PublicKey]>,
}

impl Failure {
    /// A failure with its parts.
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
            remedy: None,
            mistakes: Box::default(),
            damage: None,
            identities: Box::default(),
        }
    }

    /// 400: the request makes no sense.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid", message)
    }

    /// 404: what the request names is not here.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not-found", message)
    }

    /// 422: understood, and refused with a reason.
    pub fn refused(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, "refused", message)
    }

    /// 500: this node's own fault.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let error = Refusal {
            code: self.code.to_owned(),
            message: self.message,
            remedy: self.remedy,
        };
        let mistakes = self.mistakes.into_vec();
        (self.status, axum::Json(FailureAnswer { error, mistakes })).into_response()
    }
}

impl IntoResponses for Failure {
    fn responses() -> BTreeMap<String, RefOr<utoipa::openapi::Response>> {
        let answer = Ref::from_schema_name(FailureAnswer::name());
        let response = ResponseBuilder::new()
            .description("Error: 400 for an invalid request, 403 without access or against the company policy, 404 if not found, \
                409, 422 or 507 for a rejected request, 500 \
                or 503 for a node error")
            .content("application/json", ContentBuilder::new().schema(Some(answer)).build());
        BTreeMap::from([("default".to_owned(), response.build().into())])
    }
}

impl From<CommandError> for Failure {
    fn from(error: CommandError) -> Self {
        let status = match error.code {
            "invalid" => StatusCode::BAD_REQUEST,
            "not-found" => StatusCode::NOT_FOUND,
            "conflict" => StatusCode::CONFLICT,
            "policy" | fieldmark_node_core::registry::blobs::NO_ACCESS => StatusCode::FORBIDDEN,
            "storage" => StatusCode::INTERNAL_SERVER_ERROR,
            "stopping" => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        Self {
            remedy: error.remedy,
            ..Self::new(status, error.code, error.message)
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        let failure = Self::new(StatusCode::INTERNAL_SERVER_ERROR, "storage", error.to_string());
        match error {
            StoreError::Damaged(damage) => Self {
                damage: Some(Box::new(damage)),
                ..failure
            },
            _ => failure,
        }
    }
}

impl From<ResolveError> for Failure {
    fn from(error: ResolveError) -> Self {
        match error {
            ResolveError::NotFound { .. } | ResolveError::NoIdentity { .. } => {
                Self::not_found(error.to_string())
            }
            ResolveError::Store(error) => error.into(),
            _ => Self {
                identities: error.identities().into(),
                ..Self::new(StatusCode::CONFLICT, "ambiguous", error.to_string())
            },
        }
    }
}

impl From<BoardError> for Failure {
    fn from(error: BoardError) -> Self {
        match error {
            BoardError::NoChallenge(_) => Self::not_found(error.to_string()),
            BoardError::Store(error) => error.into(),
            BoardError::Weights(_) | BoardError::Proof(_) => Self::invalid(with_causes(&error)),
            _ => Self::internal(with_causes(&error)),
        }
    }
}

impl From<PackageError> for Failure {
    fn from(error: PackageError) -> Self {
        match error {
            PackageError::NoFolder { .. } | PackageError::NotImported { .. } => {
                Self::not_found(error.to_string())
            }
            PackageError::Io { ref source, .. } if source.kind() == std::io::ErrorKind::NotFound => {
                Self::not_found(error.to_string())
            }
            PackageError::Store { .. } | PackageError::Lost { .. } => {
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, "storage", error.to_string())
            }
            PackageError::Interrupted => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, "stopping", error.to_string())
            }
            _ => Self::refused(error.to_string()),
        }
    }
}

impl From<DataError> for Failure {
    fn from(error: DataError) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, "data", error.to_string())
    }
}

impl From<ValueError> for Failure {
    fn from(error: ValueError) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Self {
        let message = refused.to_string();
        match refused {
            Refused::Store(error) => error.into(),
            Refused::Mistakes(mistakes) => {
                let is_unknown = mistakes.iter().all(|mistake| mistake.is_unknown);
                let failure = if is_unknown {
                    Self::not_found(message)
                } else {
                    Self::invalid(message)
                };
                Self {
                    mistakes: mistakes.into(),
                    ..failure
                }
            }
            _ => Self::invalid(message),
        }
    }
}

impl From<NextError> for Failure {
    fn from(error: NextError) -> Self {
        match error {
            NextError::Resolve(error) => error.into(),
            NextError::Store(error) => error.into(),
            NextError::Empty => CommandError::new("invalid", error.to_string())
                .with(Remedy::AddModel)
                .into(),
            NextError::NoTask(_) => Self::not_found(error.to_string()),
            _ => Self::invalid(error.to_string()),
        }
    }
}

impl From<HomeError> for Failure {
    fn from(error: HomeError) -> Self {
        Self::internal(error.to_string())
    }
}

/// An error with the causes behind it on one line.
fn with_causes(error: &dyn std::error::Error) -> String {
    struct Causes<'a>(&'a dyn std::error::Error);
    impl fmt::Display for Causes<'_> {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "{}", self.0)?;
            let mut cause = self.0.source();
            while let Some(error) = cause {
                write!(f, ": {error}")?;
                cause = error.source();
            }
            Ok(())
        }
    }
    Causes(error).to_string()
}
