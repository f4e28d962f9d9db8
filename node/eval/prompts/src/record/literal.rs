//! Lists and objects that a table stores as strings: JSON, Python's `repr`, or NumPy's output, which has no commas.

use serde_json::{Map, Value};

/// The deepest nesting that is read.
const DEPTH_MAX: usize = 32;

/// The list or object in a cell; `None` if the whole cell is not one.
pub(crate) fn parse(cell: &str) -> Option<Value> {
    let cell = cell.trim();
    if cell.starts_with(['[', '{'])
        && let Ok(value) = serde_json::from_str(cell)
    {
        return Some(value);
    }
    // `(1, 2)` and `{1, 2}` are more likely a point and a set than lists of alternatives.
    let starts = ["[", "{'", "{\"", "('", "(\"", "array(["];
    if !starts.iter().any(|start| cell.starts_with(start)) {
        return None;
    }
    Parser::whole(cell, false)
}

/// `ast.literal_eval`, which here also accepts JSON. Tuples become lists. Commas are required: without one, Python would join two
/// strings.
pub(crate) fn python(text: &str) -> Option<Value> {
    serde_json::from_str(text)
        .ok()
        .or_else(|| Parser::whole(text, true))
}

struct Parser<'a> {
    rest: &'a str,
    needs_commas: bool,
}

impl<'a> Parser<'a> {
    /// The value that is the whole text.
    fn whole(rest: &'a str, needs_commas: bool) -> Option<Value> {
        let mut parser = Self { rest, needs_commas };
        let value = parser.value(0)?;
        parser.rest.trim_start().is_empty().then_some(value)
    }

    fn value(&mut self, depth: usize) -> Option<Value> {
        if depth > DEPTH_MAX {
            return None;
        }
        for (start, end) in [("[", "]"), ("(", ")"), ("{", "}")] {
            if self.eat(start) {
                return self.collection(end, depth + 1);
            }
        }
        if self.rest.starts_with(['\'', '"']) {
            return self.string().map(Value::from);
        }
        let word = self.word();
        if self.eat("(") {
            return self.constructor(word, depth + 1);
        }
        match word {
            "None" | "nan" | "null" => Some(Value::Null),
            "True" | "true" | "TRUE" => Some(Value::Bool(true)),
            "False" | "false" | "FALSE" => Some(Value::Bool(false)),
            // NumPy prints 1.0 as `1.`.
            number => number
                .strip_suffix('.')
                .unwrap_or(number)
                .parse()
                .ok()
                .map(Value::Number),
        }
    }

    /// The items up to the closing bracket: an object if they have keys, and otherwise a list.
    fn collection(&mut self, end: &str, depth: usize) -> Option<Value> {
        let (mut items, mut fields) = (Vec::new(), Map::new());
        while !self.eat(end) {
            let item = self.value(depth)?;
            if end == "}" && self.eat(":") {
                fields.insert(super::text(&item)?.into_owned(), self.value(depth)?);
            } else {
                items.push(item);
            }
            if !self.eat(",") && self.needs_commas && !self.rest.starts_with(end) {
                return None;
            }
        }
        match (items.is_empty(), fields.is_empty()) {
            (true, _) if end == "}" => Some(Value::Object(fields)),
            (_, true) => Some(Value::Array(items)),
            _ => None,
        }
    }

    /// The argument of `array([…], dtype=object)`, `list([…])` or `np.str_('…')`.
    fn constructor(&mut self, name: &str, depth: usize) -> Option<Value> {
        if !matches!(name, "array" | "list") && !name.starts_with("np.") {
            return None;
        }
        let value = self.value(depth)?;
        if self.eat(",") && self.eat("dtype=") {
            self.rest = self.rest.get(self.rest.find(')')?..)?;
        }
        self.eat(")").then_some(value)
    }

    fn string(&mut self) -> Option<String> {
        let mut characters = self.rest.chars();
        let quote = characters.next()?;
        let mut text = String::new();
        loop {
            match characters.next()? {
                '\\' => match characters.next()? {
                    'n' => text.push('\n'),
                    'r' => text.push('\r'),
                    't' => text.push('\t'),
                    'x' => text.push(code_point(&mut characters, 2)?),
                    'u' => text.push(code_point(&mut characters, 4)?),
                    'U' => text.push(code_point(&mut characters, 8)?),
                    escaped @ ('\\' | '\'' | '"') => text.push(escaped),
                    other => text.extend(['\\', other]),
                },
                end if end == quote => break,
                other => text.push(other),
            }
        }
        self.rest = characters.as_str();
        Some(text)
    }

    fn word(&mut self) -> &'a str {
        let is_part = |character: char| character.is_ascii_alphanumeric() || "._+-".contains(character);
        let rest = self.rest.trim_start_matches(is_part);
        let word = self.rest.strip_suffix(rest).unwrap_or_default();
        self.rest = rest;
        word
    }

    /// Skips whitespace, and then the token if it follows.
    fn eat(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }
}

fn code_point(characters: &mut std::str::Chars<'_>, digits: usize) -> Option<char> {
    let hexadecimal: String = characters.take(digits).collect();
    char::from_u32(u32::from_str_radix(&hexadecimal, 16).ok()?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn python_and_numpy_output_is_read() {
        for (cell, expected) in [
            ("['Paris' 'City of Paris']", json!(["Paris", "City of Paris"])),
            ("['a' \"it's\"\r\n 'c, d']", json!(["a", "it's", "c, d"])),
            ("[ 1  20 -3]", json!([1, 20, -3])),
            ("[1.  2.5 nan]", json!([1, 2.5, null])),
            ("('a', 'b')", json!(["a", "b"])),
            ("{'a', 'b'}", json!(["a", "b"])),
            (
                "[np.str_('a'), np.int64(2), None, True]",
                json!(["a", 2, null, true]),
            ),
            (r"['a\xa0b', '\u00e9\\', '\d']", json!(["a\u{a0}b", "é\\", "\\d"])),
            (
                "{'text': array(['a', 'b'],\n      dtype=object), 'answer_start': array([1, 2], dtype=int32)}",
                json!({"text": ["a", "b"], "answer_start": [1, 2]}),
            ),
            ("[{'a': 1}\n {'a': {}}]", json!([{"a": 1}, {"a": {}}])),
        ] {
            assert_eq!(parse(cell), Some(expected), "{cell}");
        }
    }

    #[test]
    fn other_text_is_not_a_list() {
        let deep = "[".repeat(100_000);
        for cell in [
            "[sic]",
            "(1, 2)",
            "{1, 2}",
            "[1,000]",
            "[0, 1)",
            "[1] Smith",
            "['a' ... 'z']",
            "['a",
            "[,]",
            "",
            &deep,
        ] {
            assert_eq!(parse(cell), None, "{cell}");
        }
    }

    #[test]
    fn python_literals_need_commas() {
        assert_eq!(
            python(r#"['it\'s', "\xe9", '', (1, -2.5,), None, True ] "#),
            Some(json!(["it's", "é", "", [1, -2.5], null, true]))
        );
        for text in ["[sic]", "['a' 'b']", "[ ( ]", "['a", "007", "1 2"] {
            assert_eq!(python(text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_printed_list_is_read_back(items in proptest::collection::vec("(?s).{0,8}", 0..4)) {
            let list = json!(items);
            proptest::prop_assert_eq!(python(&crate::template::value(&list).to_string()), Some(list));
        }

        #[test]
        fn any_cell_can_be_parsed(cell in r#"\[([\[\](){}'",: \\xu1é]|array|dtype=){0,20}"#) {
            let _ = parse(&cell);
        }
    }
}
