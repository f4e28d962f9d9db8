//! Which of the names in the options may be paths.

use crate::json_path::{JsonPath, may_be_path};
use crate::options::ReadOptions;
use crate::predicate::Predicate;
use crate::roles::position;

/// What the rows of a table are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RowKind {
    /// Records of a dataset. Those of a batch get the ids `ID#0`, `ID#1`, …
    #[default]
    Records,
    /// Labels for requests. The rows of a batch keep the id of their request.
    Labels,
    /// A prediction log. As for labels, and requests without a prediction are skipped.
    Predictions,
}

/// What a caller that interprets the columns itself says about paths.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PathOptions {
    /// The names that it will look up, beside those in the other options.
    pub columns: Vec<String>,
    /// Paths that become columns if the table is read by paths anyway. They never change the rows: where one does not fit, its value is
    /// missing.
    pub optional: Vec<String>,
    /// The same, but only if the first request has them, so they must not decide how a row is read. One that starts with a dot is tried
    /// in every column.
    pub probed: Vec<String>,
    pub rows: RowKind,
    /// Whether the table is opened to follow paths, so that its nested values are needed as they are written.
    pub(crate) reads_nested: bool,
}

impl PathOptions {
    /// The options of a caller that will look up these columns or paths.
    #[must_use]
    pub fn new(rows: RowKind, columns: Vec<String>) -> Self {
        Self {
            columns,
            rows,
            ..Self::default()
        }
    }
}

/// Whether any name has the form of a path.
pub(crate) fn has_paths(options: &ReadOptions) -> bool {
    !wanted(options, &[]).is_empty()
}

/// A header, followed by the paths that start in its columns.
pub(crate) fn with_paths(header: &[String], options: &ReadOptions) -> Vec<String> {
    let wanted = wanted(options, header).into_iter().map(|(name, _)| name);
    let paths = wanted.filter(|name| JsonPath::parse(name, header).is_some());
    header.iter().cloned().chain(paths).collect()
}

/// The columns that the options name, or that an earlier version of the dataset had in these roles, before renaming.
pub(super) fn named(options: &ReadOptions) -> Vec<&str> {
    let stated = [&options.id, &options.person, &options.text, &options.text_pair];
    let layout = options.layout.as_ref();
    let id = layout.and_then(|layout| layout.id.as_ref().filter(|_| options.id.is_none()));
    let label = options.label.as_deref().or(options.label_column());
    let names = (stated.into_iter().flatten().chain(id))
        .chain(&options.attributes)
        .chain(layout.into_iter().flat_map(|layout| &layout.attributes))
        .chain(&options.paths.columns)
        .map(String::as_str)
        .chain(
            label
                .into_iter()
                .flat_map(|label| label.split(','))
                .map(str::trim),
        )
        .map(|name| options.mapping.original(name));
    names
        .chain(options.mapping.columns.keys().map(String::as_str))
        .collect()
}

/// The names in the form of a path that are not among the `columns`, each with whether only a slice condition has it.
pub(super) fn wanted(options: &ReadOptions, columns: &[String]) -> Vec<(String, bool)> {
    let conditions = options
        .slices
        .iter()
        .filter_map(|rule| Predicate::parse(&rule.condition).ok());
    let conditions = Vec::from_iter(conditions);
    let in_conditions = conditions
        .iter()
        .flat_map(Predicate::names)
        .map(|name| (name, true));
    let mut wanted: Vec<(String, bool)> = Vec::new();
    for (name, is_condition) in named(options)
        .into_iter()
        .map(|name| (name, false))
        .chain(in_conditions)
    {
        let is_column = |name: &str| position(columns, name).is_some();
        let is_known = || {
            name.starts_with("attr.")
                || is_column(name)
                || is_column(&format!("attr.{name}"))
                || wanted.iter().any(|(known, _)| known == name)
        };
        if may_be_path(name) && !is_known() {
            wanted.push((name.to_owned(), is_condition));
        }
    }
    wanted
}

/// The options with which a reader supplies the columns in which the `wanted` paths start.
pub(super) fn nested_options(options: &ReadOptions, wanted: &[(String, bool)]) -> ReadOptions {
    let mut options = options.clone();
    options.paths.reads_nested = true;
    // Under a data contract, only the keys that the options name are read from JSON.
    let roots = wanted
        .iter()
        .filter_map(|(name, _)| name.split(['.', '[']).next());
    options.attributes.extend(roots.map(str::to_owned));
    options
}
