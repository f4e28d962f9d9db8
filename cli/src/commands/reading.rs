//! From the options of the command line to those of the reader.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fieldmark_api::datasets::AddDataset;
use fieldmark_fl::corrupt::Corruption;
use fieldmark_node_data::{
    CorruptionRule, Decimal, ImageShape, Mapping, NO_COLUMN, Range, ReadOptions, SliceRule, TargetKind,
    read_text_file,
};
use fieldmark_prediction::CLASS_SEPARATOR;
use serde_json::{Map, Value};

use crate::args::datasets::{CorpusArgs, MappingArgs, NO_WEIGHTS, Reading, Registration};
use crate::args::models;
use crate::failure::Failure;

/// The reader's options, for a command that cannot apply weights.
pub(super) fn options(args: &Reading) -> Result<ReadOptions, Failure> {
    match weighted(args)? {
        (options, None) => Ok(options),
        (_, Some(_)) => Err(Failure::usage(format!("invalid --weight: {NO_WEIGHTS}"))),
    }
}

/// The reader's options, and the stated column of weights.
pub(super) fn weighted(args: &Reading) -> Result<(ReadOptions, Option<String>), Failure> {
    let target = TargetKind::try_from(args.target.clone())
        .map_err(|detail| Failure::usage(format!("invalid --target {detail}")))?;
    let decimal = |sign: &String| {
        let wrong = || Failure::usage(format!("invalid --decimal '{sign}': expected point or comma"));
        Decimal::parse(sign).ok_or_else(wrong)
    };
    let (width, height) = args.size.as_deref().map(size).transpose()?.unzip();
    let options = ReadOptions {
        target,
        no_weight: args.weight.as_deref() == Some(NO_COLUMN),
        id: args.id.clone(),
        person: args.person.clone().filter(|column| column != NO_COLUMN),
        no_person: args.person.as_deref() == Some(NO_COLUMN),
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
    };
    Ok((options, args.weight.clone().filter(|column| column != NO_COLUMN)))
}

