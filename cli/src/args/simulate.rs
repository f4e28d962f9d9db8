//! `fieldmark simulate`: challenges and networks that exist on paper.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::challenges::Assumptions;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Simulate {
    #[command(subcommand)]
    pub(crate) action: Option<SimulateAction>,
    /// Challenge specification to rehearse, or a network scenario (TOML)
    #[arg(value_name = "FILE.toml", required_unless_present_any = ["coverage", "from", "list", "example"])]
    pub(crate) scenario: Option<PathBuf>,
    /// List the built-in examples
    #[arg(long, conflicts_with_all = ["scenario", "from", "coverage", "example"])]
    pub(crate) list: bool,
    /// Write a built-in example, with every field documented, to --out
    #[arg(long, value_name = "NAME", requires = "out", conflicts_with_all = ["scenario", "from", "coverage"])]
    pub(crate) example: Option<String>,
    /// Measure the coverage of confidence intervals and rank sets instead of running a scenario
    /// Runs every setting in docs/reference/coverage.md and prints the results as Markdown.
    #[arg(long, conflicts_with_all = ["scenario", "from", "seed", "seeds", "log"], hide_short_help = true)]
    pub(crate) coverage: bool,
    /// Challenges per structure and setting in the coverage study
    #[arg(
        long,
        value_name = "N",
        default_value_t = 10_000,
        requires = "coverage",
        value_parser = clap::value_parser!(u64).range(1..=10_000_000),
        hide_short_help = true
    )]
    pub(crate) challenges: u64,
    /// Threads for a rehearsal, challenge-level scenario or coverage study; results do not depend on it [default:
    /// one per core]
    #[arg(
        long,
        value_name = "N",
        default_value_t = 0,
        hide_default_value = true,
        hide_short_help = true
    )]
    pub(crate) threads: usize,
    /// Output directory for the HTML report and tables
    ///
    /// Applies to rehearsals and challenge-level scenarios.
    #[arg(long, value_name = "DIR", conflicts_with = "coverage")]
    pub(crate) out: Option<PathBuf>,
    /// Random seed; the same seed reproduces a run
    #[arg(long, default_value_t = 1, hide_short_help = true)]
    pub(crate) seed: u64,
    /// Run N consecutive seeds on all cores and print a summary
    ///
    /// Seeds start at --seed. The default is 500 for a rehearsal, and 1 otherwise.
    #[arg(long, value_name = "N", conflicts_with = "log", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seeds: Option<u64>,
    /// Log every event to this file, to replay a failure
    #[arg(long, value_name = "FILE", conflicts_with = "from", hide_short_help = true)]
    pub(crate) log: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) rehearsal: Rehearse,
}

/// A real challenge, played with the sites that its operator expects.
#[derive(Debug, Args)]
#[command(next_help_heading = "Rehearsal options")]
pub(crate) struct Rehearse {
    /// Challenge specification, as for `challenge create`
    #[arg(long, value_name = "SPEC.toml", conflicts_with = "scenario")]
    pub(crate) from: Option<PathBuf>,
    /// CSV file with one row per site, or record counts such as 80,200,2000
    #[arg(long, value_name = "SITES.csv")]
    pub(crate) sites: Option<String>,
    /// Number of windows with the same sites, 1 to 64 [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64), hide_short_help = true)]
    pub(crate) windows: Option<u32>,
    /// ε (epsilon) per record; overrides the specification
    #[arg(long, value_name = "EPSILON", value_parser = crate::text::finite, hide_short_help = true)]
    pub(crate) epsilon: Option<f64>,
    /// Releases, packages or model files to use instead of assumed scores
    #[arg(long, value_name = "LIST", value_delimiter = ',', requires = "data")]
    pub(crate) models: Vec<String>,
    /// Dataset, file or feedback:MODEL to run --models on
    ///
    /// The models run once, and the records are then split among the sites.
    #[arg(long, value_name = "DATA")]
    pub(crate) data: Option<String>,
    /// How to split the records among the sites [default: evenly]
    ///
    /// One of `evenly`, `column:NAME` (one site per value) or `dirichlet:0.5` (label skew; smaller values give more skew).
    #[arg(long = "partition", value_name = "METHOD", hide_short_help = true)]
    pub(crate) divide: Option<String>,
    /// Prediction cache for --models: created if it does not exist, otherwise read instead of running the models
    #[arg(long = "predictions", value_name = "FILE", hide_short_help = true)]
    pub(crate) answers: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) assumed: Assumptions,
}

impl Rehearse {
    /// An option that is given and applies to challenges alone.
    pub(crate) fn given(&self) -> Option<&'static str> {
        let own = [
            ("--sites", self.sites.is_some()),
            ("--windows", self.windows.is_some()),
            ("--epsilon", self.epsilon.is_some()),
            ("--models", !self.models.is_empty()),
            ("--data", self.data.is_some()),
            ("--partition", self.divide.is_some()),
            ("--predictions", self.answers.is_some()),
        ];
        let assumed = self.assumed.all().map(|(name, value)| (name, value.is_some()));
        own.into_iter()
            .chain(assumed)
            .find_map(|(name, given)| given.then_some(name))
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum SimulateAction {
    /// Merge the results of separate runs of a rehearsal
    #[command(
        after_help = "Example:\n  fieldmark simulate merge part-1 part-2 --out all\n\n\
                      Create the parts with different seed ranges:\n  \
                      fieldmark simulate --from wards.toml --sites sites.csv --seed 1 --seeds 500 --out part-1\n  \
                      fieldmark simulate --from wards.toml --sites sites.csv --seed 501 --seeds 500 --out part-2"
    )]
    Merge(Merge),
}

#[derive(Debug, Args)]
pub(crate) struct Merge {
    /// Output directories of the runs, or their study.json files
    #[arg(value_name = "PART", required = true)]
    pub(crate) parts: Vec<PathBuf>,
    /// Output directory for the HTML report and tables
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
}
