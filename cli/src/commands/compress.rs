//! `model compress`: smaller variants of a model, each scored beside the original on the same records; one is written as a package.
//!
//! Variants are made and scored one after the other, so one that fails is a row with its cause.

mod agreement;
mod data;
mod paired;
pub(super) mod parent;
mod report;
mod scorer;

use std::path::{Path, PathBuf};

use fieldmark_compress::{Converter, Method, Scratch, variant};
use fieldmark_package::{CalibratedOn, Compressed, Original, Package};
use fieldmark_protocol::{RecordId, Runtime};

use self::data::Calibration;
use self::paired::Scores;
use self::report::{Measured, Report, Rule, Variant, Written};
use self::scorer::Scorer;
use super::evaluate::models::Models;
use super::{block_on, packages, releases};
use crate::args::Global;
use crate::args::compress::Compress;
use crate::failure::{Exit, Failure};
use crate::output::{Output, causes};
use crate::text;

/// The part of the original's size from which on a variant is not worth scoring.
const SIZE_MAX: f64 = 0.98;

/// `model compress`
pub(crate) fn compress(global: &Global, args: &Compress, out: &Output) -> anyhow::Result<()> {
    let spinner = out.spinner("reading the model");
    let models = Models::find(
        global,
        std::slice::from_ref(&args.reference),
        &args.runner,
        out,
        &spinner,
    )?;
    let subject = Subject::new(global, &models)?;
    let methods = methods(args, &subject.package)?;
    for method in &methods {
        releases::check_free(&subject.folder(args, *method))?;
    }
    spinner.set_message(format!("reading {}", args.dataset));
    let calibration = Calibration::gather(global, args, &subject.package, &methods)?;
    let mut scorer = Scorer::new((global, args, out), &subject.package, &calibration)?;
    spinner.finish_and_clear();
    if let Some(warning) = calibration.on.and_then(CalibratedOn::warning) {
        out.note(&format!("warning: with int8, {warning}"));
    }
    let maker = Maker::new((global, args, out), &subject, &methods, calibration)?;
    let original = scorer.score(&models, subject.package.folder(), &subject.package.title())?;
    let mut variants = Vec::with_capacity(methods.len());
    for method in methods {
        let mut variant = Variant::new(method);
        if let Err(error) = maker.try_out(&mut variant, &mut scorer, &original) {
            variant.failed = Some(causes(&error));
        }
        variants.push(variant);
    }
    let mut report = Report {
        original: subject.package.title(),
        measured: Measured::new(subject.size_bytes, &original),
        dataset: args.dataset.clone(),
        records: original.records(),
        metric: original.metric.clone(),
        variants,
        written: None,
        notes: maker.notes.clone(),
        warnings: Vec::new(),
    };
    if let Err(error) = scorer.time(&mut report, subject.package.folder(), |method| {
        maker.folder(method)
    }) {
        report
            .notes
            .push(format!("latency was not measured: {}", causes(&error)));
    }
    report.notes.append(&mut scorer.notes);
    let kept = match report.chosen(Rule::of(args)) {
        Ok(method) => maker.keep(method, &mut report),
        Err(why) => Err(Failure::new(Exit::Failed, "not-within", why).into()),
    };
    report.notes.iter().for_each(|note| out.note(&text::plain(note)));
    out.result(&report, || report.text())?;
    packages::warn(&report.warnings, out);
    kept
}

/// The model that is compressed.
struct Subject {
    package: Package,
    original: Original,
    /// Its release, if it is published.
    id: Option<RecordId>,
    /// Of its weights.
    size_bytes: u64,
}

impl Subject {
    fn new(global: &Global, models: &Models) -> anyhow::Result<Self> {
        let Some((id, folder, release)) = models.first() else {
            anyhow::bail!("no model was specified");
        };
        let package = Package::read(folder)?;
        let Some(entry) = release.entry_artifact() else {
            anyhow::bail!("{} has no file {}", package.title(), release.entry);
        };
        let original = Original {
            name: release.name.clone(),
            version: release.version.clone(),
            blake3: entry.blake3,
        };
        let weights = variant::weights(&package);
        let files = release
            .artifacts
            .iter()
            .filter(|file| weights.contains(&file.path));
        Ok(Self {
            id: id.or_else(|| releases::published(global, &original)),
            size_bytes: files.map(|file| file.size).sum(),
            original,
            package,
        })
    }

    /// Where a variant is written if it is chosen.
    fn folder(&self, args: &Compress, method: Method) -> PathBuf {
        let usual = || Path::new(".").join(format!("{}-{}", self.original.name, method.name()));
        args.out.clone().unwrap_or_else(usual)
    }
}

