//! The challenge file that the options of `feedback plan` and `feedback create` describe.

use std::path::Path;

use fieldmark_api::challenges::LevelsSpec;
use fieldmark_fl::registry::MAE;
use fieldmark_node::home::Home;
use fieldmark_node::services::disclosure::record_topics;
use fieldmark_node_core::series::feedback::RECORDS_DEFAULT;
use fieldmark_node_core::series::feedback::offers::Statement;
use fieldmark_node_core::specs::challenges::listed;
use fieldmark_protocol::task::{BATCH_DEFAULT, ExternalModel, FIELD_SLICE, default_min_batch};
use serde_json::{Value, json};

use crate::args::feedback::RequestSeries;
use crate::output::Output;

/// The longest time for which a window accepts reports.
const WINDOW_SECONDS_MAX: u64 = 86_400;
/// The longest period with which a series needs no history to have an early result, in seconds.
const SHORT_PERIOD_SECONDS: u64 = 3_600;

/// Whether the first window opens at once, for the requests that companies already have. A label delay would be cut short.
pub(super) fn has_history(args: &RequestSeries) -> bool {
    !args.ratings && args.label_delay.is_none() && args.every > SHORT_PERIOD_SECONDS && args.windows > 1
}

/// When the first window closes early. By default only that of an endorsed series does: fake identities could fill an open one, and
/// an operator who chooses the companies expects all of them.
fn reports_expected(args: &RequestSeries) -> Option<u32> {
    let default = (!args.endorsed_by.is_empty()).then_some(BATCH_DEFAULT);
    args.reports_expected.or(default).filter(|_| has_history(args))
}

/// The number of companies in `--eligible`, unless it is absent, or admits members or invitees.
pub(super) fn listed_count(args: &RequestSeries) -> Option<usize> {
    let count = listed(Some(args.eligible.as_slice())).map(<[_]>::len);
    count.filter(|count| *count > 0)
}

/// Without history, the first window opens once a whole period's labels have had their time.
pub(super) fn file(args: &RequestSeries, public_rows: Option<&str>) -> String {
    let name = args.name.clone().unwrap_or_else(|| default_name(args));
    let field = vec![FIELD_SLICE.to_owned()];
    let slices = if args.slices.is_empty() {
        &field
    } else {
        &args.slices
    };
    let statement = Statement {
        purpose: args.purpose.clone(),
        contact: args.contact.clone(),
    };
    let opens_in = match has_history(args) {
        true => 0,
        false => args.every.saturating_add(args.label_delay.unwrap_or(0)),
    };
    let eligible = (!args.eligible.is_empty()).then_some(&args.eligible);
    let mut file = keys(&[
        ("name", json!(name)),
        ("scenario", json!(statement.scenario())),
        ("models", json!(args.models)),
        ("committee", json!(args.committee)),
        ("clean_slice", json!(slices.first())),
        ("epsilon", json!(args.epsilon)),
        ("delta", json!(1e-6)),
        ("per_person", json!(args.per_person.then_some(true))),
        ("windows_per_person", json!(args.windows_per_person)),
        ("records_max", json!(args.records_max.unwrap_or(RECORDS_DEFAULT))),
        ("text_bytes_max", json!(args.text_bytes_max)),
        (
            "min_batch",
            json!(default_min_batch(listed_count(args), args.reports_expected)),
        ),
        ("window_seconds", json!(args.every.min(WINDOW_SECONDS_MAX))),
        ("opens_in_seconds", json!(opens_in)),
        ("reports_expected", json!(reports_expected(args))),
        ("eligible", json!(eligible)),
        (
            "endorsed_by",
            json!((!args.endorsed_by.is_empty()).then_some(&args.endorsed_by)),
        ),
        ("open", json!(args.open.then_some(true))),
        ("metric", json!(metric(args))),
        ("positive", json!(args.positive)),
        ("classes", json!(classes(args))),
        ("target_range", json!(args.target_range)),
        ("public_rows", json!(public_rows)),
        (
            "allow_private_data",
            json!(args.allow_private_data.then_some(true)),
        ),
        ("types", json!((!args.types.is_empty()).then_some(&args.types))),
        ("normaliser", json!(args.normaliser)),
        ("language", json!(args.language)),
        ("threshold", json!(args.threshold)),
        ("conditions", json!(conditions(args))),
        ("publish_levels", json!(args.publish_levels.then_some(true))),
    ]);
    file += "\n[feedback]\n";
    file += &feedback_keys(args);
    for slice in slices {
        file += &format!("\n[[slice]]\nname = {}\n", json!(slice));
    }
    file
}

