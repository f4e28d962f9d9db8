//! One node: its machines put together, and who gets which input.

use fieldmark_api::consents::StoppedReport;
use fieldmark_ledger::payload::Body;
use fieldmark_ledger::tasks;
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Damage, Read, StoreError};
use fieldmark_protocol::release::Files;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, ReportId, wire};
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use crate::aggregation::helper::Helper;
use crate::aggregation::leader::Leader;
use crate::aggregation::member::{self, Concluded};
use crate::aggregation::reveal::Reveal;
use crate::aggregation::shares::{self, Shares};
use crate::aggregation::{progress, receipts};
use crate::audit::Audit;
use crate::compute::{Job, JobResult};
use crate::io::{self, Command, CommandError, CommandId, InboundId, Input, JobId, Reply, RequestId};
use crate::kernel::audit::Cause;
use crate::kernel::author;
use crate::kernel::clocks::IDLE_MS_MAX;
use crate::kernel::company_policy::CompanyPolicy;
use crate::kernel::connections::{Calls, Connections, Listening};
use crate::kernel::context::{CommandResult, Context, Keys, Loopback, Policy, Purpose, Shared, Work};
use crate::kernel::limits::Traffic;
use crate::kernel::machine::Machine;
use crate::kernel::output::Output;
use crate::kernel::rpc::{self, RefusalCode};
use crate::recovery;
use crate::registry::access::{self, Grants};
use crate::registry::announce::Introduction;
use crate::registry::blobs::Blobs;
use crate::registry::{announce, inventory};
use crate::replication::addresses::Addresses;
use crate::replication::admission::{self, Endorser};
use crate::replication::clock::Clock;
use crate::replication::membership::Membership;
use crate::replication::own_log::OwnLog;
use crate::replication::peers::{self, Peers};
use crate::replication::sync::Sync;
use crate::series::campaigns;
use crate::series::consent::{self, Consents};
use crate::series::contributor::{self, Contributor};
use crate::series::join;
use crate::series::monitor::Monitor;
use crate::series::restore::probe::Probe;
use crate::series::scheduler::Scheduler;
use crate::series::witness;
use crate::specs::challenges::submissions;
use crate::subscriptions::Subscriptions;
use crate::views::marketplace::{first_seen, texts};

mod guards;

/// Who a node is and what its owner decided.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    pub keys: Keys,
    /// The name in its profile.
    pub name: String,
    /// What it does for others.
    pub roles: Roles,
    /// What its owner allows.
    pub policy: Policy,
    /// Seed of its randomness: from the operating system in production, fixed in simulation.
    pub seed: [u8; 32],
}

/// All machines of one node.
#[derive(Debug)]
pub struct NodeCore {
    shared: Shared,
    introduction: Introduction,
    machines: Machines,
}

/// What the machines have in mind; everything that must last is in the store.
#[derive(Debug, Default)]
struct Machines {
    audit: Audit,
    own_log: OwnLog,
    probe: Probe,
    clock: Clock,
    addresses: Addresses,
    peers: Peers,
    membership: Membership,
    endorser: Endorser,
    sync: Sync,
    blobs: Blobs,
    contributor: Contributor,
    monitor: Monitor,
    leader: Leader,
    helper: Helper,
    reveal: Reveal,
    shares: Shares,
    subscriptions: Subscriptions,
    consents: Consents,
    /// The reports that the latest change of trust stopped.
    distrusted: Vec<StoppedReport>,
    scheduler: Scheduler,
    grants: Grants,
}

impl NodeCore {
    /// A node that has not started: hand it [`Input::Start`] first.
    #[must_use]
    pub fn new(options: NodeOptions) -> Self {
        let rng = ChaCha20Rng::from_seed(options.seed);
        Self {
            shared: Shared::new(options.keys, options.policy, rng),
            introduction: Introduction {
                name: options.name,
                roles: options.roles,
            },
            machines: Machines::default(),
        }
    }

