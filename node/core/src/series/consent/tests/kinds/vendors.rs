//! A feedback series in trusted mode, when the trust in its vendor is removed.

use super::*;

fn trust_vendor(company: &mut Company, is_trusted: bool) {
    let vendor = company.node.options.keys.identity.public();
    let trust = &mut company.node.options.policy.trust;
    trust.models_by = is_trusted.then_some(vendor).into_iter().collect();
    let command = Command::Trust(trust.clone());
    company.command(command);
}

fn enrolled(is_trusted: bool, vendor_trust: bool) -> Company {
    let (mut company, _) = Company::invited("feedback");
    trust_vendor(&mut company, is_trusted);
    let join = Join {
        mode: Mode::Trusted,
        vendor_trust,
        ..company.join_of("feedback")
    };
    company.command(join.into());
    company
}

#[test]
fn no_report_leaves_in_a_trusted_mode_that_has_lost_its_basis() {
    for (vendor_trust, mode) in [(true, Mode::Isolated), (false, Mode::Trusted)] {
        let mut before = enrolled(true, vendor_trust);
        for state in STATES {
            before = before.restarted();
            assert_eq!(before.own().map_or("none", |own| own.name()), state);
            let mut running = before.restarted();
            trust_vendor(&mut running, false);
            let mut stopped = before.restarted();
            stopped.node.options.policy.trust.models_by.clear();
            for mut company in [running, stopped.started_after(&Batch::new())] {
                assert_eq!(list(company.node.store()).unwrap()[0].mode, mode, "{state}");
                let is_sent = !vendor_trust || state == "none";
                assert_eq!(
                    (company.sends(), company.is_charged()),
                    (is_sent, is_sent),
                    "{state}"
                );
                let own = company.own().unwrap();
                assert_eq!(own.mode == mode, is_sent, "{state}");
                assert_eq!(own.detail.contains("trusted mode has ended"), !is_sent, "{state}");
            }
            before.step();
        }
    }
}

#[test]
fn a_consent_of_an_earlier_release_is_explicit_only_if_its_vendor_was_never_trusted() {
    for (was_trusted, is_trusted, basis) in [
        (false, false, TrustBasis::Explicit),
        (true, true, TrustBasis::Vendors),
        (true, false, TrustBasis::Withdrawn),
    ] {
        let mut company = enrolled(was_trusted, false);
        trust_vendor(&mut company, is_trusted);
        let mut consent = CONSENTS.all(company.node.store()).unwrap().remove(0);
        consent.choice.basis = None;
        let mut writes = Batch::new();
        CONSENTS.put(&mut writes, consent.series.as_bytes(), &consent);
        let upgraded = company.started_after(&writes);
        assert_eq!(list(upgraded.node.store()).unwrap()[0].trust_basis, Some(basis));
    }
}
