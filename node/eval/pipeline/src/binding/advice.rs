//! Words the `--label-map` that would match the labels which have no class.

use std::collections::{BTreeMap, BTreeSet};

pub use fieldmark_node_data::map_option;
use fieldmark_node_data::{boolean, cell_number};
use fieldmark_prediction::{LabelRules, similar_classes};

use super::LabelMapping;

/// Most names that a message lists.
const LISTED_MAX: usize = 8;
/// Most entries of a map that a message spells out.
const ENTRIES_MAX: usize = 20;
/// Most entries of a stated map that a note lists.
const NOTED_MAX: usize = 100;

type Map = BTreeMap<String, String>;

/// What to pass for some labels.
pub(super) struct Advice {
    /// The candidates, if any are plausible.
    pub(super) maps: Vec<Map>,
    /// One or two sentences, without the last full stop.
    pub(super) text: String,
}

impl Advice {
    /// For the `open` labels, which have no class or a guessed one. `rules` has the entries that are stated already.
    pub(super) fn new(
        classes: &[String],
        mapping: &LabelMapping,
        open: &[&String],
        rules: LabelRules<'_>,
    ) -> Self {
        let name = |label: &'_ String| rules.stated(label).unwrap_or(label).to_owned();
        let similar = open
            .iter()
            .take(ENTRIES_MAX)
            .map(|label| (*label, similar_classes(&name(label), classes)));
        let similar = Vec::from_iter(similar.filter(|(_, names)| !names.is_empty()));
        let nearest = similar
            .iter()
            .filter_map(|(label, names)| Some(((*label).clone(), (*names.first()?).to_owned())));
        let mut maps = match similar.is_empty() {
            true => in_order(classes, mapping, open),
            false => vec![nearest.collect()],
        };
        for map in &mut maps {
            for label in mapping.classes.keys() {
                if let Some(names) = rules.stated(label).filter(|names| names != label) {
                    map.entry(label.clone()).or_insert_with(|| names.to_owned());
                }
            }
        }
        let options = Vec::from_iter(maps.iter().map(|map| format!("`{}`", map_option(map)))).join(" or ");
        let near = |(label, names): &(&String, Vec<&str>)| format!("for '{label}', {}", listed(names));
        let text = if !similar.is_empty() {
            let near = Vec::from_iter(similar.iter().take(LISTED_MAX).map(near)).join("; ");
            format!(
                "Similar classes: {near}. If the first ones are meant, add {options}; join several classes with |"
            )
        } else if !maps.is_empty() {
            format!("To state their meaning, add {options}")
        } else {
            let blank = open
                .iter()
                .take(LISTED_MAX)
                .map(|label| ((*label).clone(), "CLASS".to_owned()));
            let file = if open.len() > LISTED_MAX {
                ", or a file with all entries"
            } else {
                ""
            };
            format!(
                "To give them a class, add `{}`{file}",
                map_option(&blank.collect())
            )
        };
        Self { maps, text }
    }
}

/// A note that lists a label map; `None` if it is empty.
#[must_use]
pub fn describe_map(map: &BTreeMap<String, String>) -> Option<String> {
    let entry = |(label, class): (&String, &String)| match class.is_empty() {
        true => format!("'{label}' → not scored"),
        false => format!("'{label}' → '{class}'"),
    };
    let shown = Vec::from_iter(map.iter().take(NOTED_MAX).map(entry)).join(", ");
    let more = if map.len() > NOTED_MAX { ", …" } else { "" };
    (!map.is_empty()).then(|| format!("label map: {shown}{more}"))
}

/// Whether a label is a number or a boolean.
pub(super) fn is_code(label: &str) -> bool {
    code(label).is_some()
}

/// The first few names, in quotes.
#[must_use]
pub fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut names = names.into_iter();
    let quoted = Vec::from_iter(
        names
            .by_ref()
            .take(LISTED_MAX)
            .map(|name| format!("'{:.60}'", name.as_ref())),
    );
    quoted.join(", ") + names.next().map_or("", |_| ", …")
}

/// The first few of the `wanted` labels, each with its class.
pub(super) fn pairs(mapping: &LabelMapping, wanted: impl Fn(&str, &str) -> bool) -> String {
    let all = mapping
        .classes
        .iter()
        .map(|(label, classes)| (label, classes.join(" | ")));
    let mut all = all.filter(|(label, classes)| wanted(label, classes));
    let shown = Vec::from_iter(
        all.by_ref()
            .take(LISTED_MAX)
            .map(|(label, classes)| format!("{label} → {classes}")),
    );
    shown.join(", ") + all.next().map_or("", |_| ", …")
}

fn code(label: &str) -> Option<f64> {
    boolean(label).map(f64::from).or_else(|| cell_number(label))
}

/// The maps that give labels the classes in their order, and for two classes also in the other order.
fn in_order(classes: &[String], mapping: &LabelMapping, open: &[&String]) -> Vec<Map> {
    // Once one code is open, the matches of the others are in doubt too.
    let has_code = open.iter().any(|label| is_code(label));
    let is_settled = |label: &String| !(open.contains(&label) || has_code && is_code(label));
    let (settled, mut labels): (Vec<&String>, Vec<&String>) =
        mapping.classes.keys().partition(|label| is_settled(label));
    labels.retain(|label| !open.contains(label));
    labels.extend(open);
    labels.sort_by(|one, other| {
        code(one)
            .unwrap_or(0.0)
            .total_cmp(&code(other).unwrap_or(0.0))
            .then(one.cmp(other))
    });
    let used = BTreeSet::from_iter(
        settled
            .iter()
            .filter_map(|label| mapping.classes.get(*label))
            .flatten(),
    );
    let free = Vec::from_iter(classes.iter().filter(|class| !used.contains(class)));
    let zipped = |classes: &[&String]| {
        let entries = labels.iter().zip(classes);
        Map::from_iter(entries.map(|(label, class)| ((*label).clone(), (*class).clone())))
    };
    let indexed = |label: &&String| {
        Some((
            (*label).clone(),
            classes.get(label.parse::<usize>().ok()?)?.clone(),
        ))
    };
    match (labels.len(), free.as_slice()) {
        (0, _) => Vec::new(),
        (count, _) if count > ENTRIES_MAX => Vec::new(),
        // Numbered classes usually have the order of the labels. Among named ones, 1 marks the rare event, which often sorts first.
        (2, &[one, other]) if classes.len() == 2 && classes.iter().all(|class| is_code(class)) => {
            vec![zipped(&[one, other]), zipped(&[other, one])]
        }
        (1 | 2, &[one, other]) if classes.len() == 2 => vec![zipped(&[other, one]), zipped(&[one, other])],
        (1, [_]) if classes.len() == 2 => vec![zipped(&free)],
        (count, _) if count == free.len() && labels.iter().all(|label| is_code(label)) => vec![zipped(&free)],
        _ => Vec::from_iter(labels.iter().map(indexed).collect::<Option<Map>>()),
    }
}
