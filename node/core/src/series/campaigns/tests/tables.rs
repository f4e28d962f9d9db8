//! Table campaigns: their files, a company without a sandbox, and the comparison with a constant base.

use fieldmark_fl::interval::Release as Aggregate;
use fieldmark_fl::schema::{EntryKind, Schema};
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::task::Task;
use fieldmark_results::isolation::IsolationLevel;

use super::*;
use crate::aggregation::params;
use crate::specs::challenges::golden::{self, NOW_MS};
use crate::specs::spec_file::{Refused, SpecFile};

const FILE: &str = include_str!("../golden/table.toml");

fn previewed(text: &str) -> Result<Campaign, Vec<String>> {
    let (node, file) = (
        golden::Node::new(),
        SpecFile::<CampaignSpec>::read(text.as_bytes())?,
    );
    let campaign = preview(&file.spec, &node.store, &node.operator, NOW_MS).map_err(|error| match error {
        Refused::Mistakes(mistakes) => file.located(&mistakes),
        Refused::Store(error) => panic!("{error}"),
    })?;
    assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
    Cost::of(&campaign).unwrap();
    Ok(campaign)
}

fn of_kind(kind: CampaignKind) -> Campaign {
    previewed(&FILE.replace("additive", kind.name())).unwrap()
}

#[test]
fn mistakes_are_reported_at_their_lines() {
    let told = |text: &str| previewed(text).err().unwrap_or_default();
    crate::testing::told_as_in(include_str!("../golden/table_mistakes.txt"), FILE, told);
}

#[test]
fn a_contract_is_enough_and_statistics_cost_one_round() {
    let additive = of_kind(CampaignKind::Additive);
    assert_eq!((additive.version.as_str(), additive.records), ("1.1.0", 20_000));
    assert_eq!(additive.round.statistics.slices, ["clean"]);
    assert_eq!(additive.round.statistics.extra.metric(), "auroc");
    let regression = previewed(&FILE.replace("positive = \"yes\"\n", "target_range = [0, 9]\n#")).unwrap();
    assert_eq!(regression.round.statistics.extra.metric(), "rmse");

    let mut statistics = of_kind(CampaignKind::Statistics);
    assert_eq!((statistics.base(), statistics.records), (None, 25_000));
    let cost = Cost::for_contributor(&statistics, true).unwrap();
    assert_eq!(cost.rounds, [cost.total()]);
    assert_eq!(held_out_needed(&statistics), None);
    statistics.round.statistics.releases = vec![RecordId::new([1; 32])];
    assert!(statistics.check().is_err());
}

#[test]
fn a_round_needs_all_companies_but_one_and_at_least_three() {
    for (companies, min_batch) in [(2, 2), (3, 3), (4, 3), (5, 4)] {
        let file = FILE.replace("companies = 20", &format!("companies = {companies}"));
        assert_eq!(previewed(&file).unwrap().round.min_batch, min_batch);
    }
}

/// A company without a sandbox, and its attempt to join a campaign whose base it has not downloaded.
fn joined(kind: CampaignKind, change: fn(&mut Campaign)) -> Result<(Node, CampaignView), String> {
    let (mut node, mut campaign) = (with_data(), of_kind(kind));
    node.options.policy.sandbox.available = IsolationLevel::Off;
    campaign.round.committee = committee();
    campaign.round.statistics.slices = vec!["field".into()];
    if kind == CampaignKind::Additive {
        campaign.round.statistics.releases =
            vec![node.learn(&author(), Kind::Release, Release::example().encode())];
    }
    change(&mut campaign);
    let id = node.learn(&author(), Kind::Campaign, campaign.encode());
    node.join(joining(id, Mode::Trusted, 4.0))
        .map_err(|error| error.message)?;
    let view = ledger::campaign(node.store(), &id).unwrap().unwrap();
    Ok((node, view))
}

fn position(view: &CampaignView) -> TaskPosition {
    TaskPosition {
        campaign: view.id,
        opens_at_ms: OPENS_AT_MS,
        ..TaskPosition::default()
    }
}

#[test]
fn a_company_needs_no_sandbox_trust_or_download() {
    for kind in [CampaignKind::Additive, CampaignKind::Statistics] {
        let (mut node, view) = joined(kind, |_| {}).unwrap();
        assert_eq!(
            enrolment(node.store(), &view.id).unwrap().unwrap().mode,
            Mode::Isolated
        );
        let task = view.campaign.task(&position(&view));
        let step = node.learn(&author(), Kind::Task, task.encode());
        node.now = OPENS_AT_MS;
        assert!(join(&mut node, &[step]).contains_key(&step));
        let lesson = lesson(node.store(), &task).unwrap().unwrap();
        assert!(matches!(lesson.trainer, Trainer::Table(setup) if setup.layout.columns().len() == 2));
    }
}

