//! What an operator sees of a window, and what becomes of it when an aggregator is down.

use fieldmark_ledger::tasks;
use fieldmark_node_core::aggregation::progress::Received;

use super::*;

impl World {
    /// An open window with three of four reports.
    fn collecting() -> Self {
        let mut world = Self::new(4);
        (0..3).for_each(|number| world.upload(number));
        world.run_from(NOW);
        world
    }

    fn run_from(&mut self, now: u64) {
        self.now = now;
        self.settle();
        while self.step() {}
    }

    fn notify_others(&mut self, member: usize, input: &Input) {
        let others = (0..SEATS).filter(|other| *other != member);
        self.waiting.extend(others.map(|other| (other, input.clone())));
    }

    /// Takes a member offline, and lets the window close without it.
    fn close_without(&mut self, member: usize) {
        self.down = Some(member);
        let peer = node_key(member);
        self.notify_others(member, &Input::Disconnected { peer });
        self.run_from(self.task.closes_at_ms);
    }

    fn restart_at(&mut self, member: usize, now: u64) {
        self.run_from(now);
        self.down = None;
        self.kill(member);
        let peer = node_key(member);
        self.notify_others(member, &Input::Connected { peer });
        self.settle();
    }

    fn logged(&self, member: usize, subject: &str) -> Vec<&str> {
        let states = self.shown.iter().filter_map(|(from, output)| match output {
            Output::Transition(it) if *from == member && it.subject == subject => Some(it.state.as_str()),
            _ => None,
        });
        states.collect()
    }
}

#[test]
fn a_window_of_two_days_survives_any_member_being_down_for_twelve_hours() {
    for member in 0..SEATS {
        let mut world = World::collecting();
        world.close_without(member);
        world.restart_at(member, world.task.closes_at_ms + 12 * 3_600_000);
        assert_released(&world, 3);
        let warnings = world.shown.iter().filter_map(|(_, output)| match output {
            Output::Transition(it) if it.state == "unreachable" => Some(it.id.clone()),
            _ => None,
        });
        let helper = (member != 0).then(|| world.task.committee[member].identity.to_string());
        assert_eq!(Vec::from_iter(warnings), Vec::from_iter(helper));
        let states = world.logged(0, "window");
        assert!(
            states.starts_with(&["open", "closing"]) && states.ends_with(&["released"]),
            "{states:?}"
        );
        assert_eq!(
            world.logged(0, "report"),
            [["received"; 3], ["accepted"; 3]].concat()
        );
    }
}

#[test]
fn every_member_aborts_an_overdue_window_and_names_only_the_one_that_was_down() {
    for down in 0..SEATS {
        let mut world = World::collecting();
        world.close_without(down);
        world.restart_at(down, world.task.due_at_ms());
        for (member, node) in world.nodes.iter().enumerate() {
            let ending = batch::ending(node.store(), world.batch, &node_key(member)).unwrap();
            assert_eq!(ending, Ending::Aborted);
            for abort in batch::batch(node.store(), world.batch).unwrap().aborts {
                let detail = abort.value.detail;
                let named = (0..SEATS).filter(|it| detail.contains(&format!("aggregator-{it}")));
                assert_eq!(Vec::from_iter(named), [down], "{detail}");
            }
            assert_eq!(world.logged(member, "window").last(), Some(&"aborted"));
        }
    }
}

#[test]
fn only_the_committee_learns_who_has_reported() {
    let mut world = World::collecting();
    world.kill(0);
    let view = tasks::task(world.leader(), &world.batch.task).unwrap().unwrap();
    for member in 0..SEATS {
        let command = Box::new(Command::Progress(view.clone()));
        world
            .waiting
            .push_back((member, Input::Command { id: 1, command }));
    }
    let body = Some(rpc_request::Body::Inclusion(wire::InclusionQuery {
        task: view.id.to_vec(),
        ..Default::default()
    }));
    world.request(
        contributor(0).1.public(),
        9,
        wire::RpcRequest { body }.encode_to_vec(),
    );
    while world.step() {}
    let replies = world.shown.iter().filter_map(|(_, output)| match output {
        Output::Reply {
            result: Ok(reply), ..
        } => reply.value::<Received>(),
        _ => None,
    });
    let expected = Received {
        count: 3,
        contributors: (0..3).map(|number| contributor(number).0.public()).collect(),
    };
    assert_eq!(Vec::from_iter(replies), vec![expected; SEATS]);
    assert!(matches!(world.receipts[&9], rpc_response::Body::Refusal(_)));
}