/// The methods that are tried, each once.
fn methods(args: &Compress, package: &Package) -> Result<Vec<Method>, Failure> {
    let (title, runtime) = (package.title(), &package.manifest().model.runtime);
    let known = Method::of(runtime);
    if known.is_empty() {
        let message = format!(
            "{title} uses the {runtime} runtime, whose weights only the model's own code can read. Export the model to \
             ONNX (skl2onnx for scikit-learn, torch.onnx.export, or optimum-cli export onnx for transformers), run \
             `fieldmark import --from model.onnx`, and compress that package"
        );
        return Err(Failure::new(Exit::Failed, "unsupported", message));
    }
    if let Some(other) = args.method.iter().find(|method| !known.contains(method)) {
        let names: Vec<&str> = known.iter().map(|method| method.name()).collect();
        let (other, names) = (other.name(), names.join(", "));
        return Err(Failure::usage(format!(
            "--method {other}: {title} uses the {runtime} runtime, which supports {names}"
        )));
    }
    let is_tried = |method: &Method| match args.method.as_slice() {
        [] => method.is_usual(),
        named => named.contains(method),
    };
    Ok(known.iter().copied().filter(is_tried).collect())
}

/// What makes the packages of variants, in a folder that goes with it.
struct Maker<'a> {
    global: &'a Global,
    args: &'a Compress,
    out: &'a Output,
    subject: &'a Subject,
    calibration: Calibration,
    scratch: Scratch,
    /// The original's weights, or their export to ONNX.
    weights: PathBuf,
    notes: Vec<String>,
}

impl<'a> Maker<'a> {
    /// Installs the tools, and exports TorchScript.
    fn new(
        (global, args, out): (&'a Global, &'a Compress, &'a Output),
        subject: &'a Subject,
        methods: &[Method],
        calibration: Calibration,
    ) -> anyhow::Result<Self> {
        let spinner = out.spinner("preparing the tools");
        let converter = Converter::new(&packages::builder(global, &args.runner, spinner.clone())?);
        if let Some(method) = methods.first() {
            block_on(Box::pin(converter.prepare(*method)))??;
        }
        let (scratch, model) = (converter.scratch()?, &subject.package.manifest().model);
        let mut weights = subject.package.folder().join(&model.artifact);
        let mut notes: Vec<String> = calibration.note.iter().cloned().collect();
        if model.runtime == Runtime::TorchScript {
            spinner.set_message("exporting to ONNX");
            weights = scratch.path().join("exported.onnx");
            let exported = block_on(Box::pin(converter.to_onnx(&subject.package, &weights)))??;
            notes.push(format!(
                "variants are built from an ONNX export, whose outputs differ from the original's by at most {:.1e} on \
                 the sample input",
                exported.difference
            ));
        }
        spinner.finish_and_clear();
        Ok(Self {
            global,
            args,
            out,
            subject,
            calibration,
            scratch,
            weights,
            notes,
        })
    }

    fn folder(&self, method: Method) -> PathBuf {
        self.scratch.path().join(method.name())
    }

    /// Whose records are in a variant's weights; those in the original's stay there.
    fn calibrated_on(&self, method: Method) -> Option<CalibratedOn> {
        let before = self.subject.package.compressed().ok().flatten();
        let now = self.calibration.on.filter(|_| method.is_calibrated());
        now.max(before.and_then(|before| before.calibrated_on))
    }

    /// Makes a variant, checks its package, and scores it.
    fn try_out(&self, row: &mut Variant, scorer: &mut Scorer<'_>, original: &Scores) -> anyhow::Result<()> {
        let (method, package, folder) = (row.method, &self.subject.package, self.folder(row.method));
        anyhow::ensure!(
            !method.is_calibrated() || !self.calibration.requests.is_empty(),
            "the package has no sample input to calibrate on; specify calibration data with --calibrate-on"
        );
        let spinner = self.out.spinner(&format!("building {}", method.name()));
        let builder = packages::builder(self.global, &self.args.runner, spinner.clone())?;
        let made = Compressed {
            method: method.name().to_owned(),
            original: Some(self.subject.original.clone()),
            calibrated_on: self.calibrated_on(method),
        };
        let file = variant::lay_out(package, (method, &made), self.subject.id, &folder)?;
        let converter = Converter::new(&builder);
        let making = converter.compress(
            (package, &self.weights),
            method,
            &self.calibration.requests,
            &file,
        );
        block_on(Box::pin(making))??;
        let size_bytes = std::fs::metadata(&file)?.len();
        anyhow::ensure!(
            (size_bytes as f64) < SIZE_MAX * self.subject.size_bytes as f64,
            "not smaller than the original ({})",
            text::bytes(size_bytes)
        );
        block_on(Box::pin(fieldmark_package::pack(&folder, &builder)))??;
        let named = [folder.display().to_string()];
        let models = Models::find(self.global, &named, &self.args.runner, self.out, &spinner)?;
        spinner.finish_and_clear();
        let scores = scorer.score(&models, &folder, method.name())?;
        row.difference = Some(scores.against(original)?);
        row.measured = Some(Measured::new(size_bytes, &scores));
        Ok(())
    }

    /// Writes a variant where the user finds it.
    fn keep(&self, method: Method, report: &mut Report) -> anyhow::Result<()> {
        let (package, folder) = (
            Package::read(&self.folder(method))?,
            self.subject.folder(self.args, method),
        );
        variant::keep(&package, &folder)?;
        let calibrated_on = self.calibrated_on(method);
        report
            .warnings
            .extend(calibrated_on.and_then(CalibratedOn::warning).map(str::to_owned));
        report.written = Some(Written {
            folder,
            method: method.name(),
            version: package.manifest().model.version.clone(),
            parent: self.subject.id,
            calibrated_on,
        });
        Ok(())
    }
}
