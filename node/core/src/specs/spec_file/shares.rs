//! The key `share` of `[[class]]` sections: its mistakes, each with its fix, and its signed form.

use fieldmark_api::boards::Fixed;
use fieldmark_api::contract::ClassSpec;

use super::Checks;

const WHOLE_MICRO: u64 = 1_000_000;

/// A class's expected share in millionths; `None` if it states none, or [`check_each`] reports it.
pub(super) fn micro(class: &ClassSpec) -> Option<[u32; 2]> {
    parse(class.share?).ok()
}

/// Reports every `share` that is not a range of fractions.
pub(super) fn check_each(sections: &[ClassSpec], checks: &mut Checks) {
    for (at, class) in sections.iter().enumerate() {
        if let Some(Err(problem)) = class.share.map(parse) {
            checks.say("class", Some(at), format!("'{}': {problem}", class.name));
        }
    }
}

/// Reports ranges that cannot add up to 1. A task's `classes` may include some without a section, which can have any share.
pub(super) fn check_sum(sections: &[ClassSpec], classes: &[String], checks: &mut Checks) {
    let Some(first) = sections.iter().position(|class| micro(class).is_some()) else {
        return;
    };
    let ranges = sections
        .iter()
        .map(|class| micro(class).map_or([0, WHOLE_MICRO], |ends| ends.map(u64::from)));
    let lowest: u64 = ranges.clone().map(|[low, _]| low).sum();
    let highest: u64 = ranges.map(|[_, high]| high).sum();
    let message = if lowest > WHOLE_MICRO {
        format!(
            "the lower ends of `share` add up to {}, but the shares of a dataset add up to 1; lower some of them",
            lowest as f64 / 1e6
        )
    } else if highest < WHOLE_MICRO && classes.len() <= sections.len() {
        format!(
            "the upper ends of `share` add up to {}, but the shares of a dataset add up to 1; raise some of them, or add a \
             [[class]] for each missing class",
            highest as f64 / 1e6
        )
    } else {
        return;
    };
    checks.say("class", Some(first), message);
}

fn parse([low, high]: [f64; 2]) -> Result<[u32; 2], String> {
    let (least, most) = (low.min(high), low.max(high));
    let are_within = |limit: f64| [low, high].iter().all(|end| (0.0..=limit).contains(end));
    if !are_within(1.0) {
        let fraction = |percent: f64| Fixed::from_f64(percent / 100.0).to_f64();
        return Err(match are_within(100.0) {
            true => format!(
                "`share` takes fractions, not percentages; write share = [{}, {}]",
                fraction(least),
                fraction(most)
            ),
            false => {
                format!("`share` takes fractions from 0 to 1, such as [0.05, 0.2]; found [{low}, {high}]")
            }
        });
    }
    let ends = [low, high].map(|end| u32::try_from(Fixed::from_f64(end).0).unwrap_or(0));
    match ends {
        [first, second] if first < second => Ok(ends),
        [first, second] if first > second => Err(format!(
            "`share` takes the lower end first; write share = [{least}, {most}]"
        )),
        _ => Err(format!(
            "both ends of `share` are {low}, which hardly any dataset has; widen it to a range that allows for differences between sites"
        )),
    }
}
