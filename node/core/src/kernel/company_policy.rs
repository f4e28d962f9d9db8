//! `policy.toml`: which licences, publishers and runtimes a company allows, whether it permits trusted mode, and
//! which isolation level and other contributors it requires.
//!
//! A rule that is absent allows everything. A file that cannot be read allows nothing, so a typo never lifts a rule.

use fieldmark_api::challenges::Mode;
use fieldmark_api::releases::ReleaseRow;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::release::{HubOrigin, Release};
use fieldmark_protocol::runtime::Runtime;
use fieldmark_protocol::task::{Eligibility, Extra, Task};
use fieldmark_protocol::{PublicKey, RecordId, card};
use fieldmark_results::Remedy;
use fieldmark_results::isolation::{FileAccess, IsolationLevel};
use serde::{Deserialize, Serialize};

use crate::kernel::context::Context;
use crate::kernel::output::CommandError;

/// Name of the file in a data directory.
pub const POLICY_FILE: &str = "policy.toml";
/// The code of every refusal.
pub const REFUSED: &str = "policy";
/// In `licenses`: every standard open licence.
const OPEN: &str = "open";
/// Prefixes of the entries of `publishers` that are not identities.
const HUBS: [&str; 2] = ["hf:", "ollama:"];

/// The keys of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rules {
    /// Allowed licences: identifiers as in model cards, or `open` for every standard open licence. Default: any.
    #[serde(alias = "licences")]
    pub licenses: Option<Vec<String>>,
    /// Allowed vendors, as identities; for models imported here, also `hf:OWNER`, `hf:OWNER/NAME` and `ollama:NAME`. Default:
    /// any.
    pub publishers: Option<Vec<String>>,
    /// Allowed runtimes. Default: any.
    pub runtimes: Option<Vec<String>>,
    /// Whether private records may be scored in trusted mode.
    pub trusted_mode: Option<bool>,
    /// Whether a report's send time may show the volume of its data, with noise. With false, isolated mode always waits for the
    /// worst case. Default: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub noisy_send_time: Option<bool>,
    /// The weakest isolation level at which models may run.
    pub isolation: Option<IsolationLevel>,
    /// The smallest `min_batch` of a task that gets a report.
    pub min_contributors: Option<u32>,
    /// Whether a task may publish this company's own totals, without its name. Default: true, or false if `min_contributors` is set.
    pub per_site: Option<bool>,
    /// Whether a task must restrict which companies may take part. Default: false.
    pub closed_eligibility: Option<bool>,
    /// Whether every report must come from a population, with one contribution and one budget for each person.
    pub per_person: Option<bool>,
    /// With `"required"`, every join waits until an approver accepts its terms. Default: no approval is needed.
    pub approval: Option<Approval>,
}

/// The value of `approval`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Approval {
    /// Every join needs an approval.
    Required,
}

/// The rules in force, or why they cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompanyPolicy {
    /// The file, as messages name it.
    path: String,
    rules: Result<Rules, String>,
}

impl Default for CompanyPolicy {
    fn default() -> Self {
        Self::parse(POLICY_FILE, "")
    }
}

/// What the rules look at in a model.
#[derive(Debug, Clone)]
pub struct Subject<'m> {
    title: String,
    license: &'m str,
    runtime: &'m str,
    /// `None` for a local package and for this identity's own releases.
    publisher: Option<PublicKey>,
    origin: Option<&'m HubOrigin>,
}

impl<'m> Subject<'m> {
    /// A local package.
    #[must_use]
    pub fn package(release: &'m Release) -> Self {
        Self {
            title: format!("{}@{}", release.name, release.version),
            license: &release.license,
            runtime: release.runtime.name(),
            publisher: None,
            origin: release.origin.as_ref(),
        }
    }

    /// A release, for the identity `me`.
    #[must_use]
    pub fn release(view: &'m ReleaseView, me: &PublicKey) -> Self {
        Self {
            publisher: Some(view.author).filter(|author| author != me),
            ..Self::package(&view.release)
        }
    }

    /// A release as the API returns it, for the identity `me`.
    #[must_use]
    pub fn row(row: &'m ReleaseRow, me: &PublicKey) -> Self {
        Self {
            title: format!("{}@{}", row.name, row.version),
            license: &row.license,
            runtime: &row.runtime,
            publisher: Some(row.author).filter(|author| author != me),
            origin: row.origin.as_ref(),
        }
    }

    /// Its publisher as an entry of `publishers`, unless `allowed` has it. The origin of another identity's release is only
    /// that identity's claim, so it never admits the release.
    fn unlisted_publisher(&self, allowed: &[String]) -> Option<String> {
        let source = match (self.publisher, self.origin) {
            (Some(identity), _) => identity.to_string(),
            (None, Some(origin)) => origin.source.clone(),
            (None, None) => return None,
        };
        let covers = |entry: &String| {
            let (source, entry) = (source.to_lowercase(), entry.to_lowercase());
            let rest = source.strip_prefix(&entry);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', ':']))
        };
        (!allowed.iter().any(covers)).then_some(source)
    }
}

