//! Signs this node's profile, certificate and releases.

use fieldmark_ledger::{catalogue, identity};
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::{Kind, PublicKey, RecordId, wire};
use prost::Message;

use crate::kernel::author::{Signer, append, recorded, say};
use crate::kernel::context::{Checked, CommandResult, Context, invalid, or_refuse};
use crate::kernel::output::{CommandError, Event, Reply};
use crate::kernel::own_log;
use crate::registry::blobs;

/// What a node says of itself.
#[derive(Debug)]
pub(crate) struct Introduction {
    pub(crate) name: String,
    pub(crate) roles: Roles,
}

/// Introduces this node to the network the first time it starts.
pub(crate) fn introduce(ctx: &mut Context<'_>, introduction: &Introduction) -> Result<(), StoreError> {
    if let Some(why) = own_log::silence(ctx)? {
        ctx.event(Event::Unsigned {
            kind: Kind::Profile.name().to_owned(),
            detail: why.message,
        });
        return Ok(());
    }
    let identity = ctx.identity();
    let published = identity::profile(&ctx.view, &identity)?;
    if published.as_ref().is_none_or(|p| p.name != introduction.name) {
        let profile = wire::Profile {
            name: introduction.name.clone(),
            about: String::new(),
            domain: published.and_then(|p| p.domain).unwrap_or_default(),
        };
        say(ctx, Signer::Identity, Kind::Profile, profile.encode_to_vec())?;
    }
    let roles = if has_published(ctx)? {
        Roles(introduction.roles.0 | Roles::PROVIDER)
    } else {
        introduction.roles
    };
    let held = identity::certified_for(&ctx.view, &identity, &ctx.node_key())?;
    let current = (roles, PublicKey::new(ctx.keys().hpke_public));
    if held.is_none_or(|held| (held.certificate.roles, held.certificate.hpke_key) != current) {
        certify(ctx, roles)?;
    }
    Ok(())
}

fn certify(ctx: &mut Context<'_>, roles: Roles) -> Result<(), StoreError> {
    let hpke = PublicKey::new(ctx.keys().hpke_public);
    let certificate = NodeCertificate::new(ctx.identity(), &ctx.keys().node, hpke, roles);
    say(ctx, Signer::Identity, Kind::NodeCertificate, certificate.encode())
}

/// Whether a release of this identity lies here, so that others may want to fetch it.
fn has_published(ctx: &Context<'_>) -> Result<bool, StoreError> {
    for mine in catalogue::by_author(&ctx.view, &ctx.identity())? {
        if blobs::is_complete(&ctx.view, &mine.id)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whoever publishes provides: released nodes fetch only from nodes that are certified as providers.
fn provide(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    let held = identity::certified_for(&ctx.view, &ctx.identity(), &ctx.node_key())?;
    match held.map(|certified| certified.certificate.roles) {
        Some(roles) if !roles.has(Roles::PROVIDER) => certify(ctx, Roles(roles.0 | Roles::PROVIDER)),
        _ => Ok(()),
    }
}

/// The record of a release that `author` has already published, or a conflict if that version has different content.
///
/// # Errors
/// [`StoreError`] if the store fails.
pub fn published(store: &dyn Read, author: &PublicKey, release: &Release) -> Checked<Option<RecordId>> {
    let mine = catalogue::by_author(store, author)?;
    let same =
        |r: &&catalogue::ReleaseView| r.release.name == release.name && r.release.version == release.version;
    // Earlier versions did not copy the card's languages into the record, gave some manifests another mark, and left
    // the manifest and the sample of a restricted release public.
    let differs = |before: &Release| {
        let languages = before.languages.clone();
        let mut restriction = release.restriction.clone();
        if let Some((new, old)) = restriction.as_mut().zip(before.restriction.as_ref()) {
            (new.sample, new.has_restricted_manifest) = (old.sample.clone(), old.has_restricted_manifest);
        }
        *before
            != Release {
                languages,
                restriction,
                mark: before.mark,
                ..release.clone()
            }
    };
    Ok(match mine.iter().find(same) {
        Some(before) if differs(&before.release) => Err(CommandError::new(
            "conflict",
            format!(
                "{}@{} is already published with different {} (release {}); releases are immutable, so raise the \
                 version in fieldmark.toml",
                release.name,
                release.version,
                match before.release.artifacts == release.artifacts
                    && before.release.restriction != release.restriction
                {
                    true => "access or mirrors",
                    false => "content",
                },
                before.id.short()
            ),
        )),
        before => Ok(before.map(|before| before.id)),
    })
}

/// Publishes a release; its artifacts are in the blob store already.
pub(crate) fn publish(ctx: &mut Context<'_>, release: &Release) -> CommandResult {
    or_refuse!(release.check().map_err(invalid));
    if let Some(before) = or_refuse!(published(&ctx.view, &ctx.identity(), release)?) {
        provide(ctx)?;
        return Ok(Ok(Reply::Recorded(vec![before])));
    }
    let signed = append(ctx, Signer::Identity, release.kind(), release.encode())?;
    if let Ok(id) = signed {
        blobs::mark_complete(ctx, id);
        provide(ctx)?;
    }
    Ok(recorded(signed))
}
