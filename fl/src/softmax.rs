//! Softmax regression: the smallest model that learns, for simulations and tests of training.
//!
//! Its weights are a row for each class, of one number for each feature and a last one for the bias, as `torch.nn.Linear`
//! has them in two tensors.

/// The class that the weights give the most to.
#[must_use]
pub fn predict(weights: &[f32], features: &[f32]) -> usize {
    let scores = scores(weights, features);
    let best = scores
        .iter()
        .enumerate()
        .max_by(|one, two| one.1.total_cmp(two.1));
    best.map_or(0, |(class, _)| class)
}

/// The gradient of one record's cross-entropy.
#[must_use]
pub fn gradient(weights: &[f32], features: &[f32], label: usize) -> Vec<f32> {
    let scores = scores(weights, features);
    let most = scores.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let parts: Vec<f32> = scores.iter().map(|score| libm::expf(score - most)).collect();
    let whole = parts.iter().sum::<f32>();
    let row = |(class, part): (usize, &f32)| {
        let error = part / whole - if class == label { 1.0 } else { 0.0 };
        let features = features.iter().chain(&[1.0]);
        features.map(move |feature| error * feature).collect::<Vec<f32>>()
    };
    parts.iter().enumerate().flat_map(row).collect()
}

fn scores(weights: &[f32], features: &[f32]) -> Vec<f32> {
    let score = |row: &[f32]| {
        let features = features.iter().chain(&[1.0]);
        row.iter()
            .zip(features)
            .map(|(weight, feature)| weight * feature)
            .sum()
    };
    weights.chunks_exact(features.len() + 1).map(score).collect()
}
