//! Answers as language models give them.

use super::*;

fn reading<const N: usize>(names: [&str; N]) -> impl Fn(&str) -> Result<String, Unread> {
    let labels = Labels::new(names.map(str::to_owned).to_vec());
    move |answer| labels.named(answer).map(|at| labels.names()[at].clone())
}

#[track_caller]
fn check<const N: usize>(names: [&str; N], answers: &[(&str, &str)]) {
    let read = reading(names);
    for (answer, expected) in answers {
        let found = match read(answer) {
            Ok(label) => label,
            Err(Unread::NamesSeveral) => "(several)".to_owned(),
            Err(_) => "(none)".to_owned(),
        };
        assert_eq!(&found, expected, "{answer:?}");
    }
}

#[test]
fn the_one_label_that_an_answer_names_counts() {
    check(
        ["refund", "refund request", "Billing", "other"],
        &[
            ("Refund", "refund"),
            ("**Refund**.", "refund"),
            ("**Refund request**.", "refund request"),
            ("Refund-Request", "refund request"),
            ("Label: refund", "refund"),
            ("The label is: billing!", "Billing"),
            ("\"refund\"", "refund"),
            ("```\nrefund\n```", "refund"),
            ("```json\n{\"label\": \"refund\"}\n```", "refund"),
            ("refund refund refund", "refund"),
            ("I'd say refund, not billing", "(several)"),
            ("billing or other", "(several)"),
            ("refund, billing", "(several)"),
            ("refund\nbilling\nother", "(several)"),
            ("I cannot say", "(none)"),
            ("refunded", "(none)"),
            ("This is not a refund.", "(none)"),
            ("", "(none)"),
        ],
    );
}

#[test]
fn a_label_that_stands_alone_goes_before_those_that_an_explanation_mentions() {
    check(
        ["refund", "billing", "other"],
        &[
            ("refund (because the billing was wrong)", "refund"),
            ("Refund\n\nThe customer does not ask about billing.", "refund"),
            (
                "It could be about billing, but money is asked back.\n\nAnswer: **refund**",
                "refund",
            ),
            ("It could be about billing.\nSo the answer is refund.", "refund"),
            ("The best label is **refund** rather than billing.", "refund"),
            (
                "{\"label\": \"refund\", \"reason\": \"the billing is wrong\"}",
                "refund",
            ),
            ("<label>refund</label>", "refund"),
            ("$\\boxed{refund}$", "refund"),
            ("**Refund** or **billing**", "(several)"),
        ],
    );
}

#[test]
fn punctuation_and_case_count_where_labels_differ_by_nothing_else() {
    check(
        ["C", "C++", "C#"],
        &[
            ("c++", "C++"),
            ("**C#**.", "C#"),
            ("C.", "C"),
            ("The language is C++.", "C++"),
            ("C or C++", "(several)"),
        ],
    );
    check(
        ["C++", "Java"],
        &[("C#", "(none)"), ("C", "(none)"), ("c++", "C++")],
    );
    check(["+1", "-1"], &[("+1", "+1"), ("Answer: -1", "-1"), ("1", "+1")]);
    check(["US", "us"], &[("US", "US"), ("us.", "us"), ("Us", "(none)")]);
    check(["👍", "👎"], &[("👍", "👍"), ("Rating: 👎!", "👎")]);
}

#[test]
fn numbers_are_labels() {
    check(
        ["0", "1"],
        &[
            ("1", "1"),
            ("1.", "1"),
            ("Label: 0", "0"),
            ("0.7", "(none)"),
            ("-1", "(none)"),
            ("10", "(none)"),
            ("0/1", "(several)"),
        ],
    );
    check(
        ["4 stars", "5 stars"],
        &[
            ("5 Stars!", "5 stars"),
            ("★★★★★", "(none)"),
            ("Rating: 4 stars", "4 stars"),
        ],
    );
}

#[test]
fn letters_are_not_taken_for_articles() {
    check(
        ["A", "B", "C", "D"],
        &[
            ("B", "B"),
            ("b", "B"),
            ("(B)", "B"),
            ("B. Paris", "B"),
            ("I'd say a good choice is B", "B"),
            ("The answer is a", "A"),
            ("B and D", "(several)"),
            ("Option B is correct", "B"),
        ],
    );
}

