//! The sites that an operator expects, as a table or a list of sizes.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::challenges::{ChallengeSpec, SiteFlaw, SiteSpec};
use fieldmark_node_data::{Form, ReadOptions, TableFile, alike};

use crate::failure::Failure;

/// Most sites of a rehearsal.
const SITES_MAX: usize = 10_000;
/// What spreadsheets call the row below all others.
const SUMS: [&str; 8] = [
    "total", "sum", "all", "gesamt", "summe", "totale", "suma", "somme",
];
/// The columns beside those named after slices.
const COLUMNS: [&str; 7] = ["site", "records", "dropout", "bias", "hours", "dishonest", "flaw"];
/// The values of the column `flaw`.
const FLAWS: [(&str, SiteFlaw); 3] = [
    ("inverted-labels", SiteFlaw::InvertedLabels),
    ("other-units", SiteFlaw::OtherUnits),
    ("chosen-rows", SiteFlaw::ChosenRows),
];

/// Reads `--sites`.
pub(crate) fn read(sites: &str, spec: &ChallengeSpec) -> anyhow::Result<Vec<SiteSpec>> {
    let path = Path::new(sites);
    let found = match sizes(sites) {
        Some(found) if !path.exists() => found,
        _ => table(path, spec)?,
    };
    let twice = found
        .iter()
        .enumerate()
        .find(|(at, site)| found.iter().take(*at).any(|other| other.site == site.site));
    if let Some((_, site)) = twice {
        let message = format!(
            "duplicate site '{}' in {sites}; remove one or give them different names",
            site.site
        );
        return Err(Failure::new("invalid", message).into());
    }
    if found.len() > SITES_MAX {
        let message = format!("--sites lists {} sites; the maximum is {SITES_MAX}", found.len());
        return Err(Failure::usage(message).into());
    }
    let lacking = found.iter().find_map(|site| {
        let lacks = |slice: &&String| site.severity.get(*slice) == Some(&None);
        let slice = spec.slice.iter().map(|slice| &slice.name).find(lacks)?;
        Some((&site.site, slice))
    });
    match lacking {
        Some((site, slice)) if !spec.missing_views => {
            let message = format!(
                "{site} has no '{slice}', but a report needs every slice; give it a severity, or set missing_views = \
                 true in the challenge file"
            );
            Err(Failure::new("invalid", message).into())
        }
        _ => Ok(found),
    }
}

/// Sites of these numbers of records: `80,200,2000`.
fn sizes(text: &str) -> Option<Vec<SiteSpec>> {
    let parts = text.split(',').map(str::trim);
    let site = |(at, records): (usize, &str)| {
        Some(SiteSpec {
            site: format!("site-{}", at + 1),
            records: records.parse().ok().filter(|records| *records > 0)?,
            ..SiteSpec::default()
        })
    };
    parts.enumerate().map(site).collect()
}

fn table(path: &Path, spec: &ChallengeSpec) -> anyhow::Result<Vec<SiteSpec>> {
    if !path.exists() {
        let path = path.display();
        let message =
            format!("file not found: {path}: --sites takes a CSV file or sizes such as 80,200,2000");
        return Err(Failure::not_found(message).into());
    }
    let form = TableFile::new(path, &ReadOptions::default())
        .form("records")
        .map_err(|error| Failure::new("invalid", error.to_string()))?;
    let slices = spec.slice.iter().map(|slice| slice.name.as_str());
    let columns: Vec<&str> = COLUMNS.into_iter().chain(slices).collect();
    let known = |name: &String| columns.iter().any(|column| alike(column, name));
    if let Some(name) = form.names.iter().find(|name| !name.is_empty() && !known(name)) {
        let message = format!(
            "{}: unknown column '{name}'; valid columns: {}",
            path.display(),
            columns.join(", ")
        );
        return Err(Failure::new("invalid", message).into());
    }
    let twice = |(at, name): &(usize, &String)| {
        !name.is_empty() && form.names.iter().take(*at).any(|other| alike(other, name))
    };
    if let Some((_, name)) = form.names.iter().enumerate().find(twice) {
        let message = format!("{}: duplicate column '{name}'; remove one", path.display());
        return Err(Failure::new("invalid", message).into());
    }
    let rows = form.rows.iter().enumerate();
    rows.map(|(at, (location, row))| {
        let row = Row { form: &form, row };
        row.site(at, spec)
            .with_context(|| format!("{}: {location}", path.display()))
    })
    .collect()
}

/// A row of the table.
struct Row<'f> {
    form: &'f Form,
    row: &'f [String],
}

