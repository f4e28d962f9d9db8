//! Generated releases, cards and queries. Words, tasks, licences and publishers follow Zipf's law.

use fieldmark_api::releases::{Search, Sort};
use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_prediction::Signature;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::manifest::CARD_FILE;
use fieldmark_protocol::release::{Access, Artifact, Release};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

const VOCABULARY: usize = 200_000;
const RELEASES_PER_PUBLISHER: usize = 20;
const COMMON: &str = "the model of and a is on for with trained data to this in fine-tuned text evaluation results use training \
    dataset accuracy classification language images tokens limitations bias english multilingual inference quantized";
const TOPICS: &str = "sentiment medical legal finance code chat toxicity invoice tumour traffic satellite speech news tickets \
    retail defect digits chemistry translation résumé 日本語 fraud weather protein";
const FAMILIES: &str =
    "bert llama qwen roberta distilbert vit resnet whisper mistral t5 gemma yolo phi minilm clip deberta";
const SIZES: &str = "base small large 7b tiny 8b 1.5b xl 70b";
const TASKS: &str = "text-generation text-classification image-classification feature-extraction token-classification \
    automatic-speech-recognition translation object-detection tabular-classification summarization tabular-regression";
const LICENSES: &str = "apache-2.0 mit cc-by-4.0 llama3.2 cc-by-nc-4.0 openrail gemma gpl-3.0 bsd-3-clause";
const LANGUAGES: &str = "en zh fr de es ja ko pt-BR ru ar hi it nl tr pl vi";
const RUNTIMES: &str = "transformers gguf onnx torchscript python";

/// A seeded generator.
pub(super) struct Random(ChaCha8Rng);

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    pub(super) fn below(&mut self, count: usize) -> usize {
        self.0.next_u32() as usize % count
    }

    /// A number below `count`; n has a probability of about 1 / (n + 1), normalised.
    pub(super) fn zipf(&mut self, count: usize) -> usize {
        let uniform = f64::from(self.0.next_u32()) / 2_f64.powi(32);
        (((count + 1) as f64).powf(uniform) as usize - 1).min(count - 1)
    }

    fn pick(&mut self, list: &'static str) -> String {
        let words: Vec<&str> = list.split(' ').collect();
        words[self.zipf(words.len())].to_owned()
    }
}

/// The sizes and the vocabulary of a catalogue.
pub(super) struct Corpus {
    pub(super) releases: usize,
    pub(super) publishers: usize,
    /// The most frequent first.
    words: Vec<String>,
}

impl Corpus {
    pub(super) fn new(releases: usize) -> Self {
        let mut random = Random::new(0);
        let mut invented = || -> String {
            let syllables = 2 + random.below(3);
            let syllable = |_| [b"tnsrlcdmpbgfvkhz"[random.below(16)], b"aeiou"[random.below(5)]];
            (0..syllables).flat_map(syllable).map(char::from).collect()
        };
        let real = [COMMON, TOPICS, FAMILIES]
            .into_iter()
            .flat_map(|list| list.split(' '));
        let words = real
            .map(str::to_owned)
            .chain(std::iter::repeat_with(&mut invented));
        Self {
            releases,
            publishers: releases.div_ceil(RELEASES_PER_PUBLISHER),
            words: words.take(VOCABULARY).collect(),
        }
    }

    /// Every 50th publisher has the name of another.
    pub(super) fn publisher_name(&self, number: usize) -> String {
        let number = if number % 50 == 49 { number / 50 } else { number };
        format!("{}-labs", self.words[1_000 + number % 100_000])
    }

    fn text(&self, random: &mut Random, words: usize) -> String {
        let words: Vec<&str> = (0..words)
            .map(|_| &*self.words[random.zipf(VOCABULARY)])
            .collect();
        words.join(" ")
    }

    fn name(&self, random: &mut Random) -> String {
        let own = &self.words[100 + random.below(VOCABULARY - 100)];
        let topic = random
            .pick(TOPICS)
            .replace(|letter: char| !letter.is_ascii(), "e");
        format!("{}-{}-{topic}-{own}", random.pick(FAMILIES), random.pick(SIZES))
    }

