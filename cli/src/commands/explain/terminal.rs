//! Explanations for a terminal: bars, marked words and maps. Colours only repeat what signs say.

use std::io::IsTerminal as _;

use fieldmark_explain::{Explanation, Map, Overview, Part, PartKind, Report, Shuffled, Suspect};

use crate::text::{cut, plain, table};

/// Characters of the longest bar.
const BAR: usize = 24;
/// Most bars of a record, and of shuffled columns.
const BARS_MAX: usize = 12;
/// Most bars beside a text or a map.
const BARS_BESIDE_MAX: usize = 6;
/// Most characters of a bar's name.
const NAME_MAX: usize = 40;
/// Most characters of an answer.
const ANSWER_MAX: usize = 200;
/// Characters after which a text goes on in the next line.
const LINE: usize = 100;
/// Lines that a map of few regions is stretched to.
const MAP_LINES: usize = 12;
/// From black to white.
const GREYS: [char; 5] = [' ', '░', '▒', '▓', '█'];
/// Backgrounds among a terminal's 256 colours, from the weakest shade to the strongest: blue-green for, orange against.
const FOR: [u8; 4] = [195, 159, 116, 37];
const AGAINST: [u8; 4] = [230, 223, 215, 208];

/// Whether standard output shows colours, by the conventions of `NO_COLOR` and `CLICOLOR_FORCE`.
pub(super) fn has_colours() -> bool {
    let stated = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let is_shown = std::io::stdout().is_terminal() && stated("TERM").is_none_or(|kind| kind != "dumb");
    stated("NO_COLOR").is_none() && (is_shown || stated("CLICOLOR_FORCE").is_some_and(|value| value != "0"))
}

/// The whole report. Whatever comes from data or model is without characters that a terminal would obey.
pub(super) fn text(report: &Report, has_colours: bool) -> String {
    let pen = Pen { has_colours };
    let title = plain(&format!("{} on {}", report.model, report.dataset));
    let correlated = report.correlated.iter().map(|group| plain(&group.summary()));
    let correlated = correlated.collect::<Vec<_>>().join("\n");
    let mut blocks = match &report.overview {
        Some(overview) => vec![
            format!("{title}: {}", overview.summary()),
            overview
                .shuffled
                .as_ref()
                .map(|shuffled| pen.shuffled(overview, shuffled))
                .unwrap_or_default(),
            correlated.clone(),
            suspects(overview),
        ],
        None => vec![title],
    };
    blocks.extend(report.records.iter().map(|record| pen.record(record)));
    if report.overview.is_none() {
        blocks.push(correlated);
    }
    if !report.sent_to.is_empty() {
        blocks.push(plain(&format!(
            "The records were sent to {}.",
            report.sent_to.join(", ")
        )));
    }
    blocks.retain(|block| !block.is_empty());
    let all = blocks.join("\n\n");
    all.lines().flat_map(|line| [line.trim_end(), "\n"]).collect()
}

fn suspects(overview: &Overview) -> String {
    let suspects = &overview.suspects;
    if overview.wrong == 0 && suspects.found.is_empty() {
        return "All predictions are correct.".to_owned();
    }
    let row = |suspect: &Suspect| {
        let (with, without) = (&suspect.with, &suspect.without);
        vec![
            format!("  {}", cut(&suspect.what, NAME_MAX)),
            with.records.to_string(),
            with.describe(),
            without.describe(),
        ]
    };
    let rows: Vec<Vec<String>> = suspects.found.iter().map(row).collect();
    let mut lines = vec![suspects.summary()];
    if !rows.is_empty() {
        lines.push(table(
            &["", "records", "error rate", "error rate elsewhere"],
            &rows,
        ));
    }
    lines.extend((suspects.unlisted > 0).then(|| format!("  and {} more", suspects.unlisted)));
    lines.extend(suspects.nearest_told().as_deref().map(plain));
    lines.join("\n")
}

