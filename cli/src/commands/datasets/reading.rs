//! From the options of the command line to those of the reader.

use std::collections::BTreeMap;
use std::path::PathBuf;

use fieldmark_api::datasets::AddDataset;
use fieldmark_fl::corrupt::Corruption;
use fieldmark_node_data::{
    CorruptionRule, Decimal, ImageShape, Mapping, Range, ReadOptions, SliceRule, TargetKind,
};
use serde_json::{Map, Value};

use crate::args::datasets::{CorpusArgs, MappingArgs, Reading, Registration};
use crate::args::models;
use crate::failure::Failure;

/// The reader's options.
pub(in crate::commands) fn options(args: &Reading) -> Result<ReadOptions, Failure> {
    let target = TargetKind::try_from(args.target.clone())
        .map_err(|detail| Failure::usage(format!("invalid --target {detail}")))?;
    let decimal = |sign: &String| {
        let wrong = || Failure::usage(format!("invalid --decimal '{sign}': expected point or comma"));
        Decimal::parse(sign).ok_or_else(wrong)
    };
    let (width, height) = args.size.as_deref().map(size).transpose()?.unzip();
    Ok(ReadOptions {
        target,
        id: args.id.clone(),
        person: args.person.clone(),
        label: args.label.clone(),
        text: args.text.clone(),
        text_pair: args.text_pair.clone(),
        sheet: args.sheet.clone(),
        encoding: args.encoding.clone(),
        decimal: args.decimal.as_ref().map(decimal).transpose()?,
        attributes: args.attributes.clone(),
        labels: args.labels.clone(),
        mapping: args.mapping.parse()?,
        range: args.range.as_deref().map(range).transpose()?,
        fill: args.fill,
        image: ImageShape {
            width,
            height,
            channels: args.channels,
        },
        base: args.base.clone(),
        slices: args
            .slice
            .iter()
            .map(|text| rule(text))
            .collect::<Result<_, _>>()?,
        corruptions: args
            .severity_of
            .iter()
            .map(|text| corruption(text))
            .collect::<Result<_, _>>()?,
        ..ReadOptions::default()
    })
}

impl Registration {
    /// The reader's options.
    pub(in crate::commands) fn options(&self) -> Result<ReadOptions, Failure> {
        self.corpus.options(&self.reading)
    }

    /// The request that registers a file. `epsilon` is the budget of a new source or population.
    pub(super) fn request(
        &self,
        path: PathBuf,
        name: &str,
        epsilon: Option<f64>,
        options: &ReadOptions,
    ) -> anyhow::Result<AddDataset> {
        Ok(AddDataset {
            path,
            name: name.to_owned(),
            source: self.source.clone(),
            epsilon,
            delta: self.delta,
            order: self.order,
            population: self.population.population.clone(),
            period: self.population.period,
            no_population: self.population.no_population,
            distinct_persons: self.distinct_persons,
            persons_max: self.persons_max,
            rows_max: self.rows_max,
            in_place: self.in_place,
            reading: fields(options)?,
        })
    }
}

impl CorpusArgs {
    /// The reader's options, with these.
    pub(super) fn options(&self, args: &Reading) -> Result<ReadOptions, Failure> {
        Ok(ReadOptions {
            candidates: self.candidates,
            public_corpus: self.public_corpus,
            ..options(args)?
        })
    }
}

impl MappingArgs {
    pub(in crate::commands) fn parse(&self) -> Result<Mapping, Failure> {
        let columns = pairs("--column", "THEIRS=OURS, such as Betrag=amount", &self.column)?;
        if columns.iter().any(|(from, to)| from.is_empty() || to.is_empty()) {
            return Err(Failure::usage(
                "invalid --column: both names are required, as in Betrag=amount",
            ));
        }
        let labels = pairs(
            "--label-map",
            "VALUE=CLASS, such as 1=fraud,2=fraud,0=legit",
            &self.label_map,
        )?;
        Ok(Mapping { columns, labels })
    }
}

/// Parses `a=b,c=d`. A backslash makes the next comma or equals sign part of a name.
fn pairs(flag: &str, expected: &str, texts: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let name = |text: &str| text.trim().replace("\\,", ",").replace("\\=", "=");
    let mut pairs = BTreeMap::new();
    for pair in texts.iter().flat_map(|text| split_unescaped(text, ',')) {
        let invalid = |why: String| Failure::usage(format!("invalid {flag} '{pair}': {why}"));
        let Ok([from, to]) = <[&str; 2]>::try_from(split_unescaped(pair, '=')) else {
            return Err(invalid(format!(
                "expected {expected}; write \\, or \\= for these characters in a name"
            )));
        };
        if let Some(other) = pairs
            .insert(name(from), name(to))
            .filter(|other| *other != name(to))
        {
            return Err(invalid(format!("'{from}' is already mapped to '{other}'")));
        }
    }
    Ok(pairs)
}

