//! The reference of TOML files, from the fields and doc comments of the structs that serde reads them into.
//!
//! Sources are read line by line, because some of the structs are declared inside a macro, which a Rust parser does not enter.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::lint::house;

/// A page of the reference.
pub(super) struct Page {
    head: &'static str,
    /// For each file: its title, its struct, and the modules in which types are looked up, in that order.
    files: &'static [(&'static str, &'static str, &'static [&'static str])],
}

/// The files of a data directory.
pub(super) const CONFIGURATION: Page = Page {
    head: "# Configuration\n\nThese files are in the data directory. [Operations](../guides/operations.md) explains how to run a node.\n",
    files: &[
        (
            "config.toml",
            "Config",
            &[
                "node/src/home/config",
                "node/models/package/src/allowance",
                "node/core/src/kernel/admission_rules",
            ],
        ),
        ("network.toml", "Network", &["node/src/home/network"]),
        (
            "policy.toml",
            "Rules",
            &[
                "node/core/src/kernel/company_policy",
                "node/results/src/isolation",
            ],
        ),
        ("trust.toml", "TrustPolicy", &["protocol/src/trust"]),
    ],
};

/// The files that commands take as arguments.
pub(super) const FILES: Page = Page {
    head: "# Files\n\nThe keys of the TOML files that define [challenges](../guides/challenges.md), [campaigns](../guides/improve.md),\n\
           [language-model tasks](../guides/evaluate.md) and [model packages](models.md).\n",
    files: &[
        (
            "Challenge file",
            "ChallengeSpec",
            &["node/api/src/challenges", "node/api/src"],
        ),
        (
            "Campaign file",
            "CampaignSpec",
            &[
                "node/api/src/campaigns",
                "node/api/src/challenges",
                "node/api/src",
            ],
        ),
        (
            "Task file",
            "Definition",
            &["node/eval/prompts/src/task", "node/eval/prompts/src"],
        ),
        ("Manifest", "Manifest", &["protocol/src/manifest"]),
    ],
};

impl Page {
    /// The page as Markdown. Fails if a struct has moved or a key has no description.
    pub(super) fn render(&self, root: &Path) -> Result<String> {
        let mut page = self.head.to_owned();
        for (title, name, modules) in self.files {
            let mut code = String::new();
            for module in modules.iter().map(|module| root.join(module)) {
                let below = house::files(&module, "rs").unwrap_or_default();
                let paths = [module.with_extension("rs")].into_iter().chain(below);
                code.extend(paths.filter_map(|path| fs::read_to_string(path).ok()));
            }
            page += &format!("\n## {title}\n{}", table(&code, name, "")?);
        }
        Ok(page)
    }
}

/// A field of a struct, or a variant of an enum.
#[derive(Debug, Default)]
struct Member {
    name: String,
    /// Empty for a variant without data.
    rust_type: String,
    description: String,
    attributes: String,
}

/// The attributes and members of a type such as `struct Config`.
fn declaration(code: &str, item: &str) -> Option<(String, Vec<Member>)> {
    let (before, body) = code.split_once(&format!("{item} {{\n"))?;
    let (mut members, mut next) = (Vec::new(), Member::default());
    for line in body.lines().map(str::trim).take_while(|line| *line != "}") {
        if let Some(text) = line.strip_prefix("///") {
            next.description += text;
        } else if line.starts_with("#[") || !(next.attributes.is_empty() || next.attributes.ends_with(']')) {
            next.attributes += line;
        } else if !line.is_empty() && !line.starts_with("//") {
            let line = line.split(" => ").next()?.trim_end_matches(',');
            let (name, rust_type) = line
                .split_once(": ")
                .or_else(|| line.split_once('('))
                .unwrap_or((line, ""));
            let renamed = next.attributes.split("rename = \"").nth(1);
            next.name = renamed
                .map_or_else(|| name.rsplit([' ', '#']).next(), |rest| rest.split('"').next())?
                .to_owned();
            rust_type.clone_into(&mut next.rust_type);
            members.push(std::mem::take(&mut next));
        }
    }
    members.retain(|member| !member.attributes.contains("serde(skip)"));
    Some((before.rsplit("\n\n").next()?.to_owned(), members))
}

/// The keys of a struct, followed by its sections.
fn table(code: &str, name: &str, prefix: &str) -> Result<String> {
    let (attributes, fields) = declaration(code, &format!("struct {name}"))
        .with_context(|| format!("struct {name} was not found"))?;
    let has_defaults = attributes
        .lines()
        .any(|line| line.contains("#[serde(") && line.contains("default"));
    let (mut rows, mut sections) = (String::new(), String::new());
    for field in fields
        .iter()
        .filter(|field| !field.attributes.contains("flatten"))
    {
        let description = field.description.trim().replace("[`", "`").replace("`]", "`");
        ensure!(
            !description.is_empty(),
            "{name}::{} has no doc comment",
            field.name
        );
        let alias = code.split(&format!("type {} = ", field.rust_type)).nth(1);
        let rust_type = alias
            .and_then(|rest| rest.split(';').next())
            .unwrap_or(&field.rust_type);
        let mut words = rust_type.split(|c: char| !c.is_alphanumeric());
        let inner = words
            .rfind(|word| word.starts_with(char::is_alphabetic))
            .unwrap_or_default();
        let (is_list, is_map) = (
            ["Vec<", "Set<", "["].iter().any(|mark| rust_type.contains(mark)),
            rust_type.contains("Map<"),
        );
        if declaration(code, &format!("struct {inner}")).is_some_and(|(head, _)| !head.contains("try_from")) {
            let path = format!("{prefix}{}{}", field.name, if is_map { ".NAME" } else { "" });
            let header = if is_list {
                format!("[[{path}]]")
            } else {
                format!("[{path}]")
            };
            sections += &format!(
                "\n### `{header}`\n\n{description}\n{}",
                table(code, inner, &format!("{path}."))?
            );
            continue;
        }
        let is_optional =
            has_defaults || rust_type.starts_with("Option<") || field.attributes.contains("default");
        let value = match (is_map, is_list) {
            (true, _) => "table".to_owned(),
            (_, true) => format!("list: {}", value(code, inner)),
            _ => value(code, inner),
        };
        let required = if is_optional { "" } else { " (required)" };
        rows += &format!(
            "| `{}`{required} | {value} | {} |\n",
            field.name,
            description.replace('|', "\\|")
        );
    }
    let header = if rows.is_empty() {
        ""
    } else {
        "\n| key | value | description |\n| --- | --- | --- |\n"
    };
    Ok(format!("{header}{rows}{sections}"))
}

/// What a value of this Rust type is in TOML.
fn value(code: &str, name: &str) -> String {
    if let Some((attributes, variants)) = declaration(code, &format!("enum {name}"))
        && attributes.contains("rename_all")
        && variants.iter().all(|variant| variant.rust_type.is_empty())
    {
        let cases = [("kebab-case", "-"), ("snake_case", "_")];
        let separator = cases
            .iter()
            .find(|(case, _)| attributes.contains(case))
            .map_or("", |case| case.1);
        let spell = |(at, letter): (usize, char)| {
            format!(
                "{}{}",
                if at > 0 && letter.is_uppercase() {
                    separator
                } else {
                    ""
                },
                letter.to_lowercase()
            )
        };
        let names = variants
            .iter()
            .map(|variant| String::from_iter(variant.name.char_indices().map(spell)));
        return format!("`{}`", Vec::from_iter(names).join("`, `"));
    }
    match name {
        "bool" => "boolean",
        "f32" | "f64" | "Threshold" => "number",
        "u8" | "u16" | "u32" | "u64" | "usize" | "i32" | "i64" => "integer",
        "String" | "Bytes" | "ComputeDevice" | "Metric" | "RecordId" | "Runtime" => "string",
        "PathBuf" => "path",
        "SocketAddr" => "IP address and port",
        "PublicKey" => "identity",
        _ => "see description",
    }
    .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODE: &str = "struct File {\n/// A | b,\n/// c.\npub(crate) size: u32 => \"1\",\n/// Parts.\n\
        #[serde(\ndefault,\nrename = \"part\"\n)]\npub parts: Vec<Part>,\n}\n\n\
        struct Part {\n/// Its mode.\nmode: Option<Mode>,\n}\n\n\
        #[serde(rename_all = \"kebab-case\")]\nenum Mode {\nBestEffort,\nOff,\n}\n";

    #[test]
    fn keys_have_the_names_and_values_that_serde_reads() {
        let header = "\n| key | value | description |\n| --- | --- | --- |\n";
        assert_eq!(
            table(CODE, "File", "").unwrap(),
            format!(
                "{header}| `size` (required) | integer | A \\| b, c. |\n\n### `[[part]]`\n\nParts.\n\
                 {header}| `mode` | `best-effort`, `off` | Its mode. |\n"
            )
        );
    }

    #[test]
    fn a_key_without_a_description_is_an_error() {
        let error = table(&CODE.replace("/// Its mode.\n", ""), "File", "").unwrap_err();
        assert_eq!(error.to_string(), "Part::mode has no doc comment");
    }
}
