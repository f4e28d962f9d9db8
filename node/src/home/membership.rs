//! What a data directory has on a private network.
//!
//! ```text
//! config.toml   founder = "…". Released versions refuse the key, so none of them serves the directory publicly
//! network.key   the secret that opens the membership handshake, mode 0600
//! invite.claim  an invite that is not redeemed yet. It is signed over to this identity, and useless to any other
//! ```

use std::path::Path;

use fieldmark_protocol::invite::Ticket;
use fieldmark_protocol::membership::Claim;
use fieldmark_protocol::{SecretKey, wire};
use prost::Message as _;
use zeroize::Zeroizing;

use super::{CONFIG, Home, HomeError, files};

pub(super) const NETWORK_KEY: &str = "network.key";
const CLAIM: &str = "invite.claim";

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

    /// Whether the directory is on the network of an invite with this ticket, or can still move to it because its node never ran.
    #[must_use]
    pub fn accepts(&self, ticket: Option<&Ticket>) -> bool {
        let is_unused = !self.config.is_private() && !self.blobs_dir().exists();
        is_unused || self.config.founder == ticket.map(|ticket| ticket.founder)
    }

    /// Stores a ticket that the directory [accepts](Self::accepts), for its node to redeem.
    ///
    /// # Errors
    /// [`HomeError::Invalid`] if the ticket has another network key; [`HomeError::Damaged`] and [`HomeError::Io`].
    pub fn keep_ticket(&mut self, ticket: &Ticket) -> Result<(), HomeError> {
        if self
            .network_key()
            .is_ok_and(|key| key.is_some_and(|key| *key != ticket.network_key))
        {
            let detail = "the invite is for a different private network with the same name".to_owned();
            return Err(HomeError::Invalid {
                path: self.path.clone(),
                detail,
            });
        }
        write_network_key(&self.path, &ticket.network_key)?;
        let claim = Claim::sign(
            &SecretKey::from_seed(&ticket.secret),
            ticket.node,
            self.identity.public(),
        );
        files::replace(
            &self.path.join(CLAIM),
            hex::encode(claim.to_wire().encode_to_vec()).as_bytes(),
        )?;
        if self.config.founder.replace(ticket.founder).is_none() {
            let path = self.path.join(CONFIG);
            let text = format!("founder = \"{}\"\n{}", ticket.founder, files::read_text(&path)?);
            files::replace(&path, text.as_bytes())?;
        }
        Ok(())
    }

    /// The invite that waits to be redeemed.
    pub(crate) fn claim(&self) -> Option<Claim> {
        let bytes = hex::decode(files::read_text(&self.path.join(CLAIM)).ok()?).ok()?;
        Claim::from_wire(wire::InviteClaim::decode(bytes.as_slice()).ok()?)
    }

    /// Deletes a claim, unless another has replaced it.
    pub(crate) fn forget_claim(&self, claim: &Claim) {
        if self.claim().as_ref() == Some(claim) {
            // Redeeming it again would change nothing.
            let _ = std::fs::remove_file(self.path.join(CLAIM));
        }
    }
}

pub(super) fn write_network_key(dir: &Path, key: &[u8; 32]) -> Result<(), HomeError> {
    files::replace(
        &dir.join(NETWORK_KEY),
        Zeroizing::new(hex::encode(key)).as_bytes(),
    )
}
