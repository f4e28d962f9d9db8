//! Labels of a dataset that mean classes of a model without being written alike.

use std::collections::BTreeMap;

use fieldmark_node_data::{LabelGroup, ReadOptions, alike, boolean, whole_number};
use fieldmark_protocol::task::Extra;

/// Most labels whose classes a note lists.
const LISTED_MAX: usize = 8;

/// How the labels of one dataset are matched with classes. It follows from the header, the owner's options and the task, never from
/// the labels that occur.
#[derive(Debug, Clone, Copy, Default)]
pub struct LabelRules<'a> {
    /// The class names that the file declares, in the order of their indices.
    pub order: &'a [String],
    /// The name of the label column, after and before renaming.
    pub column: [&'a str; 2],
    /// Whether matching by position is ruled out, by a data contract or a label map.
    pub by_name: bool,
}

impl<'a> LabelRules<'a> {
    /// The rules for a file that has been opened with these options.
    #[must_use]
    pub fn of(reading: &'a ReadOptions) -> Self {
        let column = reading.label_column().unwrap_or_default();
        Self {
            order: reading.declared_classes(),
            column: [column, reading.mapping.original(column)],
            by_name: !reading.mapping.labels.is_empty(),
        }
    }

    /// These rules in a task.
    #[must_use]
    pub fn under(mut self, extra: &Extra) -> Self {
        self.by_name |= extra.contract.is_some();
        self
    }

    /// The class that one label means, from that label alone.
    #[must_use]
    pub fn class<'c>(&self, label: &str, classes: &'c [String]) -> Option<&'c String> {
        // The reader writes `1.0` as `1` only if all labels are whole numbers, and other records must not change the result.
        let label = whole_number(label).unwrap_or(label);
        match self.allows_position(classes) {
            true => class_of(label, classes, self.order),
            false => self.named_class(label, classes),
        }
    }

    /// Whether a label has a class only because of that class's position.
    #[must_use]
    pub fn is_by_position(&self, label: &str, classes: &[String]) -> bool {
        self.class(label, classes)
            .is_some_and(|class| self.named_class(label, classes) != Some(class))
    }

    /// As [`meant`] and [`class_of_synonym`], for results that stay with the owner of the data.
    #[must_use]
    pub fn spellings(&self, labels: &[String], classes: &[String]) -> BTreeMap<String, String> {
        let mut found = match self.allows_position(classes) {
            true => meant(labels, classes, self.order),
            false => self.classes(labels, classes),
        };
        for label in labels {
            if let Some(class) = class_of_synonym(label, classes) {
                found.entry(label.clone()).or_insert_with(|| class.clone());
            }
        }
        found
    }

    /// The [`Self::class`] of each label that is spelled differently from it.
    #[must_use]
    pub fn classes(&self, labels: &[String], classes: &[String]) -> BTreeMap<String, String> {
        let pair = |label: &String| Some((label.clone(), self.class(label, classes)?.clone()));
        labels
            .iter()
            .filter_map(pair)
            .filter(|(label, class)| label != class)
            .collect()
    }

    /// A note on how labels were mapped to the `classes` of `owner`; `None` if none was.
    #[must_use]
    pub fn describe(
        &self,
        owner: &str,
        classes: &[String],
        pairs: &BTreeMap<String, String>,
    ) -> Option<String> {
        let listed = pairs.iter().take(LISTED_MAX);
        let listed = Vec::from_iter(listed.map(|(label, class)| format!("{label} → {class}"))).join(", ");
        let more = if pairs.len() > LISTED_MAX { ", …" } else { "" };
        let is_guess = |(label, class): (&String, &String)| {
            self.class(label, classes) == Some(class) && self.is_by_position(label, classes)
        };
        let hint = match pairs.iter().any(is_guess) {
            true => " (by position; if that is wrong, use --label-map VALUE=CLASS)",
            false => "",
        };
        (!pairs.is_empty()).then(|| format!("labels mapped to the classes of {owner}: {listed}{more}{hint}"))
    }

    fn allows_position(&self, classes: &[String]) -> bool {
        !self.by_name && self.flagged(classes).is_none()
    }

    fn flagged<'c>(&self, classes: &'c [String]) -> Option<&'c String> {
        self.column
            .iter()
            .find_map(|column| class_of_column(column, classes))
    }

    /// The class of a label, whatever the order of the classes.
    fn named_class<'c>(&self, label: &str, classes: &'c [String]) -> Option<&'c String> {
        let only = |is_meant: &dyn Fn(&String) -> bool| {
            let mut found = classes.iter().filter(|class| is_meant(class));
            found.next().filter(|_| found.next().is_none())
        };
        let number = |text: &str| boolean(text).map(f64::from).or_else(|| text.parse().ok());
        let by_value = || match number(label) {
            // `alike` ignores signs, and would take -1 for 1.
            Some(value) => only(&|class| number(class) == Some(value)),
            None => only(&|class| !label.is_empty() && alike(class, label)),
        };
        let by_column = || {
            let flagged = self.flagged(classes)?;
            let word = || {
                ["no", "yes"]
                    .iter()
                    .position(|word| alike(word, label))
                    .map(|at| at == 1)
            };
            let holds = boolean(label).or_else(word)?;
            only(&|class| (class == flagged) == holds)
        };
        only(&|class| class == label).or_else(by_value).or_else(by_column)
    }
}

