//! `explain`: why a model answers as it does, found by questions alone. Models and data are found as `evaluate` finds them, and
//! `fieldmark_explain` decides what is asked.

mod packaged;
mod prompted;
mod records;
mod terminal;

use std::io::Write as _;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_explain::{
    Budget, Example, Explanation, Form, Input, Model, Report, Setting, Weight, correlated, study,
};

use self::records::Records;
use super::evaluate::{language, outcome};
use super::inputs::is_picture;
use crate::args::Global;
use crate::args::explain::Explain;
use crate::failure::Failure;
use crate::output::Output;
use crate::text::plain;

/// Instructive records on a page, of a small model and of others.
const EXAMPLES: [usize; 2] = [6, 4];

/// `explain`
pub(crate) fn explain(global: &Global, args: &Explain, out: &Output) -> anyhow::Result<()> {
    // Of one picture there is nothing else to explain.
    let alone = args.dataset.as_deref().map(Path::new);
    let alone = alone.filter(|path| args.record.is_empty() && path.is_file() && is_picture(path));
    let mut args = args.clone();
    args.record
        .extend(alone.and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned())));
    let (found_as, args) = (args.as_evaluate(), &args);
    outcome::check(&found_as.language)?;
    let report = match language::are_served(global, &found_as)? {
        true => prompted::explained(global, (args, &found_as), out)?,
        false => packaged::explained(global, (args, &found_as), out)?,
    };
    for note in &report.notes {
        out.note(&plain(note));
    }
    if let Some(path) = &args.html {
        write(path, &fieldmark_pages::explanation(&report))?;
        out.note(&format!(
            "wrote the HTML report to {}; it contains raw records, so share it only with people who may see them",
            path.display()
        ));
    }
    match out.is_json() {
        true => out.result(&report, String::new),
        // The text has colours of its own, and is made harmless piece by piece.
        false => out.raw(&terminal::text(&report, terminal::has_colours())),
    }
}

/// A model beside its records, ready to be asked.
struct Work {
    setting: Setting,
    weight: Weight,
    records: Records,
    /// What is known before anything is asked.
    report: Report,
}

impl Work {
    fn run(self, model: &mut impl Model<Error = anyhow::Error>, args: &Explain) -> anyhow::Result<Report> {
        let Self {
            setting,
            weight,
            records,
            mut report,
        } = self;
        if setting.regions.is_some() && !matches!(setting.form, Form::Pixels(_) | Form::Picture) {
            return Err(Failure::usage(
                "--regions applies only to images; use --image 8x8 to treat numeric rows as images",
            )
            .into());
        }
        setting.check()?;
        let mut budget = budget(args, &setting.form, weight);
        let background: Vec<&Input> = records.some.iter().map(|example| &example.input).collect();
        if let Form::Columns(columns) = &setting.form
            && columns.len() > 1
        {
            match correlated(columns, &background) {
                Some(groups) => report.correlated = groups,
                None => report
                    .notes
                    .push("correlations were not computed: too few records or too many columns".to_owned()),
            }
        }
        let mut chosen: Vec<(&Example, Option<&str>)> =
            records.named.iter().map(|example| (example, None)).collect();
        if args.record.is_empty() {
            report.notes.extend(records.describe());
            let studied = study(model, (&setting, &budget), &records.some, &report.correlated)?;
            let [few, fewer] = EXAMPLES.map(|count| if args.html.is_some() { count } else { 0 });
            let count = args
                .examples
                .map_or(if weight == Weight::Small { few } else { fewer }, |count| {
                    count as usize
                });
            let places = studied.instructive(&records.some, count).into_iter();
            chosen.extend(places.filter_map(|(at, why)| Some((records.some.get(at)?, Some(why)))));
            report.overview = Some(studied.overview);
            // Several records share the time that the user expects of one or two.
            if weight != Weight::Small && args.questions.is_none() {
                budget.record /= 2;
            }
        }
        for (example, why) in chosen {
            report.records.push(Explanation {
                chosen_as: why.map(str::to_owned),
                ..fieldmark_explain::explain(model, &setting, example, &background, budget.record)?
            });
        }
        Ok(report)
    }
}

/// What the user states, and else what suits the model.
fn budget(args: &Explain, form: &Form, weight: Weight) -> Budget {
    let usual = Budget::of(form, weight);
    let or = |stated: Option<u32>, usual: usize| stated.map_or(usual, |stated| stated as usize);
    Budget {
        record: or(args.questions, usual.record),
        shuffling: or(args.questions, usual.shuffling),
        repeats: or(args.repeats, usual.repeats),
        records: or(args.limit, usual.records),
    }
}

fn setting(args: &Explain, form: Form, classes: &[String]) -> Setting {
    Setting {
        form,
        classes: classes.to_vec(),
        class: args.class.clone(),
        regions: args.regions.map(|side| side as usize),
        seed: args.seed,
    }
}

/// A new file that only its owner reads, whole or not at all.
fn write(path: &Path, page: &str) -> anyhow::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let written = || {
        let mut file = tempfile::NamedTempFile::new_in(folder.unwrap_or(Path::new(".")))?;
        file.write_all(page.as_bytes())?;
        file.persist_noclobber(path)
            .map(drop)
            .map_err(|error| error.error)
    };
    written().with_context(|| format!("{}: cannot write the file", path.display()))
}
