//! Request ids, and the keyed hashes that identify and sample rows. Without the node's secret, a caller cannot predict them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, io};

use fieldmark_protocol::ServedId;
use fieldmark_results::traffic::{PREFIX_BYTES, request_row};

const DAY_MS: u64 = 86_400_000;

/// What distinguishes the predictions that one model makes under one id.
#[derive(Debug, Clone, Copy)]
pub enum Occasion<'a> {
    /// A request to a server. The same packed input on the same day (UTC) is a retry.
    Served { at_ms: u64, input: &'a [u8] },
    /// A row of a prediction log, with the time that it states.
    Logged { at_ms: u64 },
}

/// Generates request ids without a system call for each.
pub struct Ids {
    key: [u8; 32],
    next: AtomicU64,
}

impl Ids {
    /// A generator with a random key.
    ///
    /// # Errors
    /// If the system provides no randomness.
    pub fn new() -> io::Result<Self> {
        let mut key = [0; 32];
        getrandom::fill(&mut key).map_err(|error| io::Error::other(error.to_string()))?;
        let next = AtomicU64::new(0);
        Ok(Self { key, next })
    }

    /// `req-` and 128 unpredictable bits in hexadecimal. The prefix keeps spreadsheets from reading it as a number.
    #[must_use]
    pub fn generate(&self) -> String {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let digits = blake3::keyed_hash(&self.key, &number.to_le_bytes()).to_hex();
        ["req-", digits.get(..32).unwrap_or_default()].concat()
    }
}

/// An id for a request whose caller gave none.
///
/// # Errors
/// If the system provides no randomness.
pub fn new_id() -> io::Result<String> {
    Ok(Ids::new()?.generate())
}

/// The keys that a node and its servers share.
#[derive(Clone)]
pub struct Keys {
    request: [u8; 32],
    model: [u8; 32],
    draw: [u8; 32],
}

impl Keys {
    /// Derives them from a data directory's dataset secret.
    #[must_use]
    pub fn new(secret: &[u8; 32]) -> Self {
        Self {
            request: blake3::derive_key("fieldmark traffic v1 request id", secret),
            model: blake3::derive_key("fieldmark traffic v1 model name", secret),
            draw: blake3::derive_key("fieldmark traffic v1 sampling", secret),
        }
    }

    /// The keys for a server on another machine. They do not reveal the secret.
    #[must_use]
    pub fn to_bytes(&self) -> [[u8; 32]; 3] {
        [self.request, self.model, self.draw]
    }

    /// The inverse of [`Self::to_bytes`].
    #[must_use]
    pub fn from_bytes([request, model, draw]: [[u8; 32]; 3]) -> Self {
        Self { request, model, draw }
    }

    /// The leading bytes of the ids of all predictions for a request.
    #[must_use]
    pub fn prefix(&self, id: &str) -> [u8; PREFIX_BYTES] {
        leading(&blake3::keyed_hash(&self.request, id.as_bytes()))
    }

    /// The id of a model's prediction for one row: the request's prefix, four bytes for the model's name and the occasion, and the row.
    #[must_use]
    pub fn id(&self, request: &str, model_name: &str, row: u16, occasion: Occasion<'_>) -> ServedId {
        let (time, input) = match occasion {
            Occasion::Served { at_ms, input } => (!(at_ms / DAY_MS), input),
            Occasion::Logged { at_ms } => (at_ms, &[][..]),
        };
        let mut hasher = blake3::Hasher::new_keyed(&self.model);
        hasher.update(&time.to_le_bytes()).update(model_name.as_bytes());
        let model: [u8; 4] = leading(&hasher.update(&[0xFF]).update(input).finalize());
        let parts = (self.prefix(request).into_iter().chain(model)).chain(row.to_be_bytes());
        let mut id = [0; 16];
        id.iter_mut().zip(parts).for_each(|(byte, part)| *byte = part);
        ServedId::new(id)
    }

    /// The uniform number that decides whether a row is sampled. It is the same for every model and occasion, so a label never
    /// reaches an earlier prediction because the later one was not sampled.
    #[must_use]
    pub fn draw(&self, id: &ServedId) -> u64 {
        u64::from_le_bytes(leading(&blake3::keyed_hash(&self.draw, &request_row(id))))
    }
}

fn leading<const N: usize>(hash: &blake3::Hash) -> [u8; N] {
    hash.as_bytes().first_chunk().copied().unwrap_or([0; N])
}

impl fmt::Debug for Ids {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ids(..)")
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys(..)")
    }
}
