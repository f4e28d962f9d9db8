//! How the rows of a table become scores in a private task. It is decided from the header, the flags and the task: the
//! constructor gets no rows.

use std::path::Path;

use crate::error::{ScoresError, list};
use crate::metric::Wanted;
use crate::predictions::ABSOLUTE_ERROR;
use crate::run::{Found, View};
use crate::table::cell::{comparable, stated};
use crate::table::columns::{Column, names_of};
use crate::table::names::{Role, is_bare_prediction, is_generic, plain};
use crate::table::{Table, TableProblem, scored};
use crate::{Comparison, Options};

/// The flags and the task.
pub(super) struct Context<'o> {
    pub(super) options: &'o Options,
    pub(super) wanted: Wanted<'o>,
    pub(super) models: &'o [String],
    pub(super) is_only_file: bool,
}

/// The meaning of a table's columns.
pub(super) struct Plan<'o> {
    context: &'o Context<'o>,
    /// The table without its rows.
    header: Table,
    /// The columns of scores, or of predictions.
    pub(super) columns: Vec<Column>,
    /// The ground truth, if they are predictions.
    target: Option<(Column, Comparison)>,
    pub(super) notes: Vec<String>,
}

impl Context<'_> {
    pub(super) fn is_header(&self, path: &Path, names: &[String]) -> bool {
        self.header(path, names).is_ok()
    }

    /// The columns with their roles, if they are an id and at least one more.
    fn header(&self, path: &Path, names: &[String]) -> Result<Table, ScoresError> {
        let mut header = Table::named(path, names, Vec::new(), self.wanted.metric);
        if header.with(Role::Model).is_none() {
            for column in header
                .columns
                .iter_mut()
                .filter(|column| self.model(&column.name).is_some())
            {
                (column.role, column.metric) = (Role::Other, None);
            }
        }
        // A row number is not an id: it changes when another record is added.
        let mut reading = self.options.reading.clone();
        let named = |name: &str| header.all(Role::Id).find(|column| plain(&column.name) == name);
        let usual = named("recordid")
            .or(named("id"))
            .or(header.with(Role::Id))
            .or(header.with(Role::OtherId));
        reading.id = reading.id.or(usual.map(|column| column.name.clone()));
        if reading.id.is_none() {
            let fix = "add a column `id` with the dataset's record ids, or name it with --id";
            return Err(ScoresError::NoIds {
                path: path.to_owned(),
                fix,
            });
        }
        header
            .assign_roles(&reading)
            .map_err(|problem| header.error(problem))?;
        match names.iter().filter(|name| !name.is_empty()).count() {
            0 | 1 => Err(no_scores(&header)),
            _ => Ok(header),
        }
    }

    /// The challenge's model of this name, or else the only one whose name differs in case and punctuation alone.
    fn model(&self, name: &str) -> Option<&String> {
        self.models.iter().find(|model| *model == name).or_else(|| {
            let name = plain(name);
            let mut alike = self
                .models
                .iter()
                .filter(|model| !name.is_empty() && plain(model) == name);
            alike.next().filter(|_| alike.next().is_none())
        })
    }

    /// The challenge's model in a name such as `gpt2` or `gpt2_f1`.
    fn model_of(&self, column: &Column) -> Option<&String> {
        let without_metric = || {
            let (name, metric) = (plain(&column.name), plain(&column.metric.as_ref()?.name));
            self.model(name.strip_suffix(&metric).or(name.strip_prefix(&metric))?)
        };
        self.model(&column.name).or_else(without_metric)
    }

    /// The column that `--metric` names.
    fn selected<'t>(&self, header: &'t Table) -> Option<&'t Column> {
        let metric = plain(self.wanted.metric?);
        header.columns.iter().find(|column| plain(&column.name) == metric)
    }

    /// The columns that are named after the challenge's models.
    fn model_columns<'t>(&self, header: &'t Table) -> Vec<&'t Column> {
        let is_wide = header.with(Role::Model).is_none();
        header
            .all(Role::Other)
            .filter(|column| is_wide && self.model(&column.name).is_some())
            .collect()
    }

    /// The ground truth and the columns that predict it; `None` if the table holds scores.
    fn predictions<'t>(
        &self,
        header: &'t Table,
    ) -> Result<Option<(&'t Column, Vec<&'t Column>)>, TableProblem> {
        let is_target = |column: &&Column| header.label.is_none_or(|at| at == column.at);
        let targets: Vec<&Column> = header.all(Role::Target).filter(is_target).collect();
        let has_scores = header
            .with(Role::Metric)
            .or(header.with(Role::MetricName))
            .or(self.selected(header))
            .is_some();
        let Some(&target) = targets.first().filter(|_| header.label.is_some() || !has_scores) else {
            return Ok(None);
        };
        let mut columns = self.model_columns(header);
        if columns.is_empty() {
            columns.extend(header.all(Role::Prediction));
            // Of `response` and `prediction`, only the second is compared.
            let is_explicit = |column: &&Column| plain(&column.name).contains("pred");
            if columns.iter().any(is_explicit) {
                columns.retain(is_explicit);
            }
        }
        if columns.is_empty() {
            columns.extend(header.all(Role::Other));
        }
        let is_stated = header.label.is_some() || self.wanted.metric == Some(ABSOLUTE_ERROR);
        if !is_stated && columns.iter().any(|column| column.role == Role::Other) {
            return match self.wanted.metric {
                Some(_) => Ok(None),
                None => Err(TableProblem::PredictionsOrScores {
                    columns: names_of(&columns),
                    target: target.name.clone(),
                    metric: "score".to_owned(),
                }),
            };
        }
        match targets.len() {
            1 => Ok(Some((target, columns))),
            _ => Err(TableProblem::SeveralTargets(names_of(&targets))),
        }
    }

    fn comparison(&self, path: &Path) -> Result<Comparison, ScoresError> {
        let comparison = match self.wanted.metric {
            Some(ABSOLUTE_ERROR) => Some(Comparison::AbsoluteError),
            Some(metric) => is_generic(metric).then_some(Comparison::Equality),
            None => self.options.comparison,
        };
        let fix = "pass `--metric accuracy` or `--metric absolute_error`, or add a column `score`";
        comparison
            .ok_or_else(|| ScoresError::ambiguous(path, "its predictions could be classes or numbers", fix))
    }

    /// The columns of scores.
    fn scores<'t>(&self, header: &'t Table, notes: &mut Vec<String>) -> Result<Vec<&'t Column>, ScoresError> {
        if let Some(column) = self.selected(header) {
            return Ok(vec![column]);
        }
        let (is_long, has_metric_rows) = (
            header.with(Role::Model).is_some(),
            header.with(Role::MetricName).is_some(),
        );
        let mut others: Vec<&Column> = header.all(Role::Other).collect();
        let mut metrics: Vec<&Column> = header.all(Role::Metric).collect();
        metrics.extend(others.extract_if(.., |column| has_metric_rows && plain(&column.name) == "value"));
        match (
            self.model_columns(header).as_slice(),
            metrics.iter().find(|column| column.is_bare_metric()),
        ) {
            ([model], Some(metric)) => {
                return Err(header.error(TableProblem::SeveralMetrics(names_of(&[*model, *metric]))));
            }
            ([_, ..], _) => metrics.retain(|column| self.model_of(column).is_some()),
            _ if !metrics.is_empty() => others.clear(),
            _ if is_long => metrics = std::mem::take(&mut others),
            _ => {}
        }
        let metric = |column: &'t Column| {
            if is_long {
                &*column.name
            } else {
                column.metric_name()
            }
        };
        let first = metrics.first().map(|column| metric(column));
        // `--metric` may only say what a column such as `score` holds.
        if !metrics
            .iter()
            .all(|column| is_generic(metric(column)) && Some(metric(column)) == first)
        {
            let wanted = Wanted {
                metric: self.wanted.metric.filter(|_| !has_metric_rows),
                ..self.wanted
            };
            let (chosen, note) = scored::choose(header, metrics.iter().map(|column| metric(column)), wanted)?;
            metrics.retain(|column| plain(metric(column)) == plain(&chosen));
            notes.extend(note);
        }
        Ok([others, metrics].concat())
    }
}

