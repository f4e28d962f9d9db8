//! The files that a configuration refers to with `file://`, globs and `$ref`.
//!
//! Only files inside the configuration's directory are read, because their content is sent to a model and the configuration may be
//! untrusted. Scripts are never run and URLs are never fetched.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    path::{Component, Path, PathBuf},
};

use super::{Node, Source, unsupported};
use crate::{TaskError, imported::yaml::DEPTH_MAX, task::file::read_text};

/// Most files that one glob may match.
const MATCHES_MAX: usize = 10_000;
/// Most bytes of values after all references are resolved.
const BYTES_MAX: usize = 512 << 20;

const WILDCARDS: [char; 3] = ['*', '?', '['];

const SCRIPTS: [&str; 16] = [
    "bash", "bat", "cjs", "cmd", "cts", "exe", "go", "js", "mjs", "mts", "pl", "ps1", "py", "rb", "sh", "ts",
];
const BINARIES: [&str; 31] = [
    "aac", "aif", "aiff", "avi", "avif", "bmp", "flac", "gif", "heic", "heif", "ico", "jpeg", "jpg", "m4a",
    "m4v", "mkv", "mov", "mp3", "mp4", "ogg", "opus", "pdf", "png", "svg", "tif", "tiff", "wav", "webm",
    "webp", "xls", "xlsx",
];

/// Access to the configuration's directory.
pub(super) struct Files {
    /// As the user wrote it; empty for the working directory.
    directory: PathBuf,
    canonical: PathBuf,
    bytes: Cell<usize>,
    /// The top-level keys that a `$ref` points into, with their files.
    referenced: RefCell<BTreeSet<(PathBuf, String)>>,
}

/// Where a `$ref` is being resolved.
#[derive(Clone, Copy)]
struct Scope<'a> {
    root: &'a Node,
    depth: usize,
    /// Whether the value may be a JSON schema, whose own `$ref`s are kept.
    is_schema: bool,
}

impl Files {
    pub(super) fn beside(configuration: &Path) -> Result<Self, TaskError> {
        let directory = configuration.parent().unwrap_or(Path::new("")).to_owned();
        let canonical = directory
            .join(".")
            .canonicalize()
            .map_err(|source| TaskError::Unreadable {
                path: directory.clone(),
                source,
            })?;
        Ok(Self {
            directory,
            canonical,
            bytes: Cell::new(0),
            referenced: RefCell::default(),
        })
    }

    /// The files that a path or glob names, in alphabetical order. There is at least one.
    pub(super) fn matching(&self, at: &Node, reference: &str) -> Result<Vec<PathBuf>, TaskError> {
        self.matching_in(&self.directory, at, reference)
    }

    /// As [`Self::matching`], relative to the file that contains the reference.
    pub(super) fn matching_beside(&self, at: &Node, reference: &str) -> Result<Vec<PathBuf>, TaskError> {
        self.matching_in(at.path().parent().unwrap_or(&self.directory), at, reference)
    }

    /// The one file that a reference names.
    pub(super) fn one(&self, at: &Node, reference: &str) -> Result<PathBuf, TaskError> {
        match self.matching(at, reference)?.as_slice() {
            [path] => Ok(path.clone()),
            _ => Err(at.wrong(format!("{reference} matches several files; name one"))),
        }
    }

    pub(super) fn text(&self, at: &Node, path: &Path) -> Result<String, TaskError> {
        let text = read_text(path).map_err(|error| {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            at.wrong(format!("{error}: {}", cause.unwrap_or_default()))
        })?;
        self.charge(at, text.len())?;
        Ok(text)
    }

    /// The value of a YAML or JSON file. Its `$ref`s are not resolved.
    pub(super) fn data(&self, at: &Node, path: &Path) -> Result<Node, TaskError> {
        let source = Source::new(path, &self.text(at, path)?)?;
        check(&source)?;
        Ok(source.root)
    }

    /// The value of a YAML or JSON file that is part of the configuration, with its `$ref`s resolved.
    pub(super) fn part(&self, at: &Node, path: &Path) -> Result<Node, TaskError> {
        self.resolved_root(&self.data(at, path)?)
    }

    /// The value of the configuration, with its `$ref`s resolved.
    pub(super) fn dereferenced(&self, source: &Source) -> Result<Node, TaskError> {
        check(source)?;
        self.resolved_root(&source.root)
    }