    /// The same node with another number of connections than [`Connections::default`].
    #[must_use]
    pub fn with_connections(mut self, connections: Connections) -> Self {
        self.shared.connections = connections;
        self
    }

    /// Mixes fresh entropy into the generator that all later draws come from. A shell does so before each step, because a
    /// copy of a running machine that is resumed has the same generator; a simulator leaves it, and a seed repeats itself.
    pub fn refresh(&mut self, entropy: &[u8]) {
        self.shared.refresh(entropy);
    }

    /// Takes one input. `now` is in milliseconds since 1970 and may jump.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged; the node must stop then.
    pub fn handle(&mut self, now: u64, input: Input, store: &dyn Read) -> Result<(), StoreError> {
        let (machines, introduction) = (&mut self.machines, &self.introduction);
        self.shared.clocks.called(now);
        let mut ctx = Context::new(now, store, &mut self.shared);
        let was_paused = ctx.is_paused();
        machines.route(&mut ctx, introduction, input)?;
        machines.guard(&mut ctx, introduction, was_paused)?;
        machines.settle(&mut ctx)?;
        machines.tick(&mut ctx)?;
        machines.settle(&mut ctx)?;
        machines.monitor.tick(&mut ctx)?;
        machines.audit.flush(&mut ctx, store)?;
        ctx.tell_holdings()?;
        ctx.tell_clock();
        let next = match ctx.is_paused() {
            // The deadlines of paused state machines lie in the past.
            true => now.saturating_add(guards::PAUSED_TICK_MS),
            false => machines
                .deadline(&ctx)
                .clamp(now + 1, now.saturating_add(IDLE_MS_MAX)),
        };
        ctx.push(Output::Timer { at_ms: next });
        Ok(())
    }

    /// Sets a value aside that [`NodeCore::handle`] could not read. The machines may have stopped half way, so they
    /// forget everything; returns the inputs with which they start anew, `asked` at the end.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails, or nothing could be started without the value.
    pub(crate) fn repair(
        &mut self,
        now: u64,
        damage: &Damage,
        asked: Option<Input>,
        store: &dyn Read,
    ) -> Result<Vec<Input>, StoreError> {
        let connected = self.shared.forget();
        self.machines = Machines::default();
        let mut ctx = Context::new(now, store, &mut self.shared);
        let repaired = recovery::set_aside(&mut ctx, damage)?;
        self.machines.audit.flush(&mut ctx, store)?;
        let mut begins = vec![Input::Start];
        match asked {
            Some(Input::Start) if !repaired => return Err(damage.clone().into()),
            Some(Input::Command { id, .. }) if !repaired => {
                let result = Err(CommandError::new("storage", damage.to_string()));
                ctx.reply(id, result);
            }
            Some(Input::Start) | None => {}
            Some(asked) => begins.push(asked),
        }
        if repaired {
            begins.splice(1..1, connected.into_iter().map(|peer| Input::Connected { peer }));
        }
        Ok(begins)
    }

    /// The next output, in the order they are to be done.
    pub fn poll(&mut self) -> Option<io::Output> {
        let output = self.shared.outputs.pop_front()?;
        Some(output.map_job(|job| Box::new(Job::downcast(job))))
    }
}

impl Machines {
    /// The state machines that receive every event in this order. The others are called one by one, because they need
    /// another state machine or must run first or last.
    fn each(&mut self) -> impl Iterator<Item = &mut dyn Machine> {
        let machines: [&mut dyn Machine; 10] = [
            &mut self.membership,
            &mut self.endorser,
            &mut self.sync,
            &mut self.grants,
            &mut self.blobs,
            &mut self.leader,
            &mut self.reveal,
            &mut self.shares,
            &mut self.subscriptions,
            &mut self.scheduler,
        ];
        machines.into_iter()
    }

