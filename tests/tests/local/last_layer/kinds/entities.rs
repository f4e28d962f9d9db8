//! The last layer of a token classifier.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::gradient;
use fieldmark_fl::head::anchored::Row;
use fieldmark_fl::head::anchored::layer::{self, Origin};
use fieldmark_fl::head::last_layer::words::{self, Projector, WORDS_MAX};
use fieldmark_fl::head::last_layer::{Basis, LayerTraining, Setup};
use fieldmark_fl::head::tags::{Annotated, Span, Tags};
use fieldmark_fl::head::{Linear, plan};
use fieldmark_fl::holdout::metric::{EntityCounts, Paired};
use fieldmark_fl::training::Recipe;
use fieldmark_node_data::Entities;
use serde_json::Value;

use super::super::DIRECTIONS;
use super::{
    Division, EPSILON, NULL_RUNS, RUNS, Random, Run, deviation, features, floats, missed, summarise,
};

const WIDTH: usize = 768;
/// The selections among exchanged models that follow each campaign.
const EXCHANGES: usize = 10;

struct Domain {
    tags: Tags,
    parent: Linear,
    basis: Arc<Basis>,
    /// The labels of each text, and its words' inputs of the last layer.
    texts: Vec<(Annotated, Vec<f32>)>,
}

impl Domain {
    fn read(folder: &Path, case: &str) -> Result<Self> {
        let tags = Tags::new(
            &serde_json::from_slice::<Vec<String>>(&fs::read(folder.join("tags.json"))?)?,
            &[],
        );
        let (numbers, mut texts) = (floats(folder, &format!("{case}.words"))?, Vec::new());
        let mut rest = numbers.as_slice();
        for text in serde_json::from_slice::<Vec<Value>>(&fs::read(folder.join(format!("{case}.json")))?)? {
            let mut words: Vec<Span> = serde_json::from_value(text["words"].clone())?;
            let Entities { entities, tokens } = serde_json::from_value(text)?;
            let inputs = rest.split_off(..words.len() * WIDTH).context("too few words")?;
            words.truncate(WORDS_MAX);
            let entities = Vec::from_iter(
                entities
                    .iter()
                    .map(|one| ((one.start, one.end), one.label.as_str())),
            );
            texts.push((
                tags.annotate(&words, &entities, &tokens),
                inputs[..words.len() * WIDTH].to_vec(),
            ));
        }
        let probes = Vec::from_iter(floats(folder, "probes.words")?.chunks(WIDTH).map(<[_]>::to_vec));
        Ok(Self {
            tags,
            parent: Linear::new(floats(folder, "tagger.weight")?, floats(folder, "tagger.bias")?)?,
            basis: Arc::new(Basis::of_probes(&probes, WIDTH, DIRECTIONS)?),
            texts,
        })
    }

    fn setup(&self, steps: u32, noise: f64) -> Setup {
        Setup {
            has_words: true,
            classes: self.parent.outputs(),
            directions: DIRECTIONS,
            public_rows: 0,
            steps,
            noise,
        }
    }

    fn projected(&self) -> Result<Vec<Vec<f32>>> {
        let projector = Projector::new(self.setup(1, 0.0), Arc::clone(&self.basis), &self.parent)
            .context("no projector")?;
        let project = |(annotated, inputs): &(Annotated, Vec<f32>)| {
            projector.features(annotated, &Vec::from_iter(inputs.chunks(WIDTH)))
        };
        self.texts
            .iter()
            .map(|text| project(text).context("no features"))
            .collect()
    }

    fn counts(&self, layer: &Linear, at: usize) -> EntityCounts {
        let (annotated, inputs) = &self.texts[at];
        self.tags
            .counts(annotated, inputs.chunks(WIDTH).map(|input| layer.apply(input)))
    }

    fn score(&self, layer: &Linear, records: &[usize]) -> f64 {
        let counts = records.iter().map(|at| self.counts(layer, *at));
        let paired = counts.map(|counts| Paired::of_entities(counts, counts, 0.0));
        100.0 * Paired::metrics(&Vec::from_iter(paired))[0]
    }

    /// How many selections keep the candidate if each held-out text exchanges it with the parent at random. Neither is then better,
    /// and they differ as much as after a real campaign.
    fn kept_when_exchanged(
        &self,
        candidate: &Linear,
        division: &Division,
        steps: u32,
        random: &mut Random,
    ) -> Result<usize> {
        let held_out = division.held_out.concat();
        let f1 = self.score(&self.parent, &held_out) / 100.0;
        let both = |at: &usize| {
            (
                *at,
                [&self.parent, candidate].map(|layer| self.counts(layer, *at)),
            )
        };
        let mut counts = BTreeMap::from_iter(held_out.iter().map(both));
        let mut kept = 0;
        for _ in 0..EXCHANGES {
            counts
                .values_mut()
                .filter(|_| random.uniform() < 0.5)
                .for_each(|pair| pair.reverse());
            let paired = |at| {
                counts
                    .get(&at)
                    .map(|[one, other]| Paired::of_entities(*one, *other, f1))
            };
            kept += usize::from(division.selects(steps, paired, random)?);
        }
        Ok(kept)
    }