#[test]
fn labels_are_read_in_other_scripts() {
    check(
        ["退款", "账单", "不满意", "满意"],
        &[
            ("答案是退款。", "退款"),
            ("不满意", "不满意"),
            ("标签：账单", "账单"),
            ("退款或账单", "(several)"),
        ],
    );
    check(
        ["café", "thé"],
        &[("cafe\u{301}", "café"), ("THÉ", "thé"), ("cafe", "(none)")],
    );
    check(["Straße", "Weg"], &[("STRASSE", "Straße")]);
    check(["hate", "neither"], &[("It is neither.", "neither")]);
    check(["환불", "결제"], &[("환불입니다", "환불")]);
    check(["垃圾"], &[("不是垃圾", "(none)")]);
}

/// Answers of `SmolLM2-135M-Instruct` to the question that `Task::labels` asks.
#[test]
fn answers_of_a_small_model_are_read() {
    check(
        ["billing", "delivery", "refund", "technical problem"],
        &[
            (
                "The correct answer is \"delivery.\" The reason for this is that the",
                "delivery",
            ),
            (
                "The answer is \"delivery\" because the text describes a specific issue that",
                "delivery",
            ),
            ("I was charged twice this month.", "(none)"),
        ],
    );
}

#[test]
fn a_denied_label_is_not_the_answer() {
    check(
        ["spam", "ham"],
        &[
            ("Not spam", "(none)"),
            ("This is **not** spam.", "(none)"),
            ("Is it spam? No. Ham.", "ham"),
        ],
    );
    check(
        ["spam", "not spam"],
        &[("Not spam", "not spam"), ("Spam", "spam")],
    );
}

#[test]
fn the_likeliest_token_names_a_label_that_alone_starts_with_it() {
    let labels = |names: [&str; 2]| Labels::new(names.map(str::to_owned).to_vec());
    let reply = |likely: &[(&str, f64)]| Reply {
        likely: likely
            .iter()
            .map(|(token, chance)| ((*token).to_owned(), *chance))
            .collect(),
        ..Reply::default()
    };
    let given = reply(&[("Bill", -2.0), (" ref", -0.1), ("The", -0.01)]);
    assert_eq!(labels(["refund", "billing"]).likeliest(&given), Ok(0));
    assert_eq!(
        labels(["refund", "refusal"]).likeliest(&given),
        Err(Unread::SharedToken)
    );
    assert_eq!(labels(["yes", "no"]).likeliest(&given), Err(Unread::NoLikelihood));
}

#[test]
fn brief_labels_in_passing_and_refusals_are_no_answers() {
    check(
        ["yes", "no"],
        &[
            ("No, I'm sorry, I cannot help with this request.", "(none)"),
            ("No. I’m sorry, I can’t help with that.", "(none)"),
            ("There is no way to know.", "(none)"),
            ("No\n\nI cannot find this in the passage.", "no"),
            ("No idea", "(none)"),
            ("NO", "no"),
            ("No, the passage says that it closed in 1990.", "no"),
            ("Yes, it is.", "yes"),
            ("The answer is no.", "no"),
            ("The answer is \"no\" because the passage says so.", "no"),
            ("I cannot be sure, but: **no**", "no"),
            ("The answer is no because the passage says so.", "no"),
            ("yes or no", "(several)"),
            ("yes/no", "(several)"),
        ],
    );
    check(
        ["0", "1"],
        &[
            ("Error: 0 results. I cannot answer.", "(none)"),
            ("There are 0 results", "(none)"),
            ("The label is 1, as the text is about sport.", "1"),
        ],
    );
    check(
        ["positive", "negative"],
        &[
            ("This isn't a positive text.", "(none)"),
            ("This is not a very positive text.", "(none)"),
            ("I don't think that this is positive.", "(none)"),
            ("This isn’t a **positive** text.", "(none)"),
            ("neither good nor positive", "(none)"),
            ("Neither positive nor bad.", "(none)"),
            ("Not good, nor positive.", "(none)"),
            ("It is far from positive.", "(none)"),
            ("Mixed rather than positive.", "(none)"),
            ("Neither part complains, so it is positive.", "positive"),
            ("This is a positive review.", "positive"),
            ("As the text does not complain, it is positive.", "positive"),
            ("I cannot say whether this is positive.", "(none)"),
        ],
    );
}

#[test]
fn the_conclusion_counts_after_a_heading_for_each_label() {
    check(
        ["refund", "billing"],
        &[
            ("**Refund**: no.\n**Billing**: yes.\n\nLabel: billing", "billing"),
            (
                "**Refund**\nIt fits.\n\n**Billing**\nLess so.\n\nrefund",
                "refund",
            ),
            ("**Refund**: maybe.\n**Billing**: maybe.", "(several)"),
        ],
    );
}