    fn start(&mut self, ctx: &mut Context<'_>, introduction: &Introduction) -> Result<(), StoreError> {
        for batch in fieldmark_ledger::index::renew(&ctx.view)? {
            ctx.persist(batch);
        }
        ctx.load_index()?;
        first_seen::start(ctx)?;
        self.start_guards(ctx)?;
        if ctx.shared.guard.checking_since_ms.is_none() {
            announce::introduce(ctx, introduction)?;
        }
        self.peers.start(ctx)?;
        inventory::name(ctx)?;
        self.monitor.start(ctx)?;
        consent::migrate(ctx)?;
        self.each().try_for_each(|machine| machine.start(ctx))?;
        witness::start(ctx)?;
        self.contributor.start(ctx, &mut self.blobs)
    }

    fn connected(&mut self, ctx: &mut Context<'_>, peer: PublicKey) -> Result<(), StoreError> {
        self.membership.connected(peer);
        if !self.membership.serves(ctx, &peer) {
            return Ok(());
        }
        ctx.shared.is_removal_reported = false;
        ctx.shared.connected.insert(peer);
        self.peers.connected(ctx, peer);
        self.probe.connected(ctx, peer);
        self.grants.connected(peer);
        self.shares.connected(ctx.now, &peer);
        self.sync.connected(ctx, peer)
    }

    fn route(
        &mut self,
        ctx: &mut Context<'_>,
        introduction: &Introduction,
        input: Input,
    ) -> Result<(), StoreError> {
        match input {
            Input::Start => self.start(ctx, introduction),
            // Announced at the end of this input.
            Input::Listening { multiaddrs, blobs } => {
                let listening = Listening { multiaddrs, blobs };
                let before = ctx.shared.listening.as_ref();
                if before.is_none_or(|before| !listening.is_at(before)) {
                    // From another network others may answer.
                    ctx.shared.calls = Calls::default();
                }
                ctx.shared.listening = Some(listening);
                Ok(())
            }
            Input::Connected { peer } => self.connected(ctx, peer),
            Input::Removed => {
                ctx.shared.is_removal_reported = true;
                Ok(())
            }
            Input::Met { peer, multiaddr } => {
                self.peers.met_at(peer, multiaddr);
                Ok(())
            }
            Input::Open { peer } => {
                ctx.shared.open.insert(peer);
                Ok(())
            }
            Input::Disconnected { peer } => {
                ctx.shared.connected.remove(&peer);
                ctx.shared.open.remove(&peer);
                ctx.shared.compared.remove(&peer);
                ctx.shared.clocks.left(&peer);
                self.peers.disconnected(ctx, &peer);
                self.membership.disconnected(&peer);
                self.shares.disconnected(&peer);
                self.sync.disconnected(&peer);
                self.blobs.disconnected(ctx, &peer)
            }
            Input::Request { peer, .. } | Input::Gossip { from: peer, .. }
                if !self.membership.serves(ctx, &peer) =>
            {
                Ok(())
            }
            Input::Gossip {
                message,
                topic,
                from,
                data,
            } => self.sync.gossip(ctx, message, topic, from, &data),
            Input::Request { peer, inbound, data } => self.request(ctx, peer, inbound, &data),
            Input::Response { request, result } => self.response(ctx, request, result),
            Input::Done { job, result } => self.done(ctx, job, result),
            Input::Timer => Ok(()),
            Input::ClockStepped { by_ms } => {
                self.clock.stepped(ctx, by_ms);
                Ok(())
            }
            Input::Command { id, command } => self.command_of(ctx, None, id, *command),
        }
    }

