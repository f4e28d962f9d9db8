//! The second part of a backup: budgets with their key, consents, the audit log, access statements and the settings files, encrypted as a stream, so that
//! memory does not grow with them.
//!
//! Each line is `#state ` and the Base64 of one chunk. A chunk is a sequence
//! of keys and values, each after its length (4 bytes, big endian), under XChaCha20-Poly1305 with the chunk's number as the
//! nonce. The key is random and is stored in the first part. An empty chunk ends the stream, so truncation is detected.

use std::io::{BufRead, Read as _, Write};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chacha20poly1305::aead::{Aead as _, KeyInit as _};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use fieldmark_node_core::kernel::{audit, roster};
use fieldmark_node_core::privacy::{label_checks, persons};
use fieldmark_node_core::replication::admission;
use fieldmark_node_core::replication::membership::invites;
use fieldmark_node_core::series::{approval, consent, contributor, restore};
use fieldmark_node_core::served::entry;
use fieldmark_protocol::machine::{Batch, Column, Read, Store};
use zeroize::Zeroizing;

use super::{BackupError, Home, RestoreError};
use crate::home::{self, files, network};

/// Start of each line.
pub(super) const MARKER: &str = "#state ";
/// The keys that are carried. Other keys under `access/` are caches of one node. In the stream, a key outside `Column::Meta` follows
/// the name of its column and a colon; earlier versions skip what they do not know.
const CARRIED: [(Column, &[u8]); 15] = [
    (Column::Meta, admission::VERIFIED_PREFIX),
    (Column::Meta, approval::PREFIX),
    (Column::Meta, roster::PREFIX),
    (Column::Meta, invites::USED_PREFIX),
    (Column::Meta, audit::PREFIX),
    (Column::Meta, b"access/case/"),
    (Column::Meta, consent::PREFIX),
    (Column::Meta, persons::PREFIX),
    (Column::Meta, label_checks::PREFIX),
    (Column::Meta, b"narrow/"),
    (Column::Meta, restore::KEY),
    (Column::Budgets, b""),
    (Column::Datasets, b""),
    (Column::Contributions, &[contributor::STATE]),
    (Column::Served, &[entry::MARK]),
];
/// The keys of [`Files`] in the stream.
const CONFIG: &[u8] = b"config.toml";
const NETWORK: &[u8] = b"network.toml";
const POLICY: &[u8] = b"policy.toml";
const APPROVERS: &[u8] = b"approvers.toml";
const DEFAULTS: &[u8] = b"defaults.toml";
const TRUST: &[u8] = b"trust.toml";
const API_PORT: &[u8] = b"api-port";
const SECRET: &[u8] = b"secret.key";
const MADE_AT: &[u8] = b"made-at";
/// Values read from the store at once.
const PAGE: usize = 256;
/// A chunk ends with the first value that reaches this size.
const CHUNK_BYTES: usize = 256 * 1024;
/// Most bytes of a line; far more than a chunk and the largest value.
const LINE_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// What a stream has besides the store's values.
#[derive(Default)]
pub(super) struct Files {
    /// Backups before format 3 have neither of these two.
    pub(super) config: Option<Vec<u8>>,
    pub(super) network: Option<Vec<u8>>,
    pub(super) policy: Option<Vec<u8>>,
    pub(super) approvers: Option<Vec<u8>>,
    pub(super) defaults: Option<Vec<u8>>,
    /// The trust policy with what the defaults granted. Backups up to version 0.4.0 have it beside the identity instead.
    pub(super) trust: Option<Vec<u8>>,
    /// The port in the approvers' links.
    pub(super) api_port: Option<u16>,
    /// The key of persons and sketches, and a time before the store was read. Backups without budgets have neither.
    pub(super) secret: Option<Zeroizing<[u8; 32]>>,
    pub(super) made_at_ms: Option<u64>,
}

fn stream_prefix(column: Column) -> Vec<u8> {
    match column {
        Column::Meta => Vec::new(),
        other => format!("{}:", other.name()).into_bytes(),
    }
}

/// The key of one backup's stream.
#[derive(Clone)]
pub struct StateKey(pub(super) Zeroizing<[u8; 32]>);

impl std::fmt::Debug for StateKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StateKey")
    }
}

impl StateKey {
    /// A new key, for one call of [`StateKey::write`].
    ///
    /// # Errors
    /// [`BackupError::Entropy`].
    pub fn generate() -> Result<Self, BackupError> {
        let mut key = Zeroizing::new([0; 32]);
        getrandom::fill(key.as_mut_slice()).map_err(|e| BackupError::Entropy(e.to_string()))?;
        Ok(Self(key))
    }

