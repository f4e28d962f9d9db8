//! Which column of a table has the labels, where the names do not settle it: none is named so, or two are.

use std::collections::BTreeSet;
use std::path::Path;

use crate::error::DataError;
use crate::format::{self, Purpose};
use crate::header::{self, SAMPLE_ROWS};
use crate::options::ReadOptions;
use crate::roles::{LABEL, alike, has_part, position};
use crate::source::TargetKind;
use crate::table::Cell;
use crate::value::{Shape, shape, without_zeros};

/// Rows in which two candidates for the label are compared.
const COMPARED_ROWS: usize = 100_000;

/// The columns with at most `most` different values, and these, as labels are read; `taken` and ids are left out.
///
/// # Errors
/// [`DataError`] when the table cannot be read.
pub fn columns_of_labels(
    path: &Path,
    options: &ReadOptions,
    most: usize,
    taken: &[String],
) -> Result<Vec<(String, Vec<String>)>, DataError> {
    let mut table = format::table(path, options, Purpose::Inspection)?;
    let names = table.names().to_vec();
    let id = options.id.as_ref().and_then(|id| position(&names, id));
    let taken: BTreeSet<&String> = taken.iter().collect();
    let is_free = |at: usize, name: &String| Some(at) != id && !has_part(name) && !taken.contains(name);
    let named = names.iter().enumerate().filter(|(at, name)| is_free(*at, name));
    let mut columns: Vec<(usize, &String, BTreeSet<String>)> =
        named.map(|(at, name)| (at, name, BTreeSet::new())).collect();
    while !columns.is_empty()
        && let Some(row) = table.advance()
    {
        match row {
            Ok(_) => columns.retain_mut(|(at, _, values)| {
                let cell = table.cell(*at);
                let text = label(cell);
                if !values.contains(&text) && (!cell.is_missing() || options.classes.contains(&text)) {
                    values.insert(text);
                }
                values.len() <= most
            }),
            Err(error) if error.is_of_row() => {}
            Err(error) => return Err(error),
        }
    }
    let found = columns.into_iter().filter(|(.., values)| !values.is_empty());
    Ok(found
        .map(|(_, name, values)| (name.clone(), values.into_iter().collect()))
        .collect())
}

/// A cell as a label: `1.0` is `1`.
fn label(cell: Cell<'_>) -> String {
    let mut text = cell.text();
    text.truncate(without_zeros(&text).unwrap_or(text.len()));
    text
}

/// The error for a table without a header, in place of the `error` about a column that is missing for that reason.
pub(crate) fn headerless(path: &Path, options: &ReadOptions, error: DataError) -> DataError {
    if !matches!(
        error,
        DataError::Missing {
            name: "label" | "record_id",
            ..
        }
    ) {
        return error;
    }
    let table = format::table(path, options, Purpose::Dataset).ok();
    let Some(mut table) = table.filter(|table| table.has_header_row()) else {
        return error;
    };
    let mut rows = Vec::new();
    while rows.len() < SAMPLE_ROWS && matches!(table.advance(), Some(Ok(_))) {
        let columns = 0..table.names().len().min(SAMPLE_ROWS);
        rows.push(columns.map(|at| table.cell(at).text()).collect());
    }
    header::check_present(path, table.names(), &rows)
        .err()
        .unwrap_or(error)
}

