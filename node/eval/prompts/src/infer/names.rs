//! What columns are called that hold texts, answers and what belongs to them.

pub(super) const LABELS: [&str; 14] = [
    "label",
    "labels",
    "category",
    "class",
    "intent",
    "sentiment",
    "topic",
    "label_text",
    "type",
    "tag",
    "emotion",
    "rating",
    "stars",
    "department",
];
pub(super) const ANSWERS: [&str; 17] = [
    "answer",
    "answers",
    "answerkey",
    "answer_key",
    "correct_answer",
    "correct",
    "correct_option",
    "cop",
    "target",
    "gold",
    "expected",
    "expected_output",
    "reference",
    "output",
    "response",
    "completion",
    "json",
];
pub(super) const SUMMARIES: [&str; 4] = ["summary", "highlights", "abstract", "tldr"];
/// Texts that a question is about; records may lack them.
pub(super) const CONTEXTS: [(&str, &str); 13] = [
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
/// What asks goes before what it asks about.
pub(super) const TEXTS: [&str; 21] = [
    "question",
    "instruction",
    "text",
    "query",
    "prompt",
    "input",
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
pub(super) const CHOICES: [&str; 5] = ["choices", "options", "endings", "candidates", "answer_choices"];
/// What stands before the letter or number of a column for each choice.
pub(super) const CHOICE_PREFIXES: [&str; 10] = [
    "", "option_", "option", "choice_", "choice", "answer_", "ending", "op", "opt", "sol",
];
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
