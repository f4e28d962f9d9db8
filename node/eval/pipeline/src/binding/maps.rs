//! The entries of a label map that its owner did not state for this use: a model's own codes, and the map of an earlier join.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_node_data::{ReadOptions, TargetKind};
use fieldmark_prediction::{CLASS_SEPARATOR, Decoder, LabelRules, Signature, own_codes};

use super::{Classes, Purpose};

/// A file's label map with the models' own codes. A data contract names its classes, and a prompt has its own labels.
#[must_use]
pub fn complete_map(
    models: &[&Signature],
    reading: &ReadOptions,
    purpose: Purpose<'_>,
) -> BTreeMap<String, String> {
    let (takes_codes, positive) = match purpose {
        Purpose::Task { extra, .. } => {
            let positive = extra.positive.and_then(|at| extra.classes.get(usize::from(at)));
            (
                extra.counts_omissions() && extra.contract.is_none(),
                positive.map(String::as_str),
            )
        }
        Purpose::Local { positive, .. } => (true, positive),
        Purpose::Registration | Purpose::Log(_) => (true, None),
    };
    let mut map = reading.label_map.entries().clone();
    let is_classifier = |model: &&Signature| matches!(Decoder::of(model), Decoder::Class(_));
    if takes_codes && reading.target == TargetKind::Class && models.iter().all(is_classifier) {
        map.extend(own_codes(models, reading, positive));
    }
    map
}

/// The one among the maps of a dataset's `joins` that fits these classes and names most of them; empty if there is none, or a tie.
///
/// A map fits if it names only these classes, and takes no label from a class of that name without giving the class another.
#[must_use]
pub fn inherited_map<'m>(
    joins: impl IntoIterator<Item = &'m BTreeMap<String, String>>,
    classes: &[Classes],
) -> BTreeMap<String, String> {
    let class = |name: &str| {
        let mut all = classes.iter();
        all.find_map(|own| LabelRules::default().class(name.trim(), &own.names))
    };
    let named = |names: &String| match class(names) {
        None if !names.is_empty() => names.split(CLASS_SEPARATOR).map(class).collect(),
        whole => Some(Vec::from_iter(whole)),
    };
    let coverage = |map: &'m BTreeMap<String, String>| {
        let targets: Vec<Vec<&String>> = map.values().map(named).collect::<Option<_>>()?;
        let targets = BTreeSet::from_iter(targets.concat());
        let mut taken = map.keys().filter_map(|label| class(label));
        (!map.is_empty() && taken.all(|class| targets.contains(class))).then_some((targets.len(), map))
    };
    let has_classes = classes.iter().any(|own| !own.names.is_empty());
    let mut fitting = BTreeSet::from_iter(joins.into_iter().filter(|_| has_classes).filter_map(coverage));
    match (fitting.pop_last(), fitting.last()) {
        (Some((most, map)), next) if next.is_none_or(|(fewer, _)| *fewer < most) => map.clone(),
        _ => BTreeMap::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_map_that_fits_the_classes_is_inherited() {
        let map = |text: &str| -> BTreeMap<String, String> {
            let entries = text.split(',').filter_map(|entry| entry.split_once('='));
            entries
                .map(|(label, class)| (label.to_owned(), class.to_owned()))
                .collect()
        };
        for (joins, classes, expected) in [
            ("1=fraud,0=legit", "fraud,legit", "1=fraud,0=legit"),
            ("1=fraud,0=legit;;1=cat,0=dog", "fraud,legit", "1=fraud,0=legit"),
            ("1=fraud,0=legit;0=fraud,1=legit", "fraud,legit", ""),
            (
                "1=bad,2=,3=good;1=bad,2=fair,3=good",
                "bad,fair,good",
                "1=bad,2=fair,3=good",
            ),
            ("0=1,1=0", "0,1", "0=1,1=0"),
            (
                "pc=laptop|notebook,open=",
                "laptop,notebook",
                "pc=laptop|notebook,open=",
            ),
            ("neutral=negative", "negative,positive", "neutral=negative"),
            ("neutral=negative", "negative,neutral,positive", ""),
            ("neutral=", "negative,neutral,positive", ""),
        ] {
            let names = Vec::from_iter(classes.split(',').map(str::to_owned));
            let maps = Vec::from_iter(joins.split(';').map(map));
            assert_eq!(
                inherited_map(&maps, &[Classes::new("a", &names)]),
                map(expected),
                "{joins} for {classes}"
            );
        }
    }
}