    fn request(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        inbound: InboundId,
        data: &[u8],
    ) -> Result<(), StoreError> {
        let body = rpc::request(data);
        let traffic = body.as_ref().map_or(Traffic::Malformed, Traffic::of);
        if !ctx.admits(peer, traffic) {
            ctx.refuse(inbound, RefusalCode::Retry, "too many requests; try again later");
            return Ok(());
        }
        let Ok(body) = body else {
            ctx.refuse(inbound, RefusalCode::Rejected, "the request cannot be decoded");
            return Ok(());
        };
        if ctx.is_paused() && matches!(traffic, Traffic::Upload | Traffic::Committee) {
            ctx.refuse(
                inbound,
                RefusalCode::Retry,
                "the aggregator is checking its store or its clock",
            );
            return Ok(());
        }
        match body {
            rpc_request::Body::Upload(report) => self.leader.upload(ctx, inbound, report),
            rpc_request::Body::VerifyKeyShare(_)
            | rpc_request::Body::VerifyInit(_)
            | rpc_request::Body::VerifyFinish(_)
            | rpc_request::Body::Conclude(_) => self.helper.request(ctx, peer, inbound, body),
            rpc_request::Body::Inclusion(query) if query.task.is_empty() => {
                receipts::serve(ctx, &peer, inbound, query.window)
            }
            rpc_request::Body::Inclusion(query) if query.report_id.is_empty() => {
                self.leader.progress(ctx, peer, inbound, &query);
                Ok(())
            }
            rpc_request::Body::Inclusion(query) => included(ctx, inbound, &query),
            rpc_request::Body::FetchShare(request) => shares::serve(ctx, inbound, &request),
            rpc_request::Body::Holds(question) => self.blobs.asked(ctx, peer, inbound, &question),
            rpc_request::Body::Access(statements) => self.grants.received(ctx, (peer, inbound), statements),
            rpc_request::Body::Claim(claim) if !claim.domain.is_empty() => {
                self.endorser.claimed(ctx, (peer, inbound), &claim)
            }
            rpc_request::Body::Members(_) | rpc_request::Body::Claim(_) => {
                self.membership.request(ctx, inbound, body)
            }
            _ => self.sync.request(ctx, peer, inbound, body),
        }
    }

    fn response(
        &mut self,
        ctx: &mut Context<'_>,
        request: RequestId,
        result: Result<Vec<u8>, String>,
    ) -> Result<(), StoreError> {
        let Some((peer, purpose)) = ctx.shared.requests.remove(&request) else {
            return Ok(());
        };
        let body: Option<rpc_response::Body> = result.ok().and_then(|data| rpc::response(&data).ok());
        self.own_log.answered(&peer, purpose, body.as_ref());
        match purpose {
            Purpose::Receipts => self.probe.responded(ctx, &peer, body),
            Purpose::Upload(batch) => self.contributor.uploaded(ctx, batch, body),
            Purpose::Inclusion { batch, seat } => {
                self.contributor.included(ctx, &mut self.blobs, batch, seat, body)
            }
            Purpose::Committee { batch, seat, ask } => self.leader.answer(ctx, batch, (seat, ask), body),
            Purpose::Holds | Purpose::Holder(_) | Purpose::Help(_) => {
                self.blobs.holds(ctx, peer, purpose, body);
                Ok(())
            }
            Purpose::Share { task, seat } => match self.shares.answered(ctx, peer, (task, seat), body) {
                Some(batch) => self.batch_moved(ctx, batch),
                None => Ok(()),
            },
            Purpose::Basis(campaign) => {
                self.shares.basis_answered(ctx, campaign, body);
                Ok(())
            }
            Purpose::Progress(id) => {
                progress::reply(ctx, id, body);
                Ok(())
            }
            Purpose::Admission(id) => {
                admission::responded(ctx, id, body);
                Ok(())
            }
            Purpose::Access(serial) => self.grants.responded(ctx, (peer, serial), body),
            Purpose::Roster | Purpose::Claim(_) => self.membership.response(ctx, peer, purpose, body),
            _ => self.sync.response(ctx, peer, purpose, body),
        }
    }