/// A line of a chart.
struct Bar {
    name: String,
    value: f64,
    told: String,
    beside: String,
}

#[derive(Clone, Copy)]
struct Pen {
    has_colours: bool,
}

impl Pen {
    fn shuffled(self, overview: &Overview, shuffled: &Shuffled) -> String {
        let mut lines = vec![overview.shuffling(shuffled)];
        lines.extend(shuffled.map.as_ref().map(|map| self.map(map, &shuffled.shades())));
        let shown = shuffled.strongest(if shuffled.map.is_some() {
            BARS_BESIDE_MAX
        } else {
            BARS_MAX
        });
        let bars = shown.iter().map(|column| Bar {
            name: column.title(),
            value: column.fall,
            told: overview.fall(column.fall),
            beside: format!("[{}, {}]", overview.fall(column.lo), overview.fall(column.hi)),
        });
        lines.push(self.bars(&bars.collect::<Vec<_>>()));
        let more = shuffled.columns.len() - shown.len();
        lines.extend((more > 0).then(|| format!("  and {more} more (see --json)")));
        lines.join("\n")
    }

    fn record(self, record: &Explanation) -> String {
        let truth = record.truth.as_deref().map(|truth| cut(truth, ANSWER_MAX));
        let verdict = match (record.is_right, truth) {
            (Some(true), _) => " (correct)".to_owned(),
            (Some(false), Some(truth)) => format!(" (incorrect; ground truth: {truth})"),
            (_, Some(truth)) => format!(" (ground truth: {truth})"),
            (_, None) => String::new(),
        };
        let why = record
            .chosen_as
            .as_ref()
            .map(|why| format!(" ({why})"))
            .unwrap_or_default();
        let answer = cut(&record.answer, ANSWER_MAX);
        let mut lines = vec![
            format!(
                "Record {}{why}: predicted {answer}{verdict}.",
                plain(&record.record)
            ),
            plain(&record.summary()),
        ];
        let shades: Vec<i8> = record.parts.iter().map(|part| part.shade).collect();
        lines.extend(record.map.as_ref().map(|map| self.map(map, &shades)));
        if matches!(record.kind, PartKind::Words | PartKind::Phrases) {
            lines.push(self.words(record));
        }
        let (parts, others, rest) = record.strongest(if record.kind == PartKind::Columns {
            BARS_MAX
        } else {
            BARS_BESIDE_MAX
        });
        let bar = |name: String, value: f64, beside: String| Bar {
            name,
            value,
            told: record.amount(value),
            beside,
        };
        let mut bars: Vec<Bar> = parts
            .iter()
            .map(|part| bar(part.title(), part.added, record.error(part.error)))
            .collect();
        // Their sum has no bar: it would dwarf the others.
        bars.extend((others > 0).then(|| Bar {
            value: 0.0,
            ..bar(
                format!("{others} other {}s", record.kind.noun()),
                rest,
                String::new(),
            )
        }));
        lines.extend([self.bars(&bars), record.method()]);
        lines.join("\n")
    }

