//! What a dataset holds, column by column, and what is worth knowing before it is used.

use std::collections::BTreeMap;

pub use fieldmark_results::{ColumnProfile, Profile, Spread};
use icu_normalizer::ComposingNormalizerBorrowed;

use crate::columns::Columns;
use crate::layout::Layout;
use crate::options::ReadOptions;
use crate::row::Row;
use crate::rows::Rows;
use crate::source::{TargetKind, View};
use crate::summary::Summary;
use crate::value::is_gap;

/// Columns that a warning names.
const NAMED_MAX: usize = 5;

/// Counts that the scan knows.
pub(crate) struct Counts {
    pub(crate) identical: u64,
    pub(crate) refused: u64,
    pub(crate) labels: BTreeMap<String, u64>,
    pub(crate) groups: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, Copy)]
struct Sums {
    min: f64,
    max: f64,
    sum: f64,
    count: f64,
}

impl Sums {
    const NONE: Self = Self {
        min: f64::INFINITY,
        max: f64::NEG_INFINITY,
        sum: 0.0,
        count: 0.0,
    };

    fn take(&mut self, value: f64) {
        // Not-a-number stands for a gap.
        if !value.is_nan() {
            self.min = if value < self.min { value } else { self.min };
            self.max = if value > self.max { value } else { self.max };
            self.sum += value;
            self.count += 1.0;
        }
    }

    /// Takes the pixels of a picture, as parts of the whole.
    #[expect(clippy::cast_precision_loss, reason = "sums of bytes below 2^53")]
    fn take_bytes(&mut self, bytes: &[u8]) {
        let (least, most) = (bytes.iter().min(), bytes.iter().max());
        if let (Some(least), Some(most)) = (least, most) {
            self.min = self.min.min(f64::from(*least) / 255.0);
            self.max = self.max.max(f64::from(*most) / 255.0);
            self.sum += bytes.iter().map(|byte| u64::from(*byte)).sum::<u64>() as f64 / 255.0;
            self.count += bytes.len() as f64;
        }
    }

    fn spread(&self) -> Option<Spread> {
        (self.count > 0.0).then(|| Spread {
            min: self.min,
            max: self.max,
            mean: self.sum / self.count,
        })
    }
}

/// Takes rows one by one.
#[derive(Debug)]
pub(crate) struct Profiler {
    features: Vec<(usize, String)>,
    attributes: Vec<(usize, String)>,
    feature_sums: Vec<Sums>,
    attribute_sums: Vec<Sums>,
    target: Sums,
}

impl Profiler {
    pub(crate) fn new(columns: &Columns) -> Self {
        let mut features = columns.features.clone();
        if columns.roles.file.is_some() {
            features.push((usize::MAX, "pixels".to_owned()));
        }
        let attributes = columns.attributes.iter().map(|(at, name, _)| (*at, name.clone()));
        Self {
            feature_sums: vec![Sums::NONE; features.len()],
            features,
            attribute_sums: vec![Sums::NONE; columns.attributes.len()],
            attributes: attributes.collect(),
            target: Sums::NONE,
        }
    }

    pub(crate) fn take(&mut self, row: &Row) {
        match (&row.view, self.feature_sums.as_mut_slice()) {
            (View::Picture(picture), [pixels]) => pixels.take_bytes(&picture.bytes),
            (View::Numbers(numbers), all) => {
                all.iter_mut()
                    .zip(numbers)
                    .for_each(|(sums, number)| sums.take(*number));
            }
            _ => {}
        }
        for (sums, value) in self.attribute_sums.iter_mut().zip(&row.attributes) {
            // Most words start with a letter; that is quicker to see than that they are no number.
            let value = value
                .as_ref()
                .filter(|v| !v.starts_with(|c: char| c.is_alphabetic()));
            let number = value.and_then(|v| v.parse::<f64>().ok());
            if let Some(number) = number.filter(|n| n.is_finite()) {
                sums.take(number);
            }
        }
        if let Some(value) = row.target.value() {
            self.target.take(value);
        }
    }
}

/// What a name has in common with others that people take for the same: case, width and a last sign do not count.
fn spelling(name: &str) -> String {
    let name = ComposingNormalizerBorrowed::new_nfkc()
        .normalize(name)
        .to_lowercase();
    name.trim_end_matches(['.', ',', ';', ':', '!', ' ']).to_owned()
}

