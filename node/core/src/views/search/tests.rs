//! Tests of matching, filters and order on an index, and of keeping it consistent with a ledger.

use fieldmark_api::node::Event;
use fieldmark_api::releases::Search;
use fieldmark_ledger::catalogue::WithdrawnView;
use fieldmark_ledger::payload::{NodeRevocation, Profile, Withdrawal};
use fieldmark_protocol::Kind;
use fieldmark_protocol::release::{Artifact, Release};

use super::*;
use crate::testing::{Field, Signer};
use crate::views::marketplace::Reader;

const NOW_MS: u64 = 100 * NEWCOMER_MS;
const TRUSTED: u8 = 1;
const ESTABLISHED: u8 = 2;
const NEWCOMER: u8 = 3;
const LATEST: u8 = 4;

/// An index with a trusted publisher and a newcomer that are both called ada, an established one, and the latest arrival.
struct Catalogue {
    index: Index,
    labels: BTreeMap<RecordId, String>,
}

impl Catalogue {
    fn new() -> Self {
        let mut index = Index::default();
        for (key, name, age_ms) in [
            (TRUSTED, "Ada", 10),
            (ESTABLISHED, "Müller GmbH", NEWCOMER_MS),
            (NEWCOMER, "ada", 1_000),
            (LATEST, "dan", 1),
        ] {
            let reputation = Reputation {
                name: name.to_owned(),
                is_vouched_for: key == TRUSTED,
                first_seen: Some(FirstSeen {
                    seniority: NOW_MS - age_ms,
                    at_ms: NOW_MS - age_ms,
                }),
            };
            index.put_publisher(PublicKey::new([key; 32]), reputation);
        }
        Self {
            index,
            labels: BTreeMap::new(),
        }
    }

    /// Adds a release that is newer than all before. A label is `name` or `name@version`, and may end with `/comment`.
    fn add(&mut self, publisher: u8, label: &str, change: impl FnOnce(&mut ReleaseView)) -> RecordId {
        let name = label.split('/').next().unwrap();
        let (name, version) = name.split_once('@').unwrap_or((name, "1.0.0"));
        let author = PublicKey::new([publisher; 32]);
        let mut view = ReleaseView {
            id: RecordId::new(*ContentHash::of(label.as_bytes()).as_bytes()),
            author,
            author_name: None,
            log: author,
            release: Release::example().with_name(name, version),
            created_at_ms: self.labels.len() as u64 + 1,
            withdrawn: None,
            author_equivocated: false,
        };
        change(&mut view);
        self.index.put_release(&view);
        self.labels.insert(view.id, label.to_owned());
        view.id
    }

    fn with_card(&mut self, publisher: u8, label: &str, text: &str, languages: &[String]) {
        let id = self.add(publisher, label, |view| view.release.artifacts.push(card(text)));
        if let Some(number) = self.index.missing_card(&id) {
            self.index.put_card(number, text, languages);
        }
    }

    fn page(&mut self, search: &Search) -> Page {
        let fits = |runtime: &Runtime, size_bytes| *runtime == Runtime::Onnx && size_bytes < 1 << 30;
        self.index.search(&Query::new(search).unwrap(), NOW_MS, &fits)
    }

    /// The labels of the results of a search that is given as JSON fields.
    fn find(&mut self, fields: &str) -> Vec<String> {
        let hits = self.page(&search(fields)).hits;
        hits.iter().map(|hit| self.labels[&hit.release].clone()).collect()
    }

    fn text(&mut self, text: &str) -> Vec<String> {
        self.find(&format!("'text': '{text}'"))
    }

    fn leaderboards(&mut self, boards: &[&[RecordId]]) {
        let board = |(number, releases): (u8, &&[RecordId])| Leaderboard {
            id: RecordId::new([number; 32]),
            is_vouched_for: true,
            ranks: (1..).zip(releases.iter().copied()).collect(),
        };
        self.index
            .put_leaderboards((0..).zip(boards).map(board).collect());
    }
}

fn search(fields: &str) -> Search {
    serde_json::from_str(&format!("{{{}}}", fields.replace('\'', "\""))).unwrap()
}

