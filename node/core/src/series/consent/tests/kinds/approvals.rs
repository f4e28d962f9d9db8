//! Every kind of series under `approval = "required"`.

use fieldmark_api::approvals::{ApprovalAction, ApprovalRequest, ApprovalState, DecideApproval};
use fieldmark_protocol::id::ContentHash;
use fieldmark_results::isolation::IsolationLevel;

use super::confirmation::without_field;
use super::*;
use crate::privacy::datasets;
use crate::privacy::persons::{Population, Terms};
use crate::series::approval::{self, Application, Verdict};

/// A company whose join was refused, and that has then requested approval for terms with this change.
fn requesting(kind: &str, change: fn(&mut Application)) -> Company {
    let (mut company, join) = Company::invited(kind);
    company.apply(Change::Policy("approval = 'required'"));
    let refused = company.node.command(join).unwrap_err();
    assert!(refused.message.contains("requires approval"), "{kind}: {refused}");
    let (store, task) = (company.node.store(), company.batch.task);
    let view = tasks::task(store, &task).unwrap().unwrap();
    let data = match kind {
        "feedback" => feedback::stand_in(&view, &format!("served.{}", view.task.name), None),
        _ => datasets::dataset(store, "july").unwrap().unwrap(),
    };
    let terms = json!({
        "kind": kind.replace("single", "challenge"), "record": if kind == "campaign" { company.series } else { task },
        "follows": kind != "single", "data": data, "mode": "isolated", "traffic": ["cats"], "send_data_to": [],
        "epsilon_max": matches!(kind, "challenge" | "campaign").then_some(10.0),
    });
    let preview = company.preview(kind);
    let form = json!({
        "preview": preview, "operator": view.author, "scenario": "", "scope": "", "is_checked": false,
        "mismatches": [], "mappings": [],
    });
    let mut application = Application {
        terms: serde_json::from_value(terms).unwrap(),
        form: serde_json::from_value(form).unwrap(),
        scored: None,
        options: company.join_of(kind).options,
    };
    change(&mut application);
    company.command(SeriesCommand::RequestApproval(Box::new(application)).into());
    company.restarted()
}

fn request(company: &Company) -> ApprovalRequest {
    approval::list(company.node.store(), None, company.node.now)
        .unwrap()
        .remove(0)
}

fn verdict(company: &Company, action: ApprovalAction) -> Command {
    let ApprovalRequest { id, digest, .. } = request(company);
    let decision = DecideApproval {
        action,
        digest,
        reason: String::new(),
    };
    SeriesCommand::DecideApproval(Verdict {
        id,
        approver: Some("dpo".into()),
        decision,
        obstacle: None,
    })
    .into()
}

#[test]
fn only_an_approval_that_stands_sends_a_report() {
    use ApprovalAction::{Approve, Decline, Withdraw};
    for kind in KINDS {
        let waiting = requesting(kind, |_| {});
        for (actions, state) in [
            (&[][..], ApprovalState::Waiting),
            (&[Decline], ApprovalState::Declined),
            (&[Approve, Approve], ApprovalState::Approved),
            (&[Approve, Withdraw], ApprovalState::Withdrawn),
        ] {
            let mut company = waiting.restarted();
            for action in actions {
                company.command(verdict(&company, *action));
                company = company.restarted();
            }
            let (shown, is_sent) = (request(&company), state == ApprovalState::Approved);
            assert_eq!(
                (shown.state, company.sends(), company.is_charged()),
                (state, is_sent, is_sent),
                "{kind}: {}",
                shown.detail
            );
        }
    }
}

fn register_second_version(company: &mut Company) {
    let mut dataset = datasets::dataset(company.node.store(), "july").unwrap().unwrap();
    dataset.version = "second".into();
    company.command(Command::Privacy(PrivacyCommand::AddDataset {
        dataset,
        sketch: DatasetSketch::default(),
        budget: SourceBudget::default(),
    }));
}

