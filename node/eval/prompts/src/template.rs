//! Texts with places for the columns of a record, in Jinja's language.
//!
//! Templates may come from strangers' files: they open none, and their work and memory are bounded.

use std::{collections::BTreeSet, sync::Arc};

use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, State, UndefinedBehavior, Value,
    syntax::SyntaxConfig,
    value::{Serde, ValueKind},
};
use minijinja_contrib::pycompat::unknown_method_callback;
use serde::Serialize;

use crate::task::lm_eval::python::Pattern;

/// Steps of a template, of which each also pays for 64 bytes of text.
const STEPS_MAX: u64 = 2_000_000;
/// The name that each template has in its own environment.
const NAME: &str = "template";

/// A template that can be filled in.
#[derive(Clone)]
pub(crate) struct Template {
    environment: Arc<Environment<'static>>,
    source: Arc<str>,
    /// The variables it reads.
    pub(crate) variables: BTreeSet<String>,
}

impl std::fmt::Debug for Template {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Template")
            .field("variables", &self.variables)
            .finish_non_exhaustive()
    }
}

impl Template {
    /// Reads a template.
    ///
    /// # Errors
    /// What is wrong, with its line in the template.
    pub(crate) fn new(source: &str) -> Result<Self, String> {
        let mut environment = Environment::new();
        environment.add_filter("regex_replace", regex_replace);
        Self::with_environment(environment, source)
    }

    /// Reads a template of lm-eval, in which `regex_replace` is Python's `re.sub`.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub(crate) fn python(source: &str) -> Result<Self, String> {
        let mut environment = Environment::new();
        environment.add_filter("regex_replace", python_regex_replace);
        Self::with_environment(environment, source)
    }

    /// The text that the template was read from.
    pub(crate) fn source(&self) -> &str {
        &self.source
    }

    fn with_environment(mut environment: Environment<'static>, source: &str) -> Result<Self, String> {
        environment.set_auto_escape_callback(|_| AutoEscape::None);
        environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
        let syntax = SyntaxConfig::builder().keep_trailing_newline(true).build();
        environment.set_syntax(syntax.map_err(|error| told(&error))?);
        environment.set_fuel(Some(STEPS_MAX));
        environment.set_unknown_method_callback(method);
        environment.add_filter("dump", dump);
        environment
            .add_template_owned(NAME, source.to_owned())
            .map_err(|error| told(&error))?;
        let variables = environment
            .get_template(NAME)
            .map(|template| template.undeclared_variables(false).into_iter().collect())
            .map_err(|error| told(&error))?;
        Ok(Self {
            environment: Arc::new(environment),
            source: source.into(),
            variables,
        })
    }

    /// Fills in the values.
    ///
    /// # Errors
    /// What is wrong, such as a variable that no column has.
    pub(crate) fn render(&self, values: &Value) -> Result<String, String> {
        let template = self
            .environment
            .get_template(NAME)
            .map_err(|error| told(&error))?;
        template.render(values.clone()).map_err(|error| {
            let missing = self
                .variables
                .iter()
                .find(|name| values.get_attr(name).is_ok_and(|value| value.is_undefined()));
            match (error.kind(), missing) {
                (ErrorKind::UndefinedError, Some(name)) => {
                    format!("the template uses '{name}', which is not a column or is empty in this record")
                }
                (ErrorKind::UndefinedError, None) => {
                    "the template uses a column that does not exist or is empty in this record".to_owned()
                }
                _ => told(&error),
            }
        })
    }

    /// Whether the values lack one that the text cannot do without.
    pub(crate) fn lacks_a_value(&self, values: &Value) -> bool {
        let rendered = self
            .environment
            .get_template(NAME)
            .and_then(|template| template.render(values.clone()));
        rendered.is_err_and(|error| error.kind() == ErrorKind::UndefinedError)
    }
}

/// Whether a text is a template, and no column.
pub(crate) fn is_template(text: &str) -> bool {
    text.contains("{{") || text.contains("{%")
}

/// A template that renders as this text.
pub(crate) fn escaped(text: &str) -> String {
    if is_template(text) || text.contains("{#") {
        text.replace('{', "{{ '{' }}")
    } else {
        text.to_owned()
    }
}

/// What a template can read of any value.
pub(crate) fn value<T: Serialize>(value: T) -> Value {
    Value::from(Serde(value))
}

/// A place for a column, whatever its name.
pub(crate) fn place(column: &str) -> String {
    format!("{{{{ {} }}}}", expression(column))
}

