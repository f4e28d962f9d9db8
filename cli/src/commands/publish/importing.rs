//! `publish MODEL` for a model that is not a package yet: imports it as `import` does, or finds the package of an earlier run.
//!
//! A hidden file, which is not published, records what the package was imported from. So a repeated command keeps the user's edits,
//! and never publishes the package of another model. A local model that has changed is imported again.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::Context as _;
use fieldmark_package::starter::Started;
use fieldmark_package::transformers::EXPORTED_ENTRY;
use fieldmark_package::{Package, PackageError};
use fieldmark_protocol::card::Card;
use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_FILE};

use crate::args::models::Import;
use crate::args::{self, Global};
use crate::commands::invite::quoted;
use crate::commands::packages;
use crate::failure::{Exit, Failure, classify};
use crate::output::{Output, causes};

const SOURCE_FILE: &str = ".fieldmark-imported-from";

/// The package directory to publish.
pub(super) struct Located {
    pub(super) folder: PathBuf,
    /// What an import that has just run asks the author to review.
    pub(super) warnings: Vec<String>,
}

fn import_of(args: &args::Publish) -> Import {
    let mut import = Import {
        from: args.dir.clone(),
        license: args.license.clone(),
        labels: args.labels.clone(),
        no_onnx: args.no_onnx,
        ..Import::default()
    };
    if let Some(python) = &args.python {
        import.runner.python.clone_from(python);
    }
    import
}

/// The package that the argument of `publish` names, which is imported if necessary.
pub(super) fn package(global: &Global, args: &args::Publish, out: &Output) -> anyhow::Result<Located> {
    if is_package(&args.dir) {
        if args.python.is_some() {
            let message = "--python applies to a model that is imported; a package runs with the node's interpreter, so omit it";
            return Err(Failure::usage(message).into());
        }
        return existing(args.dir.clone(), args);
    }
    let import = import_of(args);
    let named = packages::locate(&args.dir, out)?;
    let source = match &named {
        Some(model) => format!("{} at {}\n", args.dir.display(), model.commit()),
        None => describe_local(&crate::commands::absolute(&args.dir)?)
            .with_context(|| format!("cannot read {}", args.dir.display()))?,
    };
    let known = named.as_ref().map(|model| PathBuf::from(model.name()));
    if let Some(folder) = known.filter(|folder| is_package(folder)) {
        return reuse(folder, &source, args, out);
    }
    match packages::create(global, &import, named.as_ref(), true, out) {
        Ok(started) => imported(started, &source, out),
        // Only the import knows the directory of a local model, whose name may be stored inside it.
        Err(error) => match error.downcast_ref::<PackageError>() {
            Some(PackageError::Exists { path }) if path.ends_with(MANIFEST_FILE) => {
                let folder = path.parent().unwrap_or(path);
                let has_changed =
                    fs::read_to_string(folder.join(SOURCE_FILE)).is_ok_and(|earlier| earlier != source);
                if named.is_none()
                    && has_changed
                    && let Some(started) = import_again(global, folder, args, out)?
                {
                    return imported(started, &source, out);
                }
                reuse(folder.to_owned(), &source, args, out)
            }
            _ => Err(import_failure(error, &args.dir)),
        },
    }
}

/// Replaces the package of an earlier import, and keeps its card and licence. Returns `None`, and changes nothing, if the new model
/// has other labels, or another positive class or kind of decision, which the user may have edited.
fn import_again(
    global: &Global,
    folder: &Path,
    args: &args::Publish,
    out: &Output,
) -> anyhow::Result<Option<Started>> {
    existing(folder.to_owned(), args)?;
    let earlier = Package::read(folder)?;
    let old = &earlier.manifest().model;
    if args.dir.canonicalize()?.starts_with(folder.canonicalize()?) {
        return Ok(None);
    }
    let scratch = tempfile::Builder::new()
        .prefix(&format!(".{}-", earlier.title()))
        .tempdir_in(".")?;
    let import = Import {
        dir: Some(scratch.path().join(&old.name)),
        ..import_of(args)
    };
    let mut started = packages::create(global, &import, None, true, out)
        .map_err(|error| import_failure(error, &args.dir))?;
    let package = Package::read(&started.folder)?;
    let new = &package.manifest().model;
    if new.labels != old.labels
        || new.positive != old.positive
        || new.threshold.is_some() != old.threshold.is_some()
    {
        return Ok(None);
    }
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let target = started.folder.join(&name);
        let is_license = name.to_string_lossy().starts_with("LICEN") && folder.join(&name).is_file();
        if name == CARD_FILE || is_license && !target.exists() {
            // The imported card may be a link to the model's own.
            fs::remove_file(&target).ok();
            fs::copy(folder.join(&name), target)?;
        }
    }
    started.written.retain(|name| *name != CARD_FILE);
    let backup = scratch.keep().join(earlier.title());
    fs::rename(folder, &backup)?;
    fs::rename(&started.folder, folder)?;
    out.note(&format!(
        "the model has changed; its card is kept, and the earlier package is now in {}",
        backup.display()
    ));
    folder.clone_into(&mut started.folder);
    Ok(Some(started))
}

