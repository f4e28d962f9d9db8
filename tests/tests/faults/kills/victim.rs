//! Someone whose node is killed once, and comes back.

use std::fmt::Debug;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use fieldmark_tests::{Nodes, PAUSE, People, Random, Ready};

use super::LIMIT;

/// A point that has not come by then is taken as come, so that everybody is killed once.
const POINT_MAX: Duration = Duration::from_secs(20);

/// Someone to be killed, once, after a point of what goes on.
#[derive(Debug, Clone)]
pub(super) struct Victim<P> {
    pub(super) name: &'static str,
    pub(super) point: P,
    /// Time from the point to the kill.
    delay: Duration,
    /// Time from the kill to the restart.
    down: Duration,
    state: State,
}

#[derive(Debug, Clone)]
enum State {
    Waiting,
    Doomed(Instant),
    Down(Instant, Ready),
    Back,
}

impl<P: Debug> Victim<P> {
    pub(super) fn new(random: &mut Random, name: &'static str, point: P, delay_ms: u64) -> Self {
        let delay = Duration::from_millis(random.below(delay_ms));
        let down = Duration::from_millis(50 + random.below(1_500));
        Self {
            name,
            point,
            delay,
            down,
            state: State::Waiting,
        }
    }

    /// Does what is due.
    fn step(
        &mut self,
        people: &People,
        nodes: &mut Nodes,
        reached: impl Fn(&P, &Nodes, &str) -> Result<bool>,
    ) -> Result<()> {
        match &self.state {
            State::Waiting if reached(&self.point, nodes, self.name)? => {
                self.state = State::Doomed(Instant::now() + self.delay);
            }
            State::Doomed(at) if *at <= Instant::now() => {
                let before = nodes.kill(self.name)?;
                self.state = State::Down(Instant::now() + self.down, before);
            }
            State::Down(until, before) if *until <= Instant::now() => {
                nodes.restart(people.named(self.name)?, before)?;
                self.state = State::Back;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Kills each once its point is reached, and ends when all are back.
pub(super) fn kill_all_once<P: Debug>(
    people: &People,
    nodes: &mut Nodes,
    victims: &mut [Victim<P>],
    reached: impl Fn(&P, &Nodes, &str) -> Result<bool>,
) -> Result<()> {
    println!("{victims:#?}");
    let started = Instant::now();
    while victims.iter().any(|victim| !matches!(victim.state, State::Back)) {
        if started.elapsed() > LIMIT {
            bail!("not everybody came back: {victims:?}");
        }
        let late = started.elapsed() > POINT_MAX;
        for victim in victims.iter_mut() {
            victim.step(people, nodes, |point, nodes, name| {
                Ok(late || reached(point, nodes, name)?)
            })?;
        }
        thread::sleep(PAUSE / 5);
    }
    Ok(())
}
