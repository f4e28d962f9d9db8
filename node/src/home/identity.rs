//! Backups of an identity: one file, sealed with a passphrase, from which another machine makes a data folder.
//!
//! ```toml
//! format = 3
//! identity = "…"                     # public: people see whose file it is
//! memory_kib = 65536                 # how the passphrase becomes a key: Argon2id, the second choice of RFC 9106
//! passes = 3
//! lanes = 4
//! salt = "…"                         # 32 digits, taken as text
//! nonce = "…"
//! sealed = "…"                       # XChaCha20-Poly1305 over a TOML document (`Inside`), bound to all of the above
//! #state …                           # budgets, consents, the audit log, access statements and settings (`state.rs`)
//! ```
//!
//! In it is what cannot be made again or is a nuisance to look up: the identity's key, name, network, roles, trust policy
//! and addresses to join through. A node key is made anew and certified by the identity. A restored node sends no report until
//! what was spent after the backup is accounted for ([`restore`]).

mod state;

use std::io::{self, BufRead, Cursor, Read as _};
use std::path::{Path, PathBuf};

use argon2::{Algorithm, Argon2, Params, Version};
use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use fieldmark_api::identities::Spent;
use fieldmark_ledger_rocks::{OpenError, RocksStore};
use fieldmark_node_core::kernel::audit::{self, Action, Cause, Entry};
use fieldmark_node_core::kernel::company_policy::POLICY_FILE;
use fieldmark_node_core::kernel::own_log;
use fieldmark_node_core::series::restore;
use fieldmark_protocol::machine::{Batch, Store as _, StoreError};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, SecretKey};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize as _, Zeroizing};

use super::audit::now_ms;
use super::config::Config;
use super::{
    CONFIG, HPKE, Home, HomeError, IDENTITY, MarkFile, NODE, Role, SECRET, TOKEN, TRUST, check_trust, files,
    make_folder, settings, trust_text,
};

pub use state::StateKey;

/// The newest format. A backup has the lowest one that no earlier version would restore wrongly: 2 adds private networks, and 3 the
/// settings and the state of a format 2 directory.
const FORMAT: u32 = 3;
const LAST_BACKUP: &str = "last-backup";
/// Most memory that a file may ask for, in KiB: 1 GiB.
const MEMORY_KIB_MAX: u32 = 1 << 20;
/// Most passes over it.
const PASSES_MAX: u32 = 64;
/// Most addresses that a restored folder joins through.
const JOIN_MAX: usize = 32;
/// Most bytes of a backup before its state.
const BACKUP_BYTES_MAX: usize = 256 * 1024;
/// Fewest characters of a passphrase.
pub const PASSPHRASE_CHARS_MIN: usize = 8;

