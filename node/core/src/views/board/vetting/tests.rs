//! Ten new identities against a company that trusts its network's committee and endorser.

use fieldmark_api::releases::{Search, Sort};
use fieldmark_ledger::catalogue::Model;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::{Kind, RecordId};

use super::*;
use crate::testing::{Field, Signer, release};
use crate::views::board::{self, TrendCache};
use crate::views::marketplace::{Directory, Evidence, Reader};
use crate::views::news::{self, NewsKind};
use crate::views::search::{Changes, Hit, Indexer, Query};

const WARNING: &str = "one party could have sent every report";

/// Two models, which three admitted companies have compared.
struct Network {
    field: Field,
    endorser: Signer,
    reader: Reader,
    better: RecordId,
    worse: RecordId,
    genuine: RecordId,
}

fn endorse(field: &mut Field, by: &mut Signer, subject: PublicKey) {
    let endorsement = Endorsement {
        subject,
        role: CONTRIBUTOR_ROLE.to_owned(),
        expires_at_ms: 0,
        revoked: false,
    };
    by.say(&mut field.store, Kind::Endorsement, endorsement.encode());
}

fn strangers() -> BTreeSet<PublicKey> {
    (50..60).map(|seed| Signer::identity(seed).author).collect()
}

/// Each way in which ten identities can admit themselves.
fn schemes(endorser: PublicKey) -> [(Eligibility, Unvetted); 5] {
    let first = Signer::identity(50).author;
    [
        (Eligibility::Open, Unvetted::Open),
        (Eligibility::EndorsedBy([first].into()), Unvetted::Endorser),
        (
            Eligibility::EndorsedBy([first, endorser].into()),
            Unvetted::Endorser,
        ),
        (Eligibility::List(strangers()), Unvetted::Operator),
        (Eligibility::Invited(strangers()), Unvetted::Operator),
    ]
}

impl Network {
    fn new() -> Self {
        let (mut field, endorser) = (Field::new(), Signer::identity(40));
        let [better, worse] = ["digits", "digits-plus"].map(|name| {
            let release = release("1.0.0").with_name(name, "1.0.0");
            field.ada.say(&mut field.store, Kind::Release, release.encode())
        });
        field.eligibility = Eligibility::EndorsedBy([endorser.author].into());
        field.contributors = (3, 2_000);
        let genuine = field.challenge("genuine", &[better, worse], &["clean"], &[&[90], &[60]]);
        let identity = Signer::identity(99).author;
        let mut trust = field.policy().for_reader(identity);
        trust.endorsers.insert(endorser.author);
        let reader = Reader {
            identity,
            trust,
            now_ms: 1_000_000,
        };
        Self {
            field,
            endorser,
            reader,
            better,
            worse,
            genuine,
        }
    }

    /// Ten identities endorse each other, and have the network's own committee release a result with the worse model first.
    fn stuff(&mut self, eligibility: Eligibility) -> RecordId {
        let mut ten = Vec::from_iter((50..60).map(Signer::identity));
        for one in &mut ten {
            for other in strangers() {
                endorse(&mut self.field, one, other);
            }
        }
        self.field.operator = ten.swap_remove(0);
        self.field.eligibility = eligibility;
        self.field.contributors = (10, 2_000);
        let models = [self.better, self.worse];
        self.field
            .challenge("stuffed", &models, &["clean"], &[&[10], &[99]])
    }

    fn evidence(&self) -> Evidence {
        Evidence::new(&self.field.store, &self.reader, None).unwrap()
    }

    fn search(&self, text: &str, sort: Sort, include_unvetted: bool) -> Vec<Hit> {
        let (store, mut indexer) = (&self.field.store, Indexer::new(1));
        indexer
            .update(store, &self.reader, Changes::default(), &|_| None)
            .unwrap();
        indexer.put_evidence(&self.evidence(), include_unvetted);
        let query = Query::new(&Search {
            text: text.to_owned(),
            sort,
            ..Search::default()
        });
        let found = indexer.search(store, &query.unwrap(), self.reader.now_ms, &|_, _| true);
        found.unwrap().0.hits
    }

    fn default_searches(&self) -> Vec<Vec<Hit>> {
        let by_sort = |text| Sort::ALL.map(|sort| self.search(text, sort, false));
        [by_sort(""), by_sort("digits")].concat()
    }

    fn verdict(&self, challenge: &RecordId) -> Option<Unvetted> {
        let board = board::board(&self.field.store, challenge, &self.reader.trust).unwrap();
        board.unvetted()
    }
}

