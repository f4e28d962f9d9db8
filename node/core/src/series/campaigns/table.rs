//! Table campaigns: the keys of their files, and the bins of their comparison.

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_api::challenges::Mistake;
use fieldmark_fl::registry::balanced_edges;
use fieldmark_fl::schema::{EntryKind, Schema};
use fieldmark_fl::table::{Layout, TableError, TableTraining};
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::task::{Contract, Task};

use super::draft::contract_sections;
use super::{Lesson, Trained, Trainer};
use crate::aggregation::params::{noises, schema_params};
use crate::specs::challenges::{edges, target_range};
use crate::specs::spec_file::{Checks, Spec as _};

/// The slice that holds a table's rows.
pub(super) const SLICE: &str = "clean";
/// Default of `version`.
const VERSION: &str = "1.1.0";
/// The fewest bins of a comparison, unless `bins` is lower.
const BINS_MIN: u16 = 4;
/// A site's score is hidden unless its rarer class has 6·σ·√(bins / 2) records. This is the square of twice that, over σ²·bins.
const SITE_MARGIN: f64 = 72.0;

/// The data contract of a table campaign's file, and its cells.
///
/// # Errors
/// The first section that a table cannot have.
pub fn table_contract(spec: &CampaignSpec) -> Result<(Contract, Layout), Mistake> {
    let (sections, mut checks) = (contract_sections(spec), Checks::default());
    sections.check(true, &mut checks);
    sections.check_classes(&[], &mut checks);
    checks.0.into_iter().next().map_or(Ok(()), Err)?;
    let contract = sections.contract(&[]).unwrap_or_default();
    contract
        .check()
        .map_err(|error| Mistake::new("column", error.to_string()))?;
    let range = target_range(spec.target_range)?.map(|range| range.ends());
    let layout = Layout::new(&contract, range).map_err(mistake)?;
    Ok((contract, layout))
}

fn mistake(error: TableError) -> Mistake {
    let (at, key) = (error.column, error.column.map_or("kind", |_| "column"));
    Mistake {
        at,
        ..Mistake::new(key, error.message)
    }
}

/// What the reports of a table campaign hold. `spec` is [`completed`].
pub(super) fn trained(spec: &CampaignSpec) -> Result<Trained, Mistake> {
    let name = if spec.rounds == 1 { "histograms" } else { "effects" };
    Ok(Trained {
        parameters: vec![name.to_owned()],
        length: table_contract(spec)?.1.length(spec.rounds).map_err(mistake)?,
    })
}

/// A file with the defaults of its kind.
pub(super) fn completed(spec: &CampaignSpec) -> CampaignSpec {
    let mut spec = spec.clone();
    if spec.kind().is_table() {
        spec.slices = vec![SLICE.to_owned()];
        spec.first_round_seconds.get_or_insert(spec.round_seconds);
        if spec.version.is_empty() {
            VERSION.clone_into(&mut spec.version);
        }
    }
    if spec.kind() == CampaignKind::Statistics {
        spec.rounds = 1;
    }
    spec
}

/// The metric of an additive campaign that states none, unless that is accuracy.
pub(super) fn default_metric(spec: &CampaignSpec) -> Option<&'static str> {
    match spec.kind() {
        CampaignKind::Additive if spec.target_range.is_some() => Some("rmse"),
        CampaignKind::Additive if spec.positive.is_some() && spec.class.len() == 2 => Some("auroc"),
        _ => None,
    }
}

