//! The campaign file that `plan` writes: its name, its text, and what is left to fill in.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_api::contract::{ClassSpec, ColumnSpec, LabelSpec};
use fieldmark_node::training::plan::NAME_BYTES_MAX;
use fieldmark_node_core::specs::spec_file::Spec as _;
use fieldmark_protocol::campaign::CampaignKind;

use super::Args;
use crate::commands::invite::quoted;
use crate::failure::Failure;

/// The keys that are written, in paragraphs, each with its comment. Keys without a value are left out.
const LAYOUT: [(&str, &[&str]); 11] = [
    ("", &["name", "about", "kind"]),
    ("", &["license"]),
    (
        "The base model, the version of the result, and the slices to train on.",
        &["model", "train", "version", "slices"],
    ),
    ("Minimum and maximum of the target.", &["target_range"]),
    (
        "How the result is compared with the base.",
        &["metric", "positive", "threshold"],
    ),
    (
        "2 to 5 aggregators that the companies trust, by name or identity, leader first.",
        &["committee"],
    ),
    ("Who may join.", &["eligible", "open"]),
    (
        "Expected number of companies, and maximum number of records per company. In isolated mode, round 1 can take the time of\n\
         # that many records of the largest size; a lower text_bytes_max or pixels_max shortens it.",
        &["companies", "records", "first_round_seconds"],
    ),
    (
        "Privacy loss per record over all rounds. The comparison has its own, comparison_epsilon.",
        &["epsilon", "comparison_epsilon", "delta"],
    ),
    (
        "Round 1 is sent after a noisy time that follows the volume of data. That adds 5.4% to the noise, and older nodes cannot join.",
        &["plans_by_size"],
    ),
    (
        "Chosen for the values above; plan again if you change them.",
        &[
            "rounds",
            "clip",
            "learning_rate",
            "sums_share",
            "scale",
            "prior",
            "bounds",
            "rehearsed",
        ],
    ),
];

/// Stands in for the participants until the author names them.
const PARTICIPANTS: &str = "\
# Who may join: uncomment one line. In an open campaign, hostile participants can spoil the result.
# eligible = [\"company-a\", \"company-b\"]
# endorsed_by = [\"trade-association\"]
# open = true";

/// Stands in for the licence of an additive model.
const LICENSE: &str = "# The licence of the trained model.\n# license = \"apache-2.0\"";

/// A campaign with what the flags state. Its model and training settings are placeholders.
pub(super) fn draft(args: &Args, name: String) -> CampaignSpec {
    let purpose = if args.statistics {
        "Computing the joint statistics"
    } else {
        "Training the joint model"
    };
    CampaignSpec {
        about: format!("{purpose} {name} on the data of all participants."),
        name,
        committee: args.committee.clone(),
        eligible: (!args.eligible.is_empty()).then(|| args.eligible.clone()),
        open: args.open,
        companies: args.companies,
        records: args.records,
        delta: args.delta,
        target_range: args.target_range,
        ..CampaignSpec::example()
    }
}

/// `--name`, or a valid name made from the campaign file, the dataset, the file of classes or the model.
pub(super) fn name(args: &Args) -> String {
    let stem = |path: &Path| valid_name(&path.file_stem()?.to_string_lossy());
    let of_out = args.out.as_deref().and_then(stem);
    let of_model = || {
        let last = args.model().rsplit(['/', ':']).find(|part| !part.is_empty())?;
        valid_name(&format!("{}-head", last.split('@').next()?))
    };
    (args.name.clone())
        .or(of_out.filter(|name| name != "campaign"))
        .or_else(|| args.dataset.as_deref().and_then(stem))
        .or_else(|| args.contract.as_deref().and_then(stem))
        .or_else(|| args.classes_file.as_deref().and_then(stem))
        .or_else(of_model)
        .unwrap_or_else(|| args.model.as_ref().map_or("table", |_| "head").to_owned())
}

fn valid_name(text: &str) -> Option<String> {
    let lower = text.to_lowercase();
    let words = lower.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let joined: String = words.join("-").chars().take(NAME_BYTES_MAX).collect();
    let name = joined.trim_matches(['-', '_']);
    (!name.is_empty()).then(|| name.to_owned())
}

/// The directory of the base package: `name` beside the campaign file, or `name-base` if that is one of the command's own paths.
pub(super) fn package_directory(args: &Args, file: &Path, name: &str) -> Result<PathBuf, Failure> {
    let mut directory = file.with_file_name(name);
    let resolved = directory.canonicalize().ok();
    let is_input = |path: &Path| resolved.is_some() && path.canonicalize().ok() == resolved;
    if directory == file || is_input(Path::new(args.model())) || args.dataset.as_deref().is_some_and(is_input)
    {
        directory = file.with_file_name(format!("{name}-base"));
    }
    if directory.symlink_metadata().is_ok() {
        let message = format!(
            "{}: the path for the base package already exists; remove it, or choose another name with --name",
            directory.display()
        );
        return Err(Failure::new("conflict", message));
    }
    Ok(directory)
}