/// What reads a column inside a place or a condition.
pub(crate) fn expression(column: &str) -> String {
    let mut characters = column.chars();
    let is_plain = characters.next().is_some_and(|first| first.is_ascii_alphabetic())
        && characters.all(|character| character.is_ascii_alphanumeric() || character == '_')
        && !RESERVED.contains(&column);
    if is_plain {
        column.to_owned()
    } else {
        format!("record[{}]", serde_json::Value::from(column))
    }
}

/// Names that mean something else in templates.
const RESERVED: [&str; 21] = [
    "record",
    "label_names",
    "lettered_choices",
    "json_schema",
    "true",
    "false",
    "none",
    "True",
    "False",
    "None",
    "and",
    "or",
    "not",
    "in",
    "is",
    "if",
    "else",
    "loop",
    "range",
    "dict",
    "self",
];

fn told(error: &Error) -> String {
    let detail = error
        .detail()
        .map_or_else(|| error.kind().to_string(), str::to_owned);
    match error.line() {
        Some(line) if line > 1 => format!("{detail} (line {line} of the template)"),
        _ => detail,
    }
}

/// Python's methods; lm-eval's tasks also ask lists for the place of an item.
fn method(state: &mut State<'_, '_>, value: &Value, name: &str, arguments: &[Value]) -> Result<Value, Error> {
    if let ("index", ValueKind::Seq, [item]) = (name, value.kind(), arguments) {
        let place = value.try_iter()?.position(|found| found == *item);
        return place
            .map(Value::from)
            .ok_or_else(|| Error::new(ErrorKind::InvalidOperation, format!("{item} is not in the list")));
    }
    unknown_method_callback(state, value, name, arguments)
}

/// Nunjucks' name for what Jinja calls `tojson`, without escapes for HTML.
fn dump(value: &Value) -> Result<String, Error> {
    serde_json::to_string(value).map_err(|error| Error::new(ErrorKind::BadSerialization, error.to_string()))
}

/// The filter that lm-eval adds to Jinja's.
fn python_regex_replace(
    text: &str,
    pattern: &str,
    replacement: &str,
    count: Option<usize>,
) -> Result<String, Error> {
    let invalid = |detail: String| Error::new(ErrorKind::InvalidOperation, detail);
    let replaced = Pattern::new(pattern)
        .map_err(invalid)?
        .substitute(text, replacement, count.unwrap_or(0));
    replaced.ok_or_else(|| invalid(format!("'{pattern}' exceeds the backtracking limit")))
}

/// Replaces every match, in the syntax of the `regex` crate.
fn regex_replace(text: &str, pattern: &str, replacement: &str) -> Result<String, Error> {
    let pattern = regex::Regex::new(pattern)
        .map_err(|error| Error::new(ErrorKind::InvalidOperation, error.to_string()))?;
    Ok(pattern.replace_all(text, replacement).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(source: &str) -> Result<String, String> {
        let values = serde_json::json!({"text": " Hi <you> ", "record": {"a \"b\" }}": "odd", "loop": "kept"}, "items": [1, 2]});
        Template::new(source)?.render(&value(values))
    }

    #[test]
    fn templates_of_other_tools_are_filled_in() {
        assert_eq!(filled("{{ text.strip() }}\n").as_deref(), Ok("Hi <you>\n"));
        assert_eq!(
            filled("{{ text|trim|upper|replace('HI', 'Yo') }}").as_deref(),
            Ok("Yo <YOU>")
        );
        assert_eq!(
            filled("{% for i in items %}{{ loop.index }}{{ i }};{% endfor %}").as_deref(),
            Ok("11;22;")
        );
        assert_eq!(filled("{{ text | dump }}").as_deref(), Ok("\" Hi <you> \""));
        assert_eq!(
            filled("{{ text | regex_replace('<.*>', '') }}").as_deref(),
            Ok(" Hi  ")
        );
        assert_eq!(filled(&place("a \"b\" }}")).as_deref(), Ok("odd"));
        assert_eq!(filled(&place("loop")).as_deref(), Ok("kept"));
    }

    #[test]
    fn mistakes_are_named() {
        assert_eq!(
            filled("{{ txt }}"),
            Err("the template uses 'txt', which is not a column or is empty in this record".into())
        );
        assert!(
            filled("a\n{{ text")
                .unwrap_err()
                .ends_with("(line 2 of the template)")
        );
        assert!(filled("{% include '/etc/passwd' %}").is_err());
    }

    #[test]
    fn endless_work_ends() {
        assert!(
            filled("{% for a in range(9999) %}{% for b in range(9999) %}x{% endfor %}{% endfor %}").is_err()
        );
        let doubled = "{% set text = text ~ text %}".repeat(60);
        assert!(filled(&doubled).is_err());
    }
}