    fn done(&mut self, ctx: &mut Context<'_>, job: JobId, result: JobResult) -> Result<(), StoreError> {
        let Some(work) = ctx.shared.jobs.remove(&job) else {
            return Ok(());
        };
        match (work, result) {
            (Work::Trial(batch), JobResult::Tried(result)) => {
                self.contributor.tried(ctx, &mut self.blobs, batch, result)
            }
            (Work::Evaluate(batch), JobResult::Evaluated(result)) => {
                self.contributor
                    .evaluated(ctx, &mut self.blobs, batch, result.map(Into::into))
            }
            (Work::Evaluate(batch), JobResult::Measured(measured)) => {
                self.contributor
                    .evaluated(ctx, &mut self.blobs, batch, Ok(measured))
            }
            (Work::Evaluate(batch), JobResult::DataLost(why)) => self.contributor.lost_data(ctx, batch, &why),
            (Work::Shard(metadata), JobResult::Sharded(result)) => {
                self.contributor.sharded(ctx, &mut self.blobs, metadata, result)
            }
            (Work::Fetch { release, blob }, JobResult::Fetched(result)) => {
                self.blobs.fetched(ctx, release, blob, result)?;
                inventory::fetched(ctx, &release)?;
                self.shares.release_held(ctx, &release)
            }
            (Work::LeaderInit { batch, chunk }, JobResult::Initiated(results)) => {
                self.leader.initiated(ctx, batch, chunk, results)
            }
            (Work::Combine { batch, chunk }, JobResult::Combined(results)) => {
                self.leader.combined(ctx, batch, chunk, results)
            }
            (Work::HelperInit { batch, inbound }, JobResult::Initiated(results)) => {
                self.helper.initiated(ctx, batch, inbound, results);
                Ok(())
            }
            (Work::HelperFinish { batch, inbound }, JobResult::Finished(results)) => {
                self.helper.finished(ctx, batch, inbound, results);
                Ok(())
            }
            (Work::Add { batch, upto, group }, JobResult::Added(result)) => {
                self.reveal.added(ctx, batch, (upto, group), result)
            }
            (Work::Post { subscription, item }, JobResult::Posted(result)) => {
                self.subscriptions.posted(ctx, subscription, item, result)
            }
            (Work::Proof(serial), JobResult::Proof(file)) => self.endorser.fetched(ctx, serial, &file),
            (Work::Noise(batch), JobResult::Noised(result)) => self.reveal.noised(ctx, batch, result),
            (Work::Improve(campaign), JobResult::Improved(result)) => {
                self.scheduler.improved(ctx, campaign, result)
            }
            _ => Ok(()),
        }
    }

    /// The same policy gets the same reply, because the node may read the file before the command that changed it asks.
    fn trust(&mut self, ctx: &mut Context<'_>, trust: TrustPolicy) -> CommandResult {
        if ctx.shared.policy.trust != trust {
            ctx.shared.policy.trust = trust;
            self.distrusted = self.contributor.review(ctx)?;
        }
        self.subscriptions.look_again();
        Ok(Ok(Reply::Stopped(self.distrusted.clone())))
    }

    fn company_policy(&mut self, ctx: &mut Context<'_>, policy: CompanyPolicy) -> CommandResult {
        ctx.shared.policy.company = policy;
        Ok(Ok(Reply::Stopped(self.contributor.review(ctx)?)))
    }

    /// Handles a command, and attributes what it causes to a local user.
    fn command_of(
        &mut self,
        ctx: &mut Context<'_>,
        user: Option<String>,
        id: CommandId,
        command: Command,
    ) -> Result<(), StoreError> {
        ctx.trail.user = Some(Cause::User(user));
        let handled = self.command(ctx, id, command);
        ctx.trail.user = None;
        handled
    }

