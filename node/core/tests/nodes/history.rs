//! The cost of a feedback window does not depend on the number of earlier windows.

mod network;

use fieldmark_ledger::tasks;
use fieldmark_node_core::series::{consent, feedback};

use network::{NAMES, Network, SEATS};

#[test]
fn a_late_window_reads_no_more_than_an_early_one() {
    let seeds = [10_u8, 20, 30, 40].map(|byte| [[byte; 32], [byte + 1; 32], [byte + 2; 32]]);
    let mut network = Network::new(seeds, 1_000_000, |disk| disk.read_bytes.get());
    let costs: Vec<[u64; 4]> = (0..40).map(|_| network.period()).collect();
    network.assert_counted(40);
    for (at, name) in NAMES.into_iter().enumerate() {
        let bytes = |from: usize| costs[from..from + 5].iter().map(|cost| cost[at]).sum::<u64>();
        let (early, late) = (bytes(6), bytes(35));
        assert!(late * 100 <= early * 105, "{name}: {early} bytes, then {late}");
    }

    // Archived windows still belong to the consent.
    let store = network.nodes[SEATS].store();
    assert_eq!(consent::list(store).unwrap()[0].windows_joined, 40);
    let listed = consent::by_window(store).unwrap();
    for view in tasks::tasks(store).unwrap() {
        let enrolment = feedback::enrolment(store, &view).unwrap();
        assert!(enrolment.is_some() && enrolment == listed[&view.id].enrolment);
    }
    let decided = consent::health(store).unwrap().remove(0).decided;
    let decided = Vec::from_iter(decided.into_iter().map(|(batch, why)| (batch.window, why)));
    assert_eq!(decided, [(39, None), (38, None), (37, None)]);
}
