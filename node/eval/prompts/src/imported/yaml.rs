//! YAML whose values know their lines.

use std::{
    borrow::Cow,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
};

use regex::{Captures, Regex};
use saphyr::{MarkedYamlOwned, ScalarOwned, ScanError, YamlDataOwned, YamlLoader};
use saphyr_parser::{Event, Parser, SpannedEventReceiver};
use serde_json::{Map, Value};

use crate::TaskError;

/// Deepest lists inside lists.
pub(super) const DEPTH_MAX: usize = 64;
/// The approximate memory of a value without its text.
const NODE_BYTES: usize = 128;

/// A YAML file.
pub(super) struct Source {
    pub(super) path: PathBuf,
    pub(super) root: Node,
}

/// A value with its line.
#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) line: usize,
    /// What another program is to make of it, such as `!function`.
    pub(super) tag: Option<String>,
    kind: Kind,
    /// The line of its key; `line` if it has no key.
    key_line: usize,
    file: Arc<File>,
}

/// What a file states apart from its values.
#[derive(Debug, Default)]
struct File {
    path: PathBuf,
    /// The lines of values that have an anchor.
    anchors: Vec<usize>,
    /// The line at which a second document starts.
    second_document: Option<usize>,
}

#[derive(Debug, Clone)]
enum Kind {
    Scalar(Value),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Source {
    /// Reads a text.
    pub(super) fn new(path: &Path, text: &str) -> Result<Self, TaskError> {
        let wrong = |line, detail| TaskError::Line {
            path: path.to_owned(),
            line,
            detail,
        };
        let mut file = File {
            path: path.to_owned(),
            ..File::default()
        };
        let documents = documents(&json_as_yaml(text), &mut file)
            .map_err(|(line, detail)| wrong(line, format!("invalid YAML: {detail}")))?;
        let file = Arc::new(file);
        let root = match documents.first() {
            Some(document) => {
                Node::new(document, &file).map_err(|(line, detail)| wrong(line, detail.to_owned()))?
            }
            None => Node::at(1, Kind::Scalar(Value::Null), &file),
        };
        Ok(Self {
            path: path.to_owned(),
            root,
        })
    }

    /// Refuses a file with several documents, of which only the first is read.
    pub(super) fn refuse_documents(&self) -> Result<(), TaskError> {
        let detail = "the file has several YAML documents; merge them into one";
        let line = self.root.file.second_document;
        line.map_or(Ok(()), |line| Err(self.wrong(line, detail)))
    }

    /// Whether an anchor is defined under a top-level key.
    pub(super) fn defines_anchor(&self, key: &str) -> bool {
        let Some(start) = self.root.get(key).map(|node| node.key_line) else {
            return false;
        };
        let starts = self.root.entries().iter().map(|(_, node)| node.key_line);
        let end = starts.filter(|line| *line > start).min().unwrap_or(usize::MAX);
        self.root
            .file
            .anchors
            .iter()
            .any(|line| (start..end).contains(line))
    }

    /// Something that is wrong in a line.
    pub(super) fn wrong(&self, line: usize, detail: impl Into<String>) -> TaskError {
        TaskError::Line {
            path: self.path.clone(),
            line,
            detail: detail.into(),
        }
    }

    /// Refuses what another program would have to run, here or deeper.
    pub(super) fn refuse_programs(&self, node: &Node) -> Result<(), TaskError> {
        if let Some(tag) = &node.tag {
            return Err(self.wrong(
                node.line,
                format!("{tag} runs code, which is not supported; use a template instead"),
            ));
        }
        node.items()
            .iter()
            .chain(node.entries().iter().map(|(_, node)| node))
            .try_for_each(|node| self.refuse_programs(node))
    }
}

impl Node {
    fn new(yaml: &MarkedYamlOwned, file: &Arc<File>) -> Result<Self, (usize, &'static str)> {
        let line = yaml.span.start.line();
        let kind = match &yaml.data {
            YamlDataOwned::Value(scalar) => Kind::Scalar(value(scalar)),
            YamlDataOwned::Sequence(items) => Kind::List(
                items
                    .iter()
                    .map(|item| Self::new(item, file))
                    .collect::<Result<_, _>>()?,
            ),
            YamlDataOwned::Mapping(entries) => {
                let mut map: Vec<(String, Self)> = Vec::with_capacity(entries.len());
                for (key, item) in entries {
                    let key = Self::new(key, file)?;
                    let mut item = Self::new(item, file)?;
                    item.key_line = key.line;
                    map.push((key.text().unwrap_or_default(), item));
                }
                Kind::Map(merged(map))
            }
            YamlDataOwned::Tagged(tag, inner) => {
                let tag = format!("{}{}", tag.handle, tag.suffix);
                return Ok(Self {
                    tag: Some(tag),
                    ..Self::new(inner, file)?
                });
            }
            YamlDataOwned::Representation(text, style, tag) => {
                let scalar = ScalarOwned::parse_from_cow_and_metadata(
                    text.into(),
                    *style,
                    tag.clone().map(Cow::Owned).as_ref(),
                );
                let scalar = scalar.ok_or((line, "a value does not match its tag"))?;
                let tag = tag.as_ref().filter(|tag| !tag.is_yaml_core_schema());
                return Ok(Self {
                    tag: tag.map(|tag| format!("{}{}", tag.handle, tag.suffix)),
                    ..Self::at(line, Kind::Scalar(value(&scalar)), file)
                });
            }
            YamlDataOwned::Alias(_) | YamlDataOwned::BadValue => {
                return Err((line, "invalid value"));
            }
        };
        Ok(Self::at(line, kind, file))
    }

