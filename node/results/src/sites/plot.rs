//! The rows and the range of a forest plot, the same in the terminal and on pages. Neither drawing is here.

use super::{AcrossSites, SiteAnalysis, SiteEstimate, SiteRow};

/// Most scores that are plotted before the rest is folded away.
const SCORES_SHOWN_MAX: usize = 3;

impl AcrossSites {
    /// An estimate with its interval; a difference has signs.
    #[must_use]
    pub fn estimate_text(&self, estimate: &SiteEstimate) -> String {
        let interval = self.interval_text([estimate.lo, estimate.hi]);
        format!("{} {interval}", self.number_text(estimate.value))
    }

    /// `[0.801, 0.857]`
    #[must_use]
    pub fn interval_text(&self, ends: [f64; 2]) -> String {
        let [lo, hi] = ends.map(|end| self.number_text(end));
        format!("[{lo}, {hi}]")
    }

    /// `0.829`, or `+0.829` in a difference.
    #[must_use]
    pub fn number_text(&self, value: f64) -> String {
        match self.minus {
            Some(_) => format!("{value:+.3}"),
            None => format!("{value:.3}"),
        }
    }

    /// What the axis must hold: every site's interval, and zero in a difference. With few sites, the intervals of the mean and of
    /// a new site can be many times as wide. They extend the axis by at most half on each side, and are cut off beyond that.
    #[must_use]
    pub fn range(&self) -> [f64; 2] {
        let sites = self.sites.iter().flatten();
        let ends = sites.flat_map(|site| [site.estimate.lo, site.estimate.hi]);
        let mut ends = ends.chain(self.minus.as_ref().map(|_| 0.0));
        let Some(first) = ends.next() else {
            return [0.0, 1.0];
        };
        let widen = |[lo, hi]: [f64; 2], end: f64| [lo.min(end), hi.max(end)];
        let [lo, hi] = ends.fold([first; 2], widen);
        // A constant model has the same score everywhere, and no interval.
        let [lo, hi] = if hi - lo < 1e-4 {
            [lo - 0.05, hi + 0.05]
        } else {
            [lo, hi]
        };
        let room = (hi - lo) / 2.0;
        let mean = self.mean.map(|mean| [mean.lo, mean.hi]);
        let summaries = mean.into_iter().chain(self.prediction).flatten();
        summaries
            .map(|end| end.max(lo - room).min(hi + room))
            .fold([lo, hi], widen)
    }
}

impl SiteRow {
    /// Which model ranks first without this site, and how clearly.
    #[must_use]
    pub fn result_without(&self) -> String {
        match &self.first_without {
            Some(first) if self.significant_without => format!("{first}, significantly"),
            Some(first) => format!("{first}, not significantly"),
            None => "–".to_owned(),
        }
    }
}

impl SiteAnalysis {
    /// The plot that comes first, and that the leave-one-out means refer to: the best two models' difference, or the only score.
    #[must_use]
    pub fn leading(&self) -> Option<&AcrossSites> {
        self.differences.first().or(self.scores.first())
    }

    /// The plots to show at once, and the others.
    #[must_use]
    pub fn plots(&self) -> [Vec<&AcrossSites>; 2] {
        let shown = if self.scores.len() > SCORES_SHOWN_MAX {
            2
        } else {
            SCORES_SHOWN_MAX
        };
        let (differences, scores) = (self.differences.iter(), self.scores.iter());
        [
            Vec::from_iter(differences.clone().take(1).chain(scores.clone().take(shown))),
            Vec::from_iter(scores.skip(shown).chain(differences.skip(1))),
        ]
    }

    /// Whether any site can be left out.
    #[must_use]
    pub fn has_leave_one_out(&self) -> bool {
        self.sites.iter().any(|site| site.mean_without.is_some())
    }

    /// Renames the models. `names` has each one's old and new name, best model first, which tells equal old names apart.
    pub fn rename(&mut self, names: &[(String, String)]) {
        let rename = |name: &mut String, place: usize| {
            let mut candidates = names.get(place).into_iter().chain(names);
            if let Some((_, new)) = candidates.find(|(old, _)| *old == *name) {
                name.clone_from(new);
            }
        };
        for (place, score) in self.scores.iter_mut().enumerate() {
            rename(&mut score.model, place);
        }
        for (place, difference) in (1..).zip(&mut self.differences) {
            rename(&mut difference.model, 0);
            difference.minus.iter_mut().for_each(|name| rename(name, place));
        }
        let firsts = self.sites.iter_mut().flat_map(|site| &mut site.first_without);
        firsts.chain(&mut self.winner).for_each(|name| rename(name, 0));
    }
}
