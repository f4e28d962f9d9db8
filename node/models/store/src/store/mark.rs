//! Whether the groups that a bitmap claims have to be hashed before they count.
//!
//! What a process has written the system keeps, also when the process is killed; only where the system itself
//! ends without notice can a group be lost that the bitmap claims. So each incomplete blob has a file with the id
//! of the boot under which its groups were written or checked. Under another boot, and without that file, they are
//! checked once. Programs that do not know the file leave it alone, and check each time.
//!
//! The file is never synced: where a power failure takes it or leaves it, the next boot has another id.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use super::layout;
use crate::error::BlobError;

/// Changes with every start of the system; where it does not tell, with every start of this process.
static BOOT: LazyLock<String> = LazyLock::new(|| {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").map_or_else(
        |_| {
            let now = std::time::SystemTime::now();
            format!("process {} {now:?}", std::process::id())
        },
        |id| id.trim().to_owned(),
    )
});

/// Whether the file says that nothing was lost since the groups were written.
pub(super) fn holds(path: &Path) -> bool {
    fs::read(path).is_ok_and(|id| id == BOOT.as_bytes())
}

/// Says that the groups which the bitmap claims are there.
pub(super) fn set(path: &Path) -> Result<(), BlobError> {
    fs::write(path, BOOT.as_bytes()).map_err(BlobError::io("write", path))
}

/// Has the groups checked at the next opening.
pub(super) fn lift(path: &Path) -> Result<(), BlobError> {
    layout::remove(path)
}
