//! The roles that follow from a table's header and its models alone: the person, sample weights, and a label that is the only column left.
//!
//! No value has a say, so joins and registrations decide as local commands do.

use std::path::Path;

use fieldmark_results::names::match_columns;
use fieldmark_results::{DataRefusal, Refusal};

use crate::format::{self, Purpose};
use crate::roles::{has_part, is_id, position};
use crate::survey::may_be_index;
use crate::{KeyThreshold, LabelGroup, ReadOptions, TargetKind, annotated, images, json_file, label_names};
use crate::{looks_like_weights, named_person, named_weights, names_person, words};

/// Words that end the name of an identifier.
const IDENTIFIERS: [&str; 5] = ["id", "uuid", "guid", "index", "idx"];
/// Words that end the name of a moment. `time` and `day` also end those of durations, which may be labels.
const MOMENTS: [&str; 7] = ["date", "datetime", "timestamp", "ts", "at", "dt", "dteday"];
const BARE_MOMENTS: [&str; 8] = [
    "time",
    "day",
    "week",
    "month",
    "year",
    "period",
    "eventtime",
    "requesttime",
];
/// Words in the name of a model's output.
const PREDICTIONS: [&str; 9] = [
    "prediction",
    "predictions",
    "predicted",
    "pred",
    "yhat",
    "proba",
    "prob",
    "probability",
    "confidence",
];

/// The names of a dataset's columns, with what its owner and its models say about them.
#[derive(Debug, Clone)]
pub struct ColumnHeader {
    names: Vec<String>,
    /// The columns that a model or a data contract takes by name.
    inputs: Vec<String>,
}

impl ColumnHeader {
    /// Of a table, of the table beside some images, or of annotated records. It is empty if there is none; the reader then says why.
    #[must_use]
    pub fn read(path: &Path, options: &ReadOptions, inputs: &[String]) -> Self {
        let names = match annotated::detect_kind(path, options) {
            Some(kind) => annotated::column_names(path, kind, options),
            None => format::table(path, options, Purpose::Inspection).map_or_else(
                |_| images::column_names(path, options),
                |table| table.names().to_vec(),
            ),
        };
        Self::new(names, options, inputs)
    }

    /// The same for private data. JSON records have no header, so only the keys that most of them have count: a stray key in one
    /// record must not decide the unit of all others.
    #[must_use]
    pub fn read_private(path: &Path, options: &ReadOptions, inputs: &[String]) -> Self {
        let files = format::json_files(path);
        if files.is_empty()
            || annotated::detect_kind(path, options).is_some()
            || crate::is_label_studio(path, options)
        {
            return Self::read(path, options, inputs);
        }
        let mut names = options
            .mapping
            .renamed(&json_file::usual_keys(&files, KeyThreshold::MAJORITY));
        // These may be paths into nested values.
        let stated = options
            .mapping
            .columns
            .values()
            .filter(|name| !names.contains(name));
        names.extend(Vec::from_iter(stated.cloned()));
        Self::new(names, options, inputs)
    }

    /// The same for a dataset that is being registered. With `no_population`, a person column that was not stated is taken as none.
    #[must_use]
    pub fn of_registration(
        path: &Path,
        options: &mut ReadOptions,
        inputs: &[String],
        no_population: bool,
    ) -> Self {
        let header = Self::read_private(path, options, inputs);
        options.no_person |= no_population && header.person(options) != Ok(options.person.clone());
        header
    }

    fn new(names: Vec<String>, options: &ReadOptions, inputs: &[String]) -> Self {
        let is_declared = |name: &&String| {
            options
                .contract
                .as_ref()
                .is_some_and(|own| own.column(name).is_some())
        };
        let declared = names.iter().filter(is_declared);
        let inputs = inputs
            .iter()
            .chain(&options.features)
            .chain(declared)
            .cloned()
            .collect();
        Self { names, inputs }
    }

    /// Whether the table has most of these columns, and more than one. It may then be another export of their records.
    #[must_use]
    pub fn resembles(&self, columns: &[String]) -> bool {
        let shared = match_columns(columns, &self.names).into_iter().flatten().count();
        shared > 1 && 2 * shared > columns.len()
    }

    /// The stated person column, or else the one that is named as such.
    ///
    /// # Errors
    /// As [`named_person`].
    pub fn person(&self, options: &ReadOptions) -> Result<Option<String>, Refusal> {
        if options.person.is_some() || options.no_person {
            return Ok(options.person.clone());
        }
        named_person(&self.open(options), |name| self.is_input(name))
    }

