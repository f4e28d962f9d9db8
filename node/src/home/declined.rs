//! `declined/SERIES`: who declined an invitation in the console. It only sorts the console's list, and prevents no join.

use fieldmark_api::approvals::ApprovalDecision;
use fieldmark_protocol::RecordId;

use super::{Home, HomeError, files};

const DECLINED: &str = "declined";

impl Home {
    /// The decision, if there is a readable one.
    pub(crate) fn declined(&self, series: &RecordId) -> Option<ApprovalDecision> {
        let path = self.path().join(DECLINED).join(series.to_string());
        serde_json::from_str(&files::read_text(&path).ok()?).ok()
    }

    pub(crate) fn decline(&self, series: &RecordId, decision: &ApprovalDecision) -> Result<(), HomeError> {
        let dir = self.path().join(DECLINED);
        std::fs::create_dir_all(&dir).map_err(HomeError::io("create", &dir))?;
        files::replace(
            &dir.join(series.to_string()),
            &serde_json::to_vec(decision).unwrap_or_default(),
        )
    }
}