fn card(text: &str) -> Artifact {
    Artifact {
        path: CARD_FILE.to_owned(),
        blake3: ContentHash::of(text.as_bytes()),
        sha256: ContentHash::of(text.as_bytes()),
        size: text.len() as u64,
    }
}

#[test]
fn a_name_outranks_a_tag_a_summary_and_a_card() {
    let mut catalogue = Catalogue::new();
    catalogue.add(TRUSTED, "tumour-net", |_| {});
    catalogue.add(TRUSTED, "tagged", |view| view.release.tags.push("tumour".into()));
    catalogue.add(TRUSTED, "summarised", |view| {
        view.release.summary = "Finds a tumour.".into()
    });
    catalogue.with_card(TRUSTED, "carded", "Trained on scans with a tumour.", &[]);
    catalogue.add(TRUSTED, "unrelated", |_| {});
    assert_eq!(
        catalogue.text("TUMOUR"),
        ["tumour-net", "tagged", "summarised", "carded"]
    );
    assert_eq!(catalogue.text("tumour scan"), ["carded"]);
    assert_eq!(catalogue.text("tumour zebra"), [""; 0]);
}

#[test]
fn terms_match_inside_words_with_punctuation_and_in_any_script() {
    let mut catalogue = Catalogue::new();
    catalogue.add(TRUSTED, "distilbert@2.1.0", |view| {
        view.release.summary = "Reviews C++ code".into()
    });
    catalogue.add(TRUSTED, "distilbert@2.2.0", |_| {});
    catalogue.with_card(
        ESTABLISHED,
        "cv",
        "Reads a Résumé. 日本語の感情分析モデル. Text classification.",
        &[],
    );
    assert_eq!(catalogue.text("bert"), ["distilbert@2.2.0", "distilbert@2.1.0"]);
    for text in ["distilbert@2.1", "c++", "2.1.0"] {
        assert_eq!(catalogue.text(text), ["distilbert@2.1.0"], "{text}");
    }
    for text in [
        "resume",
        "RÉSUMÉ",
        "感情",
        "析",
        "muller",
        "text-classification",
        "resume,",
    ] {
        assert_eq!(catalogue.text(text), ["cv"], "{text}");
    }
    for text in ["情感", "---", "\\u0000", "\u{301}x\u{301}y"] {
        assert_eq!(catalogue.text(text), [""; 0], "{text}");
    }
    let long = catalogue.page(&search(&format!("'text': '{}'", "bert ".repeat(1_000))));
    assert_eq!((long.total, long.notes.len()), (2, 1));
}

#[test]
fn repeating_a_keyword_does_not_raise_a_score() {
    let mut catalogue = Catalogue::new();
    catalogue.with_card(TRUSTED, "plain", "Detects fraud.", &[]);
    catalogue.with_card(TRUSTED, "stuffed", &"fraud ".repeat(2_000), &[]);
    assert_eq!(catalogue.text("fraud"), ["plain", "stuffed"]);
}

#[test]
fn a_newcomer_never_outranks_a_known_publisher() {
    let mut catalogue = Catalogue::new();
    catalogue.with_card(TRUSTED, "trusted", "digits", &[]);
    catalogue.with_card(ESTABLISHED, "established", "More digits", &[]);
    catalogue.add(NEWCOMER, "digits/original", |_| {});
    catalogue.add(LATEST, "digits/copy", |view| view.created_at_ms = u64::MAX);
    let expected = ["trusted", "established", "digits/original", "digits/copy"];
    for fields in ["", "'text': 'digits'", "'sort': 'field'"] {
        assert_eq!(catalogue.find(fields), expected, "{fields}");
    }
    // A leaderboard that a stranger operates gives no tier.
    let ids = catalogue
        .labels
        .iter()
        .filter(|(_, label)| label.starts_with("digits"));
    let ranks = ids.map(|(id, _)| (1, *id)).collect();
    catalogue.index.put_leaderboards(vec![Leaderboard {
        id: RecordId::new([0; 32]),
        is_vouched_for: false,
        ranks,
    }]);
    assert_eq!(catalogue.find("'text': 'digits'"), expected);
    // A date in the future does not pin a release to the top.
    assert_eq!(
        catalogue.find("'sort': 'newest'"),
        ["digits/original", "established", "trusted", "digits/copy"]
    );
}

