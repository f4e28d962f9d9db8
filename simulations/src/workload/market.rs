//! The workload of restricted releases: customers request and pull, publishers grant, deny and revoke, and companies request
//! access for the challenge.
//!
//! [`Dealings`] records what these users intended, independently of the nodes' statements, so that the checkers can compare.

use std::collections::BTreeMap;

use fieldmark_ledger::catalogue;
use fieldmark_node_core::io::{Command, CommandError, CommandId};
use fieldmark_node_core::registry::access::{self, Case, Choice, Subject};
use fieldmark_node_core::registry::blobs::{self, provenance};
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::release::{Access, Release};
use fieldmark_protocol::{PublicKey, RecordId};

use super::{Posed, Progress, release};
use crate::draws::Draws;
use crate::host::{EPOCH_MS, Host};
use crate::participant::{HostId, Participant, Role};
use crate::scenario::AccessPlan;

/// The text of every manual request.
pub(crate) const MESSAGE: &str = "confidential purchase order";
/// A grant that outlasts the run, and one that ends during it.
const LONG_MS: u64 = 365 * 86_400_000;
const SHORT_MS: u64 = 3_000;
/// Time between two probes, and before a refused command is repeated.
const AGAIN_MS: u64 = 1_000;
/// Above the ids of the other users' commands.
const FIRST_COMMAND: CommandId = 1 << 32;

/// A restricted model.
#[derive(Debug, Clone)]
pub(crate) struct Product {
    pub(crate) publisher: PublicKey,
    pub(crate) release: Release,
    id: Option<RecordId>,
}

impl Product {
    pub(crate) fn subject(&self, customer: PublicKey) -> Subject {
        Subject {
            owner: self.publisher,
            model: self.release.name.clone(),
            customer,
        }
    }

    fn weights(&self) -> impl Iterator<Item = &ContentHash> {
        self.release.artifacts.iter().map(|file| &file.blake3)
    }
}

/// When an identity may get a model's weights, in virtual time. Grants count from their command, ends from their reply.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Permit {
    pub(crate) from_ms: u64,
    pub(crate) until_ms: u64,
    /// The earliest end of an acknowledged manual grant, in Unix milliseconds.
    pub(crate) promised_ms: Option<u64>,
    pub(crate) revoked_ms: Option<u64>,
}

/// What users intended, and what nodes were willing to serve. Models are identified by their publisher's host.
#[derive(Debug, Clone, Default)]
pub(crate) struct Dealings {
    pub(crate) products: BTreeMap<HostId, Product>,
    /// Identities that request access outside the challenge.
    pub(crate) customers: Vec<PublicKey>,
    pub(crate) permits: BTreeMap<(HostId, PublicKey), Permit>,
    /// By model, provider and recipient: the first and last time at which the provider would have sent the weights.
    pub(crate) offers: BTreeMap<(HostId, PublicKey, PublicKey), [u64; 2]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    /// The publisher agrees to this operator's challenges.
    Agree(PublicKey),
    Request,
    RequestForChallenge,
    Decide(PublicKey, Choice),
    Pull,
}

#[derive(Debug)]
struct Step {
    host: HostId,
    model: HostId,
    action: Action,
    progress: Progress,
    /// The step that must be done first.
    after: Option<usize>,
    asked_ms: u64,
}

/// The users of restricted releases; none in a scenario without `[access]`.
#[derive(Debug, Default)]
pub(crate) struct Market {
    steps: Vec<Step>,
    commands: CommandId,
    probed_ms: u64,
    pub(crate) dealings: Dealings,
}

impl Market {
    /// The first relay is the mirror of all models, and the next ones are customers.
    pub(crate) fn new(plan: &AccessPlan, seed: u64, participants: &[Participant]) -> Self {
        let (mut market, mut draws) = (Self::default(), Draws::of(seed, "access"));
        let with = |role: fn(Role) -> bool| {
            participants
                .iter()
                .enumerate()
                .filter(move |(_, one)| role(one.role))
        };
        let relays = with(|role| role == Role::Relay);
        let customers = relays
            .clone()
            .skip(1)
            .take(usize::try_from(plan.customers).unwrap_or(0));
        market.dealings.customers = customers.clone().map(|(_, one)| one.identity()).collect();
        for (model, publisher) in participants.iter().enumerate() {
            let (Role::Researcher(number), Some((mirror_host, mirror))) =
                (publisher.role, relays.clone().next())
            else {
                continue;
            };
            let access = if number % 2 == 0 {
                Access::Request
            } else {
                Access::Feedback
            };
            let product = Product {
                publisher: publisher.identity(),
                release: release(&format!("model-{number}")).with_access(access, vec![mirror.identity()]),
                id: None,
            };
            market.dealings.products.insert(model, product);
            market.plan((mirror_host, model), Action::Pull, 0, None);
            for (_, operator) in with(|role| role == Role::Operator) {
                market.plan(
                    (model, model),
                    Action::Agree(operator.identity()),
                    draws.within([0, 6_000]),
                    None,
                );
            }
            for (host, _) in with(|role| matches!(role, Role::Company(_))) {
                market.plan((host, model), Action::RequestForChallenge, 0, None);
            }
            for (host, customer) in customers.clone() {
                market.plan_customer((host, model), customer.identity(), access, &mut draws);
            }
        }
        market
    }

