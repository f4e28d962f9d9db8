//! A leaderboard as text: the headline, its tables, and the facts and notices below them.
//!
//! The default text has what is particular to the result, and fits one screen for three models.

use fieldmark_api::boards::{
    Board, BoardWithSpeed, Cell, Disclosures, Estimate, Fixed, MetricCell, ModelRow, PairDifference,
    Weaknesses, Without,
};
use fieldmark_api::notices::{Level, Notice};
use fieldmark_pages::ranks;

use super::class_shares::shares_text;
use super::speed;
use crate::{forest, text};

/// Stands for the caveats, which every leaderboard has.
const IN_GENERAL: &str = "Scores assume honest aggregators. More: --verbose, docs/guides/challenges.md";

/// The leaderboard with its author's fingerprint before each model whose name another author's model on it has too.
pub(in crate::commands) fn distinguished(found: &BoardWithSpeed) -> BoardWithSpeed {
    let mut shown = found.clone();
    let name = |model: &ModelRow| model.name.split('@').next().map(str::to_owned);
    for model in &mut shown.board.models {
        let is_namesake = |other: &ModelRow| other.author != model.author && name(other) == name(model);
        if let Some(author) = model
            .author
            .filter(|_| found.board.models.iter().any(is_namesake))
        {
            model.name = format!("{}/{}", author.fingerprint(), model.name);
        }
    }
    shown.board.rename_in_sites(&found.board);
    shown
}

/// A table of the overall metrics by model; nothing where there are scores alone.
fn metrics_text(board: &Board) -> Option<String> {
    let is_overall = |cell: &&MetricCell| cell.applies_to(board) && cell.is_overall(&board.clean_slice);
    let named = |cell: &MetricCell| match &cell.slice {
        Some(slice) => format!("{} {slice}", cell.title()),
        None => cell.title(),
    };
    let cells = || board.models.iter().flat_map(|model| &model.metrics);
    let mut names: Vec<String> = Vec::new();
    for name in cells().filter(is_overall).map(named) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    if names.is_empty() {
        return None;
    }
    let row = |model: &ModelRow| {
        let mut row = vec![("model", model.name.clone())];
        for name in &names {
            let mut overall = model.metrics.iter().filter(is_overall);
            row.push((name.as_str(), metric(overall.find(|cell| named(cell) == *name))));
        }
        row
    };
    let more = if cells().any(|cell| cell.slice.is_some()) {
        "\n(by slice and class: --format csv or --json)"
    } else {
        ""
    };
    Some(text::columns(board.models.iter().map(row)) + more)
}

fn metric(cell: Option<&MetricCell>) -> String {
    // The first model has none that compares with it.
    let Some(cell) = cell else {
        return "–".to_owned();
    };
    match (cell.value, cell.lo, cell.hi, &cell.reason) {
        (Some(value), Some(lo), Some(hi), _) => {
            let error = cell
                .binning_error
                .map(|error| format!(" (binning error ±{error})"));
            format!("{}{}", Estimate { value, lo, hi }, error.unwrap_or_default())
        }
        (.., Some(reason)) => format!("not estimable: {reason}"),
        _ => "not estimable".to_owned(),
    }
}

/// Each model against the best; nothing without a comparison.
fn differences_text(board: &Board) -> Option<String> {
    let row = |(model, pair): (&ModelRow, &PairDifference)| {
        vec![
            model.name.clone(),
            pair.behind().join(" "),
            pair.verdict(board.ranking.as_ref()).to_owned(),
        ]
    };
    let rows = Vec::from_iter(board.against_best().map(row));
    let difference = format!("minus {} [95% CI]", text::plain(&board.first()?.name));
    (!rows.is_empty()).then(|| text::table(&["model", &difference, "verdict"], &rows))
}

/// Releases beside those that they were made from; nothing where no parent is on the board.
fn parents_text(board: &Board) -> Option<String> {
    let row = |model: &ModelRow| {
        let against = model.against_parent.as_ref()?;
        let difference = format!("{:+}", against.difference);
        let verdict = fieldmark_api::campaigns::Outcome::of(&against.difference, board.ranking.as_ref())
            .label()
            .to_owned();
        Some(vec![
            model.name.clone(),
            against.name.clone(),
            difference,
            verdict,
        ])
    };
    let rows: Vec<Vec<String>> = board.models.iter().filter_map(row).collect();
    (!rows.is_empty()).then(|| text::table(&["model", "parent", "difference", "verdict"], &rows))
}

