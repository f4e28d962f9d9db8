//! Helpers for tests that read files as a user passes them.

use fieldmark_eval::Samples;

use crate::Options;

/// Writes files, given by name and content, and reads those that are not `results_*`. `flags` are as on the command line,
/// with commas between repeated values.
pub(crate) fn read(files: &[(&str, &str)], flags: &str) -> Result<Samples, String> {
    let folder = tempfile::tempdir().unwrap();
    let mut paths = Vec::new();
    for (name, content) in files {
        std::fs::write(folder.path().join(name), content).unwrap();
        paths.extend((!name.starts_with("results_")).then(|| folder.path().join(name)));
    }
    let flag = |name: &str| {
        let mut words = flags.split(' ').skip_while(|word| *word != name);
        words.nth(1).map(str::to_owned)
    };
    let names = |name: &str| {
        Vec::from_iter(
            flag(name)
                .iter()
                .flat_map(|names| names.split(','))
                .map(str::to_owned),
        )
    };
    let mut options = Options {
        metric: flag("--metric"),
        predictions: names("--prediction"),
        target: flag("--target").map(|kind| kind.try_into().unwrap()),
        weight: flag("--weight"),
        site: flag("--site"),
        positive: flag("--positive"),
        needs_outputs: flag("--threshold").is_some(),
        scale: flag("--scale").map(|scale| scale.parse().unwrap()),
        ..Options::default()
    };
    (options.reading.label, options.reading.id) = (flag("--label"), flag("--id"));
    options.reading.no_weight = options.weight.take_if(|name| name == "none").is_some();
    options.reading.person = flag("--person");
    options.reading.no_person = options.reading.person.take_if(|name| name == "none").is_some();
    options.reading.labels = names("--labels");
    let entries = names("--label-map");
    let entries = entries.iter().filter_map(|entry| entry.split_once('='));
    options.reading.mapping.labels = entries
        .map(|(label, class)| (label.into(), class.into()))
        .collect();
    options.reading.attributes = names("--attributes");
    let prefix = format!("{}/", folder.path().display());
    let mut samples =
        crate::read(&paths, &options).map_err(|error| error.to_string().replace(&prefix, ""))?;
    for note in &mut samples.sample.notes {
        *note = note.replace(&prefix, "");
    }
    Ok(samples)
}

/// The score of each model in percent, and the number of records: `a 50, b 100 of 2`.
pub(crate) fn summary(samples: &Samples) -> String {
    let count = samples.records.len();
    let scores = samples.models.iter().enumerate().map(|(model, name)| {
        let sum: f32 = samples.records.iter().map(|record| record.score(model)).sum();
        format!("{name} {:.0}", 100.0 * sum / count as f32)
    });
    format!("{} of {count}", scores.collect::<Vec<_>>().join(", "))
}

/// Asserts that a note contains the text.
#[track_caller]
pub(crate) fn assert_noted(samples: &Samples, text: &str) {
    assert!(
        samples.sample.notes.iter().any(|note| note.contains(text)),
        "{:?}",
        samples.sample.notes
    );
}

/// The codes of the reader's warnings.
pub(crate) fn codes(samples: &Samples) -> Vec<&str> {
    Vec::from_iter(samples.sample.warnings.iter().map(|warning| &*warning.code))
}
