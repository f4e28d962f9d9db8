//! The examples that every program carries.

/// An example: files to run, and how.
#[derive(Debug, Clone, Copy)]
pub struct Example {
    pub name: &'static str,
    /// What it is, in a few words.
    pub about: &'static str,
    /// Name and content of each file.
    pub files: &'static [(&'static str, &'static str)],
    /// The arguments of `fieldmark` that run it, in the folder of its files.
    pub run: &'static str,
}

macro_rules! file {
    ($folder:literal, $name:literal) => {
        ($name, include_str!(concat!("../scenarios/", $folder, $name)))
    };
}

/// All examples; the one for operators first.
pub const EXAMPLES: [Example; 5] = [
    Example {
        name: "hospitals",
        about: "a challenge among twelve different hospitals, to plan and simulate",
        files: &[
            file!("hospitals/", "wards.toml"),
            file!("hospitals/", "sites.csv"),
        ],
        run: "simulate --from wards.toml --sites sites.csv",
    },
    Example {
        name: "field",
        about: "a challenge with a hundred thousand clients, four replicate groups and drifting models",
        files: &[file!("", "field.toml")],
        run: "simulate field.toml --out report",
    },
    Example {
        name: "network",
        about: "a network with fault injection, with every field explained",
        files: &[file!("", "network.toml")],
        run: "simulate network.toml --seed 7",
    },
    Example {
        name: "smoke",
        about: "fifty nodes, a lossy network, a partition and committee crashes",
        files: &[file!("", "smoke.toml")],
        run: "simulate smoke.toml --seed 1",
    },
    Example {
        name: "committee",
        about: "small committees with sizes, faults and adversaries sampled per seed",
        files: &[file!("", "committee.toml")],
        run: "simulate committee.toml --seeds 100",
    },
];

#[cfg(test)]
mod tests {
    use fieldmark_node_core::specs::challenges::{ChallengeSpec, Draft};
    use fieldmark_node_core::specs::spec_file::SpecFile;

    use super::*;

    #[test]
    fn the_challenge_can_be_planned_and_explains_every_key() {
        let text = EXAMPLES[0].files[0].1;
        let file = SpecFile::<ChallengeSpec>::read(text.as_bytes()).unwrap();
        assert!(
            Draft(&file.spec)
                .mistakes()
                .iter()
                .all(|mistake| mistake.is_unknown)
        );
        for key in <ChallengeSpec as fieldmark_api::keys::Section>::KEYS {
            assert!(text.contains(key.name), "{} is not explained", key.name);
        }
    }

    #[test]
    fn the_network_explains_every_field() {
        let text = EXAMPLES[2].files[0].1;
        // What a scenario with an unknown field is told lists the known ones.
        for section in [
            "",
            "[network]\n",
            "[challenge]\n",
            "[draw]\n",
            "[[crash]]\n",
            "[[partition]]\n",
        ] {
            let wrong = format!("name = \"x\"\n{section}nothing = 1\n");
            let error = crate::Scenario::parse(&wrong, "x.toml".as_ref())
                .unwrap_err()
                .to_string();
            let known = error
                .split("expected one of ")
                .nth(1)
                .unwrap_or_else(|| panic!("{error}"));
            for field in known.split(", ").map(|field| field.trim_matches('`')) {
                assert!(text.contains(field), "{section}{field} is not explained");
            }
        }
    }
}
