//! Builds smaller variants of a model, scores each beside the original on the same records, and writes one as a package.
//!
//! Variants are built and scored one after the other, so one that fails is a row with its cause.

mod data;
mod guards;
mod paired;
mod report;
mod scorer;

use std::path::{Path, PathBuf};

use fieldmark_package::{CalibratedOn, Compressed, Original, Package};
use fieldmark_pipeline::models::Models;
use fieldmark_pipeline::{Context, Host, Request, block_on};
use fieldmark_protocol::{RecordId, Runtime};
use fieldmark_results::CommandError;
use indicatif::HumanBytes;

use self::data::Calibration;
pub use self::guards::Guard;
pub use self::paired::Difference;
use self::paired::Scores;
use self::report::Rule;
pub use self::report::{Measured, Report, Variant, Written};
use self::scorer::Scorer;
use crate::{Converter, Method, Scratch, variant};

/// The part of the original's size from which on a variant is not worth scoring.
const SIZE_MAX: f64 = 0.98;

/// What to compress, and how a variant is chosen.
#[derive(Debug)]
pub struct Compress {
    /// The model, the data and the task, as for an evaluation.
    pub request: Request,
    /// The methods to try; without any, the usual ones.
    pub method: Vec<Method>,
    /// Most points that a variant may lose, at 95% confidence.
    pub keep_within: Option<f64>,
    /// Where the chosen variant is written.
    pub out: Option<PathBuf>,
    /// Fails for a directory that may not be written to.
    pub check_free: fn(&Path) -> anyhow::Result<()>,
    /// The data for calibration.
    pub calibrate_on: Option<String>,
    /// Whether that data is public.
    pub public: bool,
    /// Whether variants are scored against the original's predictions even if there are labels.
    pub agreement: bool,
}

impl Compress {
    fn dataset(&self) -> &str {
        self.request.dataset.as_deref().unwrap_or_default()
    }
}