    /// Whether a `$ref` points into a top-level key.
    pub(super) fn is_referenced(&self, source: &Source, key: &str) -> bool {
        self.referenced
            .borrow()
            .contains(&(source.path.clone(), key.to_owned()))
    }

    /// Replaces `file://` strings with the files' contents, except in `vars`, as promptfoo does in the files that it loads.
    pub(super) fn inlined(&self, node: &Node) -> Result<Node, TaskError> {
        if node.is_list() {
            let items = node.items().iter().map(|item| self.inlined(item));
            return Ok(node.with_items(items.collect::<Result<_, _>>()?));
        }
        if node.is_map() {
            let entries = node.entries().iter().map(|(key, value)| {
                Ok((
                    key.clone(),
                    if key == "vars" {
                        value.clone()
                    } else {
                        self.inlined(value)?
                    },
                ))
            });
            return Ok(node.with_entries(entries.collect::<Result<_, TaskError>>()?));
        }
        let Some(reference) = file_reference(node) else {
            return Ok(node.clone());
        };
        let path = self.one(node, reference)?;
        match extension(&path).as_str() {
            "json" | "yaml" | "yml" => self.data(node, &path),
            "csv" => Err(unsupported(node, "a CSV file in this place")),
            _ => Ok(node.with_scalar(self.text(node, &path)?)),
        }
    }

    /// Counts memory against the limit for a configuration.
    pub(super) fn charge(&self, at: &Node, bytes: usize) -> Result<(), TaskError> {
        self.bytes.set(self.bytes.get().saturating_add(bytes));
        if self.bytes.get() > BYTES_MAX {
            return Err(at.wrong(format!(
                "the configuration expands to more than {BYTES_MAX} bytes; split it"
            )));
        }
        Ok(())
    }

    fn matching_in(&self, directory: &Path, at: &Node, reference: &str) -> Result<Vec<PathBuf>, TaskError> {
        let name = reference.strip_prefix("file://").unwrap_or(reference);
        if let Some((scheme, _)) = name.split_once("://") {
            return Err(unsupported(at, format!("{scheme}://")));
        }
        if name.contains("{{") {
            return Err(unsupported(at, format!("a template in the path {name}")));
        }
        refuse_format(at, name)?;
        let outside = || {
            at.wrong(format!(
                "{name} is outside the configuration's directory; copy it into that directory"
            ))
        };
        let path = directory.join(name);
        let paths = if path.exists() || !name.contains(WILDCARDS) {
            vec![path]
        } else if self.confines(directory, name) {
            globbed(directory, name).map_err(|detail| at.wrong(format!("{name} {detail}")))?
        } else {
            return Err(outside());
        };
        for path in &paths {
            let canonical = path
                .canonicalize()
                .map_err(|error| at.wrong(format!("cannot read {}: {error}", path.display())))?;
            if !canonical.starts_with(&self.canonical) {
                return Err(outside());
            }
            if !canonical.is_file() {
                return Err(at.wrong(format!(
                    "{name} is not a file; for a directory, use a glob such as DIRECTORY/*"
                )));
            }
            refuse_format(at, &path.to_string_lossy())?;
        }
        Ok(paths)
    }

    /// Whether a glob only searches the configuration's directory.
    fn confines(&self, directory: &Path, glob: &str) -> bool {
        let parts = Path::new(glob).components();
        let is_literal = |part: &Component<'_>| !part.as_os_str().to_string_lossy().contains(WILDCARDS);
        let start: PathBuf = parts.clone().take_while(is_literal).collect();
        let start = directory.join(start).join(".").canonicalize();
        start.ok().is_none_or(|start| start.starts_with(&self.canonical))
            && parts
                .skip_while(is_literal)
                .all(|part| part != Component::ParentDir)
    }

    fn resolved_root(&self, root: &Node) -> Result<Node, TaskError> {
        self.resolved(
            root,
            Scope {
                root,
                depth: 0,
                is_schema: false,
            },
        )
    }

