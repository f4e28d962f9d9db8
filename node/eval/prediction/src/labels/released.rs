//! How tasks before version 13 match a label. Released nodes do the same, except that they ignore signs, and take -1 for 1.

use fieldmark_node_data::{alike, boolean, whole_number};

use super::{LabelRules, only};

pub(super) fn class<'c>(rules: &LabelRules<'_>, label: &str, classes: &'c [String]) -> Option<&'c String> {
    let label = whole_number(label).unwrap_or(label);
    let flagged = rules.flagged(classes);
    if !rules.is_by_name && flagged.is_none() {
        return by_position(label, classes, rules.order);
    }
    let number = |text: &str| boolean(text).map(f64::from).or_else(|| text.parse().ok());
    let by_value = || match number(label) {
        Some(value) => only(classes, |class| number(class) == Some(value)),
        None => only(classes, |class| !label.is_empty() && alike(class, label)),
    };
    let by_column = || {
        let flagged = flagged?;
        let word = || {
            ["no", "yes"]
                .iter()
                .position(|word| alike(word, label))
                .map(|at| at == 1)
        };
        let holds = boolean(label).or_else(word)?;
        only(classes, |class| (class == flagged) == holds)
    };
    only(classes, |class| class == label)
        .or_else(by_value)
        .or_else(by_column)
}

/// By name, or else by the position that the label is as a number, or has in the `order` that its file declares.
pub(super) fn by_position<'c>(label: &str, classes: &'c [String], order: &[String]) -> Option<&'c String> {
    let number = label.parse::<f64>().ok();
    let same = classes.iter().find(|class| *class == label);
    let same = same.or_else(|| {
        classes
            .iter()
            .find(|class| number.is_some() && class.parse().ok() == number)
    });
    let label = number.map_or_else(|| label.to_owned(), |number| number.to_string());
    if same.is_some() || classes.contains(&label) {
        return same;
    }
    let index = || match label.to_lowercase().as_str() {
        "false" if classes.len() == 2 => Some(0),
        "true" if classes.len() == 2 => Some(1),
        digits => digits
            .parse::<usize>()
            .ok()
            .filter(|_| !classes.iter().any(|class| class.parse::<f64>().is_ok())),
    };
    let declared = || {
        let agrees = |(at, name): (usize, &String)| {
            classes
                .iter()
                .position(|class| alike(class, name))
                .is_none_or(|own| own == at)
        };
        let at = order.iter().position(|name| *name == label)?;
        classes
            .get(at)
            .filter(|_| order.len() == classes.len() && order.iter().enumerate().all(agrees))
    };
    only(classes, |class| alike(class, &label))
        .or_else(|| classes.get(index()?))
        .or_else(declared)
}
