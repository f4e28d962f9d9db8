//! One simulated table campaign: the plan from a public sample, the rounds with their real reports, and the baselines.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use csv::StringRecord;
use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_fl::head::Label;
use fieldmark_fl::table::{Model, Rows, fit, rehearse};
use fieldmark_node::private_eval::{TableTimes, time_table_round};
use fieldmark_node::training::plan::Request;
use fieldmark_node::training::plan::table::{Proposal, Verdict, plan, sample, score};
use fieldmark_node::training::table::{Record, read};
use fieldmark_node_core::specs::spec_file::Spec as _;
use fieldmark_node_data::{ReadOptions, TargetKind, is_gap};
use serde_json::json;
use tempfile::NamedTempFile;

/// The sites over which training alone is averaged.
const ALONE: usize = 5;

/// A name, a value and its unit.
type Figure = (String, f64, &'static str);
/// A labelled row, and the site that trains on it; `None` for a test row.
type Assigned<'a> = (Record<'a>, Option<usize>);

/// The labelled rows of a CSV file.
pub(crate) struct Table {
    header: StringRecord,
    rows: Vec<StringRecord>,
}

impl Table {
    pub(crate) fn read(path: &Path, label: &str) -> Result<Self> {
        let file = File::open(path).with_context(|| {
            format!(
                "{}: cannot read the table; see docs/reference/benchmarks.md",
                path.display()
            )
        })?;
        let bytes: Box<dyn Read> = match path.extension().is_some_and(|extension| extension == "gz") {
            true => Box::new(flate2::read::GzDecoder::new(file)),
            false => Box::new(file),
        };
        let mut reader = csv::Reader::from_reader(bytes);
        let mut table = Self {
            header: reader.headers()?.clone(),
            rows: reader.records().collect::<Result<_, _>>()?,
        };
        let label = table.column(label)?;
        table
            .rows
            .retain(|row| row.get(label).is_some_and(|label| !is_gap(label.trim())));
        Ok(table)
    }

    fn column(&self, name: &str) -> Result<usize> {
        self.header
            .iter()
            .position(|column| column == name)
            .with_context(|| format!("the table has no column '{name}'"))
    }

    /// A file of these rows, with new ids.
    fn write<'r>(&self, rows: impl Iterator<Item = &'r StringRecord>) -> Result<NamedTempFile> {
        let file = NamedTempFile::with_suffix(".csv")?;
        let mut writer = csv::Writer::from_path(file.path())?;
        let id = self.column("id").ok();
        writer.write_record(&self.header)?;
        for (number, row) in rows.enumerate() {
            let number = number.to_string();
            writer.write_record(
                row.iter()
                    .enumerate()
                    .map(|(at, cell)| if Some(at) == id { &number } else { cell }),
            )?;
        }
        writer.flush()?;
        Ok(file)
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Sites<'a> {
    /// So many companies with so many random rows each.
    Even(usize, usize),
    /// One company for each value of this column, which is not a feature.
    Column(&'a str),
}

pub(crate) struct Case<'a> {
    pub(crate) sites: Sites<'a>,
    /// The rows of the public sample.
    pub(crate) public: usize,
    pub(crate) label: &'a str,
    pub(crate) is_regression: bool,
    pub(crate) has_baselines: bool,
}