fn is_package(folder: &Path) -> bool {
    folder.join(MANIFEST_FILE).symlink_metadata().is_ok()
}

fn imported(mut started: Started, source: &str, out: &Output) -> anyhow::Result<Located> {
    let path = started.folder.join(SOURCE_FILE);
    fs::write(&path, source).with_context(|| format!("cannot write {}", path.display()))?;
    let package = Package::read(&started.folder).ok();
    let restriction = package.and_then(|package| package.origin()?.restriction());
    let mut warnings = std::mem::take(&mut started.open);
    // `publish` has its own checks of the card and of redistribution.
    warnings.retain(|line| {
        !line.starts_with(CARD_FILE)
            && restriction
                .as_ref()
                .is_none_or(|why| !line.starts_with(why.as_str()))
    });
    out.note(&packages::describe(&started));
    Ok(Located {
        folder: started.folder,
        warnings,
    })
}

/// The package that is in the import's place, if it is of the same source.
fn reuse(folder: PathBuf, source: &str, args: &args::Publish, out: &Output) -> anyhow::Result<Located> {
    let (model, package) = (shell_word(&args.dir), shell_word(&Path::new(".").join(&folder)));
    if fs::read_to_string(folder.join(SOURCE_FILE)).ok().as_deref() != Some(source) {
        let message = format!(
            "{package} is already a package, which this command did not import from the current version of {model}. To publish that \
             package, run `fieldmark publish {package}`. Otherwise move it away, and repeat the command with --next-version"
        );
        return Err(Failure::new("conflict", message).into());
    }
    out.note(&format!("using {package}, which was imported from {model}"));
    existing(folder, args)
}

/// A package that exists keeps its card, so `--license` has to agree with that, and `--no-onnx` with its runtime.
fn existing(folder: PathBuf, args: &args::Publish) -> anyhow::Result<Located> {
    if args.no_onnx && folder.join(EXPORTED_ENTRY).exists() {
        let message = format!(
            "{} was already exported to ONNX; move it away and import the model again, or omit --no-onnx",
            folder.display()
        );
        return Err(Failure::usage(message).into());
    }
    let path = folder.join(CARD_FILE);
    let card = fs::read_to_string(&path)
        .ok()
        .and_then(|text| Card::parse(&text).ok());
    if let Some((asked, card)) = args.license.as_ref().zip(card)
        && card.license != *asked
    {
        let message = format!(
            "{}: the card declares the licence '{}' and will not be overwritten; edit the card, or omit --license",
            path.display(),
            card.license
        );
        return Err(Failure::usage(message).into());
    }
    Ok(Located {
        folder,
        warnings: Vec::new(),
    })
}

/// The errors of an import may name options that only `import` has.
fn import_failure(error: anyhow::Error, from: &Path) -> anyhow::Error {
    if classify(&error).0 == Exit::NotFound {
        return error;
    }
    let model = shell_word(from);
    let message = format!(
        "{model} is not a package, and importing it failed: {}\nTo pass import options other than --license, --labels, --no-onnx and --python, run \
         `fieldmark import --from {model}` with them, and publish the directory that it creates.",
        causes(&error)
    );
    // Scripts recognise a directory without a manifest by this exit code.
    match from.is_dir() {
        true => Failure::not_found(message).into(),
        false => Failure::new(classify(&error).1, message).into(),
    }
}

fn shell_word(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}

/// The path, size and modification time of a model's file, or of each file in its directory.
fn describe_local(path: &Path) -> io::Result<String> {
    let (mut lines, mut pending) = (Vec::new(), vec![path.to_owned()]);
    while let Some(path) = pending.pop() {
        let metadata = path.metadata()?;
        if !metadata.is_dir() {
            let modified = metadata.modified()?.duration_since(SystemTime::UNIX_EPOCH);
            let nanoseconds = modified.unwrap_or_default().as_nanos();
            lines.push(format!("{} {} {nanoseconds}\n", path.display(), metadata.len()));
            continue;
        }
        for entry in fs::read_dir(&path)? {
            let entry = entry?;
            let (inner, is_hidden) = (
                entry.path(),
                entry.file_name().as_encoded_bytes().starts_with(b"."),
            );
            // The package may be created inside the model's directory. Links to directories could form a cycle.
            if !is_hidden && (inner.is_file() || entry.file_type()?.is_dir() && !is_package(&inner)) {
                pending.push(inner);
            }
        }
    }
    lines.sort();
    Ok(lines.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_changes_with_its_weights_but_not_with_its_package() {
        let model = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = model.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            describe_local(model.path()).unwrap()
        };
        let first = write("onnx/model.onnx", "weights");
        assert_eq!(write(".cache/lock", ""), first);
        assert_eq!(write("package/fieldmark.toml", ""), first);
        assert_ne!(write("onnx/model.onnx", "other weights"), first);
    }
}
