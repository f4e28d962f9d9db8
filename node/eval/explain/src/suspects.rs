//! What goes with wrong answers: words, values of columns, bright and dark regions, classes and slices.
//!
//! Every candidate is a set of records that is chosen without a look at the answers. Fisher's exact test compares it with the
//! other records, and McNemar's another view with the same records' own. Holm's method then keeps the chance of naming even one by
//! accident below 5%, however many thousands were tried.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fieldmark_node_data::View;
use unicode_segmentation::UnicodeSegmentation as _;

use crate::statistics::{Moments, fisher, mcnemar, rate};
use crate::{Column, Example, Form, Place, Shape, Suspect, Suspects, Truth, number};

/// The chance of naming anything by accident.
const LEVEL: f64 = 0.05;
/// Fewest records of a candidate, and outside it.
const RECORDS_MIN: usize = 5;
/// Most suspects that are listed.
const LISTED_MAX: usize = 20;
/// One in so many records is at either end of a column of numbers.
const END: usize = 5;
/// The ninths of a picture.
const REGIONS: [&str; 9] = [
    "top left",
    "top",
    "top right",
    "left",
    "middle",
    "right",
    "bottom left",
    "bottom",
    "bottom right",
];

/// Answers about another view of some records, beside those about their own.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Pairs {
    records: usize,
    was_wrong: usize,
    worse: usize,
    better: usize,
}

impl Pairs {
    pub(crate) fn add(&mut self, was_wrong: bool, is_wrong: bool) {
        self.records += 1;
        self.was_wrong += usize::from(was_wrong);
        self.worse += usize::from(is_wrong && !was_wrong);
        self.better += usize::from(was_wrong && !is_wrong);
    }
}

/// Tries all candidates on records of which these were answered wrongly.
pub(crate) fn suspects(
    form: &Form,
    examples: &[Example],
    wrong: &[bool],
    paired: &BTreeMap<String, Pairs>,
) -> Suspects {
    let (all_wrong, all) = (wrong.iter().filter(|is_wrong| **is_wrong).count(), wrong.len());
    let mut tally = Tally {
        examples,
        wrong,
        counts: BTreeMap::new(),
    };
    tally.of_records(form);
    let counts = tally.counts.into_iter();
    let counts =
        counts.filter(|(_, (_, records, _))| *records >= RECORDS_MIN && all - records >= RECORDS_MIN);
    let among = counts.map(|(what, (wrong, records, _))| Suspect {
        what,
        with: rate(wrong, records),
        without: rate(all_wrong - wrong, all - records),
        chance: if wrong * all > all_wrong * records {
            fisher((wrong, records), (all_wrong, all))
        } else {
            1.0
        },
    });
    let beside = paired.iter().map(|(slice, pairs)| Suspect {
        what: format!("the view {slice}"),
        with: rate(pairs.was_wrong + pairs.worse - pairs.better, pairs.records),
        without: rate(pairs.was_wrong, pairs.records),
        chance: mcnemar(pairs.worse, pairs.better),
    });
    let mut tried: Vec<Suspect> = among.chain(beside).collect();
    tried.sort_by(|a, b| a.chance.total_cmp(&b.chance));
    let (count, mut before) = (tried.len(), 0.0_f64);
    for (at, suspect) in tried.iter_mut().enumerate() {
        before = before.max(suspect.chance * (count - at) as f64).min(1.0);
        suspect.chance = before;
    }
    let found = tried.partition_point(|suspect| suspect.chance <= LEVEL);
    let nearest = tried
        .get(found)
        .filter(|next| next.with.share > next.without.share)
        .cloned();
    tried.truncate(found.min(LISTED_MAX));
    Suspects {
        tried: count,
        unlisted: found - tried.len(),
        found: tried,
        nearest,
    }
}

/// Counts candidates.
struct Tally<'a> {
    examples: &'a [Example],
    wrong: &'a [bool],
    /// By candidate: its wrong answers, its records, and the place of the last one.
    counts: BTreeMap<String, (usize, usize, usize)>,
}

