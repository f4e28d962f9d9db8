//! Follows the columns of a table through a graph, and notes what its imputers, scalers, encoders and estimators reveal.
//!
//! Nothing is run. An unknown operator ends the trace of its inputs, which then do not count as accepting missing values.

mod estimators;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::rc::Rc;

use super::answers::integers;
use super::schema::{Model, Node, Weights};
use super::{TENSORS_MAX, known, slot};

/// Most columns of one input that are followed.
pub(in crate::inspect) const WIDTH_MAX: usize = 4096;
/// Most cells and constants that are read or created for one graph, which bounds time and memory.
const WORK_MAX: usize = 2 << 20;
/// `TensorProto.DataType` of the floating-point types.
const FLOATS: [i64; 4] = [1, 10, 11, 16];

/// What a graph reveals.
#[derive(Debug, Default)]
pub(in crate::inspect) struct Traced {
    /// By the name of an input and the index of its column.
    pub(in crate::inspect) columns: BTreeMap<(String, usize), Evidence>,
    /// Where most predictions of a regressor lie.
    pub(in crate::inspect) predictions: Option<[f64; 2]>,
}

/// What a graph reveals about one column.
#[derive(Debug, Clone, Default)]
pub(in crate::inspect) struct Evidence {
    /// Each with its importance. Spellings of a missing value are empty.
    pub(in crate::inspect) categories: Vec<(String, f64)>,
    pub(in crate::inspect) scaler: Option<Scaling>,
    /// Split points in the column's units, each with the estimated share of the records that reach it.
    pub(in crate::inspect) splits: Vec<(f64, f64)>,
    /// How much the output depends on it, compared with the other columns.
    pub(in crate::inspect) importance: f64,
    /// Whether its numbers stand for dates.
    pub(in crate::inspect) is_date: bool,
    handles_nan: bool,
    /// Whether NaN reaches an operator that does not handle it.
    leaks_nan: bool,
}

impl Evidence {
    pub(in crate::inspect) const fn accepts_missing(&self) -> bool {
        self.handles_nan && !self.leaks_nan
    }
}

/// `x * scale + offset`, where `x` is a column's value, or `ln(value + log_shift)`.
#[derive(Debug, Clone, Copy)]
pub(in crate::inspect) struct Scaling {
    pub(in crate::inspect) scale: f64,
    pub(in crate::inspect) offset: f64,
    pub(in crate::inspect) log_shift: Option<f64>,
    /// Converters write a min-max scaler as a product and a sum, and the others as a difference and a quotient.
    pub(in crate::inspect) is_min_max: bool,
}

impl Scaling {
    const NONE: Self = Self {
        scale: 1.0,
        offset: 0.0,
        log_shift: None,
        is_min_max: false,
    };

    /// The column's value that is scaled to this one.
    pub(in crate::inspect) fn invert(self, scaled: f64) -> f64 {
        let value = (scaled - self.offset) / self.scale;
        self.log_shift.map_or(value, |shift| value.exp() - shift)
    }
}

/// One column of a tensor.
#[derive(Clone, Default)]
struct Cell {
    /// The input column that it comes from.
    column: Option<usize>,
    form: Form,
    may_be_nan: bool,
}

#[derive(Clone, Default)]
enum Form {
    Value(Scaling),
    /// A number for each category.
    Codes(Rc<[f64]>),
    /// Whether the column has this category.
    OneHot(usize),
    IsMissing,
    /// A prediction that is mostly between these.
    Prediction([f64; 2]),
    #[default]
    Other,
}

impl Cell {
    /// A function of the same column that is never NaN.
    const fn derived(&self, form: Form) -> Self {
        Self {
            column: self.column,
            form,
            may_be_nan: false,
        }
    }
}

#[derive(Default)]
struct Tracer<'g> {
    producer: &'g str,
    reads_estimators: bool,
    constants: BTreeMap<&'g str, &'g Weights>,
    tensors: BTreeMap<&'g str, Rc<[Cell]>>,
    columns: Vec<Evidence>,
    work: usize,
}

