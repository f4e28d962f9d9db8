//! Arguments that `challenge`, `feedback` and `campaign` share.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Reference {
    /// Name or ID prefix
    #[arg(value_name = "NAME")]
    pub(crate) reference: String,
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Include unvetted series, which a node on a public network leaves out
    #[arg(long)]
    pub(crate) include_unvetted: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Stop {
    #[command(flatten)]
    pub(crate) series: Reference,
    /// Reason (public)
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
}

#[derive(Debug, Args)]
pub(crate) struct Terms {
    #[command(flatten)]
    pub(crate) series: Reference,
    /// Aggregators from this window on, leader first
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) committee: Vec<String>,
    /// Companies that may contribute from this window on: names, @invited or @members
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) eligible: Vec<String>,
    /// Admit the companies that these identities endorsed, from this window on
    #[arg(long, value_name = "A,B", value_delimiter = ',', conflicts_with = "eligible")]
    pub(crate) endorsed_by: Vec<String>,
    /// Maximum number of records in a report from this window on
    #[arg(long, value_name = "N", value_parser = crate::text::record_count)]
    pub(crate) records_max: Option<u32>,
}
