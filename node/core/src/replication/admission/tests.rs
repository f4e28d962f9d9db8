//! An endorser's node, with strangers' requests and fetched files as its inputs.

use fieldmark_api::admission::AdmissionRow;
use fieldmark_protocol::Kind;
use fieldmark_protocol::membership::Claim;
use prost::Message as _;

use super::endorser::{FETCHES_MAX, KEPT_MS, PACE_MS, UNVERIFIED_MAX};
use super::requests::HOSTED_PENDING_MAX;
use super::*;
use crate::compute::{Job, JobResult};
use crate::io::{Command, CommandError, Input, JobId, Output};
use crate::kernel::admission_rules::Approval;
use crate::kernel::rpc;
use crate::lone_node::Node;
use crate::testing::Signer;
use AdmissionState::{Approved, Pending, Refused, Unverified};

struct Lab {
    node: Node,
    /// The fetches that have not been answered.
    fetches: Vec<(JobId, FetchProof)>,
    broadcasts: Vec<Vec<u8>>,
}

fn signer(number: usize, role: u8) -> Signer {
    let mut seed = [role; 32];
    seed[..8].copy_from_slice(&number.to_be_bytes());
    Signer::from_seed(&seed)
}

fn company(number: usize) -> PublicKey {
    signer(number, 1).author
}

impl Lab {
    /// A node that knows the certificates of so many companies.
    fn new(approve: Option<Approval>, companies: usize) -> Self {
        let mut node = Node::keeping(0, 1_000_000);
        let mut store = node.store().clone();
        for number in 0..companies {
            signer(number, 1).certify(&mut store, &signer(number, 2));
        }
        node.options.policy.admission.approve = approve;
        node.options.policy.network = "lab".into();
        node.now = 1_000_000;
        node.start_from(store);
        Self {
            node,
            fetches: Vec::new(),
            broadcasts: Vec::new(),
        }
    }

    fn identity(&self) -> PublicKey {
        self.node.options.keys.identity.public()
    }

    /// Handles inputs in one step, and returns the response to a request.
    fn step(&mut self, inputs: Vec<Input>) -> Option<rpc_response::Body> {
        let (now, mut response) = (self.node.now, None);
        for output in self
            .node
            .driver
            .step(inputs.into_iter().map(|input| (now, input)))
            .unwrap()
        {
            match output {
                Output::Respond { data, .. } => response = rpc::response(&data).ok(),
                Output::Broadcast { data, .. } => self.broadcasts.push(data),
                Output::Compute { job, work } => match *work {
                    Job::Proof(fetch) => self.fetches.push((job, fetch)),
                    other => panic!("{other:?}"),
                },
                _ => {}
            }
        }
        response
    }

    fn wait(&mut self, ms: u64) {
        self.node.now += ms;
        self.step(vec![Input::Timer]);
    }

    fn claim(&mut self, sender: usize, identity: PublicKey, domain: &str) -> Option<Status> {
        let claim = wire::InviteClaim {
            identity: identity.to_vec(),
            domain: domain.into(),
            ..wire::InviteClaim::default()
        };
        // A node that does not know domains sees an invalid invite.
        assert_eq!(Claim::from_wire(claim.clone()), None);
        let body = Some(rpc_request::Body::Claim(claim));
        let request = Input::Request {
            peer: signer(sender, 2).author,
            inbound: 1,
            data: wire::RpcRequest { body }.encode_to_vec(),
        };
        match self.step(vec![request]).unwrap() {
            rpc_response::Body::Redemption(redemption) => Status::from_wire(redemption.status.unwrap()),
            _ => None,
        }
    }

    fn ask(&mut self, number: usize, domain: &str) -> Status {
        self.claim(number, company(number), domain).unwrap()
    }

    fn file(&self, number: usize) -> Result<Vec<u8>, String> {
        Ok(proof("lab", &self.identity(), &company(number)).into_bytes())
    }

    /// Answers the next fetch.
    fn serve(&mut self, file: Result<Vec<u8>, String>) {
        self.wait(10_000);
        let ((job, _), result) = (self.fetches.remove(0), JobResult::Proof(file));
        self.step(vec![Input::Done { job, result }]);
    }

