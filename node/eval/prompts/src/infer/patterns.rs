//! Regular expressions that extract the result from a worked solution, in the reference and in the response.

/// What follows the last `####`, or else the last line.
pub(super) const LAST_LINE: &str = r"([^#\n]+)\s*$";

/// The content of the last `\boxed{}`, or else the last line.
pub(super) const BOXED: &str =
    r"(?s)^.*\\boxed\{((?:[^{}]|\{(?:[^{}]|\{(?:[^{}]|\{[^{}]*\})*\})*\})*)\}|^.*?([^\n]+)\s*$";

/// A number with its sign and any thousands separators, including those of LaTeX. Digits may be of any script.
const NUMBER: &str = concat!(
    r"(?:(?-u:\B)[-−]\\?[$€£]?)?",
    r"(?:(?-u:\b)[0-9]{1,3}(?:(?:\\[,; ]|[ \xA0\u2009\u202F])[0-9]{3})+|(?-u:\B)\.\d+|\d+)",
    r"(?:(?:[.,/٫٬]|\{,\}|,\\!)\d+)*",
);

/// A magnitude, which is part of the number before it: `5 million` is not `5`.
const MAGNITUDE: &str = concat!(
    r"(?:(?:[ \xA0*-]|\\[,; ]|\\text\{)*(?i-u:hundred|thousand|[mb]illion|trillion|lakh|crore|bn)s?(?-u:\b)",
    r"|[kM](?-u:\b)|[百千]?[万亿])",
);

/// Where a numeric result is looked for, most explicit first. `N` stands for [`NUMBER`] with any magnitudes, and `(?:M)` for
/// one [`MAGNITUDE`].
const PLACES: [&str; 6] = [
    r".*####\s*\$?(N)[ \t\r]*(?:\n|$)",
    // The last box. If it holds more than a number and its unit, all of it is the result.
    r".*\\boxed\{(?:(?:[^{}]*=)?(?:[^\d{}]|\\(?:text|math)[a-z]*\{)*?(N)[^\d{}]*(?:\}|\\(?:text|math)[a-z]*\{|\{\\circ)|([^\n]*))",
    // An announced answer, unless a calculation follows.
    r".*(?i:answer\**(?: is:?|:))[ *$€£\\(]*(N)(?:[^=\d][^=]*)?$",
    // A bold number in the last sentence, with its magnitude outside or inside the bold text.
    r".*\*\*\\?[$€£]?(-?[0-9.,]+\*\*(?:M)+)[^*=.\n]*[.\s]*$",
    r".*\*\*\\?[$€£]?(N)[^*\d\n]*\*\*[^=.\n]*[.\s]*$",
    // The last number.
    r".*?(N)\D*$",
];

/// The numeric result of a solution.
pub(super) fn final_number() -> String {
    format!(
        "(?s)^(?:{})",
        PLACES
            .join("|")
            .replace("(N)", &format!("({NUMBER}(?:M)*)"))
            .replace("(?:M)", MAGNITUDE)
    )
}