    /// The parent, refitted on these records.
    fn refit(&self, records: &[usize]) -> Result<Linear> {
        let words = records.iter().flat_map(|at| {
            let (annotated, inputs) = &self.texts[*at];
            let rows = layer::word_rows(
                (&self.parent, &self.tags),
                annotated,
                inputs.chunks(WIDTH),
                *at as u64,
            );
            rows.into_iter()
                .map(|(features, truth)| (features, truth, *at as u64))
        });
        let words = Vec::from_iter(words);
        let rows = Vec::from_iter(words.iter().map(|(features, truth, unit)| Row {
            features,
            truth,
            unit: *unit,
        }));
        Ok(layer::refit(&self.parent, Origin::Network, &rows)
            .context("no refit")?
            .model)
    }

    /// The run, and the result of [`Self::kept_when_exchanged`].
    fn campaign(
        &self,
        projected: &[Vec<f32>],
        sizes: (usize, u32),
        trains_alone: bool,
        random: &mut Random,
    ) -> Result<(Run, usize)> {
        let (division, classes) = (
            Division::new(self.texts.len(), sizes, random),
            self.parent.outputs(),
        );
        let (settings, length) = (
            plan::improving_tagger(&division.scenario(classes, DIRECTIONS)?, EPSILON),
            words::length(classes, DIRECTIONS),
        );
        let (rounds, steps) = (division.rounds(&settings, length)?, gradient::steps_for(length));
        let recipe = Recipe {
            clip: settings.clip,
            learning_rate: settings.learning_rate,
            records: u32::try_from(sizes.0)? * sizes.1 * 4 / 5,
            rounds: settings.rounds,
            steps,
        };
        let (terms, mut released) = (
            (self.setup(steps, deviation(rounds[0].1, steps)), recipe),
            Vec::new(),
        );
        for (shape, sigma_squared) in rounds {
            let training = LayerTraining::new(terms, &self.basis, &self.parent, &released)?;
            let persons = |own: &Vec<usize>| own.iter().map(|at| vec![projected[*at].as_slice()]).collect();
            let reports = Vec::from_iter(
                division
                    .training
                    .iter()
                    .map(|own| training.report_of_texts(shape, &self.tags, persons(own))),
            );
            released.push(random.release(&reports, sigma_squared));
        }
        let training = LayerTraining::new(terms, &self.basis, &self.parent, &released)?;
        let alone = trains_alone
            .then(|| self.refit(&division.training[0]))
            .transpose()?;
        let joint = training.result(1.0);
        // With its own seed, it leaves the draws of later campaigns as they are.
        let kept = self.kept_when_exchanged(&joint, &division, steps, &mut Random(random.0 << 24))?;
        let run = Run {
            parent: self.score(&self.parent, &division.unseen),
            joint: self.score(&joint, &division.unseen),
            has_version: division.selects(steps, |at| training.paired(&self.tags, &projected[at]), random)?,
            refitted: None,
            alone: alone.map(|layer| self.score(&layer, &division.unseen)),
        };
        Ok((run, kept))
    }

    fn campaigns(&self, sizes: (usize, u32), count: usize) -> Result<(Vec<Run>, Vec<usize>)> {
        let (projected, mut random) = (self.projected()?, Random(0));
        (0..count)
            .map(|run| self.campaign(&projected, sizes, run < 2, &mut random))
            .collect()
    }
}

#[test]
#[ignore = "slow: downloads BERT, and runs it on 6,000 texts"]
fn a_last_layer_learns_the_entities_of_other_domains_and_is_rarely_kept_without_a_gain() -> Result<()> {
    let Some(folder) = features("entities")? else {
        return Ok(());
    };
    let (filings, of_filings) = Domain::read(&folder, "sec")?.campaigns((5, 200), RUNS)?;
    summarise("SEC filings, 5 × 200", &filings);
    let mut misses = Vec::from_iter(missed("version − parent", &filings, Run::gain, 40.0));
    let (posts, of_posts) = Domain::read(&folder, "wnut")?.campaigns((3, 1_000), RUNS)?;
    summarise("WNUT, 3 × 1000", &posts);
    misses.extend(missed(
        "joint − parent",
        &posts,
        |run| run.joint - run.parent,
        2.0,
    ));
    // The selection's level is 1.25%, so a correct one exceeds 3% of these in one of 500 seeds.
    let (kept, all) = (
        of_filings.iter().chain(&of_posts).sum::<usize>(),
        2 * RUNS * EXCHANGES,
    );
    println!("exchanged models: {kept} kept in {all} selections");
    misses.extend((100 * kept > 3 * all).then(|| format!("{kept} exchanged models were kept")));
    // The model's own domain, such as the split `eng.testa`, may not be redistributed.
    match std::env::var_os("FIELDMARK_CONLL") {
        Some(_) => {
            let folder = features("conll")?.context("no features")?;
            let (runs, _) = Domain::read(&folder, "conll")?.campaigns((3, 1_000), NULL_RUNS)?;
            let versions = summarise("CoNLL-2003, 3 × 1000", &runs);
            misses.extend(
                (100 * versions > 6 * NULL_RUNS).then(|| format!("{versions} versions on CoNLL-2003")),
            );
        }
        None => println!("CoNLL-2003: not run, because FIELDMARK_CONLL does not name one of its splits"),
    }
    ensure!(misses.is_empty(), "{misses:?}");
    Ok(())
}