    fn prove(&mut self, number: usize, domain: &str) -> AdmissionState {
        assert_eq!(self.ask(number, domain).state, Unverified);
        self.serve(self.file(number));
        let row = self
            .rows()
            .into_iter()
            .find(|row| row.company.identity == company(number));
        row.unwrap().state
    }

    fn rows(&self) -> Vec<AdmissionRow> {
        list(self.node.store(), self.identity(), self.node.now).unwrap()
    }

    fn decide(&mut self, request: &str, approve: bool, reason: &str) -> Result<AdmissionState, CommandError> {
        let decision = DecideAdmission {
            request: request.into(),
            approve,
            reason: reason.into(),
        };
        let reply = self.node.command(Command::Admission(Request::Decide(decision)))?;
        Ok(reply.value::<AdmissionRow>().unwrap().state)
    }

    fn restart(&mut self) {
        self.fetches.clear();
        let core = crate::NodeCore::new(self.node.options.clone());
        self.node.driver = crate::driver::Driver::new(core, self.node.store().clone());
        self.step(vec![Input::Start]);
    }
}

#[test]
fn the_rule_admits_one_company_for_each_registrable_domain_also_after_a_restart() {
    let mut lab = Lab::new(Some(Approval::Domain), 4);
    assert_eq!(lab.prove(0, "Acme.co.uk."), Approved);
    let is_announced = |what: &[u8]| {
        lab.broadcasts
            .concat()
            .windows(what.len())
            .any(|bytes| bytes == what)
    };
    assert!(is_announced(company(0).as_bytes()) && !is_announced(b"acme.co"));
    let endorsed = fieldmark_ledger::endorsement::endorsements(lab.node.store(), &company(0)).unwrap();
    let record = fieldmark_ledger::log::record(lab.node.store(), &endorsed[0].id)
        .unwrap()
        .unwrap();
    assert_eq!(
        (record.header().kind, endorsed[0].endorsement.role.as_str()),
        (Kind::Endorsement, "contributor")
    );
    lab.restart();
    assert_eq!(lab.prove(1, "shop.acme.co.uk"), Refused);
    assert_eq!(lab.prove(2, "globex.co.uk"), Approved);
    assert_eq!(lab.prove(3, "acme.github.io"), Pending);
    assert_eq!(lab.ask(0, "other.com").domain.unwrap().to_string(), "acme.co.uk");
    let reason = lab.ask(1, "shop.acme.co.uk").reason;
    assert_eq!(reason, "another identity is already admitted for acme.co.uk");
}

#[test]
fn a_domain_without_its_port_names_the_request() {
    let domain = |text: &str| Domain::parse(text).unwrap();
    let typed = [
        "acme.localhost",
        "acme.localhost:8001",
        "acme.localhost:8002",
        "globex.localhost",
    ];
    let is_meant = typed.map(|text| domain(text).names(&domain("acme.localhost:8001")));
    assert_eq!(is_meant, [true, true, false, false]);
}

#[test]
fn of_two_identities_in_one_file_only_one_is_admitted() {
    let mut lab = Lab::new(Some(Approval::Domain), 2);
    lab.ask(0, "acme.com");
    lab.wait(1);
    lab.ask(1, "acme.com");
    lab.serve(Ok([lab.file(1).unwrap(), lab.file(0).unwrap()].join(&b'\n')));
    assert_eq!(
        [0, 1].map(|number| lab.ask(number, "acme.com").state),
        [Approved, Refused]
    );
}

#[test]
fn the_rule_does_not_readmit_a_domain_that_the_owner_denied() {
    let mut lab = Lab::new(Some(Approval::Domain), 2);
    assert_eq!(lab.prove(0, "acme.com"), Approved);
    assert_eq!(lab.decide("acme.com", false, "false reports").unwrap(), Refused);
    assert_eq!(lab.ask(0, "acme.com").reason, "false reports");
    assert_eq!(lab.prove(1, "acme.com"), Pending);
    assert_eq!(lab.decide("acme.com", true, "").unwrap_err().code, "invalid");
    assert_eq!(lab.decide(&company(1).fingerprint(), true, "").unwrap(), Approved);
    assert_eq!(
        lab.decide(&company(0).to_string(), true, "").unwrap_err().code,
        "conflict"
    );
}

