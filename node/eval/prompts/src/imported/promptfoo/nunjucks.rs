//! Renders Nunjucks templates with `MiniJinja`.
//!
//! Values print, iterate and count as true as they do in JavaScript, and maps keep their order. Only filters that behave alike in
//! both engines exist, so any other one is an error. Templates cannot read environment variables.

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior, Value, filters, functions,
    syntax::SyntaxConfig,
    tests,
    value::{Enumerator, Object, ObjectRepr, ValueKind},
};
use regex::Regex;

use super::{Node, Source, unsupported};
use crate::{TaskError, imported::yaml::DEPTH_MAX, template};

/// Most steps of one rendering.
const STEPS_MAX: u64 = 2_000_000;
/// Longest text that a value or filter may produce.
pub(super) const TEXT_BYTES_MAX: usize = 16 << 20;

/// A tag that is not closed in its line. promptfoo does not render a text that has one.
static UNCLOSED: LazyLock<Regex> = LazyLock::new(|| pattern(r"(?m)\{%[^%]*$|\{\{[^}]*$|\{#[^#]*$"));
/// `{% for key, value in map %}`, which Jinja writes with `map.items()`.
static PAIR_LOOP: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(\{%-?\s*for\s+\w+\s*,\s*\w+\s+in\s)(.+?)(-?%\})"));
static TAG: LazyLock<Regex> = LazyLock::new(|| pattern(r"\{\{.*?\}\}|\{%.*?%\}"));
/// Operations that only JavaScript can apply to a string: `.length`, and comparison or multiplication with a number.
static NUMERIC: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"([A-Za-z_][\w.]*?)(?:\.length\b|\s*(?:[=!]=|[<>]=?|\*)\s*-?\d)"));

/// The template engine.
pub(super) struct Nunjucks(Environment<'static>);

#[derive(Debug)]
struct Array(Vec<Value>);

#[derive(Debug)]
struct OrderedMap(Vec<(String, Value)>);

impl Nunjucks {
    pub(super) fn new() -> Self {
        let mut engine = Environment::empty();
        engine.set_auto_escape_callback(|_| AutoEscape::None);
        engine.set_undefined_behavior(UndefinedBehavior::Chainable);
        let syntax = SyntaxConfig::builder().keep_trailing_newline(true).build();
        engine.set_syntax(syntax.expect("the default delimiters are valid"));
        engine.set_fuel(Some(STEPS_MAX));
        engine.set_formatter(|output, _, value| Ok(output.write_str(&printed(value)?)?));
        engine.add_global("null", Value::from(()));
        engine.add_function("range", functions::range);
        engine.add_test("defined", tests::is_defined);
        engine.add_test("undefined", tests::is_undefined);
        engine.add_test("string", tests::is_string);
        engine.add_test("number", tests::is_number);
        engine.add_filter("capitalize", filters::capitalize);
        engine.add_filter("d", filters::default);
        engine.add_filter("default", filters::default);
        engine.add_filter("first", filters::first);
        engine.add_filter("float", filters::float);
        engine.add_filter("int", filters::int);
        engine.add_filter("last", filters::last);
        engine.add_filter("length", filters::length);
        engine.add_filter("lower", filters::lower);
        engine.add_filter("replace", filters::replace);
        engine.add_filter("trim", filters::trim);
        engine.add_filter("upper", filters::upper);
        engine.add_filter("title", title);
        engine.add_filter("dump", dump);
        engine.add_filter("join", join);
        engine.add_filter("load", load);
        engine.add_filter("pairs", pairs);
        engine.add_filter("safe", |value: Value| value);
        engine.add_filter("string", |value: Value| printed(&value));
        Self(engine)
    }

    /// Renders a template. Undefined variables print as nothing.
    pub(super) fn render(&self, at: &Node, source: &str, variables: &Value) -> Result<String, TaskError> {
        if !has_tags(source) {
            return Ok(source.to_owned());
        }
        self.undefined(at, source, variables)?;
        refuse_coercions(at, source, variables)?;
        let source = PAIR_LOOP.replace_all(source, "$1($2)|pairs $3");
        self.0
            .render_str(&source, variables.clone())
            .map_err(|error| refusal(at, &error))
    }

    /// The variables that a template reads and that are not set.
    pub(super) fn undefined(
        &self,
        at: &Node,
        source: &str,
        variables: &Value,
    ) -> Result<BTreeSet<String>, TaskError> {
        if !has_tags(source) {
            return Ok(BTreeSet::new());
        }
        let template = self
            .0
            .template_from_str(source)
            .map_err(|error| refusal(at, &error))?;
        let is_undefined = |name: &String| {
            variables.get_attr(name).is_ok_and(|value| value.is_undefined())
                && self.0.globals().all(|(global, _)| global != name)
        };
        let names: BTreeSet<String> = template
            .undeclared_variables(false)
            .into_iter()
            .filter(is_undefined)
            .collect();
        match names
            .iter()
            .find(|name| *name == "env" || name.starts_with("__") || *name == "_conversation")
        {
            Some(name) => Err(unsupported(at, format!("the template variable '{name}'"))),
            None => Ok(names),
        }
    }
}

/// Whether promptfoo leaves a text unrendered because of an unclosed tag.
pub(super) fn has_unclosed_tag(text: &str) -> bool {
    UNCLOSED.is_match(text) && !text.contains("endraw")
}

/// Variables for [`Nunjucks::render`].
pub(super) fn context(entries: &[(String, Node)]) -> Value {
    let entries = entries.iter().map(|(key, node)| (key.clone(), value(node)));
    Value::from_object(OrderedMap(entries.collect()))
}

/// `JSON.stringify` of a value, with its keys in their order.
pub(super) fn stringified(node: &Node) -> Result<String, TaskError> {
    dump(&value(node), None).map_err(|error| refusal(node, &error))
}

/// JavaScript's `String` of a value.
pub(super) fn string_of(node: &Node) -> Result<String, TaskError> {
    printed(&value(node)).map_err(|error| refusal(node, &error))
}

pub(super) fn pattern(source: &str) -> Regex {
    Regex::new(source).expect("the importer's own patterns are valid")
}

impl Object for Array {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Seq
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        match key.as_str() {
            Some("length") => Some(Value::from(self.0.len())),
            _ => self.0.get(key.as_usize()?).cloned(),
        }
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Seq(self.0.len())
    }

    fn is_true(self: &Arc<Self>) -> bool {
        true
    }
}

