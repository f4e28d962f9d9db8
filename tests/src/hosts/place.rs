//! Where a host is, and what addresses follow from that.

/// The number of a host, from 1 on, and its subnet.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    pub(super) number: usize,
    pub(super) subnet: Subnet,
}

/// A subnet that a router is in too, with the first address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Subnet {
    /// Each host has one of its own.
    Own,
    /// All hosts share it.
    Lan,
    /// Each has one of its own, with addresses that count as those of the internet.
    World,
    /// That of a home, by the number of its router.
    Home(usize),
}

impl Subnet {
    /// What a router is told to join the hosts of one subnet, where several share it: a bridge called `lan`.
    pub(super) fn lan(self) -> Option<String> {
        let is_shared = matches!(self, Self::Lan | Self::Home(_));
        let addresses = || {
            Place {
                number: 0,
                subnet: self,
            }
            .router("lan")
        };
        is_shared.then(|| {
            format!(
                "ip link add name lan type bridge\n{}ip link set lan up\n",
                addresses()
            )
        })
    }
}

impl Place {
    /// What an interface there is told to have the router's addresses.
    pub(super) fn router(self, interface: &str) -> String {
        self.take(1, interface)
    }

    /// What an interface there is told to have the host's addresses, the first ones or those after a move, and the way to
    /// everybody else.
    pub(super) fn host(self, moved: bool, interface: &str) -> String {
        let (ipv4, ipv6) = self.prefixes();
        let mut lines = self.take(2 * self.number + usize::from(moved), interface);
        lines.push_str(&format!("ip route add default via {ipv4}.1\n"));
        if let Some(ipv6) = ipv6 {
            lines.push_str(&format!("ip -6 route add default via {ipv6}:1\n"));
        }
        lines
    }

    /// The IPv4 address of its router.
    pub(super) fn router_ipv4(self) -> String {
        format!("{}.1", self.prefixes().0)
    }

    fn take(self, last: usize, interface: &str) -> String {
        let (ipv4, ipv6) = self.prefixes();
        let mut lines = format!("ip address add {ipv4}.{last}/24 dev {interface}\n");
        if let Some(ipv6) = ipv6 {
            lines.push_str(&format!("ip address add {ipv6}:{last}/64 dev {interface}\n"));
        }
        lines
    }

    /// All but the last part of its IPv4 address, and of its IPv6 address where there is one.
    fn prefixes(self) -> (String, Option<String>) {
        let number = self.number;
        match self.subnet {
            Subnet::Own => (format!("10.77.{number}"), Some(format!("fd77:0:0:{number}:"))),
            Subnet::Lan => ("10.77.0".to_owned(), Some("fd77:0:0:0:".to_owned())),
            Subnet::World => (format!("198.18.{number}"), None),
            Subnet::Home(home) => (format!("192.168.{home}"), None),
        }
    }
}
