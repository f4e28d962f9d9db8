//! A feedback window closes once every eligible company has reported, and not before.

use fieldmark_ledger::batch::Phase;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::task::{CONTRIBUTOR_ROLE, Eligibility, Recurrence};

use super::*;

const COMPANIES: usize = 4;

fn operator() -> SecretKey {
    SecretKey::from_seed(&seed("operator", 0))
}

fn endorsed() -> Eligibility {
    Eligibility::EndorsedBy([SecretKey::from_seed(&seed("endorser", 0)).public()].into())
}

fn listed() -> Eligibility {
    Eligibility::List(
        (0..COMPANIES)
            .map(|number| contributor(number).0.public())
            .collect(),
    )
}

/// An open window of a series with four endorsed companies, and a fifth whose endorsement was revoked.
fn window(version: u32, eligibility: Eligibility) -> World {
    let mut task = task(0);
    if version < 13 {
        task = task.of_earlier_rules(version);
    }
    task.eligibility = eligibility;
    task.recurrence = Some(Recurrence {
        period_ms: 7 * 86_400_000,
        windows: 2,
        rate_ppm: 1_000_000,
        label_delay_ms: 0,
        follows_releases: false,
        early_window: 0,
    });
    let schema = Schema::new(&params::schema_params(&task)).unwrap();
    task.privacy.l2_squared = params::sensitivity_squared(&task, &schema);
    task.privacy.sigma_squared = task.privacy.l2_squared;
    let (mut store, mut endorser) = (MemoryStore::new(), Signer::from_seed(&seed("endorser", 0)));
    for number in 0..=COMPANIES {
        let endorsement = Endorsement {
            subject: contributor(number).0.public(),
            role: CONTRIBUTOR_ROLE.into(),
            expires_at_ms: 0,
            revoked: number == COMPANIES,
        };
        endorser.say(&mut store, Kind::Endorsement, endorsement.encode());
    }
    World::of(&operator(), task, COMPANIES, store)
}

fn phase_after(world: &mut World, companies: std::ops::Range<usize>) -> Phase {
    companies.for_each(|number| world.upload(number));
    world.settle();
    batch::batch(world.leader(), world.batch).unwrap().phase
}

#[test]
fn a_window_waits_for_the_last_eligible_company_and_no_longer() {
    for eligibility in [listed(), endorsed()] {
        let mut world = window(13, eligibility);
        assert_eq!(phase_after(&mut world, 0..COMPANIES - 1), Phase::Open);
        world.kill(0);
        assert_eq!(phase_after(&mut world, COMPANIES - 1..COMPANIES), Phase::Released);
        assert_released(&world, COMPANIES);
    }
}

#[test]
fn an_open_window_and_one_of_a_released_version_wait_for_their_deadline() {
    for (version, eligibility) in [(13, Eligibility::Open), (12, listed())] {
        let mut world = window(version, eligibility);
        assert_eq!(phase_after(&mut world, 0..COMPANIES), Phase::Open);
        assert_eq!(world.taken(), (COMPANIES, 0));
    }
}
