//! `fieldmark-firewall RULE…`: rules for the packets of the network namespace that it runs in, sent to the kernel as `nft`
//! would, which few machines have installed. The rules are those of a home's router, whose interface to the world is
//! called `wan`:
//!
//! | rule | in the words of `nft` |
//! | --- | --- |
//! | `closed` | `hook input`: `iif != lo ct state new drop` |
//! | `home` | `hook forward`: `iifname wan ct state new,invalid drop` |
//! | `masquerade` | `hook postrouting`: `oifname wan masquerade` |
//! | `random-ports` | `hook postrouting`: `oifname wan masquerade fully-random` |
//! | `no-udp` | `hook forward`: `meta l4proto udp drop` |

use std::process::ExitCode;

use netlink::{Hook, Meta, add, drop, in_state, interface, is, is_not, masquerade};

mod netlink;

// Of linux/netfilter.h and linux/netfilter/nf_conntrack_common.h.
const INPUT: Hook = filter(1);
const FORWARD: Hook = filter(2);
const LEAVING: Hook = Hook {
    kind: b"nat\0",
    number: 4,
    priority: 100,
};
const INVALID: u32 = 1;
const NEW: u32 = 8;
const UDP: u8 = 17;
/// Every network namespace has the loopback as its first interface.
const LOOPBACK: u32 = 1;
const WORLD: &str = "wan";

fn main() -> ExitCode {
    for name in std::env::args().skip(1) {
        let Some((hook, rule)) = rule(&name) else {
            eprintln!("fieldmark-firewall: there is no rule '{name}'");
            return ExitCode::FAILURE;
        };
        if let Err(error) = add(&name, &hook, &rule) {
            eprintln!("fieldmark-firewall: the kernel does not take the rule '{name}': {error}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

fn rule(name: &str) -> Option<(Hook, Vec<Vec<u8>>)> {
    let leaving = || is(Meta::LeavesOverName, &interface(WORLD));
    let from_outside = || is_not(Meta::CameOver, &LOOPBACK.to_ne_bytes());
    let from_the_world = || is(Meta::CameOverName, &interface(WORLD));
    Some(match name {
        "closed" => (INPUT, vec![from_outside(), in_state(NEW), drop()]),
        "home" => (FORWARD, vec![from_the_world(), in_state(NEW | INVALID), drop()]),
        "masquerade" => (LEAVING, vec![leaving(), masquerade(false)]),
        "random-ports" => (LEAVING, vec![leaving(), masquerade(true)]),
        "no-udp" => (FORWARD, vec![is(Meta::Protocol, &[UDP]), drop()]),
        _ => return None,
    })
}

const fn filter(number: u32) -> Hook {
    Hook {
        kind: b"filter\0",
        number,
        priority: 0,
    }
}
