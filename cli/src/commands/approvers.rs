//! `approver`, and the output of joins that wait for approval.

use fieldmark_api::approvals::{ApprovalRequest, ApprovalState, PendingJoin};
use fieldmark_api::audit::AuditEvent;
use fieldmark_api::node::Status;
use fieldmark_node::home::{Home, read_policy};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::audit::events;
use crate::answer::Answer;
use crate::args::Global;
use crate::args::approvers::{Approver, ApproverAction};
use crate::client::{Client, data_dir};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

const NOBODY: &str = "there is no approver; add one with `fieldmark approver add NAME`";

/// An approver, with their token if they are new.
#[derive(Debug, Serialize)]
pub(super) struct Appointed {
    name: String,
    token: Option<String>,
}

impl Appointed {
    fn add(home: &Home, name: &str, out: &Output) -> anyhow::Result<Self> {
        let (token, name) = (home.add_approver(name)?, name.to_owned());
        if token.is_some() {
            events::try_log(
                home,
                AuditEvent::Approver {
                    name: name.clone(),
                    added: true,
                },
                out,
            );
        }
        Ok(Self { name, token })
    }

    pub(super) fn text(&self) -> String {
        let name = &self.name;
        match &self.token {
            Some(token) => format!(
                "Give this token to approver '{name}', and keep no copy. It is not shown again:\n  {token}"
            ),
            None => format!(
                "'{name}' is already an approver; for a new token, remove the approver and add them again"
            ),
        }
    }
}

/// `join --approver`: requires approval, and adds the approver unless they exist.
pub(super) fn appoint(home: &Home, name: &str, out: &Output) -> anyhow::Result<Appointed> {
    let was_required = read_policy(home.path()).requires_approval();
    home.require_approval()?;
    // Only a node that has run can have joined anything.
    if !was_required && home.blobs_dir().exists() {
        out.warning(
            "anything that this node joined earlier now needs approval too: it stops unsent reports, skips later windows and \
             leaves campaigns. Repeat those joins to request approval; see `fieldmark consents`",
        );
    }
    Appointed::add(home, name, out)
}

/// `approver`
pub(crate) fn approver(global: &Global, args: &Approver, out: &Output) -> anyhow::Result<()> {
    let home = Home::open(&data_dir(global)?)?;
    let required = read_policy(home.path()).requires_approval();
    match &args.action {
        ApproverAction::Add { name } => {
            let added = Appointed::add(&home, name, out)?;
            if added.token.is_none() {
                return Err(Failure::new("conflict", added.text()).into());
            }
            out.result(&added, || added.text())?;
        }
        ApproverAction::List => {
            let names = home.approvers()?;
            out.result(
                &json!({ "approvers": names, "required": required }),
                || match names.is_empty() {
                    true => NOBODY.to_owned(),
                    false => text::lines(&names.join("\n")),
                },
            )?;
        }
        ApproverAction::Remove { name } => {
            if !home.remove_approver(name)? {
                return Err(Failure::not_found(format!(
                    "approver '{name}' not found; see `fieldmark approver list`"
                ))
                .into());
            }
            events::try_log(
                &home,
                AuditEvent::Approver {
                    name: name.clone(),
                    added: false,
                },
                out,
            );
            return out.result(&json!({ "removed": name }), || {
                text::plain(&format!(
                    "removed approver '{name}'; their token no longer works, and their approvals remain"
                ))
            });
        }
    }
    if !required {
        let path = home.path().display();
        out.note(&format!(
            "joins wait for an approver only with `approval = \"required\"` in {path}/policy.toml"
        ));
    }
    Ok(())
}

/// Parses the response to a join. If the join waits for approval, prints that and returns `None`.
pub(super) fn joined<T: DeserializeOwned>(
    global: &Global,
    response: &str,
    out: &Output,
) -> anyhow::Result<Option<Answer<T>>> {
    match Answer::parse(response) {
        Ok(pending) => print_waiting(global, &pending, out).map(|()| None),
        Err(_) => Answer::parse(response).map(Some),
    }
}

pub(super) fn print_waiting(
    global: &Global,
    pending: &Answer<PendingJoin>,
    out: &Output,
) -> anyhow::Result<()> {
    if let Some(note) = &pending.label_note {
        out.note(&text::plain(note));
    }
    let request = &pending.approval;
    let next = match request.terms.send_data_to.is_empty() {
        true => "The node joins once it is approved, so keep it running.",
        false => "Scoring sends records to a model server, so repeat this command once it is approved.",
    };
    let expiry = request
        .expires_at_ms
        .map(|at| format!(" The request expires {}.", text::when(at)));
    out.result(pending, || {
        format!(
            "Waiting for approval to join '{}'; nothing was charged, and no report was sent. An approver decides at\n  {}\n{next}{} \
             Track it with `fieldmark consents`.",
            text::plain(&request.form.preview.name),
            pending.approval_url,
            expiry.unwrap_or_default()
        )
    })?;
    request
        .form
        .preview
        .warnings
        .iter()
        .for_each(|warning| out.note(&text::plain(warning)));
    if Home::open(&data_dir(global)?)?.approvers()?.is_empty() {
        out.warning(NOBODY);
    }
    Ok(())
}

/// The console link of each waiting request, each after a line break.
pub(super) fn links(client: &Client, requests: &[ApprovalRequest]) -> anyhow::Result<String> {
    let is_waiting = |request: &ApprovalRequest| request.state == ApprovalState::Waiting;
    if !requests.iter().any(is_waiting) {
        return Ok(String::new());
    }
    let ready = client.get::<Status>("status")?.into_read().ready;
    let lines = requests
        .iter()
        .filter(|request| is_waiting(request))
        .map(|request| {
            let name = text::plain(&request.form.preview.name);
            let url = ready.approval_url(&request.id);
            format!("\nAn approver decides on '{name}' at {url}")
        });
    Ok(String::from_iter(lines))
}

/// A table of requests; `None` if there are none.
pub(super) fn table(requests: &[ApprovalRequest]) -> Option<String> {
    let row = |request: &ApprovalRequest| {
        let decision = request
            .decisions
            .last()
            .filter(|last| last.at_ms >= request.requested_at_ms);
        let reason = decision
            .filter(|_| request.detail.is_empty())
            .map(|last| &last.reason);
        vec![
            ("request", request.id.clone()),
            ("name", request.form.preview.name.clone()),
            ("dataset", request.terms.data.name.clone()),
            ("state", request.state.name().to_owned()),
            (
                "approver",
                decision
                    .and_then(|last| last.approver.clone())
                    .unwrap_or_default(),
            ),
            ("detail", text::plain(reason.unwrap_or(&request.detail))),
        ]
    };
    (!requests.is_empty()).then(|| text::columns(requests.iter().map(row)))
}
