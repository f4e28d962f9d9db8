//! The version of a new task, and the caps of its next window.

use fieldmark_fl::interval::Release;
use fieldmark_fl::schema::{Details, RecordOutcome, Schema, ViewOutcome};
use fieldmark_protocol::task::LevelSet;

use super::*;
use crate::specs::challenges::{ChallengeSpec, Draft};

const REGRESSOR: &str = "metric = 'mae'\ntarget_range = [0.0, 100.0]\n\
    [feedback]\nperiod_seconds = 604800\nwindows = 52\nrate = 1.0\nscore_logs = true\n\
    [inputs]\nkind = 'table'\ncolumns = ['age']\n[[levels]]\ncolumn = 'age'\nedges = [40.0]\n";

fn spec(keys: &str) -> ChallengeSpec {
    toml::from_str(&format!(
        "name = 'c'\nmodels = ['m']\ncommittee = ['x', 'y']\nepsilon = 2.0\ndelta = 1e-6\nrecords_max = 1000\n\
         window_seconds = 60\nmin_batch = 2\n{keys}\n[[slice]]\nname = 'field'\n"
    ))
    .unwrap()
}

/// The next window after one in which every error was this large.
fn after(error: f64, measured: &Extra) -> Extra {
    let spec = spec(REGRESSOR);
    let schema = Schema::new(&Draft(&spec).params(measured)).unwrap();
    let view = ViewOutcome::of_residual(50.0, 50.0 + error, measured.target_range.unwrap().ends());
    let outcome = RecordOutcome::detailed(Details {
        views: vec![vec![view]],
        conditions: vec![LevelSet::from_iter([0])],
        ..Details::default()
    });
    let sums = schema.release(&schema.measure(&vec![outcome; 1_000]).unwrap());
    let release = Release::with_noise(&schema, &sums, 0).unwrap();
    let mut next = measured.clone();
    for _ in 0..2 {
        widen_by(measured, &Omissions::of(&release, &[0]).unwrap(), 1, &mut next);
    }
    next
}

fn caps(extra: &Extra) -> [f64; 2] {
    [extra.error_cap(), fieldmark_eval::error_cap(extra)].map(|cap| cap.unwrap().round())
}

#[test]
fn the_next_window_raises_only_the_caps_that_were_too_low() {
    let first = Draft(&spec(REGRESSOR)).extra().unwrap();
    assert_eq!(caps(&first), [100.0, 16.0]);
    assert_eq!(after(5.0, &first), first);
    assert_eq!(caps(&after(25.0, &first)), [100.0, 63.0]);
    let second = after(300.0, &first);
    assert_eq!(caps(&second), [800.0, 250.0]);
    assert_eq!(caps(&after(300.0, &second)), [800.0, 750.0]);
    assert_eq!(after(5.0, &second), second);
}

#[test]
fn raised_caps_are_no_new_terms_and_cost_the_same() {
    let spec = spec(REGRESSOR);
    let agreed = Draft(&spec).extra().unwrap();
    let mut next = after(300.0, &agreed);
    let sensitivity = |extra| {
        Schema::new(&Draft(&spec).params(extra))
            .unwrap()
            .l2_exchange_squared()
    };
    assert_eq!(sensitivity(&next), sensitivity(&agreed));
    let mut earlier = [&next, &agreed].map(|extra| Extra {
        has_earlier_labels: true,
        ..extra.clone()
    });
    disregard(&mut next, &agreed);
    assert_eq!(next, agreed);
    let [now, agreed] = &mut earlier;
    disregard(now, agreed);
    assert_ne!(now, agreed);
}
