//! The platform tag of a wheel (PEP 600), from the symbol versions that its binaries need.

use std::env::consts::ARCH;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::process;

/// A released wheel runs on glibc 2.34: RHEL 9, Ubuntu 22.04, Debian 12 and later. Versions of glibc are their minor numbers here.
const RELEASE: u32 = 34;
/// What the libraries of ONNX Runtime and PyTorch need.
const OLDEST: u32 = 28;
/// From this version on, glibc's headers make ordinary C code need its newest symbols (`__isoc23_strtol`).
const TOO_NEW_FOR_RELEASE: u32 = 38;
/// For each manylinux tag that raises them, the newest `GLIBCXX_3.4.N` and `CXXABI_1.3.N` that its systems have.
const CXX_LIBRARIES: [CxxLibrary; 5] = [
    CxxLibrary {
        glibc: 28,
        glibcxx: 24,
        cxxabi: 11,
    },
    CxxLibrary {
        glibc: 31,
        glibcxx: 28,
        cxxabi: 12,
    },
    CxxLibrary {
        glibc: 34,
        glibcxx: 29,
        cxxabi: 13,
    },
    CxxLibrary {
        glibc: 35,
        glibcxx: 30,
        cxxabi: 13,
    },
    CxxLibrary {
        glibc: 39,
        glibcxx: 33,
        cxxabi: 15,
    },
];

struct CxxLibrary {
    glibc: u32,
    glibcxx: u32,
    cxxabi: u32,
}

/// The systems on which the binaries added so far can start.
#[derive(Debug)]
pub(super) struct Platform {
    /// The glibc of this machine.
    installed: u32,
    /// The glibc of the oldest such systems.
    needed: u32,
    for_release: bool,
}

impl Platform {
    /// A platform without binaries, for a wheel that is built here.
    ///
    /// # Errors
    /// When this machine cannot build that wheel.
    pub(super) fn of_this_machine(for_release: bool) -> Result<Self> {
        let version = process::capture(Command::new("getconf").arg("GNU_LIBC_VERSION"));
        let installed = version
            .ok()
            .and_then(|version| number_after("glibc 2.", &version));
        let installed = installed
            .context("the wheel needs Linux with glibc, which `getconf GNU_LIBC_VERSION` does not find")?;
        Self::new(installed, for_release)
    }

    fn new(installed: u32, for_release: bool) -> Result<Self> {
        ensure!(
            installed >= OLDEST,
            "this machine has glibc 2.{installed}, but ONNX Runtime and PyTorch need 2.{OLDEST}; use a container with a newer system"
        );
        ensure!(
            !for_release || installed < TOO_NEW_FOR_RELEASE,
            "a release must run on glibc 2.{RELEASE}, but binaries built with this machine's 2.{installed} do not; build it on \
             Debian 12 or RHEL 9, or leave out --for-release"
        );
        Ok(Self {
            installed,
            needed: OLDEST,
            for_release,
        })
    }

    /// Takes the needs of one more binary into account.
    ///
    /// # Errors
    /// When it cannot be read, or needs more than a release may.
    pub(super) fn add(&mut self, binary: &Path) -> Result<()> {
        let mut objdump = Command::new("objdump");
        let symbols = process::capture(objdump.args(["--dynamic-syms", "--private-headers"]).arg(binary))?;
        self.add_symbols(&symbols)
            .with_context(|| format!("{} cannot be released", binary.display()))
    }

    fn add_symbols(&mut self, symbols: &str) -> Result<()> {
        // The symbol table comes last, and its lines name the symbol too.
        for line in symbols.lines().rev() {
            let words = line.split(|letter: char| letter.is_whitespace() || "()".contains(letter));
            for (version, needed) in words.filter_map(|word| Some((word, glibc_for(word)?))) {
                let symbol = line.split_whitespace().next_back().unwrap_or_default();
                ensure!(
                    !self.for_release || needed <= RELEASE,
                    "it needs `{symbol}` of {version}, which systems with glibc 2.{RELEASE} lack"
                );
                self.needed = self.needed.max(needed);
            }
        }
        Ok(())
    }