impl Case<'_> {
    pub(crate) fn run(&self, table: &Table, seed: u8) -> Result<Vec<Figure>> {
        let mut shuffled = Vec::from_iter(table.rows.iter().zip(0_u64..));
        shuffled.sort_by_cached_key(|(_, at)| *blake3::keyed_hash(&[seed; 32], &at.to_le_bytes()).as_bytes());
        let shuffled = Vec::from_iter(shuffled.into_iter().map(|(row, _)| row));
        let (public, others) = shuffled
            .split_at_checked(self.public)
            .context("the table has fewer rows than --public")?;
        let sites = self.assign(table, others)?;
        let companies = sites.iter().max().map_or(0, |last| last + 1);
        let largest = (0..companies)
            .map(|site| sites.iter().filter(|own| **own == site).count())
            .max();
        let (public, others) = (
            table.write(public.iter().copied())?,
            table.write(others.iter().copied())?,
        );
        let started = Instant::now();
        let proposal = self.plan(public.path(), companies, largest.unwrap_or(0))?;
        let mut figures = vec![("plan/time".to_owned(), started.elapsed().as_secs_f64(), "s")];

        let file = sample::open(others.path(), &self.reading(), &proposal.spec)?;
        let rows = read(file, &proposal.chosen.setup.layout, &[seed; 32])?;
        ensure!(
            rows.len() + self.public == table.rows.len(),
            "some rows are not records"
        );
        let rows = Vec::from_iter(
            rows.iter()
                .enumerate()
                .map(|(at, row)| (row, sites.get(at).copied().filter(|_| !row.held_out))),
        );
        figures.extend(outcome(&proposal, &rows, seed)?);
        if self.has_baselines {
            figures.extend(baselines(others.path(), &proposal, &rows)?);
        }
        Ok(figures)
    }

    /// Times a company's work on so many rows, which repeat those of the table.
    pub(crate) fn time(&self, table: &Table, rows: usize) -> Result<TableTimes> {
        let proposal = self.plan(table.write(table.rows.iter().take(self.public))?.path(), 5, rows)?;
        let large = table.write(table.rows.iter().cycle().take(rows))?;
        Ok(time_table_round(
            sample::open(large.path(), &self.reading(), &proposal.spec)?,
            &proposal.chosen.setup,
        )?)
    }

    /// The site of each of the first rows. The others belong to none.
    fn assign(&self, table: &Table, rows: &[&StringRecord]) -> Result<Vec<usize>> {
        match self.sites {
            Sites::Even(companies, records) => {
                ensure!(
                    companies * records <= rows.len(),
                    "only {} rows are left for the sites",
                    rows.len()
                );
                Ok((0..companies * records).map(|at| at / records).collect())
            }
            Sites::Column(name) => {
                let column = table.column(name)?;
                let names = BTreeSet::from_iter(rows.iter().map(|row| row.get(column)));
                Ok(rows
                    .iter()
                    .map(|row| names.range(..row.get(column)).count())
                    .collect())
            }
        }
    }

    fn reading(&self) -> ReadOptions {
        ReadOptions {
            label: Some(self.label.to_owned()),
            target: if self.is_regression {
                TargetKind::Value
            } else {
                TargetKind::Class
            },
            attributes: match self.sites {
                Sites::Even(..) => Vec::new(),
                Sites::Column(name) => vec![name.to_owned()],
            },
            ..ReadOptions::default()
        }
    }

    fn plan(&self, public: &Path, companies: usize, records: usize) -> Result<Proposal> {
        let request = Request {
            draft: CampaignSpec {
                kind: Some("additive".to_owned()),
                slices: Vec::new(),
                companies: companies.try_into()?,
                records: records.try_into()?,
                delta: 1e-6,
                ..CampaignSpec::example()
            },
            model: String::new(),
            dataset: Some(public.to_owned()),
            reading: self.reading(),
            classes: Vec::new(),
            epsilons: vec![4.0],
            aggregators: 3,
            dimension: None,
            metric: None,
            positive: None,
            threshold: None,
        };
        plan(&request, None)
    }
}

