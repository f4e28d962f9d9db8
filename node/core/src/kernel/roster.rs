//! The stored roster of a private network. Each statement has its own key, so that one identity's standing is cheap to read.

use fieldmark_ledger::identity;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::membership::{Roster, Standing, Statement};
use fieldmark_protocol::{PublicKey, wire};
use prost::Message as _;

/// Statements are in `Column::Meta`, under this prefix ‖ subject ‖ issuer.
pub const PREFIX: &[u8] = b"members/statement/";
const FOUNDER: &[u8] = b"members/founder";

/// The write that marks a store as that of a private network.
#[must_use]
pub fn mark_private(founder: &PublicKey) -> Batch {
    let mut writes = Batch::new();
    writes.put(Column::Meta, FOUNDER, founder.to_vec());
    writes
}

/// The whole roster; `None` on a public network.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn load(store: &dyn Read) -> Result<Option<Roster>, StoreError> {
    load_under(store, PREFIX)
}

/// Whether an identity is a member; `None` if it was never admitted, as far as this node knows.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_member(store: &dyn Read, identity: &PublicKey) -> Result<Option<bool>, StoreError> {
    let roster = load_under(store, &[PREFIX, identity.as_bytes()].concat())?;
    Ok(roster.and_then(|roster| Some(roster.standing(identity)? != Standing::Removed)))
}

/// [`is_member`] for the identity that certified a node; `None` also without a valid certificate.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_members_node(store: &dyn Read, node: &PublicKey) -> Result<Option<bool>, StoreError> {
    if founder(store)?.is_none() {
        return Ok(None);
    }
    identity::certificate(store, node)?.map_or(Ok(None), |certified| is_member(store, &certified.identity))
}

/// `None` on a public network.
pub(crate) fn founder(store: &dyn Read) -> Result<Option<PublicKey>, StoreError> {
    let founder = store
        .get(Column::Meta, FOUNDER)?
        .map(|bytes| PublicKey::from_slice(&bytes));
    founder
        .transpose()
        .map_err(|error| StoreError::damaged(Column::Meta, FOUNDER, error))
}

/// The writes that turn one stored roster into another.
pub(crate) fn changes(before: &Roster, after: &Roster) -> Batch {
    let key = |one: &Statement| [PREFIX, one.subject.as_bytes(), one.issuer.as_bytes()].concat();
    let mut writes = Batch::new();
    for one in before.statements().filter(|one| !after.contains(one)) {
        writes.delete(Column::Meta, key(one));
    }
    for one in after.statements().filter(|one| !before.contains(one)) {
        writes.put(Column::Meta, key(one), one.to_wire().encode_to_vec());
    }
    writes
}

fn load_under(store: &dyn Read, prefix: &[u8]) -> Result<Option<Roster>, StoreError> {
    let Some(founder) = founder(store)? else {
        return Ok(None);
    };
    let mut statements = Vec::new();
    for (key, value) in store.scan_all(Column::Meta, prefix)? {
        let wire = wire::MemberStatement::decode(value.as_slice()).ok();
        let statement = wire.as_ref().and_then(Statement::from_wire);
        statements.push(
            statement.ok_or_else(|| StoreError::damaged(Column::Meta, &key, "not a membership statement"))?,
        );
    }
    Ok(Some(Roster::new(founder, statements)))
}