/// Traces a graph; `None` if that is too much work. Without `reads_estimators`, coefficients and trees are skipped.
pub(super) fn trace(model: &Model, reads_estimators: bool) -> Option<Traced> {
    let graph = model.graph.as_ref()?;
    let mut tracer = Tracer {
        producer: &model.producer_name,
        reads_estimators,
        ..Tracer::default()
    };
    tracer.constants.extend(
        graph
            .initializers
            .iter()
            .map(|weights| (weights.name.as_str(), weights)),
    );
    let mut keys = Vec::new();
    let inputs = graph
        .inputs
        .iter()
        .filter(|input| !tracer.constants.contains_key(input.name.as_str()));
    for input in inputs.take(TENSORS_MAX) {
        let slot = slot(input).ok()?;
        let width = usize::try_from(slot.shape?.get(1).copied().unwrap_or(1)).ok();
        let width = width.filter(|width| *width <= WIDTH_MAX && input.name.len() <= 256)?;
        let may_be_nan = slot.datatype?.starts_with("FP");
        let cell = |at| Cell {
            column: Some(keys.len() + at),
            form: Form::Value(Scaling::NONE),
            may_be_nan,
        };
        tracer.tensors.insert(&input.name, (0..width).map(cell).collect());
        keys.extend((0..width).map(|at| (input.name.clone(), at)));
    }
    tracer.columns.resize(keys.len(), Evidence::default());
    graph.nodes.iter().try_for_each(|node| tracer.visit(node))?;
    let mut predictions = None;
    for output in graph.outputs.iter().take(TENSORS_MAX) {
        tracer.leak(&output.name);
        if let Some(
            [
                Cell {
                    form: Form::Prediction(range),
                    ..
                },
            ],
        ) = tracer.cells(&output.name).as_deref()
        {
            predictions = Some(*range);
        }
    }
    let columns = keys.into_iter().zip(tracer.columns).collect();
    Some(Traced { columns, predictions })
}

impl<'g> Tracer<'g> {
    fn spend(&mut self, work: usize) -> Option<()> {
        self.work = self.work.saturating_add(work);
        (self.work <= WORK_MAX).then_some(())
    }

    fn cells(&self, name: &str) -> Option<Rc<[Cell]>> {
        self.tensors.get(name).cloned()
    }

    fn evidence(&mut self, cell: &Cell) -> Option<&mut Evidence> {
        self.columns.get_mut(cell.column?)
    }

    /// The values of a node's input, if it is a constant and they were decoded.
    fn constant(&mut self, node: &Node, at: usize) -> Option<Vec<f64>> {
        let values = numbers(self.constants.get(node.inputs.get(at)?.as_str())?);
        self.spend(values.len())?;
        (!values.is_empty()).then_some(values)
    }

    fn leak(&mut self, name: &str) {
        for cell in self.cells(name).unwrap_or_default().iter() {
            if let Some(evidence) = self.evidence(cell) {
                evidence.leaks_nan |= cell.may_be_nan;
            }
        }
    }

    fn handle_nan(&mut self, cell: &Cell, form: Form) -> Cell {
        if let Some(evidence) = self.evidence(cell) {
            evidence.handles_nan |= cell.may_be_nan;
        }
        cell.derived(form)
    }

    fn visit(&mut self, node: &'g Node) -> Option<()> {
        for name in &node.inputs {
            self.spend(self.cells(name).map_or(0, |cells| cells.len()))?;
        }
        let output = node.outputs.first()?.as_str();
        if node.operator == "Constant" {
            let value = node.attribute("value").and_then(|value| value.tensor.as_ref());
            self.constants.extend(value.map(|value| (output, value)));
        } else if let Some(cells) = self.apply(node) {
            self.tensors.insert(output, cells.into());
        } else {
            node.inputs.iter().for_each(|name| self.leak(name));
        }
        self.spend(1)
    }

