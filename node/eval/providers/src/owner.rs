//! Whose process listens at a port of this machine, from `/proc/net/tcp`.
//!
//! A container's port belongs to whoever started its proxy: the system for Docker, the user for Podman.

use std::fs;

/// Users from here on are people, and so are those above the system's.
const PEOPLE: std::ops::Range<u32> = 1_000..61_184;
/// Below it are the users that systemd makes up for a service, and `nobody`.
const SYSTEM_END: u32 = 65_536;
/// State of a listening socket.
const LISTENS: &str = "0A";

/// Who listens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// This user, or a service of the system.
    Trusted,
    /// Another person.
    Stranger(u32),
    /// Nobody who can be seen.
    Unseen,
}

/// Who listens at a port. Of several, a stranger counts.
pub(crate) fn of(port: u16) -> Owner {
    // A system without IPv6 has no second table.
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].map(|table| fs::read_to_string(table).unwrap_or_default());
    let own = rustix::process::getuid().as_raw();
    judged(&listeners(&tables.concat(), port), own)
}

fn judged(owners: &[u32], own: u32) -> Owner {
    let is_person = |user: &u32| PEOPLE.contains(user) || *user >= SYSTEM_END;
    match owners.iter().find(|user| **user != own && is_person(user)) {
        Some(stranger) => Owner::Stranger(*stranger),
        None if owners.is_empty() => Owner::Unseen,
        None => Owner::Trusted,
    }
}

fn listeners(tables: &str, port: u16) -> Vec<u32> {
    let listener = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, _, state, _, _, _, user, ..] = fields.as_slice() else {
            return None;
        };
        let (_, at) = local.rsplit_once(':')?;
        (*state == LISTENS && u16::from_str_radix(at, 16).ok()? == port).then(|| user.parse().ok())?
    };
    tables.lines().filter_map(listener).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:2CAA 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1001        0 27 1 0 100 0 0 10 0
   1: 0100007F:2CAA 0100007F:9C40 01 00000000:00000000 00:00000000 00000000  1002        0 28 1 0 20 4 30 10 -1
   2: 00000000:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000   998        0 29 1 0 100 0 0 10 0
";

    #[test]
    fn who_listens_is_read_from_the_systems_table() {
        assert_eq!(listeners(TABLE, 11_434), [1_001]);
        assert_eq!(listeners(TABLE, 8_080), [998]);
        assert!(listeners(TABLE, 80).is_empty());
    }

    #[test]
    fn this_user_and_the_system_are_trusted_and_other_people_are_not() {
        assert_eq!(judged(&[0, 998, 61_200, 65_534, 1_001], 1_001), Owner::Trusted);
        assert_eq!(judged(&[1_001, 1_002], 1_001), Owner::Stranger(1_002));
        assert_eq!(judged(&[1_234_567], 0), Owner::Stranger(1_234_567));
        assert_eq!(judged(&[], 1_001), Owner::Unseen);
    }

    #[test]
    fn a_port_of_this_process_is_trusted() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert_eq!(of(port), Owner::Trusted);
    }
}
