//! What a company on a public network sees of a model, before and after ten unendorsed identities take an interest in it.

use std::collections::BTreeSet;

use fieldmark_api::marketplace::{FieldResult, Publisher};
use fieldmark_ledger::catalogue::Model;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::issue::Issue;
use fieldmark_protocol::task::{CONTRIBUTOR_ROLE, Eligibility};
use fieldmark_protocol::{Kind, RecordId};

use super::*;
use crate::testing::{Field, Signer};
use crate::views::aggregators::aggregators;
use crate::views::board::TrendCache;
use crate::views::marketplace::{Directory, Evidence, Reader};
use crate::views::news::{self, CHALLENGES_READ_MAX, News, NewsKind};

const NAME: &str = "digits-in-use";

/// A vendor with one release, and a reader that has adopted the network's defaults.
struct Network {
    field: Field,
    endorser: Signer,
    endorsed: Eligibility,
    release: RecordId,
    trust: TrustPolicy,
}

/// Everything about the release that the reader sees.
#[derive(Debug, PartialEq)]
struct View {
    evidence: Evidence,
    results: Vec<FieldResult>,
    news: Vec<News>,
    vendor: Publisher,
    completed_windows: Vec<String>,
}

impl Network {
    fn new() -> Self {
        let (mut field, endorser) = (Field::new(), Signer::identity(40));
        let release = field.ada.release(&mut field.store, "1.0.0");
        // The vendor operates the next series.
        std::mem::swap(&mut field.ada, &mut field.operator);
        let endorsed = Eligibility::EndorsedBy([endorser.author].into());
        field.eligibility = endorsed.clone();
        let mut trust = field.policy().for_reader(Signer::identity(99).author);
        trust.endorsers.insert(endorser.author);
        trust.vetted_only = true;
        Self {
            field,
            endorser,
            endorsed,
            release,
            trust,
        }
    }

    fn released(&mut self, name: &str, percent: usize) -> RecordId {
        self.field
            .challenge(name, &[self.release], &["clean"], &[&[percent]])
    }

    fn stuffed(&mut self, operator: Signer) -> RecordId {
        self.field.operator = operator;
        self.field.eligibility = Eligibility::Open;
        self.field.contributors = (10, 2_000);
        self.released(NAME, 25)
    }

    fn view(&self, trust: &TrustPolicy) -> View {
        let reader = Reader {
            identity: trust.reader.unwrap(),
            trust: trust.clone(),
            now_ms: 0,
        };
        let store = &self.field.store;
        let evidence = Evidence::new(store, &reader, None).unwrap();
        let mut directory = Directory::new(store, &reader);
        let results = evidence.results(&mut directory, &self.release, &mut TrendCache::default());
        let model = Model {
            owner: vendor(),
            name: "digits".into(),
        };
        let rows = aggregators(store, trust).unwrap();
        View {
            results: results.unwrap(),
            evidence,
            news: news::news(store, &model, trust).unwrap(),
            vendor: directory.publisher(&vendor()).unwrap(),
            completed_windows: rows.iter().map(|row| row.completed.to_string()).collect(),
        }
    }

    fn operator_of(&self, name: &str) -> Option<PublicKey> {
        let bound = name_to_bind(&self.field.store, &self.trust, name).unwrap();
        bound.map(|(_, operator)| operator)
    }
}

fn vendor() -> PublicKey {
    Signer::identity(1).author
}

fn endorsement(subject: PublicKey) -> Vec<u8> {
    let endorsement = Endorsement {
        subject,
        role: CONTRIBUTOR_ROLE.to_owned(),
        expires_at_ms: 0,
        revoked: false,
    };
    endorsement.encode()
}

fn issue(release: RecordId) -> Vec<u8> {
    let issue = Issue {
        release,
        title: "It never works".into(),
        body: String::new(),
        slice: None,
        environment: None,
    };
    issue.encode()
}

#[test]
fn ten_unendorsed_identities_change_nothing_about_a_model() {
    let mut network = Network::new();
    network.released(NAME, 84);
    let before = network.view(&network.trust);
    assert_eq!((before.results.len(), before.news.len()), (1, 2));

    let ten = BTreeSet::from_iter((50..60).map(|seed| Signer::identity(seed).author));
    for mut stranger in (50..60).map(Signer::identity) {
        let store = &mut network.field.store;
        for subject in ten.iter().copied().chain([vendor()]) {
            stranger.say(store, Kind::Endorsement, endorsement(subject));
        }
        stranger.say(store, Kind::Issue, issue(network.release));
        network.stuffed(stranger);
        network.field.eligibility = Eligibility::EndorsedBy(ten.clone());
        network.released("endorsed-by-friends", 10);
        // Together, these are more and newer than the challenges that news reads.
        network.field.eligibility = network.endorsed.clone();
        for number in 0..CHALLENGES_READ_MAX / 8 {
            let name = format!("waiting-{number}");
            network.field.open(&name, None, &[network.release]);
        }
    }
    assert_eq!(network.view(&network.trust), before);
    assert_eq!(network.operator_of(NAME), Some(vendor()));

    let asked = network.view(&network.trust.clone().including_unvetted());
    assert_eq!(asked.completed_windows, ["21", "21"]);
    assert_eq!(asked.results[0].evidence.score, before.results[0].evidence.score);
    assert!(asked.results[1].evidence.leaderboard.unvetted.is_some());
    assert!(!asked.vendor.endorsed_by.is_empty());
    let issues = asked.news.iter().filter(|item| item.kind == NewsKind::Issue);
    assert_eq!(issues.count(), 10);
}