impl Tally<'_> {
    fn of_records(&mut self, form: &Form) {
        let (read, are_texts) = match form {
            Form::Columns(columns) => (columns.as_slice(), false),
            Form::Texts(columns) => (columns.as_slice(), true),
            Form::Pixels(_) | Form::Picture => (&[][..], false),
        };
        self.each(|example| {
            let mut phrases: BTreeSet<String> = example.slices.iter().cloned().collect();
            if let Some(Truth::Label(label)) = &example.truth {
                phrases.insert(format!("the label is {label}"));
            }
            phrases
        });
        self.ends("the target value", |example| match example.truth {
            Some(Truth::Value(value)) => Some(value),
            _ => None,
        });
        let others: BTreeSet<&String> = self
            .examples
            .iter()
            .flat_map(|example| example.input.words.keys())
            .collect();
        let others = others.into_iter().map(|name| Column {
            name: name.clone(),
            place: Place::Word(name.clone()),
        });
        for column in others.filter(|other| read.iter().all(|column| column.place != other.place)) {
            self.of_column(&column);
        }
        match form {
            Form::Pixels(_) | Form::Picture => self.of_regions(form),
            _ if are_texts => self.of_words(read),
            _ => read.iter().for_each(|column| self.of_column(column)),
        }
    }

    /// The ends of a column of numbers, or each value of another; and its gaps.
    fn of_column(&mut self, Column { name, place }: &Column) {
        let text = |example: &'_ Example| {
            place
                .text(&example.input)
                .map(str::trim)
                .filter(|text| !text.is_empty())
                .map(str::to_owned)
        };
        let value = |example: &Example| {
            let number = place
                .number(&example.input)
                .or_else(|| text(example)?.parse().ok());
            number.filter(|number: &f64| number.is_finite())
        };
        let are_numbers = self
            .examples
            .iter()
            .all(|example| text(example).is_none() || value(example).is_some());
        if are_numbers {
            self.ends(name, value);
        }
        self.each(|example| match (text(example), value(example)) {
            (None, None) => Some(format!("{name} is missing")),
            (Some(text), _) if !are_numbers => Some(format!("{name} is {text}")),
            _ => None,
        });
    }

    fn of_words(&mut self, columns: &[Column]) {
        let words = |example: &Example| -> Vec<String> {
            let texts = columns
                .iter()
                .filter_map(|column| column.place.text(&example.input));
            texts
                .flat_map(|text| text.unicode_words())
                .map(str::to_lowercase)
                .collect()
        };
        self.each(|example| {
            let words = words(example).into_iter();
            words
                .map(|word| format!("the word “{word}”"))
                .collect::<BTreeSet<_>>()
        });
        self.ends("the number of words", |example| Some(words(example).len() as f64));
    }

    fn of_regions(&mut self, form: &Form) {
        let lights: Vec<Light> = self
            .examples
            .iter()
            .map(|example| Light::of(form, &example.input.view))
            .collect();
        let mut both = |values: Vec<Option<f64>>, [low, high]: [String; 2]| {
            self.at_ends(&values, |_| low.clone(), |_| high.clone());
        };
        let of = |value: &dyn Fn(&Light) -> Option<f64>| lights.iter().map(value).collect();
        both(
            of(&|light| Some(light.mean)),
            ["a dark image", "a bright image"].map(str::to_owned),
        );
        both(
            of(&|light| Some(light.contrast)),
            ["low contrast", "high contrast"].map(str::to_owned),
        );
        for (at, region) in REGIONS.iter().enumerate() {
            let phrases = ["dark", "bright"].map(|light| format!("{light} in the {region} region"));
            both(of(&|light| light.regions.get(at).copied()), phrases);
        }
    }

    fn ends(&mut self, name: &str, value: impl Fn(&Example) -> Option<f64>) {
        let values: Vec<Option<f64>> = self.examples.iter().map(value).collect();
        let phrase = |sign: &'static str| move |bound: f64| format!("{name} {sign} {}", number(bound));
        self.at_ends(&values, phrase("≤"), phrase("≥"));
    }

    /// The lowest and the highest fifth, with all that are equal to their bounds. Where that would be everything, as with a
    /// column that is mostly 0, the bound is the next value.
    fn at_ends(&mut self, values: &[Option<f64>], low: impl Fn(f64) -> String, high: impl Fn(f64) -> String) {
        let mut sorted: Vec<f64> = values.iter().flatten().copied().collect();
        sorted.sort_by(f64::total_cmp);
        let (Some(least), Some(most)) = (sorted.first(), sorted.last()) else {
            return;
        };
        let skipped = (sorted.len() - 1) / END;
        let below = sorted.iter().take(skipped + 1).rfind(|value| *value < most);
        let above = sorted
            .iter()
            .skip(sorted.len() - 1 - skipped)
            .find(|value| *value > least);
        let (below, above) = (
            below.map(|bound| (*bound, low(*bound))),
            above.map(|bound| (*bound, high(*bound))),
        );
        for (at, value) in values.iter().enumerate() {
            let Some(value) = value else { continue };
            let low = below.iter().filter(|(bound, _)| value <= bound);
            for (_, phrase) in low.chain(above.iter().filter(|(bound, _)| value >= bound)) {
                self.count(at, phrase.clone());
            }
        }
    }

    fn each<P: IntoIterator<Item = String>>(&mut self, phrases: impl Fn(&Example) -> P) {
        for (at, example) in self.examples.iter().enumerate() {
            phrases(example)
                .into_iter()
                .for_each(|phrase| self.count(at, phrase));
        }
    }

    fn count(&mut self, record: usize, phrase: String) {
        let (wrong, records, last) = self.counts.entry(phrase).or_insert((0, 0, usize::MAX));
        // Two columns may give the same phrase, and no record counts twice.
        if *last == usize::MAX || record > *last {
            *wrong += usize::from(self.wrong.get(record) == Some(&true));
            (*records, *last) = (*records + 1, record);
        }
    }
}

/// How bright a picture is.
#[derive(Debug, Default)]
struct Light {
    mean: f64,
    contrast: f64,
    /// Of each ninth; none for a picture that is too small to have any.
    regions: Vec<f64>,
}

impl Light {
    fn of(form: &Form, view: &View) -> Self {
        let (shape, values): (Shape, Vec<f64>) = match (form, view) {
            (Form::Pixels(shape), View::Numbers(numbers)) => (*shape, numbers.clone()),
            (_, View::Picture(picture)) => {
                let grey = picture.grey();
                (
                    Shape::of(&grey),
                    grey.bytes.iter().map(|byte| f64::from(*byte)).collect(),
                )
            }
            _ => return Self::default(),
        };
        let mean = |ranges: Vec<Range<usize>>| {
            let rows = || ranges.iter().filter_map(|range| values.get(range.clone()));
            rows().flatten().sum::<f64>() / rows().map(<[f64]>::len).sum::<usize>().max(1) as f64
        };
        let (all, regions) = (Moments::of(values.iter().copied()), shape.regions(3));
        Self {
            mean: all.mean,
            contrast: all.squares / values.len().max(1) as f64,
            regions: if regions.len() == REGIONS.len() {
                regions.into_iter().map(mean).collect()
            } else {
                Vec::new()
            },
        }
    }
}
