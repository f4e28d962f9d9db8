//! What the positions and category codes in a table model's tensors have meant to the clients of this server.
//!
//! A client that sends tensors cannot know that a new version counts its categories differently. So a position and a code keep the
//! meaning with which they were first served, and a request that would now mean something else is refused.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_tensors::Tensor;

use crate::{Failure, Servable, TableColumn};

/// Categories that a message lists.
const LISTED_MAX: usize = 5;

/// An input, its shape and a position in it. A request of another shape is refused anyway.
type Place = (String, Vec<i64>, usize);

/// The first meanings.
#[derive(Debug, Default)]
pub(super) struct Meanings(BTreeMap<Place, TableColumn>);

/// A position of an input that means something else than it first did.
#[derive(Debug)]
pub(super) struct Change {
    /// The column that it has now.
    column: TableColumn,
    /// The column that it first had, if that is another.
    moved: Option<String>,
    /// The codes that first meant another category.
    codes: BTreeMap<usize, String>,
}

fn columns(servable: &Servable) -> Vec<(Place, TableColumn)> {
    let Some(table) = servable.table() else {
        return Vec::new();
    };
    let keyed = |column: &TableColumn| {
        let (input, at) = column.place.clone();
        let spec = servable.inputs.iter().find(|spec| spec.name == input)?;
        Some(((input, spec.shape.clone(), at), column.clone()))
    };
    table.columns().iter().filter_map(keyed).collect()
}

impl Meanings {
    /// Adds the positions and codes that are served for the first time.
    pub(super) fn learn(&mut self, servable: &Servable) {
        for (key, column) in columns(servable) {
            let first = self.0.entry(key).or_insert_with(|| column.clone());
            let known = first.categories.len();
            first.categories.extend(column.categories.into_iter().skip(known));
        }
    }

    /// Where this version differs.
    pub(super) fn changes(&self, servable: &Servable) -> Vec<Change> {
        let now = columns(servable);
        let table = servable.table();
        let change = |(key, column): &(_, TableColumn)| {
            let first = self.0.get(key)?;
            let is_moved = !table.as_ref()?.is_same(&first.name, &column.name);
            let coded = first.categories.iter().enumerate().filter(|_| first.is_coded);
            let differs =
                |(code, category): &(usize, &String)| column.categories.get(*code) != Some(*category);
            let codes = BTreeMap::from_iter(coded.filter(differs).map(|(code, name)| (code, name.clone())));
            (is_moved || !codes.is_empty()).then(|| Change {
                column: column.clone(),
                moved: is_moved.then(|| first.name.clone()),
                codes,
            })
        };
        now.iter().filter_map(change).collect()
    }
}

impl Change {
    /// For the owner of the server.
    pub(super) fn describe(&self) -> String {
        let (name, (input, at)) = (&self.column.name, &self.column.place);
        let code = |(code, before): (&usize, &String)| match self.column.categories.get(*code) {
            Some(now) => format!("{code} meant '{before}' and now means '{now}'"),
            None => format!("{code} meant '{before}' and now means nothing"),
        };
        let what = match &self.moved {
            Some(before) => {
                format!("position {at} of input '{input}' had the column '{before}' and now has '{name}'")
            }
            None => format!(
                "the category codes of '{name}' changed: {}",
                listed(self.codes.iter().map(code))
            ),
        };
        format!(
            "{what}. Tensors that rely on this are refused unless the request names the version; named columns keep working"
        )
    }

    /// Refuses inputs whose meaning it changes.
    pub(super) fn check(&self, servable: &Servable, inputs: &[Tensor]) -> Result<(), Failure> {
        let (name, (input, at)) = (&self.column.name, &self.column.place);
        let Some(tensor) = inputs.iter().find(|tensor| tensor.name == *input) else {
            return Ok(());
        };
        let spec = servable.inputs.iter().find(|spec| spec.name == *input);
        if spec.is_none_or(|spec| crate::request::check(spec, tensor).is_err()) {
            return Ok(());
        }
        let table = servable.table();
        let all = table.iter().flat_map(|table| table.columns());
        let width = all
            .filter(|column| column.place.0 == *input)
            .map(|column| column.place.1 + 1)
            .max();
        let what = match &self.moved {
            Some(_) => format!("the columns of input '{input}' have changed"),
            None => {
                let mut values = tensor.numbers().into_iter().skip(*at).step_by(width.unwrap_or(1));
                #[expect(
                    clippy::cast_possible_truncation,
                    clippy::cast_sign_loss,
                    reason = "not negative, and saturates"
                )]
                let is_changed = |value: f64| value >= 0.0 && self.codes.contains_key(&(value as usize));
                match values.position(is_changed) {
                    Some(row) => format!(
                        "row {}, column '{name}': this code now means another category",
                        row + 1
                    ),
                    None => return Ok(()),
                }
            }
        };
        Err(Failure::invalid(format_args!(
            "{what}, because {} was loaded; send each column by name with categories as strings, or use /v2/models/{}/versions/{}/infer",
            servable.title(),
            servable.name,
            servable.version
        )))
    }
}

/// The categories that one version has gained or lost against another.
pub(super) fn compare(before: &Servable, now: &Servable) -> Vec<String> {
    let known = BTreeMap::from_iter(
        columns(before)
            .into_iter()
            .map(|(_, column)| (column.name, column.categories)),
    );
    let mut sentences = Vec::new();
    for (_, column) in columns(now) {
        let Some(known) = known.get(&column.name) else {
            continue;
        };
        let [known, own] = [known, &column.categories].map(BTreeSet::from_iter);
        for (verb, one, other) in [("gained", &own, &known), ("lost", &known, &own)] {
            let names = listed(one.difference(other).map(|name| format!("'{name}'")));
            if !names.is_empty() {
                sentences.push(format!("column '{}' {verb} categories: {names}", column.name));
            }
        }
    }
    sentences
}

fn listed(mut items: impl Iterator<Item = String>) -> String {
    let first = Vec::from_iter(items.by_ref().take(LISTED_MAX)).join(", ");
    match items.count() {
        0 => first,
        more => format!("{first}, and {more} more"),
    }
}
