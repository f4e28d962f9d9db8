//! The slices, the eigensolver, the score of a query, and campaigns and refits on generated embeddings.

use super::*;
use crate::gradient::{self, STEPS};
use crate::head::kernel::{dot, norm};
use crate::synthetic::Draws;

const WIDTH: usize = 24;
const PASSAGES: usize = 40;

fn random(count: usize, draws: &mut Draws) -> Vec<f32> {
    (0..count).map(|_| finite(draws.normal())).collect()
}

/// A corpus, and queries that differ from their passages mostly in the first three dimensions.
fn generated(count: usize) -> (Vec<f32>, Vec<Vec<f32>>) {
    let mut draws = Draws::seeded(3);
    let corpus = Vec::from_iter((0..PASSAGES).flat_map(|_| unit(&random(WIDTH, &mut draws), WIDTH).unwrap()));
    let query = |at: usize| {
        let mut vector = corpus[at % PASSAGES * WIDTH..][..WIDTH].to_vec();
        add_scaled(&mut vector, 0.05, &random(WIDTH, &mut draws));
        add_scaled(&mut vector, 1.5, &random(3, &mut draws));
        Query::features((&vector, WIDTH), (&[], &corpus), vec![(Some(at % PASSAGES), 1)]).unwrap()
    };
    let queries = (0..count).map(query).collect();
    (corpus, queries)
}

fn score(matrix: Option<&Matrix>, corpus: &[f32], queries: &[Vec<f32>]) -> f64 {
    let ranker = Ranker::new(matrix, corpus);
    let scores = queries
        .iter()
        .map(|own| ranker.ndcg(&Query::read(WIDTH, own).unwrap()));
    scores.sum::<f64>() / queries.len() as f64
}

fn campaign(queries: &[Vec<f32>], basis: Option<&Arc<Basis>>) -> Matrix {
    let setup = Setup {
        width: WIDTH,
        directions: basis.map_or(WIDTH, |basis| basis.directions()),
        steps: STEPS,
        noise: 2.0,
    };
    let shape = Shape::new(length(WIDTH, setup.directions), 10_000 * STEPS, STEPS).unwrap();
    let mut released = Vec::new();
    for _ in 0..rounds(setup.directions) {
        let persons = queries.iter().map(|own| vec![own.as_slice()]).collect();
        let report = EmbeddingTraining::new(setup, basis, &released)
            .unwrap()
            .report(shape, persons);
        released.push(report.into_iter().map(i128::from).collect());
    }
    EmbeddingTraining::new(setup, basis, &released).unwrap().result()
}

#[test]
fn the_slices_fit_a_report_and_have_every_entry_once() {
    assert_eq!([1, 140, 141, 384, 512].map(rounds), [2, 2, 3, 9, 15]);
    for (size, slices) in [(7, 1), (10, 3), (12, 8)] {
        let mut all = Vec::new();
        for slice in 0..slices {
            assert!(entries(size, slices, slice).all(|(row, column)| (row + column) % slices == slice));
            all.extend(entries(size, slices, slice));
        }
        all.sort_unstable();
        assert!(
            all.into_iter()
                .eq((0..size).flat_map(|row| (row..size).map(move |column| (row, column))))
        );
    }
}

#[test]
fn the_rounds_release_the_scatter_and_the_slices_have_a_mean_square_of_one() {
    const SIZE: usize = 150;
    let steps = gradient::steps_for(length(SIZE, SIZE));
    let setup = Setup {
        width: SIZE,
        directions: SIZE,
        steps,
        noise: 0.0,
    };
    let u = unit(&random(SIZE, &mut Draws::seeded(1)), SIZE).unwrap();
    let (mut released, mut square) = (vec![Vec::new()], 0.0);
    for slice in 0..2 {
        let mut vector = vec![0.0; length(SIZE, SIZE) as usize];
        EmbeddingTraining::new(setup, None, &[])
            .unwrap()
            .measure(&u, slice, &mut vector);
        square += norm(&vector).powi(2) / 2.0;
        let whole = |value: &f32| format!("{:.0}", value * 1e4 * steps as f32).parse().unwrap();
        released.push(vector.iter().map(whole).collect());
    }
    let scatter = EmbeddingTraining::new(setup, None, &released).unwrap().scatter();
    let is_product =
        |(at, sum): (usize, &f64)| (sum / 1e4 - f64::from(u[at / SIZE] * u[at % SIZE])).abs() < 1e-6;
    assert!((square - 1.0).abs() < 1e-5 && scatter.iter().enumerate().all(is_product));
}

