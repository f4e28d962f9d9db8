//! Which record and which model each row of a table belongs to.

use std::collections::{BTreeMap, HashMap};

use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::cell::{comparable, normalized};
use super::columns::{Column, names_of};
use super::names::{Role, plain};
use super::{Table, TableProblem};
use crate::run::is_rising;

/// The cell that names a model, if there is one, and the settings that distinguish its configurations.
pub(super) type Model = (String, String);

/// The record and the model of each row.
pub(super) struct Keys {
    pub(super) ids: Vec<String>,
    /// Empty unless ids start again in each task.
    tasks: Vec<String>,
    /// Empty unless a column names the models or their settings.
    models: Vec<Model>,
    /// Columns that are part of the keys.
    pub(super) used: Vec<usize>,
    pub(super) notes: Vec<String>,
}

/// The columns that identify a record; none if rows are identified by their number.
pub(super) fn id_columns(table: &Table, stated: Option<&str>) -> Result<Vec<usize>, TableProblem> {
    if let Some(stated) = stated {
        return match table.position("--id", stated) {
            Ok(at) => Ok(vec![at]),
            Err(_) => stated
                .split(',')
                .map(|name| table.position("--id", name))
                .collect(),
        };
    }
    let has_models = table
        .with(Role::Model)
        .is_some_and(|model| distinct(table, &[model]) > 1);
    let is_usable = |column: &&Column| {
        let is_unique = || distinct(table, &[column]) == table.rows.len();
        table.rows.iter().any(|row| !column.cell(row).is_empty())
            && match has_models {
                true => !is_unique(),
                false => column.role != Role::OtherId || is_unique(),
            }
    };
    let by_role = |role| table.all(role).find(is_usable);
    let found = [Role::Id, Role::Row, Role::OtherId].into_iter().find_map(by_role);
    Ok(found
        .or(table.with(Role::Id))
        .map(|column| column.at)
        .into_iter()
        .collect())
}

/// The number of different combinations of cells in some columns.
pub(super) fn distinct(table: &Table, columns: &[&Column]) -> usize {
    let rows = table.rows.iter();
    match columns {
        [only]
            if rows
                .clone()
                .map(|row| only.cell(row))
                .is_sorted_by(|one, next| is_rising(one, next)) =>
        {
            rows.len()
        }
        [only] => FxHashSet::from_iter(rows.map(|row| only.cell(row))).len(),
        _ => FxHashSet::from_iter(rows.map(|row| cells(columns, row))).len(),
    }
}

fn cells<'r>(columns: &[&Column], row: &'r [String]) -> Vec<&'r str> {
    columns.iter().map(|column| column.cell(row)).collect()
}

/// The plain names of the columns, such as `task`, whose values each number their records from the start.
pub(super) fn task_columns(tables: &[Table]) -> Vec<String> {
    let mut first = HashMap::new();
    let mut found: Vec<String> = Vec::new();
    for (file, table) in tables
        .iter()
        .enumerate()
        .filter(|(_, table)| !table.ids.is_empty())
    {
        for column in table.all(Role::Task).chain(table.all(Role::Group)) {
            let (name, mut key) = (plain(&column.name), table.id_columns());
            // A category may describe the response, and then differs between models and repetitions.
            let mut owner = None;
            if column.role == Role::Group {
                key.extend(table.all(Role::Model).chain(table.all(Role::Repetition)));
                owner = table.with(Role::Model).is_none().then_some(file);
            }
            let values: &mut HashMap<_, _> = first.entry((name.clone(), owner)).or_default();
            let differs = |row: &'_ Vec<String>, before: &str| before != column.cell(row);
            let restarts = (table.rows.iter())
                .any(|row| differs(row, values.entry(cells(&key, row)).or_insert(column.cell(row))));
            if restarts && !found.contains(&name) {
                found.push(name);
            }
        }
    }
    found
}

impl Keys {
    /// `sources` are the columns of scores or predictions, which differ between repetitions.
    pub(super) fn of(
        table: &Table,
        tasks: &[String],
        sources: &[&Column],
        is_id_stated: bool,
    ) -> Result<Self, TableProblem> {
        let is_task =
            |column: &&Column| tasks.contains(&plain(&column.name)) && !table.ids.contains(&column.at);
        let tasks: Vec<&Column> = table.columns.iter().filter(is_task).collect();
        let id_columns = [tasks.clone(), table.id_columns()].concat();
        let mut keys = Self {
            ids: Vec::new(),
            tasks: table
                .rows
                .iter()
                .take_while(|_| !tasks.is_empty())
                .map(|row| comparable(&cells(&tasks, row).join("/")).to_lowercase())
                .collect(),
            models: models(table)?,
            used: id_columns.iter().map(|column| column.at).collect(),
            notes: Vec::new(),
        };
        if table.ids.is_empty() {
            keys.number_rows(table);
            return Ok(keys);
        }
        if !tasks.is_empty() {
            keys.notes.push(format!(
                "Ids repeat across tasks, so records are identified by `{}`.",
                names_of(&id_columns).join("` and `")
            ));
        }
        keys.read_ids(table);
        if !keys.repeats(table, &[]).is_empty() {
            keys.split_by_settings(table);
            keys.check_repeats(table, sources, is_id_stated)?;
        }
        Ok(keys)
    }

    /// The rows of each model and task.
    pub(super) fn groups(&self) -> BTreeMap<(&Model, &String), Vec<usize>> {
        let mut groups: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for row in 0..self.ids.len() {
            groups.entry(self.group(row)).or_default().push(row);
        }
        groups
    }

    /// The model and the task of a row.
    fn group(&self, row: usize) -> (&Model, &String) {
        static UNNAMED: Model = (String::new(), String::new());
        (
            self.models.get(row).unwrap_or(&UNNAMED),
            self.tasks.get(row).unwrap_or(&UNNAMED.0),
        )
    }

