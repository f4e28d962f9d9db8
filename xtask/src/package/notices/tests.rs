//! The notices, against what `cargo tree` and the binaries themselves say is linked.

use std::process::Command;

use memchr::memmem;

use super::*;
use crate::process;
use crate::workspace::Workspace;

/// Crates with a build script and C files or a `links` key, which contain no other project's library.
const NO_LIBRARY: [&str; 5] = ["aws-lc-rs", "blake3", "nix", "rayon-core", "signal-hook"];

fn metadata() -> Metadata {
    Workspace::locate().unwrap().metadata().unwrap()
}

/// An entry, followed by the texts that it cites.
fn entry(notices: &str, title: &str) -> String {
    let entry = notices.split("\n\n").find(|entry| entry.starts_with(title));
    let entry = entry.unwrap_or_else(|| panic!("the notices lack {title}"));
    let mut whole = entry.to_owned();
    for (_, number) in entry.lines().filter_map(|line| line.rsplit_once(": [")) {
        let start = memmem::find(notices.as_bytes(), format!("= [{number} =").as_bytes()).unwrap();
        let text = &notices[start..];
        whole += &text[..memmem::find(text.as_bytes(), b"\n======== [").unwrap_or(text.len())];
    }
    whole
}

fn has_native_code(package: &Package) -> bool {
    let mut find = Command::new("find");
    find.arg(folder_of(package))
        .args(["-regex", r".*\.\(c\|cc\|cpp\|S\|asm\|a\|o\)"]);
    package.targets.iter().any(Target::is_custom_build)
        && (package.links.is_some() || !process::capture(&mut find).unwrap().is_empty())
}

#[test]
fn every_linked_crate_and_native_library_has_a_notice() {
    let metadata = metadata();
    let notices = generate(&metadata).unwrap();
    let mut tree = Workspace::locate().unwrap().cargo();
    tree.args([
        "tree",
        "--offline",
        "--prefix=none",
        "--edges=normal,no-proc-macro",
    ]);
    for program in PROGRAMS {
        tree.arg("--package").arg(match program {
            "fieldmark" => "fieldmark-cli",
            "fieldmark-leash" => "fieldmark-demo",
            other => other,
        });
    }
    let tree = process::capture(&mut tree).unwrap();
    // Parentheses mark repetitions and the workspace's own packages.
    let crates: BTreeSet<&str> = tree.lines().filter(|line| !line.contains('(')).collect();
    assert!(crates.len() > 300, "{tree}");
    for (name, version) in crates.iter().filter_map(|line| line.split_once(" v")) {
        let entry = entry(&notices, &format!("{name} {version}\n"));
        let grants = ["ermission", "Redistribution", "hereby", "waive"];
        assert!(
            grants.iter().any(|word| entry.contains(word)),
            "no licence text: {entry}"
        );
        let mut versions = metadata.packages.iter().filter(|package| *package.name == name);
        assert!(
            NO_LIBRARY.contains(&name)
                || !versions.any(has_native_code)
                || notices.contains(&format!("Part of: {name}\n")),
            "add the native library in {name} to components.toml"
        );
    }
}

/// Panic messages and assertions contain the paths of their source files.
#[test]
fn every_crate_whose_path_is_in_the_binary_has_a_notice() {
    let metadata = metadata();
    let notices = generate(&metadata).unwrap();
    let dependency = metadata.packages.iter().find(|package| package.source.is_some());
    let registry = format!("{}/", folder_of(dependency.unwrap()).parent().unwrap().display());
    let programs = fieldmark_tests::Programs::beside_this_test().unwrap();
    let binary = read(&programs.path("fieldmark")).unwrap();
    let folders: BTreeSet<&[u8]> = memmem::find_iter(&binary, &registry)
        .filter_map(|at| binary[at + registry.len()..].split(|byte| *byte == b'/').next())
        .collect();
    assert!(folders.len() > 100, "{} crates in {registry}", folders.len());
    for package in &metadata.packages {
        if folders.contains(folder_of(package).file_name().unwrap().as_encoded_bytes()) {
            entry(&notices, &format!("{} {}\n", package.name, package.version));
        }
    }
}

#[test]
fn notices_have_the_attributions_and_texts_that_licences_require() {
    let notices = generate(&metadata()).unwrap();
    for (title, required) in [
        ("RocksDB", "Apache License"),
        ("LevelDB", "The LevelDB Authors"),
        ("xxHash", "Redistributions in binary form"),
        ("LZ4", "Yann Collet"),
        ("jemalloc", "Jason Evans"),
        (
            "MozJPEG",
            "based in part on the work of the Independent JPEG Group",
        ),
        ("The Rust standard library", "Permission is hereby granted"),
        ("Public Suffix List", "Mozilla Public License Version 2.0"),
        ("Optical Recognition", "Alpaydin"),
        ("parquet ", "NOTICE.txt"),
        ("symphonia ", "Mozilla Public License Version 2.0"),
        // This crate has no licence file.
        ("libp2p-core ", "Copyright 2017-2018 Parity Technologies"),
    ] {
        assert!(entry(&notices, title).contains(required), "{title}: {required}");
    }
    for unwanted in ["GENERAL PUBLIC LICENSE", "r#\"", "/registry/src/", "\nbindgen "] {
        assert!(!notices.contains(unwanted), "{unwanted}");
    }
}