#[test]
fn ten_unendorsed_identities_change_nothing_that_a_fourth_company_sees_by_default() {
    for (eligibility, _) in schemes(Signer::identity(40).author) {
        let mut network = Network::new();
        let before = network.default_searches();
        assert_eq!(before[0][0].release, network.better);
        let stuffed = network.stuff(eligibility.clone());
        assert_eq!(network.default_searches(), before, "{eligibility:?}");

        let (evidence, store) = (network.evidence(), &network.field.store);
        let results = evidence.of(&mut Directory::new(store, &network.reader), &network.worse);
        let results = results.unwrap().into_iter();
        let listed = results.map(|one| (one.leaderboard.id, one.leaderboard.unvetted.is_some()));
        assert_eq!(
            Vec::from_iter(listed),
            [(network.genuine, false), (stuffed, true)]
        );
        let tasks = evidence.by_task(store, 0, str::to_lowercase).unwrap();
        let task = &tasks[&release("1").task];
        assert_eq!(
            (&task.leaderboards[..], task.vetted),
            (&[network.genuine, stuffed][..], 1)
        );

        let asked = network.search("", Sort::Field, true);
        let of_stuffed = asked.iter().find(|hit| hit.leaderboard == Some(stuffed));
        assert_eq!(of_stuffed.unwrap().release, network.worse);
    }
}

#[test]
fn a_stuffed_result_carries_its_warning_everywhere() {
    for (eligibility, expected) in schemes(Signer::identity(40).author) {
        let mut network = Network::new();
        let stuffed = network.stuff(eligibility);
        let (store, trust) = (&network.field.store, &network.reader.trust);
        assert_eq!(network.verdict(&stuffed), Some(expected));
        for (id, is_warned) in [(network.genuine, false), (stuffed, true)] {
            let board = board::board(store, &id, trust).unwrap();
            let warnings = board.conclusion().warnings;
            assert_eq!(
                warnings.iter().any(|one| one.message.contains(WARNING)),
                is_warned
            );
            let trend = board::trend(store, &id, trust, &mut TrendCache::default()).unwrap();
            assert_eq!(trend.warnings().concat().contains(WARNING), is_warned);
            let mut directory = Directory::new(store, &network.reader);
            let shown = network.evidence().leaderboard(&mut directory, &id).unwrap();
            let shown = shown.unwrap().leaderboard;
            assert_eq!(shown.doubts.concat().contains(WARNING), is_warned);
            let model = Model {
                owner: network.field.ada.author,
                name: "digits".into(),
            };
            let mut items = news::news(store, &model, trust).unwrap();
            items.retain(|item| item.kind == NewsKind::Aggregate && item.path.ends_with(&id.to_string()));
            assert_eq!(items[0].detail.contains(WARNING), is_warned, "{items:?}");
            let disclosed = board::disclosures(store, &board, trust).unwrap().conclusion;
            for quoted in [
                &trend.windows[0].warnings,
                &shown.warnings,
                &items[0].warnings,
                &disclosed.warnings,
            ] {
                assert_eq!(*quoted, warnings);
            }
            for warning in &warnings {
                assert!(items[0].detail.contains(warning.message.trim_end_matches('.')));
            }
        }
    }
}

#[test]
fn a_list_is_vetted_by_a_trusted_operator_or_by_an_endorsement_of_everyone_on_it() {
    let mut network = Network::new();
    let listed = network.stuff(Eligibility::List(strangers()));
    let operator = network.field.operator.author;
    let mut waiting = strangers();
    let last = *waiting.iter().find(|key| **key != operator).unwrap();
    waiting.remove(&last);
    // The operator is admitted as a company, which does not let it admit others.
    for company in waiting {
        endorse(&mut network.field, &mut network.endorser, company);
    }
    assert_eq!(network.verdict(&listed), Some(Unvetted::Operator));
    network.reader.trust.endorsers.insert(operator);
    assert_eq!(network.verdict(&listed), None);
    network.reader.trust.endorsers.remove(&operator);
    endorse(&mut network.field, &mut network.endorser, last);
    assert_eq!(network.verdict(&listed), None);
}

#[test]
fn the_readers_own_series_is_vetted_unless_it_is_open() {
    for (eligibility, expected) in schemes(Signer::identity(40).author) {
        let mut network = Network::new();
        let own = network.stuff(eligibility);
        network.reader.trust.reader = Some(network.field.operator.author);
        assert_eq!(
            network.verdict(&own),
            Some(expected).filter(|why| *why == Unvetted::Open)
        );
    }
}