    const fn joining(&mut self) -> join::Machines<'_> {
        join::Machines {
            consents: &mut self.consents,
            contributor: &mut self.contributor,
            blobs: &mut self.blobs,
        }
    }

    // One line per command.
    #[rustfmt::skip]
    fn command(&mut self, ctx: &mut Context<'_>, id: CommandId, command: Command) -> Result<(), StoreError> {
        if let Some(refusal) = guards::refusal(ctx, &command) {
            ctx.reply(id, Err(refusal));
            return Ok(());
        }
        let result = match command {
            Command::Registry(command) => return command.run(ctx, id, &mut self.blobs),
            // A new population changes which requests the feedback series take.
            Command::Privacy(command @ io::PrivacyCommand::OpenPopulation { .. }) => command.run(ctx, consent::series_sources)?.inspect(|_| self.consents.changed()),
            Command::Privacy(command) => command.run(ctx, consent::series_sources)?,
            Command::Served(command) => command.run(ctx, self.consents.windows(ctx.confirmed_now()))?,
            Command::News(command) => command.run(ctx, &mut self.subscriptions)?,
            Command::Series(command) => command.run(ctx, &mut self.joining())?,
            Command::Remove { release, force } => inventory::remove(ctx, &release, force, &running(&ctx.view)?)?,
            Command::Submission(request) => submissions::request(ctx, request)?,
            Command::Join(request) => join::run(ctx, &mut self.joining(), &request)?.map(Reply::of),
            Command::Endorse(endorsement) => author::endorse(ctx, &endorsement)?,
            Command::Revoke { node_key, records, reason } => author::revoke(ctx, node_key, records, &reason)?,
            Command::Membership(request) => return self.membership.command(ctx, id, request),
            Command::Admission(request) => return request.run(ctx, id),
            Command::Access(command) => access::command(ctx, command)?,
            Command::Campaign(request) => campaigns::request(ctx, request)?.inspect(|_| self.consents.changed()),
            // Handled as if this step had found it; once that is done, the command comes again.
            Command::SetAside(damage) if recovery::is_open(&ctx.view, &damage, ctx.now)? => {
                return Err(damage.into());
            }
            Command::AsUser(user, command) => return self.command_of(ctx, Some(user), id, *command),
            Command::Audit(external) => Ok(ctx.trail.external(external)),
            Command::SetAside(_) => Ok(Reply::Recorded(Vec::new())),
            Command::Trust(trust) => self.trust(ctx, trust)?,
            Command::CompanyPolicy(policy) => self.company_policy(ctx, policy)?,
            Command::Pull { release } => return self.pull(ctx, id, release),
            Command::FetchShares { campaign } => return self.shares.fetch(ctx, id, &campaign),
            Command::Reach(nodes) => Ok(texts::reach(ctx, &nodes)?),
            // Replies when the peers have.
            Command::Progress(view) => return progress::query(ctx, id, &view),
        };
        ctx.reply(id, result);
        Ok(())
    }

    /// Replies when the download ends.
    fn pull(&mut self, ctx: &mut Context<'_>, id: CommandId, release: RecordId) -> Result<(), StoreError> {
        if let Some(error) = crate::registry::blobs::refusal(&ctx.view, ctx.now, &ctx.identity(), &release)? {
            ctx.reply(id, Err(error));
            return Ok(());
        }
        inventory::wanted(ctx, &release)?;
        self.shares.release_held(ctx, &release)?;
        self.blobs.pull(ctx, id, (release, Files::All))
    }

    /// Shows the machines what took its place in the ledger and what this node told itself, until
    /// nothing more follows.
    fn settle(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        loop {
            self.settle_records(ctx)?;
            match ctx.shared.loopback.pop_front() {
                Some(Loopback::Request { inbound, data }) => {
                    let own = ctx.node_key();
                    self.request(ctx, own, inbound, &data)?;
                }
                Some(Loopback::Response { request, data }) => self.response(ctx, request, Ok(data))?,
                None => return Ok(()),
            }
        }
    }

    fn settle_records(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        while let Some(record) = ctx.fresh.pop_front() {
            first_seen::stored(ctx, &record.header().author)?;
            self.each().try_for_each(|machine| machine.stored(ctx, &record))?;
            self.consents.stored(&record);
            if record.header().kind == Kind::Task
                && let Some(task) = tasks::task(&ctx.view, &record.id())?
            {
                self.monitor.task(ctx, &task)?;
                self.each().try_for_each(|machine| machine.task(ctx, &task))?;
            }
            if let Some(batch) = concerns(&record) {
                self.batch_moved(ctx, batch)?;
            }
            witness::stored(ctx, &record)?;
        }
        Ok(())
    }

    fn batch_moved(&mut self, ctx: &mut Context<'_>, batch: BatchId) -> Result<(), StoreError> {
        if self.reveal.advance(ctx, batch)? {
            self.leader.ended(&batch);
        }
        self.shares.moved(ctx, &batch.task)?;
        self.scheduler.moved(ctx, batch)?;
        self.contributor.advance(ctx, &mut self.blobs, batch)
    }

    fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if std::mem::take(&mut ctx.shared.is_roster_changed) {
            self.contributor.review(ctx)?;
            self.consents.changed();
        }
        self.addresses.tick(ctx)?;
        if self.peers.is_due(ctx.now) {
            let (blobs, reveal, contributor) = (&self.blobs, &self.reveal, &self.contributor);
            self.peers.look(ctx, |ctx| {
                let batches = reveal.active().into_iter().chain(contributor.batches());
                let mut needed = peers::committees(ctx, batches)?;
                needed.extend(blobs.providers());
                Ok(needed)
            })?;
        }
        for batch in self.shares.advance(ctx)? {
            self.scheduler.moved(ctx, batch)?;
        }
        self.each().try_for_each(|machine| machine.tick(ctx))?;
        self.reveal.expire(ctx, &self.leader)?;
        self.consents.tick(ctx, &mut self.contributor)?;
        for batch in self.reveal.active() {
            if self.reveal.advance(ctx, batch)? {
                self.leader.ended(&batch);
            }
        }
        for batch in self.contributor.batches() {
            self.contributor.advance(ctx, &mut self.blobs, batch)?;
        }
        Ok(())
    }

    fn deadline(&mut self, ctx: &Context<'_>) -> u64 {
        let others = [
            self.own_log.deadline(),
            self.probe.deadline(ctx.now),
            self.addresses.deadline(ctx),
            self.peers.deadline(),
            self.contributor.deadline(),
            self.consents.deadline(),
        ];
        let deadlines = self.each().map(|machine| machine.deadline(ctx));
        deadlines.chain(others).min().unwrap_or(u64::MAX)
    }
}