fn split_unescaped(text: &str, delimiter: char) -> Vec<&str> {
    let mut previous = delimiter;
    text.split(|c: char| std::mem::replace(&mut previous, c) != '\\' && c == delimiter)
        .collect()
}

/// Whether nothing is stated.
pub(in crate::commands) fn is_default(args: &Reading) -> anyhow::Result<bool> {
    Ok(fields(&options(args)?)? == fields(&ReadOptions::default())?)
}

/// The options by name, as the node's API takes them.
pub(in crate::commands) fn fields(options: &ReadOptions) -> anyhow::Result<Map<String, Value>> {
    match serde_json::to_value(options)? {
        Value::Object(fields) => Ok(fields),
        other => anyhow::bail!("expected the reader options to be an object, found {other}"),
    }
}

fn size(text: &str) -> Result<(usize, usize), Failure> {
    let sides = text
        .split_once('x')
        .and_then(|(w, h)| Some((w.parse().ok()?, h.parse().ok()?)));
    sides.ok_or_else(|| {
        Failure::usage(format!(
            "invalid --size '{text}': expected WIDTHxHEIGHT, such as 8x8"
        ))
    })
}

fn range(text: &str) -> Result<Range, Failure> {
    models::range(text).map_err(|wrong| Failure::usage(format!("--range '{text}': {wrong}")))
}

/// Parses `night=hour >= 20`.
fn rule(text: &str) -> Result<SliceRule, Failure> {
    let parts = text
        .split_once('=')
        .filter(|(name, _)| !name.contains([' ', '<', '>', '!']));
    let (slice, condition) = parts.ok_or_else(|| {
        Failure::usage(format!(
            "invalid --slice '{text}': expected NAME=CONDITION, such as \"night=hour >= 20\""
        ))
    })?;
    Ok(SliceRule {
        slice: slice.trim().to_owned(),
        condition: condition.trim().to_owned(),
    })
}

/// Parses `blur=2` and `mist:blur=2`; `sensor-noise` is another word for `noise`, and keeps its name as
/// the slice's.
pub(in crate::commands) fn corruption(text: &str) -> Result<CorruptionRule, Failure> {
    let wrong = |detail: String| Failure::usage(format!("--severity-of '{text}': {detail}"));
    let (name, severity) = text
        .split_once('=')
        .ok_or_else(|| wrong("expected NAME=SEVERITY, such as blur=2".to_owned()))?;
    let (slice, operator) = name.split_once(':').unwrap_or((name, name));
    let operator = if operator == "sensor-noise" {
        "noise"
    } else {
        operator
    };
    let operator = Corruption::parse(operator).map_err(|error| wrong(error.to_string()))?;
    let severity = severity.parse().ok().filter(|s| (1..=5).contains(s));
    let severity = severity.ok_or_else(|| wrong("the severity must be from 1 to 5".to_owned()))?;
    Ok(CorruptionRule {
        slice: slice.to_owned(),
        operator: operator.name().to_owned(),
        severity,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mappings_allow_escapes_and_refuse_ambiguity() {
        let parse =
            |text: &str| pairs("--label-map", "", &[text.to_owned()]).map(|pairs| serde_json::json!(pairs));
        let expected = serde_json::json!({ "1": "a", "2": "a", "<=50K": "b, c", "open": "" });
        assert_eq!(parse(r"1=a, 2=a,<\=50K=b\, c,open=").unwrap(), expected);
        for wrong in ["1", "1,2=a", "<=50K=b", "1=a,1=b"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn severities_are_parsed_and_refused_with_the_fix() {
        let noise = corruption("sensor-noise=2").unwrap();
        let parts = (noise.slice.as_str(), noise.operator.as_str(), noise.severity);
        assert_eq!(parts, ("sensor-noise", "noise", 2));
        let dusk = corruption("dusk:low-light=1").unwrap();
        assert_eq!(
            (dusk.slice.as_str(), dusk.operator.as_str()),
            ("dusk", "low-light")
        );
        for wrong in ["blur", "blur=0", "blur=9", "fog=2", "blur=x"] {
            assert!(corruption(wrong).unwrap_err().message.contains(wrong), "{wrong}");
        }
    }

    #[test]
    fn ranges_sizes_and_conditions_are_parsed_and_refused_with_the_fix() {
        assert_eq!(
            range("-1..16").unwrap(),
            Range {
                low: -1.0,
                high: 16.0
            }
        );
        assert_eq!(size("8x6").unwrap(), (8, 6));
        let night = rule("night=hour >= 20 or hour = 3").unwrap();
        assert_eq!(
            (night.slice.as_str(), night.condition.as_str()),
            ("night", "hour >= 20 or hour = 3")
        );
        for wrong in ["3", "5..1", "a..b", "0..inf"] {
            assert!(range(wrong).unwrap_err().message.contains("0..16"), "{wrong}");
        }
        assert!(size("8").is_err() && rule("hour >= 20").is_err());
    }
}