    /// The cells of a node's first output; `None` if the operator is unknown.
    fn apply(&mut self, node: &Node) -> Option<Vec<Cell>> {
        let operator = node.operator.as_str();
        let cells = match (operator, self.cells(node.inputs.first()?)) {
            ("Where", condition) => return self.choose(node, &condition.unwrap_or_default()),
            ("Gather", None) => return self.look_up(node),
            (_, cells) => cells?,
        };
        let integer = |name: &str| node.attribute(name).map_or(0, |found| found.integer);
        match operator {
            "Cast" if !FLOATS.contains(&integer("to")) => {
                self.leak(node.inputs.first()?);
                Some(cells.to_vec())
            }
            "Identity" | "Cast" | "Reshape" | "Flatten" | "Squeeze" | "Unsqueeze" | "Pad" | "Clip" => {
                Some(cells.to_vec())
            }
            "Min" | "Max" => self.constant(node, 1).map(|_| cells.to_vec()),
            "Concat" => {
                let parts: Option<Vec<_>> = node.inputs.iter().map(|name| self.cells(name)).collect();
                Some(parts?.iter().flat_map(|part| part.iter().cloned()).collect())
            }
            "Gather" if integer("axis") == 0 => None,
            "Gather" | "ArrayFeatureExtractor" => self
                .constant(node, 1)?
                .iter()
                .map(|at| cells.get(index(*at)?).cloned())
                .collect(),
            "Imputer"
                if node
                    .attribute("replaced_value_float")
                    .is_some_and(|found| found.float.is_nan()) =>
            {
                Some(
                    cells
                        .iter()
                        .map(|cell| self.handle_nan(cell, cell.form.clone()))
                        .collect(),
                )
            }
            "Imputer" => Some(cells.to_vec()),
            "IsNaN" => Some(
                cells
                    .iter()
                    .map(|cell| self.handle_nan(cell, Form::IsMissing))
                    .collect(),
            ),
            "Scaler" => {
                let centred = self.with_constants("Sub", &cells, &attribute(node, "offset"))?;
                self.with_constants("Mul", &centred, &attribute(node, "scale"))
            }
            "Add" | "Sub" | "Mul" | "Div" | "And" | "Or" | "Equal" | "GreaterOrEqual" => {
                match self.constant(node, 1) {
                    Some(values) => self.with_constants(operator, &cells, &values),
                    None => combined(operator, &cells, &self.cells(node.inputs.get(1)?)?),
                }
            }
            "Log" | "Exp" | "Sqrt" | "Abs" | "Sign" | "Floor" => {
                Some(cells.iter().map(|cell| unary(operator, cell)).collect())
            }
            "OneHotEncoder" | "LabelEncoder" | "CategoryMapper" => self.encode(node, &cells),
            // The index of a numeric category.
            "ArgMax" if cells.iter().all(|cell| !cell.may_be_nan) => {
                let codes = (0..cells.len()).map(|at| at as f64).collect();
                Some(vec![cells.first()?.derived(Form::Codes(codes))])
            }
            "TreeEnsembleRegressor" | "TreeEnsembleClassifier" => self.trees(node, &cells),
            "LinearRegressor" | "LinearClassifier" | "MatMul" | "Gemm" if self.reads_estimators => {
                self.linear(node, &cells)
            }
            _ => None,
        }
    }

    /// An elementwise operator. A single cell or constant is broadcast.
    fn with_constants(&mut self, operator: &str, cells: &[Cell], values: &[f64]) -> Option<Vec<Cell>> {
        self.spend(values.len())?;
        if let ("Equal", [cell]) = (operator, cells) {
            return self.indicators(cell, values);
        }
        let pairs = cells
            .iter()
            .cycle()
            .zip(values.iter().cycle())
            .take(cells.len().max(values.len()));
        let result = Vec::from_iter(pairs.map(|(cell, value)| match (operator, &cell.form) {
            ("Add", _) => self.scaled(cell, 1.0, *value),
            ("Sub", _) => self.scaled(cell, 1.0, -value),
            ("Mul", _) => self.scaled(cell, *value, 0.0),
            ("Div", _) => self.scaled(cell, value.recip(), 0.0),
            ("And", _) if *value != 0.0 => cell.clone(),
            ("GreaterOrEqual", Form::Value(_)) => {
                self.split(cell, *value, false, 1.0);
                cell.derived(Form::Other)
            }
            _ => cell.derived(Form::Other),
        }));
        (!result.is_empty()).then_some(result)
    }

