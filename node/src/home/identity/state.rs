//! The second part of a backup: the audit log, the access statements and the policy file, encrypted as a stream, so that
//! memory does not grow with them.
//!
//! Each line is `#state ` and the Base64 of one chunk. Earlier versions read these lines as comments. A chunk is a sequence
//! of keys and values, each after its length (4 bytes, big endian), under XChaCha20-Poly1305 with the chunk's number as the
//! nonce. The key is random and is stored in the first part. An empty chunk ends the stream, so truncation is detected.

use std::io::{BufRead, Read as _, Write};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chacha20poly1305::aead::{Aead as _, KeyInit as _};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use fieldmark_node_core::kernel::audit;
use fieldmark_protocol::machine::{Batch, Column, Read, Store};
use zeroize::Zeroizing;

use super::{BackupError, RestoreError};

/// Start of each line.
pub(super) const MARKER: &str = "#state ";
/// The keys of `Column::Meta` that are carried. Other keys under `access/` are caches of one node.
const PREFIXES: [&[u8]; 2] = [audit::PREFIX, b"access/case/"];
/// The key of the policy file.
const POLICY: &[u8] = b"policy.toml";
/// A chunk ends with the first value that reaches this size.
const CHUNK_BYTES: usize = 256 * 1024;
/// Most bytes of a line; far more than a chunk and the largest value.
const LINE_BYTES_MAX: u64 = 32 * 1024 * 1024;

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

    /// Writes the stream. `store` must not change meanwhile.
    ///
    /// # Errors
    /// [`BackupError::Io`] and [`BackupError::Store`].
    pub fn write(
        self,
        store: &dyn Read,
        policy: Option<&[u8]>,
        out: &mut dyn Write,
    ) -> Result<(), BackupError> {
        let (mut chunks, mut chunk) = (self.chunks(), Vec::new());
        if let Some(policy) = policy {
            push(&mut chunk, [POLICY, policy]);
        }
        for prefix in PREFIXES {
            for stored in audit::paged(store, prefix, prefix.to_vec()) {
                let (key, value) = stored?;
                push(&mut chunk, [&key, &value]);
                if chunk.len() >= CHUNK_BYTES {
                    chunks.write(&std::mem::take(&mut chunk), out)?;
                }
            }
        }
        if !chunk.is_empty() {
            chunks.write(&chunk, out)?;
        }
        chunks.write(&[], out)
    }

    /// Copies a stream into a store, and returns the policy file.
    pub(super) fn read(
        &self,
        input: &mut dyn BufRead,
        store: &mut dyn Store,
    ) -> Result<Option<Vec<u8>>, RestoreError> {
        let (mut chunks, mut policy) = (self.chunks(), None);
        loop {
            let chunk = chunks.read(input)?;
            if chunk.is_empty() {
                return Ok(policy);
            }
            let (mut rest, mut writes) = (chunk.as_slice(), Batch::new());
            while !rest.is_empty() {
                let (key, value) = pop(&mut rest).zip(pop(&mut rest)).ok_or(BackupError::State)?;
                if key == POLICY {
                    policy = Some(value.to_vec());
                } else if PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
                    writes.put(Column::Meta, key, value);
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