/// Checks `kind`, the keys that it excludes, and the contract.
pub(super) fn check_keys(spec: &CampaignSpec, checks: &mut Checks) {
    let (kind, usual) = (spec.kind(), CampaignSpec::example());
    checks.need(
        spec.license.is_none() || kind == CampaignKind::Additive,
        "license",
        || "only an additive campaign has this key; remove it".to_owned(),
    );
    let Some(name) = &spec.kind else { return };
    if name != kind.name() {
        let message =
            format!("expected 'additive' or 'statistics', found '{name}'; remove the key to train `model`");
        return checks.say("kind", None, message);
    }
    let differs = |found: f64, usual: f64| found.to_bits() != usual.to_bits();
    let mut excluded = vec![
        ("train", !spec.train.is_empty()),
        ("slices", spec.slices.iter().any(|slice| slice != SLICE)),
        ("clip", differs(spec.clip, usual.clip)),
        ("scale", spec.scale.is_some()),
        ("prior", spec.prior.is_some()),
        ("public_rows", spec.public_rows.is_some()),
        ("text_bytes_max", spec.text_bytes_max.is_some()),
        ("pixels_max", spec.pixels_max.is_some()),
        ("plans_by_size", spec.plans_by_size.is_some()),
    ];
    if kind == CampaignKind::Statistics {
        excluded.extend([
            ("model", !spec.model.is_empty()),
            ("version", !spec.version.is_empty()),
            ("rounds", ![1, usual.rounds].contains(&spec.rounds)),
            ("learning_rate", differs(spec.learning_rate, usual.learning_rate)),
            (
                "comparison_epsilon",
                differs(spec.comparison_epsilon, usual.comparison_epsilon),
            ),
            ("per_site", spec.per_site),
            ("metric", spec.metric.is_some()),
            ("threshold", spec.threshold.is_some()),
            ("bins", spec.bins.is_some()),
            ("sums_share", spec.sums_share.is_some()),
            ("bounds", spec.bounds.is_some()),
            ("rehearsed", spec.rehearsed.is_some()),
        ]);
    }
    for (key, _) in excluded.into_iter().filter(|(_, is_set)| *is_set) {
        checks.0.retain(|mistake| mistake.key != key);
        checks.say(
            key,
            None,
            format!("does not apply to {name} campaigns; remove it"),
        );
    }
    checks.need(
        kind != CampaignKind::Additive || spec.rounds != 1,
        "rounds",
        || "round 1 releases only histograms; use at least 2 rounds, or `kind = \"statistics\"`".to_owned(),
    );
    let unfit = trained(&completed(spec))
        .err()
        .filter(|mistake| !checks.0.contains(mistake));
    checks.0.extend(unfit);
}

/// Places the bins of an additive campaign's comparison by the class balance that round 1 released. `None` if it has no bins.
pub(super) fn place_edges(task: &mut Task, lesson: &Lesson) -> Option<()> {
    let Trainer::Table(setup) = &lesson.trainer else {
        return None;
    };
    let training = TableTraining::new(setup, lesson.released.get(..1)?);
    let counts = training.statistics()?.label.get(..setup.layout.classes().len())?;
    let positives = *counts.get(usize::from(task.statistics.extra.positive?))?;
    // One record is held out for every four that train.
    fit_bins(
        task,
        [counts.iter().sum::<f64>() - positives, positives].map(|count| count / 4.0),
    )
}

/// Gives a comparison the bins that suit so many negative and positive records. Bins affect neither noise nor cost.
pub(super) fn fit_bins(task: &mut Task, counts: [f64; 2]) -> Option<()> {
    let most = edges::bins(&task.statistics.extra)?;
    let schema = Schema::new(&schema_params(task)).ok()?;
    let cell = schema
        .entries()
        .iter()
        .find(|entry| matches!(entry.kind, EntryKind::Ranked { .. }))?;
    let variance = task.privacy.sigma_squared as f64 * f64::from(noises(task)) / (cell.weight as f64).powi(2);
    let [negatives, positives] = counts.map(|count| count.max(1.0));
    // The binning error falls with the number of bins, and the noise grows with its square root. This about balances the two.
    let rarer_squared = positives.min(negatives).powi(2);
    let is_balanced = |bins: f64| bins.powi(3) * variance <= rarer_squared;
    // A site has only its own part of the records and of the noise's variance.
    let sites = task.groups(task.reports_max()) as f64;
    let shows_sites =
        |bins: f64| !task.is_per_site() || SITE_MARGIN * bins * variance * sites <= rarer_squared;
    let suits = |bins: &u16| is_balanced((*bins).into()) && shows_sites((*bins).into());
    let bins = (BINS_MIN..=most).rfind(suits).unwrap_or(BINS_MIN.min(most));
    let ranking = task.statistics.extra.ranking.as_mut()?;
    ranking.edges.fill(balanced_edges(positives / negatives, bins));
    Some(())
}
