//! Models and a dataset, found and bound as `evaluate` does it, for a command that needs each record's prediction or features.

use std::sync::Arc;

use anyhow::Context as _;
use fieldmark_node_data::{DatasetFile, Source, open_with};
use fieldmark_prediction::{DatasetSchema, Decoder, Index, Prediction, Settings};
use fieldmark_results::{CommandError, Warning};

use crate::binding::{Binding, Facts, bind};
use crate::evaluate::{Request, open};
use crate::host::{Context, invalid};
use crate::models::{Models, Outputs};
use crate::packaged::Entrant;
use crate::reading::{Predicted, Reading, Selection};
use crate::runner::{Candidate, Fit};
use crate::versions::Lineage;
use crate::weights;

/// The slice of a record's unmodified view.
const CLEAN: &str = "clean";

/// Packaged models, and a dataset whose labels are matched with their classes.
#[derive(Debug)]
pub struct BoundModels {
    host: Context,
    /// The dataset's name in messages.
    pub name: String,
    /// In the order of the request, as are `fits` and `lineages`.
    pub models: Models,
    pub fits: Vec<Fit>,
    pub lineages: Vec<Lineage>,
    pub file: DatasetFile,
    pub binding: Binding,
    /// What the reader and the binding assumed.
    pub notes: Vec<String>,
    /// Reasons to doubt any result.
    pub warnings: Vec<String>,
    /// Whether some rows or requests have no label.
    pub is_partly_labelled: bool,
}

/// What is read of a model.
#[derive(Debug, Clone, Copy)]
pub enum Wanted<'a> {
    /// The predictions of one of the bound models, with the groups of the label map.
    Prediction(usize),
    /// Those of the first of these models, for its own classes.
    Ungrouped(&'a Models),
    /// The input of the first model's last layer or head, or its features if the data has a structured kind.
    Vector,
}

impl Wanted<'_> {
    const fn outputs(self, is_structured: bool) -> Outputs {
        match self {
            Self::Vector if is_structured => Outputs::Features,
            Self::Vector => Outputs::Vector,
            Self::Prediction(_) | Self::Ungrouped(_) => Outputs::Own,
        }
    }
}

/// A record with a model's output.
#[derive(Debug, Clone, Copy)]
pub struct RecordOutput<'a> {
    /// Its position in the file.
    pub index: usize,
    pub source: &'a Source,
    /// The slice of the view that the model got: the unmodified one, or else the first that the file has.
    pub slice: &'a str,
    pub prediction: &'a Prediction,
    /// The model's embeddings of the dataset's corpus, if it searches one.
    pub index_of_corpus: Option<&'a Index>,
}

impl BoundModels {
    /// Finds the request's models, and opens its dataset for them.
    ///
    /// # Errors
    /// A model or the data is not found, they do not fit, or the data has sampling weights.
    pub fn open(host: &Context, request: &Request) -> anyhow::Result<Self> {
        let (models, file, read) = open(host, request, (&request.models, &request.reading))?;
        if !models.servers.is_empty() {
            let message =
                "this command does not take models on a server; pass a release, a file or an hf: name";
            return Err(CommandError::usage(message).into());
        }
        let name = request.name.as_deref().unwrap_or(request.data());
        let signatures = models.signatures();
        if let Some(column) = weights::column(&**host, request, &file, &signatures)? {
            let message = format!(
                "'{column}' holds sampling weights, which this command cannot apply; to ignore them, pass --weight none"
            );
            return Err(CommandError::usage(message).into());
        }
        let binding = bind(&Facts::local(&file, &signatures, None));
        let mut fits = Vec::new();
        for (at, signature) in signatures.into_iter().enumerate() {
            fits.push(Fit::bound(signature, (name, &file), &binding, at)?);
        }
        let mut sample = request.sample.clone();
        sample.merge(read);
        let warnings = sample.warnings.iter().chain(&binding.warnings);
        let notes = sample.notes.iter().chain(&binding.notes);
        Ok(Self {
            host: Context::clone(host),
            name: name.to_owned(),
            notes: notes
                .chain(fits.iter().flat_map(|fit| &fit.notes))
                .cloned()
                .collect(),
            warnings: warnings.map(Warning::note).collect(),
            is_partly_labelled: sample.unlabelled > 0,
            lineages: models.lineages()?,
            models,
            fits,
            file,
            binding,
        })
    }

    /// Another model's name for each class of the first one.
    #[must_use]
    pub fn classes_of(&self, model: usize) -> Vec<String> {
        let (Some(first), Some(own)) = (self.fits.first(), self.fits.get(model)) else {
            return Vec::new();
        };
        let classes = first.decoder.classes().iter();
        classes
            .map(|class| own.class(first.label(class)).to_owned())
            .collect()
    }

