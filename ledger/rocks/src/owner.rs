//! Whose a file is, for messages about files of other users.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Where users have their names.
const USERS: &str = "/etc/passwd";

/// The owner of a file, or of the nearest folder above it that can be looked at: the name, or `user 1001`.
#[must_use]
pub fn owner(path: &Path) -> Option<String> {
    let known = path.ancestors().find_map(|path| path.symlink_metadata().ok())?;
    Some(user_name(known.uid()))
}

/// The name of a user ID, or `user 1001` if it has none.
#[must_use]
pub fn user_name(id: u32) -> String {
    let users = std::fs::read_to_string(USERS).unwrap_or_default();
    name(&users, id).unwrap_or_else(|| format!("user {id}"))
}

fn name(users: &str, id: u32) -> Option<String> {
    let mut entries = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let entry = entries.find(|entry| entry.get(2) == Some(&id.to_string().as_str()))?;
    entry.first().map(|name| (*name).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_is_named() {
        let users = "root:x:0:0:root:/root:/bin/sh\nada:x:1001:1001::/home/ada:/bin/sh\n";
        assert_eq!(name(users, 1001).as_deref(), Some("ada"));
        assert_eq!(name(users, 7), None);
        assert!(owner(Path::new("/etc/no such file")).is_some());
    }
}