/// The only class that lists a label among its names, as ImageNet's `tabby, tabby cat` does.
#[must_use]
pub fn class_of_synonym<'c>(label: &str, classes: &'c [String]) -> Option<&'c String> {
    // A number is a position, or a bound in a class such as `1, 2`.
    if !label.starts_with(char::is_alphabetic) {
        return None;
    }
    let mut found = (classes.iter()).filter(|class| class.split(", ").any(|name| alike(name, label)));
    found
        .next()
        .filter(|class| class.contains(", ") && found.next().is_none())
}

/// The class that a column is named after: `is_fraud`, `has_fraud` or `fraud_flag`, and with two classes also `fraud`.
#[must_use]
pub fn class_of_column<'c>(column: &str, classes: &'c [String]) -> Option<&'c String> {
    let column = plain(column);
    // The usual names of a label column say nothing about its values.
    let is_specific = classes.len() == 2 && !LabelGroup::Dataset.has(&column);
    let names = [
        is_specific.then_some(column.as_str()),
        column.strip_prefix("is"),
        column.strip_prefix("has"),
        column.strip_suffix("flag"),
    ];
    let mut names = names.into_iter().flatten().filter(|name| !name.is_empty());
    names.find_map(|name| classes.iter().find(|class| alike(class, name)))
}

/// Names for the classes of a model that only numbers them, 0 and 1 or false and true, in the order of `own`: 1 is the `positive`
/// one of the two `named` classes. `None` for other models, and if the named classes are such numbers themselves.
#[must_use]
pub fn binary_names(own: &[String], named: &[String], positive: &str) -> Option<Vec<String>> {
    let ([first, second], [one, other]) = (own, named) else {
        return None;
    };
    let (is_first_positive, is_second_positive) = (boolean(first)?, boolean(second)?);
    let are_names = named.iter().all(|name| boolean(name).is_none());
    let applies =
        are_names && is_first_positive != is_second_positive && (one == positive || other == positive);
    let names = if is_first_positive == (one == positive) {
        [one, other]
    } else {
        [other, one]
    };
    applies.then(|| names.map(String::clone).into())
}

