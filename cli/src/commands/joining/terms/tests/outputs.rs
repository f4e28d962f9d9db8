//! Every clause is on the terminal's screen, in the dry run and in the consent form, for every kind, source, mode and runtime.

use std::collections::BTreeSet;

use fieldmark_api::approvals::ApprovalRequest;
use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::{CampaignFacts, JoinPreview, Mode, PerSite, SeriesFacts};
use fieldmark_api::clauses::{self, Chosen, ChosenData, Clause, ClauseCode};
use fieldmark_api::consents::JoinChoice;
use fieldmark_api::series::JoinKind;
use fieldmark_pages::console::{self, Frame, Visitor};
use fieldmark_results::isolation::IsolationLevel;
use serde_json::json;

use super::{form, id, in_full, preview, screen, with_dataset};

/// Each kind with each of its sources, and whether it follows. Supplied scores are a dataset in trusted mode with an external model.
const JOINS: [(JoinKind, ChosenData, bool); 9] = [
    (JoinKind::Challenge, ChosenData::UnreadFile, false),
    (JoinKind::Challenge, ChosenData::Registered, false),
    (JoinKind::Challenge, ChosenData::CountedFile, true),
    (JoinKind::Challenge, ChosenData::Registered, true),
    (JoinKind::Feedback, ChosenData::CountedFile, true),
    (JoinKind::Feedback, ChosenData::Registered, true),
    (JoinKind::Feedback, ChosenData::Traffic, true),
    (JoinKind::Campaign, ChosenData::UnreadFile, true),
    (JoinKind::Campaign, ChosenData::Registered, true),
];
const EXTERNAL: &str = "your own";
const NO_MODEL: &str = "none";
const RUNTIMES: [&str; 6] = ["onnx", "torchscript", "gguf", "python", EXTERNAL, NO_MODEL];

/// The clauses about what happens before a request is filed: a file is registered, and an open series is accepted.
const BEFORE_FILING: [ClauseCode; 4] = [
    ClauseCode::Unregistered,
    ClauseCode::LargeDataset,
    ClauseCode::DistinctRecords,
    ClauseCode::OpenUnaccepted,
];

/// What is switched on, one at a time.
const VARIATIONS: &[fn(&mut Case)] = &[
    |_| {},
    |case| case.preview.isolation = Some(IsolationLevel::Reduced),
    |case| case.preview.isolation = Some(IsolationLevel::ReducedWithoutLandlock),
    |case| case.preview.isolation = Some(IsolationLevel::Off),
    |case| case.preview.per_site = Some(PerSite::Report),
    |case| case.preview.per_person = true,
    |case| case.preview.sampled = true,
    |case| case.preview.committee[0].trusted = false,
    |case| case.preview.noisy_send_time = true,
    |case| case.preview.vendor_trust = case.preview.mode == Mode::Trusted,
    |case| case.preview.leaves.conditions = Some("age".to_owned()),
    |case| case.preview.standing = Some(JoinChoice::default()),
    |case| case.preview.eligibility = "open".to_owned(),
    |case| case.preview.min_batch = 2,
    |case| case.facts().contact = Some("<ada@example.org> & \"others\"".to_owned()),
    |case| case.facts().checks_labels = true,
    |case| case.chosen.send_data_to = vec!["models.example.org".to_owned()],
    |case| {
        let shared = |source: &str| json!({ "source": source, "traffic": "served.net", "epsilon_limit": 4.0, "part_left": 0.4 });
        case.preview.shared_budgets =
            serde_json::from_value(json!([shared("wards"), shared("wards.2")])).unwrap();
    },
    |case| case.chosen.options.distinct_traffic = true,
    |case| case.chosen.options.new_budget = true,
    |case| case.chosen.options.distinct_records = true,
    |case| {
        if let Some(count) = &mut case.chosen.choice.version_windows {
            *count = 1;
            case.facts().loop_budget = Some([8.0, 9.0]);
        }
    },
];

#[derive(Clone)]
struct Case {
    preview: JoinPreview,
    chosen: Chosen,
}

impl Case {
    fn new(chosen: Chosen, runtime: &str) -> Self {
        let mut preview = preview();
        preview.mode = chosen.choice.mode;
        preview.isolation = Some(IsolationLevel::Full);
        preview.operator = serde_json::from_value(json!({ "identity": id("f"), "name": "lab" })).unwrap();
        preview.models[0].runtime = Some(runtime.to_owned());
        match runtime {
            EXTERNAL => preview.models[0].author = None,
            NO_MODEL => preview.models.clear(),
            _ => {}
        }
        let campaign = CampaignFacts {
            rounds: 3,
            trains_model: true,
            sampled_epsilon: Some(4.2),
            ..CampaignFacts::default()
        };
        preview.series = Some(Box::new(SeriesFacts {
            purpose: Some("Road signs".to_owned()),
            records_max: 500,
            campaign: (chosen.kind == JoinKind::Campaign).then_some(campaign),
            ..SeriesFacts::default()
        }));
        Self { preview, chosen }
    }

    fn facts(&mut self) -> &mut SeriesFacts {
        self.preview.series.as_deref_mut().unwrap()
    }

