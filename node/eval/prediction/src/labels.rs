//! Labels of a dataset that mean classes of a model without being written alike.

use std::collections::BTreeMap;

use fieldmark_node_data::alike;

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