    /// A version of a model. Its files have between 64 KiB and 32 GiB.
    pub(super) fn release(&self, model: u64, version: usize) -> Release {
        let mut random = Random::new(model);
        let mut release = Release::example().with_name(&self.name(&mut random), &format!("1.{version}.0"));
        release.runtime = Runtime::from(random.pick(RUNTIMES).as_str());
        (release.task, release.license) = (random.pick(TASKS), random.pick(LICENSES));
        release.summary = format!("{} {}", random.pick(TOPICS), self.text(&mut random, 20));
        release.tags = vec![
            random.pick(TOPICS),
            random.pick(FAMILIES),
            self.words[random.zipf(5_000)].clone(),
        ];
        release.languages = (0..random.below(4)).map(|_| random.pick(LANGUAGES)).collect();
        release.artifacts[0].size = 1 << (16 + random.below(20));
        for path in [CARD_FILE, "fieldmark.toml", "sample.json"] {
            let hash = ContentHash::of(format!("{model}/{version}/{path}").as_bytes());
            release.artifacts.push(Artifact {
                path: path.to_owned(),
                blake3: hash,
                sha256: hash,
                size: 3_000,
            });
        }
        release.artifacts.sort_by(|a, b| a.path.cmp(&b.path));
        match random.below(10) {
            0 => release.with_access(Access::Request, Vec::new()),
            _ => release,
        }
    }

    /// The 8 to 40 columns of a table.
    pub(super) fn columns(&self, table: u64) -> Vec<String> {
        let mut random = Random::new(table);
        (0..8 + random.below(33))
            .map(|_| self.words[random.zipf(5_000)].clone())
            .collect()
    }

    /// Every release takes the columns of a table, which it shares with about fifty others.
    pub(super) fn signature(&self, view: &ReleaseView) -> Signature {
        let seed = view.id.as_bytes().first_chunk().copied().map(u64::from_le_bytes);
        let mut signature = Signature::new(&view.release, None);
        signature.inputs.truncate(1);
        signature.inputs[0].columns =
            self.columns(seed.expect("an id has 32 bytes") % (self.releases as u64 / 50).max(50));
        signature
    }

    /// A card of 100 to 700 words, different for every release.
    pub(super) fn card(&self, view: &ReleaseView) -> String {
        let seed = view.id.as_bytes().first_chunk().copied().map(u64::from_le_bytes);
        let (mut random, release) = (Random::new(seed.expect("an id has 32 bytes")), &view.release);
        let words = 100 + random.below(600);
        format!(
            "---\nlicense: {}\npipeline_tag: {}\nlanguage: {:?}\n---\n# {}\n\n{}\n\n{}\n",
            release.license,
            release.task,
            release.languages,
            release.name,
            release.summary,
            self.text(&mut random, words)
        )
    }

    /// A query and its kind. Each asks for the default page of 100 results.
    pub(super) fn query(&self, number: usize) -> (&'static str, Search) {
        let (random, mut search) = (&mut Random::new(u64::MAX - number as u64), Search::default());
        let (kind, text) = match number % 10 {
            0 => ("browsing", String::new()),
            1 => ("one word", random.pick(TOPICS)),
            2 => (
                "two words",
                format!("{} {}", random.pick(FAMILIES), random.pick(TOPICS)),
            ),
            3 => (
                "sentence",
                format!(
                    "{} model for {} {}",
                    random.pick(COMMON),
                    random.pick(TOPICS),
                    random.pick(TASKS)
                ),
            ),
            4 => (
                "model name",
                self.release(random.below(self.releases / 4) as u64, 0).name,
            ),
            5 => ("rare word", self.words[500 + random.below(20_000)].clone()),
            6 => (
                "prefix",
                random.pick(TOPICS).chars().take(1 + random.below(4)).collect(),
            ),
            7 => ("filters", String::new()),
            8 => ("word and filters", random.pick(TOPICS)),
            _ => ("author", String::new()),
        };
        search.text = text;
        match number % 10 {
            0 => (search.sort, search.offset) = (Sort::ALL[random.below(4)], 100 * random.zipf(10)),
            7 => {
                (search.task, search.license) = (random.pick(TASKS), "apache-2.0,mit".to_owned());
                (search.fits, search.sort) = (true, Sort::Field);
            }
            8 => {
                (search.language, search.runtime) = (random.pick(LANGUAGES), random.pick(RUNTIMES));
                (search.size_max, search.access) = ("2GB".to_owned(), "public".to_owned());
            }
            9 => search.author = self.publisher_name(random.zipf(self.publishers)),
            _ => {}
        }
        (kind, search)
    }
}
