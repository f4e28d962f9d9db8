//! Data for questions that need no truth: it is read with its labels where it has some, and else without.

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_node_data::{DatasetFile, ReadOptions};
use fieldmark_package::place;
use fieldmark_prediction::Signature;
use tempfile::TempDir;

use fieldmark_results::CommandError;

use crate::Fact;
use crate::data;
use crate::host::{Host, is_image};
use crate::structured::{kind_of, refuse_structured};

/// The folder that pictures without labels are laid out in; their ids begin with it.
pub(crate) const CLASS: &str = "0/";

/// A dataset, with what was decided about it.
#[derive(Debug)]
pub struct Opened {
    /// The dataset.
    pub file: DatasetFile,
    /// What was decided about it.
    pub notes: Vec<String>,
    /// Without labels, the targets of its records mean nothing.
    pub has_labels: bool,
    /// Pictures without labels, laid out as one class. They can be read as long as this is kept.
    pub laid_out: Option<TempDir>,
}

/// A dataset that was added, or any file or folder.
///
/// # Errors
/// As [`data::open`], and for a structured target.
pub fn open(host: &dyn Host, (name, how): (&str, &ReadOptions), model: &Signature) -> anyhow::Result<Opened> {
    refuse_structured(name, kind_of(host, (name, how), &[]))?;
    let mut laid_out = None;
    let (file, sample) = match data::open(host, (name, how), &[model]) {
        Err(error) if is_invalid(&error) && host.dataset(name)?.is_none() => {
            laid_out = as_one_class(Path::new(name))?;
            let path = laid_out
                .as_ref()
                .map_or(name.into(), |folder| folder.path().to_string_lossy());
            let options = ReadOptions {
                may_lack_label: true,
                ..how.clone()
            };
            data::found(&path, options, &[model]).map_err(|other| match laid_out {
                // The user knows the pictures by their names, not by the place of their copies.
                Some(_) => {
                    let message = other.to_string().replace(&format!("{path}/{CLASS}"), "");
                    CommandError::new("invalid", message).into()
                }
                // The first error may only be that labels are missing, which is allowed here.
                None => other,
            })?
        }
        opened => opened?,
    };
    host.observe(&Fact::of_data(file.summary().kind));
    Ok(Opened {
        has_labels: !file.reading().may_lack_label,
        file,
        notes: sample.listed_notes(),
        laid_out,
    })
}

fn is_invalid(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<CommandError>()
        .is_some_and(|error| error.code == "invalid")
}

/// A folder in which one picture, or those that lie loose in a folder, are one class; nothing where there are none, or folders too.
fn as_one_class(path: &Path) -> anyhow::Result<Option<TempDir>> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let alone = path.is_file().then(|| path.to_owned());
    let paths: Vec<_> = entries.map(|entry| entry.path()).chain(alone).collect();
    if paths
        .iter()
        .any(|path| path.is_dir() || path.extension().is_some_and(|ending| ending == "csv"))
        || !paths.iter().any(|path| is_image(path))
    {
        return Ok(None);
    }
    let made = tempfile::tempdir().context("cannot create a temporary directory")?;
    let class = made.path().join(CLASS);
    // Copies of private pictures are their owner's alone.
    std::os::unix::fs::DirBuilderExt::mode(&mut fs::DirBuilder::new(), 0o700).create(&class)?;
    for path in paths.iter().filter(|path| is_image(path)) {
        let to = class.join(path.file_name().unwrap_or_default());
        place::share(path, &to).with_context(|| format!("{}: cannot read the file", path.display()))?;
    }
    Ok(Some(made))
}