    fn scaled(&mut self, cell: &Cell, factor: f64, term: f64) -> Cell {
        let mut cell = cell.clone();
        match &mut cell.form {
            Form::Prediction(range) => *range = range.map(|end| end * factor + term),
            Form::Value(scaling) => {
                // A second factor is a weight, not a scaler.
                let is_scaler = (scaling.scale == 1.0) != (factor == 1.0);
                scaling.is_min_max = factor == 1.0 && scaling.offset == 0.0;
                scaling.scale *= factor;
                scaling.offset = scaling.offset * factor + term;
                let scaling = *scaling;
                if let Some(evidence) = self.evidence(&cell).filter(|_| is_scaler) {
                    evidence.scaler = Some(scaling);
                }
            }
            _ => {}
        }
        cell
    }

    /// Notes the point from which values are on the upper side of a split. `is_inclusive` if the threshold itself is on the lower one.
    fn split(&mut self, cell: &Cell, threshold: f64, is_inclusive: bool, share: f64) {
        if let (Form::Value(scaling), Some(evidence)) = (&cell.form, self.evidence(cell)) {
            // The graph has single precision.
            let margin = (threshold.abs() + scaling.offset.abs()) * f64::from(2.0 * f32::EPSILON) + 1e-40;
            let [below, above] = [-margin, margin].map(|margin| scaling.invert(threshold + margin));
            // No record has the midpoint of two whole numbers, and it makes a better name than the number after it.
            let is_midpoint = (below - 0.5).ceil() <= above - 0.5;
            let point = if is_inclusive && !is_midpoint {
                above
            } else {
                below
            };
            evidence.splits.push((point, share));
        }
    }

    /// `Where`, which imputes if it replaces NaN by a number.
    fn choose(&mut self, node: &Node, condition: &[Cell]) -> Option<Vec<Cell>> {
        let mut cells = self.cells(node.inputs.get(2)?)?.to_vec();
        let fills = self.constant(node, 1).unwrap_or_default();
        for ((cell, test), fill) in cells.iter_mut().zip(condition).zip(fills.iter().cycle()) {
            let is_tested = matches!(test.form, Form::IsMissing) && test.column == cell.column;
            cell.may_be_nan &= !is_tested || fill.is_nan();
        }
        Some(cells)
    }

    fn encode(&mut self, node: &Node, cells: &[Cell]) -> Option<Vec<Cell>> {
        let [cell] = cells else {
            // An imputer looks up the empty string in all its columns at once.
            return None;
        };
        let names = Vec::from_iter(known::texts(node).take(WORK_MAX));
        self.spend(names.len())?;
        let codes = [attribute(node, "values_int64s"), attribute(node, "values_floats")].concat();
        let encoded = match node.operator.as_str() {
            "OneHotEncoder" if names.is_empty() => return None,
            "OneHotEncoder" => (0..names.len())
                .map(|at| cell.derived(Form::OneHot(at)))
                .collect(),
            _ => vec![cell.derived(Form::Codes(codes.as_slice().into()))],
        };
        // Fieldmark's converter lists other spellings of a missing value after the empty string, with its code.
        let empty = names
            .iter()
            .position(String::is_empty)
            .filter(|_| !codes.is_empty());
        let is_missing =
            |at: usize| empty.is_some_and(|empty| at > empty && codes.get(at) == codes.get(empty));
        let category = |(at, name)| (if is_missing(at) { String::new() } else { name }, 0.0);
        if matches!(cell.form, Form::Value(_)) {
            self.evidence(cell)?.categories = names.into_iter().enumerate().map(category).collect();
        }
        Some(encoded)
    }