/// Which class each label means that is not written as the model has it; empty where all are, or where it cannot be told.
///
/// A label means the class that differs from it in case, spaces, `-` and `_` alone. Where labels are whole numbers and
/// classes are not, they are places: datasets of hubs number their classes in the order in which models list them. So are
/// `false` and `true` of two classes, and labels whose `order` the data itself states, unless one of them is another class by name.
#[must_use]
pub fn meant(labels: &[String], classes: &[String], order: &[String]) -> BTreeMap<String, String> {
    let strange: Vec<&String> = labels.iter().filter(|label| !classes.contains(label)).collect();
    let all = |of: &dyn Fn(&String) -> Option<String>| {
        let pairs = strange.iter().map(|label| Some(((*label).clone(), of(label)?)));
        pairs.collect::<Option<BTreeMap<_, _>>>()
    };
    let by_name = all(&|label| {
        let mut alike = classes.iter().filter(|class| alike(class, label));
        let found = alike
            .next()
            .filter(|class| alike.next().is_none() && !labels.contains(class))?;
        Some(found.clone())
    });
    let place = |label: &String| match label.to_lowercase().as_str() {
        "false" if classes.len() == 2 => Some(0),
        "true" if classes.len() == 2 => Some(1),
        number => number
            .parse::<usize>()
            .ok()
            .filter(|_| !classes.iter().any(|class| class.parse::<f64>().is_ok())),
    };
    let by_place =
        || all(&|label| classes.get(place(label)?).cloned()).filter(|_| strange.len() == labels.len());
    let alike = |label: &String| classes.iter().position(|class| plain(class) == plain(label));
    let agrees = |(at, label): (usize, &String)| alike(label).is_none_or(|class| class == at);
    let by_order = || {
        let is_stated = order.len() == classes.len() && order.iter().enumerate().all(agrees);
        let place = |label: &String| order.iter().position(|stated| stated == label);
        all(&|label| classes.get(place(label)?).cloned()).filter(|_| is_stated)
    };
    by_name.or_else(by_place).or_else(by_order).unwrap_or_default()
}

/// The class that one label means, by the rules of [`meant`] but from that label alone, as private reports need it.
#[must_use]
pub fn class_of<'c>(label: &str, classes: &'c [String], order: &[String]) -> Option<&'c String> {
    let find = |label: &str| classes.iter().find(|class| *class == label);
    // A reader writes `1.0` as `1` only if all labels are whole numbers.
    let number = label.parse::<f64>().ok();
    let by_number = || {
        classes
            .iter()
            .find(|class| number.is_some() && class.parse().ok() == number)
    };
    find(label).or_else(by_number).or_else(|| {
        let label = number.map_or_else(|| label.to_owned(), |number| number.to_string());
        find(meant(std::slice::from_ref(&label), classes, order).get(&label)?)
    })
}

