//! The class at the position of a code. Checks use it to recognise codes, and a model's own codes confirm it.

use fieldmark_node_data::alike;

use super::only;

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
