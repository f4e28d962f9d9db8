//! How rehearsed sites differ: the flaws of their records, the spread of their true scores, and their classes.

use rand_chacha::ChaCha8Rng;
use rand_core::Rng;

use super::{RATE_MARGIN, Rehearsed, Site};
use crate::normal::quantile;
use crate::schema::{EntryKind, Family};

/// With other units, the first and the last model keep these fractions of their advantage over guessing.
const KEPT_IN_OTHER_UNITS: [f64; 2] = [0.2, 0.8];
/// The last model's rate on chosen rows. Every other model has its complement.
const CHOSEN_RATE: f64 = 0.99;

/// What is wrong with a site's records. Its report is measured correctly, so no proof can reject it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// Each label is that of the next class, and each target is mirrored in its range.
    InvertedLabels,
    /// A feature has another scale. Better models rely on it more, so they lose more.
    OtherUnits,
    /// The rows are chosen so that only the last model is correct on them. Half are positive, or as many as a report may have.
    ChosenRows,
}

/// The records in a report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Contents {
    /// Their number.
    pub(super) records: f64,
    /// The positive class of a ranking metric, and its fraction of them.
    pub(super) positives: Option<(u16, f64)>,
}

impl Site {
    /// Whether its report describes its true results.
    #[must_use]
    pub fn is_honest(&self) -> bool {
        !self.dishonest && self.flaw.is_none()
    }

    pub(super) fn is_inverted(&self) -> bool {
        !self.dishonest && self.flaw == Some(Flaw::InvertedLabels)
    }
}

impl Rehearsed {
    /// The same challenge after drawing each site's true rates. A rate and the difference of two both get the assumed spread.
    #[must_use]
    pub fn with_spread(&self, rng: &mut ChaCha8Rng) -> Self {
        let (mut drawn, spread) = (self.clone(), self.assumed.site_spread);
        let mut deviation = || spread * core::f64::consts::FRAC_1_SQRT_2 * normal(rng);
        for site in drawn.sites.iter_mut().filter(|_| spread > 0.0) {
            let shared = deviation();
            let row = |model| {
                let shift = shared + deviation();
                let rate =
                    |slice| (self.rate(site, model, slice) + shift).clamp(RATE_MARGIN, 1.0 - RATE_MARGIN);
                (0..self.schema.slices()).map(rate).collect()
            };
            site.accuracy = Some((0..self.schema.models()).map(row).collect());
        }
        drawn
    }

    /// A model's rate in a site's report.
    pub(super) fn reported_rate(&self, site: &Site, model: usize, slice: usize) -> f64 {
        let (rate, last) = (self.rate(site, model, slice), self.schema.models() - 1);
        match site.flaw.filter(|_| site.has_view(slice)) {
            _ if site.dishonest => f64::from(u8::from(model == last)),
            None => rate,
            Some(Flaw::InvertedLabels) => 1.0 - rate,
            Some(Flaw::OtherUnits) => {
                let [least, most] = KEPT_IN_OTHER_UNITS;
                let kept = least + (most - least) * model as f64 / last.max(1) as f64;
                let guess = if rate > 0.5 { 0.5 } else { 0.0 };
                guess + kept * (rate - guess)
            }
            Some(Flaw::ChosenRows) if model == last => CHOSEN_RATE,
            Some(Flaw::ChosenRows) => 1.0 - CHOSEN_RATE,
        }
    }

    /// The contents of a report in a task without a ranking metric.
    pub(super) fn contents(&self, site: &Site) -> Contents {
        Contents {
            records: self.counted(site).into(),
            positives: None,
        }
    }

    /// The position of each class's count, and the class's fraction of a report. Empty unless the task counts the classes.
    pub(super) fn class_fractions(&self, site: &Site, contents: Contents) -> Vec<(usize, f64)> {
        let classes = self.schema.block(Family::Classes).map_or(0, |block| block.cells);
        let stated = |class: usize| self.class_shares.get(class).copied();
        let shift = classes.saturating_sub(usize::from(site.is_inverted()));
        let usual =
            |class: u16| stated((usize::from(class) + shift) % classes).unwrap_or(1.0 / classes as f64);
        let fraction = |class: u16| match contents.positives {
            Some((positive, share)) if positive == class => share,
            Some((positive, share)) => (1.0 - share) * (usual(class) / (1.0 - usual(positive))).min(1.0),
            None => usual(class),
        };
        let entry = |class: u16| Some((self.schema.position(EntryKind::Class { class })?, fraction(class)));
        (0..).map_while(entry).collect()
    }
}

/// A draw from the standard normal distribution.
pub(crate) fn normal(rng: &mut ChaCha8Rng) -> f64 {
    quantile((f64::from(rng.next_u32()) + 0.5) / 4_294_967_296.0)
}