#[test]
fn eigenvectors_satisfy_their_equation_also_for_negative_and_equal_eigenvalues() {
    let values = random(WIDTH * WIDTH, &mut Draws::seeded(2));
    let noise = |at: usize| values[at] + values[at % WIDTH * WIDTH + at / WIDTH];
    let rank_one = |at: usize| values[at / WIDTH] * values[at % WIDTH];
    for entry in [&noise as &dyn Fn(usize) -> f32, &rank_one, &|_| 0.0] {
        let matrix = Matrix::new(WIDTH, (0..WIDTH * WIDTH).map(entry).collect()).unwrap();
        let found = matrix::spectrum(matrix.values().iter().copied().map(f64::from).collect(), WIDTH);
        for (at, (value, vector)) in found.iter().enumerate() {
            let mut residual = matrix.apply(vector);
            add_scaled(&mut residual, finite(-value), vector);
            assert!(norm(&residual) < 1e-4, "{value}: {residual:?}");
            assert!(
                found[..at]
                    .iter()
                    .all(|(_, other)| dot(vector, other).abs() < 1e-5)
            );
        }
    }
}

#[test]
fn a_query_is_scored_as_in_trec_eval() {
    let own = [vec![1.0, 0.0], vec![3.0, 3.0], vec![0.0, 2.0]];
    let judgements = vec![(Some(2), 2), (None, 3), (Some(1), 1), (Some(0), 0)];
    let features = Query::features((&[5.0, 0.0], 2), (&own, &[]), judgements.clone()).unwrap();
    let query = Query::read(2, &features).unwrap();
    let expected = (1.0 / 3.0_f64.log2() + 2.0 / 2.0) / (3.0 + 2.0 / 3.0_f64.log2() + 0.5);
    assert!((Ranker::new(None, &[]).ndcg(&query) - expected).abs() < 1e-6);
    assert_eq!(query.pair(), Some([&[1.0, 0.0][..], &[0.0, 1.0]]));
    for broken in [vec![f32::NAN, 1.0], vec![0.0, 0.0], vec![1.0]] {
        assert_eq!(
            Query::features((&[1.0, 0.0], 2), (&[broken], &[]), judgements.clone()),
            None
        );
    }
    assert!(Query::read(2, &vec![0.0; dimension(2, 3)]).is_none());
}

#[test]
fn a_campaign_and_a_refit_damp_the_directions_in_which_queries_vary() {
    let (corpus, queries) = generated(900);
    let (own, unseen) = queries.split_at(600);
    let parent = score(None, &corpus, unseen);
    let probes = Vec::from_iter(queries.iter().map(|own| own[..WIDTH].to_vec()));
    let basis = Arc::new(Basis::orthonormal(&probes, WIDTH, 8).unwrap());
    for basis in [None, Some(&basis)] {
        assert!(score(Some(&campaign(own, basis)), &corpus, unseen) > parent + 0.2);
    }
    let rows = Vec::from_iter(own.iter().map(|own| Query::read(WIDTH, own).unwrap()).zip(0..));
    let refitted = refit((&rows, WIDTH), &corpus, None);
    assert!(refitted.is_better() && score(Some(&refitted.model), &corpus, unseen) > parent + 0.2);
}

#[test]
fn the_inverse_gives_the_parents_embeddings() {
    let (corpus, queries) = generated(200);
    let matrix = campaign(&queries, None);
    let restored = inverse(&matrix).unwrap().embed(&matrix.embed(&corpus[..WIDTH]));
    assert!(norm(&difference(&restored, &corpus[..WIDTH])) < 1e-3);
    assert_eq!(inverse(&Matrix::new(2, vec![1.0; 4]).unwrap()), None);
}

/// `campaign verify` recomputes published versions, so these bits never change.
#[test]
fn the_matrix_has_the_same_bits_on_every_cpu() {
    let matrix = campaign(&generated(200).1, None);
    let bytes = Vec::from_iter(matrix.values().iter().flat_map(|value| value.to_le_bytes()));
    assert_eq!(&blake3::hash(&bytes).to_hex()[..16], "3053e6d5f235ec0a");
}