    /// The page of the request that this join files.
    fn page(&self) -> String {
        let Self { preview, chosen } = self;
        let choice = &chosen.choice;
        let terms = json!({
            "kind": chosen.kind, "record": id("2"), "follows": chosen.follows, "mode": choice.mode,
            "data": { "name": "ward-7", "version": id("3"), "source": "wards", "records": 100, "reading": "" },
            "isolation": preview.isolation, "epsilon_max": choice.budget, "traffic": choice.traffic,
            "send_data_to": chosen.send_data_to, "new_budget": chosen.options.new_budget,
            "distinct_traffic": chosen.options.distinct_traffic,
            "version_windows": choice.version_windows.filter(|count| *count > 0),
        });
        let request = json!({
            "id": "1", "digest": "1", "state": "waiting", "detail": "", "can_withdraw": true, "terms": terms,
            "form": form(preview, &clauses::scope(preview, chosen).join(" ")), "requested_at_ms": 0, "decisions": [],
        });
        let request: ApprovalRequest = serde_json::from_value(request).unwrap();
        let frame = Frame {
            node: Participant {
                identity: request.form.operator,
                name: None,
            },
            visitor: Visitor::Owner,
            base: "/console".to_owned(),
        };
        frame.render(&console::request(&request, &frame))
    }

    fn assert_in_terminal(&self, all: &[Clause]) {
        let short = screen(self.chosen.kind, "signs", all);
        let full = in_full(all);
        let lines = BTreeSet::from_iter(full.lines().map(str::trim_start));
        for clause in all {
            let summary = clause.summary.as_str();
            let first = format!("{}: {summary}", clause.code.topic().heading);
            assert!(short.contains(summary), "{clause:?} is missing from\n{short}");
            let has_summary = lines.contains(summary) || lines.contains(first.as_str());
            let has_detail = clause.detail.iter().all(|line| lines.contains(line.as_str()));
            assert!(has_summary && has_detail, "{clause:?} is missing from\n{full}");
        }
    }

    fn assert_in_form(&self, all: &[Clause]) {
        let mut filed = self.chosen.clone();
        if filed.data != ChosenData::Traffic {
            filed.data = ChosenData::Registered;
        }
        let filed = clauses::of(&self.preview, &filed);
        let is_lasting = |clause: &&Clause| !BEFORE_FILING.contains(&clause.code);
        let codes = |all: &[Clause]| Vec::from_iter(all.iter().filter(is_lasting).map(|clause| clause.code));
        assert_eq!(codes(all), codes(&filed));

        let texts = texts(&self.page());
        for clause in filed.iter().filter(is_lasting) {
            let has_detail = match clause.code {
                ClauseCode::Scope => texts.contains(&clause.detail.join(" ")),
                _ => clause.detail.iter().all(|line| texts.contains(line)),
            };
            assert!(
                texts.contains(&clause.summary) && has_detail,
                "{clause:?} is missing from\n{texts:#?}"
            );
        }
    }
}

/// The unescaped texts of a page's clauses.
fn texts(page: &str) -> BTreeSet<String> {
    let (_, article) = page.split_once("<article class=\"clauses\">").unwrap();
    let texts = article
        .split('<')
        .filter_map(|element| element.strip_prefix("bdi>"));
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&amp;", "&")];
    BTreeSet::from_iter(texts.map(|text| {
        let unescape = |text: String, (entity, character): &(&str, &str)| text.replace(*entity, character);
        match text.contains('&') {
            true => entities.iter().fold(text.to_owned(), unescape),
            false => text.to_owned(),
        }
    }))
}

/// Every valid choice of a kind, a source and a mode.
fn choices() -> Vec<Chosen> {
    let mut choices = Vec::new();
    for (kind, data, follows) in JOINS {
        let is_traffic = data == ChosenData::Traffic;
        let mut chosen = with_dataset(kind);
        chosen.data = data;
        chosen.follows = follows;
        chosen.choice.budget = (follows && !is_traffic).then_some(6.0);
        chosen.choice.version_windows = (kind == JoinKind::Feedback && !is_traffic).then_some(0);
        if is_traffic {
            chosen.choice.dataset = None;
            chosen.choice.traffic = vec!["net".to_owned()];
        }
        choices.push(chosen.clone());
        if is_traffic || !follows || kind == JoinKind::Campaign {
            chosen.choice.mode = Mode::Trusted;
            choices.push(chosen);
        }
    }
    choices
}

#[test]
fn every_clause_is_in_all_three_outputs() {
    let mut seen = BTreeSet::new();
    for chosen in choices() {
        for runtime in RUNTIMES {
            let plain = Case::new(chosen.clone(), runtime);
            for vary in VARIATIONS {
                let mut case = plain.clone();
                vary(&mut case);
                let all = clauses::of(&case.preview, &case.chosen);
                case.assert_in_terminal(&all);
                case.assert_in_form(&all);
                seen.extend(all.iter().map(|clause| clause.code));
            }
        }
    }
    assert_eq!(Vec::from_iter(seen), ClauseCode::ALL);
}