/// A regressor is scored in its target's unit.
fn metric(args: &RequestSeries) -> Option<&str> {
    let stated = args.ratings.then_some("rating").or(args.metric.as_deref());
    stated.or(args.target_range.is_some().then_some(MAE.name))
}

/// A section `[[levels]]` for each column.
pub(super) fn levels(columns: &[LevelsSpec]) -> Result<String, toml::ser::Error> {
    let section = |levels| {
        Ok(format!(
            "\n[[levels]]\n{}",
            toml::to_string::<LevelsSpec>(levels)?
        ))
    };
    columns.iter().map(section).collect()
}

fn conditions(args: &RequestSeries) -> Option<bool> {
    (args.no_conditions || args.topics.is_some()).then_some(!args.no_conditions)
}

/// The section `[topics]` for the examples at `path`. The node of `home` will refuse to sign it if they are registered records.
pub(super) fn topics(home: Option<&Home>, path: &Path, out: &Output) -> anyhow::Result<String> {
    let (topics, note) = fieldmark_pipeline::read_topics(path)?;
    if let Some(home) = home {
        record_topics(home, &topics, path, &fieldmark_pipeline::topic_texts(path)?)?;
    }
    out.note(&format!(
        "{note}; their names and centroids are public in the series"
    ));
    let encoded =
        |centroid: &Vec<i8>| hex::encode(Vec::from_iter(centroid.iter().map(|value| value.cast_unsigned())));
    let section = keys(&[
        ("features", json!(topics.features)),
        ("names", json!(topics.names)),
        (
            "centroids",
            json!(Vec::from_iter(topics.centroids.iter().map(encoded))),
        ),
        ("similarity_min_micro", json!(topics.similarity_min_micro)),
    ]);
    Ok(format!("\n[topics]\n{section}"))
}

fn feedback_keys(args: &RequestSeries) -> String {
    let follows = !args.no_follow && !args.ratings && has_releases(args);
    keys(&[
        ("period_seconds", json!(args.every)),
        ("windows", json!(args.windows)),
        ("rate", json!(1.0)),
        ("label_delay", json!(args.label_delay)),
        ("default_label", json!(args.default_label)),
        ("check_labels", json!(args.no_label_check.then_some(false))),
        ("follow_releases", json!(follows.then_some(true))),
        (
            "score_logs",
            json!((!args.no_logs && !args.ratings).then_some(true)),
        ),
        ("history", json!(has_history(args).then_some(true))),
        ("label_rate", json!(args.label_rate)),
        ("requests", json!(args.requests)),
        ("input_bytes", json!(args.input_bytes)),
    ])
}

fn has_releases(args: &RequestSeries) -> bool {
    args.models
        .iter()
        .any(|name| ExternalModel::parse(name).is_none())
}

/// `None` if they follow from a release, or are not needed.
fn classes(args: &RequestSeries) -> Option<Vec<String>> {
    if !args.classes.is_empty() {
        return Some(args.classes.clone());
    }
    let positive = args.positive.as_ref().filter(|_| !has_releases(args))?;
    let default = args.default_label.clone().filter(|label| label != positive);
    Some(vec![
        default.unwrap_or_else(|| format!("not {positive}")),
        positive.clone(),
    ])
}

