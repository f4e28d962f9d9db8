//! The card of an additive model. Cards show no images, so the effects are drawn with block characters.

use fieldmark_fl::cast::to_usize;
use fieldmark_fl::table::{Cells, Correction, Histograms, Layout};
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::card::{ADDITIVE_TAG, UNSTATED};
use fieldmark_protocol::text::is_obeyed;
use fieldmark_results::number::significant;

use super::{Effect, Interface, MODEL_FILE, NewModel, Provenance, effects, quoted};
use crate::head::NOT_PRIVATE;

/// No plot is added to a card of this size, because pages show only 64 KiB.
const BYTES_MAX: usize = 56 << 10;
/// Most categories of a plot, and the length of its longest bar.
const BARS_MAX: usize = 12;
const BAR_LENGTH: usize = 8;
/// Lines of a numeric column's plot, and its minimum width in characters.
const HEIGHT: usize = 4;
const WIDTH_MIN: usize = 24;
/// Most columns of a correction that are drawn.
const CORRECTED_COLUMNS_MAX: usize = 5;

pub(super) fn text(new: &NewModel<'_>, interface: &Interface<'_>) -> String {
    let (task, output) = match new.layout.target_range() {
        Some((low, high)) => ("regression", format!("the prediction, from {low} to {high}")),
        None => (
            "classification",
            "the probability of each class, in the order of `labels`".to_owned(),
        ),
    };
    let mut trained_in = None;
    let (warning, training) = match new.provenance {
        Provenance::Base => (
            "An untrained baseline. ".to_owned(),
            "None: this is the base of a campaign, and its prediction is the same for every row.".to_owned(),
        ),
        Provenance::Refitted => (
            format!("Warning: {NOT_PRIVATE}.\n\n"),
            "The result of a campaign was refitted on one company's records.".to_owned(),
        ),
        Provenance::Trained(campaign) => {
            let (name, round) = (campaign.name(), &campaign.round);
            trained_in = Some(campaign);
            let training = format!(
                "The campaign `{name}` trained it on private tables, in {} rounds of secure aggregation: histograms, then \
                 gradients. The rounds have differential privacy with ε = {} and δ = {:e} per {}, plus the cost of any \
                 repeated round. `fieldmark campaign verify {name}` recomputes the model.",
                campaign.rounds(),
                round.privacy.epsilon(),
                round.privacy.delta(),
                if round.statistics.extra.per_person {
                    "person"
                } else {
                    "record"
                },
            );
            (String::new(), training)
        }
    };
    let mut text = format!(
        "---\nlicense: {}\npipeline_tag: tabular-{task}\nlibrary_name: onnx\ntags: [{ADDITIVE_TAG}]\n---\n\n# {}\n\n\
         {warning}An additive model for tabular {task}. {}\n\n## Training\n\n{training}\n\n## Input and output\n\n\
         `{MODEL_FILE}` runs in ONNX Runtime without preprocessing, and `fieldmark.toml` lists the columns of its inputs. \
         Numbers are FP32, with NaN for a missing value. Categories are strings, with the empty string for a missing value; \
         all unknown categories share one effect. The output `{}` is {output}.\n",
        // Cards reject `&` where it could start an anchor.
        quoted(if new.license.is_empty() {
            UNSTATED
        } else {
            new.license
        })
        .replace('&', "\\u0026"),
        new.name,
        new.about.replace(is_obeyed, " "),
        interface.output
    );
    if matches!(new.provenance, Provenance::Base) {
        return text;
    }
    text.push_str(
        "\n## Effects\n\nThe model adds one effect for each column. The columns with the largest mean absolute effect come \
         first, and each plot has its own scale. Effects are not causal, and those of rare values are uncertain.\n",
    );
    for effect in effects(new.layout, new.model, new.statistics, trained_in)
        .iter()
        .filter_map(|outputs| outputs.first())
    {
        if text.len() > BYTES_MAX {
            return text + "\nThe other columns have smaller effects, and are not drawn.\n";
        }
        text.push_str(&plot(effect));
    }
    text
}