/// Refuses a path that exists, or in whose directory no file can be created.
pub(super) fn check_writable(path: &Path) -> anyhow::Result<()> {
    if path.symlink_metadata().is_ok() {
        let message = format!(
            "{}: the file already exists; choose another path with --out",
            path.display()
        );
        return Err(Failure::new("conflict", message).into());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let probe = tempfile::tempfile_in(parent.unwrap_or(Path::new(".")));
    probe.map(drop).with_context(|| unwritable(path))
}

/// Creates the file. After a failure there is none.
pub(super) fn write(path: &Path, spec: &CampaignSpec) -> anyhow::Result<()> {
    let text = render(spec)?;
    let created = OpenOptions::new().write(true).create_new(true).open(path);
    let mut created = created.with_context(|| unwritable(path))?;
    let written = created.write_all(text.as_bytes());
    if written.is_err() {
        // The error of the write is the one to report.
        let _ = fs::remove_file(path);
    }
    written.with_context(|| unwritable(path))
}

fn unwritable(path: &Path) -> String {
    format!("{}: cannot write the file", path.display())
}

/// The sections that end the file.
#[derive(serde::Serialize)]
struct ContractSections<'s> {
    label: Option<&'s LabelSpec>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    class: &'s [ClassSpec],
    column: &'s [ColumnSpec],
}

fn render(spec: &CampaignSpec) -> anyhow::Result<String> {
    let mut values = toml::Table::try_from(spec)?;
    let unused: &[&str] = match spec.kind() {
        CampaignKind::Part => &[],
        CampaignKind::Head
        | CampaignKind::HeadImprovement
        | CampaignKind::LastLayer
        | CampaignKind::Embedding => &["train"],
        CampaignKind::Additive | CampaignKind::Correction => &["train", "clip", "learning_rate"],
        CampaignKind::Statistics => &["train", "clip", "learning_rate", "rounds", "comparison_epsilon"],
    };
    values.retain(|key, _| !unused.contains(&key));
    let mut paragraphs = Vec::new();
    for (comment, keys) in LAYOUT {
        let line = |key: &&str| Some(format!("{key} = {}", values.get(*key)?));
        let lines: Vec<String> = keys.iter().filter_map(line).collect();
        // Further sentences are about backbones and comparisons.
        let first = comment
            .split_inclusive('.')
            .next()
            .filter(|_| spec.kind().is_table());
        let comment = first.unwrap_or(comment);
        match (comment, lines.is_empty()) {
            (_, true) if keys.contains(&"eligible") => paragraphs.push(PARTICIPANTS.to_owned()),
            (_, true) if keys == ["license"] && spec.kind() == CampaignKind::Additive => {
                paragraphs.push(LICENSE.to_owned())
            }
            (_, true) => {}
            ("", false) => paragraphs.push(lines.join("\n")),
            (_, false) => paragraphs.push(format!("# {comment}\n{}", lines.join("\n"))),
        }
    }
    if !spec.column.is_empty() {
        let contract = ContractSections {
            label: spec.label.as_ref(),
            class: &spec.class,
            column: &spec.column,
        };
        let comment = "The data contract, which is published. Add descriptions and units, and any values that it lacks.";
        paragraphs.push(format!("# {comment}\n{}", toml::to_string(&contract)?.trim_end()));
    }
    Ok(paragraphs.join("\n\n") + "\n")
}

/// The keys that the author still has to state.
pub(super) fn to_fill_in(spec: &CampaignSpec) -> Vec<&'static str> {
    let committee = spec.committee.is_empty().then_some("committee");
    let eligible = (spec.eligible.is_none() && !spec.open).then_some("eligible");
    committee.into_iter().chain(eligible).collect()
}

/// What was written, and the next command.
pub(super) fn next_step(file: Option<&Path>, spec: &CampaignSpec) -> String {
    let epsilon = spec.epsilon;
    let Some(file) = file else {
        return format!("Use --out FILE.toml to write a campaign file with the settings for ε = {epsilon}.");
    };
    let missing = match (spec.committee.is_empty(), spec.eligible.is_none() && !spec.open) {
        (true, true) => "fill in the committee and who may join, then",
        (true, false) => "fill in the committee, then",
        (false, true) => "fill in who may join, then",
        (false, false) => "review it, then",
    };
    format!(
        "wrote {} with the settings for ε = {epsilon}; {missing} run `fieldmark campaign create {}`",
        file.display(),
        quoted(&file.to_string_lossy())
    )
}

