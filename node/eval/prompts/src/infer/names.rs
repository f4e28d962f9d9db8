//! The usual names of columns. Case, spaces, `-` and `_` do not matter.

pub(super) use fieldmark_node_data::alike;

pub(super) fn is_one_of(names: &[&str], column: &str) -> bool {
    names.iter().any(|name| alike(column, name))
}

/// Texts that give the answer away, and are never part of a prompt.
pub(super) const EXPLANATIONS: [&str; 11] = [
    "explanation",
    "rationale",
    "reasoning",
    "reason",
    "justification",
    "exp",
    "cot",
    "cot_content",
    "support",
    "notes",
    "note",
];
/// Last words of the names of columns that are neither input nor ground truth.
pub(super) const METADATA: [&str; 17] = [
    "id",
    "uid",
    "uuid",
    "idx",
    "index",
    "url",
    "link",
    "date",
    "time",
    "timestamp",
    "at",
    "author",
    "user",
    "name",
    "customer",
    "source",
    "split",
];
/// Texts that a question is about; records may lack them.
pub(super) const CONTEXTS: [(&str, &str); 19] = [
    ("question", "context"),
    ("question", "passage"),
    ("question", "paragraph"),
    ("question", "story"),
    ("question", "text"),
    ("question", "document"),
    ("question", "article"),
    ("question", "sentence"),
    ("query", "context"),
    ("query", "passage"),
    ("instruction", "input"),
    ("instruction", "context"),
    ("prompt", "context"),
    ("question", "contexts"),
    ("question", "background"),
    ("question", "table"),
    ("problem", "context"),
    ("prompt", "input"),
    ("input", "context"),
];
/// Texts that are compared with each other.
pub(super) const PAIRS: [(&str, &str); 4] = [
    ("premise", "hypothesis"),
    ("text", "text_pair"),
    ("query", "document"),
    ("claim", "evidence"),
];
/// How the names of two columns of one kind end: `sentence1` and `sentence2`.
pub(super) const COUNTS: [(&str, &str); 4] = [("1", "2"), ("_a", "_b"), ("A", "B"), ("_one", "_two")];
/// Inputs, in order of precedence.
pub(super) const INPUTS: [&str; 7] = [
    "question",
    "instruction",
    "text",
    "query",
    "prompt",
    "input",
    "problem",
];
/// Inputs that ask for an answer.
pub(super) const QUESTIONS: [&str; 5] = ["question", "instruction", "query", "prompt", "problem"];
/// Kinds of text, which are the input unless they hold an identifier or address.
pub(super) const TEXTS_BY_KIND: [&str; 15] = [
    "sentence",
    "document",
    "article",
    "dialogue",
    "message",
    "review",
    "body",
    "content",
    "email",
    "ticket",
    "tweet",
    "comment",
    "description",
    "utterance",
    "source",
];
/// Columns that list the choices.
pub(super) const CHOICES: [&str; 6] = [
    "choices",
    "options",
    "endings",
    "candidates",
    "answer_choices",
    "answer_options",
];
/// What precedes the letter or number of a column that holds one choice.
pub(super) const CHOICE_PREFIXES: [&str; 8] =
    ["", "option", "choice", "answer", "ending", "op", "opt", "sol"];
/// Languages by the names that columns of translations have.
pub(super) const LANGUAGES: [(&str, &str); 20] = [
    ("en", "English"),
    ("de", "German"),
    ("fr", "French"),
    ("es", "Spanish"),
    ("it", "Italian"),
    ("pt", "Portuguese"),
    ("nl", "Dutch"),
    ("pl", "Polish"),
    ("cs", "Czech"),
    ("sv", "Swedish"),
    ("fi", "Finnish"),
    ("ro", "Romanian"),
    ("ru", "Russian"),
    ("uk", "Ukrainian"),
    ("tr", "Turkish"),
    ("ar", "Arabic"),
    ("hi", "Hindi"),
    ("zh", "Chinese"),
    ("ja", "Japanese"),
    ("ko", "Korean"),
];