impl Row<'_> {
    /// What is written in a column; nothing where there is no such column.
    fn cell(&self, name: &str) -> Option<&str> {
        let at = self.form.names.iter().position(|column| alike(column, name))?;
        self.row.get(at).map(String::as_str)
    }

    /// A number within its limits; nothing where nothing is written.
    fn number(&self, name: &str, least: f64, most: f64) -> anyhow::Result<Option<f64>> {
        let Some(text) = self.cell(name).filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let number = self
            .form
            .number(text)
            .filter(|number| (least..=most).contains(number));
        let number = number
            .with_context(|| format!("{name} is '{text}', expected a number from {least} to {most}"))?;
        Ok(Some(number))
    }

    fn site(&self, at: usize, spec: &ChallengeSpec) -> anyhow::Result<SiteSpec> {
        let records = self
            .number("records", 1.0, 1e9)?
            .context("the number of records is missing")?;
        anyhow::ensure!(
            records.fract() == 0.0,
            "records is {records}, expected a whole number"
        );
        let name = self.cell("site").unwrap_or_default();
        let is_sum = SUMS
            .iter()
            .any(|sum| name.to_lowercase().trim_end_matches(':') == *sum);
        anyhow::ensure!(
            !is_sum,
            "'{name}' looks like a totals row; remove the row or rename the site"
        );
        let mut found = SiteSpec {
            site: self
                .cell("site")
                .filter(|name| !name.is_empty())
                .map_or_else(|| format!("site-{}", at + 1), str::to_owned),
            records: format!("{records:.0}").parse().unwrap_or(u32::MAX),
            bias: self.number("bias", -1.0, 1.0)?.unwrap_or(0.0),
            dropout: self.number("dropout", 0.0, 1.0)?.unwrap_or(0.0),
            hours: self.number("hours", 0.0, 8_760.0)?,
            dishonest: self.is_yes("dishonest")?,
            flaw: self.flaw(spec)?,
            ..SiteSpec::default()
        };
        anyhow::ensure!(
            !found.dishonest || found.flaw.is_none(),
            "a dishonest site makes up its report, so it cannot also have a flaw; clear one of the two cells"
        );
        for slice in &spec.slice {
            if self.cell(&slice.name).is_some() {
                let severity = self
                    .number(&slice.name, 0.0, 100.0)?
                    .filter(|severity| *severity > 0.0);
                found.severity.insert(slice.name.clone(), severity);
            }
        }
        Ok(found)
    }

    fn flaw(&self, spec: &ChallengeSpec) -> anyhow::Result<Option<SiteFlaw>> {
        // A slice of this name keeps its column.
        let is_slice = spec.slice.iter().any(|slice| alike(&slice.name, "flaw"));
        let Some(text) = self.cell("flaw").filter(|text| !text.is_empty() && !is_slice) else {
            return Ok(None);
        };
        let known = FLAWS.into_iter().find(|(name, _)| alike(name, text));
        let names = FLAWS.map(|(name, _)| name).join(", ");
        let (_, flaw) =
            known.with_context(|| format!("flaw is '{text}', expected one of {names}, or an empty cell"))?;
        Ok(Some(flaw))
    }

    fn is_yes(&self, name: &str) -> anyhow::Result<bool> {
        match self.cell(name).unwrap_or_default().to_lowercase().as_str() {
            "" | "no" | "false" | "0" | "n" => Ok(false),
            "yes" | "true" | "1" | "y" | "x" => Ok(true),
            other => anyhow::bail!("{name} is '{other}', expected yes or no"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPEC: &str = r#"
name = "wards"
clean_slice = "clean"
models = ["a", "b"]
committee = ["x", "y"]
epsilon = 1.0
delta = 1e-6
records_max = 200
window_seconds = 60
min_batch = 2
[[slice]]
name = "clean"
[[slice]]
name = "low-light"
"#;

    fn sites(text: &str) -> Result<Vec<SiteSpec>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sites.csv");
        std::fs::write(&path, text).unwrap();
        let spec = toml::from_str(SPEC).unwrap();
        read(path.to_str().unwrap(), &spec).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn a_table_names_records_conditions_and_habits() {
        let found =
            sites("Site;Records;Low light;Dropout;Hours;Dishonest\nNord;1.200;1,5;5%;6;\n;80;;;;yes\n");
        let error = found.unwrap_err();
        assert!(
            error.contains("site-2 has no 'low-light'") && error.contains("missing_views"),
            "{error}"
        );
        let found =
            sites("Site;Records;Low light;Dropout;Hours;Dishonest\nNord;1.200;1,5;5%;6;\n;80;1;;;yes\n")
                .unwrap();
        assert_eq!(
            (found[0].site.as_str(), found[0].records, found[0].dropout),
            ("Nord", 1_200, 0.05)
        );
        assert_eq!(
            (found[0].severity["low-light"], found[0].hours),
            (Some(1.5), Some(6.0))
        );
        assert!(found[1].dishonest && found[1].site == "site-2");
    }

    #[test]
    fn a_site_can_have_one_flaw() {
        let found = sites("records,flaw\n5000,\n5000,Inverted labels\n400,chosen-rows\n").unwrap();
        let flaws = Vec::from_iter(found.iter().map(|site| site.flaw));
        assert_eq!(
            flaws,
            [None, Some(SiteFlaw::InvertedLabels), Some(SiteFlaw::ChosenRows)]
        );
        let unknown = sites("records,flaw\n400,typos\n").unwrap_err();
        assert!(
            unknown.contains("flaw is 'typos', expected one of inverted-labels"),
            "{unknown}"
        );
        let both = sites("records,flaw,dishonest\n400,other-units,yes\n").unwrap_err();
        assert!(both.contains("cannot also have a flaw"), "{both}");
    }

    #[test]
    fn mistakes_are_told_with_their_place() {
        let told = |text: &str| sites(text).unwrap_err();
        assert!(told("site,records,size\na,3,1\n").contains("unknown column 'size'"));
        assert!(told("site,records\na,3\nb,many\n").contains("line 3: records is 'many'"));
        assert!(told("site,records\na,3.5\n").contains("whole number"));
        let spec = toml::from_str(SPEC).unwrap();
        assert!(
            read("nowhere.csv", &spec)
                .unwrap_err()
                .to_string()
                .contains("file not found: nowhere.csv")
        );
        assert_eq!(read("80, 200,2000", &spec).unwrap().len(), 3);
    }
}
