//! `evaluate --site`: finds the site column, and reads each record's site.

use std::borrow::Cow;
use std::path::Path;

use fieldmark_node_data::{Batch, DatasetFile, GAPS, ReadOptions, Source, alike, column_names, is_sql_null};
use fieldmark_prediction::Signature;
use fieldmark_results::CommandError;

use crate::host::invalid;

/// Columns that an error lists.
const LISTED_MAX: usize = 20;

/// The column of a dataset that names each record's site. The weight column is found and read in the same way.
#[derive(Debug, Clone)]
pub struct SiteColumn {
    name: String,
    place: Place,
    /// The strings that stand for a missing value in its dataset.
    missing: Vec<&'static str>,
}

/// Where a record has its site.
#[derive(Debug, Clone, Copy)]
enum Place {
    /// At this index of its attributes.
    Attribute(usize),
    Group,
    /// At this index of its numbers.
    Feature(usize),
}

impl SiteColumn {
    /// Keeps a file's site column out of the features, so that only a model that names it gets it.
    pub(crate) fn reserve(name: &str, path: &Path, reading: &mut ReadOptions, models: &[&Signature]) {
        reading.site = Some(name.to_owned());
        // If every model takes its columns by name, a feature does no harm, and its missing values are filled as usual.
        let named = Signature::used_columns(models).numbers.unwrap_or_default();
        let is_site = |column: &String| alike(column, name);
        if reading.target.kind().is_none()
            && !named.iter().any(is_site)
            && column_names(path, reading).iter().any(is_site)
        {
            reading.attributes.push(name.to_owned());
        }
    }

    /// Finds the column in an opened dataset.
    pub(crate) fn find(
        stated: &str,
        (dataset, file): (&str, &DatasetFile),
        models: &[&Signature],
    ) -> Result<Self, CommandError> {
        Self::of_option("--site", stated, (dataset, file), models)
    }

    /// As [`Self::find`], for the column that any option names.
    pub(crate) fn of_option(
        option: &str,
        stated: &str,
        (dataset, file): (&str, &DatasetFile),
        models: &[&Signature],
    ) -> Result<Self, CommandError> {
        let (summary, wanted) = (file.summary(), stated.strip_prefix("attr.").unwrap_or(stated));
        let attributes = file.profile().attributes.iter();
        let mut columns = Vec::from_iter(
            attributes
                .map(|column| column.name.as_str())
                .zip((0..).map(Place::Attribute)),
        );
        columns.extend((!summary.groups.is_empty()).then_some(("group", Place::Group)));
        columns.extend(
            summary
                .columns
                .iter()
                .map(String::as_str)
                .zip((0..).map(Place::Feature)),
        );
        let exact = columns.iter().find(|(name, _)| *name == wanted);
        let Some(&(name, place)) = exact.or_else(|| columns.iter().find(|(name, _)| alike(name, wanted)))
        else {
            let listed = Vec::from_iter(columns.iter().take(LISTED_MAX).map(|(name, _)| *name));
            let more = if columns.len() > LISTED_MAX { ", …" } else { "" };
            let available = match listed.as_slice() {
                [] => "the dataset has no other column".to_owned(),
                names => format!("available: {}{more}", names.join(", ")),
            };
            return Err(invalid(format!(
                "{dataset}: column '{stated}' given in {option} was not found, or is the id, label, slice or text column ({available})"
            )));
        };
        if let (Place::Feature(_), Some(model)) =
            (place, models.iter().find(|model| takes_all_features(model)))
        {
            return Err(invalid(format!(
                "{dataset}: column '{name}' given in {option} is a feature of this dataset, and {} takes all features in their \
                 order; add the dataset again with {}, or pass the path of its file",
                model.title,
                fieldmark_results::advised("--attributes", name)
            )));
        }
        let name = name.to_owned();
        let is_missing =
            |word: &&str| matches!(place, Place::Feature(_)) || file.reading().is_missing_word(word);
        let missing = GAPS.into_iter().filter(is_missing).collect();
        Ok(Self { name, place, missing })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn is_feature(&self) -> bool {
        matches!(self.place, Place::Feature(_))
    }

    /// A record's site. Corruptions change features, so those come from a slice of the file.
    pub(crate) fn site<'s>(&self, source: &'s Source, file_slices: &[String]) -> Option<Cow<'s, str>> {
        let site = match self.place {
            Place::Attribute(_) => Cow::Borrowed(source.attributes.get(&self.name)?.as_str()),
            Place::Group => Cow::Borrowed(source.group.as_deref()?),
            Place::Feature(at) => {
                let view = file_slices
                    .iter()
                    .find_map(|slice| source.views.get(slice.as_str()))?;
                Cow::Owned(view.numbers()?.get(at)?.to_string())
            }
        };
        self.present(site)
    }

    /// The site of a row in a batch.
    pub(crate) fn of_row<'b>(&self, batch: &'b Batch, row: usize) -> Option<Cow<'b, str>> {
        self.present(match self.place {
            Place::Attribute(at) => batch.attribute(at, row)?.into(),
            Place::Group => batch.group(row)?.into(),
            Place::Feature(at) => batch.numbers(row).get(at)?.to_string().into(),
        })
    }

    fn present<'s>(&self, site: Cow<'s, str>) -> Option<Cow<'s, str>> {
        let is_missing = site.is_empty() || is_sql_null(&site) || self.missing.contains(&&*site);
        (!is_missing).then_some(site)
    }
}

