//! Who takes part in the demo: names, roles and data.

use std::ops::Range;

/// A researcher and the model that is theirs.
pub(super) const RESEARCHERS: [(&str, &str); 3] = [("ada", "logistic"), ("bruno", "mlp"), ("chiara", "cnn")];
/// Opens the challenge and leads its committee.
pub(super) const OPERATOR: &str = "northgate";
/// The leader and two independent aggregators.
pub(super) const COMMITTEE: [&str; 3] = [OPERATOR, "oakbridge", "pinecrest"];

/// A company, and how hard each condition is where it works (1 to 5).
pub(super) struct Company {
    pub(super) name: &'static str,
    /// As `fieldmark data views --severity-of` takes it.
    pub(super) severities: &'static str,
}

/// The companies.
pub(super) const COMPANIES: [Company; 5] = [
    Company {
        name: "atlas",
        severities: "low-light=3,blur=3,occlusion=2,sensor-noise=3",
    },
    Company {
        name: "boreal",
        severities: "low-light=5,blur=2,occlusion=3,sensor-noise=3",
    },
    Company {
        name: "cobalt",
        severities: "low-light=2,blur=4,occlusion=3,sensor-noise=4",
    },
    Company {
        name: "dockside",
        severities: "low-light=3,blur=3,occlusion=4,sensor-noise=2",
    },
    Company {
        name: "ember",
        severities: "low-light=4,blur=3,occlusion=3,sensor-noise=4",
    },
];

/// Rows of the digits that the researchers train on.
pub(super) const TRAINING: Range<usize> = 0..560;
/// Rows that are dealt to the companies; the rest is used by nobody.
pub(super) const FIELD: Range<usize> = 560..1760;
/// Images of each company.
pub(super) const IMAGES: usize = 240;

/// Everyone with their node's roles in `fieldmark init`, in the order in which they are set up.
pub(super) fn everyone() -> Vec<(&'static str, &'static [&'static str])> {
    let aggregator: &[&str] = &["aggregator", "provider"];
    let researcher: &[&str] = &["provider"];
    let contributor: &[&str] = &["company", "provider"];
    let mut all = Vec::from(COMMITTEE.map(|name| (name, aggregator)));
    all.extend(RESEARCHERS.map(|(name, _)| (name, researcher)));
    all.extend(COMPANIES.map(|company| (company.name, contributor)));
    all
}