/// Returns what was measured, and an error next to it if no variant was written.
///
/// # Errors
/// The model or the data is not found, they do not fit, or the original cannot be scored.
pub fn search(host: &Context, args: &Compress) -> anyhow::Result<(Report, anyhow::Result<()>)> {
    let spinner = host.spinner("reading the model");
    let models = Models::find(host, &args.request.models, &spinner)?;
    let subject = Subject::new(&**host, &models)?;
    let methods = methods(args, &subject.package)?;
    for method in &methods {
        (args.check_free)(&subject.folder(args, *method))?;
    }
    spinner.set_message(format!("reading {}", args.dataset()));
    let calibration = Calibration::gather(&**host, args, &subject.package, &methods)?;
    let mut scorer = Scorer::new((host, args), &subject.package, &calibration)?;
    spinner.finish_and_clear();
    if let Some(warning) = calibration.on.and_then(CalibratedOn::warning) {
        host.note(&format!("warning: with int8, {warning}"));
    }
    let maker = Maker::new((host, args), &subject, &methods, calibration)?;
    let original = scorer.score(&models, subject.package.folder(), &subject.package.title())?;
    let mut variants = Vec::with_capacity(methods.len());
    for method in methods {
        let mut variant = Variant::new(method);
        if let Err(error) = maker.try_out(&mut variant, &mut scorer, &original) {
            variant.failed = Some(format!("{error:#}"));
        }
        variants.push(variant);
    }
    let mut report = Report {
        original: subject.package.title(),
        measured: Measured::new(subject.size_bytes, &original),
        dataset: args.dataset().to_owned(),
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
        report.notes.push(format!("latency was not measured: {error:#}"));
    }
    report.notes.append(&mut scorer.notes);
    let kept = match report.chosen(Rule::of(args)) {
        Ok(method) => maker.keep(method, &mut report),
        Err(why) => Err(CommandError::new("not-within", why).into()),
    };
    Ok((report, kept))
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
    fn new(host: &dyn Host, models: &Models) -> anyhow::Result<Self> {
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
            id: id.or_else(|| host.published(&original)),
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
fn methods(args: &Compress, package: &Package) -> Result<Vec<Method>, CommandError> {
    let (title, runtime) = (package.title(), &package.manifest().model.runtime);
    let known = Method::of(runtime);
    if known.is_empty() {
        let message = format!(
            "{title} uses the {runtime} runtime, whose weights only the model's own code can read. Export the model to \
             ONNX (with skl2onnx or torch.onnx.export; see docs/reference/conversion.md), run \
             `fieldmark import --from model.onnx`, and compress that package"
        );
        return Err(CommandError::new("unsupported", message));
    }
    if let Some(other) = args.method.iter().find(|method| !known.contains(method)) {
        let names: Vec<&str> = known.iter().map(|method| method.name()).collect();
        let (other, names) = (other.name(), names.join(", "));
        return Err(CommandError::usage(format!(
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
    host: &'a Context,
    args: &'a Compress,
    subject: &'a Subject,
    calibration: Calibration,
    scratch: Scratch,
    /// The original's weights, or their export to ONNX.
    weights: PathBuf,
    /// The tensor in them that the head reads, if it reads a hidden layer.
    hidden_layer: Option<String>,
    notes: Vec<String>,
}

impl<'a> Maker<'a> {
    /// Installs the tools, and exports TorchScript.
    fn new(
        (host, args): (&'a Context, &'a Compress),
        subject: &'a Subject,
        methods: &[Method],
        calibration: Calibration,
    ) -> anyhow::Result<Self> {
        let spinner = host.spinner("preparing the tools");
        let converter = Converter::new(&host.runners(&spinner)?);
        if let Some(method) = methods.first() {
            block_on(Box::pin(converter.prepare(*method)))??;
        }
        let (scratch, model) = (converter.scratch()?, &subject.package.manifest().model);
        let mut weights = subject.package.folder().join(&model.artifact);
        let head = subject.package.manifest().head.as_ref();
        let mut hidden_layer = head.and_then(|head| head.layer.clone());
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
            hidden_layer = exported.hidden_layer;
        }
        spinner.finish_and_clear();
        Ok(Self {
            host,
            args,
            subject,
            calibration,
            scratch,
            weights,
            hidden_layer,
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
        let spinner = self.host.spinner(&format!("building {}", method.name()));
        let builder = self.host.runners(&spinner)?;
        let made = Compressed {
            method: method.name().to_owned(),
            original: Some(self.subject.original.clone()),
            calibrated_on: self.calibrated_on(method),
            stores_rows: package.retained().has_rows,
        };
        let converter = Converter::new(&builder);
        let file = variant::lay_out(&converter, package, (method, &made), self.subject.id, &folder)?;
        if let Some(tensor) = &self.hidden_layer {
            variant::set_hidden_layer(&folder, tensor)?;
        }
        let making = converter.compress(
            (package, &self.weights, self.hidden_layer.as_deref()),
            method,
            &self.calibration.requests,
            &file,
        );
        block_on(Box::pin(making))??;
        let size_bytes = std::fs::metadata(&file)?.len();
        anyhow::ensure!(
            (size_bytes as f64) < SIZE_MAX * self.subject.size_bytes as f64,
            "not smaller than the original ({})",
            HumanBytes(size_bytes)
        );
        block_on(Box::pin(fieldmark_package::pack(&folder, &builder)))??;
        let named = [folder.display().to_string()];
        let models = Models::find(self.host, &named, &spinner)?;
        spinner.finish_and_clear();
        let scores = scorer.score(&models, &folder, method.name())?;
        row.difference = Some(scores.against(original)?);
        if let Some(plan) = &scorer.plan {
            row.guards = guards::compare(plan, &scores.observations, &original.observations);
        }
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
        report.warnings.extend(report.doubt(method));
        report.warnings.extend(report.losses(method));
        report.notes.extend(report.slowdown(method));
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
