//! The defaults and the forecast of an improvement campaign.

use fieldmark_fl::schema::{Details, RecordOutcome, ViewOutcome};
use fieldmark_protocol::{Kind, RecordId};

use super::*;
use crate::series::campaigns::{Cost, epsilon};
use crate::testing::{Field, Signer, release};

/// A model whose author has measured it, and found it weak on dark images.
fn measured(labels: &[&str]) -> (Field, RecordId) {
    let mut field = Field::new();
    let model = release("1.0.0").with_labels(labels).encode();
    let model = field.operator.say(&mut field.store, Kind::Release, model);
    field.by_brightness(None, &[model], &[[60, 90, 90]]);
    (field, model)
}

fn table_model(field: &Field, model: RecordId) -> Improvable {
    let base = catalogue::release(&field.store, &model).unwrap().unwrap();
    Improvable {
        series: ModelSeries::of(&field.store, &base, &field.policy()).unwrap(),
        base,
        columns: vec![ColumnLevels {
            name: "age".into(),
            edges_micro: vec![30_000_000],
            ..ColumnLevels::default()
        }],
        part: ImprovedPart::Correction,
        target_range: None,
    }
}

fn drafted(field: &Field, model: &Improvable) -> (Campaign, ImprovementForecast) {
    let (campaign, forecast) = model.draft(&ImproveModel::default(), &field.store, 0).unwrap();
    assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
    let total = epsilon(&campaign, Cost::of(&campaign).unwrap().total());
    assert!((3.9..=4.0).contains(&total), "{total}");
    (campaign, forecast)
}

#[test]
fn a_campaign_takes_the_terms_of_the_series_and_a_free_name_and_version() {
    let (mut field, model) = measured(&["no", "yes"]);
    let model = table_model(&field, model);
    let (first, forecast) = drafted(&field, &model);
    assert_eq!(
        (first.name(), first.version.as_str()),
        ("digits-improved", "1.1.0")
    );
    assert_eq!(first.round.eligibility, field.eligibility);
    assert_eq!(
        first.round.committee,
        model.series.as_ref().unwrap().task.committee
    );
    assert_eq!((forecast.companies, forecast.records), (5, 400));
    assert_eq!(first.round.statistics.records_max, 10_000);
    let finding = &forecast.findings.unwrap()[0];
    assert_eq!(
        (finding.condition.as_str(), finding.reach.as_str()),
        ("dark images", "unreachable")
    );

    field
        .operator
        .say(&mut field.store, Kind::Campaign, first.encode());
    let (second, _) = drafted(&field, &model);
    assert_eq!(
        (second.name(), second.version.as_str()),
        ("digits-improved-2", "1.2.0")
    );
}

#[test]
fn the_forecast_counts_only_usable_records() {
    // Of every 100 records, so many have another label, and so many have none.
    let forecast = |unmatched: usize, unlabelled: usize, records: Option<u32>| {
        let mut field = Field::new();
        let model = release("1.0.0").with_labels(&["no", "yes"]).encode();
        let model = field.operator.say(&mut field.store, Kind::Release, model);
        let details = |record: usize| match record % 100 {
            at if at < unmatched => Details::unmatched(1, 1),
            at if at < unmatched + unlabelled => Details::unlabelled(1, 1),
            _ => Details {
                views: vec![vec![Some(ViewOutcome::of_score(1.0))]],
                ..Details::default()
            },
        };
        let outcomes = Vec::from_iter((0..2_000).map(details).map(RecordOutcome::detailed));
        let extra = Extra {
            missing_views: true,
            ..Extra::default()
        };
        field.measuring(&[model], extra, &outcomes);
        let request = ImproveModel {
            records,
            ..ImproveModel::default()
        };
        let (campaign, forecast) = table_model(&field, model)
            .draft(&request, &field.store, 0)
            .unwrap();
        // A dataset's unusable records still count towards its limit.
        assert_eq!(campaign.round.statistics.records_max, records.unwrap_or(10_000));
        forecast
    };
    let counts = |own: &ImprovementForecast| (own.records, own.unusable_records);
    let all = forecast(0, 0, None);
    assert_eq!(counts(&all), (400, None));
    let some = forecast(60, 0, None);
    assert_eq!(counts(&some), (160, Some(240)));
    assert!(some.detectable_gain > all.detectable_gain);
    assert_eq!(counts(&forecast(60, 0, Some(1_200))), (480, Some(720)));
    assert_eq!(counts(&forecast(0, 50, None)), (200, Some(200)));
    assert_eq!(counts(&forecast(0, 50, Some(1_200))), (1_200, None));
    let few = forecast(95, 0, None);
    assert!(few.warnings[0].contains("about 100 usable records"), "{few:?}");
}