    /// The column of sample weights, whether or not they are ignored.
    ///
    /// # Errors
    /// As [`named_weights`].
    pub fn weights(&self, options: &ReadOptions) -> Result<Option<String>, Refusal> {
        named_weights(&self.open(options), |name| self.is_input(name))
    }

    /// The label, if the table has the models' inputs and exactly one other column without a role.
    #[must_use]
    pub fn only_other(&self, options: &ReadOptions) -> Option<String> {
        let has_inputs = !self.inputs.is_empty()
            && self
                .inputs
                .iter()
                .all(|input| position(&self.names, input).is_some());
        let has_labels =
            matches!(options.target, TargetKind::Class | TargetKind::Value) && !options.may_lack_label;
        let mut others = self.others(options);
        others
            .pop()
            .filter(|_| others.is_empty() && has_inputs && has_labels)
    }

    /// The columns that may be the label: those that are no input, id, person, time, weight or prediction.
    #[must_use]
    pub fn others(&self, options: &ReadOptions) -> Vec<String> {
        let stated = [
            &options.id,
            &options.person,
            &options.site,
            &options.text,
            &options.text_pair,
        ];
        let stated = Vec::from_iter(stated.into_iter().flatten().chain(&options.attributes).cloned());
        let is_other = |(at, name): &(usize, &String)| {
            let has_role = may_be_index(*at, name) || position(&stated, name).is_some() || has_role(name);
            !has_role && !self.is_input(name)
        };
        self.names
            .iter()
            .enumerate()
            .filter(is_other)
            .map(|(_, name)| name.clone())
            .collect()
    }

    /// Refuses a table whose only name for a label is the coordinate `y`.
    ///
    /// # Errors
    /// [`DataRefusal::CoordinateAsLabel`].
    pub fn check_label(&self, options: &ReadOptions) -> Result<(), Refusal> {
        let mut others = self.others(options);
        let has = |name: &str| position(&others, name).is_some();
        let is_named =
            |names: &[String]| label_names(names, &[LabelGroup::Dataset, LabelGroup::Explicit]) == ["y"];
        // A model that names no inputs may take `x`, and predict `y`.
        let is_coordinate = has("x")
            || ["x", "z"]
                .iter()
                .all(|name| position(&self.names, name).is_some());
        if options.label.is_some() || self.inputs.is_empty() || !is_named(&others) || !is_coordinate {
            return Ok(());
        }
        others.retain(|name| !["x", "y", "z"].contains(&name.to_lowercase().as_str()));
        match others.is_empty() {
            true => Ok(()),
            false => Err(DataRefusal::CoordinateAsLabel { others }.into()),
        }
    }

    /// Gives private data its person, keeps its weights out of the features, and finds its label.
    ///
    /// # Errors
    /// A role that only the owner can state, or weights that they have not chosen to ignore.
    pub fn settle_private(&self, options: &mut ReadOptions) -> Result<(), Refusal> {
        options.person = self.person(options)?;
        if let Some(column) = self.settle_weights(options) {
            return Err(DataRefusal::UnsupportedWeights {
                column,
                what: "private tasks",
            }
            .into());
        }
        self.settle_label(options)
    }

    /// Keeps `sample_weight` out of the features. Returns the column that looks like weights, unless the owner has chosen to ignore it.
    pub fn settle_weights(&self, options: &mut ReadOptions) -> Option<String> {
        let named = self.weights(options);
        if let Ok(Some(column)) = &named
            && position(&options.attributes, column).is_none()
            && options.target.kind().is_none()
        {
            options.attributes.push(column.clone());
        }
        let similar = || {
            self.open(options)
                .into_iter()
                .find(|name| crate::may_be_weights(name) && !self.is_input(name))
        };
        named.unwrap_or_else(|_| similar()).filter(|_| !options.no_weight)
    }

    /// Takes the only other column as the label, unless one is stated.
    ///
    /// # Errors
    /// As [`Self::check_label`].
    pub fn settle_label(&self, options: &mut ReadOptions) -> Result<(), Refusal> {
        if options.label.is_none() {
            options.label = self
                .only_other(options)
                .filter(|name| !LabelGroup::Dataset.has(name));
        }
        self.check_label(options)
    }

    /// States what the models have settled, for a reader that does not know them.
    pub fn state_inputs(&self, options: &mut ReadOptions) {
        let alone = Self {
            names: self.names.clone(),
            inputs: Vec::new(),
        };
        options.no_person |= alone.person(options).is_err();
        options.no_weight |= alone.weights(options) != Ok(None);
    }

    fn is_input(&self, name: &str) -> bool {
        position(&self.inputs, name).is_some()
    }