/// The scores of the campaign and of Fieldmark's model at one site, and their forecasts.
fn outcome(proposal: &Proposal, rows: &[Assigned<'_>], seed: u8) -> Result<Vec<Figure>> {
    let (setup, scoring) = (
        &proposal.chosen.setup,
        proposal.scoring.context("the plan has no metric")?,
    );
    let (layout, metric) = (&setup.layout, scoring.metric.name);
    let (mut sites, mut test) = (
        vec![Rows::new(layout); proposal.spec.companies as usize],
        Vec::new(),
    );
    for (row, site) in rows {
        match site.and_then(|site| sites.get_mut(site)) {
            Some(site) => site.push(row.cells, row.label, false),
            None => test.extend(row.label.map(|label| (row.cells, label))),
        }
    }
    let predict = |model: Model| {
        Vec::from_iter(
            test.iter()
                .map(|(cells, label)| (model.predict(layout, cells), *label)),
        )
    };
    let predictions = predict(rehearse(setup, &sites, seed.into()));
    let alone = sites
        .iter()
        .take(ALONE)
        .map(|site| score(&scoring, &predict(fit(layout, site, None))));
    let (joint, alone) = (
        score(&scoring, &predictions),
        alone.sum::<f64>() / sites.len().min(ALONE) as f64,
    );
    let mut figures = Vec::new();
    let mut add = |name: &str, value: f64, unit| figures.push((name.to_owned(), value, unit));
    add("joint", joint, metric);
    add("alone/additive", alone, metric);
    add("plan/rounds", setup.rounds.into(), "rounds");
    add("test-rows", test.len() as f64, "rows");
    if let Some(positive) = scoring.setting.positive.map(usize::from) {
        let risks = predictions
            .iter()
            .filter_map(|(risks, _)| risks.get(positive).copied().map(f64::from));
        let positives = test.iter().filter(|(_, label)| *label == Label::Class(positive));
        add(
            "mean-risk",
            risks.sum::<f64>() / positives.count() as f64,
            "of true rate",
        );
    }
    compare(proposal, [joint, alone], metric, add);
    Ok(figures)
}

/// Adds the forecast, whether it holds these scores, and its verdict.
fn compare(
    proposal: &Proposal,
    [joint, alone]: [f64; 2],
    metric: &'static str,
    mut add: impl FnMut(&str, f64, &'static str),
) {
    if let Some((forecast, verdict)) = proposal.chosen.forecast {
        for (name, range, measured) in [("joint", forecast.joint, joint), ("alone", forecast.alone, alone)] {
            for (end, value) in [
                ("low", range.low),
                ("even", range.even),
                ("skewed", range.skewed),
                ("high", range.high),
            ] {
                add(&format!("forecast/{name}/{end}"), value, metric);
            }
            add(
                &format!("forecast/{name}/within"),
                (range.low..=range.high).contains(&measured).into(),
                "of seeds",
            );
        }
        for one in [
            Verdict::Worthwhile,
            Verdict::OnlySkewed,
            Verdict::Uncertain,
            Verdict::LittleGain,
        ] {
            add(
                &format!("verdict/{}", json!(one).as_str().unwrap_or_default()),
                (one == verdict).into(),
                "of seeds",
            );
        }
    }
}

/// The scores of scikit-learn on the same columns, training rows and test rows.
fn baselines(table: &Path, proposal: &Proposal, rows: &[Assigned<'_>]) -> Result<Vec<Figure>> {
    let labels = Vec::from_iter(rows.iter().map(|(row, _)| match row.label? {
        Label::Class(class) => Some(class as f64),
        Label::Value(value) => Some(value),
    }));
    let (spec, sites) = (&proposal.spec, Vec::from_iter(rows.iter().map(|(_, site)| site)));
    let task = json!({ "table": table, "columns": spec.column, "classes": spec.class.len(), "labels": labels, "sites": sites, "alone": ALONE });
    let file = NamedTempFile::new()?;
    fs::write(&file, task.to_string())?;
    let mut python = Command::new("python3");
    python
        .args(["-c", include_str!("baselines.py")])
        .arg(file.path())
        .env("OMP_NUM_THREADS", "1");
    python.envs(std::env::var_os("FIELDMARK_MODULE").map(|packages| ("PYTHONPATH", packages)));
    let output = python
        .stderr(Stdio::inherit())
        .output()
        .context("cannot run python3")?;
    ensure!(output.status.success(), "the scikit-learn baselines failed");
    let scores: BTreeMap<String, f64> = serde_json::from_slice(&output.stdout)?;
    let metric = proposal.scoring.map_or("", |scoring| scoring.metric.name);
    Ok(scores
        .into_iter()
        .map(|(name, score)| (name, score, metric))
        .collect())
}
