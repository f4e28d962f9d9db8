//! Models that are formulas, whose explanations are known.

use std::collections::BTreeMap;

use fieldmark_node_data::{Picture, View};

use crate::statistics::Dice;
use crate::*;

/// A model that counts its questions.
struct Formula<F>(F, usize);

impl<F: Fn(&Input) -> Answer> Model for Formula<F> {
    type Error = ExplainError;

    fn ask(&mut self, inputs: &[Input]) -> Result<Vec<Answer>, ExplainError> {
        self.1 += inputs.len();
        Ok(inputs.iter().map(&self.0).collect())
    }
}

fn example(view: View, truth: Option<Truth>) -> Example {
    Example {
        id: "r".into(),
        input: Input {
            record: 0,
            view,
            words: BTreeMap::new(),
        },
        truth,
        slices: Vec::new(),
        views: Vec::new(),
    }
}

fn setting(form: Form, seed: u64) -> Setting {
    Setting {
        form,
        classes: vec!["no".into(), "yes".into()],
        class: None,
        regions: None,
        seed,
    }
}

fn columns(count: usize) -> Vec<Column> {
    let column = |at| Column {
        name: format!("x{at}"),
        place: Place::Number(at),
    };
    (0..count).map(column).collect()
}

fn texts() -> Form {
    let (name, place) = ("text".into(), Place::Text);
    Form::Texts(vec![Column { name, place }])
}

fn of_numbers(formula: impl Fn(&[f64]) -> f64) -> Formula<impl Fn(&Input) -> Answer> {
    Formula(
        move |input: &Input| Answer::Value(formula(input.view.numbers().unwrap())),
        0,
    )
}

/// Rows of numbers that are spread evenly from 0 to 1.
fn rows(count: usize, width: usize) -> Vec<Example> {
    let mut dice = Dice::new(7);
    let mut row = |_| (0..width).map(|_| (dice.key() % 1000) as f64 / 1000.0).collect();
    (0..count)
        .map(|at| example(View::Numbers(row(at)), None))
        .collect()
}

fn added(explanation: &Explanation) -> Vec<f64> {
    explanation.parts.iter().map(|part| part.added).collect()
}

/// Shapley's formula, over all coalitions and all background rows.
fn exact(formula: fn(&[f64]) -> f64, own: &[f64], background: &[&Input]) -> Vec<f64> {
    let count = own.len();
    let value = |present: usize| {
        let mixed = |other: &&Input| {
            let other = other.view.numbers().unwrap();
            let row: Vec<f64> = (0..count)
                .map(|at| [other[at], own[at]][present >> at & 1])
                .collect();
            formula(&row)
        };
        background.iter().map(mixed).sum::<f64>() / background.len() as f64
    };
    let factorial = |n: usize| (1..=n).product::<usize>() as f64;
    let of = |part: usize| {
        let gain = |present: usize| {
            let size = present.count_ones() as usize;
            let weight = factorial(size) * factorial(count - size - 1) / factorial(count);
            weight * (value(present | 1 << part) - value(present))
        };
        (0..1 << count)
            .filter(|present| present >> part & 1 == 0)
            .map(gain)
            .sum()
    };
    (0..count).map(of).collect()
}

#[test]
fn values_are_shapleys_as_often_as_their_errors_say() {
    let formula: fn(&[f64]) -> f64 =
        |x| x[0] * x[1] * x[2] * x[3] * 8.0 + (x[1] + x[2]).max(x[3] + 0.5) + x[0];
    let own = example(View::Numbers(vec![0.9, 0.8, 0.7, 1.0, 0.3]), None);
    // With several walks for each background row, and with fewer walks than rows.
    for (count, questions) in [(10, 400), (400, 400)] {
        let rows = rows(count, 5);
        let background: Vec<&Input> = rows.iter().map(|row| &row.input).collect();
        let exact = exact(formula, own.input.view.numbers().unwrap(), &background);
        let mut within = 0;
        for seed in 0..100 {
            let (mut model, setting) = (of_numbers(formula), setting(Form::Columns(columns(5)), seed));
            let found = explain(&mut model, &setting, &own, &background, questions).unwrap();
            assert!(model.1 <= questions && model.1 == found.questions, "{}", model.1);
            assert!((added(&found).iter().sum::<f64>() - (found.value - found.baseline)).abs() < 1e-9);
            assert_eq!(found.parts[4].added, 0.0, "a column that the model ignores");
            let pairs = found.parts.iter().zip(&exact).take(4);
            within += pairs
                .filter(|(part, exact)| (part.added - **exact).abs() <= 2.0 * part.error)
                .count();
        }
        assert!((360..=396).contains(&within), "{within} of 400 with {count} rows");
    }
}

