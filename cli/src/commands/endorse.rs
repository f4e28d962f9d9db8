//! `endorse`: a signed word for another identity.

use fieldmark_api::identities::{Endorse as Ask, Endorsed};
use fieldmark_node::home::now_ms;
use fieldmark_protocol::task::CONTRIBUTOR_ROLE;

use crate::args::{Endorse, Global};
use crate::client::Client;
use crate::output::Output;

/// `endorse`
pub(crate) fn endorse(global: &Global, args: &Endorse, out: &Output) -> anyhow::Result<()> {
    let expires_at_ms = args.days.map_or(0, |days| now_ms() + days * 86_400_000);
    let identity = super::publishers::resolve(global, &args.identity, "invalid", out)?;
    // Records keep the name under which released nodes know the role.
    let role = if args.role == "company" {
        CONTRIBUTOR_ROLE
    } else {
        &args.role
    };
    let body = Ask {
        identity,
        role: Some(role.to_owned()),
        expires_at_ms,
        revoked: args.revoke,
    };
    let signed = Client::connect(global)?.post::<Endorsed>("endorsements", &body)?;
    out.result(&signed, || {
        let word = if args.revoke {
            "no longer endorses"
        } else {
            "endorses"
        };
        format!(
            "this identity {word} {} as {}; record {}",
            identity.fingerprint(),
            args.role,
            signed.endorsement
        )
    })
}