    fn plan_customer(
        &mut self,
        (host, model): (HostId, HostId),
        customer: PublicKey,
        access: Access,
        draws: &mut Draws,
    ) {
        let grant = |duration_ms| Choice::Grant { duration_ms };
        let choices = match (access, draws.below(5)) {
            (Access::Feedback, 0 | 1) => vec![Choice::Revoke],
            (Access::Feedback, _) | (_, 0) => vec![],
            (_, 1) => vec![Choice::Deny],
            (_, 2) => vec![grant(SHORT_MS)],
            (_, 3) => vec![grant(LONG_MS), Choice::Revoke],
            _ => vec![grant(LONG_MS)],
        };
        let mut due_ms = draws.within([3_000, 12_000]);
        let mut last = self.plan((host, model), Action::Request, due_ms, None);
        if choices
            .last()
            .map_or(access == Access::Feedback, |last| *last == grant(LONG_MS))
        {
            self.plan((host, model), Action::Pull, 0, Some(last));
        }
        for choice in choices {
            due_ms += draws.within([0, 8_000]);
            last = self.plan(
                (model, model),
                Action::Decide(customer, choice),
                due_ms,
                Some(last),
            );
        }
    }

    fn plan(
        &mut self,
        (host, model): (HostId, HostId),
        action: Action,
        due_ms: u64,
        after: Option<usize>,
    ) -> usize {
        self.steps.push(Step {
            host,
            model,
            action,
            progress: Progress::Due(due_ms),
            after,
            asked_ms: 0,
        });
        self.steps.len() - 1
    }

    /// The restricted release that a publisher signs.
    pub(super) fn release_of(&self, publisher: PublicKey) -> Option<Release> {
        let mut products = self.dealings.products.values();
        products
            .find(|product| product.publisher == publisher)
            .map(|product| product.release.clone())
    }

    pub(super) fn published(&mut self, host: HostId, id: RecordId) {
        if let Some(product) = self.dealings.products.get_mut(&host) {
            product.id = Some(id);
        }
    }

