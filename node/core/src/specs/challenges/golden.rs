//! Every kind of mistake in a challenge's file, with the words in which its operator is told: `golden/mistakes.txt`.

use fieldmark_ledger::payload::Profile;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::{Kind, PublicKey};

use super::{ChallengeSpec, Draft};
use crate::specs::spec_file::SpecFile;
use crate::testing::{self, Signer};

/// Whoever a challenge names is known to the node of its operator.
const SOUND: &str = include_str!("golden/sound.toml");
pub(crate) const NOW_MS: u64 = 1_000_000;

/// The operator's node. It knows the models `sign` and `digits`, three aggregators, the companies `acme` and `globex`, and the
/// operator's own challenge `taken`, which is open.
pub(crate) struct Node {
    pub(crate) store: MemoryStore,
    pub(crate) operator: PublicKey,
}

impl Node {
    pub(crate) fn new() -> Self {
        let mut store = MemoryStore::new();
        let mut identity = |seed, name: &str, roles: Option<u32>| {
            let mut identity = Signer::identity(seed);
            let profile = Profile {
                name: name.into(),
                about: String::new(),
            };
            identity.say(&mut store, Kind::Profile, profile.encode());
            if let Some(roles) = roles {
                let node = Signer::node(seed + 100, &identity);
                let hpke = PublicKey::new([seed; 32]);
                let certificate = NodeCertificate::new(identity.author, &node.key, hpke, Roles(roles));
                identity.say(&mut store, Kind::NodeCertificate, certificate.encode());
            }
            identity
        };
        for (seed, name) in (10..).zip(["field-lab", "aggregator-two", "aggregator-three"]) {
            identity(seed, name, Some(Roles::AGGREGATOR));
        }
        identity(20, "acme", Some(Roles::CONTRIBUTOR));
        identity(21, "globex", None);
        let (mut author, mut operator) = (identity(1, "ada", None), identity(2, "operator", None));
        for name in ["sign", "digits"] {
            let release = fieldmark_protocol::release::Release {
                name: name.into(),
                ..testing::release("1.0.0")
            };
            author.say(&mut store, Kind::Release, release.encode());
        }
        let taken = SOUND.replace("digits-on-tills", "taken");
        let taken = SpecFile::read(taken.as_bytes()).unwrap().spec;
        let (task, mut challenge) = Draft(&taken).resolve(&store, NOW_MS).unwrap();
        challenge.task = operator.say(&mut store, Kind::Task, task.encode());
        operator.say(&mut store, Kind::Challenge, challenge.encode());
        Self {
            store,
            operator: operator.author,
        }
    }

    /// What is told of a file, in the order of its lines.
    fn describe(&self, text: &str) -> Vec<String> {
        let file = match SpecFile::<ChallengeSpec>::read(text.as_bytes()) {
            Ok(file) => file,
            Err(mistakes) => return mistakes,
        };
        let mistakes = Draft(&file.spec).mistakes_here(&self.store, &self.operator, NOW_MS);
        file.located(&mistakes.unwrap())
    }
}

#[test]
fn mistakes_are_told_in_the_same_words() {
    let node = Node::new();
    assert_eq!(node.describe(SOUND), Vec::<String>::new());
    let golden = include_str!("golden/mistakes.txt").replace("RANKING METRICS", &super::ranking::names(true));
    testing::told_as_in(&golden, SOUND, |text| node.describe(text));
}

#[test]
fn the_default_committee_timeout_grows_with_the_window() {
    let node = Node::new();
    for (window, timeout_seconds) in [
        ("3600", 600),
        ("172800", 86_400),
        ("1209600", 259_200),
        ("172800\npatience_seconds = 60", 60),
    ] {
        let text = SOUND.replace("window_seconds = 300", &format!("window_seconds = {window}"));
        let spec = SpecFile::read(text.as_bytes()).unwrap().spec;
        let (task, _) = Draft(&spec).resolve(&node.store, NOW_MS).unwrap();
        assert_eq!(task.due_at_ms() - task.closes_at_ms, timeout_seconds * 1_000);
    }
}
