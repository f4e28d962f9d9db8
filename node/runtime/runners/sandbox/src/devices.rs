//! What a GPU needs behind the layers: its nodes and its driver's files ([`needs`]), and the folders of the libraries that are
//! open, because they open further ones beside them when those are first needed.
#![expect(unsafe_code, reason = "opening a shared library")]

mod needs;

use crate::isolation::{ROCM_NODE, SCRATCH};
use crate::{Device, Failure, FailureCode, IsolationMode, Options};
use rustix::fs::{Access, access};
use std::collections::BTreeSet;
use std::ffi::{CStr, CString, c_void};
use std::path::{Path, PathBuf};

/// The library of NVIDIA's driver, by the name under which every other library asks for it.
const DRIVER: &str = "libcuda.so.1";
/// The user's settings that CUDA reads. Containers name the driver's folder in the first.
const OF_CUDA: [&str; 3] = ["LD_LIBRARY_PATH", "CUDA_VISIBLE_DEVICES", "CUDA_DEVICE_ORDER"];
/// The user's setting that lets ROCm take a card for one that it supports.
const OF_ROCM: [&str; 1] = ["HSA_OVERRIDE_GFX_VERSION"];

/// What a GPU adds to a plan ([`Plan::with`](crate::isolation::Plan::with)); nothing for the processor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// Files and folders that are read, at the same paths.
    pub files: Vec<PathBuf>,
    /// Device nodes.
    pub devices: Vec<PathBuf>,
    /// The environment that its libraries need.
    pub variables: Vec<(String, String)>,
}

/// A shared library that stays open.
#[derive(Debug)]
pub struct Library(*mut c_void);

impl Library {
    /// Opens `name`, with its symbols for all later libraries. A name without a slash is looked for as the
    /// loader does, along the program's own library path first.
    ///
    /// # Errors
    /// What the loader says: the library or one it needs is missing.
    pub fn open(name: &str) -> Result<Self, String> {
        let file = CString::new(name).map_err(|error| error.to_string())?;
        // SAFETY: the string outlives the call. Libraries run code of their own when opened; which ones are
        // opened is decided by the runner's binary, before anything untrusted.
        let handle = unsafe { libc::dlopen(file.as_ptr(), libc::RTLD_NOW | libc::RTLD_GLOBAL) };
        if handle.is_null() {
            return Err(last_error(name));
        }
        Ok(Self(handle))
    }

    /// The address of a symbol, null if there is none.
    #[must_use]
    pub fn symbol(&self, name: &CStr) -> *mut c_void {
        // SAFETY: the handle is open and is never closed; the string outlives the call.
        unsafe { libc::dlsym(self.0, name.as_ptr()) }
    }
}

fn last_error(name: &str) -> String {
    // SAFETY: dlerror answers null or a string that is valid until the next call on this thread.
    let text = unsafe {
        let text = libc::dlerror();
        (!text.is_null()).then(|| CStr::from_ptr(text).to_string_lossy().into_owned())
    };
    text.unwrap_or_else(|| format!("cannot open {name}"))
}

/// What stays reachable for the device of `options`. Opens the library of NVIDIA's driver, which starts no thread, so that it
/// need not be looked for behind the layers.
///
/// # Errors
/// With the code `Device` if this machine has no such device, its driver is not whole, or this user may not open it.
pub fn gpu_reach(options: &Options) -> Result<Reach, Failure> {
    let device = options.device;
    if device == Device::Cpu {
        return Ok(Reach::default());
    }
    let broken =
        |cause: String| Failure::new(FailureCode::Device, format!("{device} is unavailable: {cause}"));
    let needs::Needs { nodes, mut files } = needs::of(device, Path::new("/")).map_err(broken)?;
    if let Device::Cuda(_) = device {
        Library::open(DRIVER).map_err(|cause| {
            broken(format!(
                "cannot load the NVIDIA driver library: {cause}; install the driver's CUDA libraries, or make them available \
                 to the container"
            ))
        })?;
    } else {
        nodes.iter().try_for_each(|node| may_open(node)).map_err(broken)?;
    }
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    files.extend(library_folders(&maps));
    Ok(Reach {
        files,
        variables: variables(options, &nodes),
        devices: nodes,
    })
}

/// Most systems keep the nodes of AMD and Intel for a group.
fn may_open(node: &Path) -> Result<(), String> {
    access(node, Access::READ_OK | Access::WRITE_OK).map_err(|cause| {
        let node = node.display();
        format!(
            "cannot open {node}: {cause}; add your user to the group that owns it, and log in again (see docs/reference/gpus.md)"
        )
    })
}

fn variables(options: &Options, nodes: &[PathBuf]) -> Vec<(String, String)> {
    let kept = |names: &[&str]| -> Vec<(String, String)> {
        let one = |name: &&str| Some(((*name).to_owned(), std::env::var(name).ok()?));
        names.iter().filter_map(one).collect()
    };
    if let Device::Cuda(_) = options.device {
        return kept(&OF_CUDA);
    }
    if !nodes.iter().any(|node| node == Path::new(ROCM_NODE)) {
        return Vec::new();
    }
    let mut variables = kept(&OF_ROCM);
    if options.isolation == IsolationMode::Full {
        variables.extend(["HOME", "TMPDIR"].map(|name| (name.to_owned(), SCRATCH.to_owned())));
    }
    variables
}

/// The folders of the shared libraries in `/proc/self/maps`; none that lies inside another.
fn library_folders(maps: &str) -> BTreeSet<PathBuf> {
    let library = |line: &str| {
        let path = Path::new(line.get(line.find('/')?..)?);
        let name = path.file_name()?.to_string_lossy();
        (name.contains(".so")).then(|| path.parent().map(Path::to_path_buf))?
    };
    let all: BTreeSet<PathBuf> = maps.lines().filter_map(library).collect();
    let inside = |folder: &Path| folder.ancestors().skip(1).any(|above| all.contains(above));
    all.iter().filter(|folder| !inside(folder)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_of_libraries_are_found_once_each() {
        let maps = "7f00-7f01 r-xp 0 08:01 7 /usr/lib/x86_64-linux-gnu/libc.so.6\n\
            7f01-7f02 r--p 0 08:01 7 /usr/lib/x86_64-linux-gnu/libm.so.6\n\
            7f02-7f03 r--p 0 08:01 7 /usr/lib/x86_64-linux-gnu/nvidia/libcuda.so.1\n\
            7f03-7f04 r--p 0 08:01 7 /opt/with space/libx.so\n\
            7f04-7f05 r--p 0 08:01 7 /usr/bin/program\n\
            7f05-7f06 rw-p 0 00:00 0 [heap]\n";
        let folders = library_folders(maps);
        let expected = [
            Path::new("/opt/with space"),
            Path::new("/usr/lib/x86_64-linux-gnu"),
        ];
        assert_eq!(folders.iter().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_missing_library_is_named() {
        assert!(
            Library::open("libnot-there.so")
                .unwrap_err()
                .contains("libnot-there.so")
        );
        assert!(!Library::open("libc.so.6").unwrap().symbol(c"malloc").is_null());
    }
}
