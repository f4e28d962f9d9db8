//! Data contracts: the columns that a task expects, and what its label and classes mean.

use prost::Message as _;

use super::statistics::distinct;
use super::{Extra, ScoreKind, Statistic, TaskError, range};
use crate::{text, wire};

/// Maximum size of an encoded contract. The record that contains it holds 31 KiB.
pub const CONTRACT_BYTES_MAX: usize = 24 * 1024;
/// Maximum number of bin edges of a column.
pub const EDGES_MAX: usize = 63;
/// Maximum size of a name, unit or category.
const NAME_BYTES_MAX: usize = 256;
/// Maximum size of a description.
const DESCRIPTION_BYTES_MAX: usize = 1024;

/// The data that a task expects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contract {
    /// The columns that every dataset must have.
    pub columns: Vec<ContractColumn>,
    /// The name of the label column; empty if not stated.
    pub label_column: String,
    /// What the label means.
    pub label_description: String,
    /// The valid labels; empty if the label is a number, free text or a set.
    pub classes: Vec<ContractClass>,
}

/// A class and its meaning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContractClass {
    pub name: String,
    pub description: String,
    /// The lowest and the highest fraction of the labelled records that it is expected to have, in millionths.
    pub share_micro: Option<[u32; 2]>,
}

impl ContractClass {
    /// The expected range of its share, as fractions.
    #[must_use]
    pub fn share(&self) -> Option<[f64; 2]> {
        self.share_micro.map(|ends| ends.map(|end| f64::from(end) / 1e6))
    }
}

/// A column of a contract.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContractColumn {
    pub name: String,
    pub kind: ColumnKind,
    pub description: String,
    pub unit: String,
    /// The lower bound of a numeric column, in millionths of its unit.
    pub min_micro: Option<i64>,
    /// Its upper bound.
    pub max_micro: Option<i64>,
    /// The values of a categorical column; empty: any.
    pub categories: Vec<String>,
    /// The ascending bin edges of a numeric column in a table campaign; empty: derived from its bounds.
    pub edges_micro: Vec<i64>,
}

/// The type of a column's values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ColumnKind {
    #[default]
    Number,
    Integer,
    Category,
    Text,
}

impl ColumnKind {
    /// Its name in files and on the wire.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Number => "number",
            Self::Integer => "integer",
            Self::Category => "category",
            Self::Text => "text",
        }
    }

    /// The type with this name.
    ///
    /// # Errors
    /// [`TaskError::Contract`], listing the types.
    pub fn parse(name: &str) -> Result<Self, TaskError> {
        let all = [Self::Number, Self::Integer, Self::Category, Self::Text];
        let unknown = TaskError::Contract("the type of a column must be number, integer, category or text");
        all.into_iter().find(|kind| kind.name() == name).ok_or(unknown)
    }

    /// Whether the values are numbers.
    #[must_use]
    pub const fn is_numeric(self) -> bool {
        matches!(self, Self::Number | Self::Integer)
    }
}

impl ContractColumn {
    /// Checks the limits, and that the constraints suit the type.
    ///
    /// # Errors
    /// [`TaskError`] naming the field.
    pub fn check(&self) -> Result<(), TaskError> {
        check_entry(&self.name, &self.description)?;
        for value in self.categories.iter().chain([&self.unit]) {
            text::free("a unit or category", value, NAME_BYTES_MAX)?;
        }
        distinct("the categories", &self.categories)?;
        let edges = &self.edges_micro;
        range("the number of `edges`", 0, EDGES_MAX as u64, edges.len() as u64)?;
        let bounds = self.min_micro.zip(self.max_micro);
        let is_inside = |edge: &i64| bounds.is_some_and(|(min, max)| min < *edge && *edge <= max);
        let problem = if !self.kind.is_numeric() && self.min_micro.or(self.max_micro).is_some() {
            "`min` and `max` need the type number or integer"
        } else if bounds.is_some_and(|(min, max)| min > max) {
            "`min` is greater than `max`"
        } else if self.kind != ColumnKind::Category && !self.categories.is_empty() {
            "`categories` needs the type category"
        } else if !edges.iter().all(is_inside) {
            "`edges` needs `min` and `max`, and each edge must be above `min` and at most `max`"
        } else if !edges.is_sorted_by(|low, high| low < high) {
            "`edges` must be ascending, at least 0.000001 apart"
        } else {
            return Ok(());
        };
        Err(TaskError::Contract(problem))
    }
}

impl Contract {
    /// The names of the classes.
    #[must_use]
    pub fn class_names(&self) -> Vec<String> {
        self.classes.iter().map(|class| class.name.clone()).collect()
    }

    /// Whether any class states its expected share.
    #[must_use]
    pub fn has_shares(&self) -> bool {
        self.classes.iter().any(|class| class.share_micro.is_some())
    }