    /// The columns that are not stated as the label, the site or a text.
    fn open(&self, options: &ReadOptions) -> Vec<String> {
        let stated = [&options.label, &options.site, &options.text, &options.text_pair];
        let stated = Vec::from_iter(stated.into_iter().flatten().cloned());
        self.names
            .iter()
            .filter(|name| position(&stated, name).is_none())
            .cloned()
            .collect()
    }
}

/// Whether a name is that of an id, a person, a time, a weight, a prediction, or one of Fieldmark's own columns.
fn has_role(name: &str) -> bool {
    let words = words(name);
    let ends_with = |list: &[&str]| words.last().is_none_or(|word| list.contains(&word.as_str()));
    let is_reserved = has_part(name) && !LabelGroup::Dataset.has(name) || name.starts_with("attr.");
    is_reserved
        || is_id(name)
        || ends_with(&IDENTIFIERS)
        || names_person(name)
        || ends_with(&MOMENTS)
        || BARE_MOMENTS.contains(&words.concat().as_str())
        || looks_like_weights(name) && words != ["weight"]
        || words.iter().any(|word| PREDICTIONS.contains(&word.as_str()))
        || ["yhat", "modeloutput", "modelscore"].contains(&words.concat().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(names: &str) -> ColumnHeader {
        ColumnHeader {
            names: names.split(',').map(str::to_owned).collect(),
            inputs: vec!["age".into(), "plan".into()],
        }
    }

    fn settled(names: &str, mut options: ReadOptions) -> Result<ReadOptions, &'static str> {
        header(names)
            .settle_private(&mut options)
            .map_err(|refusal| refusal.code)?;
        Ok(options)
    }

    #[test]
    fn the_only_column_without_a_role_is_the_label() {
        for (names, label) in [
            ("age,plan,Churn", Some("Churn")),
            (
                ",order_id,customerID,signup_date,created_at,Age,plan,y_pred,churn_probability,Churn",
                Some("Churn"),
            ),
            ("age,plan,delivery_time", Some("delivery_time")),
            ("age,plan,Churn,region", None),
            ("age,Churn", None),
            ("age,plan,prediction", None),
        ] {
            assert_eq!(
                settled(names, ReadOptions::default()).unwrap().label.as_deref(),
                label,
                "{names}"
            );
        }
    }

    #[test]
    fn a_coordinate_is_not_the_label() {
        assert_eq!(
            settled("age,plan,price,x,y,z", ReadOptions::default()),
            Err("coordinate-as-label")
        );
        settled("age,plan,region,y", ReadOptions::default()).unwrap();
        settled("age,plan,label,x,y", ReadOptions::default()).unwrap();
    }

    #[test]
    fn private_data_takes_its_person_and_needs_a_statement_about_weights() {
        let options = settled("patientID,age,plan,label", ReadOptions::default()).unwrap();
        assert_eq!(options.person.as_deref(), Some("patientID"));
        for column in ["sample_weight", "survey_weight"] {
            let names = format!("customer_id,age,plan,label,{column}");
            assert_eq!(
                settled(&names, ReadOptions::default()),
                Err("unsupported-weights")
            );
            let stated = ReadOptions {
                no_person: true,
                no_weight: true,
                ..ReadOptions::default()
            };
            assert_eq!(settled(&names, stated).unwrap().person, None);
        }
    }

    #[test]
    fn one_json_record_does_not_decide_the_unit() {
        let directory = tempfile::tempdir().unwrap();
        let (path, options) = (directory.path().join("rows.jsonl"), ReadOptions::default());
        for (with_key, person) in [(1, None), (9, Some("user_id"))] {
            let key = |at: usize| if at < with_key { r#""user_id":"u","# } else { "" };
            let rows = (0..10).map(|at| format!("{{{}\"id\":{at},\"x\":1,\"label\":0}}\n", key(at)));
            std::fs::write(&path, String::from_iter(rows) + "{\"id\": 10, \"x\n").unwrap();
            let found = ColumnHeader::read_private(&path, &options, &[]).person(&options);
            assert_eq!(found.unwrap().as_deref(), person);
        }
    }

    #[test]
    fn the_table_beside_images_names_their_persons() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(
            directory.path().join("metadata.csv"),
            "file_name,patient_id,label\na.png,1,no\n",
        )
        .unwrap();
        std::fs::write(directory.path().join("a.png"), "").unwrap();
        let options = ReadOptions::default();
        let found = ColumnHeader::read(directory.path(), &options, &[]).person(&options);
        assert_eq!(found.unwrap().as_deref(), Some("patient_id"));
    }
}
