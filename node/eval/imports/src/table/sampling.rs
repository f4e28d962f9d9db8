//! The columns of a table that identify persons, hold weights or name sites. None of them holds the scores of a model.

use fieldmark_node_data::{alike, looks_like_weights, named_person, named_weights};

use super::columns::Column;
use super::keys::distinct;
use super::names::{Role, plain};
use super::runs::number;
use super::{Table, TableProblem};
use crate::Options;

impl Table {
    /// Finds these columns, by the options or else by their names.
    pub(super) fn assign_sampling(&mut self, options: &Options) -> Result<(), TableProblem> {
        let reading = &options.reading;
        let stated = [
            &reading.label,
            &reading.person,
            &options.site,
            &options.weight,
            &options.metric,
        ]
        .into_iter()
        .flatten()
        .chain(&options.predictions)
        .collect::<Vec<_>>();
        let mut header = self.names();
        header.retain(|name| !stated.iter().any(|own| alike(own, name)));
        let is_attribute = |name: &str| reading.attributes.iter().any(|own| alike(own, name));
        let weight = match &options.weight {
            None if !reading.no_weight => {
                named_weights(&header, is_attribute).map_err(TableProblem::Refused)?
            }
            weight => weight.clone(),
        };
        let person = match &reading.person {
            None if !reading.no_person => {
                named_person(&header, |name| is_attribute(name) || self.describes_records(name))
                    .map_err(TableProblem::Refused)?
            }
            person => person.clone(),
        };
        for column in self
            .columns
            .iter_mut()
            .filter(|column| looks_like_weights(&column.name))
        {
            (column.role, column.metric) = (Role::Detail, None);
        }
        self.weight = self.reserve("--weight", weight.as_deref())?;
        self.person = self.reserve("--person", person.as_deref())?;
        self.site = self.reserve("--site", options.site.as_deref())?;
        let name = |column: &Column| column.name.clone();
        self.sample.weight_column = self.weight.as_ref().map(name);
        self.sample.person_column = self.person.as_ref().map(name);
        self.sample.site_column = self.site.as_ref().map(name);
        // Each site may number its records from the start.
        if let Some(site) = self.site.as_ref().and_then(|site| self.columns.get_mut(site.at)) {
            site.role = Role::Group;
        }
        // Files in another row order are then still joined by it.
        if let Some(id) = self.person_as_id().and_then(|at| self.columns.get_mut(at)) {
            id.role = Role::OtherId;
        }
        Ok(())
    }

    fn reserve(&mut self, flag: &'static str, name: Option<&str>) -> Result<Option<Column>, TableProblem> {
        let at = name.map(|name| self.position(flag, name)).transpose()?;
        Ok(at.and_then(|at| self.columns.get_mut(at)).map(|column| {
            (column.role, column.metric) = (Role::Sampling, None);
            column.clone()
        }))
    }

    /// The column of persons, if each has one record.
    fn person_as_id(&self) -> Option<usize> {
        let person = self.person.as_ref()?;
        let roles = [Role::Model, Role::MetricName, Role::Repetition, Role::Setting];
        let key = self.columns.iter().filter(|column| roles.contains(&column.role));
        let is_unique = distinct(self, &Vec::from_iter(key.chain([person]))) == self.rows.len();
        is_unique.then_some(person.at)
    }

    /// Whether a column with a bare name cannot identify persons. A table names no inputs of its models, so the cells have to show
    /// that `student` is a flag or a model's scores, and that `subject` is a benchmark's topic.
    fn describes_records(&self, name: &str) -> bool {
        self.columns
            .iter()
            .filter(|column| column.name == name)
            .any(|column| {
                let mut cells = self.rows.iter().map(|row| column.cell(row));
                match plain(name).as_str() {
                    "subject" if !cells.clone().all(|cell| cell.contains(char::is_numeric)) => true,
                    _ => {
                        distinct(self, &[column]) <= 2
                            || cells.any(|cell| number(cell).is_some_and(|value| value.fract() != 0.0))
                    }
                }
            })
    }
}