#[test]
fn a_new_version_does_not_stop_a_charged_report() {
    for kind in ["single", "challenge", "campaign"] {
        let mut company = requesting(kind, |_| {});
        company.command(verdict(&company, ApprovalAction::Approve));
        while !company.is_charged() && company.node.now < DUE_MS + 4_000 {
            company.step();
        }
        register_second_version(&mut company);
        assert!(company.sends(), "{kind}");
        assert_ne!(company.own().unwrap().version, "second");
    }
}

#[test]
fn a_followed_window_takes_a_new_version_before_its_charge_unless_that_needs_approval() {
    let mut approved = requesting("challenge", |_| {});
    approved.command(verdict(&approved, ApprovalAction::Approve));
    for (mut company, is_sent) in [
        (Company::joining("challenge").restarted(), true),
        (approved, false),
    ] {
        while company.own().is_none() && company.node.now < DUE_MS + 4_000 {
            company.step();
        }
        register_second_version(&mut company);
        assert_eq!((company.sends(), company.is_charged()), (is_sent, is_sent));
        assert_eq!(company.own().unwrap().version == "second", is_sent);
    }
}

#[test]
fn an_approval_covers_no_other_data() {
    let changes: [fn(&mut Application); 2] = [
        |one| one.terms.data.version.push('0'),
        |one| one.terms.data.reading.push(' '),
    ];
    for kind in KINDS {
        for change in changes {
            let mut company = requesting(kind, change);
            company.command(verdict(&company, ApprovalAction::Approve));
            assert!(!company.sends() && !company.is_charged(), "{kind}");
            assert!(
                kind == "feedback" || request(&company).state == ApprovalState::Failed,
                "{kind}"
            );
        }
    }
}

#[test]
fn the_approval_of_a_standing_consent_does_not_cover_a_single_join() {
    let mut company = requesting("challenge", |_| {});
    company.command(verdict(&company, ApprovalAction::Approve));
    let view = tasks::task(company.node.store(), &company.batch.task)
        .unwrap()
        .unwrap();
    let (operator, previous) = (SecretKey::from_seed(&[OPERATOR; 32]), Some(company.series));
    let first = tasks::challenge(company.node.store(), &company.series)
        .unwrap()
        .unwrap()
        .challenge;
    let task = company.node.learn(
        &operator,
        Kind::Task,
        Task {
            window: 1,
            min_batch: view.task.min_batch + 1,
            ..view.task
        }
        .encode(),
    );
    company.node.learn(
        &operator,
        Kind::Challenge,
        Challenge {
            task,
            previous,
            ..first
        }
        .encode(),
    );
    assert!(of_series(company.node.store(), &task).unwrap()[0].follows());
    let join = Command::from(Join::with_dataset(Target::Window(task), "july"));
    assert!(
        company
            .node
            .command(join)
            .unwrap_err()
            .message
            .contains("requires approval")
    );
}

#[test]
fn a_consent_is_unapproved_until_an_approval_covers_its_data_and_isolation_level() {
    let unapproved = |company: &Company, level| approval::unapproved(company.node.store(), level).unwrap();
    let joined = Company::joining("challenge");
    assert_eq!(
        unapproved(&joined, IsolationLevel::Full),
        BTreeSet::from([joined.series])
    );
    assert!(unapproved(&Company::joining("single"), IsolationLevel::Full).is_empty());

    let mut company = requesting("challenge", |one| {
        one.terms.isolation = Some(IsolationLevel::Full)
    });
    company.command(verdict(&company, ApprovalAction::Approve));
    assert!(unapproved(&company, IsolationLevel::Full).is_empty());
    assert_eq!(unapproved(&company, IsolationLevel::Off).len(), 1);
    register_second_version(&mut company);
    assert_eq!(unapproved(&company, IsolationLevel::Full).len(), 1);
}

#[test]
fn a_request_of_an_earlier_release_gives_a_consent_that_its_approval_still_covers_once_confirmed() {
    for kind in ["challenge", "feedback", "campaign"] {
        let waiting = requesting(kind, |_| {});
        let writes = without_field(&waiting, approval::PREFIX, "options");
        let mut company = waiting.started_after(&writes);
        company.command(verdict(&company, ApprovalAction::Approve));
        assert_eq!(request(&company).state, ApprovalState::Approved, "{kind}");
        assert_eq!(company.restarted().sends(), kind == "campaign", "{kind}");
        company.command(company.join_of(kind).into());
        assert!(company.sends(), "{kind}");
    }
}