impl Registration {
    /// The reader's options.
    pub(super) fn options(&self) -> Result<ReadOptions, Failure> {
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
            ..AddDataset::default()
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
    pub(super) fn parse(&self) -> Result<Mapping, Failure> {
        let columns = pairs("--column", "THEIRS=OURS, such as Betrag=amount", &self.column)?;
        if columns.iter().any(|(from, to)| from.is_empty() || to.is_empty()) {
            return Err(Failure::usage(
                "invalid --column: both names are required, as in Betrag=amount",
            ));
        }
        let (files, entries): (Vec<String>, Vec<String>) = self
            .label_map
            .iter()
            .cloned()
            .partition(|text| Path::new(text).is_file());
        let mut labels = BTreeMap::new();
        for file in files {
            let read = map_file(Path::new(&file));
            labels.extend(
                read.map_err(|error| Failure::usage(format!("invalid --label-map {file}: {error}")))?,
            );
        }
        labels.extend(pairs(
            "--label-map",
            "an existing file or VALUE=CLASS, such as 1=fraud,2=fraud,0=legit",
            &entries,
        )?);
        Ok(Mapping { columns, labels })
    }
}

/// Reads a label map from a JSON object, or from CSV or TSV rows of a label and its classes. A label can have several rows.
fn map_file(path: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let text = read_text_file(path)?;
    let rows = if text.trim_start().starts_with('{') {
        json_rows(&text)?
    } else {
        table_rows(&text)?
    };
    anyhow::ensure!(!rows.is_empty(), "it has no entries");
    let mut lists = BTreeMap::<String, Vec<String>>::new();
    for (label, classes) in rows {
        lists
            .entry(label)
            .or_default()
            .extend(classes.into_iter().filter(|class| !class.is_empty()));
    }
    let separator = CLASS_SEPARATOR.to_string();
    Ok(lists
        .into_iter()
        .map(|(label, classes)| (label, classes.join(&separator)))
        .collect())
}

fn json_rows(text: &str) -> anyhow::Result<Vec<(String, Vec<String>)>> {
    let name = |value: &Value| match value {
        Value::Null => Ok(String::new()),
        Value::String(name) => Ok(name.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(anyhow::anyhow!(
            "expected a class, a list of classes or null, found {value}"
        )),
    };
    let row = |(label, classes): (String, Value)| {
        let classes = classes
            .as_array()
            .map_or(std::slice::from_ref(&classes), Vec::as_slice);
        Ok((label, classes.iter().map(name).collect::<anyhow::Result<_>>()?))
    };
    serde_json::from_str::<Map<String, Value>>(text)?
        .into_iter()
        .map(row)
        .collect()
}

/// The header `label,class` is optional. Columns before it are ignored, such as the index that pandas writes.
fn table_rows(text: &str) -> anyhow::Result<Vec<(String, Vec<String>)>> {
    let is_in_all = |separator: &u8| {
        text.lines()
            .all(|line| line.trim().is_empty() || line.as_bytes().contains(separator))
    };
    let delimiter = (*b"\t,;").into_iter().find(is_in_all).unwrap_or(b',');
    let mut builder = csv::ReaderBuilder::new();
    builder
        .has_headers(false)
        .flexible(true)
        .trim(csv::Trim::All)
        .delimiter(delimiter);
    let (mut rows, mut first) = (Vec::new(), 0);
    for (at, row) in builder.from_reader(text.as_bytes()).into_records().enumerate() {
        let cells = Vec::from_iter(row?.iter().map(str::to_owned));
        let is_header = |pair: &[String]| matches!(pair, [label, class] if label.eq_ignore_ascii_case("label") && class.to_lowercase().starts_with("class"));
        if let Some(column) = cells.windows(2).position(is_header).filter(|_| at == 0) {
            first = column;
            continue;
        }
        if cells.iter().all(String::is_empty) {
            continue;
        }
        let Some([label, class, others @ ..]) = cells.get(first..) else {
            anyhow::bail!(
                "row {} needs a label and a class; leave the class empty for a label that is not scored",
                at + 1
            );
        };
        rows.push((label.clone(), [std::slice::from_ref(class), others].concat()));
    }
    Ok(rows)
}

/// Parses `a=b,c=d`. A backslash makes the next comma, equals sign or backslash part of a name.
fn pairs(flag: &str, expected: &str, texts: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let name = |text: &str| {
        let parts = text
            .trim()
            .split("\\\\")
            .map(|part| part.replace("\\,", ",").replace("\\=", "="));
        Vec::from_iter(parts).join("\\")
    };
    let mut pairs = BTreeMap::new();
    for pair in texts.iter().flat_map(|text| split_unescaped(text, ',')) {
        let invalid = |why: String| Failure::usage(format!("invalid {flag} '{pair}': {why}"));
        let Ok([from, to]) = <[&str; 2]>::try_from(split_unescaped(pair, '=')) else {
            return Err(invalid(format!(
                "expected {expected}; write \\, or \\= or \\\\ for these characters in a name"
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
    let mut is_escaped = false;
    let splits = |c: char| {
        let splits = !is_escaped && c == delimiter;
        is_escaped = !is_escaped && c == '\\';
        splits
    };
    text.split(splits).collect()
}

/// Whether nothing is stated.
pub(super) fn is_default(args: &Reading) -> anyhow::Result<bool> {
    Ok(args.weight.is_none() && fields(&options(args)?)? == fields(&ReadOptions::default())?)
}

/// The options by name, as the node's API takes them.
pub(super) fn fields(options: &ReadOptions) -> anyhow::Result<Map<String, Value>> {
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
pub(super) fn corruption(text: &str) -> Result<CorruptionRule, Failure> {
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
    fn a_label_map_can_be_a_file_with_several_classes_for_a_label() {
        let folder = tempfile::tempdir().unwrap();
        let parse = |text: &str| {
            let path = folder.path().join("map");
            std::fs::write(&path, text).unwrap();
            let label_map = vec![path.display().to_string(), "0=legit".to_owned()];
            let column = Vec::new();
            MappingArgs { label_map, column }
                .parse()
                .map(|mapping| serde_json::json!(mapping.labels))
        };
        let expected = serde_json::json!({ "0": "legit", "open": "", "pc": "laptop, portable|notebook" });
        for text in [
            "label,class\npc,\"laptop, portable\"\npc,notebook\nopen,\n",
            "pc\tlaptop, portable\tnotebook\nopen\t\n",
            ",label,class\n0,pc,\"laptop, portable\"\n1,pc,notebook\n2,open,\n",
            "\u{feff}Label;Class\r\npc;laptop, portable\r\npc;notebook\r\nopen;\r\n;\r\n",
            r#"{"pc": ["laptop, portable", "notebook"], "open": null}"#,
        ] {
            assert_eq!(parse(text).unwrap(), expected, "{text}");
        }
        for text in ["", "pc=laptop\n", r#"{"pc": {}}"#] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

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
    fn printed_options_come_back_through_a_shell_and_the_parser() {
        use clap::Parser as _;
        use fieldmark_results::advised;

        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            reading: Reading,
        }
        let alphabet = Vec::from_iter("ab1-\\\\,='\" $`;&*?~#!(){}[]<>é語".chars());
        let mut state = 125_u64;
        let mut next = |bound: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            usize::try_from(state >> 33).unwrap() % bound
        };
        let mut name = || {
            let name = String::from_iter((0..=next(6)).map(|_| alphabet[next(alphabet.len())]));
            // Readers trim names.
            Some(name.trim())
                .filter(|name| !name.is_empty())
                .unwrap_or("\\")
                .to_owned()
        };
        let cases = Vec::from_iter((0..300).map(|_| {
            (
                name(),
                BTreeMap::from([(name(), name()), (name(), String::new())]),
            )
        }));
        let line = |(person, map): &(String, _)| {
            format!(
                "printf '%s\\0' fieldmark {} {}; echo\n",
                advised("--person", person),
                fieldmark_node_data::map_option(map)
            )
        };
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(
            folder.path().join("advice.sh"),
            String::from_iter(cases.iter().map(line)),
        )
        .unwrap();
        let output = std::process::Command::new("sh")
            .arg("advice.sh")
            .current_dir(folder.path())
            .output()
            .unwrap();
        let lines = String::from_utf8(output.stdout).unwrap();
        assert_eq!(lines.lines().count(), cases.len());
        for (words, (person, map)) in lines.lines().zip(cases) {
            let read = options(
                &Line::try_parse_from(words.split_terminator('\0'))
                    .unwrap()
                    .reading,
            )
            .unwrap();
            assert_eq!(
                (read.person, read.mapping.labels),
                (Some(person), map),
                "{words:?}"
            );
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
