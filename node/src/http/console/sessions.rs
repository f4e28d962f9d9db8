//! Sessions of the console, which are kept in memory.
//!
//! Browsers send a host's cookies to all of its ports. So a session lives below a random path, `/console/s/KEY`, and its cookie is
//! limited to that path: a server on another port would have to know the key to receive the cookie, and the nodes of one machine do
//! not replace each other's. The key is useless without the cookie, and neither reveals the token.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use fieldmark_pages::console::Visitor;

use crate::home::{Home, now_ms};
use crate::http::api::scope::Scope;
use crate::services::handle::NodeHandle;
use crate::support::lock;

const COOKIE_PREFIX: &str = "fieldmark-console=";
const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// Most sessions of one token. A further one ends the oldest.
const SESSIONS_MAX: usize = 32;

/// Oldest first.
type Sessions = Arc<Mutex<Vec<Session>>>;

/// Comparing BLAKE3 hashes takes constant time.
struct Session {
    key: blake3::Hash,
    cookie: blake3::Hash,
    /// Checked on every request, so that removing an approver ends their sessions.
    token: String,
    ends_at_ms: u64,
}

/// The session key of a path, which may be empty, and the path within the console.
pub(super) fn split(path: &str) -> (&str, &str) {
    match path.strip_prefix("/console/s/") {
        Some(rest) => rest.split_once('/').unwrap_or((rest, "")),
        None => ("", path.strip_prefix("/console/").unwrap_or_default()),
    }
}

pub(super) fn base(key: &str) -> String {
    format!("/console/s/{key}")
}

/// Returns the path and the `Set-Cookie` value of a new session.
pub(super) fn start(
    handle: &NodeHandle,
    token: &str,
    is_tls: bool,
) -> Result<(String, String), &'static str> {
    holder(&handle.home, token).ok_or("This token is wrong, revoked, or not for this node's console.")?;
    let mut random = [[0; 16]; 2];
    getrandom::fill(random.as_flattened_mut())
        .map_err(|_| "The operating system provided no random bytes.")?;
    let ([key, cookie], seconds) = (random.map(hex::encode), LIFETIME.as_secs());
    let sessions = handle.state::<Sessions>();
    let mut all = lock(&sessions);
    let is_own = |one: &Session| hash(&one.token) == hash(token);
    let displaced = all
        .iter()
        .rev()
        .filter(|one| is_own(one))
        .nth(SESSIONS_MAX - 1)
        .map(|one| one.key);
    all.retain(|one| one.ends_at_ms > now_ms() && Some(one.key) != displaced);
    all.push(Session {
        key: hash(&key),
        cookie: hash(&cookie),
        token: token.to_owned(),
        ends_at_ms: now_ms() + 1_000 * seconds,
    });
    let (base, secure) = (base(&key), if is_tls { "; Secure" } else { "" });
    let cookie =
        format!("{COOKIE_PREFIX}{cookie}; Path={base}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
    Ok((base, cookie))
}

/// Who is signed in, if a request has both the key and the cookie of a session.
pub(super) fn visitor(handle: &NodeHandle, key: &str, headers: &HeaderMap) -> Option<Visitor> {
    let (sessions, key) = (handle.state::<Sessions>(), hash(key));
    let found = lock(&sessions)
        .iter()
        .find(|one| one.key == key && one.ends_at_ms > now_ms())
        .map(|one| (one.cookie, one.token.clone()));
    let (expected, token) = found?;
    let cookies = headers
        .get_all(COOKIE)
        .iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut values = cookies.filter_map(|cookie| cookie.trim_ascii().strip_prefix(COOKIE_PREFIX.as_bytes()));
    values.find(|value| blake3::hash(value) == expected)?;
    holder(&handle.home, &token)
}

/// Ends a session, and returns the `Set-Cookie` value that removes its cookie.
pub(super) fn end(handle: &NodeHandle, key: &str) -> String {
    lock(&handle.state::<Sessions>()).retain(|one| one.key != hash(key));
    format!("{COOKIE_PREFIX}; Path={}; Max-Age=0", base(key))
}

fn holder(home: &Home, token: &str) -> Option<Visitor> {
    let scopes = [
        (Scope::CONSOLE, Visitor::Owner),
        (Scope::READ_ONLY, Visitor::Reader),
    ];
    let found = scopes
        .into_iter()
        .find(|(scope, _)| hash(&scope.token(home.token())) == hash(token));
    found
        .map(|(_, visitor)| visitor)
        .or_else(|| home.approver(token).map(Visitor::Approver))
}

fn hash(text: &str) -> blake3::Hash {
    blake3::hash(text.as_bytes())
}
