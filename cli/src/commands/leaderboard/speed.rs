//! How fast the models are here, as text.

use fieldmark_api::challenges::{ModelSpeed, ModelSpeeds, Speed};

use crate::text;

/// The times of all models; below the table, why some have none.
pub(super) fn speed_text(found: &ModelSpeeds) -> String {
    let (mut rows, mut failures) = (Vec::new(), String::new());
    for model in &found.models {
        match model {
            ModelSpeed::Timed(speed) => rows.push(row(speed)),
            ModelSpeed::Failed { release, error } => {
                failures.push_str(&format!("\n{}: {}", release.short(), text::plain(error)));
            }
        }
    }
    format!(
        "{}{failures}\n\nMeasured on this machine with the models' public sample inputs. These timings are not part of \
         the leaderboard, which is identical on every node. This node's challenge page shows them next to it.",
        text::table(&["model", "p50", "p95", "p99", "memory", "energy/request"], &rows)
    )
}

fn row(speed: &Speed) -> Vec<String> {
    let ms = |ms: f64| format!("{ms:.3} ms");
    let unknown = || "unavailable".to_owned();
    let mebibytes = |bytes: u64| format!("{:.0} MiB", bytes as f64 / f64::from(1 << 20));
    vec![
        speed.name.clone(),
        ms(speed.p50_ms),
        ms(speed.p95_ms),
        ms(speed.p99_ms),
        speed.memory_bytes().map_or_else(unknown, mebibytes),
        speed.energy_joules.map_or_else(unknown, |j| format!("{j:.3} J")),
    ]
}

/// Latency and energy of a release as two cells; dashes where nobody measured.
pub(super) fn cells(speed: Option<&Speed>) -> [String; 2] {
    let shown =
        |value: Option<f64>, unit: &str| value.map_or_else(|| "–".to_owned(), |v| format!("{v:.3} {unit}"));
    [
        shown(speed.map(|speed| speed.p50_ms), "ms"),
        shown(speed.and_then(|speed| speed.energy_joules), "J"),
    ]
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::RecordId;

    use super::*;

    #[test]
    fn a_model_that_was_not_timed_is_named_below_the_table() {
        let timed = ModelSpeed::Timed(Speed {
            release: RecordId::new([0x11; 32]),
            name: "sharp".to_owned(),
            runs: 100,
            p50_ms: 1.5,
            p95_ms: 2.0,
            p99_ms: 2.5,
            memory_bytes_peak: 0,
            energy_joules: None,
        });
        let failed = ModelSpeed::Failed {
            release: RecordId::new([0xfe; 32]),
            error: "its memory\nwas exceeded".to_owned(),
        };
        let text = speed_text(&ModelSpeeds {
            challenge: RecordId::new([0; 32]),
            local: true,
            models: vec![timed, failed],
        });
        let lines: Vec<&str> = text.lines().take(3).collect();
        assert!(lines[1].starts_with("sharp  1.500 ms  2.000 ms"), "{text}");
        assert!(
            !text.contains("0 MiB"),
            "memory that was not read is not known: {text}"
        );
        assert_eq!(lines[2], "fefefefefe: its memory was exceeded");
    }
}