/// Field scores and ranks without each of the replicate groups; nothing where there are none.
fn groups_text(board: &Board) -> Option<String> {
    let groups = board.replicate_groups.as_ref()?.groups;
    let row = |model: &ModelRow| {
        let without = model.without_groups.as_ref()?;
        let left = |left: &Without| format!("{} (rank {})", number(left.score), ranks(left.rank));
        let range = without.field.map_or_else(
            || "–".to_owned(),
            |range| format!("{}–{}", range.lowest, range.highest),
        );
        let mut cells = vec![model.name.clone()];
        cells.extend(without.without.iter().map(left));
        cells.extend([range, text::yes(without.rank_changes).to_owned()]);
        Some(cells)
    };
    let rows: Vec<Vec<String>> = board.models.iter().filter_map(row).collect();
    if rows.is_empty() {
        return Some(format!("{groups} replicate groups"));
    }
    let without: Vec<String> = (1..=groups)
        .map(|group| format!("without group {group}"))
        .collect();
    let header: Vec<&str> = std::iter::once("model")
        .chain(without.iter().map(String::as_str))
        .chain(["range", "rank changes"])
        .collect();
    Some(text::table(&header, &rows))
}

/// A row for each model: ranks, scores, and how fast it is here.
fn models_text(found: &BoardWithSpeed) -> String {
    let board = &found.board;
    let has_strengths = board.strengths.is_some();
    let slices = if board.has_slices() {
        board.slices.as_slice()
    } else {
        &[]
    };
    let is_timed = found.speed.as_ref().is_some_and(|speeds| !speeds.is_empty());
    let header: Vec<&str> = ["rank", "model", "field score", "95% CI"]
        .into_iter()
        .chain(board.has_slices().then_some("worst slice [95% CI]"))
        .chain(slices.iter().map(String::as_str))
        .chain(has_strengths.then_some("strength"))
        .chain(["local p50", "local energy"].into_iter().filter(|_| is_timed))
        .collect();
    let full = |model: &ModelRow| {
        let mut cells = row(model, slices);
        // Before a release, and without one, every rank is possible, which reads like a result.
        if let Some(rank) = cells.first_mut().filter(|_| board.phase != "released") {
            "–".clone_into(rank);
        }
        cells.extend(has_strengths.then(|| strength(model)));
        let timed = found.speed.iter().flatten();
        let timed = timed.into_iter().find(|speed| speed.release == model.release);
        cells.extend(speed::cells(timed).into_iter().filter(|_| is_timed));
        cells
    };
    let rows: Vec<Vec<String>> = board.models.iter().map(full).collect();
    text::table(&header, &rows)
}