#[test]
fn a_file_for_another_party_proves_nothing_and_every_failure_looks_the_same() {
    let mut lab = Lab::new(Some(Approval::Manual), 2);
    let first = lab.ask(0, "acme.com");
    assert_eq!(
        lab.fetches[0].1.url,
        "https://acme.com/.well-known/fieldmark-admission.txt"
    );
    assert!(!lab.fetches[0].1.allow_private);
    for file in [
        lab.file(1),
        Ok(proof("other", &lab.identity(), &company(0)).into_bytes()),
        Ok(proof("lab", &company(1), &company(0)).into_bytes()),
        Err("the server responded with 403".to_owned()),
    ] {
        lab.serve(file);
        assert_eq!(lab.ask(0, "acme.com"), first);
    }
    assert_eq!(lab.rows()[0].detail, "the server responded with 403");
    assert_eq!(lab.decide("acme.com", true, "").unwrap_err().code, "not-found");
    // The endorser tries again by itself.
    lab.restart();
    lab.serve(lab.file(0));
    assert_eq!(lab.rows()[0].state, Pending);
    assert_eq!(lab.decide("ACME.com", true, "").unwrap(), Approved);
}

#[test]
fn nothing_is_fetched_for_an_impostor_or_against_the_owners_settings() {
    let mut lab = Lab::new(None, 2);
    assert_eq!(lab.ask(0, "acme.com").state, Refused);
    let mut trust = lab.node.options.policy.trust.clone();
    trust.endorsers.insert(lab.identity());
    lab.node.command(Command::Trust(trust)).unwrap();
    assert_eq!(lab.claim(1, company(0), "acme.com"), None);
    for domain in ["acme.localhost:80", "192.0.2.1", "com"] {
        assert_eq!(lab.ask(0, domain).state, Refused);
    }
    lab.wait(10_000);
    assert!(lab.fetches.is_empty() && lab.rows().is_empty());
    assert_eq!(lab.prove(0, "acme.com"), Pending);
}

#[test]
fn changing_the_domain_does_not_keep_a_place() {
    let mut lab = Lab::new(Some(Approval::Manual), UNVERIFIED_MAX + 1);
    for number in 0..UNVERIFIED_MAX {
        lab.ask(number, &format!("flood-{number}.com"));
    }
    lab.ask(7, "changed.com");
    assert_eq!(lab.ask(UNVERIFIED_MAX, "acme.com").state, Unverified);
    let rows = lab.rows();
    assert_eq!(rows.len(), UNVERIFIED_MAX);
    assert!(rows.iter().all(|row| row.domain != "changed.com"));
}

#[test]
fn hosted_names_evict_only_the_oldest_pending_hosted_name() {
    let mut lab = Lab::new(Some(Approval::Manual), HOSTED_PENDING_MAX + 3);
    assert_eq!(lab.prove(0, "acme.com"), Pending);
    lab.prove(1, "admitted.github.io");
    assert_eq!(lab.decide("admitted.github.io", true, "").unwrap(), Approved);
    for number in 2..HOSTED_PENDING_MAX + 3 {
        lab.ask(number, &format!("free-{number}.github.io"));
        lab.serve(lab.file(number));
    }
    let rows = lab.rows();
    let is_listed = |number| rows.iter().any(|row| row.company.identity == company(number));
    assert_eq!([0, 1, 2, 3].map(is_listed), [true, true, false, true]);
    assert_eq!(rows.len(), HOSTED_PENDING_MAX + 2);
}

#[test]
fn a_flood_is_bounded_in_number_and_rate_and_expires() {
    let mut lab = Lab::new(Some(Approval::Manual), UNVERIFIED_MAX + 1);
    for number in 0..UNVERIFIED_MAX {
        lab.ask(number, &format!("flood-{number}.com"));
    }
    assert_eq!(
        lab.claim(UNVERIFIED_MAX, company(UNVERIFIED_MAX), "acme.com"),
        None
    );
    for started in 1..10 {
        assert_eq!(lab.fetches.len(), FETCHES_MAX.min(started));
        lab.wait(PACE_MS);
    }
    lab.serve(Err("timeout".into()));
    assert_eq!(lab.ask(UNVERIFIED_MAX, "acme.com").state, Unverified);
    assert_eq!(lab.rows().len(), UNVERIFIED_MAX);
    lab.node.now += KEPT_MS;
    lab.restart();
    assert!(lab.rows().is_empty() && lab.fetches.is_empty());
}