/// The part of a card that draws the columns with the largest corrections.
#[must_use]
pub fn largest_corrections(
    layout: &Layout,
    correction: &Correction,
    statistics: Option<&Histograms>,
    campaign: &Campaign,
) -> String {
    let all = effects(layout, &correction.model, statistics, Some(campaign));
    let largest = all
        .iter()
        .filter_map(|outputs| outputs.first())
        .take(CORRECTED_COLUMNS_MAX);
    format!(
        "\n### Largest corrections\n\nThe model multiplies its parent's {} by {}, and adds a constant and one effect for each \
         column. Effects include privacy noise, and are not causal. Each plot has its own scale.\n{}",
        layout.target_range().map_or("log-odds", |_| "prediction"),
        significant(correction.slope.into(), 3),
        String::from_iter(largest.map(plot))
    )
}

/// A caption and an indented code block, which no name can end.
fn plot(effect: &Effect<'_>) -> String {
    let code = |name: &str| format!("`{}`", name.replace(|c| c == '`' || is_obeyed(c), " "));
    let lines = match &effect.column.cells {
        Cells::Edges(edges) if !effect.column.is_level => steps(edges, &effect.values),
        _ => bars(effect),
    };
    format!(
        "\n**{}** changes the {} by {} on average:\n\n    {}\n",
        code(&effect.column.name),
        effect.class.map_or("prediction".to_owned(), |class| format!(
            "logit of {}",
            code(class)
        )),
        significant(effect.importance, 2),
        lines.join("\n    ")
    )
}

fn steps(edges: &[f32], values: &[f32]) -> Vec<String> {
    let [below, inside @ .., above, missing] = values else {
        return Vec::new();
    };
    let low = inside.iter().copied().fold(f32::INFINITY, f32::min);
    let high = inside.iter().copied().fold(low, f32::max);
    let (repeats, mut lines) = (WIDTH_MIN.div_ceil(inside.len().max(1)), Vec::new());
    for line in (0..HEIGHT).rev() {
        let block = |value: &f32| {
            let eighths = 1 + to_usize(f64::from((value - low) / (high - low)) * (8 * HEIGHT - 1) as f64);
            let block = " ▁▂▃▄▅▆▇".chars().nth(eighths.saturating_sub(8 * line));
            std::iter::repeat_n(block.unwrap_or('█'), repeats)
        };
        let tick = [(0, low), (HEIGHT - 1, high)]
            .into_iter()
            .find(|(at, _)| *at == line);
        let tick = tick.map(|(_, value)| signed(value)).unwrap_or_default();
        lines.push(format!(
            "{} {tick}",
            String::from_iter(inside.iter().flat_map(block))
        ));
    }
    let edge = |at: usize| {
        edges
            .get(at)
            .map(|edge| significant((*edge).into(), 6))
            .unwrap_or_default()
    };
    let (middle, last) = (inside.len() / 2, inside.len());
    let [left, right] = [middle, last - middle].map(|cells| (cells * repeats).saturating_sub(1));
    let first = if middle == 0 {
        String::new()
    } else {
        format!("{:<left$} ", edge(0))
    };
    lines.push(format!("{first}{:<right$} {}", edge(middle), edge(last)));
    lines.push(format!(
        "below {}, above {}, missing {}",
        signed(*below),
        signed(*above),
        signed(*missing)
    ));
    lines
}

fn bars(effect: &Effect<'_>) -> Vec<String> {
    let mut cells = Vec::from_iter(effect.values.iter().copied().enumerate());
    cells.sort_by(|a, b| b.1.abs().total_cmp(&a.1.abs()));
    let largest = cells.first().map_or(0.0, |(_, value)| value.abs());
    let omitted = cells.len().saturating_sub(BARS_MAX);
    cells.truncate(BARS_MAX);
    cells.sort_by(|a, b| b.1.total_cmp(&a.1));
    let line = |(cell, value): (usize, f32)| {
        let bar = "█".repeat(to_usize(
            (f64::from(value.abs() / largest) * BAR_LENGTH as f64).round(),
        ));
        let (left, right) = if value < 0.0 {
            (bar.as_str(), "")
        } else {
            ("", bar.as_str())
        };
        let name = effect.column.describe(cell).replace(is_obeyed, " ");
        format!(
            "{left:>BAR_LENGTH$}│{right:<BAR_LENGTH$} {:<7} {name:.60}",
            signed(value)
        )
    };
    let more = (omitted > 0).then(|| format!("and {omitted} more with smaller effects"));
    cells.into_iter().map(line).chain(more).collect()
}

fn signed(value: f32) -> String {
    format!(
        "{}{}",
        if value > 0.0 { "+" } else { "" },
        significant(value.into(), 2)
    )
}
