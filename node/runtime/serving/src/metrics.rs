//! Metrics in the text format of Prometheus: under the names that Triton uses, and our own.

use fieldmark_http::metrics::Exposition;

use crate::{Kind, ReplicaSnapshot, Snapshot, VersionSnapshot};

/// A metric of each version.
struct Family {
    name: &'static str,
    kind: &'static str,
    help: &'static str,
    value: fn(&VersionSnapshot) -> u64,
}

const fn counter(name: &'static str, help: &'static str, value: fn(&VersionSnapshot) -> u64) -> Family {
    Family {
        name,
        kind: "counter",
        help,
        value,
    }
}

const fn gauge(name: &'static str, help: &'static str, value: fn(&VersionSnapshot) -> u64) -> Family {
    Family {
        name,
        kind: "gauge",
        help,
        value,
    }
}

fn micros(counts: u64) -> u64 {
    counts / 1000
}

const FAMILIES: &[Family] = &[
    counter("nv_inference_request_success", "Requests answered", |v| {
        v.counts.success.count
    }),
    counter("nv_inference_count", "Records answered", |v| v.counts.inferences),
    counter("nv_inference_exec_count", "Times the model ran", |v| {
        v.counts.executions
    }),
    counter(
        "nv_inference_request_duration_us",
        "Microseconds from arrival to answer, in all",
        |v| micros(v.counts.success.ns),
    ),
    counter(
        "nv_inference_queue_duration_us",
        "Microseconds of waiting, in all",
        |v| micros(v.counts.queue.ns),
    ),
    counter(
        "nv_inference_compute_input_duration_us",
        "Microseconds of putting inputs together, in all",
        |v| micros(v.counts.compute_input.ns),
    ),
    counter(
        "nv_inference_compute_infer_duration_us",
        "Microseconds in the runner and on the way there and back, in all",
        |v| micros(v.counts.compute_infer.ns),
    ),
    counter(
        "nv_inference_compute_output_duration_us",
        "Microseconds of taking outputs apart, in all",
        |v| micros(v.counts.compute_output.ns),
    ),
    gauge("nv_inference_pending_request_count", "Requests that wait", queued),
    counter(
        "fieldmark_cancelled_requests",
        "Requests whose client left before they were answered",
        |v| v.cancelled,
    ),
    gauge("fieldmark_queue_limit", "Requests that may wait", |v| {
        count(v.queue_max)
    }),
    gauge("fieldmark_replicas", "Runner processes", |v| {
        count(v.replicas.len())
    }),
    gauge(
        "fieldmark_replicas_up",
        "Runner processes that are not down",
        |v| count(v.replicas.iter().filter(|replica| is_up(replica)).count()),
    ),
    gauge(
        "fieldmark_memory_bytes",
        "Memory of all runners at the last look",
        |v| v.replicas.iter().map(|replica| replica.memory_bytes).sum(),
    ),
    gauge(
        "fieldmark_memory_bytes_limit",
        "Memory that one runner may take",
        |v| v.memory_bytes_max,
    ),
    counter(
        "fieldmark_restarts",
        "Runner processes started after the first of each replica",
        |v| v.replicas.iter().map(|replica| replica.restarts).sum(),
    ),
    counter(
        "fieldmark_prompt_tokens",
        "Tokens that a language model read",
        |v| {
            v.replicas
                .iter()
                .fold(0, |sum, replica| sum.saturating_add(replica.tokens_read))
        },
    ),
    counter(
        "fieldmark_generated_tokens",
        "Tokens that a language model wrote",
        |v| {
            v.replicas
                .iter()
                .fold(0, |sum, replica| sum.saturating_add(replica.tokens_written))
        },
    ),
    gauge("fieldmark_model_ready", "Whether the model can be asked", |v| {
        u64::from(v.state == "READY")
    }),
    gauge("fieldmark_isolated", "Whether its runners are isolated", |v| {
        u64::from(v.isolated)
    }),
];

fn queued(version: &VersionSnapshot) -> u64 {
    count(version.queue)
}

fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

fn is_up(replica: &ReplicaSnapshot) -> bool {
    replica.state == "ready" || replica.state == "busy"
}

/// Every metric of a server.
pub(crate) fn text(snapshot: &Snapshot) -> String {
    let mut out = Exposition::default();
    for family in FAMILIES {
        out.family(family.name, family.kind, family.help);
        for version in &snapshot.versions {
            out.sample(family.name, &labels(version, None), (family.value)(version));
        }
    }
    failures(&mut out, snapshot);
    latency(&mut out, snapshot);
    out.single(
        "fieldmark_ready",
        "gauge",
        "Whether every model is ready",
        snapshot.ready.into(),
    );
    out.into()
}

fn failures(out: &mut Exposition, snapshot: &Snapshot) {
    let name = "nv_inference_request_failure";
    out.family(name, "counter", "Failed requests, by reason");
    for version in &snapshot.versions {
        let failures = &version.counts.failures;
        let none = (!failures.contains_key(&Kind::Internal)).then_some((&Kind::Internal, &0));
        for (kind, count) in none.into_iter().chain(failures) {
            out.sample(name, &labels(version, Some(("reason", kind.word()))), *count);
        }
    }
}

fn latency(out: &mut Exposition, snapshot: &Snapshot) {
    let name = "fieldmark_request_latency_us";
    out.family(name, "summary", "Request latency in microseconds");
    for version in &snapshot.versions {
        let latency = &version.latency;
        for (quantile, value) in [
            ("0.5", latency.p50_us),
            ("0.9", latency.p90_us),
            ("0.99", latency.p99_us),
            ("0.999", latency.p999_us),
        ] {
            out.sample(name, &labels(version, Some(("quantile", quantile))), value);
        }
        out.sample(&format!("{name}_sum"), &labels(version, None), latency.sum_us);
        out.sample(&format!("{name}_count"), &labels(version, None), latency.count);
    }
}

fn labels<'a>(version: &'a VersionSnapshot, extra: Option<(&'a str, &'a str)>) -> Vec<(&'a str, &'a str)> {
    let own = [
        ("model", version.name.as_str()),
        ("version", version.version.as_str()),
    ];
    own.into_iter().chain(extra).collect()
}
