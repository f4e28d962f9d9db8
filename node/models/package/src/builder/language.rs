//! What a language model is started with. The limits that suit small models would end every language model, so its own follow
//! from its size and from this machine, unless the owner says otherwise.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use fieldmark_protocol::manifest::ANSWER_TOKENS;
use fieldmark_protocol::release::Release;
use fieldmark_supervisor::{
    Answers, Generator, LanguageRelease, Limits, LlamaServer, RunnerSpec, default_threads,
};

use crate::PackageError;
use crate::allowance::{self, Allowance};
use crate::folder::Source;
use crate::inspect::gguf;

/// Tokens of all requests at once, unless the model was trained for fewer. All that models know today would take more memory
/// than their weights.
const CONTEXT: u32 = 8192;
const SLOTS: u32 = 8;
/// Memory beside weights and context: buffers for computing, most of which are never touched, and kept conversations.
const WORKING_BYTES: u64 = 4 << 30;
/// Longest time for an answer, and for reading the weights from a slow disk.
const PATIENCE: Duration = Duration::from_secs(600);

/// Reads the manifest and the header of the weights. Its limits are yet without what is `said`.
pub(super) fn spec(
    title: String,
    release: &Release,
    source: Source<'_>,
    said: &[&Allowance],
    usual: &Limits,
) -> Result<RunnerSpec, PackageError> {
    let place = |path: &str| source.file(release, path);
    let places = |paths: &[String]| {
        paths
            .iter()
            .map(|path| place(path))
            .collect::<Result<Vec<PathBuf>, _>>()
    };
    let manifest = source.manifest(release)?;
    let language = manifest.language.clone().unwrap_or_default();
    let header = gguf::read(&place(&release.entry)?)?;
    let context = context(language.context.or(header.context), said);
    let cache = header.cache_bytes_per_token.saturating_mul(context.into());
    let limits = Limits {
        memory_bytes_max: release.size().saturating_add(cache).saturating_add(WORKING_BYTES) >> 20 << 20,
        // Many threads would use up a day within the hour, in the middle of answers.
        cpu_seconds_max: u32::MAX.into(),
        threads: cores(),
        request_timeout: PATIENCE,
        load_timeout: PATIENCE,
        ..usual.clone()
    };
    let release = LanguageRelease {
        server: LlamaServer::find()?,
        weights: places(&gguf::parts(&release.entry))?,
        adapters: places(&language.adapters)?,
        answers: match manifest.embeds() {
            true => Answers::Vector,
            false => Answers::Text {
                instruction: language.instruction,
                labels: release.labels.clone(),
                tokens_max: language.answer_tokens_max.unwrap_or(ANSWER_TOKENS),
            },
        },
        context,
        slots: said.iter().rev().find_map(|said| said.slots).unwrap_or(SLOTS),
        private_limits: allowance::applied(said, usual.clone()),
    };
    Ok(RunnerSpec::language(title, release).limits(limits))
}

/// Makes the `spec` of a Transformers release that of a text generator.
pub(super) fn with_generator(
    mut spec: RunnerSpec,
    release: &Release,
    source: Source<'_>,
    said: &[&Allowance],
) -> Result<RunnerSpec, PackageError> {
    let language = source.manifest(release)?.language.unwrap_or_default();
    let context = context(language.context, said);
    spec.generator = Some(Box::new(Generator::new(
        spec.name.clone(),
        &language,
        &release.labels,
        context,
    )));
    if let Some(limits) = &mut spec.limits {
        (limits.cpu_seconds_max, limits.threads) = (u32::MAX.into(), cores());
        limits.request_timeout = PATIENCE;
    }
    Ok(spec)
}

/// The context that the owner states, or else the default for a model that was `trained` for so many tokens.
fn context(trained: Option<u32>, said: &[&Allowance]) -> u32 {
    let stated = said.iter().rev().find_map(|said| said.context);
    stated.unwrap_or(trained.unwrap_or(CONTEXT).clamp(1, CONTEXT))
}

/// The default thread count, but at most one per physical core: a second thread on a core makes a language model slower.
fn cores() -> u32 {
    let allowed = default_threads();
    let processors = std::fs::read_dir("/sys/devices/system/cpu")
        .into_iter()
        .flatten()
        .flatten();
    let siblings =
        |processor: std::fs::DirEntry| std::fs::read(processor.path().join("topology/thread_siblings")).ok();
    let cores: BTreeSet<Vec<u8>> = processors.filter_map(siblings).collect();
    match u32::try_from(cores.len()) {
        Ok(cores @ 1..) => cores.min(allowed),
        _ => allowed,
    }
}