#[test]
fn a_copied_name_does_not_win_with_more_keywords() {
    let mut catalogue = Catalogue::new();
    catalogue.with_card(NEWCOMER, "reader/original", "Reads invoices.", &[]);
    catalogue.add(LATEST, "reader/copy", |view| {
        view.release.tags.push("invoices".into())
    });
    assert_eq!(catalogue.text("invoices"), ["reader/original", "reader/copy"]);
}

#[test]
fn other_models_precede_old_versions_and_withdrawn_releases_are_last() {
    let mut catalogue = Catalogue::new();
    catalogue.add(TRUSTED, "other", |_| {});
    for version in 1..=4 {
        catalogue.add(TRUSTED, &format!("m@{version}"), |_| {});
    }
    catalogue.add(TRUSTED, "m@5", |view| {
        view.withdrawn = Some(WithdrawnView {
            id: view.id,
            reason: String::new(),
            created_at_ms: 9,
        });
    });
    catalogue.add(NEWCOMER, "new", |_| {});
    assert_eq!(
        catalogue.find(""),
        ["m@4", "other", "m@3", "m@2", "new", "m@1", "m@5"]
    );
    assert_eq!(catalogue.find("'offset': 2, 'limit': 2"), ["m@3", "m@2"]);
    assert_eq!(catalogue.page(&search("'offset': 18446744073709551615")).total, 7);
    assert_eq!(
        catalogue.index.task_counts(),
        [("image-classification".to_owned(), 6)].into()
    );
}

#[test]
fn the_best_model_of_a_leaderboard_is_first_and_field_order_groups_by_leaderboard() {
    let mut catalogue = Catalogue::new();
    let best = catalogue.add(LATEST, "best", |_| {});
    let second = catalogue.add(NEWCOMER, "second", |_| {});
    let worst = catalogue.add(ESTABLISHED, "worst", |_| {});
    catalogue.add(TRUSTED, "unmeasured", |_| {});
    // Being alone on a leaderboard is not a win.
    catalogue.leaderboards(&[&[worst], &[best, second, worst]]);
    assert_eq!(catalogue.find(""), ["best", "second", "worst", "unmeasured"]);

    catalogue.leaderboards(&[&[best, second, worst], &[worst, best]]);
    assert_eq!(
        catalogue.find("'sort': 'field'"),
        ["best", "second", "worst", "worst", "best", "unmeasured"]
    );
    let page = catalogue.page(&search("'sort': 'field', 'offset': 2"));
    let boards: Vec<_> = page
        .hits
        .iter()
        .map(|hit| hit.leaderboard.map(|id| id.as_bytes()[0]))
        .collect();
    assert_eq!((boards, page.total), (vec![Some(0), Some(1), Some(1), None], 6));
    assert_eq!(catalogue.find("'sort': 'field', 'text': 'second'"), ["second"]);
}

fn varied() -> Catalogue {
    let mut catalogue = Catalogue::new();
    catalogue.add(TRUSTED, "a", |view| {
        let release = &mut view.release;
        (release.task, release.license) = ("text-classification".into(), "apache-2.0".into());
        (release.runtime, release.artifacts[0].size) = (Runtime::Onnx, 500_000_000);
        (release.languages, release.tags) = (vec!["pt-BR".into()], vec!["Tickets".into()]);
    });
    catalogue.add(ESTABLISHED, "b", |view| {
        view.release = view.release.clone().with_access(Access::Request, Vec::new());
        (view.release.runtime, view.release.artifacts[0].size) = (Runtime::Onnx, 2 << 30);
        view.release.license = "mit AND cc-by-nc-4.0".into();
    });
    catalogue.with_card(NEWCOMER, "c", "An early release.", &["de".to_owned()]);
    catalogue
}