pub(in crate::commands) fn board_text(
    found: &BoardWithSpeed,
    disclosures: &Disclosures,
    is_verbose: bool,
) -> String {
    let board = &found.board;
    let conclusion = board.conclusion();
    let colon = if board.scenario.is_empty() { "" } else { ": " };
    let notices = board.all_notices(disclosures);
    let mut lead = [text::warnings(&conclusion.warnings), text::alerts(&notices)].concat();
    lead.extend(conclusion.headlines);
    match board.selection {
        Some(_) => lead.extend(conclusion.statements),
        None => lead.extend((!conclusion.statements.is_empty()).then(|| conclusion.statements.join(" "))),
    }
    lead.extend(board.undecided());
    let findings_max = if is_verbose {
        usize::MAX
    } else {
        Weaknesses::BRIEF_MAX
    };
    let sentences_max = if is_verbose || board.models.len() < 3 {
        usize::MAX
    } else {
        1
    };
    for model in &board.models {
        let sentences = model
            .weaknesses
            .iter()
            .flat_map(|it| it.sentences(&model.name, board.in_use.is_some(), findings_max));
        lead.extend(sentences.take(sentences_max));
    }
    lead.extend(conclusion.coverage);
    let title = text::plain(&format!("{}{colon}{}", board.name, board.scenario));
    let mut parts = vec![title, text::paragraph(&lead), models_text(found)];
    let plots = if is_verbose { forest::text } else { forest::brief };
    parts.extend(
        board
            .sites
            .as_deref()
            .map(|sites| plots(sites, board.metric_label())),
    );
    if is_verbose {
        parts.extend(differences_text(board));
        parts.extend(shares_text(&board.class_shares, "records"));
        parts.extend(metrics_text(board));
    }
    let mut groups = board.models.iter().flat_map(|model| &model.without_groups);
    parts.extend(groups_text(board).filter(|_| is_verbose || groups.any(|it| it.rank_changes)));
    parts.extend(parents_text(board));
    let mut lines = vec![if is_verbose {
        facts_text(board, disclosures) + "\n"
    } else {
        brief_facts(board)
    }];
    let notes = notices.iter().filter(|notice| notice.level() == Level::Note);
    let caveats = board.caveats.iter().filter(|_| is_verbose).cloned();
    lines.extend(
        caveats
            .chain(notes.map(Notice::to_string))
            .map(|note| format!("* {}", text::plain(&note))),
    );
    lines.extend((!is_verbose).then(|| IN_GENERAL.to_owned()));
    parts.push(lines.join("\n"));
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n")
}

/// Who measured what, and when.
fn brief_facts(board: &Board) -> String {
    let released = board
        .publication
        .released_at_ms
        .map(|at| format!(" {}", text::when(at)));
    let operator = board
        .publication
        .operator
        .as_ref()
        .map(|it| format!("; operator {it}"));
    let units = board.per_person.map_or("records", |_| "persons");
    let data = board.records.map(|records| {
        let (count, companies) = (records.value.to_f64(), board.contributors);
        format!(" on about {count:.0} {units} of {companies} companies")
    });
    text::fields(&[
        (
            "metric",
            format!(
                "{}{}, ε = {}",
                board.metric_label(),
                text::optional(data),
                board.epsilon
            ),
        ),
        (
            "phase",
            board.phase.clone() + &text::optional(released) + &text::optional(operator),
        ),
        ("abort", text::optional(board.abort.as_ref())),
    ])
}

/// What holds for the board as a whole.
fn facts_text(board: &Board, disclosures: &Disclosures) -> String {
    let publication = &board.publication;
    let cosigners = disclosures.witnesses.iter().filter(|witness| witness.cosigned);
    let cosigners: Vec<String> = cosigners.map(|witness| witness.party.to_string()).collect();
    let trusted = if board.committee.iter().all(|seat| seat.trusted) {
        "trusted"
    } else {
        "not all trusted"
    };
    let (epsilon, delta) = (text::decimal(board.epsilon), text::decimal(board.delta));
    let intervals = fieldmark_api::per_person::intervals(board.per_person.is_some());
    let unlabelled = board.in_use.as_ref().map(|in_use| estimate(in_use.unlabelled));
    let (shift, reports) = match board.per_site {
        true => (
            "max. score shift without one site",
            "each is published separately, with noise and without its name",
        ),
        false => ("max. score shift by one company", ""),
    };
    text::fields(&[
        ("operator", text::optional(publication.operator.as_ref())),
        (
            "released",
            publication.released_at_ms.map(text::when).unwrap_or_default(),
        ),
        ("cosigned by", cosigners.join(", ")),
        ("metric", board.metric_label().to_owned()),
        ("reports", reports.to_owned()),
        ("phase", board.phase.clone()),
        ("abort", board.abort.clone().unwrap_or_default()),
        (
            "companies",
            format!("{} (minimum {})", board.contributors, board.min_batch),
        ),
        (
            board
                .per_person
                .map_or("records (with privacy noise)", |_| "persons (with privacy noise)"),
            estimate(board.records),
        ),
        ("unlabelled", unlabelled.unwrap_or_default()),
        ("unlabelled fraction", text::optional(board.unlabelled_rate())),
        ("previous window", text::optional(board.previous)),
        (
            "privacy",
            format!("ε = {epsilon} at δ = {delta} per {}; {intervals}", board.unit),
        ),
        ("privacy if sampled", sampled_text(disclosures)),
        (
            "persons",
            text::optional(board.per_person.map(|terms| terms.limit())),
        ),
        (
            "committee",
            format!("{} aggregators, {trusted}", board.committee.len()),
        ),
        (
            "any significant difference",
            text::optional((board.models.len() > 1).then(|| text::yes(board.separable))),
        ),
        (shift, number(board.influence)),
        ("checkpoint (records and policy)", board.checkpoint.to_string()),
    ])
}