/// Proves to whoever knows a report's id that it was counted, if it was.
fn included(
    ctx: &mut Context<'_>,
    inbound: InboundId,
    query: &wire::InclusionQuery,
) -> Result<(), StoreError> {
    let ids = (
        BatchId::from_wire(&query.task, query.window),
        ReportId::from_slice(&query.report_id),
    );
    let (Ok(batch), Ok(report)) = ids else {
        ctx.refuse(inbound, RefusalCode::Rejected, "invalid task or report id");
        return Ok(());
    };
    let group_seed = member::group_seed(&ctx.view, batch)?;
    let has_groups = tasks::task(&ctx.view, &batch.task)?.is_some_and(|view| view.task.has_groups());
    let concluded = Concluded::load(&ctx.view, batch)?;
    match concluded.filter(|_| group_seed.is_some() == has_groups) {
        None => ctx.refuse(
            inbound,
            RefusalCode::Retry,
            "the batch is not concluded on this node",
        ),
        Some(concluded) => match concluded.inclusion(&report, group_seed.as_ref()) {
            Some(inclusion) => ctx.respond(inbound, rpc_response::Body::Inclusion(inclusion)),
            None => ctx.refuse(inbound, RefusalCode::Rejected, "the report was not counted"),
        },
    }
    Ok(())
}

/// The batch that a committee record is about.
fn concerns(record: &Record) -> Option<BatchId> {
    match record.header().kind {
        Kind::Transcript | Kind::ShareCommitment | Kind::AggregateShare | Kind::Aggregate | Kind::Abort => {
            Body::of(record)?.batch()
        }
        _ => None,
    }
}

/// The tasks whose models this node is evaluating.
fn running(store: &dyn Read) -> Result<Vec<RecordId>, StoreError> {
    let mut all = contributor::under_way(store)?;
    all.retain(|one| one.state == contributor::State::Joined);
    Ok(all.iter().map(|one| one.task).collect())
}
