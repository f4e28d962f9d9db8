//! What a data directory keeps of single-use invites, and of a private network.
//!
//! ```text
//! config.toml   founder = "…". Released versions refuse the key, so none of them serves the directory publicly
//! network.key   the secret that opens the membership handshake, mode 0600
//! invites/      a file for each received invite. It is signed over to this identity, and useless to any other
//! ```

use std::path::Path;

use fieldmark_protocol::invite::{Invite, InviteeRole, PrivateNetwork};
use fieldmark_protocol::membership::Claim;
use fieldmark_protocol::{PublicKey, RecordId, SecretKey, wire};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{CONFIG, Home, HomeError, Role, files, now_ms};

pub(super) const NETWORK_KEY: &str = "network.key";
const INVITES: &str = "invites";

/// A single-use invite that `join` has stored. The node redeems it, and notes its progress here.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedInvite {
    /// The public key of its secret.
    pub id: PublicKey,
    /// A record and the name of the series that this node is asked to report to.
    pub series: Option<(RecordId, String)>,
    /// The inviter's response, with the reason for a rejection.
    pub redemption: Option<Result<(), String>>,
    /// What the node lacks to join the series.
    pub waiting_for: Option<String>,
    pub(crate) expires_at_ms: u64,
    pub(crate) admits: bool,
    is_for_members: bool,
    received_at_ms: u64,
    claim: String,
}

impl ReceivedInvite {
    /// The invites of a data directory, newest first. An unreadable one is skipped; joining with it again replaces it.
    #[must_use]
    pub fn all(dir: &Path) -> Vec<Self> {
        let entries = std::fs::read_dir(dir.join(INVITES))
            .into_iter()
            .flatten()
            .flatten();
        let mut all: Vec<Self> = entries
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|ending| ending == "json"))
            .filter_map(|path| serde_json::from_str(&files::read_text(&path).ok()?).ok())
            .collect();
        all.sort_by_key(|one| std::cmp::Reverse(one.received_at_ms));
        all
    }

    /// Its claim, while that has no response.
    pub(crate) fn claim(&self) -> Option<Claim> {
        let bytes = hex::decode(&self.claim)
            .ok()
            .filter(|_| self.redemption.is_none())?;
        Claim::from_wire(wire::InviteClaim::decode(bytes.as_slice()).ok()?)
    }

    pub(crate) fn save(&self, dir: &Path) -> Result<(), HomeError> {
        let dir = dir.join(INVITES);
        std::fs::create_dir_all(&dir).map_err(HomeError::io("create", &dir))?;
        let json = serde_json::to_vec(self).unwrap_or_default();
        files::replace(&dir.join(format!("{}.json", self.id)), &json)
    }
}

impl Home {
    /// The key of this private network; `None` on a public one.
    ///
    /// # Errors
    /// [`HomeError::Damaged`], [`HomeError::Mode`] and [`HomeError::Io`].
    pub fn network_key(&self) -> Result<Option<Zeroizing<[u8; 32]>>, HomeError> {
        self.config
            .founder
            .map(|_| files::read_secret(&self.path.join(NETWORK_KEY)))
            .transpose()
    }

    /// Whether the directory is on the network with this founder, or can still move to it because its node never ran.
    #[must_use]
    pub fn accepts(&self, founder: Option<PublicKey>) -> bool {
        let is_unused = !self.config.is_private() && !self.blobs_dir().exists();
        is_unused || self.config.founder == founder
    }

    /// Stores the ticket of an invite that the directory [accepts](Self::accepts), for its node to redeem.
    ///
    /// # Errors
    /// [`HomeError::Invalid`] if the ticket has another network key; [`HomeError::Damaged`] and [`HomeError::Io`].
    pub fn keep_ticket(&mut self, invite: &Invite) -> Result<(), HomeError> {
        let Some(ticket) = &invite.ticket else {
            return Ok(());
        };
        if let Some(network) = &ticket.network {
            self.enter(network)?;
        }
        let claim = Claim::sign(
            &SecretKey::from_seed(&ticket.secret),
            ticket.node,
            self.identity.public(),
        );
        let offer = invite.offer.clone().unwrap_or_default();
        let series = invite
            .challenge
            .as_ref()
            .filter(|_| offer.role() == InviteeRole::Company);
        let received = ReceivedInvite {
            id: claim.invite,
            series: series.map(|to| (to.id, to.name.clone())),
            redemption: None,
            waiting_for: series.map(|_| "the node to read the invite".to_owned()),
            expires_at_ms: ticket.expires_at_ms,
            admits: offer.admits,
            is_for_members: offer.is_for_members,
            received_at_ms: now_ms(),
            claim: hex::encode(claim.to_wire().encode_to_vec()),
        };
        received.save(&self.path)
    }

    fn enter(&mut self, network: &PrivateNetwork) -> Result<(), HomeError> {
        if self
            .network_key()
            .is_ok_and(|key| key.is_some_and(|key| *key != network.key))
        {
            let detail = "the invite is for a different private network with the same name".to_owned();
            return Err(HomeError::Invalid {
                path: self.path.clone(),
                detail,
            });
        }
        write_network_key(&self.path, &network.key)?;
        if self.config.founder.replace(network.founder).is_none() {
            let path = self.path.join(CONFIG);
            let text = format!("founder = \"{}\"\n{}", network.founder, files::read_text(&path)?);
            files::replace(&path, text.as_bytes())?;
        }
        Ok(())
    }

    /// The claim that the membership handshake presents.
    pub(crate) fn claim(&self) -> Option<Claim> {
        let all = ReceivedInvite::all(&self.path);
        all.iter()
            .filter(|one| !one.is_for_members)
            .find_map(ReceivedInvite::claim)
    }

    /// Adds a role to `config.toml`, for the node's next start. Returns whether it was missing.
    ///
    /// # Errors
    /// [`HomeError::Damaged`] and [`HomeError::Io`].
    pub fn add_role(&mut self, role: Role) -> Result<bool, HomeError> {
        if self.config.roles.contains(&role) {
            return Ok(false);
        }
        let path = self.path.join(CONFIG);
        let parsed = files::read_text(&path)?.parse::<toml_edit::DocumentMut>();
        let mut config = parsed.map_err(|error| HomeError::damaged(&path, error.to_string()))?;
        self.config.roles.push(role);
        let roles = toml_edit::Array::from_iter(self.config.roles.iter().map(|role| role.name()));
        config.insert("roles", toml_edit::value(roles));
        files::replace(&path, config.to_string().as_bytes()).map(|()| true)
    }
}

pub(super) fn write_network_key(dir: &Path, key: &[u8; 32]) -> Result<(), HomeError> {
    files::replace(
        &dir.join(NETWORK_KEY),
        Zeroizing::new(hex::encode(key)).as_bytes(),
    )
}
