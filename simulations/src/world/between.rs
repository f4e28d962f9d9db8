//! Who stands between a host's node and the world, and who may listen in: adversaries, and the watch over
//! secrets.

use fieldmark_ledger::tasks;
use fieldmark_node_core::compute::{Job, JobResult, Measured, ModelJob};
use fieldmark_node_core::io::{Input, Output};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::RPC_BYTES_MAX;
use fieldmark_protocol::report::Report;
use fieldmark_protocol::wire::rpc_request;
use fieldmark_protocol::{PublicKey, RecordId, ReportId, decode, wire};

use super::World;
use crate::adversaries::{Adversary, Scene};
use crate::checkers::audit;
use crate::participant::HostId;
use crate::secrecy;

impl World {
    /// Lets a host's adversary, if it has one, do something with what it has at hand.
    fn with_adversary<T>(
        &mut self,
        at: HostId,
        act: impl FnOnce(&mut dyn Adversary, &mut Scene<'_>) -> T,
    ) -> Option<T> {
        let adversary = self.adversaries.get_mut(&at)?;
        let host = self.hosts.get(at)?;
        let (mut sent, mut aside) = (Vec::new(), Vec::new());
        let mut scene = Scene {
            now: host.clock(self.now),
            keys: &host.participant.keys,
            disk: host.disk(),
            sent: &mut sent,
            aside: &mut aside,
        };
        let done = act(adversary.as_mut(), &mut scene);
        self.ports.truth.sent.extend(sent);
        for (topic, data) in aside {
            self.tell_contributors(at, topic, data);
        }
        Some(done)
    }

    /// What a host gets to hear.
    pub(super) fn heard(&mut self, at: HostId, input: Input) -> Option<Input> {
        if !self.adversaries.contains_key(&at) {
            return Some(input);
        }
        let (heard, answers) = self.with_adversary(at, |adversary, scene| adversary.hears(scene, input))?;
        for answer in answers {
            self.output(at, answer);
        }
        heard
    }

    /// What the world gets to hear of a host.
    pub(super) fn said(&mut self, at: HostId, output: Output) -> Vec<Output> {
        if !self.adversaries.contains_key(&at) {
            return vec![output];
        }
        self.with_adversary(at, |adversary, scene| adversary.says(scene, output))
            .unwrap_or_default()
    }

    /// What comes of a host's work.
    pub(super) fn worked(&mut self, at: HostId, job: &Job, result: JobResult) -> JobResult {
        if self.adversaries.contains_key(&at) {
            let kept = result.clone();
            return self
                .with_adversary(at, |adversary, scene| adversary.works(scene, job, result))
                .unwrap_or(kept);
        }
        if let (
            Job::Model(ModelJob::Evaluate { .. }) | Job::Model(ModelJob::Learn { .. }),
            JobResult::Evaluated(Ok(values)) | JobResult::Measured(Measured { values, .. }),
        ) = (job, &result)
        {
            let whose = self.host(at).participant.identity();
            self.secrets.keep(whose, values);
        }
        result
    }

    /// Looks at bytes that leave a host: nobody's measurement may be in them.
    pub(super) fn watch(&mut self, at: HostId, data: &[u8]) {
        if let Some(whose) = self.secrets.seen(data) {
            let (now, whose) = (self.now, whose.short());
            self.violations.push(format!(
                "{now} n{at}: the measurement of {whose} leaves in the clear"
            ));
        }
    }

    /// Checks that an honest host has its owner's consent, and encrypted each share to the identity that the task names.
    fn watch_report(&mut self, at: HostId, report: &wire::Report) {
        let host = self.host(at);
        if host.participant.honest()
            && let Ok(report) = Report::stored(report.clone())
            && let Ok(Some(view)) = tasks::task(host.disk(), &report.metadata.batch.task)
        {
            let participants = Vec::from_iter(self.hosts.iter().map(|host| &host.participant));
            let mut found = secrecy::misencrypted(&view.task, &report, &participants);
            let missing = host.consents.missing(host.disk(), &view);
            found.extend(missing.map(|what| format!("a report leaves without {what}")));
            for violation in found {
                self.violations.push(format!("{} n{at}: {violation}", self.now));
            }
        }
    }

    /// Looks at a request that leaves a host: whose reports are uploaded, and whether helpers get shares
    /// that are theirs.
    pub(super) fn watch_request(&mut self, at: HostId, peer: PublicKey, data: &[u8]) {
        self.watch(at, data);
        let request = decode::bounded::<wire::RpcRequest>("a request", data, RPC_BYTES_MAX);
        let Ok(Some(body)) = request.map(|request| request.body) else {
            return;
        };
        if let rpc_request::Body::Upload(report) = &body {
            let metadata = report.metadata.clone().unwrap_or_default();
            let ids = (
                ReportId::from_slice(&metadata.report_id),
                PublicKey::from_slice(&metadata.contributor),
            );
            if let (Ok(id), Ok(contributor)) = ids {
                let host = self.host(at);
                if host.participant.honest() && !audit::is_logged(host.disk(), &id) {
                    let violation = format!(
                        "{} n{at}: report {id} leaves before it is in the audit log",
                        self.now
                    );
                    self.violations.push(violation);
                }
                if self.uploads.insert(id, contributor).is_none() {
                    self.watch_report(at, report);
                }
                if let Ok(batch) = BatchId::from_wire(&metadata.task, metadata.window) {
                    self.reported.insert((batch, contributor));
                }
            }
        }
        let host = self.host(at);
        let rpc_request::Body::VerifyInit(init) = &body else {
            return;
        };
        if let Ok(id) = RecordId::from_slice(&init.task)
            && host.participant.honest()
            && let Ok(Some(task)) = tasks::task(host.disk(), &id)
            && let Some(wrong) = secrecy::misdirected(&task.task, &peer, &body)
        {
            self.violations.push(format!("{} n{at}: {wrong}", self.now));
        }
    }
}
