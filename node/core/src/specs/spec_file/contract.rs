//! The sections `[label]`, `[[class]]` and `[[column]]` of a challenge or campaign file, as the contract that is signed.

use fieldmark_api::contract::{ClassSpec, ColumnSpec, LabelSpec};
use fieldmark_protocol::task::{ColumnKind, Contract, ContractClass, ContractColumn, TaskError};

use super::{Checks, shares};

/// The largest bound of a column. Its millionths fit 64 bits.
const BOUND_MAX: f64 = 1e12;

/// The sections of a file that state a data contract.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContractSections<'s> {
    pub(crate) label: Option<&'s LabelSpec>,
    pub(crate) classes: &'s [ClassSpec],
    pub(crate) columns: &'s [ColumnSpec],
}

impl ContractSections<'_> {
    pub(crate) fn is_stated(self) -> bool {
        self.label.is_some() || !self.classes.is_empty() || !self.columns.is_empty()
    }

    /// The contract, without the columns that [`Self::check`] reports. If the task has `classes`, the sections only describe them.
    pub(crate) fn contract(self, classes: &[String]) -> Option<Contract> {
        let class = |name: &String| {
            let section = self.classes.iter().find(|class| class.name == *name);
            ContractClass {
                share_micro: section.and_then(shares::micro),
                name: name.clone(),
                description: section.map(|class| class.description.clone()).unwrap_or_default(),
            }
        };
        let own = self.classes.iter().filter(|_| classes.is_empty());
        let label = self.label.cloned().unwrap_or_default();
        self.is_stated().then(|| Contract {
            columns: self.columns.iter().filter_map(|spec| column(spec).ok()).collect(),
            label_column: label.name,
            label_description: label.description,
            classes: classes
                .iter()
                .chain(own.map(|class| &class.name))
                .map(class)
                .collect(),
        })
    }

    /// Reports every invalid share and column. A table campaign must be able to divide each column into cells.
    pub(crate) fn check(self, is_table: bool, checks: &mut Checks) {
        shares::check_each(self.classes, checks);
        for (at, spec) in self.columns.iter().enumerate() {
            let problem = match column(spec) {
                Err(error) => Some(format!("'{}': {error}", spec.name)),
                Ok(column) if is_table => fieldmark_fl::table::Column::new(&column).err(),
                Ok(_) if spec.edges.is_empty() => None,
                Ok(_) => Some(format!(
                    "'{}': only table campaigns use `edges`; remove the key",
                    spec.name
                )),
            };
            if let Some(problem) = problem {
                checks.say("column", Some(at), problem);
            }
        }
    }

    /// Reports every `[[class]]` that is repeated, or is not among the task's `classes`, and shares that cannot add up.
    pub(crate) fn check_classes(self, classes: &[String], checks: &mut Checks) {
        let mut seen = std::collections::BTreeSet::new();
        for (at, ClassSpec { name, .. }) in self.classes.iter().enumerate() {
            let message = if !seen.insert(name) {
                format!("duplicate name '{name}'; remove one of the sections")
            } else if !classes.is_empty() && !classes.contains(name) {
                format!("'{name}' is not one of the classes {classes:?}")
            } else {
                continue;
            };
            checks.say("class", Some(at), message);
        }
        shares::check_sum(self.classes, classes, checks);
    }
}