/// A name without what people write differently.
pub(crate) fn plain(name: &str) -> String {
    let letters = name.chars().filter(|c| ![' ', '-', '_'].contains(c));
    letters.flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(labels: &[&str], classes: &[&str]) -> Vec<(String, String)> {
        let own = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        meant(&own(labels), &own(classes), &[]).into_iter().collect()
    }

    fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
        expected
            .iter()
            .map(|(a, b)| ((*a).to_owned(), (*b).to_owned()))
            .collect()
    }

    #[test]
    fn a_label_may_be_one_of_the_names_of_exactly_one_class() {
        let classes = ["tabby, tabby cat", "maillot", "maillot, tank suit", "1, 2"].map(str::to_owned);
        let labels = ["Tabby_cat", "cat", "maillot", "tank suit", "2"].map(str::to_owned);
        assert_eq!(
            Vec::from_iter(LabelRules::default().spellings(&labels, &classes)),
            pairs(&[
                ("Tabby_cat", "tabby, tabby cat"),
                ("tank suit", "maillot, tank suit")
            ])
        );
    }

    fn class_in(column: &str, by_name: bool, label: &str, classes: &[&str]) -> String {
        let classes = Vec::from_iter(classes.iter().map(|class| (*class).to_owned()));
        let rules = LabelRules {
            column: ["label", column],
            by_name,
            ..LabelRules::default()
        };
        rules.class(label, &classes).cloned().unwrap_or_default()
    }

    #[test]
    fn one_and_true_mean_the_class_that_the_column_is_named_after() {
        for classes in [["fraud", "legit"], ["legit", "fraud"]] {
            for (column, by_name) in [
                ("fraud", false),
                ("is_fraud", true),
                ("isFraud", false),
                ("FRAUD_FLAG", false),
            ] {
                let found = ["1", "1.0", "True", "yes", "0", "false", "2", ""]
                    .map(|label| class_in(column, by_name, label, &classes));
                assert_eq!(
                    found,
                    ["fraud", "fraud", "fraud", "fraud", "legit", "legit", "", ""]
                );
            }
        }
        let three = ["fraud", "legit", "refund"];
        assert_eq!(
            ["1", "0"].map(|label| class_in("is_fraud", false, label, &three)),
            ["fraud", ""]
        );
        assert_eq!(class_in("fraud", false, "2", &three), "refund");
        assert_eq!(class_in("target", false, "0", &["target", "other"]), "target");
    }

    #[test]
    fn matching_by_name_never_uses_a_position() {
        let found = ["0", "1", "True", "FRAUD"].map(|label| class_in("y", true, label, &["fraud", "legit"]));
        assert_eq!(found, ["", "", "", "fraud"]);
        let found = ["True", "0.0", "-1"].map(|label| class_in("y", true, label, &["1", "0"]));
        assert_eq!(found, ["1", "0", ""]);
    }

    #[test]
    fn class_1_of_a_numbered_model_is_the_positive_class() {
        let names = |own: [&str; 2], named: [&str; 2], positive: &str| {
            binary_names(&own.map(str::to_owned), &named.map(str::to_owned), positive)
        };
        for named in [["fraud", "legit"], ["legit", "fraud"]] {
            assert_eq!(names(["0", "1"], named, "fraud").unwrap(), ["legit", "fraud"]);
            assert_eq!(
                names(["True", "False"], named, "fraud").unwrap(),
                ["fraud", "legit"]
            );
            assert_eq!(names(["1", "2"], named, "fraud"), None);
            assert_eq!(names(["0", "1"], named, "other"), None);
        }
        assert_eq!(names(["0", "1"], ["0", "1"], "0"), None);
    }

    #[test]
    fn one_label_is_matched_without_the_others() {
        let of = |label, classes: [&str; 2]| class_of(label, &classes.map(str::to_owned), &[]).cloned();
        for label in ["POSITIVE", "positive", "1", "1.0", "True"] {
            assert_eq!(
                of(label, ["NEGATIVE", "POSITIVE"]).as_deref(),
                Some("POSITIVE"),
                "{label}"
            );
        }
        assert_eq!(of("1", ["1.0", "2.0"]).as_deref(), Some("1.0"));
        assert_eq!((of("rare", ["no", "yes"]), of("2", ["no", "yes"])), (None, None));
    }

    #[test]
    fn numbers_are_places_where_classes_have_words() {
        let classes = ["NEGATIVE", "POSITIVE"];
        assert_eq!(
            of(&["0", "1"], &classes),
            pairs(&[("0", "NEGATIVE"), ("1", "POSITIVE")])
        );
        assert_eq!(of(&["1"], &classes), pairs(&[("1", "POSITIVE")]));
        assert_eq!(
            of(&["False", "True"], &["0", "1"]),
            pairs(&[("False", "0"), ("True", "1")])
        );
        for (labels, classes) in [
            (["1", "2"], classes),
            (["0", "NEGATIVE"], classes),
            (["0", "1"], ["1", "2"]),
            (["0", "1"], ["0", "1"]),
        ] {
            assert_eq!(of(&labels, &classes), [], "{labels:?} {classes:?}");
        }
    }

    #[test]
    fn classes_that_the_data_names_are_matched_by_name_or_else_by_their_order() {
        let own = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let of = |order: &[&str], classes: &[&str]| {
            let found = meant(&own(order), &own(classes), &own(order));
            found.into_iter().collect::<Vec<_>>()
        };
        let classes = ["NEGATIVE", "POSITIVE"];
        assert_eq!(
            of(&["neg", "pos"], &classes),
            pairs(&[("neg", "NEGATIVE"), ("pos", "POSITIVE")])
        );
        assert_eq!(
            of(&["no", "yes"], &["0", "1"]),
            pairs(&[("no", "0"), ("yes", "1")])
        );
        let turned = pairs(&[("negative", "NEGATIVE"), ("positive", "POSITIVE")]);
        assert_eq!(of(&["positive", "negative"], &classes), turned);
        assert_eq!(of(&["positive", "other"], &classes), []);
    }

    #[test]
    fn case_and_signs_between_words_do_not_tell_classes_apart() {
        let classes = ["NEGATIVE", "very_good"];
        let found = of(&["Negative", "Very good"], &classes);
        assert_eq!(
            found,
            pairs(&[("Negative", "NEGATIVE"), ("Very good", "very_good")])
        );
        assert_eq!(of(&["a"], &["A", "a "]), []);
        assert_eq!(of(&["a", "A"], &["A", "B"]), []);
    }
}
