//! Files of challenges and campaigns: read, signed by the node, and every mistake told with its line.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::challenges::Mistake;
use fieldmark_node_core::specs::spec_file::{Spec, SpecFile};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::answer::Answer;
use crate::args::Global;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;

/// A file that can be understood.
pub(super) struct Written<'p, S> {
    path: &'p Path,
    file: SpecFile<S>,
}

impl<'p, S: Spec + Serialize> Written<'p, S> {
    pub(super) fn read(path: &'p Path) -> anyhow::Result<Self> {
        let content =
            std::fs::read(path).with_context(|| format!("{}: cannot read the file", path.display()))?;
        let what = format!("not a valid {} file", S::WHAT);
        let file = SpecFile::read(&content).map_err(|mistakes| refusal(path, &what, &mistakes, "invalid"))?;
        Ok(Self { path, file })
    }

    pub(super) fn spec(&self) -> &S {
        &self.file.spec
    }

    pub(super) fn spec_mut(&mut self) -> &mut S {
        &mut self.file.spec
    }

    /// Has the node sign what the file says.
    pub(super) fn sign<T: DeserializeOwned>(
        &self,
        global: &Global,
        route: &str,
    ) -> anyhow::Result<Answer<T>> {
        let signed = Client::connect(global).and_then(|client| client.post(route, self.spec()));
        signed.map_err(|error| {
            // What is wrong with the file is told without a node, too.
            let mistakes = match error.downcast_ref::<Failure>() {
                Some(failure) if !failure.mistakes.is_empty() => failure.mistakes.clone(),
                _ => self.spec().mistakes(),
            };
            let refused = self.refused(&mistakes, "not-found");
            refused.err().map_or(error, anyhow::Error::from)
        })
    }

    /// The refusal of a file with these mistakes, if there are any. `unknown` is the code where the node does not know a name,
    /// and nothing else is wrong.
    pub(super) fn refused(&self, mistakes: &[Mistake], unknown: &str) -> Result<(), Failure> {
        if mistakes.is_empty() {
            return Ok(());
        }
        let is_unknown = mistakes.iter().all(|mistake| mistake.is_unknown);
        let code = if is_unknown { unknown } else { "invalid" };
        let what = format!("cannot create this {}", S::WHAT);
        Err(refusal(self.path, &what, &self.file.located(mistakes), code))
    }
}

/// The absolute path of public rows, as the node takes it.
pub(super) fn public_rows(path: &Path, out: &Output) -> anyhow::Result<String> {
    let found = path
        .canonicalize()
        .with_context(|| format!("{}: cannot read the public rows", path.display()))?;
    out.note(&format!(
        "the rows of {} get no privacy protection: their quantiles and frequent values are published as bin edges or levels",
        path.display()
    ));
    Ok(found.to_string_lossy().into_owned())
}

/// Names a file's mistakes, one a line if there are several.
fn refusal(path: &Path, what: &str, mistakes: &[String], code: &str) -> Failure {
    let message = match mistakes {
        [one] => format!("{}: {one}", path.display()),
        several => format!("{}: {what}\n  {}", path.display(), several.join("\n  ")),
    };
    Failure::new(code, message)
}
