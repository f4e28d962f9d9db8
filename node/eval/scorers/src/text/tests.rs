//! The metrics against the packages that define them; `tests/metrics/make.py` writes their values.

use proptest::prelude::*;
use serde::Deserialize;

use super::chrf::chrf;
use super::rouge::{common_subsequence, rouge_l};
use super::squad::{exact_match, token_f1};

#[derive(Deserialize)]
struct Scores {
    answer: String,
    references: Vec<String>,
    exact_match: f64,
    f1: f64,
    rouge_l: f64,
    chrf: f64,
}

/// Where the packages are wrong: they equate all articles, split words at `ä`, ignore Chinese, and keep curly quotes as words.
const CORRECTED: [(&str, &str, f64); 5] = [
    ("a", "exact match", 0.0),
    ("Der Zug fährt um acht Uhr ab.", "ROUGE-L", 2.0 / 3.0),
    ("火车八点出发。", "F1", 2.0 / 3.0),
    ("火车八点出发。", "ROUGE-L", 2.0 / 3.0),
    ("He said: “the end”.", "F1", 1.0),
];

#[test]
fn metrics_equal_those_of_squad_rouge_score_and_sacrebleu() {
    let rows: Vec<Scores> = serde_json::from_str(include_str!("../../tests/metrics/values.json")).unwrap();
    assert!(rows.len() >= 15);
    for row in rows {
        let ours = |metric: &dyn Fn(&str, &str) -> f64| {
            row.references
                .iter()
                .map(|reference| metric(&row.answer, reference))
                .fold(0.0, f64::max)
        };
        for (name, found, expected) in [
            ("exact match", ours(&exact_match), row.exact_match),
            ("F1", ours(&token_f1), row.f1),
            ("ROUGE-L", ours(&rouge_l), row.rouge_l),
            ("chrF", ours(&chrf), row.chrf),
        ] {
            let corrected = CORRECTED
                .iter()
                .find(|(text, metric, _)| (*text, *metric) == (&row.answer, name));
            let expected = corrected.map_or(expected, |(_, _, value)| *value);
            assert!(
                (found - expected).abs() < 1e-9,
                "{name} of {:?}: {found}, not {expected}",
                row.answer
            );
        }
    }
}

type Metric = fn(&str, &str) -> f64;

/// Exact match and F1 come first.
const METRICS: [Metric; 3] = [exact_match, token_f1, rouge_l];