#[test]
fn a_company_refuses_rounds_that_do_not_fit_the_contract() {
    let shorter = joined(CampaignKind::Statistics, |campaign| {
        campaign
            .round
            .statistics
            .extra
            .contract
            .as_mut()
            .unwrap()
            .columns
            .pop();
    });
    assert!(
        shorter
            .err()
            .unwrap()
            .contains("does not match its data contract")
    );
}

#[test]
fn the_author_may_move_the_bins_but_not_add_any() {
    let (mut node, view) = joined(CampaignKind::Additive, |_| {}).unwrap();
    for (bins, follows) in [(4, true), (32, true), (33, false)] {
        let mut task = view.campaign.compared(&position(&view), RecordId::new([8; 32]));
        let edges = &mut task.statistics.extra.ranking.as_mut().unwrap().edges;
        edges.fill(fieldmark_fl::registry::balanced_edges(0.03, bins));
        assert_eq!(
            params::check(&task).unwrap(),
            Cost::of(&view.campaign).unwrap().comparison
        );
        let id = node.learn(&author(), Kind::Task, task.encode());
        let step = fieldmark_ledger::tasks::task(node.store(), &id).unwrap().unwrap();
        assert_eq!(is_step(node.store(), &step).unwrap(), follows);
        assert!(
            Task {
                training: None,
                ..task
            }
            .check()
            .is_err()
        );
    }
}

#[test]
fn a_result_beats_its_constant_base_with_rare_positives_and_with_few_records() {
    let mut campaign = previewed(&format!("comparison_epsilon = 4\n{FILE}")).unwrap();
    campaign.round.committee.push(committee()[0]);
    // The scores of each class are logistic, with a standard deviation of `gap` and means that are `gap`² apart.
    for (counts, gap, auroc) in [([4_850.0, 150.0], 1.0, 0.77), ([82.0, 102.0], 1.7, 0.89)] {
        let mut task = campaign.compared(&TaskPosition::default(), RecordId::new([8; 32]));
        table::fit_bins(&mut task, counts).unwrap();
        let edges = &task.statistics.extra.ranking.as_ref().unwrap().edges[1];
        let count = |model: u16, cell: usize| {
            let (class, bin) = (cell / (edges.len() + 1), cell % (edges.len() + 1));
            let mean = (counts[1] / counts[0]).ln() + gap * gap * [-0.5, 0.5][class];
            let below = |bin: usize| match edges.get(bin) {
                Some(edge) if model == 1 => {
                    1.0 / (1.0 + (1.81 * (mean - f64::from(*edge) / 1e6) / gap).exp())
                }
                _ => 1.0,
            };
            counts[class] * (below(bin) - bin.checked_sub(1).map_or(0.0, below))
        };
        let schema = Schema::new(&params::schema_params(&task)).unwrap();
        let sum = Vec::from_iter(schema.entries().iter().map(|entry| {
            let value = match entry.kind {
                EntryKind::Ranked { model, cell, .. } => count(model, cell.into()),
                EntryKind::Records | EntryKind::Views { .. } => counts[0] + counts[1],
                _ => 0.0,
            };
            i128::from(fieldmark_fl::cast::to_u64(value * entry.weight as f64))
        }));
        let aggregate = Aggregate::new(&schema, &sum, task.privacy.sigma_squared, 3).unwrap();
        let found = &fieldmark_fl::rank::rank(&aggregate).comparisons[0];
        assert!(
            aggregate.shows_any() && found.interval.high.to_f64() < 0.0,
            "{found:?}"
        );
        assert!(
            (0.5 - found.difference.to_f64() - auroc).abs() < 0.03,
            "{found:?}"
        );
    }
}

#[test]
fn results_for_each_site_are_checked_to_fit_before_any_round() {
    let file = |keys: &str| format!("per_site = true\n{keys}{FILE}");
    let campaign = previewed(&file("")).unwrap();
    assert!(!campaign.round.is_per_site());
    for (joined, accepted) in [(0, 20), (19, 19), (60, 20)] {
        let position = TaskPosition {
            reports_expected: joined,
            ..TaskPosition::default()
        };
        let task = campaign.compared(&position, RecordId::new([8; 32]));
        assert!(task.is_per_site() && params::check(&task).is_ok());
        assert_eq!(task.reports_expected, accepted);
    }
    assert!(held_out_needed(&campaign) > held_out_needed(&of_kind(CampaignKind::Additive)));
    let error = |text: String| previewed(&text).unwrap_err().concat();
    assert!(error(file("bins = 50\n")).contains("the comparison of 20 sites"));
    assert!(error(file("").replace("companies = 20", "companies = 51")).contains("at most 50 companies"));
    assert!(error(file("").replace("additive", "statistics")).contains("does not apply"));
}
