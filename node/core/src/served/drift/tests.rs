//! What is named as drift, and what is not, on simulated requests.

use fieldmark_fl::splitmix::mixed;
use fieldmark_protocol::ServedId;

use super::*;
use crate::served::alerts::{EndReason, History, Hour, Monitor};
use crate::served::totals::HOUR_MS;

/// The requests to the versions of a model with one input, `x`.
struct Traffic {
    versions: Vec<ServedModel>,
    kept: Vec<Prediction>,
    values: Vec<Value>,
    interval_ms: u64,
}

/// A number from 0 to 99 that a seed determines.
fn percent(seed: u64) -> f64 {
    (mixed(seed + 1) % 100) as f64
}

fn normal(at: u64) -> Value {
    Value::Number(1.0 + percent(at))
}

fn zero(_: u64) -> Value {
    Value::Number(0.0)
}

impl Traffic {
    fn new(interval_ms: u64) -> Self {
        let mut traffic = Self {
            versions: Vec::new(),
            kept: Vec::new(),
            values: Vec::new(),
            interval_ms,
        };
        traffic.upgrade("1");
        traffic
    }

    fn upgrade(&mut self, version: &str) {
        let model = ServedModel::described("m", version, Vec::new(), ServedOutput::Value, None);
        self.versions.push(model);
    }

    fn model(&self) -> &ServedModel {
        self.versions.last().unwrap()
    }

    /// Adds requests, whose input follows from their number.
    fn send(&mut self, count: u64, value: impl Fn(u64) -> Value) -> &mut [Prediction] {
        let first = self.kept.len();
        for at in first as u64..first as u64 + count {
            let id = ServedId::new(u128::from(at).to_be_bytes());
            let kept = Prediction::unanswered(id, self.model(), at * self.interval_ms);
            self.kept.push(kept);
            self.values.push(value(at));
        }
        &mut self.kept[first..]
    }

    fn compare(&self, active: &[Alert]) -> ModelDrift {
        let mut requests = Requests::default();
        for id in Index::of(&self.kept).sample(self.model(), &self.versions) {
            let at = usize::try_from(u128::from_be_bytes(*id.as_bytes())).unwrap();
            let inputs = vec![("x".to_owned(), self.values[at].clone())];
            requests.push(&self.kept[at], self.model(), inputs);
        }
        requests.compare(self.model(), active)
    }

    /// What is said of `x`; empty if it has not drifted.
    fn message(&self) -> String {
        let columns = self.compare(&[]).input_drift.unwrap().columns;
        columns.into_iter().map(|column| column.message).collect()
    }

    fn look(&self, monitor: &mut Monitor) {
        let now_ms = self.kept.last().unwrap().at_ms;
        let history = History {
            model: self.model().clone(),
            hours: vec![Hour {
                from_ms: now_ms - now_ms % HOUR_MS,
                ..Hour::default()
            }],
            labels: Vec::new(),
            ratings: Vec::new(),
            labelled_until_ms: u64::MAX,
            unidentified: None,
            drift: self.compare(&Vec::from_iter(monitor.active().cloned())),
        };
        monitor.look(&history, now_ms);
    }
}

#[test]
fn each_incident_is_one_alert_and_its_end_is_not_drift() {
    let mut traffic = Traffic::new(100);
    let mut monitor = Monitor::new(traffic.model());
    traffic.send(199, normal);
    assert_eq!(traffic.compare(&[]).input_drift, None);
    traffic.send(401, normal);
    for _ in 0..2 {
        for _ in 0..3 {
            traffic.send(200, zero);
            traffic.look(&mut monitor);
            let active = Vec::from_iter(monitor.active().map(|alert| alert.columns.clone()));
            assert_eq!(active, [["x"]]);
        }
        assert!(traffic.message().starts_with("x: the fraction equal to 0 rose"));
        traffic.send(1_000, normal);
        traffic.look(&mut monitor);
        assert_eq!(traffic.message(), "");
    }
    let ends = (monitor.episodes.iter()).map(|episode| episode.end.map(|end| end.reason));
    assert_eq!(Vec::from_iter(ends), [Some(EndReason::Recovered); 2]);
    assert_eq!(monitor.monitored, [AlertSignal::InputDrift]);
}

#[test]
fn a_new_version_is_compared_with_its_predecessor_even_after_a_flood() {
    let mut traffic = Traffic::new(10);
    traffic.send(600, normal);
    traffic.upgrade("2");
    for count in [100, 50_000] {
        traffic.send(count, |_| Value::Missing);
        let message = traffic.message();
        assert!(message.contains("of missing values rose"), "{message}");
    }
}

#[test]
fn scores_are_tested_like_columns() {
    let mut traffic = Traffic::new(100);
    for (kept, at) in traffic.send(1_200, normal).iter_mut().zip(0_u64..) {
        let price = percent(at) + if at < 600 { 0.0 } else { 40.0 };
        (kept.answer, kept.is_unanswered) = (price.to_string(), false);
    }
    let drift = traffic.compare(&[]);
    assert_eq!(drift.prediction_drift.unwrap().columns[0].name, "predicted value");
    assert!(!drift.input_drift.unwrap().drifted);
}

#[test]
fn a_tiny_change_in_heavy_traffic_is_not_named() {
    let mut traffic = Traffic::new(10);
    traffic.send(30_000, normal);
    traffic.send(30_000, |at| Value::Number(4.0 + percent(at)));
    assert_eq!(traffic.message(), "");
}

#[test]
fn one_busy_person_neither_causes_nor_hides_drift() {
    let person = Some(PersonId::new([1; 16]));
    for has_drifted in [false, true] {
        let mut traffic = Traffic::new(100);
        traffic.send(600, normal);
        for _ in 0..200 {
            traffic
                .send(4, zero)
                .iter_mut()
                .for_each(|kept| kept.person = person);
            traffic.send(1, |at| if has_drifted { Value::Missing } else { normal(at) });
        }
        assert_eq!(!traffic.message().is_empty(), has_drifted);
    }
}

#[test]
fn a_daily_cycle_and_a_counter_are_not_drift() {
    let columns: [fn(u64) -> u64; 2] = [|at| at / 200 * 7 % 24, |at| at];
    for value in columns {
        let mut traffic = Traffic::new(HOUR_MS / 200);
        traffic.send(3 * 24 * 200, |at| Value::Number(value(at) as f64));
        for _ in 0..24 {
            traffic.send(200, |at| Value::Number(value(at) as f64));
            assert_eq!(traffic.message(), "");
        }
    }
}

#[test]
fn free_text_is_compared_by_length_and_a_long_one_is_not_quoted() {
    let text = |at: u64, extra: usize| Value::Text(format!("{:016x}{}", mixed(at), "!".repeat(extra)));
    let mut traffic = Traffic::new(100);
    traffic.send(1_200, |at| text(at, 0));
    assert_eq!(traffic.message(), "");
    traffic.send(300, |at| text(at, 5));
    assert!(traffic.message().contains("with at most 16 bytes fell"));
    traffic.send(1_000, |_| text(7, 100));
    let message = traffic.message();
    assert!(!message.is_empty() && !message.contains('!'), "{message}");
}
