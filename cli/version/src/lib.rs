//! The version and commit of a build.
//!
//! A build script would recompile its whole package after every commit. A macro recompiles only the crate that calls it.

use std::path::Path;
use std::process::Command;

use proc_macro::TokenStream;

/// Expands to a string such as `0.3.0 (1a2b3c4d)`, or to the version alone without git or outside a clone. The calling package
/// must be directly below the root of the workspace.
#[proc_macro]
pub fn version(_: TokenStream) -> TokenStream {
    let commit = rev_parse(&["--short=8", "HEAD"]).map(|commit| format!(" ({commit})"));
    let version = format!("{}{}", env!("CARGO_PKG_VERSION"), commit.unwrap_or_default());
    // Cargo watches included files, and a commit or checkout changes at least one of these.
    let branch = rev_parse(&["--symbolic-full-name", "HEAD"]);
    let watched: Vec<String> = ["HEAD", "logs/HEAD", "reftable/tables.list"]
        .into_iter()
        .chain(branch.as_deref())
        .filter_map(|name| rev_parse(&["--git-path", name]))
        .filter(|path| Path::new(path).is_file())
        .map(|path| format!("const _: &[u8] = include_bytes!({path:?});"))
        .collect();
    let code = format!("{{ {} {version:?} }}", watched.concat());
    code.parse().expect("debug formatting escapes the strings")
}

/// Names the repository explicitly: a source archive may be unpacked inside another one.
fn rev_parse(arguments: &[&str]) -> Option<String> {
    let package = std::env::var_os("CARGO_MANIFEST_DIR")?;
    let mut git = Command::new("git");
    git.arg("--git-dir")
        .arg(Path::new(&package).with_file_name(".git"));
    let output = git.arg("rev-parse").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
