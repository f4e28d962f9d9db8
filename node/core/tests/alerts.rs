//! The production detector on simulated traffic, at the node's own rate of looks.
//!
//! The traffic has 3% positives, probabilities below 0.1, daily and weekly cycles in volume and in risk, random differences between
//! days, and persons who send bursts of equal requests and return. 5% have labels, which arrive sooner for positives and for errors.

#![expect(
    clippy::disallowed_methods,
    reason = "simulated traffic need not be bit-identical"
)]

use std::collections::BTreeMap;
use std::f64::consts::TAU;

use fieldmark_api::alerts::AlertSignal::{
    self, Failures, InputDrift, Performance, PredictionDrift, Satisfaction,
};
use fieldmark_node_core::served::alerts::{EndReason, History, Hour, LOOK_MS, Monitor, Outcome};
use fieldmark_protocol::PersonId;
use fieldmark_results::traffic::{ServedModel, ServedOutput};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    /// Never predicts the positive class.
    Scorer,
    Classifier,
    Regressor,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    None,
    /// The main feature is always 0.
    Constant,
    /// The main feature is that of another row, so that no distribution changes.
    Shuffled,
    Shifted(f64),
    Outage,
    /// One person reports many errors.
    Complainer,
}

struct Company {
    kind: Kind,
    sessions_per_hour: f64,
    rng: ChaCha8Rng,
    now_ms: u64,
    day_effect: f64,
    late: Vec<Outcome>,
    history: History,
    monitor: Monitor,
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "small simulated numbers"
)]
impl Company {
    fn new(kind: Kind, sessions_per_hour: f64, seed: u64) -> Self {
        let model = match kind {
            Kind::Regressor => ServedModel::described("price", "", Vec::new(), ServedOutput::Value, None),
            _ => ServedModel::described(
                "fraud",
                "",
                vec!["legit".into(), "fraud".into()],
                ServedOutput::Text,
                None,
            ),
        };
        Self {
            kind,
            sessions_per_hour,
            rng: ChaCha8Rng::seed_from_u64(seed),
            now_ms: (20_000 + seed) * DAY_MS + seed * HOUR_MS,
            day_effect: 0.0,
            late: Vec::new(),
            monitor: Monitor::new(&model),
            history: History {
                model,
                hours: Vec::new(),
                labels: Vec::new(),
                ratings: Vec::new(),
                labelled_until_ms: u64::MAX,
                unidentified: None,
                drift: Default::default(),
            },
        }
    }

    fn uniform(&mut self) -> f64 {
        (f64::from(self.rng.next_u32()) + 0.5) / 2.0_f64.powi(32)
    }

    fn normal(&mut self) -> f64 {
        (-2.0 * self.uniform().ln()).sqrt() * (TAU * self.uniform()).cos()
    }