    fn number_rows(&mut self, table: &Table) {
        let mut counts: FxHashMap<&str, usize> = FxHashMap::default();
        for row in 0..table.rows.len() {
            let count = counts
                .entry(self.models.get(row).map_or("", |(model, _)| model))
                .or_default();
            *count += 1;
            self.ids.push(count.to_string());
        }
        self.notes.push(format!(
            "{} has no `id` column, so records are identified by row number{}. Use --id to name another column.",
            table.path.display(),
            if counts.len() > 1 { " within each model" } else { "" }
        ));
    }

    fn read_ids(&mut self, table: &Table) {
        let (own, mut missing) = (table.id_columns(), 0);
        self.ids.reserve_exact(table.rows.len());
        for (at, row) in table.rows.iter().enumerate() {
            if own.iter().all(|column| column.cell(row).is_empty()) {
                missing += 1;
                self.ids.push(format!("row {}", at + 1));
            } else if let [only] = own.as_slice() {
                self.ids.push(only.cell(row).to_owned());
            } else {
                self.ids.push(cells(&own, row).join("/"));
            }
        }
        if missing > 0 {
            self.notes.push(format!(
                "{missing} rows of {} have no id and are identified by row number.",
                table.path.display()
            ));
        }
    }

    /// Each row that has the id, the model and the cells in `also` of an earlier row, after that earlier row.
    fn repeats(&self, table: &Table, also: &[&Column]) -> Vec<[usize; 2]> {
        if self.ids.is_sorted_by(|one, next| is_rising(one, next)) {
            return Vec::new();
        }
        let mut first = FxHashMap::with_capacity_and_hasher(self.ids.len(), FxBuildHasher);
        let rows = self.ids.iter().zip(&table.rows).enumerate();
        let pairs = rows.map(|(at, (id, row))| {
            [
                *first.entry((id, self.group(at), cells(also, row))).or_insert(at),
                at,
            ]
        });
        pairs.filter(|[first, at]| first != at).collect()
    }

    /// One model at two temperatures is two models.
    fn split_by_settings(&mut self, table: &Table) {
        let repeats = self.repeats(table, &[]);
        let varies = |column: &&Column| differing(table, column, &repeats).is_some();
        let settings: Vec<&Column> = table.all(Role::Setting).filter(varies).collect();
        self.models.resize(table.rows.len(), Model::default());
        for ((_, variant), row) in self.models.iter_mut().zip(&table.rows) {
            let describe = |column: &&Column| match column.cells.texts {
                0 => format!("{} {}", column.name, column.cell(row)),
                _ => column.cell(row).to_owned(),
            };
            *variant = settings.iter().map(describe).collect::<Vec<_>>().join(", ");
        }
        self.used.extend(settings.iter().map(|column| column.at));
    }

    /// Rows with one id and model are repetitions, unless another column suggests different records.
    fn check_repeats(
        &mut self,
        table: &Table,
        sources: &[&Column],
        is_id_stated: bool,
    ) -> Result<(), TableProblem> {
        let repeats = self.repeats(table, &[]);
        if repeats.is_empty() {
            return Ok(());
        }
        let id_column = names_of(&table.id_columns()).join(",");
        let id = |row: usize| self.ids.get(row).cloned().unwrap_or_default();
        for column in table
            .with(Role::Text)
            .into_iter()
            .chain(table.targets().first().copied())
        {
            if let Some(row) = differing(table, column, &repeats) {
                let (id, column) = (id(row), column.name.clone());
                return Err(TableProblem::ReusedId {
                    id,
                    id_column,
                    column,
                });
            }
        }
        let counters: Vec<&Column> = table.all(Role::Repetition).collect();
        let unexplained = self.repeats(table, &counters);
        let candidates = table.columns.iter().filter(|column| {
            matches!(
                column.role,
                Role::Other | Role::Attribute | Role::Id | Role::OtherId
            ) && !sources.contains(column)
        });
        for column in candidates.filter(|_| !is_id_stated) {
            // A column that differs in every pair and has few values groups the rows; a response does neither.
            let always = unexplained
                .iter()
                .all(|pair| differing(table, column, &[*pair]).is_some());
            if let (true, Some([_, row])) = (always, unexplained.first())
                && distinct(table, &[column]) * 2 <= table.rows.len()
            {
                let (id, column) = (id(*row), column.name.clone());
                return Err(TableProblem::RecordsOrRepetitions {
                    id,
                    id_column,
                    column,
                });
            }
        }
        self.notes.push(format!(
            "{} rows of {} repeat the id of an earlier row. They are averaged as repetitions of one record.",
            repeats.len(),
            table.path.display()
        ));
        Ok(())
    }
}

/// The first row whose cell differs from that of the row it repeats; empty cells differ from nothing.
fn differing(table: &Table, column: &Column, repeats: &[[usize; 2]]) -> Option<usize> {
    let cell = |row: usize| {
        table
            .rows
            .get(row)
            .map(|row| column.cell(row))
            .unwrap_or_default()
    };
    let differs = |[one, other]: [&str; 2]| one != other && !one.is_empty() && !other.is_empty();
    let [_, row] = repeats.iter().find(|pair| differs(pair.map(cell)))?;
    Some(*row)
}

fn models(table: &Table) -> Result<Vec<Model>, TableProblem> {
    let Some(column) = table.with(Role::Model) else {
        return Ok(Vec::new());
    };
    let model = |(at, row): (usize, &Vec<String>)| match column.cell(row) {
        "" => Err(table.invalid_cell(column, at, "the name of a model")),
        name => Ok((normalized(name).into_owned(), String::new())),
    };
    table.rows.iter().enumerate().map(model).collect()
}