#[test]
fn an_unvetted_result_reaches_its_operator_and_contributors_with_its_warning() {
    let mut network = Network::new();
    let stuffed = network.stuffed(Signer::identity(50));
    assert!(network.view(&network.trust).results.is_empty());

    let window = series::window(&network.field.store, &stuffed).unwrap().unwrap();
    let operator = network.trust.clone().for_reader(window.task.author);
    let mut contributor = network.trust.clone();
    contributor.joined.insert(window.task.id);
    for trust in [operator, contributor, network.trust.clone().including_unvetted()] {
        let view = network.view(&trust);
        assert!(view.results[0].evidence.leaderboard.doubts[0].contains("one party"));
        assert!(
            view.news
                .iter()
                .any(|item| item.title.ends_with("(with a warning)"))
        );
    }
}

#[test]
fn a_strangers_series_is_listed_once_admitted_companies_have_produced_a_result() {
    let mut network = Network::new();
    network.field.operator = Signer::identity(50);
    network.field.open("waiting", None, &[network.release]);
    network.released("benchmark", 70);
    let view = network.view(&network.trust);
    assert_eq!(view.results.len(), 1);
    assert!(view.evidence.open_challenges(&network.release, 0).is_empty());

    // Aggregators of its own could have released anything.
    let mut wary = network.trust.clone();
    wary.aggregators.clear();
    let view = network.view(&wary);
    assert_eq!((view.evidence, view.news.len()), (Evidence::default(), 1));
}

#[test]
fn an_issue_is_listed_for_the_vendor_and_once_its_author_is_admitted() {
    let (mut network, mut company) = (Network::new(), Signer::identity(50));
    company.say(&mut network.field.store, Kind::Issue, issue(network.release));
    assert_eq!(network.view(&network.trust).news.len(), 1);
    let own = network.trust.clone().for_reader(vendor());
    assert_eq!(network.view(&own).news.len(), 2);
    let admission = endorsement(company.author);
    (network.endorser).say(&mut network.field.store, Kind::Endorsement, admission);
    assert_eq!(network.view(&network.trust).news.len(), 2);
}

#[test]
fn a_name_never_passes_silently_to_a_stranger() {
    let mut network = Network::new();
    let ada = std::mem::replace(&mut network.field.operator, Signer::identity(50));
    let squatted = network.field.open(NAME, None, &[network.release]);
    let doubted = strangers_challenge(&network.field.store, &network.trust, NAME).unwrap();
    assert_eq!(doubted.map(|view| view.id), Some(squatted));
    assert_eq!(network.operator_of(&squatted.to_string()), None);
    assert_eq!(network.operator_of(NAME), None);

    network.field.operator = ada;
    let first = network.field.open(NAME, None, &[network.release]);
    assert_eq!(network.operator_of(NAME), Some(vendor()));

    // A copy of both the model and the series is indistinguishable until one of them has a result.
    let ada = std::mem::replace(&mut network.field.operator, Signer::identity(51));
    let copy = network.field.operator.release(&mut network.field.store, "1.0.0");
    network.field.open(NAME, None, &[copy]);
    assert_eq!(network.operator_of(NAME), None);
    let vendor_of_name = |network: &Network| {
        let evidence = network.view(&network.trust).evidence;
        evidence.sole_vendor(&network.field.store, "digits").unwrap()
    };
    assert_eq!(vendor_of_name(&network), None);

    network.field.operator = ada;
    let releases = [network.release];
    (network.field).next("digits-in-use-w1", first, &releases, &["clean"], &[&[84]]);
    assert_eq!(network.operator_of(NAME), Some(vendor()));
    assert_eq!(vendor_of_name(&network), Some(vendor()));
}

#[test]
fn a_vendor_cannot_take_the_name_of_a_challenge_that_it_has_entered() {
    let (lab, name) = (Signer::identity(50).author, "reviews");
    for (is_open, is_admitted, has_result, expected) in [
        (false, false, false, Some(vendor())),
        (true, false, false, None),
        (false, true, false, None),
        (false, false, true, Some(lab)),
    ] {
        let mut network = Network::new();
        let ada = std::mem::replace(&mut network.field.operator, Signer::identity(50));
        if is_admitted {
            (network.endorser).say(&mut network.field.store, Kind::Endorsement, endorsement(lab));
        }
        match has_result {
            true => network.released(name, 70),
            false => network.field.open(name, None, &[network.release]),
        };
        network.field.operator = ada;
        if is_open {
            network.field.eligibility = Eligibility::Open;
        }
        network.field.open(name, None, &[network.release]);
        assert_eq!(
            network.operator_of(name),
            expected,
            "{is_open} {is_admitted} {has_result}"
        );
    }
}

#[test]
fn a_result_without_a_score_is_named_until_one_has_a_score() {
    let mut network = Network::new();
    let unscored = |network: &Network| {
        let (store, trust) = (&network.field.store, network.trust.clone());
        let reader = Reader {
            identity: trust.reader.unwrap(),
            trust,
            now_ms: 0,
        };
        let evidence = Evidence::new(store, &reader, None).unwrap();
        let found = evidence.unscored(&mut Directory::new(store, &reader), &network.release);
        found.unwrap().map(|board| board.name)
    };
    assert_eq!(unscored(&network), None);
    let usual = std::mem::replace(&mut network.field.contributors, (3, 1));
    network.released("tiny", 100);
    assert_eq!(unscored(&network).as_deref(), Some("tiny"));
    network.field.contributors = usual;
    network.released(NAME, 84);
    assert_eq!(unscored(&network), None);
}