#[test]
fn every_filter_selects_its_releases() {
    let mut catalogue = varied();
    for (fields, expected) in [
        ("'task': 'Text-Classification'", "a"),
        ("'task': 'text-classification, image-classification'", "abc"),
        ("'tag': 'tickets'", "a"),
        ("'language': 'pt'", "a"),
        ("'language': 'de,fr'", "c"),
        ("'license': 'apache-2.0,mit'", "ac"),
        ("'license': 'mit,cc-by-nc-4.0'", "bc"),
        ("'runtime': 'onnx'", "ab"),
        ("'size_max': '500MB'", "ac"),
        ("'size_max': '499999999'", "c"),
        ("'size_max': '2GB'", "ac"),
        ("'size_max': '2 GiB', 'sort': 'size'", "cab"),
        ("'access': 'request,feedback'", "b"),
        ("'author': 'müller gmbh'", "b"),
        ("'author': 'ada'", "ac"),
        ("'author': '03030303030303030303'", "c"),
        ("'fits': true", "a"),
        ("'runtime': 'onnx', 'access': 'public', 'text': 'tickets'", "a"),
    ] {
        assert_eq!(catalogue.find(fields).concat(), expected, "{fields}");
    }
}

#[test]
fn a_name_cannot_pass_for_a_fingerprint() {
    let mut catalogue = varied();
    let name = PublicKey::new([TRUSTED; 32]).fingerprint();
    let reputation = Reputation {
        name: name.clone(),
        ..Reputation::default()
    };
    catalogue
        .index
        .put_publisher(PublicKey::new([NEWCOMER; 32]), reputation);
    assert_eq!(catalogue.find(&format!("'author': '{name}'")), ["a"]);
}