    fn resolved(&self, node: &Node, scope: Scope<'_>) -> Result<Node, TaskError> {
        self.charge(node, node.own_bytes())?;
        if scope.depth > 2 * DEPTH_MAX {
            return Err(node.wrong("a $ref is circular or nested too deeply"));
        }
        let scope = Scope {
            depth: scope.depth + 1,
            ..scope
        };
        if node.is_list() {
            let items = node.items().iter().map(|item| self.resolved(item, scope));
            return Ok(node.with_items(items.collect::<Result<_, _>>()?));
        }
        if !node.is_map() {
            return Ok(node.clone());
        }
        let target = node
            .get("$ref")
            .map(|reference| self.target(reference, scope))
            .transpose()?
            .flatten();
        let mut entries = Vec::new();
        for (key, value) in node
            .entries()
            .iter()
            .filter(|(key, _)| key != "$ref" || target.is_none())
        {
            let is_schema = scope.is_schema || key == "value" || key == "config";
            entries.push((key.clone(), self.resolved(value, Scope { is_schema, ..scope })?));
        }
        match target {
            Some(target) if entries.is_empty() || !target.is_map() => return Ok(target),
            Some(target) => entries.extend(
                target
                    .entries()
                    .iter()
                    .filter(|(key, _)| node.get(key).is_none())
                    .cloned(),
            ),
            None => {}
        }
        Ok(node.with_entries(entries))
    }

    /// What `#/a/b` or `file.yaml#/a/b` points to; `None` if it is not a reference within the configuration.
    fn target(&self, reference: &Node, scope: Scope<'_>) -> Result<Option<Node>, TaskError> {
        let Some(text) = reference
            .as_str()
            .filter(|text| !(scope.is_schema && *text == "#"))
        else {
            return Ok(None);
        };
        let (file, pointer) = text.split_once('#').unwrap_or((text, ""));
        let other = match file {
            "" => None,
            _ => self
                .matching_beside(reference, file)?
                .first()
                .map(|path| self.data(reference, path))
                .transpose()?,
        };
        let root = other.as_ref().unwrap_or(scope.root);
        let steps: Vec<String> = pointer
            .split('/')
            .skip(1)
            .map(|step| step.replace("~1", "/").replace("~0", "~"))
            .collect();
        let target = steps.iter().try_fold(root, |node, step| {
            node.get(step)
                .or_else(|| node.items().get(step.parse::<usize>().ok()?))
        });
        let Some(target) = target else {
            if scope.is_schema && other.is_none() {
                return Ok(None);
            }
            return Err(reference.wrong(format!("$ref points to {text}, which does not exist")));
        };
        if let Some(key) = steps.into_iter().next() {
            self.referenced.borrow_mut().insert((root.path().to_owned(), key));
        }
        self.resolved(target, Scope { root, ..scope }).map(Some)
    }
}

/// The string, if it starts with `file://`.
pub(super) fn file_reference(node: &Node) -> Option<&str> {
    node.as_str().filter(|text| text.starts_with("file://"))
}

/// The lowercase extension, without a suffix such as `:function` or `#sheet`.
pub(super) fn extension(path: &Path) -> String {
    let name = path
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    let script = SCRIPTS
        .iter()
        .find(|script| name.contains(&format!(".{script}:")));
    let last = || name.rsplit_once('.').and_then(|(_, last)| last.split('#').next());
    script.copied().or_else(last).unwrap_or_default().to_owned()
}

pub(super) fn is_script(name: &str) -> bool {
    SCRIPTS.contains(&extension(Path::new(name)).as_str())
}

fn refuse_format(at: &Node, name: &str) -> Result<(), TaskError> {
    if is_script(name) {
        return Err(unsupported(at, format!("running the script {name}")));
    }
    if BINARIES.contains(&extension(Path::new(name)).as_str()) {
        return Err(unsupported(at, format!("the format of {name}")));
    }
    Ok(())
}

fn check(source: &Source) -> Result<(), TaskError> {
    source.refuse_documents()?;
    source.refuse_programs(&source.root)
}

fn globbed(directory: &Path, pattern: &str) -> Result<Vec<PathBuf>, String> {
    let pattern = Path::new(&glob::Pattern::escape(&directory.to_string_lossy())).join(pattern);
    let matches = glob::glob(&pattern.to_string_lossy())
        .map_err(|error| format!("is not a valid glob: {}", error.msg))?;
    let paths = matches.take(MATCHES_MAX + 1).collect::<Result<Vec<_>, _>>();
    let mut paths = paths.map_err(|error| format!("cannot be expanded: {error}"))?;
    if paths.len() > MATCHES_MAX {
        return Err(format!("matches more than {MATCHES_MAX} files"));
    }
    let is_hidden = |path: &PathBuf| {
        path.file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
    };
    paths.retain(|path| path.is_file() && !is_hidden(path));
    if paths.is_empty() {
        return Err("matches no files".to_owned());
    }
    Ok(paths)
}