/// Refuses a table in which a second column is as plausible a label as the one that was `found` by its name alone: it has a
/// label's name too, draws on the same values, and differs in some row.
pub(crate) fn check_unambiguous(path: &Path, found: &ReadOptions) -> Result<(), DataError> {
    let Some((layout, first)) = found
        .layout
        .as_ref()
        .and_then(|layout| Some((layout, layout.label.as_ref()?)))
    else {
        return Ok(());
    };
    let is_coordinate = |name: &str| alike(name, "y") && layout.kinds.keys().any(|other| alike(other, "x"));
    let is_rival = |name: &&String| {
        let is_input =
            found.features.contains(name) || layout.attributes.contains(name) || is_coordinate(name);
        !is_input && LABEL.iter().any(|usual| alike(name, usual))
    };
    for second in layout.kinds.keys().filter(is_rival) {
        let mut table = format::table(path, found, Purpose::Dataset)?;
        let [Some(one), Some(other)] = [first, second].map(|name| position(table.names(), name)) else {
            continue;
        };
        let (mut ones, mut others, mut differs) = (BTreeSet::new(), BTreeSet::new(), None);
        for _ in 0..COMPARED_ROWS {
            let Some(Ok(location)) = table.advance() else {
                break;
            };
            let (one, other) = (table.cell(one), table.cell(other));
            if !one.is_missing() && !other.is_missing() {
                let (one, other) = (label(one), label(other));
                differs = differs.or((one != other).then_some(location));
                ones.insert(one);
                others.insert(other);
            }
        }
        let are_alike = match found.target {
            TargetKind::Value => {
                !alike(second, "class") && others.iter().all(|value| shape(value) != Shape::None)
            }
            _ => others.is_subset(&ones) || ones.is_subset(&others) && others.len() <= 2 * ones.len(),
        };
        if let Some(location) = differs.filter(|_| are_alike && others.len() > 1) {
            return Err(DataError::AmbiguousLabel {
                path: path.to_owned(),
                first: first.as_str().into(),
                second: second.as_str().into(),
                location,
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(text: &str, options: &ReadOptions) -> Result<String, DataError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data.csv");
        std::fs::write(&path, text).unwrap();
        crate::open_with(&path, options).map(|file| file.label().unwrap().to_owned())
    }

    #[test]
    fn two_plausible_label_columns_are_both_named() {
        let (text, options) = (
            "id,label,Target,a\n1,cat,cat,1\n2,dog,cat,2\n3,dog,dog,3\n",
            ReadOptions::default(),
        );
        let error = opened(text, &options).unwrap_err().to_string();
        assert!(
            error.contains("line 3; select one with --label label or --label Target"),
            "{error}"
        );
        let stated = ReadOptions {
            label: Some("target".into()),
            ..ReadOptions::default()
        };
        assert_eq!(opened(text, &stated).unwrap(), "Target");
        let values = ReadOptions {
            target: TargetKind::Value,
            ..ReadOptions::default()
        };
        let error = opened("id,class,y,a\n1,1,0.5,1\n2,2,7.5,2\n", &values).unwrap_err();
        assert!(matches!(error, DataError::AmbiguousLabel { .. }), "{error}");
    }

    #[test]
    fn an_explicit_name_is_the_label_only_where_no_usual_name_is() {
        let label = |names: &str, target| {
            let options = ReadOptions {
                target,
                ..ReadOptions::default()
            };
            opened(&format!("id,{names},a\n1,0,5,1\n2,1,7,2\n"), &options)
        };
        for (names, target, expected) in [
            ("y_true,b", TargetKind::Class, "y_true"),
            ("answer,Ground Truth", TargetKind::Value, "Ground Truth"),
            ("y_true,y", TargetKind::Class, "y"),
            ("answer,label", TargetKind::Text, "label"),
            ("ground_truth,reference", TargetKind::Text, "reference"),
            ("y_true,output", TargetKind::Text, "output"),
        ] {
            assert_eq!(label(names, target).unwrap(), expected);
        }
        for (names, expected) in [
            ("y_true,true_label", "candidates: true_label, y_true"),
            ("gold,reference", "column 'label' not found"),
        ] {
            let error = label(names, TargetKind::Class).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn an_evaluation_looks_for_the_classes_before_an_explicit_name() {
        for person in [None, Some("user".to_owned())] {
            let options = ReadOptions {
                by_row: true,
                ignores_copies: true,
                person,
                ..ReadOptions::default()
            };
            let error = opened("id,user,y_true,outcome,a\n1,u,3,no,4\n2,v,5,yes,2\n", &options).unwrap_err();
            assert!(
                matches!(error, DataError::Missing { name: "label", .. }),
                "{error}"
            );
        }
    }

    #[test]
    fn copies_coordinates_and_other_categories_are_not_rivals() {
        for text in [
            "id,label,target,a\n1,0,0,1\n2,1,1.0,2\n",
            "id,label,x,y\n1,0,0,1\n2,1,1,0\n",
            "id,label,class,a\n1,0,First,1\n2,1,Third,2\n",
            "id,label,target,a\n1,cat,0,1\n2,dog,1,2\n",
        ] {
            assert_eq!(opened(text, &ReadOptions::default()).unwrap(), "label", "{text}");
        }
    }

    #[test]
    fn a_missing_header_is_not_reported_as_a_missing_column() {
        let text = "5.1,3.5,0\n4.9,3.0,1\n6.0,3.2,0\n7.0,3.6,1\n";
        for by_row in [false, true] {
            let error = opened(
                text,
                &ReadOptions {
                    by_row,
                    ..ReadOptions::default()
                },
            )
            .unwrap_err();
            assert!(matches!(error, DataError::NoHeader { .. }), "{error}");
        }
    }
}
