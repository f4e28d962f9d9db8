//! Regular expressions that extract the result from a worked solution, in the reference and in the response.

/// What follows the last `####`, or else the last line.
pub(super) const LAST_LINE: &str = r"([^#\n]+)\s*$";

/// The content of the last `\boxed{}`, or else the last line.
pub(super) const BOXED: &str =
    r"(?s)^.*\\boxed\{((?:[^{}]|\{(?:[^{}]|\{(?:[^{}]|\{[^{}]*\})*\})*\})*)\}|^.*?([^\n]+)\s*$";

/// A number with its sign and any thousands separators, including those of LaTeX.
const NUMBER: &str = concat!(
    r"(?:(?-u:\B)[-−]\\?[$€£]?)?",
    r"(?:(?-u:\b)[0-9]{1,3}(?:(?:\\[,; ]|[ \xA0\u2009\u202F])[0-9]{3})+|(?-u:\B)\.?[0-9]+|[0-9]+)",
    r"(?:(?:[.,/]|\{,\}|,\\!)[0-9]+)*",
);

/// Where a numeric result is looked for, most explicit first. `N` stands for [`NUMBER`].
const PLACES: [&str; 5] = [
    r".*####\s*\$?(N)[ \t\r]*(?:\n|$)",
    // The last box. If it holds more than a number and its unit, all of it is the result.
    r".*\\boxed\{(?:(?:[^{}]*=)?(?:[^0-9{}]|\\(?:text|math)[a-z]*\{)*?(N)[^0-9{}]*(?:\}|\\(?:text|math)[a-z]*\{|\{\\circ)|([^\n]*))",
    // An announced answer, unless a calculation follows.
    r".*(?i:answer\**(?: is:?|:))[ *$€£\\(]*(N)(?:[^=0-9][^=]*)?$",
    // A bold number in the last sentence.
    r".*\*\*\\?[$€£]?(N)[^*0-9\n]*\*\*[^=.\n]*[.\s]*$",
    // The last number.
    r".*?(N)[^0-9]*$",
];

/// The numeric result of a solution.
pub(super) fn final_number() -> String {
    format!(
        "(?s)^(?:{})",
        PLACES.join("|").replace("(N)", &format!("({NUMBER})"))
    )
}