fn column(spec: &ColumnSpec) -> Result<ContractColumn, TaskError> {
    #[expect(clippy::cast_possible_truncation, reason = "checked to be at most 1e18")]
    let micro = |bound: f64| match bound.abs() <= BOUND_MAX {
        true => Ok((bound * 1e6).round() as i64),
        false => Err(TaskError::Contract(
            "`min`, `max` and `edges` must be between -1e12 and 1e12; omit a bound that is open",
        )),
    };
    let column = ContractColumn {
        name: spec.name.clone(),
        kind: ColumnKind::parse(&spec.r#type)?,
        description: spec.description.clone(),
        unit: spec.unit.clone(),
        min_micro: spec.min.map(micro).transpose()?,
        max_micro: spec.max.map(micro).transpose()?,
        categories: spec.categories.clone(),
        edges_micro: spec.edges.iter().copied().map(micro).collect::<Result<_, _>>()?,
    };
    column.check().map(|()| column)
}

#[cfg(test)]
mod tests {
    use fieldmark_api::contract::DataContract;
    use fieldmark_protocol::task::Statistic;

    use crate::specs::challenges::golden::{NOW_MS, Node};
    use crate::specs::challenges::{ChallengeSpec, Draft};
    use crate::specs::spec_file::{Spec as _, SpecFile};

    const CONTRACT: &str = "[[class]]\nname = 'no'\n[[class]]\nname = 'yes'\ndescription = 'signed'\n\
        [[column]]\nname = 'x'\ntype = 'number'\nunit = 'mm'\nmin = 0.1\n";

    fn read(sections: &str) -> ChallengeSpec {
        let (keys, _) = include_str!("../challenges/golden/sound.toml")
            .split_once("[[slice]]")
            .unwrap();
        let text = keys.replace("clean_slice", "# clean_slice") + sections;
        SpecFile::read(text.as_bytes()).unwrap().spec
    }

    #[test]
    fn challenges_and_series_sign_their_contract_and_need_no_slice() {
        let series = "[feedback]\nperiod_seconds = 600\nwindows = 2\nrate = 1\n";
        for (more, slice) in [("", "clean"), (series, "field")] {
            let spec = read(&format!("positive = 'yes'\n{CONTRACT}{more}"));
            assert_eq!(spec.mistakes(), []);
            let (task, _) = Draft(&spec).resolve(&Node::new().store, NOW_MS).unwrap();
            assert_eq!(task.statistics.slices, [slice]);
            assert!(task.statistics.extra.collected.contains(&Statistic::Unlabelled));
            let signed = DataContract::of(&task).unwrap();
            assert_eq!((&signed.classes, &signed.columns), (&spec.class, &spec.column));
        }
    }

    #[test]
    fn a_ranked_draft_is_valid_before_its_classes_are_taken_from_its_models() {
        let mut spec = read("positive = 'yes'\n[label]\nname = 'outcome'\n");
        spec.metric = Some("auroc".to_owned());
        assert!(Draft(&spec).lacks_classes());
        let extra = Draft(&spec).extra().unwrap();
        assert_eq!(extra.contract.unwrap().class_names(), extra.classes);
    }

    fn with_shares(no: &str, yes: &str) -> ChallengeSpec {
        read(&format!(
            "[[class]]\nname = 'no'\nshare = {no}\n[[class]]\nname = 'yes'\nshare = {yes}\n"
        ))
    }

    #[test]
    fn expected_shares_are_signed_and_shown() {
        let spec = with_shares("[0.8, 1]", "[0, 0.2]");
        assert_eq!(spec.mistakes(), []);
        let (task, _) = Draft(&spec).resolve(&Node::new().store, NOW_MS).unwrap();
        let signed = DataContract::of(&task).unwrap();
        assert_eq!(signed.classes, spec.class);
        assert_eq!(signed.label_rows()[2][2], "expected share: 0% to 20%");
    }

    #[test]
    fn mistakes_in_shares_name_their_section_and_the_fix() {
        for (no, yes, at, fix) in [
            ("[0, 1]", "[5, 20]", 1, "write share = [0.05, 0.2]"),
            ("[0, 1]", "[0.2, 0.05]", 1, "write share = [0.05, 0.2]"),
            ("[0, 1]", "[0.1, 0.1]", 1, "widen it"),
            ("[-1, 0.2]", "[0, 1]", 0, "from 0 to 1"),
            (
                "[0.6, 0.9]",
                "[0.6, 0.9]",
                0,
                "lower ends of `share` add up to 1.2",
            ),
            (
                "[0.1, 0.4]",
                "[0.1, 0.4]",
                0,
                "upper ends of `share` add up to 0.8",
            ),
        ] {
            let mistakes = with_shares(no, yes).mistakes();
            let first = &mistakes[0];
            assert_eq!(
                (first.key.as_str(), first.at),
                ("class", Some(at)),
                "{mistakes:?}"
            );
            assert!(first.message.contains(fix), "{mistakes:?}");
        }
    }

    #[test]
    fn every_invalid_section_is_reported() {
        let columns =
            "[[column]]\nname = 'a'\ntype = 'float'\n[[column]]\nname = 'b'\ntype = 'number'\nmax = inf\n";
        let mistakes = read(&format!("classes = ['no', 'maybe']\n{CONTRACT}{columns}")).mistakes();
        let places = Vec::from_iter(mistakes.iter().map(|mistake| (mistake.key.as_str(), mistake.at)));
        assert_eq!(
            places,
            [("column", Some(1)), ("column", Some(2)), ("class", Some(1))]
        );
    }
}