impl Rules {
    /// Whether tasks with `per_site` are allowed. A company that requires other contributors wants its totals hidden among theirs.
    #[must_use]
    pub fn allows_per_site(&self) -> bool {
        self.per_site.unwrap_or(self.min_contributors.is_none())
    }

    /// Rejects entries that can never match, which are mistakes.
    fn validated(self) -> Result<Self, String> {
        let is_hub = |entry: &str| {
            HUBS.iter()
                .any(|hub| entry.len() > hub.len() && entry.starts_with(hub))
        };
        let mut publishers = self.publishers.iter().flatten();
        if let Some(entry) = publishers.find(|entry| !is_hub(entry) && entry.parse::<PublicKey>().is_err()) {
            return Err(format!(
                "`publishers` has '{entry}', which is neither an identity (64 hex digits, shown in a model's details) nor \
                 hf:OWNER or ollama:NAME. Names are not unique, so they cannot be used"
            ));
        }
        let known: Vec<&str> = Runtime::known().iter().map(|facts| facts.name).collect();
        let mut runtimes = self.runtimes.iter().flatten();
        if let Some(entry) = runtimes.find(|entry| !known.iter().any(|name| name.eq_ignore_ascii_case(entry)))
        {
            return Err(format!(
                "`runtimes` has '{entry}'; the runtimes are {}",
                known.join(", ")
            ));
        }
        Ok(self)
    }
}

impl CompanyPolicy {
    /// The policy with this text, from the file at `path`.
    #[must_use]
    pub fn parse(path: &str, text: &str) -> Self {
        let located = |error: toml::de::Error| {
            let before = error.span().and_then(|span| text.get(..span.start));
            let line = before.unwrap_or_default().split('\n').count();
            format!("line {line}: {}", error.message().trim_end())
        };
        Self {
            path: path.to_owned(),
            rules: toml::from_str(text).map_err(located).and_then(Rules::validated),
        }
    }

    /// The policy of a file that exists but cannot be read.
    #[must_use]
    pub fn unreadable(path: &str, cause: String) -> Self {
        Self {
            path: path.to_owned(),
            rules: Err(cause),
        }
    }

    /// # Errors
    /// `policy`, with the mistake in the file.
    pub fn rules(&self) -> Result<&Rules, CommandError> {
        self.rules.as_ref().map_err(|cause| {
            let message = format!(
                "{}: {cause}; no model is allowed until the file is fixed",
                self.path
            );
            CommandError::new(REFUSED, message)
        })
    }

    /// Whether the model may be downloaded and run.
    ///
    /// # Errors
    /// `policy`, naming the rule.
    pub fn allows(&self, model: &Subject<'_>) -> Result<(), CommandError> {
        let (rules, title) = (self.rules()?, &model.title);
        let has = |list: &[String], name: &str| list.iter().any(|entry| entry.eq_ignore_ascii_case(name));
        if let Some(allowed) = &rules.licenses {
            let is_allowed = |name: &str| match name.eq_ignore_ascii_case(OPEN) {
                // Anybody can call a licence "open".
                true => false,
                false => has(allowed, name) || has(allowed, OPEN) && card::is_open_license(name),
            };
            if !model.license.split(" AND ").all(is_allowed) {
                return Err(self.refusal(
                    &format!("{title} has the licence '{}'", model.license),
                    "licenses",
                    allowed,
                ));
            }
        }
        if let Some(allowed) = &rules.publishers
            && let Some(publisher) = model.unlisted_publisher(allowed)
        {
            return Err(self.refusal(&format!("{title} comes from {publisher}"), "publishers", allowed));
        }
        match &rules.runtimes {
            Some(allowed) if !has(allowed, model.runtime) => Err(self.refusal(
                &format!("{title} uses the runtime '{}'", model.runtime),
                "runtimes",
                allowed,
            )),
            _ => Ok(()),
        }
    }

    /// Whether a report may leave before its worst-case time, if its task plans by size.
    #[must_use]
    pub fn allows_noisy_send_time(&self) -> bool {
        self.rules
            .as_ref()
            .is_ok_and(|rules| rules.noisy_send_time != Some(false))
    }

    /// Whether private records may be scored in this mode.
    ///
    /// # Errors
    /// `policy`, naming the rule.
    pub fn allows_mode(&self, mode: Mode) -> Result<(), CommandError> {
        if self.rules()?.trusted_mode != Some(false) || mode == Mode::Isolated {
            return Ok(());
        }
        let message = format!(
            "trusted mode is forbidden by the rule `trusted_mode = false` in {}",
            self.path
        );
        Err(CommandError::new(REFUSED, message).with(Remedy::IsolatedMode))
    }