    /// Bars to both sides of an axis, in one scale.
    fn bars(self, bars: &[Bar]) -> String {
        let (low, high) = bars.iter().fold((0.0_f64, 0.0_f64), |(low, high), bar| {
            (low.min(bar.value), high.max(bar.value))
        });
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "0 to the longest bar"
        )]
        let length =
            |value: f64| (BAR as f64 * value.max(0.0) / (high - low).max(f64::MIN_POSITIVE)).round() as usize;
        let widest =
            |of: &dyn Fn(&Bar) -> String| bars.iter().map(|bar| of(bar).chars().count()).max().unwrap_or(0);
        let (told, beside) = (widest(&|bar| bar.told.clone()), widest(&|bar| bar.beside.clone()));
        // Names come last, because how wide a terminal draws them is not known.
        let line = |bar: &Bar| {
            let (left, right) = (length(-bar.value), length(bar.value));
            format!(
                "  {:>told$} {:<beside$}  {}{}│{}{}  {}",
                bar.told,
                bar.beside,
                " ".repeat(length(-low) - left),
                self.coloured(&"█".repeat(left), "38;5;208"),
                self.coloured(&"█".repeat(right), "38;5;37"),
                " ".repeat(length(high) - right),
                cut(&bar.name, NAME_MAX)
            )
        };
        bars.iter().map(line).collect::<Vec<_>>().join("\n")
    }

    /// The text with what its words added in brackets, where that is worth a look.
    fn words(self, record: &Explanation) -> String {
        let (mut text, mut width, mut column) = (String::from("\n  "), 0, None);
        for part in &record.parts {
            if part.column.as_ref() != column {
                let name = part.column.as_deref().unwrap_or_default();
                text.push_str(&format!(
                    "{}{}: ",
                    if column.is_some() { "\n  " } else { "" },
                    plain(name)
                ));
                (width, column) = (name.chars().count(), part.column.as_ref());
            }
            let word = marked(record, part);
            if width > 0 && width + word.chars().count() > LINE {
                text.push_str("\n  ");
                width = 0;
            }
            width += word.chars().count() + 1;
            text.push_str(&self.shaded(&word, part.shade));
            text.push_str(if part.after.is_empty() { "" } else { " " });
        }
        text + "\n"
    }

    /// The picture in shades of grey, and beside it the signs of its regions.
    fn map(self, map: &Map, shades: &[i8]) -> String {
        let scale = (MAP_LINES / map.down.max(map.across)).max(1);
        let (grey, lines, across) = (map.picture.grey(), map.down * scale, 2 * map.across * scale);
        let dot = |line: usize, column: usize| {
            let part = |at: usize, of: usize, all: usize| {
                at * all / of..((at + 1) * all / of).max(at * all / of + 1)
            };
            let xs = part(column, across, grey.width);
            let rows = part(line, lines, grey.height)
                .filter_map(|y| grey.bytes.get(y * grey.width + xs.start..y * grey.width + xs.end));
            let (sum, count) = rows
                .flatten()
                .fold((0, 0), |(sum, count), byte| (sum + usize::from(*byte), count + 1));
            GREYS
                .get(sum * GREYS.len() / (256 * count).max(1))
                .copied()
                .unwrap_or(' ')
        };
        let cell = |shade: &i8| {
            let signs = match shade {
                0 => " ·",
                1..=2 => " +",
                3.. => " ▲",
                -2..=-1 => " -",
                _ => " ▼",
            };
            self.shaded(&signs.repeat(scale), *shade)
        };
        let rows = shades
            .chunks(map.across)
            .flat_map(|row| std::iter::repeat_n(row, scale));
        let line = |(line, row): (usize, &[i8])| {
            let picture: String = (0..across).map(|column| dot(line, column)).collect();
            format!("  {picture}   {}\n", row.iter().map(cell).collect::<String>())
        };
        let lines: String = rows.enumerate().map(line).collect();
        format!(
            "\n{lines}  ▲ strongly positive  + positive  · negligible or within error  - negative  ▼ strongly negative\n"
        )
    }

    fn shaded(self, text: &str, shade: i8) -> String {
        let colours = if shade > 0 { FOR } else { AGAINST };
        match usize::from(shade.unsigned_abs())
            .checked_sub(1)
            .and_then(|at| colours.get(at))
        {
            Some(colour) => self.coloured(text, &format!("38;5;16;48;5;{colour}")),
            None => text.to_owned(),
        }
    }

    fn coloured(self, text: &str, code: &str) -> String {
        match self.has_colours && !text.is_empty() {
            true => format!("\u{1b}[{code}m{text}\u{1b}[0m"),
            false => text.to_owned(),
        }
    }
}

fn marked(record: &Explanation, part: &Part) -> String {
    match part.shade {
        0 => plain(&part.name),
        _ => format!("[{} {}]", plain(&part.name), record.amount(part.added)),
    }
}