    /// Runs one model once on the selected records, and passes them to `take` in order. Returns notes for the user.
    ///
    /// # Errors
    /// A record cannot be read or passed to the model, or the model fails.
    pub fn predict(
        &self,
        wanted: Wanted<'_>,
        selection: &Selection,
        take: &mut dyn FnMut(RecordOutput<'_>),
    ) -> anyhow::Result<Vec<String>> {
        let (models, at) = match wanted {
            Wanted::Prediction(at) => (&self.models, at),
            Wanted::Ungrouped(models) => (models, 0),
            Wanted::Vector => (&self.models, 0),
        };
        let stated = *models.signatures().get(at).context("the model was not found")?;
        let (file, slices) = (self.reopen()?, self.slices());
        let records = usize::try_from(file.summary().records)?;
        let bar = self.host.records_bar(&format!("running {}", stated.title));
        bar.set_length((selection.count(records) * slices.len()) as u64);
        let kind = file.summary().target.kind();
        let run = async |entrant: &Entrant| {
            let (signature, name) = (&*entrant.signature, self.name.as_str());
            if signature.inputs.len() < stated.inputs.len() {
                let title = &stated.title;
                return Err(invalid(format!(
                    "{title} is packaged for single texts, not pairs; remove --text-pair"
                )));
            }
            let corpus = Box::pin(self.index(entrant)).await?;
            let fit = match (wanted, kind) {
                (_, Some(kind)) => {
                    let settings = Settings {
                        corpus: corpus.clone(),
                        ..Settings::default()
                    };
                    let mut fit = Fit::structured(signature, (name, &file), kind, settings)?;
                    if matches!(wanted, Wanted::Vector) {
                        fit.decoder = fit.decoder.into_features(usize::MAX);
                    }
                    fit
                }
                (Wanted::Prediction(_), None) => Fit::bound(signature, (name, &file), &self.binding, at)?,
                (Wanted::Ungrouped(_) | Wanted::Vector, None) => Fit::new(
                    signature,
                    Ok(Decoder::of(signature)),
                    None,
                    (name, &DatasetSchema::of(&file)),
                )?,
            };
            let candidate = Candidate::new(fit, entrant.model.clone());
            let mut indices = (0..records).filter(|index| selection.contains(*index));
            let pass_on = |predicted: &Predicted| {
                for ((source, outputs), index) in predicted.records().zip(&mut indices) {
                    let mut views = slices.iter().zip(outputs);
                    if let Some((slice, Some(output))) = views.find(|(_, output)| output.is_some()) {
                        take(RecordOutput {
                            index,
                            source,
                            slice,
                            prediction: &output.prediction,
                            index_of_corpus: corpus.as_deref(),
                        });
                    }
                }
                Ok(())
            };
            let reading = Reading::ahead(file, &self.host.secret(), selection.clone());
            let advance = |done: usize| bar.inc(done as u64);
            let candidates = std::slice::from_ref(&candidate);
            reading.predict(candidates, &slices, &advance, pass_on).await?;
            candidate.fit.finish()
        };
        let notes = models.ask_one(at, wanted.outputs(kind.is_some()), run);
        bar.finish_and_clear();
        notes
    }

    /// A model's embeddings of the dataset's corpus, if it has one.
    async fn index(&self, entrant: &Entrant) -> Result<Option<Arc<Index>>, CommandError> {
        let Some(corpus) = self.file.corpus() else {
            return Ok(None);
        };
        let (cache, bar) = (
            self.host.cache().ok(),
            self.host.records_bar("embedding the corpus"),
        );
        bar.set_length(corpus.count);
        let advance = |done: usize| bar.inc(done as u64);
        let indexed = entrant
            .index(&corpus, cache.as_deref().map(|cache| (cache, true)), &advance)
            .await;
        bar.finish_and_clear();
        Ok(indexed?.map(|indexed| indexed.index))
    }

    /// The slices that are in the file, without corrupted copies.
    fn slices(&self) -> Vec<String> {
        let corruptions = &self.file.reading().corruptions;
        let mut slices = self.file.summary().slices.clone();
        slices.retain(|slice| corruptions.iter().all(|rule| rule.slice != *slice));
        slices.sort_by_key(|slice| slice != CLEAN);
        slices
    }

    fn reopen(&self) -> Result<DatasetFile, CommandError> {
        let again = self.file.again();
        let file = again.map_or_else(|| open_with(self.file.path(), self.file.reading()), Ok);
        let file = file.map_err(invalid)?;
        if file.summary().version != self.file.summary().version {
            return Err(invalid("the dataset changed while it was read; try again"));
        }
        Ok(file)
    }
}
