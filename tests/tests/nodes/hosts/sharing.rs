//! Downloads from several nodes, and of new versions of a model. Who sent how much is read from the hosts' network interfaces.

use anyhow::{Result, ensure};
use fieldmark_tests::{Crowd, Host, Hosts, Programs, or_skip};

/// A model that one link carries in six seconds: long enough for the nodes to find each other on a busy machine.
const WEIGHTS_BYTES: usize = 6_000_000;
const MEGABITS: u32 = 8;
/// A node that sent more than this has served a part of it.
const SERVED_BYTES: u64 = 500_000;

/// Bytes that each host sends while something is done.
fn sent_during<T>(hosts: &Hosts, work: impl FnOnce() -> Result<T>) -> Result<Vec<u64>> {
    let sent = |host: &Host| Ok(host.traffic()?.sent);
    let before: Vec<u64> = hosts.all().iter().map(sent).collect::<Result<_>>()?;
    work()?;
    hosts
        .all()
        .iter()
        .zip(before)
        .map(|(host, before)| Ok(sent(host)? - before))
        .collect()
}

/// Four hosts, of which the first has published a large model.
fn with_a_large_model(test: impl FnOnce(&Hosts, &Crowd) -> Result<()>) -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 4)) else {
        return Ok(());
    };
    let crowd = Crowd::start(&hosts)?;
    crowd.publish("large", "1.0.0", &[("weights.bin", 1, WEIGHTS_BYTES)])?;
    test(&hosts, &crowd)
}

#[test]
#[ignore = "slow: several hosts"]
fn a_new_version_fetches_only_the_files_that_changed() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 2)) else {
        return Ok(());
    };
    let crowd = Crowd::start(&hosts)?;
    let (body, head) = (("body.bin", 1, WEIGHTS_BYTES), ("head.bin", 2, 1_000_000));
    crowd.publish("large", "1.0.0", &[body, head])?;
    let first = sent_during(&hosts, || Crowd::pull(&crowd.others, "large@1.0.0"))?;
    crowd.publish("large", "1.1.0", &[body, ("head.bin", 3, 1_000_000)])?;
    let second = sent_during(&hosts, || Crowd::pull(&crowd.others, "large@1.1.0"))?;
    ensure!(
        matches!(
            (first.first(), second.first()),
            (Some(7_000_000..), Some(1_000_000..2_500_000))
        ),
        "the hosts sent {first:?} bytes for the first version and {second:?} for the second"
    );
    Ok(())
}

#[test]
#[ignore = "slow: several hosts"]
fn downloaders_serve_each_other_what_they_get_from_the_author() -> Result<()> {
    with_a_large_model(|hosts, crowd| {
        let [author] = hosts.first()?;
        author.send_at_most(MEGABITS)?;
        let sent = sent_during(hosts, || Crowd::pull(&crowd.others, "large"))?;
        let serving = sent.iter().filter(|sent| **sent > SERVED_BYTES).count();
        let is_spared = sent
            .first()
            .is_some_and(|sent| *sent < 5 * WEIGHTS_BYTES as u64 / 2);
        ensure!(serving >= 3 && is_spared, "the hosts sent {sent:?} bytes");
        Ok(())
    })
}

#[test]
#[ignore = "slow: several hosts"]
fn a_download_comes_from_all_three_holders() -> Result<()> {
    with_a_large_model(|hosts, crowd| {
        let (holders, last) = crowd.others.split_at(2);
        Crowd::pull(holders, "large")?;
        hosts
            .all()
            .iter()
            .try_for_each(|host| host.send_at_most(MEGABITS / 2))?;
        let sent = sent_during(hosts, || Crowd::pull(last, "large"))?;
        ensure!(
            sent.iter().take(3).all(|sent| *sent > SERVED_BYTES),
            "the hosts sent {sent:?} bytes"
        );
        Ok(())
    })
}