    /// Writes the stream of a data directory. `store` was opened after `made_at_ms`, and must not change meanwhile.
    ///
    /// # Errors
    /// [`BackupError::Io`] and [`BackupError::Store`].
    pub fn write(
        self,
        home: &Home,
        (store, made_at_ms): (&dyn Read, u64),
        out: &mut dyn Write,
    ) -> Result<(), BackupError> {
        let (mut chunks, mut chunk) = (self.chunks(), Vec::new());
        for (key, name) in [
            (CONFIG, home::CONFIG),
            (NETWORK, network::SETTINGS),
            (DEFAULTS, home::defaults::DEFAULTS),
            (TRUST, home::TRUST),
        ] {
            let path = home.path().join(name);
            if path.try_exists()? {
                let text = files::read_text(&path).map_err(std::io::Error::other)?;
                push(&mut chunk, [key, text.as_bytes()]);
            }
        }
        if let Some(policy) = home.settings().policy {
            push(&mut chunk, [POLICY, &policy]);
        }
        let approvers = home.approvers_text().map_err(std::io::Error::other)?;
        if !approvers.is_empty() {
            push(&mut chunk, [APPROVERS, approvers.as_bytes()]);
        }
        if let Some(port) = home.kept_api_port() {
            push(&mut chunk, [API_PORT, &port.to_be_bytes()]);
        }
        push(&mut chunk, [SECRET, &home.dataset_secret]);
        push(&mut chunk, [MADE_AT, &made_at_ms.to_be_bytes()]);
        for (column, prefix) in CARRIED {
            let mut from = Some(prefix.to_vec());
            while let Some(start) = from.take() {
                for (key, value) in store.scan(column, prefix, &start, PAGE)? {
                    let value = match column {
                        Column::Served => entry::mark_for_backup(store, &value, made_at_ms)?,
                        _ => Some(value),
                    };
                    if let Some(value) = value {
                        push(
                            &mut chunk,
                            [&[stream_prefix(column), key.clone()].concat(), &value],
                        );
                    }
                    if chunk.len() >= CHUNK_BYTES {
                        chunks.write(&std::mem::take(&mut chunk), out)?;
                    }
                    from = Some([key, vec![0]].concat());
                }
            }
        }
        if !chunk.is_empty() {
            chunks.write(&chunk, out)?;
        }
        chunks.write(&[], out)
    }

    /// Copies a stream into a store, and returns the rest of it.
    pub(super) fn read(&self, input: &mut dyn BufRead, store: &mut dyn Store) -> Result<Files, RestoreError> {
        let (mut chunks, mut files) = (self.chunks(), Files::default());
        loop {
            let chunk = chunks.read(input)?;
            if chunk.is_empty() {
                return Ok(files);
            }
            let (mut rest, mut writes) = (chunk.as_slice(), Batch::new());
            while !rest.is_empty() {
                let (key, value) = pop(&mut rest).zip(pop(&mut rest)).ok_or(BackupError::State)?;
                match key {
                    CONFIG => files.config = Some(value.to_vec()),
                    NETWORK => files.network = Some(value.to_vec()),
                    POLICY => files.policy = Some(value.to_vec()),
                    APPROVERS => files.approvers = Some(value.to_vec()),
                    DEFAULTS => files.defaults = Some(value.to_vec()),
                    TRUST => files.trust = Some(value.to_vec()),
                    API_PORT => files.api_port = value.try_into().ok().map(u16::from_be_bytes),
                    SECRET => files.secret = value.try_into().ok().map(Zeroizing::new),
                    MADE_AT => files.made_at_ms = value.try_into().ok().map(u64::from_be_bytes),
                    _ => {}
                }
                for (column, prefix) in CARRIED {
                    let own = key.strip_prefix(stream_prefix(column).as_slice());
                    if let Some(own) = own.filter(|own| own.starts_with(prefix)) {
                        writes.put(column, own, value);
                    }
                }
            }
            store.commit(&writes)?;
        }
    }

    fn chunks(&self) -> Chunks {
        Chunks {
            cipher: XChaCha20Poly1305::new(&(*self.0).into()),
            count: 0,
        }
    }
}

/// Encrypts or decrypts consecutive chunks.
struct Chunks {
    cipher: XChaCha20Poly1305,
    count: u64,
}

impl Chunks {
    fn next_nonce(&mut self) -> XNonce {
        let mut nonce = [0; 24];
        nonce
            .split_at_mut(16)
            .1
            .copy_from_slice(&self.count.to_be_bytes());
        self.count += 1;
        XNonce::from(nonce)
    }

    fn write(&mut self, chunk: &[u8], out: &mut dyn Write) -> Result<(), BackupError> {
        let nonce = self.next_nonce();
        let sealed = self.cipher.encrypt(&nonce, chunk);
        let sealed = sealed.map_err(|_| BackupError::Malformed("it is too long".to_owned()))?;
        Ok(writeln!(out, "{MARKER}{}", BASE64_STANDARD.encode(sealed))?)
    }

    fn read(&mut self, input: &mut dyn BufRead) -> Result<Vec<u8>, BackupError> {
        let (nonce, mut line) = (self.next_nonce(), Vec::new());
        input.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        let text = line.trim_ascii_end().strip_prefix(MARKER.as_bytes());
        let sealed = text.and_then(|text| BASE64_STANDARD.decode(text).ok());
        let chunk = sealed.and_then(|sealed| self.cipher.decrypt(&nonce, sealed.as_slice()).ok());
        chunk.ok_or(BackupError::State)
    }
}

fn push(chunk: &mut Vec<u8>, parts: [&[u8]; 2]) {
    for part in parts {
        chunk.extend(u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes());
        chunk.extend(part);
    }
}

fn pop<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, after) = rest.split_first_chunk()?;
    let (part, after) = after.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    *rest = after;
    Some(part)
}