    fn at(line: usize, kind: Kind, file: &Arc<File>) -> Self {
        Self {
            line,
            tag: None,
            kind,
            key_line: line,
            file: Arc::clone(file),
        }
    }

    /// A null value in a line of a file that is not YAML.
    pub(super) fn null(path: &Path, line: usize) -> Self {
        let file = File {
            path: path.to_owned(),
            ..File::default()
        };
        Self::at(line, Kind::Scalar(Value::Null), &Arc::new(file))
    }

    /// Another single value at the same position.
    pub(super) fn with_scalar(&self, value: impl Into<Value>) -> Self {
        Self::at(self.key_line, Kind::Scalar(value.into()), &self.file)
    }

    /// A list at the same position.
    pub(super) fn with_items(&self, items: Vec<Self>) -> Self {
        Self::at(self.key_line, Kind::List(items), &self.file)
    }

    /// A map at the same position.
    pub(super) fn with_entries(&self, entries: Vec<(String, Self)>) -> Self {
        Self::at(self.key_line, Kind::Map(entries), &self.file)
    }

    /// The same value with all of its parts at the position of another.
    pub(super) fn moved_to(&self, position: &Self) -> Self {
        let moved = |(key, node): &(String, Self)| (key.clone(), node.moved_to(position));
        match &self.kind {
            Kind::Scalar(value) => position.with_scalar(value.clone()),
            Kind::List(items) => {
                position.with_items(items.iter().map(|item| item.moved_to(position)).collect())
            }
            Kind::Map(entries) => position.with_entries(entries.iter().map(moved).collect()),
        }
    }

    /// The file that contains it.
    pub(super) fn path(&self) -> &Path {
        &self.file.path
    }

    /// An error that names its file and the line of its key.
    pub(super) fn wrong(&self, detail: impl Into<String>) -> TaskError {
        TaskError::Line {
            path: self.file.path.clone(),
            line: self.key_line,
            detail: detail.into(),
        }
    }

    /// Its approximate memory in bytes, without that of its items or entries.
    pub(super) fn own_bytes(&self) -> usize {
        NODE_BYTES + self.as_str().map_or(0, str::len)
    }

    /// Whether it is a map.
    pub(super) fn is_map(&self) -> bool {
        matches!(self.kind, Kind::Map(_))
    }

    /// Whether it is null, as the value of a key with nothing after it is.
    pub(super) fn is_null(&self) -> bool {
        matches!(self.kind, Kind::Scalar(Value::Null))
    }

    /// The string, if it is one.
    pub(super) fn as_str(&self) -> Option<&str> {
        if let Kind::Scalar(value) = &self.kind {
            value.as_str()
        } else {
            None
        }
    }

    /// A value of a map.
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        self.entries()
            .iter()
            .find(|(name, _)| name == key)
            .map(|(_, node)| node)
    }

    /// The entries of a map; none of anything else.
    pub(super) fn entries(&self) -> &[(String, Self)] {
        if let Kind::Map(entries) = &self.kind {
            entries
        } else {
            &[]
        }
    }

    /// The items of a list; none of anything else.
    pub(super) fn items(&self) -> &[Self] {
        if let Kind::List(items) = &self.kind {
            items
        } else {
            &[]
        }
    }

    /// Whether it is a list.
    pub(super) fn is_list(&self) -> bool {
        matches!(self.kind, Kind::List(_))
    }

