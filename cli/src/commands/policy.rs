//! `policy`: shows the company policy, and checks models against it.

use std::path::Path;

use fieldmark_api::releases::ReleaseDetail;
use fieldmark_node::home::{Home, read_policy};
use fieldmark_node_core::kernel::company_policy::{CompanyPolicy, POLICY_FILE, Rules, Subject};
use fieldmark_package::Package;
use fieldmark_pipeline::is_path;
use fieldmark_protocol::card;
use serde_json::json;

use super::releases;
use crate::args::Global;
use crate::args::policy::Policy;
use crate::client::{Client, data_dir, encoded};
use crate::output::Output;
use crate::text;

/// The policy of the selected data directory. Local packages also run where there is none.
pub(super) fn current(global: &Global) -> CompanyPolicy {
    data_dir(global).map(|dir| read_policy(&dir)).unwrap_or_default()
}

/// Checks a local package, whose files are hashed only if there are rules.
pub(super) fn check_package(global: &Global, folder: &Path) -> anyhow::Result<()> {
    let policy = current(global);
    if *policy.rules()? != Rules::default() {
        policy.allows(&Subject::package(&releases::hashed(&Package::read(folder)?)?))?;
    }
    Ok(())
}

/// `policy`
pub(crate) fn policy(global: &Global, args: &Policy, out: &Output) -> anyhow::Result<()> {
    let dir = data_dir(global)?;
    let (policy, path) = (read_policy(&dir), dir.join(POLICY_FILE));
    let rules = policy.rules()?;
    if let Some(model) = &args.model {
        if is_path(model) {
            let release = releases::hashed(&Package::read(model.as_ref())?)?;
            policy.allows(&Subject::package(&release))?;
        } else {
            let path = format!("releases/{}?newest=true", encoded(model));
            let release = Client::connect(global)?.get::<ReleaseDetail>(&path)?;
            policy.allows(&Subject::row(&release.row, &Home::open(&dir)?.identity.public()))?;
        }
        return out.result(&json!({ "model": model, "allowed": true }), || {
            format!("the policy allows {}", text::plain(model))
        });
    }
    let exists = path.exists();
    if !exists {
        out.note(
            "there is no policy file, so everything is allowed; `fieldmark policy --help` has an example",
        );
    }
    for name in rules.licenses.iter().flatten() {
        if !name.eq_ignore_ascii_case("open") && !card::is_open_license(name) {
            out.note(&format!(
                "'{}' is not a standard open licence, so it allows only models whose cards use exactly that name",
                text::plain(name)
            ));
        }
    }
    let listed = |entries: &Option<Vec<String>>| match entries.as_deref() {
        None => "any".to_owned(),
        Some([]) => "none".to_owned(),
        Some(entries) => text::plain(&entries.join(", ")),
    };
    let permitted = |is_allowed: bool| if is_allowed { "permitted" } else { "forbidden" }.to_owned();
    out.result(&json!({ "path": path, "exists": exists, "rules": rules }), || {
        text::fields(&[
            ("file", path.display().to_string()),
            ("licenses", listed(&rules.licenses)),
            ("publishers", listed(&rules.publishers)),
            ("runtimes", listed(&rules.runtimes)),
            ("trusted_mode", permitted(rules.trusted_mode != Some(false))),
            ("noisy_send_time", permitted(rules.noisy_send_time != Some(false))),
            (
                "min_contributors",
                rules.min_contributors.unwrap_or(1).to_string(),
            ),
            ("per_site", permitted(rules.allows_per_site())),
            (
                "closed_eligibility",
                rules.closed_eligibility.unwrap_or(false).to_string(),
            ),
            (
                "approval",
                rules.approval.map_or("not required", |_| "required").to_owned(),
            ),
            ("per_person", rules.per_person.unwrap_or(false).to_string()),
            (
                "isolation",
                rules
                    .isolation
                    .map_or_else(|| "any".to_owned(), |level| format!("at least {level}")),
            ),
        ])
    })
}
