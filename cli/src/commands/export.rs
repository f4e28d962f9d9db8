//! `model export`: a model as a page for phones, or in ONNX Runtime's mobile format. Needs no node.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_compress::Converter;
use fieldmark_export::site::{self, Libraries, PHONE_BYTES, Site};
use fieldmark_export::tokens::Tokens;
use fieldmark_export::trial::{self, Tried};
use fieldmark_export::{Description, Draft, mobile};
use fieldmark_package::Package;
use fieldmark_package::refitted::NOTICE_FILE;
use fieldmark_pipeline::models::Models;
use fieldmark_prediction::PixelRange;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::release::Release;
use fieldmark_tensors::Tensor;
use indicatif::ProgressBar;
use serde::Serialize;

use super::host;
use super::{block_on, packages};
use crate::args::Global;
use crate::args::export::{Export, Target};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// The page tells of a difference from here on, and so does the command.
const DIFFERENCE_TOLD: f64 = 1e-3;

/// What was written.
#[derive(Debug, Serialize)]
struct Exported {
    model: String,
    #[serde(rename = "for")]
    target: Target,
    folder: PathBuf,
    size_bytes: u64,
    model_bytes: u64,
    takes: &'static str,
    /// Awkward texts whose tokens the page compares with Fieldmark's.
    texts_checked: usize,
    /// The page in Node.js.
    trial: Option<Tried>,
    warnings: Vec<String>,
}

/// One export on its way.
struct Work<'a> {
    global: &'a Global,
    args: &'a Export,
    out: &'a Output,
    spinner: &'a ProgressBar,
    models: &'a Models,
    package: &'a Package,
    release: &'a Release,
}

/// `model export`
pub(crate) fn export(global: &Global, args: &Export, out: &Output) -> anyhow::Result<()> {
    let spinner = out.spinner("reading the model");
    let models = Models::find(
        &host::new(global, &args.runner, out),
        std::slice::from_ref(&args.reference),
        &spinner,
    )?;
    let (_, folder, release) = models.first().context("there is no model")?;
    let work = Work {
        global,
        args,
        out,
        spinner: &spinner,
        models: &models,
        package: &Package::read(folder)?,
        release,
    };
    let exported = work.run();
    spinner.finish_and_clear();
    let exported = exported.with_context(|| format!("cannot export {}@{}", release.name, release.version))?;
    out.result(&exported, || exported.describe())
}