    /// One person's burst of requests. Returns their number, and their bin in each histogram.
    fn session(&mut self, shift: f64, fault: Fault) -> (u64, [i32; 4]) {
        let person = (self.uniform().powi(2) * 5_000.0) as u128;
        let is_positive = self.uniform() < 0.03;
        let risk = shift + 0.4 * (person as f64).sin() + self.normal() + 2.5 * f64::from(is_positive);
        let feature = match fault {
            Fault::Constant => 0.0,
            Fault::Shuffled => shift + 1.04 * self.normal() + 2.5 * f64::from(self.uniform() < 0.03),
            Fault::Shifted(by) => risk + by,
            _ => risk,
        };
        let (is_flagged, probability) = (
            self.kind == Kind::Classifier && feature > 1.8,
            0.1 / (1.0 + (1.5 - feature).exp()),
        );
        let rows = if self.uniform() < 0.1 { 10 } else { 1 };
        if self.uniform() < 0.05 {
            let error = (feature - risk + 0.3 * self.normal()).abs();
            let delay_days = if is_positive || is_flagged || error > 0.5 {
                1.0
            } else {
                7.0
            };
            let is_classifier = self.kind != Kind::Regressor;
            let label = Outcome {
                at_ms: self.now_ms,
                given_at_ms: self.now_ms + (-self.uniform().ln() * delay_days * DAY_MS as f64) as u64,
                person: Some(PersonId::new(person.to_le_bytes())),
                class: is_classifier.then_some(is_positive.into()),
                value: if is_classifier {
                    (is_flagged == is_positive).into()
                } else {
                    error
                },
                probability: is_classifier.then_some(if is_positive {
                    probability
                } else {
                    1.0 - probability
                } as f32),
            };
            self.late.extend((0..rows).map(|_| label));
            let value = (4.5 - 3.0 * error).floor().max(0.0) / 4.0;
            let rating = Outcome {
                given_at_ms: self.now_ms,
                class: None,
                value,
                ..label
            };
            self.history.ratings.push(rating);
            if fault == Fault::Complainer {
                self.history.ratings.push(Outcome {
                    value: 0.0,
                    person: Some(PersonId::new([9; 16])),
                    ..rating
                });
            }
        }
        let has_failed = self.uniform() < if fault == Fault::Outage { 0.2 } else { 0.001 };
        (
            rows,
            [
                has_failed.into(),
                is_flagged.into(),
                (2.0 * feature).floor() as i32,
                (2.0 * feature.abs()) as i32,
            ],
        )
    }

    fn serve_an_hour(&mut self, fault: Fault) {
        if self.now_ms.is_multiple_of(DAY_MS) {
            self.day_effect = 0.5 * self.day_effect + 0.05 * self.normal();
            // The default retention.
            self.history
                .labels
                .retain(|label| label.at_ms + 30 * DAY_MS > self.now_ms);
            self.history
                .ratings
                .retain(|rating| rating.at_ms + 30 * DAY_MS > self.now_ms);
        }
        let night = (TAU * (self.now_ms % DAY_MS) as f64 / DAY_MS as f64).cos();
        let weekend = f64::from(self.now_ms / DAY_MS % 7 >= 5);
        let sessions = self.sessions_per_hour * (1.0 - 0.8 * night) * (1.0 - 0.5 * weekend);
        let mut histograms: [BTreeMap<i32, u64>; 4] = Default::default();
        for _ in 0..sessions.ceil() as u64 {
            let (rows, bins) = self.session(0.4 * night + 0.4 * weekend + self.day_effect, fault);
            for (histogram, bin) in histograms.iter_mut().zip(bins) {
                *histogram.entry(bin).or_default() += rows;
            }
        }
        let [responses, classes, scores, inputs] = histograms.map(Vec::from_iter);
        self.history.hours.push(Hour {
            from_ms: self.now_ms,
            responses,
            classes,
            scores,
            inputs,
        });
        self.now_ms += HOUR_MS;
        self.history
            .labels
            .extend(self.late.extract_if(.., |label| label.given_at_ms <= self.now_ms));
    }

    /// Serves without a look, as before a backfill.
    fn serve(&mut self, days: u64, fault: Fault) {
        (0..24 * days).for_each(|_| self.serve_an_hour(fault));
    }

    fn look(&mut self) -> Vec<AlertSignal> {
        self.monitor.look(&self.history, self.now_ms);
        let mut active = Vec::from_iter(self.monitor.active().map(|alert| alert.signal));
        active.sort();
        active
    }

    fn run(&mut self, days: u64, fault: Fault) -> Vec<AlertSignal> {
        assert_eq!(LOOK_MS, HOUR_MS);
        for _ in 0..24 * days {
            self.serve_an_hour(fault);
            self.look();
        }
        self.look()
    }

    fn ends(&self, signal: AlertSignal) -> Vec<Option<EndReason>> {
        let episodes = self
            .monitor
            .episodes
            .iter()
            .filter(|episode| episode.alert.signal == signal);
        episodes.map(|episode| Some(episode.end?.reason)).collect()
    }
}