    /// Whether models may run at this isolation level.
    ///
    /// # Errors
    /// `policy`, naming the rule.
    pub fn allows_level(&self, level: IsolationLevel) -> Result<(), CommandError> {
        if level == IsolationLevel::Full {
            return Ok(());
        }
        let Some(required) = self.rules()?.isolation.filter(|required| level < *required) else {
            return Ok(());
        };
        let message = format!(
            "the isolation level is {level}, which the rule `isolation = \"{required}\"` in {} does not allow",
            self.path
        );
        Err(CommandError::new(REFUSED, message).with(Remedy::SeeIsolation))
    }

    /// Whether joins need an approval. An unreadable policy refuses them instead.
    #[must_use]
    pub fn requires_approval(&self) -> bool {
        self.rules.as_ref().is_ok_and(|rules| rules.approval.is_some())
    }

    /// Whether a report may come from data without persons.
    pub(crate) fn allows_records(&self) -> Result<(), CommandError> {
        if self.rules()?.per_person != Some(true) {
            return Ok(());
        }
        let message = format!(
            "data without persons is forbidden by the rule `per_person = true` in {}",
            self.path
        );
        Err(CommandError::new(REFUSED, message).with(Remedy::AddPersons))
    }

    /// Whether a report is summed with enough others, from known contributors.
    fn allows_contributors(&self, task: &Task) -> Result<(), CommandError> {
        let (rules, batch) = (self.rules()?, task.min_batch);
        let finding = match rules.min_contributors {
            Some(least) if batch < least => {
                format!(
                    "a result may have only {batch} companies, which the rule `min_contributors = {least}`"
                )
            }
            _ if rules.closed_eligibility == Some(true) && task.eligibility == Eligibility::Open => {
                "anyone may contribute, which the rule `closed_eligibility = true`".to_owned()
            }
            _ => return Ok(()),
        };
        let message = format!(
            "{finding} in {} does not allow; ask the operator to change that",
            self.path
        );
        Err(CommandError::new(REFUSED, message))
    }

    /// Whether the company's own totals may be published. A campaign is refused from its first round, not only at its comparison.
    fn allows_sites(&self, extra: &Extra) -> Result<(), CommandError> {
        let rules = self.rules()?;
        if !extra.per_site || rules.allows_per_site() {
            return Ok(());
        }
        let rule = match rules.per_site {
            Some(_) => "per_site = false",
            None => "min_contributors",
        };
        let message = format!(
            "the task publishes each company's own totals (per_site), which the rule `{rule}` in {} does not allow; ask the \
             operator for a pooled task, or set `per_site = true` there",
            self.path
        );
        Err(CommandError::new(REFUSED, message))
    }

    fn refusal(&self, finding: &str, rule: &str, allowed: &[String]) -> CommandError {
        let allowed = match allowed.len() {
            0 => "nothing".to_owned(),
            count if rule == "publishers" || count > 10 => format!("{count} listed"),
            _ => allowed.join(", "),
        };
        let message = format!(
            "{finding}, which the rule `{rule}` in {} does not allow (allowed: {allowed}); choose another model, or ask whoever \
             maintains the policy",
            self.path
        );
        CommandError::new(REFUSED, message)
    }
}

/// Whether this node's policy allows a release. One that is not known yet cannot be fetched either, and is checked when it is.
pub(crate) fn release(ctx: &Context<'_>, id: &RecordId) -> Result<Result<(), CommandError>, StoreError> {
    let (policy, me) = (&ctx.shared.policy.company, ctx.identity());
    let view = catalogue::release(&ctx.view, id)?;
    Ok(view.map_or(Ok(()), |view| policy.allows(&Subject::release(&view, &me))))
}

/// Whether this node's policy allows the mode, the contributors, and every release of the task.
pub(crate) fn task(
    ctx: &Context<'_>,
    task: &Task,
    mode: Mode,
    runs_models: bool,
) -> Result<Result<(), CommandError>, StoreError> {
    let policy = &ctx.shared.policy.company;
    let mut verdict = policy.allows_mode(mode).and(policy.allows_contributors(task));
    verdict = verdict.and(policy.allows_sites(&task.statistics.extra));
    for id in &task.statistics.releases {
        verdict = verdict.and(release(ctx, id)?);
        if runs_models {
            verdict = verdict.and(isolation(ctx, id)?);
        }
    }
    Ok(verdict)
}

/// Whether this node may run a release at its isolation level.
fn isolation(ctx: &Context<'_>, id: &RecordId) -> Result<Result<(), CommandError>, StoreError> {
    let policy = &ctx.shared.policy;
    let view = catalogue::release(&ctx.view, id)?;
    let access = view.map_or(FileAccess::None, |view| FileAccess::of(&view.release.runtime));
    let admitted = policy
        .sandbox
        .admits(access)
        .map_err(|error| CommandError::new("refused", error.to_string()));
    Ok(policy.company.allows_level(policy.sandbox.level()).and(admitted))
}

#[cfg(test)]
mod tests;
