//! Where a running node's API is: written by the node, read by programs that talk to it. Reading it
//! touches no key but the API token.

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use super::{Home, HomeError, files, token_of};

const ADDRESS: &str = "api-address";
const PORT: &str = "api-port";
/// Programs that a node runs for hold a shared lock on it.
const USERS: &str = "users.lock";

/// Address and token of a running node's private API.
#[derive(Clone)]
pub struct Endpoint {
    /// Where it listens.
    pub address: SocketAddr,
    /// Bearer token.
    pub token: String,
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Endpoint({})", self.address)
    }
}

impl Endpoint {
    /// Finds the node that runs in a data folder. It may have been killed since it wrote its address.
    ///
    /// # Errors
    /// [`HomeError::NotRunning`] when no node left its address; [`HomeError::Missing`] where there is no
    /// data folder; [`HomeError::Mode`] and [`HomeError::Damaged`].
    pub fn find(dir: &Path) -> Result<Self, HomeError> {
        if !files::is_there(&dir.join(super::CONFIG))? {
            super::settings::check(dir, super::CONFIG)?;
            return Err(HomeError::Missing { path: dir.to_owned() });
        }
        let path = dir.join(ADDRESS);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(HomeError::NotRunning { path: dir.to_owned() });
            }
            Err(error) => return Err(HomeError::io("read", &path)(error)),
        };
        let address = text
            .trim()
            .parse()
            .map_err(|_| HomeError::damaged(&path, "not an address"))?;
        Ok(Self {
            address,
            token: token_of(dir)?,
        })
    }
}

/// Whether a node has a data folder open, even if it is not ready yet.
#[must_use]
pub fn is_occupied(dir: &Path) -> bool {
    let tried = File::open(dir).map(|folder| folder.try_lock());
    matches!(tried, Ok(Err(TryLockError::WouldBlock)))
}

impl Home {
    /// Marks the folder as that of a node, until what is returned is dropped. It keeps no other node out; the ledger
    /// does. A node that is ending because nobody uses it is waited for.
    ///
    /// # Errors
    /// [`HomeError::Io`].
    pub fn occupy(&self) -> Result<File, HomeError> {
        let folder = File::open(self.path()).map_err(HomeError::io("open", self.path()))?;
        folder.lock_shared().map_err(HomeError::io("lock", self.path()))?;
        let users = self.path().join(USERS);
        match File::open(&users).and_then(|users| users.lock_shared()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(HomeError::io("lock", &users)(error)),
            _ => Ok(folder),
        }
    }

    /// Waits until no program holds a lock on `users.lock`, and keeps newcomers waiting until what is returned is dropped.
    ///
    /// # Errors
    /// [`HomeError::Io`].
    pub fn without_users(&self) -> Result<File, HomeError> {
        let path = self.path().join(USERS);
        let mut options = File::options();
        let users = options.read(true).append(true).create(true).mode(0o600);
        let users = users.open(&path).map_err(HomeError::io("open", &path))?;
        users.lock().map_err(HomeError::io("lock", &path))?;
        Ok(users)
    }

    /// The API port in the links that approvers were given.
    pub(crate) fn kept_api_port(&self) -> Option<u16> {
        fs::read_to_string(self.path().join(PORT))
            .ok()?
            .trim()
            .parse()
            .ok()
    }

    /// Saves that port. A failure is only logged, because `consents` prints the current links.
    pub(crate) fn keep_api_port(&self, port: u16) {
        if self.kept_api_port() != Some(port)
            && let Err(error) = files::replace(&self.path().join(PORT), format!("{port}\n").as_bytes())
        {
            tracing::warn!(%error, "cannot save the API port; links to the console will change after a restart");
        }
    }

    /// Says where the API listens.
    ///
    /// # Errors
    /// [`HomeError::Io`].
    pub fn write_api_address(&self, address: SocketAddr) -> Result<(), HomeError> {
        files::replace(&self.path().join(ADDRESS), format!("{address}\n").as_bytes())
    }

    /// Says that no API listens any more. A file that is gone already is fine.
    ///
    /// # Errors
    /// [`HomeError::Io`].
    pub fn remove_api_address(&self) -> Result<(), HomeError> {
        let path = self.path().join(ADDRESS);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(HomeError::io("remove", &path)(error)),
            _ => Ok(()),
        }
    }
}
