//! A leaderboard's conclusion in words, the same in the terminal, on pages and in `verify`.

use super::{Board, ClassShare, Fixed, ModelRow};

impl Board {
    /// The model with the best field score.
    #[must_use]
    pub fn first(&self) -> Option<&ModelRow> {
        self.models.first().filter(|row| row.field.score.is_some())
    }

    /// The first model, if the headline calls it significantly better than every other without any reservation.
    #[must_use]
    pub fn unqualified_winner(&self) -> Option<&ModelRow> {
        let is_sure = self.lead().is_some() && !self.is_misleading() && !self.rests_on_one_company();
        self.first()
            .filter(|first| first.rank[1] == 1 && is_sure && self.doubts().is_empty())
    }

    /// Signs that a company made a mistake or has no result, as sentences. They belong to the headline, and wherever else a score is
    /// quoted.
    #[must_use]
    pub fn doubts(&self) -> Vec<String> {
        let of_sites = self
            .sites
            .iter()
            .flat_map(|sites| [sites.contradiction(), sites.incompleteness()]);
        ClassShare::warning(&self.class_shares)
            .into_iter()
            .chain(self.label_bias().map(str::to_owned))
            .chain(of_sites.flatten())
            .collect()
    }

    /// How the labelled requests of a feedback window differ from the others, if they do.
    #[must_use]
    pub fn label_bias(&self) -> Option<&str> {
        self.in_use.as_ref()?.label_bias.as_deref()
    }

    /// The doubts, and whether a winner rests on one company: for places that quote a rank without the headline.
    #[must_use]
    pub fn reservations(&self) -> Vec<String> {
        let of_winner = match &self.sites {
            Some(sites) => sites.reservation(),
            None => self
                .first()
                .filter(|first| first.rank[1] == 1 && self.lead().is_some() && self.rests_on_one_company())
                .map(|first| {
                    format!(
                        "The lead of {} is significant only if every company was honest.",
                        first.name
                    )
                }),
        };
        self.doubts().into_iter().chain(of_winner).collect()
    }

    /// Whether one company may have made the lead significant.
    fn rests_on_one_company(&self) -> bool {
        match &self.sites {
            Some(sites) => !sites.winner_survives,
            None => self.influence.map_or(self.ranking.is_some(), |influence| {
                self.least_lead()
                    .is_some_and(|lead| influence.0.saturating_mul(2) > lead.0)
            }),
        }
    }

    /// The smallest lead that the first model's confidence intervals allow. Chance and a dishonest report can add up.
    fn least_lead(&self) -> Option<Fixed> {
        let first = self.first()?.release;
        let pairs = self.differences.iter().filter(|pair| pair.first == first);
        let ends = pairs.flat_map(|pair| [pair.difference.lo, pair.difference.hi]);
        ends.map(|end| end.merit(self.ranking.as_ref()))
            .chain(self.lead())
            .min()
    }

    /// The difference between the two best field scores; with results for each site, the mean of their differences.
    #[must_use]
    pub fn lead(&self) -> Option<Fixed> {
        if let Some(sites) = &self.sites {
            let mean = sites.differences.first()?.mean?;
            return Some(Fixed::from_f64(mean.value).merit(self.ranking.as_ref()));
        }
        let second = self.models.get(1)?.field.score?;
        Some(Fixed(self.first()?.field.score?.0.saturating_sub(second.0)).merit(self.ranking.as_ref()))
    }

    /// Whether one contributor could have caused the lead, by raising one score and lowering the other.
    #[must_use]
    pub fn is_lead_within_influence(&self) -> bool {
        let both = self.lead().zip(self.influence).filter(|_| !self.per_site);
        both.is_some_and(|(lead, influence)| influence.0.saturating_mul(2) > lead.0)
    }

    /// Whether one slice is a baseline with which others can be compared.
    #[must_use]
    pub fn has_baseline(&self) -> bool {
        self.in_use.is_none() && self.slices.len() > 1 && !self.clean_slice.is_empty()
    }

    /// By how much the first model leads, and how sure that is. Nothing if there are fewer than two scores.
    #[must_use]
    pub fn margin(&self) -> Option<String> {
        let (first, second, lead) = (self.first()?, self.models.get(1)?, self.lead()?);
        let rivals = usize::from(first.rank[1].saturating_sub(1));
        let mut others = self.models.iter().skip(1);
        let significance = match (rivals, others.find(|row| row.rank[0] == 1)) {
            (0, _) if self.is_misleading() => {
                "With imbalanced classes, that does not show which model is better".to_owned()
            }
            (0, _) if self.rests_on_one_company() => {
                "That is significant only if every company was honest".to_owned()
            }
            (0, _) => "Significantly better than every other model".to_owned(),
            _ if !self.separable => "No significant difference between any two models".to_owned(),
            (1, Some(rival)) => format!("No significant difference from {}", rival.name),
            (1, None) => "No significant difference from one other model".to_owned(),
            _ => format!("No significant difference from {rivals} other models"),
        };
        let influence = match self.influence.filter(|_| self.is_lead_within_influence()) {
            Some(influence) => format!(
                " One company could have caused this lead: a single report can move each score by up to {influence}."
            ),
            None => String::new(),
        };
        let robustness = self.sites.as_ref().and_then(|sites| sites.robustness());
        let robustness = robustness
            .map(|sentence| format!(" {sentence}"))
            .unwrap_or_default();
        Some(format!(
            "Ahead of {} by {lead}. {significance}.{influence}{robustness}",
            second.name
        ))
    }

    /// The result in a few sentences; nothing before it is released.
    #[must_use]
    pub fn headline(&self) -> Option<String> {
        let Some(first) = self.first() else {
            return self.refusal.as_deref().or(self.label_bias()).map(str::to_owned);
        };
        let score = first.field.estimate()?;
        let within = if self.per_site { " within sites" } else { "" };
        let result = match self.margin() {
            Some(margin) => format!(
                "{} has the {}{within}, {score}. {margin}",
                first.name,
                self.superlative()
            ),
            None => format!("{} has a field score of {score}{within}.", first.name),
        };
        Some([vec![result], self.doubts()].concat().join(" "))
    }

    /// Why anyone could have stuffed this result. The leaderboards of earlier versions state only their eligibility.
    #[must_use]
    pub fn unvetted(&self) -> Option<super::Unvetted> {
        let open = (self.eligibility == "open").then_some(super::Unvetted::Open);
        open.or(self.publication.unvetted)
    }

    /// Reasons to doubt the whole result, which belong above it.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.imbalance().filter(|_| self.is_misleading()));
        if let Some(unvetted) = self.unvetted() {
            let closes = match (unvetted, self.publication.reports_expected) {
                (super::Unvetted::Open, reports @ 1..) => {
                    format!(", and closed the window to others with its first {reports}")
                }
                _ => String::new(),
            };
            warnings.push(format!("{}{closes}.", unvetted.warning().trim_end_matches('.')));
        }
        if self.publication.unconfirmed {
            warnings.push(
                "Unconfirmed: a share was signed with a key that is no longer valid, and neither another aggregator nor a witness that \
                 you trust confirms it. A stolen key could have backdated this result, so it does not rank."
                    .to_owned(),
            );
        }
        warnings
    }
}