/// A backup that is not made or cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// Not a backup, or a damaged one.
    #[error("not a valid identity backup: {0}")]
    Malformed(String),
    /// Written by a newer version of this program.
    #[error("the backup has format {found}, but this version supports up to {FORMAT}; update fieldmark")]
    Newer { found: u32 },
    /// Another passphrase, or bytes that were changed.
    #[error("wrong passphrase, or the backup was modified")]
    Passphrase,
    /// The passphrase is too short.
    #[error("the passphrase must have at least {PASSPHRASE_CHARS_MIN} characters")]
    Short,
    /// The operating system gave no randomness.
    #[error("cannot get random bytes from the operating system: {0}")]
    Entropy(String),
    /// The part after the identity is incomplete or was changed.
    #[error(
        "the budgets, audit log and grants in the backup are truncated or damaged; use another copy, or add --identity-only to \
         restore without them"
    )]
    State,
    /// The file cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Why a data directory was not restored, or its store not opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    #[error(transparent)]
    Home(#[from] HomeError),
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// Its ledger cannot be opened.
    #[error(transparent)]
    Ledger(#[from] OpenError),
    /// Its ledger cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The files of a running node's store are behind its mark.
    #[error("files in {} were deleted or replaced while the node was running; stop the node normally, and start it again", dir.display())]
    Incomplete { dir: PathBuf },
}

/// A restored data directory, and what its backup contained.
#[derive(Debug)]
pub struct Restored {
    /// The new directory.
    pub home: Home,
    /// Whether budgets and consents were restored.
    pub has_budgets: bool,
    /// Whether `config.toml` and `network.toml` were restored.
    pub has_settings: bool,
}

/// What a backup holds.
#[derive(Debug, Clone)]
pub struct Backup {
    /// The long-lived key.
    pub identity: SecretKey,
    /// Name that others see.
    pub name: String,
    pub network: String,
    /// The founder and the key of that network, if it is private.
    pub private: Option<(PublicKey, Zeroizing<[u8; 32]>)>,
    /// What its node did for others.
    pub roles: Vec<Role>,
    /// Whom it trusts as aggregators.
    pub trust: TrustPolicy,
    /// Addresses to join through, the best last.
    pub join: Vec<String>,
    /// Records that the identity had signed in its own log, as far as the node knew.
    pub records: u64,
    /// What its data sources had spent.
    pub spent: Vec<Spent>,
    /// The key of the state that follows in the file; `None` in backups of earlier versions.
    pub state: Option<StateKey>,
}

/// The file.
#[derive(Debug, Serialize, Deserialize)]
struct Sealed {
    format: u32,
    identity: PublicKey,
    memory_kib: u32,
    passes: u32,
    lanes: u32,
    salt: String,
    nonce: String,
    sealed: String,
}

/// The sealed document. Keys of later versions are skipped.
#[derive(Serialize, Deserialize)]
struct Inside {
    seed: String,
    name: String,
    network: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    private: Option<(PublicKey, [u8; 32])>,
    roles: Vec<Role>,
    #[serde(default)]
    aggregators: Vec<PublicKey>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    authors: Vec<PublicKey>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    models_by: Vec<PublicKey>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    endorsers: Vec<PublicKey>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    vetted_only: bool,
    #[serde(default)]
    join: Vec<String>,
    #[serde(default)]
    records: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    state_key: Option<String>,
    #[serde(default)]
    spent: Vec<Spent>,
}

impl Backup {
    /// The text of a backup file.
    ///
    /// # Errors
    /// [`BackupError::Short`] and [`BackupError::Entropy`].
    pub fn seal(&self, passphrase: &str) -> Result<String, BackupError> {
        let (mut salt, mut nonce) = ([0; 16], [0; 24]);
        for bytes in [salt.as_mut_slice(), nonce.as_mut_slice()] {
            getrandom::fill(bytes).map_err(|e| BackupError::Entropy(e.to_string()))?;
        }
        self.seal_with(passphrase, salt, nonce)
    }

    fn seal_with(&self, passphrase: &str, salt: [u8; 16], nonce: [u8; 24]) -> Result<String, BackupError> {
        if passphrase.chars().count() < PASSPHRASE_CHARS_MIN {
            return Err(BackupError::Short);
        }
        let mut file = Sealed {
            format: match (&self.state, &self.private) {
                (Some(_), _) => FORMAT,
                (None, Some(_)) => 2,
                (None, None) => 1,
            },
            identity: self.identity.public(),
            memory_kib: 1 << 16,
            passes: 3,
            lanes: 4,
            salt: hex::encode(salt),
            nonce: hex::encode(nonce),
            sealed: String::new(),
        };
        let inside = self.inside()?;
        let payload = Payload {
            msg: inside.as_bytes(),
            aad: &file.bound(),
        };
        let sealed = file.cipher(passphrase)?.encrypt(&XNonce::from(nonce), payload);
        file.sealed = hex::encode(sealed.map_err(|_| BackupError::Malformed("it is too long".to_owned()))?);
        let text = toml::to_string(&file).map_err(|e| BackupError::Malformed(e.to_string()))?;
        Ok(format!(
            "# Backup of a Fieldmark identity. `fieldmark restore` creates a data directory from it.\n{text}"
        ))
    }

    /// Splits a backup file into the text for [`Backup::open`] and the state for [`Home::restore`].
    ///
    /// # Errors
    /// [`BackupError::Io`], and [`BackupError::Malformed`] if it is not text.
    pub fn split(mut file: impl BufRead) -> Result<(String, impl BufRead), BackupError> {
        let (mut text, mut line) = (Vec::new(), Vec::new());
        // `open` rejects a text that is too long.
        while text.len() <= BACKUP_BYTES_MAX {
            (&mut file)
                .take(BACKUP_BYTES_MAX as u64)
                .read_until(b'\n', &mut line)?;
            if line.is_empty() || line.starts_with(state::MARKER.as_bytes()) {
                break;
            }
            text.append(&mut line);
        }
        let text =
            String::from_utf8(text).map_err(|_| BackupError::Malformed("it is not text".to_owned()))?;
        Ok((text, Cursor::new(line).chain(file)))
    }

    /// Opens the text of a backup file.
    ///
    /// # Errors
    /// [`BackupError`] naming what is wrong.
    pub fn open(text: &str, passphrase: &str) -> Result<Self, BackupError> {
        let malformed = |e: toml::de::Error| BackupError::Malformed(e.message().to_owned());
        if text.len() > BACKUP_BYTES_MAX {
            return Err(BackupError::Malformed("it is too long".to_owned()));
        }
        let table: toml::Table = toml::from_str(text).map_err(malformed)?;
        let format = table.get("format").and_then(toml::Value::as_integer);
        if let Some(found) = format.and_then(|format| u32::try_from(format).ok())
            && found > FORMAT
        {
            return Err(BackupError::Newer { found });
        }
        let file: Sealed = toml::from_str(text).map_err(malformed)?;
        let not_hex = |_| BackupError::Malformed("the encrypted data is not valid hexadecimal".to_owned());
        let mut nonce = [0; 24];
        hex::decode_to_slice(&file.nonce, &mut nonce).map_err(not_hex)?;
        let sealed = hex::decode(&file.sealed).map_err(not_hex)?;
        let payload = Payload {
            msg: &sealed,
            aad: &file.bound(),
        };
        let opened = file.cipher(passphrase)?.decrypt(&XNonce::from(nonce), payload);
        let opened = Zeroizing::new(opened.map_err(|_| BackupError::Passphrase)?);
        let inside = std::str::from_utf8(&opened).map_err(|e| BackupError::Malformed(e.to_string()))?;
        Self::from_inside(toml::from_str(inside).map_err(malformed)?)
    }

    fn inside(&self) -> Result<Zeroizing<String>, BackupError> {
        let mut inside = Inside {
            seed: hex::encode(*self.identity.seed()),
            name: self.name.clone(),
            network: self.network.clone(),
            private: self.private.as_ref().map(|(founder, key)| (*founder, **key)),
            roles: self.roles.clone(),
            aggregators: self.trust.aggregators.iter().copied().collect(),
            authors: self.trust.authors.iter().copied().collect(),
            models_by: self.trust.models_by.iter().copied().collect(),
            endorsers: self.trust.endorsers.iter().copied().collect(),
            vetted_only: self.trust.vetted_only,
            join: self.join.clone(),
            records: self.records,
            state_key: self.state.as_ref().map(|key| hex::encode(*key.0)),
            spent: self.spent.clone(),
        };
        let text = toml::to_string(&inside);
        inside.seed.zeroize();
        inside.state_key.zeroize();
        text.map(Zeroizing::new)
            .map_err(|e| BackupError::Malformed(e.to_string()))
    }

    fn from_inside(mut inside: Inside) -> Result<Self, BackupError> {
        let secret = |digits: &mut String| {
            let mut key = Zeroizing::new([0; 32]);
            let read = hex::decode_to_slice(digits.as_bytes(), key.as_mut_slice());
            digits.zeroize();
            read.map(|()| key)
                .map_err(|_| BackupError::Malformed("it contains no valid key".to_owned()))
        };
        let (seed, state) = (secret(&mut inside.seed), inside.state_key.as_mut().map(secret));
        Ok(Self {
            identity: SecretKey::from_seed(&*seed?),
            state: state.transpose()?.map(StateKey),
            name: inside.name,
            network: inside.network,
            private: inside
                .private
                .map(|(founder, key)| (founder, Zeroizing::new(key))),
            roles: inside.roles,
            trust: TrustPolicy {
                aggregators: inside.aggregators.into_iter().collect(),
                authors: inside.authors.into_iter().collect(),
                models_by: inside.models_by.into_iter().collect(),
                endorsers: inside.endorsers.into_iter().collect(),
                vetted_only: inside.vetted_only,
                ..TrustPolicy::default()
            },
            join: inside.join,
            records: inside.records,
            spent: inside.spent,
        })
    }
}

impl Sealed {
    /// What the sealed document is bound to: everything beside it.
    fn bound(&self) -> Vec<u8> {
        let text = format!(
            "fieldmark/v1/backup\0{} {} {} {} {} {} {}",
            self.format, self.identity, self.memory_kib, self.passes, self.lanes, self.salt, self.nonce
        );
        text.into_bytes()
    }

    fn cipher(&self, passphrase: &str) -> Result<XChaCha20Poly1305, BackupError> {
        let costs = "its key derivation parameters exceed the memory or time limit";
        if self.memory_kib > MEMORY_KIB_MAX || self.passes > PASSES_MAX {
            return Err(BackupError::Malformed(costs.to_owned()));
        }
        let params = Params::new(self.memory_kib, self.passes, self.lanes, Some(32));
        let params = params.map_err(|e| BackupError::Malformed(e.to_string()))?;
        let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        let mut key = Zeroizing::new([0; 32]);
        argon2
            .hash_password_into(passphrase.as_bytes(), self.salt.as_bytes(), key.as_mut_slice())
            .map_err(|e| BackupError::Malformed(e.to_string()))?;
        Ok(XChaCha20Poly1305::new(&(*key).into()))
    }
}

impl Home {
    /// Makes a new data folder for the identity in a backup, with a node key of its own. Its node signs nothing before it
    /// has learned from others what the identity signed ([`own_log`]). `state` is the rest of the file, and `user` is named in
    /// the audit log.
    ///
    /// # Errors
    /// As [`Home::create`], and [`RestoreError::Backup`], [`RestoreError::Ledger`] and [`RestoreError::Store`].
    pub fn restore(
        dir: &Path,
        backup: &Backup,
        state: &mut dyn BufRead,
        user: &str,
    ) -> Result<Restored, RestoreError> {
        if files::is_there(&dir.join(CONFIG))? {
            return Err(HomeError::Exists { path: dir.to_owned() }.into());
        }
        let mut config = Config::new(backup.name.clone(), backup.network.clone(), backup.roles.clone());
        config.check(&dir.join(CONFIG))?;
        check_trust(&backup.trust, &dir.join(TRUST))?;
        make_folder(dir)?;
        let ledger = dir.join("ledger");
        let carried = restore_ledger(&ledger, backup, state, user).inspect_err(|_| {
            // An empty directory lets the user try again. If this fails, the next attempt reports it.
            let _ = std::fs::remove_dir_all(&ledger);
        })?;
        MarkFile::open(dir)?;
        if let Some(network) = carried.network {
            files::replace(&dir.join(super::network::SETTINGS), &network)?;
        }
        if let Some(approvers) = carried.approvers {
            files::replace(&dir.join(super::approvers::APPROVERS), &approvers)?;
        }
        if let Some(defaults) = carried.defaults {
            files::replace(&dir.join(super::defaults::DEFAULTS), &defaults)?;
        }
        if let Some(policy) = carried.policy {
            files::replace(&dir.join(POLICY_FILE), &policy)?;
        }
        let seed = Zeroizing::new(format!("{}\n", hex::encode(*backup.identity.seed())));
        files::replace(&dir.join(IDENTITY), seed.as_bytes())?;
        for secret in [NODE, HPKE, SECRET, TOKEN] {
            files::create_secret(&dir.join(secret))?;
        }
        if let Some(secret) = carried.secret {
            let digits = Zeroizing::new(format!("{}\n", hex::encode(*secret)));
            files::replace(&dir.join(SECRET), digits.as_bytes())?;
        }
        if let Some((founder, key)) = &backup.private {
            super::membership::write_network_key(dir, key)?;
            config.founder = Some(*founder);
        }
        let trust = carried
            .trust
            .unwrap_or_else(|| trust_text(&backup.trust).into_bytes());
        files::replace(&dir.join(TRUST), &trust)?;
        let has_settings = carried.config.is_some();
        let text = carried.config.unwrap_or_else(|| config.to_toml().into_bytes());
        files::replace(&dir.join(CONFIG), &text)?;
        settings::raise_format(dir);
        let home = Self::open(dir)?;
        if let Some(made_at_ms) = carried.made_at_ms {
            home.record_backup(made_at_ms)?;
        }
        if let Some(port) = carried.api_port {
            home.keep_api_port(port);
        }
        let more = backup.join.len().saturating_sub(JOIN_MAX);
        home.join_through(backup.join.get(more..).unwrap_or_default())?;
        Ok(Restored {
            home,
            has_budgets: carried.made_at_ms.is_some(),
            has_settings,
        })
    }

    /// When the latest backup of this directory, or the backup that it was restored from, was made.
    #[must_use]
    pub fn last_backup_ms(&self) -> Option<u64> {
        let text = files::read_text(&self.path.join(LAST_BACKUP)).ok()?;
        text.strip_suffix('\n')?.parse().ok()
    }

    /// Records the time of a complete backup.
    ///
    /// # Errors
    /// [`HomeError::Io`].
    pub fn record_backup(&self, made_at_ms: u64) -> Result<(), HomeError> {
        files::replace(&self.path.join(LAST_BACKUP), format!("{made_at_ms}\n").as_bytes())
    }

    /// Marks the directory as an older copy. Its node syncs its own records before it signs, unless `nothing_missing` is set. In
    /// both cases it sends no report until it is reconciled.
    ///
    /// # Errors
    /// [`RestoreError::Ledger`], also while the node runs, and [`RestoreError::Store`].
    pub fn put_back(&self, nothing_missing: bool, user: &str) -> Result<(), RestoreError> {
        let identity = self.identity.public();
        self.update_ledger(|store| {
            let awaited = own_log::awaited(&*store)?;
            if awaited.is_some() && restore::reconciled(&*store)?.is_ok() {
                // Earlier versions recorded no gap for a lost store.
                let writes = restore::mark(&*store, 0, now_ms())?;
                store.commit(&writes)?;
            }
            let mut writes = if nothing_missing && awaited.is_some() {
                // The gap is open, and the node has sent nothing since.
                Batch::new()
            } else {
                let records = own_log::length(&*store, &identity)?.max(awaited.unwrap_or(0));
                restore::rolled_back(&*store, &identity, records, now_ms())?
            };
            let what = if nothing_missing {
                own_log::nothing_missing(&mut writes);
                "resumed signing without syncing earlier records from peers"
            } else {
                "restored a copy of the data directory; entries written after the copy was made are missing"
            };
            store.commit(&writes)?;
            Ok(log_restore(store, &identity, what, user)?)
        })
    }
}

/// Creates the ledger of a restored directory, and returns the rest of the backup's state.
fn restore_ledger(
    dir: &Path,
    backup: &Backup,
    state: &mut dyn BufRead,
    user: &str,
) -> Result<state::Files, RestoreError> {
    let mut store = RocksStore::open(dir)?;
    mark(&mut store, backup.records)?;
    let (carried, what) = match &backup.state {
        Some(key) => (
            key.read(state, &mut store)?,
            "restored a backup, with a new node key; entries written after the backup was made are missing",
        ),
        None => (
            state::Files::default(),
            "restored only the identity from a backup, with a new node key",
        ),
    };
    log_restore(&mut store, &backup.identity.public(), what, user)?;
    // Without budgets, all earlier spending is unknown.
    store.commit(&restore::mark(&store, carried.made_at_ms.unwrap_or(0), now_ms())?)?;
    store.flush()?;
    Ok(carried)
}

fn log_restore(
    store: &mut RocksStore,
    identity: &PublicKey,
    what: &str,
    user: &str,
) -> Result<(), StoreError> {
    let entry = Entry::new(Action::Restore, what.to_owned()).cause(Cause::User(Some(user.to_owned())));
    let writes = audit::append(store, now_ms(), identity, entry)?;
    store.commit(&writes)
}

fn mark(store: &mut RocksStore, records: u64) -> Result<(), StoreError> {
    let mut writes = Batch::new();
    own_log::put_back(&mut writes, records);
    store.commit(&writes)
}

#[cfg(test)]
mod tests;