    /// Whether a node may download every restricted model.
    pub(super) fn has_access(&self, user: &Host, now: u64) -> Result<bool, StoreError> {
        for product in self.dealings.products.values() {
            if !may_pull(user, now, product)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The commands that are due.
    pub(super) fn look(
        &mut self,
        now: u64,
        hosts: &[Host],
        posed: Option<Posed>,
    ) -> Result<Vec<(HostId, CommandId, Command)>, StoreError> {
        if now >= self.probed_ms + AGAIN_MS {
            self.probed_ms = now;
            self.probe(now, hosts)?;
        }
        let is_done: Vec<bool> = self
            .steps
            .iter()
            .map(|step| step.progress == Progress::Done)
            .collect();
        let mut asked = Vec::new();
        for step in &mut self.steps {
            let is_due = matches!(step.progress, Progress::Due(due) if due <= now)
                && step.after.is_none_or(|before| is_done.get(before) == Some(&true));
            let user = hosts.get(step.host).filter(|user| is_due && user.is_up());
            let (Some(user), Some(product)) = (user, self.dealings.products.get(&step.model)) else {
                continue;
            };
            let closes_ms = posed.map_or(u64::MAX, |posed| posed.closes_at_ms - EPOCH_MS);
            if step.action == Action::RequestForChallenge && now >= closes_ms {
                step.progress = Progress::Done;
            } else if let Some(command) = command(step.action, (user, now), product, posed)? {
                let me = user.participant.identity();
                let permitted = match (step.action, product.release.access()) {
                    (Action::RequestForChallenge, _) => Some((me, closes_ms)),
                    (Action::Request, Access::Feedback) => Some((me, u64::MAX)),
                    (Action::Decide(customer, Choice::Grant { .. }), _) => Some((customer, u64::MAX)),
                    _ => None,
                };
                if let Some((identity, until_ms)) = permitted {
                    self.dealings
                        .permits
                        .entry((step.model, identity))
                        .or_insert(Permit {
                            from_ms: now,
                            until_ms,
                            promised_ms: None,
                            revoked_ms: None,
                        });
                }
                self.commands += 1;
                (step.progress, step.asked_ms) = (Progress::Asked(FIRST_COMMAND + self.commands), now);
                asked.push((step.host, FIRST_COMMAND + self.commands, command));
            }
        }
        Ok(asked)
    }

    /// Asks every node that holds weights whether it would send them to every other node, with and without naming the release.
    fn probe(&mut self, now: u64, hosts: &[Host]) -> Result<(), StoreError> {
        for (model, product) in &self.dealings.products {
            for blob in product.weights() {
                let holders = hosts
                    .iter()
                    .filter(|host| host.is_up() && host.blobs.contains(blob));
                for (from, to) in holders.flat_map(|from| hosts.iter().map(move |to| (from, to))) {
                    let key = (*model, from.participant.identity(), to.participant.identity());
                    if key.1 != key.2
                        && (serves(from, now, to, (blob, product.id))?
                            || serves(from, now, to, (blob, None))?)
                    {
                        self.dealings.offers.entry(key).or_insert([now; 2])[1] = now;
                    }
                }
            }
        }
        Ok(())
    }

    /// A node replied. A refused command is repeated, because its node may only lack a record.
    pub(super) fn replied(&mut self, now: u64, id: CommandId, error: Option<&CommandError>) {
        let Some(step) = self
            .steps
            .iter_mut()
            .find(|step| step.progress == Progress::Asked(id))
        else {
            return;
        };
        if error.is_some() {
            step.progress = Progress::Due(now + AGAIN_MS);
            return;
        }
        step.progress = Progress::Done;
        if let Action::Decide(customer, choice) = step.action
            && let Some(permit) = self.dealings.permits.get_mut(&(step.model, customer))
        {
            match choice {
                Choice::Grant { duration_ms } => {
                    permit.until_ms = now + duration_ms;
                    permit.promised_ms = Some(EPOCH_MS + step.asked_ms + duration_ms);
                }
                Choice::Revoke => permit.revoked_ms = Some(now),
                Choice::Deny => {}
            }
        }
    }

    /// A node started again: its unanswered commands are repeated.
    pub(super) fn restarted(&mut self, host: HostId, now: u64) {
        for step in self.steps.iter_mut().filter(|step| step.host == host) {
            if let Progress::Asked(_) = step.progress {
                step.progress = Progress::Due(now + AGAIN_MS);
            }
        }
    }

    /// What has not happened yet: a step, or the delivery of a decision to the customer or the mirror.
    pub(crate) fn unsettled(&self, hosts: &[Host]) -> Result<Option<String>, StoreError> {
        if let Some(step) = self.steps.iter().find(|step| step.progress != Progress::Done) {
            return Ok(Some(format!(
                "n{} has not finished {:?} for n{}",
                step.host, step.action, step.model
            )));
        }
        for (model, product) in &self.dealings.products {
            for customer in &self.dealings.customers {
                let parties = [&[product.publisher, *customer][..], product.release.mirrors()].concat();
                let mut ends = Vec::new();
                for host in hosts
                    .iter()
                    .filter(|host| parties.contains(&host.participant.identity()))
                {
                    ends.push(Case::load(host.disk(), &product.subject(*customer))?.until_ms());
                }
                if ends.iter().any(|end| Some(end) != ends.first()) {
                    return Ok(Some(format!(
                        "the grants of n{model} to {} differ: {ends:?}",
                        customer.short()
                    )));
                }
            }
        }
        Ok(None)
    }
}

/// The blob plane's rule at one host, for a blob and the release that its request names.
pub(crate) fn serves(
    from: &Host,
    now: u64,
    to: &Host,
    (blob, release): (&ContentHash, Option<RecordId>),
) -> Result<bool, StoreError> {
    let (me, peer) = (from.participant.identity(), to.participant.node_key());
    provenance::may_serve(from.disk(), from.clock(now), &me, &peer, blob, release.as_ref())
}

fn may_pull(user: &Host, now: u64, product: &Product) -> Result<bool, StoreError> {
    let Some(id) = product.id else { return Ok(false) };
    let refusal = blobs::refusal(user.disk(), user.clock(now), &user.participant.identity(), &id)?;
    Ok(refusal.is_none() && catalogue::release(user.disk(), &id)?.is_some())
}

/// The command of an action, once its user can give it.
fn command(
    action: Action,
    (user, now): (&Host, u64),
    product: &Product,
    posed: Option<Posed>,
) -> Result<Option<Command>, StoreError> {
    let Some(release) = product.id else {
        return Ok(None);
    };
    let request = |message: &str, challenge| {
        Command::Access(access::Command::Request {
            release,
            message: message.to_owned(),
            challenge,
        })
    };
    Ok(match action {
        Action::Agree(operator) => Some(Command::Endorse(Endorsement {
            subject: operator,
            role: access::operator_role(&product.release.name),
            expires_at_ms: 0,
            revoked: false,
        })),
        Action::Request => Some(request(MESSAGE, None)),
        Action::RequestForChallenge => posed.map(|posed| request("", posed.task)),
        Action::Pull => may_pull(user, now, product)?.then_some(Command::Pull { release }),
        Action::Decide(customer, choice) => {
            let case = Case::load(user.disk(), &product.subject(customer))?;
            case.requests().next().map(|_| {
                Command::Access(access::Command::Decide {
                    release,
                    customer,
                    choice,
                    reason: String::new(),
                })
            })
        }
    })
}
