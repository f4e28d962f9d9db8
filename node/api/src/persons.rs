//! Populations, whose budget applies to each person, and the persons of a dataset.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The calendar period, in UTC, after which a population's budget starts again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Period {
    /// From 1 January.
    Year,
    /// From 1 January, April, July and October.
    Quarter,
    /// From the first of each month.
    Month,
}

impl Period {
    /// What follows the limit wherever it is stated: ` per calendar year`, or nothing without a period.
    #[must_use]
    pub const fn suffix(period: Option<Self>) -> &'static str {
        match period {
            None => "",
            Some(Self::Year) => " per calendar year",
            Some(Self::Quarter) => " per calendar quarter",
            Some(Self::Month) => " per calendar month",
        }
    }
}

/// The persons of a dataset in a population. All are 0 for served requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DatasetPersons {
    /// Number of persons.
    pub count: u64,
    /// Number of rows without a person, which are in no report.
    pub rows_without_person: u64,
    /// Declared upper bound on the persons. Tasks with a smaller `records_max` sample them.
    pub persons_max: u64,
    /// Declared upper bound on the rows, from which isolated mode plans the time for reading.
    pub rows_max: u64,
    /// The bound on the persons, if the owner stated it. Later versions keep it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stated_persons_max: Option<u64>,
    /// Likewise for the rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stated_rows_max: Option<u64>,
    /// Number of persons whom the population had charged or seen in a dataset before; absent if registered by an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known: Option<u64>,
    /// Whether that number is estimated from a sample.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_known_estimated: bool,
    /// Whether the owner stated that new identifiers are new persons, even if their spelling or rows resemble known ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub are_distinct: bool,
}

impl DatasetPersons {
    /// How many were known already, in one sentence.
    #[must_use]
    pub fn describe_known(&self, population: &str) -> Option<String> {
        let about = if self.is_known_estimated { "about " } else { "" };
        Some(format!(
            "{about}{} of its {} persons were already known to population '{population}' when it was registered",
            self.known?, self.count
        ))
    }

    /// Only what stays the same when the same data is registered again.
    #[must_use]
    pub const fn declared(self) -> Self {
        Self {
            known: None,
            is_known_estimated: false,
            are_distinct: false,
            ..self
        }
    }
}

/// What the persons of a population have spent, in the current period if it has one. Holds are included.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PopulationSpending {
    /// The period of the limit; absent if it covers all time.
    pub period: Option<Period>,
    /// Number of persons who have spent anything of their own.
    pub persons: u64,
    /// The largest ε of any person.
    pub epsilon_largest: f64,
    /// The median ε of those persons.
    pub epsilon_median: f64,
    /// ε that is charged to everyone, new persons included, for reports whose persons are unknown.
    pub epsilon_everyone: f64,
    /// Number of persons who cannot afford a task of `epsilon_latest`.
    pub exhausted: u64,
    /// Number of persons whose spending from before the population, or from before a restore, exceeds the limit.
    pub above_limit: u64,
    /// ε that the latest task cost a person.
    pub epsilon_latest: f64,
}

/// Who would be in a report, for the owner of the data only.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SampleCounts {
    /// Number of persons in the dataset or, without a person column, of records.
    pub found: u64,
    /// Number of persons who cannot afford the task, or have used up their windows.
    pub left_out: u64,
    /// Number of the others who are in the report.
    pub drawn: u64,
    /// Number of rows without a person.
    pub rows_without_person: u64,
}

impl SampleCounts {
    /// The counts in one sentence.
    #[must_use]
    pub fn describe(&self, is_per_person: bool) -> String {
        let (found, drawn) = (self.found, self.drawn);
        if !is_per_person {
            return format!("the report takes a random sample of {drawn} of the {found} records");
        }
        let others = [
            (
                self.left_out,
                "are left out, because their budget or their windows are used up",
            ),
            (
                found.saturating_sub(self.left_out + drawn),
                "are charged but not drawn, because of records_max",
            ),
            (self.rows_without_person, "rows have no person and are left out"),
        ];
        let others = others.iter().filter(|(count, _)| *count > 0);
        let others: String = others.map(|(count, what)| format!("; {count} {what}")).collect();
        format!("{drawn} of {found} persons are in the report{others}")
    }
}

/// Request to admit the persons of a dataset to a task before its records are scored in trusted mode.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdmitPersons {
    /// ID of the Task or Campaign record.
    pub task: fieldmark_protocol::RecordId,
    /// Name of the dataset.
    pub dataset: String,
}

/// The cost of a task is held for the persons who can afford it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdmittedPersons {
    /// Number of the admission in the population's ledger.
    pub admission: u32,
}
