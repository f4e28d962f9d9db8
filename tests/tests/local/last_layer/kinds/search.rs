//! The matrix of an embedding model.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::gradient;
use fieldmark_fl::head::embedding::{self, EmbeddingTraining, Matrix, Query, Ranker, Setup};
use fieldmark_fl::head::plan;
use fieldmark_fl::holdout::metric::Paired;

use super::{
    Division, EPSILON, NULL_RUNS, RUNS, Random, Run, deviation, features, floats, missed, summarise,
};

const WIDTH: usize = 384;

struct Domain {
    corpus: Vec<f32>,
    queries: Vec<Vec<f32>>,
}

impl Domain {
    fn read(folder: &Path, case: &str) -> Result<Self> {
        let relevant: Vec<usize> = serde_json::from_slice(&fs::read(folder.join(format!("{case}.json")))?)?;
        let (corpus, vectors) = (
            floats(folder, &format!("{case}.corpus"))?,
            floats(folder, &format!("{case}.queries"))?,
        );
        let query = |(vector, at)| {
            Query::features((vector, WIDTH), (&[], &corpus), vec![(Some(at), 1)]).context("no features")
        };
        let queries = vectors
            .chunks(WIDTH)
            .zip(relevant)
            .map(query)
            .collect::<Result<_>>()?;
        Ok(Self { corpus, queries })
    }

    fn query(&self, at: usize) -> Option<Query<'_>> {
        Query::read(WIDTH, &self.queries[at])
    }

    fn score(&self, matrix: Option<&Matrix>, records: &[usize]) -> f64 {
        let ranker = Ranker::new(matrix, &self.corpus);
        100.0
            * records
                .iter()
                .filter_map(|at| Some(ranker.ndcg(&self.query(*at)?)))
                .sum::<f64>()
            / records.len() as f64
    }

    /// A company's matrix, fitted on its training records.
    fn refit(&self, records: &[usize], campaign: Option<&[Matrix; 2]>) -> Matrix {
        let queries = Vec::from_iter(
            records
                .iter()
                .filter_map(|at| Some((self.query(*at)?, *at as u64))),
        );
        embedding::refit((&queries, WIDTH), &self.corpus, campaign).model
    }

    /// Multiplies all embeddings, as the next version does.
    fn after(&self, matrix: &Matrix) -> Self {
        let multiplied =
            |vectors: &[f32]| Vec::from_iter(vectors.chunks(WIDTH).flat_map(|vector| matrix.embed(vector)));
        let query = |features: &Vec<f32>| {
            [multiplied(&features[..2 * WIDTH]), features[2 * WIDTH..].to_vec()].concat()
        };
        Self {
            corpus: multiplied(&self.corpus),
            queries: self.queries.iter().map(query).collect(),
        }
    }

    fn campaign(
        &self,
        records: u32,
        (refits, trains_alone): (bool, bool),
        random: &mut Random,
    ) -> Result<Run> {
        let division = Division::new(self.queries.len(), (3, records), random);
        let length = embedding::length(WIDTH, WIDTH);
        let rounds = division.rounds(
            &plan::improving_embedding(&division.scenario(1, WIDTH)?, EPSILON),
            length,
        )?;
        let steps = gradient::steps_for(length);
        let setup = Setup {
            width: WIDTH,
            directions: WIDTH,
            steps,
            noise: deviation(rounds[1].1, steps),
        };
        let mut released = Vec::new();
        for (shape, sigma_squared) in rounds {
            let training = EmbeddingTraining::new(setup, None, &released)?;
            let report = |own: &Vec<usize>| {
                training.report(
                    shape,
                    own.iter().map(|at| vec![self.queries[*at].as_slice()]).collect(),
                )
            };
            let reports = Vec::from_iter(division.training.iter().map(report));
            released.push(random.release(&reports, sigma_squared));
        }
        let matrix = EmbeddingTraining::new(setup, None, &released)?.result();
        let [parent, candidate] = [None, Some(&matrix)].map(|matrix| Ranker::new(matrix, &self.corpus));
        let paired = |at| {
            self.query(at)
                .map(|query| Paired::of_scores(parent.ndcg(&query), candidate.ndcg(&query)))
        };
        let refitted = || {
            let (version, campaign) = (
                self.after(&matrix),
                [matrix.clone(), embedding::inverse(&matrix)?],
            );
            let score = |own: &Vec<usize>| {
                version.score(Some(&version.refit(own, Some(&campaign))), &division.unseen)
            };
            Some(division.training.iter().map(score).sum::<f64>() / 3.0)
        };
        Ok(Run {
            parent: self.score(None, &division.unseen),
            joint: self.score(Some(&matrix), &division.unseen),
            has_version: division.selects(steps, paired, random)?,
            refitted: refits.then(refitted).flatten(),
            alone: trains_alone
                .then(|| self.score(Some(&self.refit(&division.training[0], None)), &division.unseen)),
        })
    }
}

#[test]
#[ignore = "slow: downloads MiniLM, and runs it on 15,000 texts"]
fn a_matrix_improves_search_in_other_domains_and_gives_no_version_without_a_shift() -> Result<()> {
    let Some(folder) = features("search")? else {
        return Ok(());
    };
    let campaigns = |case: &str, records, count| {
        let (domain, mut random) = (Domain::read(&folder, case)?, Random(0));
        let runs =
            (0..count).map(|run| domain.campaign(records, (case == "banking77", run < 3), &mut random));
        runs.collect::<Result<Vec<_>>>()
    };
    let (banking, mut misses) = (campaigns("banking77", 1_000, RUNS)?, Vec::new());
    summarise("Banking77, 3 × 1000", &banking);
    misses.extend(missed("version − parent", &banking, Run::gain, 5.0));
    misses.extend(missed(
        "refitted − joint",
        &banking,
        |run| run.refitted.unwrap_or(0.0) - run.joint,
        5.0,
    ));
    let commands = campaigns("nl2bash", 1_000, RUNS)?;
    summarise("NL2Bash, 3 × 1000", &commands);
    misses.extend(missed("version − parent", &commands, Run::gain, 4.7));
    let unshifted = campaigns("xquad", 390, NULL_RUNS)?;
    let versions = summarise("XQuAD, 3 × 390", &unshifted);
    let first = unshifted.iter().take(RUNS).filter(|run| run.has_version).count();
    ensure!(
        misses.is_empty() && first <= RUNS - super::RUNS_MIN && 100 * versions <= 6 * NULL_RUNS,
        "{misses:?}, {versions} versions"
    );
    Ok(())
}