impl Object for OrderedMap {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let key = printed(key).ok()?;
        self.0
            .iter()
            .rfind(|(name, _)| *name == key)
            .map(|(_, value)| value.clone())
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.0.iter().map(|(key, _)| Value::from(key.as_str())).collect())
    }

    fn is_true(self: &Arc<Self>) -> bool {
        true
    }
}

fn has_tags(text: &str) -> bool {
    template::is_template(text) || text.contains("{#")
}

fn value(node: &Node) -> Value {
    if node.is_list() {
        Value::from_object(Array(node.items().iter().map(value).collect()))
    } else if node.is_map() {
        context(node.entries())
    } else {
        template::value(node.json())
    }
}

fn refusal(at: &Node, error: &Error) -> TaskError {
    let detail = error
        .detail()
        .map_or_else(|| error.kind().to_string(), str::to_owned);
    unsupported(at, format!("this template ({detail})"))
}

/// Refuses expressions whose result would differ from JavaScript's without an error.
fn refuse_coercions(at: &Node, source: &str, variables: &Value) -> Result<(), TaskError> {
    for found in TAG
        .find_iter(source)
        .flat_map(|tag| NUMERIC.captures_iter(tag.as_str()))
    {
        let (expression, [path]) = found.extract();
        let operand = path
            .split('.')
            .try_fold(variables.clone(), |value, key| value.get_attr(key));
        if operand.is_ok_and(|operand| operand.kind() == ValueKind::String) {
            return Err(at.wrong(format!(
                "'{expression}' relies on JavaScript, because {path} is a string; use the filter length, int or float"
            )));
        }
    }
    Ok(())
}

fn check_size(text: &str, depth: usize) -> Result<(), Error> {
    if text.len() > TEXT_BYTES_MAX || depth > DEPTH_MAX {
        return Err(Error::new(ErrorKind::InvalidOperation, "a value is too large"));
    }
    Ok(())
}