#[test]
#[ignore = "slow: 8,760 looks for each run"]
fn at_most_one_stable_year_in_ten_raises_any_alert() {
    let runs = std::env::var("FIELDMARK_ALERT_YEARS").map_or(10, |runs| runs.parse().unwrap());
    let alarmed = (0..runs).filter(|run: &usize| {
        let kind = [Kind::Scorer, Kind::Classifier, Kind::Regressor][run % 3];
        let mut company = Company::new(kind, [3.0, 15.0, 50.0, 150.0][run % 4], *run as u64);
        company.run(365, Fault::None);
        assert_eq!(company.monitor.monitored, AlertSignal::ALL);
        company
            .monitor
            .episodes
            .iter()
            .for_each(|episode| println!("run {run}: {}", episode.alert.message));
        !company.monitor.episodes.is_empty()
    });
    let alarmed = alarmed.count();
    println!("{alarmed} of {runs} stable years raised an alert");
    assert!(alarmed * 10 <= runs);
}

#[test]
fn each_incident_is_one_episode_that_ends_with_its_recovery() {
    let mut company = Company::new(Kind::Scorer, 100.0, 1);
    company.serve(28, Fault::None);
    for _ in 0..2 {
        let active = company.run(1, Fault::Constant);
        assert!(
            active.contains(&PredictionDrift) && active.contains(&InputDrift),
            "{active:?}"
        );
        company.run(8, Fault::Constant);
        assert!(!company.run(3, Fault::None).contains(&PredictionDrift));
    }
    assert_eq!(company.run(20, Fault::None), []);
    assert_eq!(company.ends(PredictionDrift), [Some(EndReason::Recovered); 2]);
}

#[test]
fn late_labels_and_ratings_reveal_a_fault_that_changes_no_distribution() {
    for kind in [Kind::Scorer, Kind::Classifier, Kind::Regressor] {
        let mut company = Company::new(kind, 250.0, 2);
        company.serve(28, Fault::None);
        let broken_at_ms = company.now_ms;
        assert_eq!(
            company.run(12, Fault::Shuffled),
            [Performance, Satisfaction],
            "{kind:?}"
        );
        assert_eq!(company.monitor.episodes.len(), 2, "{:?}", company.monitor);
        for alert in company.monitor.active() {
            println!(
                "{kind:?}, after {} h: {}",
                (alert.raised_at_ms - broken_at_ms) / HOUR_MS,
                alert.message
            );
        }
    }
}

#[test]
fn a_lasting_change_is_announced_once_and_becomes_the_baseline() {
    let mut company = Company::new(Kind::Regressor, 50.0, 3);
    company.serve(28, Fault::None);
    assert!(company.run(27, Fault::Shifted(-0.6)).contains(&PredictionDrift));
    assert_eq!(company.run(40, Fault::Shifted(-0.6)), []);
    for signal in [PredictionDrift, Performance] {
        assert_eq!(
            company.ends(signal),
            [Some(EndReason::Expired)],
            "{:?}",
            company.monitor
        );
    }
}

#[test]
fn a_backfill_raises_only_what_is_still_wrong() {
    let mut company = Company::new(Kind::Classifier, 100.0, 4);
    company.serve(28, Fault::None);
    company.serve(2, Fault::Constant);
    company.serve(10, Fault::Outage);
    assert_eq!(company.look(), [Failures]);
    assert_eq!(
        company.monitor.episodes[0].alert.since_ms,
        company.now_ms - 10 * DAY_MS
    );
    company.now_ms += 8 * DAY_MS;
    assert_eq!(company.look(), []);
    assert_eq!(company.ends(Failures), [Some(EndReason::Idle)]);
}

#[test]
fn heavy_traffic_raises_nothing_for_early_errors_a_tiny_shift_or_one_person() {
    for kind in [Kind::Classifier, Kind::Regressor] {
        let mut company = Company::new(kind, 1_500.0, 5);
        company.serve(21, Fault::None);
        for fault in [Fault::None, Fault::Shifted(0.03), Fault::Complainer] {
            for _ in 0..7 {
                company.serve(1, fault);
                assert_eq!(company.look(), [], "{fault:?}: {:?}", company.monitor);
            }
        }
    }
}