impl<'o> Plan<'o> {
    pub(super) fn new(path: &Path, names: &[String], context: &'o Context<'o>) -> Result<Self, ScoresError> {
        let (header, mut notes) = (context.header(path, names)?, Vec::new());
        let (target, columns) = match context
            .predictions(&header)
            .map_err(|problem| header.error(problem))?
        {
            Some((target, columns)) if !columns.is_empty() => {
                let comparison = context.comparison(path)?;
                let metric = match comparison {
                    Comparison::Equality => "accuracy",
                    Comparison::AbsoluteError => "absolute error",
                };
                notes.push(format!(
                    "The predictions in {} are scored against `{}` by {metric}.",
                    list(&names_of(&columns)),
                    target.name
                ));
                (Some((target.clone(), comparison)), columns)
            }
            _ => (None, context.scores(&header, &mut notes)?),
        };
        if columns.is_empty() {
            return Err(no_scores(&header));
        }
        let ignored: Vec<&Column> = header
            .all(Role::Other)
            .filter(|column| !columns.contains(column))
            .collect();
        if !ignored.is_empty() {
            notes.push(format!(
                "These columns of {} are ignored: {}.",
                path.display(),
                list(&names_of(&ignored))
            ));
        }
        let columns = columns.into_iter().cloned().collect();
        Ok(Self {
            context,
            header,
            columns,
            target,
            notes,
        })
    }