#[track_caller]
fn assert_matches(metrics: &[Metric], pairs: &[(&str, &str)], is_match: bool) {
    let mut wrong = Vec::new();
    for (at, metric) in metrics.iter().enumerate() {
        for (one, other) in pairs {
            if [metric(one, other), metric(other, one)]
                .iter()
                .any(|score| (*score == 1.0) != is_match)
            {
                wrong.push((at, one, other));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn the_same_quantity_matches_however_it_is_written() {
    let pairs = [
        ("$29.00", "29"),
        ("$29", "$29.00"),
        ("$12.5", "$12.50"),
        ("2.5 kg", "2.50 kg"),
        ("-5 °C", "−5 °C"),
        ("–5℃", "-5 °C"),
        ("1.5%", "1.50 %"),
        ("15%", "15"),
        ("$1,250", "$1250.00"),
        ("-$40", "$-40.00"),
        ("29 €", "€ 29"),
        ("2,5 kg", "2.5 kg"),
        ("1.250,50 €", "€1,250.5"),
        ("1,00,000", "100000"),
        (".5", "0.50"),
        ("+5", "5"),
        ("-0.0", "0"),
        ("1e3", "1000"),
        ("007", "7"),
        ("２５", "25"),
        ("٢٥", "25"),
        ("२५", "25"),
        ("1914–1918", "1914-1918"),
        ("**42**.", "42"),
        ("9{,}500", "9500"),
        ("$\\boxed{41}$", "41"),
        ("½", "1/2"),
        ("2020/01/05", "2020-1-5"),
        ("1,2,3", "1, 2, 3"),
        ("(1,2)", "(1, 2)"),
        ("$5-$10", "5-10"),
        ("5%-10%", "5-10%"),
        ("x=-5", "x = -5"),
        ("<5>", "5"),
        ("- 5", "5"),
        ("10⁻³", "10^-3"),
    ];
    assert_matches(&METRICS, &pairs, true);
    let pairs = [
        ("2.5kg", "2.5 kg"),
        ("10 000", "10,000"),
        ("10\\,000", "10000"),
        ("12'500", "12\u{202f}500"),
        ("m²", "m2"),
        ("5m/s", "5 m / s"),
        ("$1.1 Million", "1,100,000"),
        ("5k", "5000"),
        ("5万", "50000"),
        ("5′", "5'"),
        ("5″", "5\""),
        ("5''", "5\""),
        ("5'", "5"),
        ("'5'", "\"5\""),
        ("“Apollo 11”", "'Apollo 11'"),
        // A factorial or an accounting negative looks like an exclamation or a numbered option.
        ("5!", "5"),
        ("(5)", "5"),
        ("x+1", "x + 1"),
    ];
    assert_matches(&METRICS[..2], &pairs, true);
}

#[test]
fn different_meanings_do_not_match() {
    let pairs = [
        ("2.5 kg", "25 kg"),
        ("2,5 kg", "25 kg"),
        ("-5", "5"),
        ("-5 °C", "5 °C"),
        ("−5", "5"),
        ("-$40", "$40"),
        ("$-40", "$40"),
        ("$29", "$2.9"),
        ("1.5%", "15%"),
        ("$1,250", "$12.50"),
        ("$29", "€29"),
        ("29 €", "29 £"),
        ("15%", "$15"),
        (".5", "5"),
        ("1/2", "12"),
        ("3:30", "330"),
        ("1-2", "12"),
        ("2³", "23"),
        ("1½", "11/2"),
        ("10^-3", "10^3"),
        ("(1,20)", "(1,2)"),
        ("v1.10", "v1.1"),
        ("1.2.3", "12.3"),
        ("12345678901234567890", "12345678901234567891"),
        ("C++", "C#"),
        ("C++", "C"),
        ("F#", "F"),
        ("A+", "A-"),
        ("AB-", "AB"),
        ("18+", "18"),
        ("5 m/s", "5 ms"),
        ("5m/s", "5ms"),
        ("2 m/g", "2 mg"),
        ("5'", "5\""),
        ("5′", "5″"),
        ("5’", "5''"),
        ("5°", "5'"),
        ("5 million", "5"),
        ("5 million", "5 billion"),
        ("5km", "5000m"),
        ("kır", "kir"),
        ("vitamin A", "vitamin"),
        ("零下-5度", "零下5度"),
        ("北京", "南京"),
        ("किला", "कोला"),
        ("ข้าว", "ข่าว"),
        ("👍", "👎"),
    ];
    assert_matches(&METRICS, &pairs, false);
    let pairs = [
        ("<5", ">5"),
        ("x < y", "x > y"),
        ("x<=5", "x<5"),
        ("x+1", "x-1"),
        ("x/2", "x*2"),
        ("1/2", "1:2"),
        ("√2", "2"),
    ];
    assert_matches(&METRICS[..2], &pairs, false);
}

#[test]
fn case_and_punctuation_are_ignored_in_every_script() {
    let pairs = [
        ("北京。", "北京"),
        ("「東京」", "東京"),
        ("北 京", "北京"),
        ("2008年", "2008 年"),
        ("दिल्ली।", "दिल्ली"),
        ("«Москва»", "москва"),
        ("القاهرة؟", "القاهرة"),
        ("ΟΔΟΣ", "οδος"),
        ("STRASSE", "Straße"),
        ("STRAẞE", "strasse"),
        ("ᾳ", "ΑΙ"),
        ("İstanbul", "istanbul"),
        ("¿Qué?", "que\u{301}"),
        ("“O’Brien”", "O'Brien"),
        ("서울.", "서울"),
        ("Paris…", "\u{feff}Paris"),
        ("c++.", "C++"),
        ("Vitamin A.", "vitamin a"),
        ("กรุงเทพ", "กรุง เทพ"),
    ];
    assert_matches(&METRICS, &pairs, true);
    assert_matches(
        &METRICS[..2],
        &[
            ("U.S.", "US"),
            ("COVID-19", "covid19"),
            ("N/A", "na"),
            ("see <a.org> now", "see a.org now"),
            ("-> Paris", "<Paris>"),
        ],
        true,
    );
}

#[test]
fn partial_credit_works_in_every_script() {
    assert_eq!(token_f1("北京市", "北京"), 0.8);
    assert_eq!(rouge_l("Банк снизил ставку", "Поезд опоздал"), 0.0);
    assert!((rouge_l("Завод нанял 200 рабочих", "Дети нашли в реке 200 монет") - 0.2).abs() < 1e-9);
}

#[test]
fn the_longest_hostile_texts_are_scored() {
    for unit in [
        "a ", "\u{fdfa}", "1,", "1.", "\u{301}", "-$", "9e99 ", "字", "+", "<",
    ] {
        let text = unit.repeat(64 * 1024 / unit.len());
        assert!((0.0..=1.0).contains(&rouge_l(&text, "a 1 字")), "{unit}");
    }
    let text = "a b ".repeat(4096);
    assert_eq!(rouge_l(&text, &text), 1.0);
}

/// Arbitrary text, and text that is dense in what the tokenizer treats specially.
fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        "(?s).{0,40}",
        "([-+#$€%.,/^<>=*() 019eaA北เาก²½\u{301}]|the |\\\\,|kg){0,16}"
    ]
}

proptest! {
    #[test]
    fn any_pair_scores_between_0_and_1(one in text(), other in text()) {
        for metric in METRICS.into_iter().chain([chrf as Metric]) {
            let score = metric(&one, &other);
            prop_assert!((0.0..=1.0).contains(&score));
            prop_assert_eq!(score.to_bits(), metric(&one, &other).to_bits());
        }
        prop_assert_eq!(exact_match(&one, &other), exact_match(&other, &one));
        prop_assert!(token_f1(&one, &other) >= exact_match(&one, &other));
    }

    #[test]
    fn a_visible_text_matches_itself(text in text(), visible in "[a-z?.北]") {
        let text = text + &visible;
        for metric in METRICS {
            prop_assert_eq!(metric(&text, &text), 1.0);
        }
    }

    #[test]
    fn an_empty_target_never_matches(prediction in text(), target in "\\s{0,3}") {
        for metric in METRICS.into_iter().chain([chrf as Metric]) {
            prop_assert_eq!((metric(&prediction, &target), metric(&target, &target)), (0.0, 0.0));
        }
    }

    #[test]
    fn articles_and_punctuation_match_only_themselves(
        target in "A|an|the|[?!.*-]{1,2}",
        prediction in "|A|an|the|the the|the [b-z]{1,3}|[?!.*-]{1,2}",
    ) {
        for metric in METRICS {
            prop_assert_eq!(metric(&prediction, &target) == 1.0, prediction == target);
        }
        prop_assert_eq!(token_f1(&prediction, &target), f64::from(prediction == target));
    }

    #[test]
    fn quantities_match_if_their_values_are_equal(one in -3000..3000_i32, factor in prop::sample::select(vec![1, -1, 10, 100]), unit in "| kg|%| °C| €") {
        let (one, other) = (f64::from(one) / 100.0, f64::from(one * factor) / 100.0);
        for metric in METRICS {
            prop_assert_eq!(metric(&format!("{one}{unit}"), &format!("{other:.3}{unit}")) == 1.0, one == other);
        }
    }

    #[test]
    fn the_common_subsequence_equals_that_of_the_full_table(
        left in prop::collection::vec(0..5_usize, 0..150),
        right in prop::collection::vec(0..5_usize, 0..150),
    ) {
        let mut table = vec![vec![0; right.len() + 1]; left.len() + 1];
        for (i, one) in left.iter().enumerate() {
            for (j, other) in right.iter().enumerate() {
                table[i + 1][j + 1] = if one == other { table[i][j] + 1 } else { table[i][j + 1].max(table[i + 1][j]) };
            }
        }
        prop_assert_eq!(common_subsequence(&left, &right), table[left.len()][right.len()]);
    }
}

#[test]
fn a_prediction_far_longer_than_its_reference_is_no_match() {
    let padded = |stops: usize| exact_match(&format!("Paris{}", ".".repeat(stops)), "Paris");
    assert_eq!((padded(200), padded(300)), (1.0, 0.0));
}