/// The guarantee for a company that reports a sample of its data; empty if the leaderboard's own ε covers that.
fn sampled_text(disclosures: &Disclosures) -> String {
    text::optional(disclosures.epsilon_sampled.map(|epsilon| {
        let epsilon = fieldmark_api::budgets::format_epsilon(epsilon.to_f64());
        format!("ε ≤ {epsilon} for a company that has more data than the task takes")
    }))
}

/// A score, or a dash.
pub(super) fn number(fraction: Option<Fixed>) -> String {
    fraction.map_or_else(|| "–".to_owned(), |fraction| fraction.to_string())
}

fn row(model: &ModelRow, slices: &[String]) -> Vec<String> {
    let interval = match (model.field.lo, model.field.hi) {
        (Some(lo), Some(hi)) => format!("[{lo}, {hi}]"),
        _ => "–".to_owned(),
    };
    let withdrawn = if model.withdrawn { " (withdrawn)" } else { "" };
    let origin = model
        .origin
        .as_ref()
        .map(|origin| format!(" ({origin})"))
        .unwrap_or_default();
    let by_slice = |slice: &String| match model.slices.get(slice) {
        Some(Cell {
            hidden: Some(reason), ..
        }) => format!("hidden: {reason}"),
        cell => number(cell.and_then(|cell| cell.score)),
    };
    let mut cells = vec![
        ranks(model.rank),
        format!("{}{origin}{withdrawn}", model.name),
        match &model.field.hidden {
            Some(reason) if slices.is_empty() => format!("hidden: {reason}"),
            _ => number(model.field.score),
        },
        interval,
    ];
    cells.extend((!slices.is_empty()).then(|| worst(model)));
    cells.extend(slices.iter().map(by_slice));
    cells
}

/// The slice with the worst score, and the interval of that score.
fn worst(model: &ModelRow) -> String {
    let slice = model.worst_slice.clone().unwrap_or_default();
    match model.worst_score {
        Some(score) => format!("{slice} [{}, {}]", score.lo, score.hi),
        None => slice,
    }
}

/// A model's Bradley–Terry strength with its interval.
fn strength(model: &ModelRow) -> String {
    model.strength.map_or_else(
        || "hidden".to_owned(),
        |found| {
            let [value, lo, hi] = [found.value, found.lo, found.hi].map(Fixed::to_f64);
            format!("{value:+.2} [{lo:+.2}, {hi:+.2}]")
        },
    )
}