    /// Empty if the row has none.
    pub(super) fn id(&self, row: &[String]) -> String {
        let parts: Vec<&str> = self
            .header
            .id_columns()
            .iter()
            .map(|column| column.cell(row))
            .collect();
        if parts.iter().all(|part| part.is_empty()) {
            String::new()
        } else {
            parts.join("/")
        }
    }

    /// Empty unless a column names the metric of each row.
    pub(super) fn metric<'r>(&self, row: &'r [String]) -> &'r str {
        self.header
            .with(Role::MetricName)
            .map_or("", |column| column.cell(row))
    }

    /// The plain name of the metric that counts among the rows of one record, and a note if there was a choice.
    pub(super) fn choose_metric(&self, rows: &[&[String]]) -> Result<(String, Option<String>), ScoresError> {
        if self.header.with(Role::MetricName).is_none() {
            return Ok((String::new(), None));
        }
        let wanted = self.context.wanted;
        if let Some(metric) = wanted
            .metric
            .filter(|_| self.context.selected(&self.header).is_none())
        {
            return Ok((plain(metric), None));
        }
        let metrics = rows.iter().map(|row| self.metric(row));
        let (metric, note) = scored::choose(
            &self.header,
            metrics,
            Wanted {
                metric: None,
                ..wanted
            },
        )?;
        Ok((plain(&metric), note))
    }

    /// The name of the model whose score is in this cell.
    pub(super) fn model(&self, column: &Column, row: &[String]) -> Result<String, ScoresError> {
        let (context, header) = (self.context, &self.header);
        if let Some(name) = header.with(Role::Model).map(|model| model.cell(row)) {
            if name.is_empty() {
                let problem = format!("a row of record `{}` names no model", self.id(row));
                return Err(ScoresError::ambiguous(
                    &header.path,
                    problem,
                    "fill in the model in every row",
                ));
            }
            return Ok(context.model(name).map_or(name, String::as_str).to_owned());
        }
        // A column such as `system` or `provider` may name it.
        let setting = || {
            header
                .all(Role::Setting)
                .find_map(|setting| context.model(setting.cell(row)))
        };
        let name = &column.name;
        let is_bare = || {
            column.is_bare_metric() || is_generic(name) || is_bare_prediction(name) || plain(name) == "value"
        };
        Ok(match context.model_of(column).or_else(setting) {
            Some(model) => model.clone(),
            None if !is_bare() => name.clone(),
            None if context.is_only_file => String::new(),
            None => header
                .path
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned(),
        })
    }

    pub(super) fn score(&self, id: &str, column: &Column, row: &[String]) -> Found {
        let slice = self
            .header
            .all(Role::Group)
            .find(|column| plain(&column.name) == "slice");
        let slice = slice
            .map(|column| column.cell(row))
            .filter(|slice| !slice.is_empty());
        Found {
            id: id.into(),
            view: slice.map(|slice| {
                Box::new(View {
                    slice: Some(slice.into()),
                    occurrence: 0,
                })
            }),
            stated: match &self.target {
                Some((target, comparison)) => compared(*comparison, column.cell(row), target.cell(row)),
                None => stated(column.cell(row)),
            },
            ..Found::default()
        }
    }

    /// The names of the id column and of one that shows two rows of a record not to be repetitions, unless `--id` says they are.
    pub(super) fn difference(&self, one: &[String], other: &[String]) -> Option<(String, String)> {
        let differs = |column: &&Column| {
            matches!(
                column.role,
                Role::Setting | Role::Task | Role::Text | Role::Target
            ) && column.cell(one) != column.cell(other)
        };
        let column = self
            .header
            .columns
            .iter()
            .find(differs)
            .filter(|_| self.context.wanted.id.is_none())?;
        Some((names_of(&self.header.id_columns()).join(","), column.name.clone()))
    }
}

fn no_scores(header: &Table) -> ScoresError {
    let reason = format!(
        ": expected a column `score`, or a column of numbers for each model; found {}. Use --metric to name the column of scores",
        list(&header.names())
    );
    ScoresError::NoScores {
        path: header.path.clone(),
        reason,
    }
}

fn compared(comparison: Comparison, prediction: &str, truth: &str) -> Option<f64> {
    if comparison == Comparison::AbsoluteError {
        return Some((stated(prediction)? - stated(truth)?).abs());
    }
    let spelling = |cell: &str| comparable(cell).to_lowercase();
    let is_same_number = || stated(truth).is_some() && stated(prediction) == stated(truth);
    let is_correct = spelling(prediction) == spelling(truth) || is_same_number();
    (!truth.is_empty() && !prediction.is_empty()).then(|| f64::from(u8::from(is_correct)))
}
