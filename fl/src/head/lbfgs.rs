//! L-BFGS with a backtracking line search, for every fit without noise.

use std::collections::VecDeque;

use super::finite;
use super::kernel::{add_scaled, difference, dot, norm, scale};

const ITERATIONS: usize = 40;
/// The search stops when an iteration lowers the objective by less than this fraction.
const TOLERANCE: f64 = 3e-4;
const HISTORY: usize = 8;

/// Returns the value, which is positive, and the gradient at some parameters.
type Function<'f> = dyn FnMut(&[f32]) -> (f64, Vec<f32>) + 'f;

/// The parameters near which `objective` is smallest.
pub(super) fn minimise(start: Vec<f32>, objective: &mut Function<'_>) -> Vec<f32> {
    let mut point = Point::at(start, objective);
    let mut history = VecDeque::new();
    for _ in 0..ITERATIONS {
        let direction = direction(&history, &point.gradient);
        let Some(next) = line_search(&point, &direction, objective) else {
            break;
        };
        let step = difference(&next.parameters, &point.parameters);
        let change = difference(&next.gradient, &point.gradient);
        let curvature = dot(&step, &change);
        if curvature > 0.0 {
            history.push_front(Update {
                step,
                change,
                curvature,
            });
            history.truncate(HISTORY);
        }
        let has_converged = point.value - next.value < TOLERANCE * point.value;
        point = next;
        if has_converged && history.len() > 3 {
            break;
        }
    }
    point.parameters
}

/// Parameters with the objective's value and gradient there.
struct Point {
    parameters: Vec<f32>,
    value: f64,
    gradient: Vec<f32>,
}

impl Point {
    fn at(parameters: Vec<f32>, objective: &mut Function<'_>) -> Self {
        let (value, gradient) = objective(&parameters);
        Self {
            parameters,
            value,
            gradient,
        }
    }
}

/// One iteration: how the parameters and the gradient changed, and the dot product of the two.
struct Update {
    step: Vec<f32>,
    change: Vec<f32>,
    curvature: f32,
}

/// Backtracks along `−direction` until the objective falls enough (Armijo's rule).
fn line_search(from: &Point, direction: &[f32], objective: &mut Function<'_>) -> Option<Point> {
    let slope = dot(&from.gradient, direction);
    if !slope.is_finite() || slope <= 0.0 {
        return None;
    }
    let mut length = 1.0_f32;
    for _ in 0..10 {
        let mut parameters = from.parameters.clone();
        add_scaled(&mut parameters, -length, direction);
        let point = Point::at(parameters, objective);
        if point.value <= from.value - 1e-4 * f64::from(length * slope) {
            return Some(point);
        }
        length /= 3.0;
    }
    None
}

/// The gradient times the inverse Hessian that the updates, newest first, approximate.
fn direction(history: &VecDeque<Update>, gradient: &[f32]) -> Vec<f32> {
    let mut direction = gradient.to_vec();
    let mut weights = Vec::with_capacity(history.len());
    for update in history {
        let weight = dot(&update.step, &direction) / update.curvature;
        add_scaled(&mut direction, -weight, &update.change);
        weights.push(weight);
    }
    let factor = match history.front() {
        Some(newest) => newest.curvature / dot(&newest.change, &newest.change),
        None => finite(1.0 / norm(gradient)),
    };
    scale(&mut direction, factor);
    for (update, weight) in history.iter().zip(weights).rev() {
        let correction = weight - dot(&update.change, &direction) / update.curvature;
        add_scaled(&mut direction, correction, &update.step);
    }
    direction
}