impl Work<'_> {
    fn run(&self) -> anyhow::Result<Exported> {
        let (package, release) = (self.package, self.release);
        refuse_head(release)?;
        refuse_runtime(&release.runtime)?;
        let entry = release.artifacts.iter().find(|file| file.path == release.entry);
        let bytes = entry.map_or(0, |file| file.size);
        let is_web = self.args.target == Target::Web;
        if is_web {
            site::check(package, release, bytes)?;
        }
        let mut warnings = Vec::new();
        if bytes > PHONE_BYTES {
            self.warn(&mut warnings, large(self.args, bytes));
        }
        let draft = Draft::begin(&self.args.dir)?;
        if let Some(notice) = package.refitted_notice() {
            let path = draft.folder().join(NOTICE_FILE);
            std::fs::write(&path, format!("Warning: {notice}.\n"))
                .with_context(|| format!("cannot write {}", path.display()))?;
            self.warn(&mut warnings, notice.to_owned());
        }
        let libraries = is_web.then(|| self.libraries()).transpose()?;
        let onnx = self.onnx(&draft)?;
        let description = &self.description(&onnx, &draft)?;
        let (trial, written) = match &libraries {
            Some(libraries) => {
                let site = Site {
                    package,
                    release,
                    onnx: &onnx,
                    description,
                    libraries,
                };
                (self.page(&site, &draft)?, onnx)
            }
            None => (None, self.mobile(&onnx, description, &draft)?),
        };
        if trial.is_some_and(|tried| tried.difference >= DIFFERENCE_TOLD) {
            let words = "the page's outputs differ slightly from Fieldmark's, and the page reports this: compressed \
                 models round differently in browsers";
            self.warn(&mut warnings, words.to_owned());
        }
        Ok(Exported {
            model: description.title.clone(),
            target: self.args.target,
            folder: self.args.dir.clone(),
            model_bytes: written.metadata()?.len(),
            size_bytes: draft.keep()?,
            takes: description.takes(),
            texts_checked: description.tokens.as_ref().map_or(0, Tokens::checked),
            trial,
            warnings,
        })
    }

    /// Said at once, so that nobody waits for what they will not use.
    fn warn(&self, warnings: &mut Vec<String>, warning: String) {
        self.spinner
            .suspend(|| packages::warn(std::slice::from_ref(&warning), self.out));
        warnings.push(warning);
    }

    fn libraries(&self) -> anyhow::Result<Libraries> {
        self.spinner.set_message("fetching onnxruntime-web (25 MB, once)");
        let (cache, tarballs) = (
            super::user_cache()?.join("web"),
            self.args.npm_packages.as_deref(),
        );
        Ok(Libraries::ensure(self.package, &cache, tarballs)?)
    }

    fn converter(&self) -> anyhow::Result<Converter> {
        let builder = packages::builder(self.global, &self.args.runner, self.spinner.clone())?;
        Ok(Converter::new(&builder))
    }

    /// The model as one ONNX file.
    fn onnx(&self, draft: &Draft) -> anyhow::Result<PathBuf> {
        if self.release.runtime == Runtime::Onnx {
            return Ok(self.package.folder().join(&self.release.entry));
        }
        self.spinner.set_message("converting TorchScript to ONNX");
        let file = draft.scratch().join("model.onnx");
        block_on(Box::pin(self.converter()?.to_onnx(self.package, &file)))??;
        Ok(file)
    }

    /// With what Fieldmark makes of the sample and of awkward texts.
    fn description(&self, onnx: &Path, draft: &Draft) -> anyhow::Result<Description> {
        self.spinner.set_message("running the model on its sample input");
        let outputs = answers(self.models, &[self.package.sample()?])?.pop();
        let outputs = outputs
            .context("the model was not run")?
            .context("the model fails on its sample input")?;
        let range = self.args.range.map(|range| PixelRange {
            low: range.low.into(),
            high: range.high.into(),
        });
        let mut description = Description::new(self.package, self.release, &outputs, range)?;
        let echo = draft.scratch().join("tokens");
        description.tokens = Tokens::new(self.package, onnx, &echo)?;
        if let Some(tokens) = &mut description.tokens {
            let named = [echo.to_string_lossy().into_owned()];
            let echo = Models::find(
                &host::new(self.global, &self.args.runner, self.out),
                &named,
                self.spinner,
            )?;
            let questions = tokens.questions();
            // A tokenizer may refuse some texts, such as those with words that it does not know.
            for (question, answer) in questions.iter().zip(answers(&echo, &questions)?) {
                answer
                    .into_iter()
                    .for_each(|answer| tokens.expect(question, answer));
            }
        }
        Ok(description)
    }

    fn page(&self, site: &Site<'_>, draft: &Draft) -> anyhow::Result<Option<Tried>> {
        self.spinner.set_message("writing the page");
        let scripts = site.write(&draft.folder())?;
        if self.args.no_trial {
            return Ok(None);
        }
        self.spinner.set_message("testing the page in Node.js");
        Ok(trial::run(draft, &scripts)?)
    }

    /// Returns the model's file.
    fn mobile(&self, onnx: &Path, description: &Description, draft: &Draft) -> anyhow::Result<PathBuf> {
        self.spinner.set_message("converting to the mobile format");
        let folder = draft.folder();
        let converter = self.converter()?;
        let written = block_on(Box::pin(converter.to_ort(onnx, &folder)))??;
        mobile::write_beside(
            self.package,
            self.release,
            description,
            converter.onnx_runtime(),
            &folder,
        )?;
        Ok(written.model)
    }
}