    /// Checks that some dataset can have the expected shares.
    fn check_shares(&self) -> Result<(), TaskError> {
        const WHOLE: u64 = 1_000_000;
        let ranges = self.classes.iter().map(|class| {
            let stated = class.share_micro.map(|ends| ends.map(u64::from));
            stated.unwrap_or([0, WHOLE])
        });
        let lowest: u64 = ranges.clone().map(|[low, _]| low).sum();
        let highest: u64 = ranges.clone().map(|[_, high]| high).sum();
        let problem = if ranges.clone().any(|[low, high]| low >= high || high > WHOLE) {
            "`share` must be two fractions from 0 to 1, the lower one first"
        } else if self.has_shares() && (lowest > WHOLE || highest < WHOLE) {
            "no dataset can have every class within its `share`, because they cannot add up to 1"
        } else {
            return Ok(());
        };
        Err(TaskError::Contract(problem))
    }

    /// Checks the limits, and that no name occurs twice.
    ///
    /// # Errors
    /// [`TaskError`] naming the field.
    pub fn check(&self) -> Result<(), TaskError> {
        let bytes = self.to_wire().encoded_len() as u64;
        range(
            "the size of the data contract in bytes",
            0,
            CONTRACT_BYTES_MAX as u64,
            bytes,
        )?;
        self.columns.iter().try_for_each(ContractColumn::check)?;
        text::free("the label column", &self.label_column, NAME_BYTES_MAX)?;
        text::free(
            "the label's description",
            &self.label_description,
            DESCRIPTION_BYTES_MAX,
        )?;
        for class in &self.classes {
            check_entry(&class.name, &class.description)?;
        }
        self.check_shares()?;
        let names = self.columns.iter().map(|column| &column.name);
        distinct("the columns", &Vec::from_iter(names.chain([&self.label_column])))?;
        distinct("the classes", &self.class_names())
    }

    pub(super) fn from_wire(wire: &wire::Contract) -> Result<Self, TaskError> {
        let column = |column: &wire::ContractColumn| {
            Ok(ContractColumn {
                name: column.name.clone(),
                kind: ColumnKind::parse(&column.kind)?,
                description: column.description.clone(),
                unit: column.unit.clone(),
                min_micro: column.min_micro,
                max_micro: column.max_micro,
                categories: column.categories.clone(),
                edges_micro: column.edges_micro.clone(),
            })
        };
        let class = |class: &wire::ContractClass| ContractClass {
            name: class.name.clone(),
            description: class.description.clone(),
            share_micro: class.share.map(|share| [share.low_micro, share.high_micro]),
        };
        Ok(Self {
            columns: wire
                .columns
                .iter()
                .map(column)
                .collect::<Result<_, TaskError>>()?,
            label_column: wire.label_column.clone(),
            label_description: wire.label_description.clone(),
            classes: wire.classes.iter().map(class).collect(),
        })
    }

    pub(super) fn to_wire(&self) -> wire::Contract {
        let column = |column: &ContractColumn| wire::ContractColumn {
            name: column.name.clone(),
            kind: column.kind.name().to_owned(),
            description: column.description.clone(),
            unit: column.unit.clone(),
            min_micro: column.min_micro,
            max_micro: column.max_micro,
            categories: column.categories.clone(),
            edges_micro: column.edges_micro.clone(),
        };
        let class = |class: &ContractClass| wire::ContractClass {
            name: class.name.clone(),
            description: class.description.clone(),
            share: class.share_micro.map(|[low_micro, high_micro]| wire::ShareRange {
                low_micro,
                high_micro,
            }),
        };
        wire::Contract {
            columns: self.columns.iter().map(column).collect(),
            label_column: self.label_column.clone(),
            label_description: self.label_description.clone(),
            classes: self.classes.iter().map(class).collect(),
        }
    }
}

impl Extra {
    /// These choices with a contract, and with the count of the records whose labels are outside it.
    #[must_use]
    pub fn with_contract(mut self, contract: Option<Contract>) -> Self {
        if contract.is_some() && self.compares_labels() {
            self.missing_views = true;
            self.collected.insert(Statistic::Unlabelled);
        }
        self.contract = contract.map(Box::new);
        self
    }

    /// Whether reports count the records of each class, for the comparison with the contract's expected shares.
    #[must_use]
    pub fn counts_classes(&self) -> bool {
        self.contract
            .as_ref()
            .is_some_and(|contract| contract.has_shares())
    }

    /// Whether predictions are compared with the dataset's label column. Prompts, supplied scores and preferences have their own
    /// ground truth.
    #[must_use]
    pub fn compares_labels(&self) -> bool {
        self.prompt.is_none() && !matches!(self.score, ScoreKind::Supplied | ScoreKind::Preference)
    }