fn takes_all_features(model: &Signature) -> bool {
    matches!(model.inputs.as_slice(), [input] if input.columns.is_empty() && input.datatype != "BYTES")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_may_be_called_na_where_the_format_has_missing_values() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("regions.jsonl");
        let row = |(id, region)| {
            format!(r#"{{"id": {id}, "label": "yes", "group": {region}, "region": {region}, "x": 1}}"#)
        };
        std::fs::write(
            &path,
            [(1, "\"NA\""), (2, "\"EMEA\""), (3, "null")].map(row).join("\n"),
        )
        .unwrap();
        let file = fieldmark_node_data::open(&path).unwrap();
        let snapshot = file.write_snapshot(&folder.path().join("snapshot")).unwrap();
        let sources = Vec::from_iter(file.records().unwrap().map(Result::unwrap));
        for name in ["region", "group"] {
            let column = SiteColumn::find(name, ("regions", &snapshot), &[]).unwrap();
            let sites = Vec::from_iter(sources.iter().map(|source| column.site(source, &[])));
            assert_eq!(sites, [Some("NA".into()), Some("EMEA".into()), None]);
        }
    }

    #[test]
    fn a_registered_dataset_has_its_sites_in_any_kind_of_column() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("wards.csv");
        let table = "id,label,group,Home Town,ward,x\na,yes,f,Bern,7,0.5\nb,no,m,,12,0.1\nc,no,f,NA,7,0.2\n";
        std::fs::write(&path, table).unwrap();
        let file = fieldmark_node_data::open(&path).unwrap();
        let snapshot = file.write_snapshot(&folder.path().join("snapshot")).unwrap();
        let find = |name: &str| SiteColumn::find(name, ("wards", &snapshot), &[]);
        let sources = Vec::from_iter(file.records().unwrap().map(Result::unwrap));
        for (name, expected) in [("home_town", "Bern,,"), ("ward", "7,12,7"), ("group", "f,m,f")] {
            let (column, slices) = (find(name).unwrap(), &snapshot.summary().file_slices);
            let sites = sources
                .iter()
                .map(|source| column.site(source, slices).unwrap_or_default());
            assert_eq!(Vec::from_iter(sites).join(","), expected);
        }
        for name in ["clinic", "label"] {
            let message = find(name).unwrap_err().message;
            assert!(
                message.ends_with("(available: Home Town, group, ward, x)"),
                "{message}"
            );
        }
    }
}
