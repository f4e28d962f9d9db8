//! Admission by domain under restarts, and lost and duplicated messages: a scripted workload, and its checkers.
//!
//! The operator endorses by rule. Web servers are a table, and the endorser crashes in the commit that handles a file, once with
//! each kind of fault.

use std::collections::BTreeSet;
use std::path::Path;

use fieldmark_api::admission::AdmissionState;
use fieldmark_ledger::endorsement::{self, Standing};
use fieldmark_node_core::compute::{Job, JobResult};
use fieldmark_node_core::io::{Command, Input};
use fieldmark_node_core::kernel::admission_rules::Approval;
use fieldmark_node_core::replication::admission::{self, Domain, Request};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::task::CONTRIBUTOR_ROLE;

use super::{Happening, World};
use crate::checkers::Violations;
use crate::host::Host;
use crate::journal::Journal;
use crate::participant::HostId;
use crate::scenario::Scenario;
use crate::workload::Workload;

/// No challenge is signed, so the script arms the operator's crashes itself.
const SCENARIO: &str = "
name = 'admission'
acquainted = true
nodes = 8
researchers = 1
aggregators = 2
companies = 5
crash = [
    { who = 'operator', when = 'signed', commits = [1, 1], down_ms = [200, 1500], fault = 'disk' },
    { who = 'operator', when = 'signed', commits = [1, 1], down_ms = [200, 1500], fault = 'silent' },
    { who = 'operator', when = 'signed', commits = [1, 1], down_ms = [200, 1500], fault = 'partway' },
    { who = 'company', when = 'start', commits = [1, 3] },
]
network = { degree = 3, loss_percent = 20, duplicate_percent = 30 }
challenge = { slices = 1, records = 12 }
";
const ENDORSER: HostId = 0;
/// How often a company repeats a request that the endorser has not stored.
const REPEAT_MS: u64 = 1_000;
/// By when every request whose file is served must be decided.
const DEADLINE_MS: u64 = 120_000;

/// A company that requests admission.
#[derive(Debug)]
struct Applicant {
    host: HostId,
    domain: &'static str,
    registrable: &'static str,
    /// From when the domain's file has its line; `None` if it does not control the domain.
    served_from_ms: Option<u64>,
}

impl Applicant {
    const fn new(
        host: HostId,
        domain: &'static str,
        registrable: &'static str,
        served_from_ms: Option<u64>,
    ) -> Self {
        Self {
            host,
            domain,
            registrable,
            served_from_ms,
        }
    }
}

static APPLICANTS: [Applicant; 5] = [
    Applicant::new(3, "acme.example", "acme.example", Some(0)),
    Applicant::new(4, "www.acme.example", "acme.example", Some(0)),
    Applicant::new(5, "globex.example", "globex.example", None),
    Applicant::new(6, "globex.example", "globex.example", Some(6_000)),
    Applicant::new(7, "initech.example", "initech.example", Some(3_000)),
];