fn printed(value: &Value) -> Result<String, Error> {
    let mut text = String::new();
    print(value, ",", &mut text, 0)?;
    Ok(text)
}

fn print(value: &Value, separator: &str, text: &mut String, depth: usize) -> Result<(), Error> {
    match value.kind() {
        ValueKind::Undefined | ValueKind::None => {}
        ValueKind::Bool => text.push_str(if value.is_true() { "true" } else { "false" }),
        ValueKind::Number if !value.is_integer() => text.push_str(&f64::try_from(value.clone())?.to_string()),
        ValueKind::Map => text.push_str("[object Object]"),
        ValueKind::Seq | ValueKind::Iterable => {
            for (index, item) in value.try_iter()?.enumerate() {
                text.push_str(if index == 0 { "" } else { separator });
                print(&item, ",", text, depth + 1)?;
            }
        }
        _ => text.push_str(&value.to_string()),
    }
    check_size(text, depth)
}

fn join(value: &Value, separator: Option<&str>) -> Result<String, Error> {
    if !matches!(value.kind(), ValueKind::Seq | ValueKind::Iterable) {
        let detail = "join needs a list; to keep a list variable whole, set options.disableVarExpansion";
        return Err(Error::new(ErrorKind::InvalidOperation, detail));
    }
    let mut text = String::new();
    print(value, separator.unwrap_or_default(), &mut text, 0)?;
    Ok(text)
}

fn title(text: &str) -> String {
    let capitalized = |word: &str| {
        let mut letters = word.chars();
        let first = letters.next().into_iter().flat_map(char::to_uppercase);
        first
            .chain(letters.flat_map(char::to_lowercase))
            .collect::<String>()
    };
    text.split(' ').map(capitalized).collect::<Vec<_>>().join(" ")
}

fn dump(value: &Value, indent: Option<usize>) -> Result<String, Error> {
    let mut text = String::new();
    if !value.is_undefined() {
        write_json(value, indent.unwrap_or(0).min(10), &mut text, 0)?;
    }
    Ok(text)
}

fn write_json(value: &Value, indent: usize, text: &mut String, depth: usize) -> Result<(), Error> {
    let quoted = |value: &Value| printed(value).map(|text| serde_json::Value::from(text).to_string());
    let new_line = |text: &mut String, depth: usize| {
        if indent > 0 {
            text.push('\n');
            text.push_str(&" ".repeat(indent * depth));
        }
    };
    check_size(text, depth)?;
    match value.kind() {
        ValueKind::Undefined | ValueKind::None => text.push_str("null"),
        ValueKind::Bool | ValueKind::Number => text.push_str(&printed(value)?),
        kind @ (ValueKind::Map | ValueKind::Seq | ValueKind::Iterable) => {
            let is_map = kind == ValueKind::Map;
            text.push(if is_map { '{' } else { '[' });
            let mut is_empty = true;
            for mut item in value.try_iter()? {
                text.push_str(if is_empty { "" } else { "," });
                is_empty = false;
                new_line(text, depth + 1);
                if is_map {
                    text.push_str(&quoted(&item)?);
                    text.push_str(if indent > 0 { ": " } else { ":" });
                    item = value.get_item(&item)?;
                }
                write_json(&item, indent, text, depth + 1)?;
            }
            if !is_empty {
                new_line(text, depth);
            }
            text.push(if is_map { '}' } else { ']' });
        }
        _ => text.push_str(&quoted(value)?),
    }
    Ok(())
}

fn load(text: &str) -> Result<Value, Error> {
    let source = Source::new(std::path::Path::new(""), text);
    let source = source.map_err(|_| Error::new(ErrorKind::InvalidOperation, "load needs valid JSON"))?;
    Ok(value(&source.root))
}

/// The keys and values of a map; any other value unchanged.
fn pairs(value: Value) -> Result<Value, Error> {
    if value.kind() != ValueKind::Map {
        return Ok(value);
    }
    let pair = |key: Value| Ok(Value::from(vec![key.clone(), value.get_item(&key)?]));
    value
        .try_iter()?
        .map(pair)
        .collect::<Result<Vec<_>, Error>>()
        .map(Value::from)
}
