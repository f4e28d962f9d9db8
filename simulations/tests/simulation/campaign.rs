//! Campaigns with everything that can stop on the way. A thousand seeds are for
//! `fieldmark simulate simulations/scenarios/campaign.toml --seeds 1000`.

use std::num::NonZeroUsize;
use std::path::Path;
use std::thread;

use fieldmark_simulations::run_many;

#[test]
fn campaigns_end_in_one_result_and_in_budgets_that_hold_whatever_stops() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/campaign.toml");
    let threads = thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let many = run_many(&path, 1..31, threads, |_| ()).unwrap();
    assert!(many.passed, "{:#?}", many.failures);
    assert!(many.crashes > 20 && many.lost > 1_000, "{many:#?}");
}
