//! Explains a model's predictions by querying it. Models and data are found as for `evaluate`, and `fieldmark_explain` decides what is
//! queried.

mod packaged;
mod prompted;
mod records;

use std::path::Path;

use fieldmark_explain::{
    Budget, Example, Explanation, Form, Input, Model, Report, Setting, Weight, correlated, study,
};
use fieldmark_results::CommandError;

use self::records::Records;
use crate::evaluate::{Request, is_packaged};
use crate::host::{Context, is_image};

/// Instructive records on a page, of a small model and of others.
const EXAMPLES: [usize; 2] = [6, 4];

/// What to explain. Counts that are `None` follow from the size of the model.
#[derive(Debug, Clone, Default)]
pub struct Explain {
    /// Ids of single records; without any, the whole dataset is analysed.
    pub record: Vec<String>,
    /// The class whose probability is explained.
    pub class: Option<String>,
    /// Whether instructive records are explained even if `examples` is not given.
    pub wants_examples: bool,
    /// The number of instructive records.
    pub examples: Option<u32>,
    /// Most model calls per record, and for permutation importance.
    pub questions: Option<u32>,
    /// Permutations per column.
    pub repeats: Option<u32>,
    /// Most records.
    pub limit: Option<u32>,
    /// The random seed.
    pub seed: u64,
    /// Whether numeric rows are images.
    pub picture: Option<Picture>,
    /// Regions along each side of an image.
    pub regions: Option<u32>,
    /// The slice whose view is explained.
    pub view: Option<String>,
}

/// What the numbers of a row are taken for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Picture {
    /// Columns of a table.
    No,
    /// An image of this width and height.
    Of(usize, usize),
}

/// Explains the one model of `request`.
///
/// # Errors
/// The model or the data is not found, they do not fit, or the model fails.
pub fn explain(host: &Context, request: &Request, mut args: Explain) -> anyhow::Result<Report> {
    // Of one image there is nothing else to explain.
    let alone = request.dataset.as_deref().map(Path::new);
    let alone = alone.filter(|path| args.record.is_empty() && path.is_file() && is_image(path));
    args.record
        .extend(alone.and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned())));
    match is_packaged(&**host, request)? {
        true => packaged::explained(host, request, &args),
        false => prompted::explained(host, request, &args),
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
            return Err(CommandError::usage(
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
            let [few, fewer] = EXAMPLES.map(|count| if args.wants_examples { count } else { 0 });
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