#[test]
fn a_seed_gives_one_result_and_too_few_questions_are_refused() {
    let rows = rows(50, 5);
    let background: Vec<&Input> = rows.iter().map(|row| &row.input).collect();
    let found = |seed, questions| {
        let setting = setting(Form::Columns(columns(5)), seed);
        explain(
            &mut of_numbers(|x| x.iter().product()),
            &setting,
            &rows[0],
            &background,
            questions,
        )
    };
    assert_eq!(found(1, 200), found(1, 200));
    assert_ne!(found(1, 200), found(2, 200));
    let (given, parts, needed) = (18, 5, 19);
    assert_eq!(found(1, 18), Err(ExplainError::Budget { given, parts, needed }));
    assert!(found(1, 19).is_ok());
    let setting = setting(Form::Columns(columns(5)), 1);
    let broken = explain(
        &mut of_numbers(|_| f64::NAN),
        &setting,
        &rows[0],
        &background,
        100,
    );
    assert_eq!(broken, Err(ExplainError::NotANumber));
}

#[test]
fn words_keep_their_punctuation_and_become_phrases_where_questions_are_few() {
    let says = |input: &Input| {
        let text = input.view.text().unwrap();
        Answer::named(Some(
            if text.contains("not") && text.contains("bad") {
                "yes"
            } else {
                "no"
            }
            .into(),
        ))
    };
    let own = example(View::Text(" It's \"not\" so\nbad, 很好 🙂".into()), None);
    let found = explain(&mut Formula(says, 0), &setting(texts(), 1), &own, &[], 500).unwrap();
    let names: Vec<&str> = found.parts.iter().map(|part| part.name.as_str()).collect();
    assert_eq!(names, ["It's", "\"not\"", "so", "bad,", "很", "好", "🙂"]);
    assert_eq!(added(&found), [0.0, 0.5, 0.0, 0.5, 0.0, 0.0, 0.0]);
    assert!(found.questions <= 128, "no variant is asked twice");

    let mut model = Formula(says, 0);
    let long = example(View::Text(format!("{}not bad", "and so on ".repeat(100))), None);
    let found = explain(&mut model, &setting(texts(), 1), &long, &[], 100).unwrap();
    assert!(found.kind == PartKind::Phrases && model.1 <= 100);
    assert_eq!(added(&found).last(), Some(&1.0));
    let empty = explain(
        &mut model,
        &setting(texts(), 1),
        &example(View::Text(" ".into()), None),
        &[],
        100,
    );
    assert!(matches!(empty, Err(ExplainError::Empty { .. })));
}

#[test]
fn the_region_that_a_model_looks_at_gets_all() {
    let (width, height, channels) = (9, 6, 3);
    let mut bytes = vec![0; width * height * channels];
    // The green of the pixel in row 5 and column 8.
    let seen = (4 * width + 7) * channels + 1;
    bytes[seen] = 216;
    let picture = Picture {
        width,
        height,
        channels,
        bytes,
    };
    let mut model = Formula(
        |input: &Input| Answer::Value(input.view.picture().unwrap().bytes[seen].into()),
        0,
    );
    let setting = Setting {
        regions: Some(3),
        ..setting(Form::Picture, 1)
    };
    let found = explain(
        &mut model,
        &setting,
        &example(View::Picture(picture), None),
        &[],
        100,
    )
    .unwrap();
    assert_eq!(added(&found), [0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 212.0]);
    assert_eq!(
        (found.parts[8].name.as_str(), found.parts[8].shade),
        ("row 3, column 3", SHADE_MAX)
    );
}

