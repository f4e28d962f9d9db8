//! The Python source that the interpreter starts with, in the order in which its parts use each other. Except for
//! the Transformers adapter, it needs the standard library alone; `src/tests.rs` runs it.

const WIRE: &str = include_str!("bootstrap/wire.py");
const TENSORS: &str = include_str!("bootstrap/tensors.py");
const CONFINE: &str = include_str!("bootstrap/confine.py");
const FORKS: &str = include_str!("bootstrap/forks.py");
const ADAPTER: &str = concat!(
    include_str!("bootstrap/transformers.py"),
    include_str!("bootstrap/structured.py")
);
const GENERATION: &str = include_str!("bootstrap/generation.py");
const SERVER: &str = include_str!("bootstrap/serve.py");

/// Serves a release.
pub(crate) const SERVE: &[&str] = &[WIRE, TENSORS, CONFINE, FORKS, SERVER];
/// Serves a Transformers release.
pub(crate) const TRANSFORMERS: &[&str] = &[WIRE, TENSORS, CONFINE, FORKS, ADAPTER, GENERATION, SERVER];
/// Installs an environment.
pub(crate) const INSTALL: &[&str] = &[CONFINE, include_str!("bootstrap/install.py")];
/// Runs a script that converts a model.
pub(crate) const TOOL: &[&str] = &[CONFINE, include_str!("bootstrap/tool.py")];
