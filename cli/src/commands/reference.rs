//! `reference`: how a model's inputs and answers are distributed on its author's data, written into the
//! package, so that whoever serves it can tell when what it is asked has drifted.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use anyhow::Context as _;
use fieldmark_fl::drift::{Binning, Calibration, NoisyBins, Outlyingness, Reference};
use fieldmark_fl::privacy::Epsilon;
use fieldmark_node::inference::drift::Features;
use fieldmark_node_data::{DataError, DataKind, Source, Target, View, read_text_file};
use fieldmark_package::{Package, RunnerBuilder, Source as Files};
use fieldmark_prediction::{Classifier, DatasetSchema, Independent, Preparation, Record, Signature};
use fieldmark_protocol::manifest::{MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::Release;
use fieldmark_serving::Model;
use serde_json::json;

use super::{inputs, packages, reading};
use crate::args::Global;
use crate::args::scopes::Fact;
use crate::args::serving::Reference as Args;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// The file that is written.
const FILE: &str = "drift.json";
/// Most columns that are named in a manifest; more are pixels and the like.
const NAMED_MAX: i64 = 256;
/// Fewest records that say anything: drift is told from ten in a bin, and of two bins.
const RECORDS_MIN: usize = 20;

/// `reference`
pub(crate) fn reference(global: &Global, args: &Args, out: &Output) -> anyhow::Result<()> {
    let (folder, data) = (super::absolute(&args.dir)?, super::absolute(&args.from)?);
    let epsilon = (!args.public).then(|| Epsilon::new(args.epsilon)).transpose();
    let epsilon = epsilon.map_err(|error| Failure::usage(format!("--epsilon: {error}")))?;
    // A reference that is missing or broken is what this command is for.
    let package = Package::read_without_reference(&folder)?;
    let spinner = out.spinner("reading the data and running the model");
    let records = Records::open(&data, &package, args, out)?;
    out.observe(&Fact::of_model(package.manifest()));
    out.observe(&Fact::of_data(records.given.kind));
    let manifest = manifest_with_reference(&folder, &records.given)?;
    let builder = packages::builder(global, &args.runner, spinner.clone())?;
    let (found, used) = super::block_on(Box::pin(collect(
        &builder,
        &folder,
        &package,
        records,
        (args.records, epsilon),
    )))??;
    spinner.finish_and_clear();
    enough(&found, used, epsilon, &data)?;
    let text = serde_json::to_string_pretty(&found)? + "\n";
    Reference::parse(&text).context("the computed drift reference is invalid; nothing was written")?;
    replace(&folder, FILE, &text)?;
    if let Some(manifest) = &manifest {
        replace(&folder, MANIFEST_FILE, manifest)?;
    }
    let (path, named) = (folder.join(FILE), manifest.is_some());
    let names: Vec<&str> = found
        .features
        .iter()
        .map(|feature| feature.name.as_str())
        .collect();
    let value = json!({
        "file": path, "records": used, "features": names,
        "calibrated": found.calibration.is_some(), "input_drift": found.outlyingness.is_some(),
        "manifest_changed": named,
        "epsilon": epsilon.map(Epsilon::value), "delta": epsilon.map(|_| NoisyBins::DELTA), "charged": false,
    });
    out.result(&value, || {
let titles: Vec<&str> = names.iter().copied().map(fieldmark_api::node::feature_title).collect();
let with = if found.calibration.is_some() {
            ", and the model's calibration"
        } else {
            ""
        };
        let private = if found.outlyingness.is_some() {
            ""
        } else {
            "the private statistic input-drift is unavailable: the inputs do not vary in their distance from the centre\n"
        };
        format!(
            "wrote {}: the distributions of {} over {used} records{with}\n{private}{}\n{}",
            path.display(),
            text::plain(&titles.join(", ")),
            told(epsilon),
            if named {
                "added the reference to fieldmark.toml under [drift]"
            } else {
                "fieldmark.toml already lists the reference"
            }
        )
    })
}

/// The author's data.
struct Records {
    given: DatasetSchema,
    count: u64,
    all: Box<dyn Iterator<Item = Result<Source, DataError>>>,
}

impl Records {
    /// A dataset; for a language model also a file of text, each line of which is a record without a label.
    fn open(data: &Path, package: &Package, args: &Args, out: &Output) -> anyhow::Result<Self> {
        let is_text = data
            .extension()
            .is_some_and(|ending| ending.eq_ignore_ascii_case("txt"));
        if !is_text || !Signature::of(package.manifest()).is_language {
            let file = fieldmark_node_data::open_with(data, &reading::options(&args.reading)?)?;
            fieldmark_pipeline::refuse_structured(&data.to_string_lossy(), file.summary().target.kind())?;
            let columns = Signature::of(package.manifest()).table_columns().into_iter();
            let strings =
                columns.filter(|column| column.datatype == "BYTES" || !column.categories.is_empty());
            let file = file.with_spellings(&Vec::from_iter(strings.map(|column| column.name)));
            return Ok(Self {
                given: DatasetSchema::of(&file),
                count: file.summary().records,
                all: Box::new(file.records()?),
            });
        }
        out.observe(&[(Fact::Lines, true)]);
        let text =
            read_text_file(data).with_context(|| format!("{}: cannot read the file", data.display()))?;
        let source = |(at, line): (usize, &str)| Source {
            person: None,
            record_id: at.to_string(),
            target: Target::Class(String::new()),
            group: None,
            attributes: Default::default(),
            views: std::iter::once((String::new().into(), View::Text(line.to_owned()))).collect(),
        };
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        let all: Vec<Source> = lines.enumerate().map(source).collect();
        Ok(Self {
            given: inputs::given(DataKind::Texts, None),
            count: all.len() as u64,
            all: Box::new(all.into_iter().map(Ok)),
        })
    }
}

/// Refuses a reference of too few records to say anything. Of private records only the noise decides: that a reference
/// exists tells of them too.
fn enough(found: &Reference, used: usize, epsilon: Option<Epsilon>, data: &Path) -> anyhow::Result<()> {
    let why = match epsilon {
        None if used < RECORDS_MIN => {
            format!("only {used} usable records; a drift reference needs at least {RECORDS_MIN}")
        }
        Some(epsilon) if found.features.is_empty() => format!(
            "at ε = {} the noise hides the distribution of {used} records, so nothing was written; use more records, a \
             higher --epsilon, or --public if the data is public",
            epsilon.value()
        ),
        _ => return Ok(()),
    };
    Err(Failure::new("data", format!("{}: {why}", data.display())).into())
}

/// What the reference tells of the records, for people.
fn told(epsilon: Option<Epsilon>) -> String {
    match epsilon {
        Some(epsilon) => format!(
            "privacy noise was added to the histograms (bin edges and counts): ε = {}, δ = {:e} per record. \
             No privacy budget is charged; if this data is \
             one of your datasets, account for this privacy loss yourself, once per run",
            epsilon.value(),
            NoisyBins::DELTA
        ),
        None => {
            "bin edges and counts are exact (--public): anyone who has the package can read them".to_owned()
        }
    }
}

/// The reference of these records, or of a sample of about so many, and how many are in it.
async fn collect(
    builder: &RunnerBuilder,
    folder: &Path,
    package: &Package,
    Records { given, count, all }: Records,
    (most, epsilon): (u64, Option<Epsilon>),
) -> anyhow::Result<(Reference, usize)> {
    let release = package.hash()?;
    let signature = fieldmark_pipeline::signature(&release, package);
    let preparation =
        Preparation::new(&signature, &given).map_err(|error| Failure::usage(error.to_string()))?;
    let mut binning = binning(Features::of(&signature).names().len(), epsilon)?;
    let sample = binning.sample(count, most);
    let is_taken = |record: &Source| sample.takes(&record.record_id);
    let records = all
        .filter(|record| record.as_ref().map_or(true, is_taken))
        .collect::<Result<Vec<_>, _>>()?;
    let servable = builder.servable(&release, Files::Folder(folder)).await?;
    let model = Model::load(servable).await?;
    let outcome = run(&model, (&release, &signature), &preparation, &records, binning).await;
    model.close().await;
    outcome
}

async fn run(
    model: &Model,
    (release, signature): (&Release, &Signature),
    preparation: &Preparation,
    records: &[Source],
    mut binning: Binning,
) -> anyhow::Result<(Reference, usize)> {
    let features = Features::of(signature);
    let names = features.names();
    let place = |name: &str| names.iter().position(|known| known == name);
    let classifier = Classifier::new(signature, &[])
        .ok()
        .filter(|found| !found.assumed && Independent::new(signature).is_none());
    let has_probabilities = fieldmark_prediction::Decoder::of(signature).has_probabilities();
    let mut collector = features.collector();
    let mut calibration = Calibration::default();
    let mut answers = vec![0; release.labels.len()];
    let mut used = 0;
    let mut seen = Vec::new();
    let viewed = records.iter().filter_map(|source| {
        let (view, words) = (source.views.values().next()?, &source.attributes);
        Some((source, Record { view, words }))
    });
    let (sources, viewed): (Vec<&Source>, Vec<Record<'_>>) = viewed.unzip();
    // What is counted of a private record may depend on no other, so it shares no request.
    let together = match binning {
        Binning::Exact => viewed.len().max(1),
        Binning::Noisy(_) => 1,
    };
    let requests = viewed
        .chunks(together)
        .flat_map(|records| preparation.requests(records));
    for request in requests {
        let request = request.map_err(|error| Failure::usage(error.to_string()))?;
        let outputs = model.infer(request.inputs.clone()).await?;
        for row in features.rows(&request.inputs, &outputs, request.records) {
            collector.add(&row);
            seen.push(row);
        }
        let said = classifier
            .as_ref()
            .map(|classifier| request.answers(classifier.read(&outputs)?))
            .transpose()?;
        for (source, said) in sources.iter().skip(used).zip(said.unwrap_or_default()) {
            let class = said.class();
            if let Some(count) = class.and_then(|class| answers.get_mut(class)) {
                *count += 1;
            }
            let truth = source
                .target
                .class()
                .and_then(|label| release.labels.iter().position(|l| l == label));
            let confidence = class.and_then(|class| said.probabilities()?.get(class).copied());
            let confidence = confidence.filter(|_| has_probabilities);
            if let (Some(confidence), Some(truth)) = (confidence, truth) {
                calibration.add(confidence.into(), class == Some(truth));
            }
        }
        used += request.records;
    }
    let mut reference = collector.finish(&mut binning);
    reference.calibration = binning.calibration(calibration);
    reference.answers = binning.answers(answers);
    reference.outlyingness =
        Outlyingness::new(&reference, |name| features.is_input(name)).and_then(|found| {
            let places: Vec<_> = found.names().iter().map(|name| place(name)).collect();
            let of = |row: &Vec<Option<f64>>| {
                places
                    .iter()
                    .map(|at| row.get((*at)?).copied().flatten())
                    .collect()
            };
            found.distribution(&seen.iter().map(of).collect::<Vec<_>>(), &mut binning)
        });
    Ok((reference, used))
}

/// Exact bins for public data, else what ε allows with fresh noise.
fn binning(features: usize, epsilon: Option<Epsilon>) -> anyhow::Result<Binning> {
    let Some(epsilon) = epsilon else {
        return Ok(Binning::Exact);
    };
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).context("cannot get random bytes from the operating system")?;
    let bins = NoisyBins::new(features, epsilon, seed)
        .map_err(|error| Failure::usage(format!("--epsilon: {error}")))?;
    Ok(Binning::Noisy(Box::new(bins)))
}

/// The manifest with `[drift]`, and with the names of the columns that its only input takes; nothing if it has them.
fn manifest_with_reference(folder: &Path, given: &DatasetSchema) -> anyhow::Result<Option<String>> {
    let path = folder.join(MANIFEST_FILE);
    let manifest =
        fs::read_to_string(&path).with_context(|| format!("{}: cannot read the file", path.display()))?;
    let parsed = Manifest::parse(&manifest)?;
    let named = with_columns(&manifest, &parsed, &given.columns);
    match parsed.drift {
        Some(drift) if drift.file == FILE => Ok(named),
        Some(drift) => {
            let message = format!(
                "{}: [drift] points to {}, expected {FILE}; update the manifest",
                path.display(),
                drift.file
            );
            Err(Failure::usage(message).into())
        }
        None => Ok(Some(format!(
            "{}\n\n[drift]\nfile = \"{FILE}\"\n",
            named.as_deref().unwrap_or(&manifest).trim_end()
        ))),
    }
}

/// The manifest with columns in their order, where one input takes as many and names none.
fn with_columns(text: &str, manifest: &Manifest, columns: &[String]) -> Option<String> {
    let [input] = manifest.inputs.as_slice() else {
        return None;
    };
    let count = i64::try_from(columns.len()).ok()?;
    if input.is_described() || input.shape != [-1, count] || count > NAMED_MAX {
        return None;
    }
    let (before, table) = text.split_at(text.find("[[input]]")?);
    let shape = table.find("\nshape")? + 1;
    let end = shape + table.get(shape..)?.find('\n')?;
    let (table, after) = table.split_at(end);
    let names = serde_json::to_string(columns).ok()?;
    let named = format!("{before}{table}\ncolumns = {names}{after}");
    // Whatever way the author writes TOML, nothing else may have changed.
    let read = Manifest::parse(&named).ok()?;
    (read.inputs.first()?.columns == columns).then_some(named)
}

/// Replaces a file of the package, which has its old or its new content whatever happens. What is hidden belongs to no
/// package.
fn replace(folder: &Path, file: &str, text: &str) -> anyhow::Result<()> {
    let (path, unfinished) = (folder.join(file), folder.join(format!(".{file}.new")));
    let write = || {
        // What an interrupted run left, or a link that leads elsewhere.
        match fs::remove_file(&unfinished) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut written = File::create_new(&unfinished)?;
        written.write_all(text.as_bytes())?;
        written.sync_all()?;
        fs::rename(&unfinished, &path)
    };
    write().with_context(|| format!("{}: cannot write the file", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_named_where_the_author_named_none() {
        let text = "[model]\nname = \"m\"\nversion = \"1\"\nruntime = \"onnx\"\nartifact = \"m\"\n[[input]]\nname = \"x\"\n\
                    datatype = \"FP32\"\nshape = [-1, 2] # rows\n[[output]]\nname = \"y\"\ndatatype = \"FP32\"\nshape = [-1]\n";
        let columns = ["speed".to_owned(), "\"km\"".to_owned()];
        let named = |text: &str| with_columns(text, &Manifest::parse(text).unwrap(), &columns);
        let once = named(text).unwrap();
        assert_eq!(Manifest::parse(&once).unwrap().inputs[0].columns, columns);
        assert_eq!(named(&once), None);
        assert_eq!(
            with_columns(text, &Manifest::parse(text).unwrap(), &columns[..1]),
            None
        );
    }

    #[test]
    fn a_file_is_replaced_whole_and_a_link_is_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let (file, outside) = (folder.path().join("drift.json"), folder.path().join("outside"));
        fs::write(&file, "old").unwrap();
        fs::write(&outside, "kept").unwrap();
        std::os::unix::fs::symlink(&outside, folder.path().join(".drift.json.new")).unwrap();
        replace(folder.path(), "drift.json", "new").unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "new");
        assert_eq!(fs::read_to_string(&outside).unwrap(), "kept");
        assert!(!folder.path().join(".drift.json.new").exists());
    }
}
