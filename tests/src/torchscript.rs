//! Models written down as code.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use zip::write::SimpleFileOptions;

/// Writes a TorchScript archive as `torch.jit.save` lays it out, for a module `Net` without weights.
///
/// # Errors
/// When the file cannot be written.
pub fn torchscript(path: &Path, code: &str) -> Result<()> {
    write(path, code, b"\x80\x02c__torch__\nNet\nq\x00)\x81}b.")
}

/// The same for a module with the attribute `flag : bool`, which starts as false.
///
/// # Errors
/// When the file cannot be written.
pub fn torchscript_with_flag(path: &Path, code: &str) -> Result<()> {
    write(
        path,
        code,
        b"\x80\x02c__torch__\nNet\nq\x00)\x81}(X\x04\x00\x00\x00flag\x89ub.",
    )
}

fn write(path: &Path, code: &str, pickle: &[u8]) -> Result<()> {
    let file = File::create(path).with_context(|| format!("cannot create {}", path.display()))?;
    let mut archive = zip::ZipWriter::new(file);
    let stored = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    let entries: [(&str, &[u8]); 4] = [
        ("net/data.pkl", pickle),
        ("net/code/__torch__.py", code.as_bytes()),
        ("net/constants.pkl", b"\x80\x02)."),
        ("net/version", b"3\n"),
    ];
    for (name, content) in entries {
        archive.start_file(name, stored)?;
        archive.write_all(content)?;
    }
    archive.finish()?;
    Ok(())
}