    /// The text of a single value.
    pub(super) fn text(&self) -> Option<String> {
        match &self.kind {
            Kind::Scalar(Value::String(text)) => Some(text.clone()),
            Kind::Scalar(Value::Null) | Kind::List(_) | Kind::Map(_) => None,
            Kind::Scalar(other) => Some(other.to_string()),
        }
    }

    /// The number of a single value.
    pub(super) fn number(&self) -> Option<f64> {
        if let Kind::Scalar(value) = &self.kind {
            value.as_f64()
        } else {
            None
        }
    }

    /// The value without its lines.
    pub(super) fn json(&self) -> Value {
        match &self.kind {
            Kind::Scalar(value) => value.clone(),
            Kind::List(items) => items.iter().map(Self::json).collect(),
            Kind::Map(_) => Value::Object(self.fields()),
        }
    }

    /// The entries of a map without their lines.
    pub(super) fn fields(&self) -> Map<String, Value> {
        self.entries()
            .iter()
            .map(|(key, node)| (key.clone(), node.json()))
            .collect()
    }
}

/// The value of a YAML text; `None` if it is invalid.
pub(crate) fn parse_yaml(text: &str) -> Option<Value> {
    Source::new(Path::new(""), text)
        .ok()
        .map(|source| source.root.json())
}

/// JSON without the two things that YAML parsers reject in it: tabs, and escaped surrogate pairs. Other text is unchanged.
fn json_as_yaml(text: &str) -> Cow<'_, str> {
    static ESCAPES: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"\t|\\\\|\\u[dD][89abAB]..\\u[dD][c-fC-F]..").expect("the pattern is valid")
    });
    if serde_json::from_str::<serde::de::IgnoredAny>(text).is_err() {
        return Cow::Borrowed(text);
    }
    ESCAPES.replace_all(text, |found: &Captures<'_>| match found.get_match().as_str() {
        "\t" => " ".to_owned(),
        r"\\" => r"\\".to_owned(),
        pair => serde_json::from_str(&format!("\"{pair}\"")).unwrap_or_default(),
    })
}

/// The documents of a text. Values keep their tags, which the loader drops where it turns them into numbers itself.
fn documents(text: &str, file: &mut File) -> Result<Vec<MarkedYamlOwned>, (usize, String)> {
    let described = |error: &ScanError| (error.marker().line(), error.info().to_owned());
    let mut loader = YamlLoader::<MarkedYamlOwned>::default();
    loader.early_parse(false);
    let mut depth = 0_usize;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| described(&error))?;
        match event {
            Event::SequenceStart(..) | Event::MappingStart(..) => depth += 1,
            Event::SequenceEnd | Event::MappingEnd => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err((span.start.line(), "lists are nested too deeply".to_owned()));
        }
        if let Event::Scalar(_, _, 1.., _) | Event::SequenceStart(1.., _) | Event::MappingStart(1.., _) =
            event
        {
            file.anchors.push(span.start.line());
        }
        loader.on_event(event, span);
    }
    loader.error().map_or(Ok(()), |error| Err(described(error)))?;
    let documents = loader.into_documents();
    let has_content = |document: &&MarkedYamlOwned| {
        matches!(
            document.data,
            YamlDataOwned::Mapping(_) | YamlDataOwned::Sequence(_)
        )
    };
    file.second_document = documents
        .iter()
        .skip(1)
        .find(has_content)
        .map(|document| document.span.start.line());
    Ok(documents)
}

/// Brings in the maps under `<<`, whose own keys go last.
fn merged(map: Vec<(String, Node)>) -> Vec<(String, Node)> {
    let (others, mut map): (Vec<_>, Vec<_>) = map.into_iter().partition(|(key, _)| key == "<<");
    for (_, other) in others {
        for entries in std::iter::once(&other).chain(other.items()).map(Node::entries) {
            let new: Vec<_> = entries
                .iter()
                .filter(|(key, _)| map.iter().all(|(name, _)| name != key))
                .cloned()
                .collect();
            map.extend(new);
        }
    }
    map
}

fn value(scalar: &ScalarOwned) -> Value {
    match scalar {
        ScalarOwned::Null => Value::Null,
        ScalarOwned::Boolean(value) => Value::from(*value),
        ScalarOwned::Integer(value) => Value::from(*value),
        ScalarOwned::FloatingPoint(value) => Value::from(value.into_inner()),
        ScalarOwned::String(value) => Value::from(value.as_str()),
    }
}