#[test]
fn twins_matter_little_alone_and_much_together() {
    let mut rows = rows(300, 3);
    for row in &mut rows {
        let View::Numbers(x) = &mut row.input.view else {
            unreachable!()
        };
        x[1] = x[0] * x[0];
        row.truth = Some(Truth::Value(x[0]));
        let size = if x[0] > 0.5 { "large" } else { "small" };
        row.input.words.insert("size".into(), size.into());
    }
    let mut columns = columns(3);
    let (name, place) = ("size".into(), Place::Word("size".into()));
    columns.push(Column { name, place });
    let groups = correlated(&columns, &rows.iter().map(|row| &row.input).collect::<Vec<_>>()).unwrap();
    assert_eq!(groups.len(), 1);
    assert_eq!(groups[0].columns, ["x0", "x1", "size"]);
    let setting = setting(Form::Columns(columns), 1);
    let budget = Budget::of(&setting.form, Weight::Small);
    let mut model = of_numbers(|x| (x[0] + x[1].sqrt()) / 2.0);
    let found = study(&mut model, (&setting, &budget), &rows, &groups)
        .unwrap()
        .overview;
    let falls = found.shuffled.unwrap().columns;
    // Shuffling all that a perfect model reads takes R² to -1; half of it costs a quarter of that.
    assert_eq!(falls[0].title(), "x0, x1 and size together");
    assert!(
        (falls[0].fall - 2.0).abs() < 0.15 && (falls[1].fall - 0.5).abs() < 0.05,
        "{falls:?}"
    );
    assert_eq!((falls[4].fall, found.questions), (0.0, model.1));
}

/// Texts of 30 among 2,000 words; one in ten is answered wrongly by chance, and half of those with the `culprit`.
fn suspects(seed: u64, culprit: Option<&str>) -> Suspects {
    let mut dice = Dice::new(seed);
    let mut text = |at: usize| {
        let mut words: Vec<String> = (0..30).map(|_| format!("w{}", dice.key() % 2000)).collect();
        let culprit = culprit.filter(|_| at.is_multiple_of(12));
        words.push(culprit.unwrap_or("w0").to_owned());
        let is_wrong = dice.key().is_multiple_of(if culprit.is_some() { 2 } else { 10 });
        let mut example = example(View::Text(words.join(" ")), Some(Truth::Label("yes".into())));
        example.input.record = usize::from(is_wrong);
        example
    };
    let examples: Vec<Example> = (0..600).map(&mut text).collect();
    let mut model = Formula(
        |input: &Input| Answer::named(Some(["yes", "no"][input.record].into())),
        0,
    );
    let setting = setting(texts(), 1);
    let budget = Budget::of(&setting.form, Weight::Small);
    study(&mut model, (&setting, &budget), &examples, &[])
        .unwrap()
        .overview
        .suspects
}

#[test]
fn among_thousands_of_words_the_guilty_one_is_named_and_chance_is_not() {
    let found = suspects(1, Some("Irony"));
    assert!(found.tried > 1500);
    let names: Vec<&str> = found.found.iter().map(|suspect| suspect.what.as_str()).collect();
    assert_eq!(names, ["the word “irony”"]);
    let accidents = (0..10).filter(|seed| !suspects(*seed, None).found.is_empty());
    assert!(accidents.count() <= 1);
}

#[test]
fn a_view_is_compared_with_the_same_records_and_mistakes_come_first() {
    let mut rows = rows(100, 1);
    for row in &mut rows {
        row.truth = Some(Truth::Label("yes".into()));
        row.views.push(("dark".into(), View::Numbers(vec![0.0])));
        row.views.push(("same".into(), row.input.view.clone()));
    }
    let says = |input: &Input| {
        let is_low = input.view.numbers().unwrap()[0] < 0.15;
        Answer::named(Some(if is_low { "no" } else { "yes" }.into()))
    };
    let setting = setting(Form::Columns(columns(1)), 1);
    let budget = Budget::of(&setting.form, Weight::Small);
    let studied = study(&mut Formula(says, 0), (&setting, &budget), &rows, &[]).unwrap();
    let found = &studied.overview.suspects.found;
    assert_eq!(
        (found.len(), found[0].what.as_str(), found[0].with.wrong),
        (2, "the view dark", 100)
    );
    assert!(found[1].what.starts_with("x0 ≤ 0."), "{found:?}");
    let chosen = studied.instructive(&rows, 4);
    let are_low: Vec<bool> = chosen
        .iter()
        .map(|(at, _)| rows[*at].input.view.numbers().unwrap()[0] < 0.15)
        .collect();
    assert_eq!(are_low, [true, true, false, false]);
}

#[test]
fn numbers_are_told_with_four_digits() {
    let told = [0.0, 0.387_01, 52_674.89, 12.5, -3.0, 1.6e9, 2e-7].map(number);
    assert_eq!(
        told,
        ["0", "0.387", "52675", "12.5", "-3", "1600000000", "2.00e-7"]
    );
}