#[test]
fn a_head_starts_from_the_published_one() {
    let (field, model) = measured(&["a", "b", "c"]);
    let model = Improvable {
        columns: Vec::new(),
        part: ImprovedPart::Head(Trained::head(16, 3)),
        ..table_model(&field, model)
    };
    let (campaign, _) = drafted(&field, &model);
    assert_eq!(
        (campaign.kind(), campaign.records),
        (CampaignKind::HeadImprovement, 1_600)
    );
    assert!(campaign.method.plan().unwrap().prior_micro > 0);
}

#[test]
fn a_regressor_needs_a_target_range() {
    let (field, model) = measured(&[]);
    let mut model = table_model(&field, model);
    let refusal = model
        .draft(&ImproveModel::default(), &field.store, 0)
        .unwrap_err();
    assert!(refusal.to_string().contains("target range"), "{refusal}");
    model.target_range = Some([0.0, 9.0]);
    assert!(drafted(&field, &model).1.regression);
}

#[test]
fn the_series_of_another_operator_is_ignored() {
    let mut field = Field::new();
    let model = field.ada.release(&mut field.store, "1.0.0");
    field.by_brightness(None, &[model], &[[60, 90, 90]]);
    assert!(table_model(&field, model).series.is_none());
}

#[test]
fn a_last_layer_has_a_round_of_statistics_and_names_its_basis() {
    let (field, model) = measured(&["a", "b", "c"]);
    let model = Improvable {
        columns: Vec::new(),
        part: ImprovedPart::LastLayer(LastLayer::new(768, 3)),
        ..table_model(&field, model)
    };
    let (campaign, forecast) = drafted(&field, &model);
    assert!(forecast.last_layer && last_layer::Setup::of(&campaign).is_some());
    assert_eq!(
        (campaign.kind(), campaign.rounds()),
        (CampaignKind::LastLayer, 16)
    );
    let parts = campaign.method.last_layer().unwrap().blobs();
    assert_eq!(parts.map(|part| part.size).sum::<usize>(), 4 * 768 * 257);
}

#[test]
fn an_embedding_has_a_round_for_each_slice_and_a_tagger_signs_its_types() {
    let (field, model) = measured(&["a", "b", "c"]);
    let tags = ["O", "B-PER", "I-PER"].map(str::to_owned).to_vec();
    for (part, rounds, parts, types) in [
        (ImprovedPart::Embedding(LastLayer::new(384, 0)), 10, false, 0),
        (ImprovedPart::Embedding(LastLayer::new(768, 0)), 16, true, 0),
        (ImprovedPart::Tagger(LastLayer::new(768, 3), tags), 16, true, 1),
    ] {
        let mut model = Improvable {
            columns: Vec::new(),
            part,
            ..table_model(&field, model)
        };
        model.base.release.labels.clear();
        let (campaign, _) = drafted(&field, &model);
        assert_ne!(
            embedding::Setup::of(&campaign).is_some(),
            last_layer::Setup::of(&campaign).is_some()
        );
        let (layer, structure) = (
            campaign.method.last_layer().unwrap(),
            campaign.round.statistics.extra.structure().unwrap(),
        );
        assert_eq!(
            (
                campaign.rounds(),
                layer.blobs().count() > 0,
                structure.types.len()
            ),
            (rounds, parts, types)
        );
    }
}

#[test]
fn a_round_needs_three_companies_unless_two_are_listed_or_stated() {
    let (field, model) = measured(&["no", "yes"]);
    let list = |count: u8| Eligibility::List((0..count).map(|at| Signer::identity(50 + at).author).collect());
    // The series has a minimum batch of 2, and its largest result has two reports.
    for (eligibility, companies, expected) in [
        (Eligibility::Members, None, (3, 3)),
        (list(3), None, (3, 3)),
        (list(2), None, (2, 2)),
        (list(3), Some(2), (2, 2)),
        (list(5), Some(5), (5, 4)),
    ] {
        let mut model = table_model(&field, model);
        let series = model.series.as_mut().unwrap();
        series.task.eligibility = eligibility;
        series.task.min_batch = 2;
        series.companies = 2;
        let request = ImproveModel {
            companies,
            ..ImproveModel::default()
        };
        let round = model.draft(&request, &field.store, 0).unwrap().0.round;
        assert_eq!((round.reports_expected, round.min_batch), expected);
    }
}

#[test]
fn a_campaign_is_open_only_on_request_although_its_series_is() {
    let (field, model) = measured(&["no", "yes"]);
    let mut model = table_model(&field, model);
    model.series.as_mut().unwrap().task.eligibility = Eligibility::Open;
    let mut request = ImproveModel::default();
    let refusal = model.draft(&request, &field.store, 0).unwrap_err();
    assert!(refusal.to_string().contains("state who may join"), "{refusal}");
    request.open = true;
    let (campaign, _) = model.draft(&request, &field.store, 0).unwrap();
    assert_eq!(campaign.round.eligibility, Eligibility::Open);
}