/// A line for each key that has a value. These JSON values are also TOML.
fn keys(keys: &[(&str, Value)]) -> String {
    let stated = keys.iter().filter(|(_, value)| !value.is_null());
    stated.map(|(key, value)| format!("{key} = {value}\n")).collect()
}

fn default_name(args: &RequestSeries) -> String {
    let model = args.models.first().map_or("", String::as_str);
    let model = ExternalModel::parse(model).map_or_else(|| model.to_owned(), |model| model.name);
    let name = model.rsplit('/').next().and_then(|name| name.split('@').next());
    let name = name.unwrap_or_default().to_ascii_lowercase();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    format!("{name:.48}-in-use")
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};
    use fieldmark_api::challenges::ChallengeSpec;
    use fieldmark_node_core::series::feedback::offers::planned;
    use fieldmark_node_core::specs::challenges::Draft;
    use fieldmark_node_core::specs::spec_file::SpecFile;
    use fieldmark_protocol::task::ConditionFamily;

    use super::*;

    fn args(options: &str) -> RequestSeries {
        let is_stated = options.contains("--eligible") || options.contains("--open");
        let open = if is_stated { "" } else { " --open" };
        let line = format!("plan {options} --committee a,b{open}");
        let command = RequestSeries::augment_args(clap::Command::new("plan"));
        let matches = command.try_get_matches_from(line.split(' ')).unwrap();
        RequestSeries::from_arg_matches(&matches).unwrap()
    }

    fn spec(options: &str) -> ChallengeSpec {
        let text = file(&args(options), None);
        let spec = SpecFile::<ChallengeSpec>::read(text.as_bytes()).unwrap().spec;
        assert_eq!(Draft(&spec).mistakes(), []);
        spec
    }

    #[test]
    fn a_requested_series_is_valid_and_shows_scores_in_all_its_windows() {
        let spec = spec("acme/triage@1.0.0 rival --slices north,south --label-delay 1h");
        assert_eq!(
            (spec.name.as_str(), spec.opens_in_seconds),
            ("triage-in-use", 608_400)
        );
        let forecast = planned(&spec).unwrap().unwrap();
        assert!(
            forecast.windows == 52 && forecast.half_width.is_some(),
            "{forecast:?}"
        );
    }

    #[test]
    fn a_forecast_counts_the_labels_among_the_requests_that_a_window_holds() {
        let records = |options: &str| {
            planned(&spec(&format!("m --label-rate 0.02{options}")))
                .unwrap()
                .unwrap()
                .records
        };
        // 1 GiB holds about 4,096 inputs of 256 KiB.
        assert_eq!(
            ["", " --requests 10000", " --input-bytes 200000"].map(records),
            [1_000, 200, 82]
        );
    }

    #[test]
    fn an_option_switches_off_only_what_it_names() {
        let parts = |options: &str| {
            let spec = spec(&format!("m --target-range -5,5 {options}"));
            assert_eq!(spec.metric.as_deref(), Some("mae"));
            let extra = Draft(&spec).extra().unwrap();
            assert!(extra.starts_with_history, "{options}");
            [
                extra.scores_logs(),
                extra.checks_labels,
                !extra.conditions.is_empty(),
            ]
        };
        assert_eq!(parts(""), [true, true, true]);
        assert_eq!(parts("--no-logs"), [false, true, true]);
        assert_eq!(parts("--no-label-check"), [true, false, true]);
        assert_eq!(parts("--no-conditions"), [true, true, false]);
    }

    #[test]
    fn a_default_label_is_a_class_of_the_task_and_replaces_the_label_check() {
        let extra = |options| Draft(&spec(options)).extra().unwrap();
        assert!(extra("external:m --positive fraud").checks_labels);
        let extra = extra("external:m --positive fraud --default-label legit --label-wait 30d");
        assert_eq!(extra.classes, ["legit", "fraud"]);
        assert_eq!(
            (extra.default_label.as_deref(), extra.checks_labels),
            (Some("legit"), false)
        );

        let mut unknown = spec("m --classes a,b --default-label a --label-delay 1h");
        unknown.feedback.as_mut().unwrap().default_label = Some("c".into());
        let error = Draft(&unknown).extra().unwrap_err().to_string();
        assert!(error.contains("'c' is not one of the classes (a, b)"), "{error}");
    }

    #[test]
    fn the_first_window_opens_at_once_and_closes_early_only_for_endorsed_companies() {
        let first = |options| {
            let spec = spec(options);
            (
                spec.opens_in_seconds,
                spec.reports_expected,
                spec.feedback.unwrap().history,
            )
        };
        assert_eq!(first("m"), (0, 0, true));
        assert_eq!(first("m --eligible @invited"), (0, 0, true));
        assert_eq!(first("m --eligible a,b"), (0, 0, true));
        assert_eq!(first("m --eligible a,b --reports-expected 2"), (0, 2, true));
        assert_eq!(
            first("m --eligible @invited --label-delay 1h"),
            (608_400, 0, false)
        );
        assert_eq!(first("m --every 60s"), (60, 0, false));
    }

    #[test]
    fn a_result_needs_three_companies_unless_two_are_listed_or_expected() {
        for (options, min_batch) in [
            ("m --open", 3),
            ("m --eligible @invited,a", 3),
            ("m --eligible a,b,c", 3),
            ("m --eligible a,b", 2),
            ("m --eligible a,b,c --reports-expected 2", 2),
        ] {
            assert_eq!(spec(options).min_batch, min_batch, "{options}");
        }
    }

    #[test]
    fn a_series_is_open_only_with_the_option() {
        assert!(spec("m --open").open && !spec("m --eligible a,b").open);
        let unstated = RequestSeries {
            open: false,
            ..args("m")
        };
        let spec = SpecFile::<ChallengeSpec>::read(file(&unstated, None).as_bytes())
            .unwrap()
            .spec;
        let mistakes = Draft(&spec).mistakes();
        assert_eq!(
            Vec::from_iter(mistakes.iter().map(|mistake| mistake.key.as_str())),
            ["open"]
        );
    }

    #[test]
    fn the_limits_on_records_and_texts_reach_the_task() {
        assert_eq!(spec("m").records_max, 1_000);
        let limited = spec("m --records-max 500 --text-bytes-max 256");
        assert!(Draft(&limited).has_conditions());
        assert_eq!(Draft(&limited).extra().unwrap().text_bytes_max, 256);
    }

    #[test]
    fn the_topics_of_examples_reach_the_task_unchanged() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("examples.csv");
        let rows = "billing,The invoice was charged twice.\ndelivery,The courier lost my parcel.\n".repeat(5);
        std::fs::write(&path, format!("topic,text\n{rows}")).unwrap();
        let series = file(&args("m --topics examples.csv"), None);
        let section = topics(None, &path, &Output::new(false, true)).unwrap();
        let text = format!("{series}{section}\n[inputs]\nkind = 'text'\n");
        let spec = SpecFile::<ChallengeSpec>::read(text.as_bytes()).unwrap().spec;

        let (expected, _) = fieldmark_pipeline::read_topics(&path).unwrap();
        assert_eq!(expected.names, ["billing", "delivery"]);
        let families = Draft(&spec).extra().unwrap().conditions.families;
        assert_eq!(families.last(), Some(&ConditionFamily::Topics(expected)));
    }

    #[test]
    fn a_series_can_require_persons() {
        let windows = |options| {
            planned(&spec(options))
                .unwrap()
                .unwrap()
                .per_person
                .map(|terms| terms.windows)
        };
        let options = [
            "triage",
            "triage --per-person",
            "triage --per-person --windows-per-person 4",
        ];
        assert_eq!(options.map(windows), [None, Some(Some(1)), Some(Some(4))]);
    }

    #[test]
    fn a_series_of_ratings_follows_no_releases() {
        let spec = spec("ollama:qwen3:8b --ratings");
        assert_eq!(spec.name, "qwen3-8b-in-use");
        assert!(!spec.feedback.unwrap().follow_releases);
    }
}