/// What the only model answers to each request.
fn answers(
    models: &Models,
    requests: &[Vec<Tensor>],
) -> anyhow::Result<Vec<Result<Vec<Tensor>, fieldmark_serving::Failure>>> {
    models.ask(async |entrants| {
        let mut all = Vec::new();
        for entrant in entrants {
            for request in requests {
                all.push(entrant.model.infer(request.clone()).await);
            }
        }
        Ok(all)
    })
}

fn refuse_head(release: &Release) -> Result<(), Failure> {
    if !release.has_head() {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "the model has a head ({HEAD_FILE}), which Fieldmark applies outside the runtime, so an export would contain only \
         the backbone. Serve it to phones over the network with `fieldmark serve`, or export the backbone and apply the head \
         in your app (see docs/reference/models.md)"
    )))
}

fn refuse_runtime(runtime: &Runtime) -> Result<(), Failure> {
    let why = match runtime {
        Runtime::Onnx | Runtime::TorchScript => return Ok(()),
        Runtime::Python => {
            "the model is Python code, and phones need ONNX. Convert it with its framework's tool (skl2onnx, \
             onnxmltools, torch.onnx.export, tf2onnx), then run `fieldmark import --from model.onnx`"
        }
        Runtime::Gguf => {
            "the model is a GGUF language model, which ONNX Runtime does not support. Apps built on llama.cpp can load \
             the file directly (`fieldmark pull NAME --out DIR`)"
        }
        Runtime::Transformers => {
            "the model runs on Transformers, and browsers and phones need ONNX. Import an ONNX export of it instead; many \
             Hugging Face repositories have one in onnx/"
        }
        Runtime::Unknown(_) => {
            "the model's runtime is unsupported; only ONNX and TorchScript models can be exported"
        }
    };
    Err(Failure::usage(format!(
        "{why}; alternatively, serve it to phones over the network with `fieldmark serve`"
    )))
}

fn large(args: &Export, bytes: u64) -> String {
    let cost = match args.target {
        Target::Web => {
            "each phone downloads the whole model and needs about three times its size in memory, or the browser closes \
             the page"
        }
        Target::Ort => "it adds that much to the app's size and needs more than that in memory",
    };
    format!(
        "a model of {} is large for phones: {cost}. Run `fieldmark model compress {} --dataset D` to compare smaller variants",
        text::bytes(bytes),
        fieldmark_results::shell_quoted(&args.reference)
    )
}

impl Exported {
    fn describe(&self) -> String {
        let folder = self.folder.display();
        let (all, own) = (text::bytes(self.size_bytes), text::bytes(self.model_bytes));
        let first = format!("exported {} to {folder}: {all} (model: {own})", self.model);
        if self.target == Target::Ort {
            return format!(
                "{first}\n  model.ort, and required_operators.config for a minimal build of ONNX Runtime\n  \
                 README.md explains how to add it to an Android or iOS project and how to preprocess \
                 inputs"
            );
        }
        let tokens = match self.texts_checked {
            0 => String::new(),
            count => format!("; tokenisation matches on {count} edge-case texts"),
        };
        let tried = match self.trial {
            Some(Tried { difference: 0.0, .. }) => {
                format!("tested in Node.js: outputs on the sample input match Fieldmark's{tokens}")
            }
            Some(Tried { difference, .. }) => {
                format!(
                    "tested in Node.js: outputs on the sample input differ from Fieldmark's by {difference:.1e} relative \
                     to the largest output{tokens}"
                )
            }
            None => {
                "not tested in Node.js (requires version 26 or later); the page runs a self-check when opened"
                    .to_owned()
            }
        };
        format!(
            "{first}\n  the page takes {}; it uploads nothing\n  {tried}\n\
             Copy the directory to a web server, or preview it locally:\n  python3 -m http.server --bind 127.0.0.1 \
             --directory {}\nIt works offline after one visit over HTTPS or localhost. It does not run when \
             opened as a file.",
            self.takes,
            super::invite::quoted(&folder.to_string())
        )
    }
}
