//! YAML whose values know their lines.

use std::{
    borrow::Cow,
    path::{Path, PathBuf},
};

use saphyr::{MarkedYamlOwned, ScalarOwned, ScanError, YamlDataOwned, YamlLoader};
use saphyr_parser::{Event, Parser, SpannedEventReceiver};
use serde_json::{Map, Value};

use crate::{DefinitionError, Task, TaskError, task::definition::Definition};

/// Deepest lists inside lists.
const DEPTH_MAX: usize = 64;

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
        let mut source = Self {
            path: path.to_owned(),
            root: Node {
                line: 1,
                tag: None,
                kind: Kind::Scalar(Value::Null),
            },
        };
        let documents = documents(text)
            .map_err(|(line, detail)| source.wrong(line, format!("invalid YAML: {detail}")))?;
        if let Some(document) = documents.first() {
            source.root = Node::new(document).map_err(|(line, detail)| source.wrong(line, detail))?;
        }
        Ok(source)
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

    /// Prepares the task. `lines` says where each of its keys comes from.
    pub(super) fn task(&self, definition: Definition, lines: &[(&str, usize)]) -> Result<Task, TaskError> {
        Task::try_from(definition).map_err(|error: DefinitionError| {
            let line = lines
                .iter()
                .find(|(key, _)| *key == error.key)
                .map_or(1, |(_, line)| *line);
            self.wrong(line, error.detail)
        })
    }
}

impl Node {
    fn new(yaml: &MarkedYamlOwned) -> Result<Self, (usize, &'static str)> {
        let line = yaml.span.start.line();
        let kind = match &yaml.data {
            YamlDataOwned::Value(scalar) => Kind::Scalar(value(scalar)),
            YamlDataOwned::Sequence(items) => Kind::List(
                items
                    .iter()
                    .map(|item| Self::new(item))
                    .collect::<Result<_, _>>()?,
            ),
            YamlDataOwned::Mapping(entries) => {
                let mut map: Vec<(String, Self)> = Vec::with_capacity(entries.len());
                for (key, item) in entries {
                    let key = Self::new(key)?.text().unwrap_or_default();
                    map.push((key, Self::new(item)?));
                }
                Kind::Map(merged(map))
            }
            YamlDataOwned::Tagged(tag, inner) => {
                let tag = format!("{}{}", tag.handle, tag.suffix);
                return Ok(Self {
                    tag: Some(tag),
                    ..Self::new(inner)?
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
                    line,
                    tag: tag.map(|tag| format!("{}{}", tag.handle, tag.suffix)),
                    kind: Kind::Scalar(value(&scalar)),
                });
            }
            YamlDataOwned::Alias(_) | YamlDataOwned::BadValue => {
                return Err((line, "invalid value"));
            }
        };
        Ok(Self {
            line,
            tag: None,
            kind,
        })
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

/// The documents of a text. Values keep their tags, which the loader drops where it turns them into numbers itself.
fn documents(text: &str) -> Result<Vec<MarkedYamlOwned>, (usize, String)> {
    let told = |error: &ScanError| (error.marker().line(), error.info().to_owned());
    let mut loader = YamlLoader::<MarkedYamlOwned>::default();
    loader.early_parse(false);
    let mut depth = 0_usize;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| told(&error))?;
        match event {
            Event::SequenceStart(..) | Event::MappingStart(..) => depth += 1,
            Event::SequenceEnd | Event::MappingEnd => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err((span.start.line(), "lists are nested too deeply".to_owned()));
        }
        loader.on_event(event, span);
    }
    loader.error().map_or(Ok(()), |error| Err(told(error)))?;
    Ok(loader.into_documents())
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