impl Profiler {
    /// What the rows come to.
    pub(crate) fn profile(
        self,
        summary: &Summary,
        options: &ReadOptions,
        rows: &dyn Rows,
        counts: Counts,
    ) -> Profile {
        let missing = rows.missing();
        let columns = |columns: Vec<(usize, String)>, sums: &[Sums]| {
            let column = |((at, name), sums): ((usize, String), &Sums)| ColumnProfile {
                name,
                missing: missing.get(at).copied().unwrap_or(0),
                spread: sums.spread(),
            };
            columns.into_iter().zip(sums).map(column).collect::<Vec<_>>()
        };
        let mut profile = Profile {
            refused: counts.refused,
            identical: counts.identical,
            labels: if summary.target == TargetKind::Value {
                BTreeMap::new()
            } else {
                counts.labels
            },
            target: self.target.spread(),
            groups: counts.groups,
            features: columns(self.features, &self.feature_sums),
            attributes: columns(self.attributes, &self.attribute_sums),
            read: options.layout.as_ref().map(Layout::describe).unwrap_or_default(),
            notes: rows.notes(),
            warnings: rows.warnings(),
        };
        // The person column is the last attribute. Its extremes are identifiers.
        let person = options.person.as_ref().and(profile.attributes.last_mut());
        person.into_iter().for_each(|column| column.spread = None);
        let is_mixed = |(column, sums): &(&ColumnProfile, &Sums)| {
            let filled = summary.rows.saturating_sub(column.missing) as f64;
            sums.count < filled
                && sums.count * 2.0 >= filled
                && !summary.text
                && !summary.target.is_free_form()
        };
        let mixed = profile
            .attributes
            .iter()
            .zip(&self.attribute_sums)
            .filter(is_mixed);
        let what = "columns that mix numbers and strings are read as strings, so a model that needs numbers in them fails on some records";
        named(&mut profile.warnings, mixed.map(|(column, _)| column), what);
        let found = found(&profile, summary, options);
        profile.warnings.extend(found);
        profile
    }
}

/// What is worth a look.
fn found(profile: &Profile, summary: &Summary, options: &ReadOptions) -> Vec<String> {
    let mut warnings = Vec::new();
    if let (TargetKind::Class, [only]) = (summary.target, summary.labels.as_slice()) {
        warnings.push(format!(
            "all records have the label '{only}', so accuracy will not reflect other classes"
        ));
    }
    for (what, names) in [("labels", &summary.labels), ("groups", &summary.groups)] {
        let mut seen = BTreeMap::new();
        for name in names {
            if let Some(other) = seen.insert(spelling(name), name) {
                warnings.push(format!(
                    "the {what} '{other}' and '{name}' are treated as different; if they mean the same, use one spelling"
                ));
            }
        }
    }
    let gaps = summary
        .labels
        .iter()
        .filter(|label| is_gap(label) && !options.labels.contains(label));
    warnings
        .extend(gaps.map(|label| format!("'{label}' is read as a label, but may indicate a missing value")));
    let absent = options
        .labels
        .iter()
        .filter(|label| !summary.labels.contains(label));
    let absent: Vec<&str> = absent.map(String::as_str).take(NAMED_MAX).collect();
    if !absent.is_empty() && summary.target == TargetKind::Class {
        warnings.push(format!("no record has the label {}", absent.join(", ")));
    }
    let constant = |column: &&ColumnProfile| column.spread.is_some_and(|s| s.min >= s.max);
    if summary.records > 1 {
        named(
            &mut warnings,
            profile.features.iter().filter(constant),
            "columns that are constant",
        );
    }
    let filled = profile.features.iter().filter(|column| column.missing > 0);
    named(&mut warnings, filled, "columns that have missing values");
    let unknown = profile.attributes.iter().filter(|column| column.missing > 0);
    named(&mut warnings, unknown, "attributes that have missing values");
    for (slice, count) in summary.slices.iter().zip(&summary.slice_records) {
        if *count == 0 {
            warnings.push(format!("slice '{slice}' has no records"));
        } else if *count < summary.records && summary.file_slices.contains(slice) {
            let lacking = summary.records - count;
            warnings.push(format!(
                "slice '{slice}' is missing {lacking} of {} records",
                summary.records
            ));
        }
    }
    let columns = profile
        .features
        .iter()
        .chain(&profile.attributes)
        .map(|column| &column.name);
    let weights = columns.filter(|name| {
        let is_declared = options
            .contract
            .as_ref()
            .is_some_and(|contract| contract.column(name).is_some());
        crate::may_be_weights(name) && !options.no_weight && !is_declared && !options.features.contains(name)
    });
    warnings.extend(weights.map(|name| crate::ignored_weights_warning(name)));
    if profile.identical > 0 {
        warnings.push(format!("records with the same view (model input) and label as another record: {}; if they are duplicates, remove them", profile.identical));
    }
    warnings
}

/// A warning about columns, of which the first few are named.
fn named<'c>(warnings: &mut Vec<String>, columns: impl Iterator<Item = &'c ColumnProfile>, what: &str) {
    let columns: Vec<&ColumnProfile> = columns.collect();
    let names: Vec<&str> = columns.iter().take(NAMED_MAX).map(|c| c.name.as_str()).collect();
    if !columns.is_empty() {
        let more = if columns.len() > names.len() { ", …" } else { "" };
        let count = if more.is_empty() {
            String::new()
        } else {
            format!(" ({} in total)", columns.len())
        };
        warnings.push(format!("{what}: {}{more}{count}", names.join(", ")));
    }
}
