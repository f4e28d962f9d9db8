//! One run of the demo: prints its progress, times its phases and waits for other processes.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::Value;

use super::figures::{Phase, label};
use super::folder::Folder;
use super::interrupt::Interrupt;
use super::{say, seconds};
use crate::{Participant, People, Programs};

/// Longest that anything is waited for. The window itself closes after a minute.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// The demo that is running.
#[derive(Debug)]
pub(super) struct Run<'d> {
    /// What everyone uses.
    pub(super) programs: &'d Programs,
    /// Where everything goes.
    pub(super) folder: &'d Folder,
    /// The address of the operator's pages, if the user chose one.
    pub(super) pages: Option<String>,
    interrupt: &'d Interrupt,
    started: Instant,
    /// The phases so far.
    pub(super) phases: Vec<Phase>,
}

impl<'d> Run<'d> {
    /// Starts the clock.
    pub(super) fn begin(programs: &'d Programs, folder: &'d Folder, interrupt: &'d Interrupt) -> Self {
        Self {
            programs,
            folder,
            pages: None,
            interrupt,
            started: Instant::now(),
            phases: Vec::new(),
        }
    }

    /// Prints, runs and times one phase.
    pub(super) fn phase<T>(
        &mut self,
        name: &'static str,
        what: &str,
        work: impl FnOnce(&Self) -> Result<T>,
    ) -> Result<T> {
        self.interrupt.check()?;
        say(format_args!("{:<9} {what}", label(name)));
        let started = Instant::now();
        let result = work(self);
        let took = started.elapsed();
        self.phases.push(Phase {
            name,
            seconds: took.as_secs_f64(),
        });
        if result.is_ok() {
            self.tell(&seconds(took));
        }
        result
    }

    /// Prints a line within a phase.
    pub(super) fn tell(&self, line: &str) {
        say(format_args!("          {line}"));
    }

    /// Waits for something that other processes bring about.
    pub(super) fn until<T>(&self, what: &str, mut look: impl FnMut() -> Result<Option<T>>) -> Result<T> {
        crate::until(what, WAIT_MAX, || {
            self.interrupt.check()?;
            look()
        })
    }

    /// Asks until what is asked for is known there.
    pub(super) fn ask_until_found(&self, one: &Participant, words: &[&str]) -> Result<Value> {
        one.ask_until_found(words, WAIT_MAX, || self.interrupt.check())
    }

    /// Has a company write the views of its clean images, and returns the path of that file.
    pub(super) fn views(&self, company: &Participant, severities: &str) -> Result<String> {
        let file = |kind: &str| self.folder.private().join(format!("{}.{kind}.csv", company.name));
        let [clean, views] = ["clean", "field"].map(|kind| file(kind).display().to_string());
        let options = ["--severity-of", severities, "--clean", "--max", "16"];
        let words = ["data", "views", &clean, "--out", &views];
        company.ask(&[words, options].concat())?;
        Ok(views)
    }

    /// The board that everyone prints, once it is released.
    pub(super) fn board(&self, people: &People, challenge: &str) -> Result<String> {
        people.board(challenge, WAIT_MAX, || self.interrupt.check())
    }

    /// Time since the beginning.
    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }
}