#[test]
fn unknown_values_get_a_note_and_invalid_ones_an_error() {
    let mut catalogue = varied();
    for (fields, expected) in [
        (
            "'license': 'apache2'",
            "no release has the licence 'apache2'; did you mean 'apache-2.0'?",
        ),
        (
            "'task': 'xy'",
            "no release has the task 'xy'; the most common are image-classification, text-classification",
        ),
        (
            "'author': 'ada'",
            "2 vendors match 'ada'; give a fingerprint to select one",
        ),
    ] {
        assert_eq!(catalogue.page(&search(fields)).notes, [expected]);
    }
    let many = format!("'task': '{}'", "a,".repeat(33));
    for (fields, expected) in [
        (
            "'access': 'paid'",
            "unknown access 'paid'; expected one of: public, request, feedback",
        ),
        (
            "'runtime': 'jax'",
            "unknown runtime 'jax'; expected one of: torchscript, onnx",
        ),
        ("'size_max': '7B'", "invalid size '7B'"),
        ("'size_max': '-1'", "invalid size '-1'"),
        ("'size_max': '1é'", "invalid size '1é'"),
        (&many, "the task filter has more than 32 values"),
    ] {
        let error = Query::new(&search(fields)).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

/// A ledger and an indexer that follows it.
struct Followed {
    field: Field,
    indexer: Indexer,
    changes: Changes,
    card: Option<String>,
}

impl Followed {
    fn new() -> Self {
        Self {
            field: Field::new(),
            indexer: Indexer::default(),
            changes: Changes::default(),
            card: None,
        }
    }

    fn sign(&mut self, signer: &mut Signer, kind: Kind, payload: Vec<u8>) -> RecordId {
        let id = signer.say(&mut self.field.store, kind, payload);
        let kind = kind.name().to_owned();
        self.changes.event(&Event::Record { id, kind });
        id
    }

    fn publish(&mut self, signer: &mut Signer, name: &str) -> RecordId {
        let mut release = Release::example().with_name(name, "1");
        release.artifacts.insert(0, card(name));
        self.sign(signer, Kind::Release, release.encode())
    }

    fn reader(&self) -> Reader {
        Reader {
            identity: PublicKey::new([0; 32]),
            trust: self.field.policy(),
            now_ms: NOW_MS,
        }
    }

    fn page(&mut self, fields: &str) -> Page {
        let reader = self.reader();
        let (store, changes) = (&self.field.store, std::mem::take(&mut self.changes));
        self.indexer
            .update(store, &reader, changes, &|_| self.card.clone())
            .unwrap();
        let query = Query::new(&search(fields)).unwrap();
        self.indexer
            .search(store, &query, NOW_MS, &|_, _| true)
            .unwrap()
            .0
    }

    fn find(&mut self, fields: &str) -> Vec<RecordId> {
        self.page(fields).hits.iter().map(|hit| hit.release).collect()
    }
}

#[test]
fn the_index_follows_releases_cards_names_and_withdrawals() {
    let (mut node, mut ada) = (Followed::new(), Signer::identity(1));
    let first = node.publish(&mut ada, "first");
    assert_eq!(node.find(""), [first]);
    let second = node.publish(&mut ada, "second");
    assert_eq!(node.find(""), [second, first]);

    assert_eq!(node.find("'text': 'zebras'"), []);
    node.card = Some("---\nlicense: mit\nlanguage: de\ndatasets: savanna\n---\nCounts zebras.".into());
    node.changes.card(first);
    assert_eq!(node.find("'text': 'zebras savanna', 'language': 'de'"), [first]);

    let profile = Profile {
        name: "Lovelace".into(),
        about: String::new(),
    };
    node.sign(&mut ada, Kind::Profile, profile.encode());
    assert_eq!(node.find("'author': 'lovelace'"), [second, first]);

    let withdrawal = Withdrawal {
        release: second,
        reason: String::new(),
    };
    node.sign(&mut ada, Kind::Withdrawal, withdrawal.encode());
    assert_eq!(node.find(""), [first, second]);

    let unannounced = node.publish(&mut ada, "third");
    node.changes = Changes::default();
    node.changes.missed();
    assert_eq!(node.find(""), [unannounced, first, second]);
}

#[test]
fn a_namesake_changes_the_description_of_an_indexed_publisher() {
    let (mut node, mut signers) = (Followed::new(), [1, 7].map(Signer::identity));
    let release = node.publish(&mut signers[0], "digits");
    for (signer, is_shared) in signers.iter_mut().zip([false, true]) {
        let profile = Profile {
            name: "ada".into(),
            about: String::new(),
        };
        node.sign(signer, Kind::Profile, profile.encode());
        node.page("");
        let (store, reader) = (&node.field.store, node.reader());
        let views = [fieldmark_ledger::catalogue::release(store, &release)
            .unwrap()
            .unwrap()];
        let publisher = node
            .indexer
            .directory(store, &reader, &views)
            .publisher(&views[0].author);
        assert_eq!(publisher.unwrap().name_is_shared, is_shared);
    }
}

#[test]
fn releases_of_a_revoked_node_disappear_even_if_the_event_is_lost() {
    for is_lost in [false, true] {
        let (mut node, mut ada) = (Followed::new(), Signer::identity(1));
        let mut laptop = Signer::node(9, &ada);
        ada.certify(&mut node.field.store, &laptop);
        let [kept, _] = ["kept", "stolen"].map(|name| node.publish(&mut laptop, name));
        assert_eq!(node.page("").total, 2);
        let revocation = NodeRevocation {
            node_key: laptop.key.public(),
            reason: String::new(),
            records: 1,
        };
        node.sign(&mut ada, Kind::NodeRevocation, revocation.encode());
        if is_lost {
            node.changes = Changes::default();
            assert_eq!(node.find(""), [kept]);
        }
        assert_eq!(node.page("'limit': 0").total, 1);
    }
}

#[test]
fn the_latest_card_is_indexed_first_and_a_backlog_is_reported() {
    let (mut node, mut ada) = (Followed::new(), Signer::identity(1));
    let ids: Vec<_> = (0..300)
        .map(|number| node.publish(&mut ada, &format!("m{number}")))
        .collect();
    node.card = Some("Zebras".into());
    let page = node.page("'text': 'zebras', 'sort': 'newest'");
    assert_eq!((page.hits[0].release, page.notes.len()), (ids[299], 1));
    (0..2).for_each(|_| drop(node.page("")));
    let page = node.page("'text': 'zebras'");
    assert_eq!((page.total, page.notes.len()), (300, 0));
}
