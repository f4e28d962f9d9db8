//! The keys of a challenge that limit what one company can decide: `per_site` and `positives_max`.

use fieldmark_fl::schema::ENTRIES_MAX;
use fieldmark_protocol::task::SITES_MAX;

use super::{Draft, Mistake};

impl Draft<'_> {
    /// The most reports that a window can have, if the file states that.
    pub(super) fn reports_max(&self) -> Option<u32> {
        let is_closed = |list: &&Vec<String>| !list.iter().any(|name| name.starts_with('@'));
        let listed = self.eligible.as_ref().filter(is_closed);
        let listed = listed.map(|list| u32::try_from(list.len()).unwrap_or(u32::MAX));
        let expected = Some(self.reports_expected).filter(|reports| *reports != 0);
        listed.into_iter().chain(expected).min()
    }

    /// The most vectors that a share holds: one for each site, or for each replicate group.
    pub(super) fn groups_max(&self) -> u32 {
        self.reports_max()
            .filter(|_| self.per_site)
            .unwrap_or(self.replicate_groups)
    }

    pub(super) fn site_mistakes(&self) -> Vec<Mistake> {
        let per_site = self.per_site.then(|| self.per_site_problem()).flatten();
        let positives = match self.positives_max {
            Some(_) if self.feedback.is_some() => {
                Some("a feedback series cannot limit the positives".to_owned())
            }
            Some(most) if !(1..=self.records_max).contains(&most) => Some(format!(
                "expected 1 to {} (`records_max`), found {most}",
                self.records_max
            )),
            _ => None,
        };
        let problems = [("per_site", per_site), ("positives_max", positives)];
        let mistake = |(key, problem): (&'static str, Option<String>)| Some(Mistake::new(key, problem?));
        problems.into_iter().filter_map(mistake).collect()
    }

    fn per_site_problem(&self) -> Option<String> {
        let entries = self.schema().map_or(0, |schema| schema.len());
        Some(match self.reports_max() {
            _ if self.feedback.is_some() => "a feedback series has no results for each site".to_owned(),
            _ if self.replicate_groups > 1 => {
                "each site is a replicate group of its own; remove `replicate_groups`".to_owned()
            }
            None => "the number of sites must be limited: list them in `eligible`, or set `reports_expected`"
                .to_owned(),
            Some(sites) if sites > SITES_MAX => {
                format!("expected at most {SITES_MAX} sites, found {sites}; lower `reports_expected`")
            }
            Some(sites) if entries.saturating_mul(sites as usize) > ENTRIES_MAX => format!(
                "{sites} sites of {entries} values each exceed the limit of {ENTRIES_MAX} values; use fewer models, slices, bins or \
                 statistics"
            ),
            Some(_) => return None,
        })
    }
}