/// A world, and what the script has noted of it.
#[derive(Debug)]
struct Run {
    world: World,
    /// The companies whose line the endorser has been served.
    served: BTreeSet<HostId>,
    /// How many fetches have returned a file.
    files: usize,
    commands: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let scenario = Scenario::parse(SCENARIO, Path::new("admission.toml")).unwrap();
        let mut world = World::new(&scenario, seed, Journal::new(None).unwrap());
        world.workload = Workload::new(&scenario, seed, &[], &[]);
        world.admission.approve = Some(Approval::Domain);
        world.plan_beginning();
        Self {
            world,
            served: BTreeSet::new(),
            files: 0,
            commands: 0,
        }
    }

    fn identity(&self, host: HostId) -> PublicKey {
        self.world.host(host).participant.identity()
    }

    fn command(&mut self, host: HostId, command: Command) {
        self.commands += 1;
        let (id, command) = (self.commands, Box::new(command));
        self.world.input(host, Input::Command { id, command });
    }

    /// Lets time pass. The endorsements are checked before every file that is served, and at the end.
    fn advance(&mut self, ms: u64) -> Violations {
        let until = self.world.now + ms;
        let mut violations = Violations::new();
        while self.world.now < until {
            let (at, what) = self.world.queue.pop().unwrap();
            self.world.now = at;
            if let Happening::Done {
                host,
                life,
                job,
                work,
            } = &what
                && let Job::Proof(fetch) = &**work
                && self.world.lives(*host, *life)
            {
                violations.extend(self.wrong_endorsements());
                let result = JobResult::Proof(self.serve(&fetch.url));
                self.world.input(*host, Input::Done { job: *job, result });
            } else {
                self.world.happen(what);
            }
        }
        violations.extend(self.wrong_endorsements());
        violations.append(&mut self.world.violations);
        violations
    }

    /// The web servers' response. The first files also arm the endorser's crashes.
    fn serve(&mut self, url: &str) -> Result<Vec<u8>, String> {
        let mut lines = Vec::new();
        for applicant in &APPLICANTS {
            let is_served = applicant
                .served_from_ms
                .is_some_and(|from| from <= self.world.now);
            if is_served && Domain::parse(applicant.domain).unwrap().url() == url {
                self.served.insert(applicant.host);
                lines.push(admission::proof(
                    "",
                    &self.identity(ENDORSER),
                    &self.identity(applicant.host),
                ));
            }
        }
        if lines.is_empty() {
            return Err("the server responded with 404 Not Found".to_owned());
        }
        self.world.arm(self.files);
        self.files += 1;
        Ok(lines.join("\n").into_bytes())
    }

    /// Companies ask only until the endorser has stored their request, so deciding it must need no reminder.
    fn ask(&mut self) {
        for applicant in &APPLICANTS {
            if self.state(applicant).is_none() && self.world.host(applicant.host).is_up() {
                let request = Request::Ask {
                    endorser: self.identity(ENDORSER),
                    domain: Domain::parse(applicant.domain).unwrap(),
                };
                self.command(applicant.host, Command::Admission(request));
            }
        }
    }

    fn state(&self, applicant: &Applicant) -> Option<AdmissionState> {
        let endorser = self.world.host(ENDORSER);
        let rows = admission::list(
            endorser.disk(),
            self.identity(ENDORSER),
            endorser.clock(self.world.now),
        );
        let identity = self.identity(applicant.host);
        let row = rows
            .unwrap()
            .into_iter()
            .find(|row| row.company.identity == identity);
        row.map(|row| row.state)
    }

    /// The companies that the endorser's log endorses.
    fn endorsed(&self) -> Vec<&'static Applicant> {
        let endorser = self.world.host(ENDORSER);
        let (endorsers, now_ms) = (
            BTreeSet::from([self.identity(ENDORSER)]),
            endorser.clock(self.world.now),
        );
        let is_endorsed = |applicant: &&Applicant| {
            let subject = self.identity(applicant.host);
            let standing =
                endorsement::standing(endorser.disk(), &endorsers, &subject, CONTRIBUTOR_ROLE, now_ms);
            standing.unwrap() == Standing::Endorsed
        };
        APPLICANTS.iter().filter(is_endorsed).collect()
    }

    /// The safety checker: at most one company for each registrable domain, and only after its file was served.
    fn wrong_endorsements(&self) -> Violations {
        let (mut taken, mut violations) = (BTreeSet::new(), Violations::new());
        for applicant in self.endorsed() {
            if !self.served.contains(&applicant.host) {
                violations.push(format!("n{} is endorsed without its file", applicant.host));
            }
            if !taken.insert(applicant.registrable) {
                violations.push(format!("{} has two companies", applicant.registrable));
            }
        }
        violations
    }

    /// The liveness checker: the companies that serve their file, and are neither approved nor refused.
    fn undecided(&self) -> Vec<HostId> {
        let is_undecided = |applicant: &&Applicant| {
            let is_decided = matches!(
                self.state(applicant),
                Some(AdmissionState::Approved | AdmissionState::Refused)
            );
            applicant.served_from_ms.is_some() && !is_decided
        };
        let undecided = APPLICANTS.iter().filter(is_undecided);
        undecided.map(|applicant| applicant.host).collect()
    }

    /// The owner endorses by hand, and tries again while its node catches up after a restart.
    fn endorse_everyone(&mut self) {
        while self.endorsed().len() < APPLICANTS.len() {
            assert!(self.world.now < 2 * DEADLINE_MS, "the endorser signs nothing");
            for applicant in &APPLICANTS {
                let endorsement = Endorsement {
                    subject: self.identity(applicant.host),
                    role: CONTRIBUTOR_ROLE.to_owned(),
                    expires_at_ms: 0,
                    revoked: false,
                };
                self.command(ENDORSER, Command::Endorse(endorsement));
            }
            self.advance(REPEAT_MS);
        }
    }

    fn are_faults_over(&self) -> bool {
        self.world.faults.are_over(self.world.now) && self.world.hosts.iter().all(Host::is_up)
    }
}

#[test]
fn an_endorser_admits_one_company_for_each_proven_domain_despite_faults() {
    for seed in 1..=4 {
        let mut run = Run::new(seed);
        assert_eq!(run.undecided(), [3, 4, 6, 7]);
        while !(run.undecided().is_empty() && run.are_faults_over()) {
            assert!(
                run.world.now < DEADLINE_MS,
                "seed {seed}: undecided: {:?}",
                run.undecided()
            );
            run.ask();
            assert_eq!(run.advance(REPEAT_MS), Violations::new(), "seed {seed}");
        }
        let domains = Vec::from_iter(run.endorsed().iter().map(|applicant| applicant.registrable));
        assert_eq!(
            domains,
            ["acme.example", "globex.example", "initech.example"],
            "seed {seed}"
        );
        assert_eq!(run.world.counters.crashes, 4, "seed {seed}");

        // The checker notices the endorsements that the rule must not sign.
        run.endorse_everyone();
        let expected = [
            "acme.example has two companies",
            "n5 is endorsed without its file",
            "globex.example has two companies",
        ];
        assert_eq!(run.wrong_endorsements(), expected, "seed {seed}");
    }
}
