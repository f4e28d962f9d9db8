//! What a task that requires persons promises them over a series.

use fieldmark_api::per_person::PerPerson;
use fieldmark_fl::privacy::{self, Delta, Epsilon, Rho};
use fieldmark_protocol::task::Task;

use super::Draft;

/// The terms of a task, if it requires persons.
#[must_use]
pub fn per_person(task: &Task) -> Option<PerPerson> {
    let last = task.scheduled_windows().unwrap_or(u32::MAX);
    let windows = task.windows_per_person().map(|windows| windows.min(last));
    let promise = (task.privacy.epsilon(), task.privacy.delta());
    task.statistics.extra.per_person.then(|| terms(windows, promise))
}

impl Draft<'_> {
    /// What [`per_person`] will return for its task.
    #[must_use]
    pub fn person_terms(&self) -> Option<PerPerson> {
        let windows = match &self.feedback {
            Some(series) => Some(self.windows_per_person.unwrap_or(1).min(series.windows)),
            None => self.windows_per_person,
        };
        self.per_person
            .then(|| terms(windows, (self.epsilon, self.delta)))
    }
}

fn terms(windows: Option<u32>, (epsilon, delta): (f64, f64)) -> PerPerson {
    let together = |windows: u32| {
        let (epsilon, delta) = (Epsilon::new(epsilon).ok()?, Delta::new(delta).ok()?);
        // Windows with other models have other noise, but none has a larger ρ than its ε allows.
        let rho = privacy::rho_limit(epsilon, delta)
            .units()
            .checked_mul(windows.into())?;
        Some((privacy::epsilon_of(Rho::from_units(rho), delta) * 100.0).ceil() / 100.0)
    };
    PerPerson {
        windows,
        epsilon_total: windows.filter(|windows| *windows > 1).and_then(together),
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_api::challenges::{ChallengeSpec, NextWindow};
    use fieldmark_protocol::Kind;
    use fieldmark_protocol::trust::TrustPolicy;

    use super::super::golden::{NOW_MS, Node};
    use super::*;
    use crate::specs::spec_file::SpecFile;
    use crate::testing::Signer;
    use crate::views::board::board;

    const FEEDBACK: &str = "[feedback]\nperiod_seconds = 600\nwindows = 52\nrate = 1.0\n";

    fn spec(keys: &str, sections: &str) -> ChallengeSpec {
        let text = format!(
            "name = 'visits'\nmodels = ['sign']\ncommittee = ['field-lab', 'aggregator-two']\nepsilon = 2.0\ndelta = 1e-6\n\
             records_max = 500\nwindow_seconds = 300\nmin_batch = 2\n{keys}\n{sections}"
        );
        SpecFile::read(text.as_bytes()).unwrap().spec
    }

    #[test]
    fn persons_change_the_version_and_not_the_noise() {
        let store = Node::new().store;
        let task = |spec: &ChallengeSpec| Draft(spec).resolve(&store, NOW_MS).unwrap().0;
        for (sections, windows) in [("", None), (FEEDBACK, Some(1))] {
            let required = spec("per_person = true", sections);
            let (plain, persons) = (task(&spec("", sections)), task(&required));
            assert_eq!(persons.privacy, plain.privacy);
            assert_eq!(Task::decode(&persons.encode()).unwrap(), persons);
            let terms = Some(PerPerson {
                windows,
                epsilon_total: None,
            });
            assert_eq!(
                [
                    per_person(&plain),
                    per_person(&persons),
                    Draft(&required).person_terms()
                ],
                [None, terms, terms]
            );
        }
    }

    #[test]
    fn several_windows_state_their_epsilon_together() {
        let spec = spec("per_person = true\nwindows_per_person = 100", FEEDBACK);
        let (task, _) = Draft(&spec).resolve(&Node::new().store, NOW_MS).unwrap();
        let terms = per_person(&task).unwrap();
        assert_eq!(
            (terms.windows, Some(terms)),
            (Some(52), Draft(&spec).person_terms())
        );
        assert!((19.0..20.0).contains(&terms.epsilon_total.unwrap()), "{terms:?}");
        assert!(
            terms
                .limit()
                .contains("up to 52 windows, which together cost ε = 19.")
        );
    }

    #[test]
    fn a_limit_on_windows_needs_persons() {
        for keys in [
            "windows_per_person = 2",
            "per_person = true\nwindows_per_person = 0",
        ] {
            let mistakes = Draft(&spec(keys, "")).mistakes();
            assert_eq!(
                Vec::from_iter(mistakes.iter().map(|mistake| mistake.key.as_str())),
                ["windows_per_person"]
            );
        }
    }

    #[test]
    fn later_windows_and_leaderboards_keep_the_terms() {
        let (mut store, mut operator) = (Node::new().store, Signer::identity(3));
        for (name, keys) in [
            ("rows", ""),
            ("visits", "per_person = true\nwindows_per_person = 3"),
        ] {
            let spec = ChallengeSpec {
                name: name.to_owned(),
                ..spec(keys, "")
            };
            let (task, mut challenge) = Draft(&spec).resolve(&store, NOW_MS).unwrap();
            challenge.task = operator.say(&mut store, Kind::Task, task.encode());
            let id = operator.say(&mut store, Kind::Challenge, challenge.encode());
            let next = super::super::next(&store, name, &operator.author, &NextWindow::default(), NOW_MS);
            assert_eq!(per_person(&next.unwrap().task), per_person(&task));
            let board = board(&store, &id, &TrustPolicy::default()).unwrap();
            let json = serde_json::to_string(&board).unwrap();
            assert_eq!(
                [json.contains("per_person"), board.unit.starts_with("person (")],
                [spec.per_person; 2]
            );
        }
    }
}