    /// Whether a numeric label counts. Without a contract, every number does.
    #[must_use]
    pub fn admits_value(&self, value: f64) -> bool {
        let range = self
            .contract
            .as_ref()
            .and(self.target_range)
            .map(|range| range.ends());
        range.is_none_or(|(low, high)| (low..=high).contains(&value))
    }

    pub(super) fn check_contract(&self) -> Result<(), TaskError> {
        let Some(contract) = &self.contract else {
            return Ok(());
        };
        contract.check()?;
        let problem = if self.compares_labels() && !self.collected.contains(&Statistic::Unlabelled) {
            "the task must count unlabelled records"
        } else if !self.classes.is_empty() && self.classes != contract.class_names() {
            "its classes differ from the task's"
        } else if !contract.classes.is_empty() && (self.target_range.is_some() || !self.compares_labels()) {
            "it has classes, but the task has a target range, a prompt, supplied scores or preferences"
        } else if contract.has_shares() && self.classes.is_empty() {
            "`share` needs a task that lists the classes"
        } else if contract.has_shares() && self.ranking.as_ref().is_some_and(|ranking| ranking.multi_label) {
            "`share` needs one class for each record, but the task has several labels"
        } else {
            return Ok(());
        };
        Err(TaskError::Contract(problem))
    }
}

fn check_entry(name: &str, description: &str) -> Result<(), TaskError> {
    if name.trim().is_empty() {
        return Err(TaskError::Contract("a column or class has no name"));
    }
    text::free("the name of a column or class", name, NAME_BYTES_MAX)?;
    Ok(text::free("a description", description, DESCRIPTION_BYTES_MAX)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::Task;

    fn task(change: fn(&mut Contract)) -> Task {
        let class = |name: &str| ContractClass {
            name: name.into(),
            ..ContractClass::default()
        };
        let mut contract = Contract {
            columns: vec![ContractColumn {
                name: "x".into(),
                unit: "g".into(),
                min_micro: Some(0),
                ..ContractColumn::default()
            }],
            label_column: "y".into(),
            label_description: String::new(),
            classes: vec![class("a"), class("b")],
        };
        let mut task = Task::example();
        task.statistics.extra.classes = contract.class_names();
        change(&mut contract);
        task.statistics.extra = task.statistics.extra.with_contract(Some(contract));
        task
    }

    #[test]
    fn a_contract_has_fixed_bytes_and_needs_version_9() {
        let mut task = task(|_| {});
        let golden = b"\xf2\x01\x1f\x0a\x10\x0a\x01x\x12\x06number\x22\x01g\x28\x00\x12\x01y\x22\x03\x0a\x01a\x22\x03\x0a\x01b";
        assert!(task.encode().windows(golden.len()).any(|bytes| bytes == golden));
        assert_eq!(Task::decode(&task.encode()).unwrap(), task);
        task = task.of_earlier_rules(8);
        assert!(matches!(task.check(), Err(TaskError::Range { min: 9, .. })));
    }

    #[test]
    fn expected_shares_need_version_11_and_must_be_possible() {
        let with = |shares: [Option<[u32; 2]>; 2]| {
            let mut task = task(|_| {});
            let classes = &mut task.statistics.extra.contract.as_mut().unwrap().classes;
            (classes[0].share_micro, classes[1].share_micro) = shares.into();
            Task::decode(&task.encode())
        };
        let sound = with([None, Some([50_000, 200_000])]).unwrap();
        let stated = sound.statistics.extra.contract.unwrap().classes[1].share();
        assert_eq!(stated, Some([0.05, 0.2]));
        let error = |shares| with(shares).unwrap_err().to_string();
        assert!(error([None, Some([2, 1])]).contains("lower one first"));
        assert!(error([None, Some([0, 1_000_001])]).contains("from 0 to 1"));
        assert!(error([Some([0, 400_000]); 2]).contains("add up to 1"));
        assert!(error([Some([600_000, 900_000]); 2]).contains("add up to 1"));
    }

    #[test]
    fn contradictory_and_oversized_contracts_are_refused() {
        let error = |change: fn(&mut Contract)| Task::decode(&task(change).encode()).unwrap_err().to_string();
        assert!(error(|c| c.columns[0].max_micro = Some(-1)).contains("greater than"));
        assert!(error(|c| c.columns[0].kind = ColumnKind::Text).contains("number or integer"));
        assert!(error(|c| c.columns[0].categories.push("a".into())).contains("type category"));
        assert!(error(|c| c.label_column = "x".into()).contains("twice"));
        assert!(error(|c| c.classes[0].share_micro = Some([2, 1])).contains("lower one first"));
        assert!(error(|c| c.classes.reverse()).contains("differ"));
        assert!(error(|c| c.columns[0].unit = "\u{1b}".into()).contains("control character"));
        assert!(error(|c| c.label_description = "a".repeat(CONTRACT_BYTES_MAX)).contains("size"));
    }
}