#[cfg(test)]
mod tests {
    use fieldmark_node::training::plan::check;
    use fieldmark_node_core::specs::spec_file::SpecFile;

    use super::super::parsed;
    use super::*;

    fn read(text: &str) -> CampaignSpec {
        SpecFile::<CampaignSpec>::read(text.as_bytes()).unwrap().spec
    }

    fn json(spec: &CampaignSpec) -> serde_json::Value {
        serde_json::to_value(spec).unwrap()
    }

    #[test]
    fn the_file_reads_back_as_it_was_planned() {
        let flags = [
            "--classes",
            "a,b",
            "--committee",
            "O'Neil \"lab\",a\\b",
            "--eligible",
            "Zürich,b",
        ];
        let spec = CampaignSpec {
            model: "./tickets".to_owned(),
            target_range: Some([-0.5, 1e9]),
            rounds: 2,
            learning_rate: 0.000_125,
            sums_share: Some(0.6),
            scale: Some(20.0),
            prior: Some(0.0),
            bounds: Some(vec![0.12, 0.03]),
            first_round_seconds: Some(7_200),
            rehearsed: Some([0.5, 0.75]),
            ..draft(&parsed(&flags), "tickets".to_owned())
        };
        let text = render(&spec).unwrap();
        assert_eq!(json(&read(&text)), json(&spec), "{text}");
        assert!(!text.contains("train ="), "{text}");
        assert!(to_fill_in(&spec).is_empty());
    }

    #[test]
    fn committee_and_participants_are_left_to_fill_in() {
        let spec = draft(&parsed(&["--classes", "a,b"]), "tickets".to_owned());
        check(&spec).unwrap();
        assert_eq!(to_fill_in(&spec), ["committee", "eligible"]);
        let text = render(&spec).unwrap();
        assert!(text.contains("\ncommittee = []\n"), "{text}");
        assert_eq!(
            read(&text).about,
            "Training the joint model tickets on the data of all participants."
        );
        assert!(!read(&text).open);
        assert!(read(&text.replace("# open", "open")).open);
        let eligible = read(&text.replace("# eligible", "eligible")).eligible;
        assert_eq!(eligible.unwrap().len(), 2);
    }

    #[test]
    fn mistakes_are_reported_with_their_flags() {
        let args = parsed(&["--classes", "a,b", "--committee", "alone", "--delta", "0.5"]);
        let message = check(&draft(&args, "Bad Name".to_owned())).unwrap_err().message;
        for flag in ["--name: ", "--committee: ", "--delta: "] {
            assert!(message.contains(flag), "{message}");
        }
    }

    #[test]
    fn the_default_name_comes_from_the_file_then_the_data_then_the_model() {
        let of = |words: &str| name(&parsed(&words.split(' ').collect::<Vec<_>>()));
        assert_eq!(of("--dataset a.csv --out x/Bank_Intents.toml"), "bank_intents");
        assert_eq!(
            of("--dataset d/(Public)Sample.v2.csv --out campaign.toml"),
            "public-sample-v2"
        );
        assert_eq!(of("--classes-file intents.txt"), "intents");
        assert_eq!(of("--classes a,b --out campaign.toml"), "minilm-head");
        assert_eq!(of("--dataset 数据.csv"), "minilm-head");
        assert_eq!(of("--classes a,b --out b.toml --name c"), "c");
    }

    #[test]
    fn nothing_that_exists_is_overwritten() {
        let root = tempfile::tempdir().unwrap();
        let (file, images) = (root.path().join("campaign.toml"), root.path().join("images"));
        fs::create_dir(&images).unwrap();
        let of_images = parsed(&["--dataset", images.to_str().unwrap()]);
        let directory = package_directory(&of_images, &file, "images").unwrap();
        assert_eq!(directory, root.path().join("images-base"));
        let args = parsed(&["--classes", "a,b"]);
        assert_eq!(
            package_directory(&args, &file, "images").unwrap_err().code,
            "conflict"
        );

        assert!(check_writable(&root.path().join("missing/campaign.toml")).is_err());
        check_writable(&file).unwrap();
        let spec = draft(&args, "tickets".to_owned());
        write(&file, &spec).unwrap();
        assert!(check_writable(&file).is_err() && write(&file, &spec).is_err());
        assert_eq!(read(&fs::read_to_string(&file).unwrap()).name, "tickets");
    }
}