#[test]
fn an_approval_does_not_replace_the_statement_on_an_open_series() {
    for kind in ["feedback", "campaign"] {
        let mut company = requesting(kind, |one| one.options.open = false);
        company.command(verdict(&company, ApprovalAction::Approve));
        assert!(request(&company).detail.contains("anyone may report"), "{kind}");
        assert!(!company.sends(), "{kind}");
    }
}

#[test]
fn a_request_expires_with_its_window_or_series() {
    for kind in KINDS {
        let mut company = requesting(kind, |_| {});
        match request(&company).expires_at_ms {
            Some(at) => company.node.now = at,
            None => drop(company.apply(Change::Stop)),
        }
        assert_eq!(request(&company).state, ApprovalState::Expired, "{kind}");
        let approve = verdict(&company, ApprovalAction::Approve);
        assert_eq!(company.node.command(approve).unwrap_err().code, "conflict");
    }
}

fn population(node: &Node) -> Population {
    Population::named(node.store(), "customers", node.now)
        .unwrap()
        .unwrap()
}

/// Opens a population, and returns the terms on which its persons are admitted to the company's campaign.
fn campaign_terms(company: &mut Company) -> Terms {
    let data = Dataset {
        name: "own".into(),
        source: "customers".into(),
        ..Dataset::default()
    };
    company.command(Command::Privacy(PrivacyCommand::OpenPopulation {
        dataset: data.clone(),
        sketch: DatasetSketch::default(),
        budget: SourceBudget {
            epsilon: Some(20.0),
            ..SourceBudget::default()
        },
        period: None,
    }));
    let node = &company.node;
    let terms = contributor::persons::terms(
        node.store(),
        &population(node),
        (company.series, &data.declaration()),
        node.now,
    );
    terms.unwrap().unwrap()
}

#[test]
fn stopping_a_campaign_releases_the_hold_of_its_waiting_request() {
    let mut company = requesting("campaign", |_| {});
    let terms = campaign_terms(&mut company);
    let mut held = population(&company.node);
    let admission = held.hold(&terms).unwrap();
    let mut writes = Batch::new();
    held.save(&mut writes);
    company = company.started_after(&writes);

    // Only the operator's withdrawal stops the campaign.
    for (author, is_held) in [(HELPER, true), (OPERATOR, false)] {
        let (release, reason) = (company.series, "a mistake".to_owned());
        company.hear(author, Kind::Withdrawal, Withdrawal { release, reason }.encode());
        assert_eq!(population(&company.node).is_held(admission), is_held);
    }
}

#[test]
fn only_a_retired_campaign_releases_the_hold_of_its_consent() {
    for is_retired in [false, true] {
        let mut company = Company::joining("campaign");
        let mut terms = campaign_terms(&mut company);
        // A retired campaign cannot be joined, so its consent is a copy.
        let mut campaign = campaigns::tests::campaign(&company.node);
        campaign.round.statistics.extra.has_earlier_labels = is_retired;
        let operator = SecretKey::from_seed(&[OPERATOR; 32]);
        let id = company.node.learn(&operator, Kind::Campaign, campaign.encode());
        let mut consent = CONSENTS.all(company.node.store()).unwrap().remove(0);
        consent.series = id;
        consent.terms = id;
        consent.windows.clear();
        let mut writes = Batch::new();
        CONSENTS.put(&mut writes, id.as_bytes(), &consent);
        terms.series = ContentHash::new(*id.as_bytes());
        let mut held = population(&company.node);
        let admission = held.hold(&terms).unwrap();
        held.save(&mut writes);
        company = company.started_after(&writes);
        company.handle(Input::Timer);
        assert_eq!(population(&company.node).is_held(admission), !is_retired);
    }
}