    /// The tag. It always fits this machine: with a compiler that is newer than its system, it promises nothing about others.
    pub(super) fn tag(&self) -> String {
        match self.needed <= self.installed {
            true => format!("manylinux_2_{}_{ARCH}", self.needed),
            false => format!("linux_{ARCH}"),
        }
    }
}

/// The glibc of the oldest systems that have this symbol version, if it is one of the C or C++ library.
fn glibc_for(version: &str) -> Option<u32> {
    let first_with = |has: &dyn Fn(&CxxLibrary) -> bool| {
        let library = CXX_LIBRARIES.iter().find(|library| has(library));
        library.map_or(u32::MAX, |library| library.glibc)
    };
    if let Some(number) = number_after("GLIBCXX_3.4.", version) {
        Some(first_with(&|library| library.glibcxx >= number))
    } else if let Some(number) = number_after("CXXABI_1.3.", version) {
        Some(first_with(&|library| library.cxxabi >= number))
    } else if version == "GLIBC_ABI_DT_RELR" {
        Some(36)
    } else {
        number_after("GLIBC_2.", version)
    }
}

fn number_after(prefix: &str, text: &str) -> Option<u32> {
    text.strip_prefix(prefix)?.split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tag(mut platform: Platform, versions: &[&str]) -> Result<String> {
        for version in versions {
            platform.add_symbols(&format!("0000000000000000      DF *UND*  0 ({version}) read\n"))?;
        }
        Ok(platform.tag().replace(ARCH, "ARCH"))
    }

    #[test]
    fn a_wheel_gets_the_tag_that_its_binaries_need() {
        for (installed, versions, expected) in [
            (
                36,
                &["GLIBC_2.2.5", "GLIBC_2.34", "GLIBCXX_3.4.29"][..],
                "manylinux_2_34_ARCH",
            ),
            (36, &["GLIBC_2.34", "GLIBCXX_3.4.30"], "manylinux_2_35_ARCH"),
            (
                41,
                &["GLIBC_2.39", "GLIBC_2.38", "GLIBC_PRIVATE"],
                "manylinux_2_39_ARCH",
            ),
            (41, &["GLIBC_2.34", "CXXABI_1.3.15"], "manylinux_2_39_ARCH"),
            (41, &["GLIBC_ABI_DT_RELR"], "manylinux_2_36_ARCH"),
            (28, &["GLIBC_2.17", "GLIBCXX_3.4"], "manylinux_2_28_ARCH"),
            (36, &["GLIBCXX_3.4.32"], "linux_ARCH"),
            (43, &["GLIBCXX_3.4.99"], "linux_ARCH"),
        ] {
            let platform = Platform::new(installed, false).unwrap();
            assert_eq!(tag(platform, versions).unwrap(), expected, "{versions:?}");
        }
    }

    #[test]
    fn symbols_newer_than_a_release_allows_are_named() {
        let release = |version| tag(Platform::new(36, true).unwrap(), &[version]);
        assert_eq!(release("GLIBC_2.34").unwrap(), "manylinux_2_34_ARCH");
        assert!(release("GLIBC_PRIVATE").is_ok());
        for version in ["GLIBC_2.35", "GLIBCXX_3.4.30", "CXXABI_1.3.14"] {
            let error = release(version).unwrap_err().to_string();
            assert!(error.contains(&format!("`read` of {version}")), "{error}");
        }
    }

    #[test]
    fn a_machine_that_cannot_build_the_wheel_is_refused_before_the_build() {
        let refusal = |installed, for_release| Platform::new(installed, for_release).unwrap_err().to_string();
        assert!(refusal(39, true).contains("leave out --for-release"));
        assert!(refusal(17, false).contains("need 2.28"));
    }
}