fn estimate(found: Option<Estimate>) -> String {
    found.map_or_else(
        || "–".to_owned(),
        |found| {
            let [value, lo, hi] = [found.value, found.lo, found.hi].map(Fixed::to_f64);
            format!("about {value:.0} ({lo:.0} to {hi:.0})")
        },
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A board of one model, with these fields of the board and of the model.
    fn one_model(more: Value, of_model: Value) -> BoardWithSpeed {
        let id = "1".repeat(64);
        let merged = |mut one: Value, more: Value| {
            let more = more.as_object().unwrap().clone();
            one.as_object_mut().unwrap().extend(more);
            one
        };
        let model = json!({
            "release": id, "name": "m@1", "author": null, "rank": [1, 2], "score": null, "lo": null, "hi": null,
            "noise_lo": null, "noise_hi": null, "conservative": false, "bound": false, "slices": {}, "worst_slice": null,
            "calibration_gap": null, "metrics": [], "withdrawn": false,
        });
        let board = json!({
            "challenge": id, "name": "c", "scenario": "s", "task": id, "phase": "released", "abort": null, "checkpoint": id,
            "epsilon": 2.0, "delta": 1e-6, "unit": "source record", "eligibility": "list", "contributors": 0, "min_batch": 2,
            "records": null, "committee": [], "trusted": true, "trust_policy": id, "slices": ["clean"],
            "clean_slice": "clean", "metric": "accuracy", "separable": false, "influence": null,
            "expected": { "records": 1, "field": 0.1, "slice": 0.2 }, "models": [merged(model, of_model)], "caveats": [],
            "notices": ["n"], "inputs": [],
        });
        serde_json::from_value(merged(board, more)).unwrap()
    }

    fn text_of(more: Value, of_model: Value) -> String {
        board_text(&one_model(more, of_model), &Disclosures::default(), true)
    }

    #[test]
    fn three_models_fit_one_screen_and_verbose_has_the_rest() {
        use fieldmark_node_core::views::board::{Requirements, verify};

        for name in ["fraud", "fraud-sites", "polarity-in-use"] {
            let path = format!(
                "{}/../tests/fixtures/snapshots/{name}.proof",
                env!("CARGO_MANIFEST_DIR")
            );
            let proved = verify(&std::fs::read(path).unwrap(), &Requirements::default()).unwrap();
            let mut board = proved.board;
            let last = board.models.last().unwrap().clone();
            board.models.resize(3, last);
            let found = BoardWithSpeed { board, speed: None };
            let [brief, verbose] = [false, true].map(|it| board_text(&found, &proved.disclosures, it));
            assert!(brief.lines().count() <= 30, "{brief}");
            assert!(found.board.notices.iter().all(|notice| brief.contains(notice)));
            for rest in ["Privacy holds as long as", "checkpoint"] {
                assert!(verbose.contains(rest) && !brief.contains(rest), "{rest}");
            }
        }
    }

    #[test]
    fn verbose_prints_every_finding() {
        let findings = vec![fieldmark_results::Finding::default(); 5];
        let of_model = json!({ "findings": findings, "conditions_scored": 9, "windows_pooled": 1 });
        let found = one_model(json!({}), of_model);
        let texts = [false, true].map(|it| board_text(&found, &Disclosures::default(), it));
        assert_eq!(texts.map(|text| text.matches("fails on").count()), [3, 5]);
    }

    #[test]
    fn models_of_one_name_get_their_authors_fingerprints() {
        let row = |(name, digit): (&str, &str)| {
            let fields = json!({"name": name, "author": digit.repeat(64)});
            one_model(json!({}), fields).board.models.remove(0)
        };
        let mut found = one_model(json!({}), json!({}));
        found.board.models = [("m@1", "a"), ("m@2", "b"), ("n@1", "b"), ("n@2", "b")]
            .map(row)
            .into();
        let names = distinguished(&found)
            .board
            .models
            .into_iter()
            .map(|model| model.name);
        let expected = [
            "aaaaaaaaaaaaaaaaaaaa/m@1",
            "bbbbbbbbbbbbbbbbbbbb/m@2",
            "n@1",
            "n@2",
        ];
        assert_eq!(Vec::from_iter(names), expected);
    }

    #[test]
    fn scores_without_each_group_stand_in_a_table_of_their_own() {
        let groups = json!({ "replicate_groups": { "groups": 2, "reports": [3, 3], "seed": null } });
        let model = json!({ "rank": [1, 1], "score": 0.5, "without_groups": {
            "lowest": 0.25, "highest": 0.75, "rank_changes": true, "slices": {},
            "without": [
                { "group": 1, "score": 0.25, "rank": [1, 2] },
                { "group": 2, "score": 0.75, "rank": [1, 1] },
            ],
        } });
        let text = text_of(groups, model);
        for words in [
            "without group 2",
            "0.250 (rank 1–2)",
            "0.750 (rank 1)",
            "0.250–0.750",
            "yes",
        ] {
            assert!(text.contains(words), "{words}: {text}");
        }
        assert!(!text_of(json!({}), json!({})).contains("without group"));
    }

    #[test]
    fn a_share_outside_its_range_is_a_warning_and_beside_the_expected_one() {
        let share = json!({
            "class": "yes", "share": { "value": 0.26, "lo": 0.25, "hi": 0.27 }, "expected": [0.05, 0.2], "outside": true,
        });
        let model = json!({ "score": 0.5, "lo": 0.4, "hi": 0.6 });
        let text = text_of(json!({ "class_shares": [share], "per_site": true }), model);
        for words in [
            "within sites.",
            "Warning: Unexpected labels",
            "[25.0%, 27.0%]",
            "(outside)",
            "shift without one site",
        ] {
            assert!(text.contains(words), "{words}: {text}");
        }
    }

    #[test]
    fn the_epsilon_of_a_sampled_dataset_is_rounded_up() {
        let disclosures = Disclosures {
            epsilon_sampled: Some(Fixed(4_251_000)),
            ..Disclosures::default()
        };
        let text = board_text(&one_model(json!({}), json!({})), &disclosures, true);
        assert!(text.contains("ε ≤ 4.26 for a company"), "{text}");
    }

    #[test]
    fn a_feedback_window_has_no_corruption_metrics() {
        let model = json!({ "metrics": [{ "metric": "corruption-drop", "label": "Corruption drop", "conservative": false }] });
        let window = json!({ "in_use": { "window": 0, "windows": 52, "rate": 1.0 } });
        assert!(text_of(json!({}), model.clone()).contains("Corruption drop"));
        assert!(!text_of(window, model).contains("Corruption"));
    }

    #[test]
    fn an_open_leaderboard_is_marked_above_its_result() {
        let text = text_of(
            json!({ "eligibility": "open" }),
            json!({ "score": 0.5, "lo": 0.4, "hi": 0.6 }),
        );
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[2].starts_with("Warning: Anyone may contribute: one party"),
            "{text}"
        );
        assert_eq!(lines[3], "m@1 has a field score of 0.500 [0.400, 0.600].");
    }

    #[test]
    fn data_without_slices_has_no_worst_one() {
        let model = json!({ "score": 0.5, "worst_slice": "clean", "slices": { "clean": Cell::default() } });
        let text = text_of(json!({}), model.clone());
        assert!(!text.contains("clean") && !text.contains("worst"), "{text}");
        assert!(text_of(json!({ "slices": ["clean", "blur"] }), model).contains("worst slice"));
    }

    #[test]
    fn models_that_are_not_separated_get_a_bound_and_the_records_needed() {
        let (best, other) = ("1".repeat(64), "2".repeat(64));
        let pair = json!({
            "first": best, "second": other, "difference": { "value": 0.004, "lo": -0.002, "hi": 0.01001 },
            "conservative": false, "records_needed": 120_000,
        });
        let mut found = one_model(json!({ "differences": [pair] }), json!({ "score": 0.5 }));
        let second = one_model(
            json!({}),
            json!({ "release": other, "name": "n@1", "score": 0.496 }),
        );
        found.board.models.extend(second.board.models);
        let text = board_text(&found, &Disclosures::default(), true);
        for words in [
            "minus m@1 [95% CI]",
            "-0.0040 [-0.0100, +0.0020]  no significant difference",
            "m@1 and n@1 differ by at most 0.0101. About 120000 records",
        ] {
            assert!(text.contains(words), "{words}: {text}");
        }
    }

    #[test]
    fn a_release_stands_beside_its_parent() {
        let model = json!({ "against_parent": {
            "release": "ab".repeat(32), "name": "digits@1.0.0", "difference": { "value": -0.01, "lo": -0.03, "hi": 0.01 },
        } });
        let text = text_of(json!({}), model);
        assert!(
            text.contains("digits@1.0.0")
                && text.contains("-0.010 [-0.030, +0.010]  no significant difference"),
            "{text}"
        );
        assert!(!text_of(json!({}), json!({})).contains("parent"));
    }

    #[test]
    fn a_board_without_scores_shows_dashes_and_its_phase() {
        let text = text_of(json!({ "phase": "open" }), json!({}));
        assert!(
            !text.contains("1–2") && text.contains("phase") && text.contains("* n"),
            "{text}"
        );
        let rows: Vec<&str> = text.lines().collect();
        assert!(rows[3].starts_with("–") && rows[3].contains("m@1"), "{text}");
    }
}