    /// `Equal` of one cell and several constants, which is a one-hot encoder.
    fn indicators(&mut self, cell: &Cell, values: &[f64]) -> Option<Vec<Cell>> {
        let codes: &[f64] = match &cell.form {
            Form::Codes(codes) => codes,
            Form::Value(scaling) if values.len() > 1 => {
                let name = |value: f64| {
                    if value.abs() < 1e15 {
                        ((value * 1e6).round() / 1e6).to_string()
                    } else {
                        String::new()
                    }
                };
                self.evidence(cell)?.categories = values
                    .iter()
                    .map(|value| (name(scaling.invert(*value)), 0.0))
                    .collect();
                values
            }
            _ => &[],
        };
        self.spend(codes.len())?;
        let categories = BTreeMap::from_iter(
            codes
                .iter()
                .enumerate()
                .rev()
                .map(|(at, code)| (code.to_bits(), at)),
        );
        let form = |value: &f64| {
            categories
                .get(&value.to_bits())
                .map_or(Form::Other, |at| Form::OneHot(*at))
        };
        Some(values.iter().map(|value| cell.derived(form(value))).collect())
    }

    /// `Gather` from a constant table with a row for each code.
    fn look_up(&mut self, node: &Node) -> Option<Vec<Cell>> {
        let cells = self.cells(node.inputs.get(1)?)?;
        let [
            cell @ Cell {
                form: Form::Codes(codes),
                ..
            },
        ] = &*cells
        else {
            return None;
        };
        let sizes = &self.constants.get(node.inputs.first()?.as_str())?.sizes;
        let width = usize::try_from(sizes.get(1).copied().unwrap_or(1)).ok()?;
        let table = self.constant(node, 0).unwrap_or_default();
        self.spend(width.saturating_add(codes.len()))?;
        let value = |code: &f64| table.get(index(*code)?.checked_mul(width)?).copied();
        let codes = codes.iter().map(|code| value(code).unwrap_or(f64::NAN));
        Some(vec![cell.derived(Form::Codes(codes.collect())); width])
    }
}

fn unary(operator: &str, cell: &Cell) -> Cell {
    let form = match (operator, &cell.form) {
        ("Log", Form::Value(inner)) if inner.scale == 1.0 && inner.log_shift.is_none() => {
            Form::Value(Scaling {
                log_shift: Some(inner.offset),
                ..Scaling::NONE
            })
        }
        ("Exp", Form::Prediction(range)) => Form::Prediction(range.map(f64::exp)),
        _ => Form::Other,
    };
    Cell { form, ..*cell }
}

/// An elementwise operator on two functions of the same columns.
fn combined(operator: &str, left: &[Cell], right: &[Cell]) -> Option<Vec<Cell>> {
    (left.len() == right.len()).then_some(())?;
    let cell = |(left, right): (&Cell, &Cell)| {
        let form = match (operator, &right.form) {
            ("Or", Form::IsMissing) => Form::IsMissing,
            ("Or", _) => left.form.clone(),
            _ => Form::Other,
        };
        let may_be_nan = left.may_be_nan || right.may_be_nan;
        (left.column == right.column).then_some(Cell {
            column: left.column,
            form,
            may_be_nan,
        })
    };
    left.iter().zip(right).map(cell).collect()
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a saturated index is out of range"
)]
fn index(value: f64) -> Option<usize> {
    (value >= 0.0).then_some(value as usize)
}

/// The numbers of an attribute, which may be given as a tensor.
fn attribute(node: &Node, name: &str) -> Vec<f64> {
    let Some(found) = node
        .attribute(name)
        .or_else(|| node.attribute(&format!("{name}_as_tensor")))
    else {
        return Vec::new();
    };
    let mut values = found.tensor.as_ref().map(numbers).unwrap_or_default();
    values.extend(found.floats.iter().copied().map(f64::from));
    values.extend(found.integers.iter().map(|value| *value as f64));
    values
}

pub(super) fn numbers(weights: &Weights) -> Vec<f64> {
    let raw = &weights.raw;
    match weights.datatype {
        1 => {
            let raw = raw.as_chunks().0.iter().copied().map(f32::from_le_bytes);
            raw.chain(weights.floats.iter().copied()).map(f64::from).collect()
        }
        11 => {
            let raw = raw.as_chunks().0.iter().copied().map(f64::from_le_bytes);
            raw.chain(weights.doubles.iter().copied()).collect()
        }
        9 => raw.iter().take(WORK_MAX).copied().map(f64::from).collect(),
        _ => integers(weights).into_iter().map(|value| value as f64).collect(),
    }
}
