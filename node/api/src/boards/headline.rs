//! A leaderboard's conclusion in words, the same in the terminal, on pages and in `verify`.

use super::{Board, Fixed, ModelRow};

impl Board {
    /// The model with the best field score.
    #[must_use]
    pub fn first(&self) -> Option<&ModelRow> {
        self.models.first().filter(|row| row.field.score.is_some())
    }

    /// The difference between the two best field scores.
    #[must_use]
    pub fn lead(&self) -> Option<Fixed> {
        let second = self.models.get(1)?.field.score?;
        Some(Fixed(self.first()?.field.score?.0.saturating_sub(second.0)).merit(self.ranking.as_ref()))
    }

    /// Whether one contributor could have caused the lead, by raising one score and lowering the other.
    #[must_use]
    pub fn is_lead_within_influence(&self) -> bool {
        let both = self.lead().zip(self.influence);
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
            (0, _)
                if self.is_lead_within_influence() || self.ranking.is_some() && self.influence.is_none() =>
            {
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
        Some(format!(
            "Ahead of {} by {lead}. {significance}.{influence}",
            second.name
        ))
    }

    /// The result in a few sentences; nothing before it is released.
    #[must_use]
    pub fn headline(&self) -> Option<String> {
        let first = self.first()?;
        let score = first.field.estimate()?;
        Some(match self.margin() {
            Some(margin) => format!("{} has the {}, {score}. {margin}", first.name, self.superlative()),
            None => format!("{} has a field score of {score}.", first.name),
        })
    }

    /// Reasons to doubt the whole result, which belong above it.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.imbalance().filter(|_| self.is_misleading()));
        if self.eligibility == "open" {
            let closes = match self.publication.reports_expected {
                0 => String::new(),
                reports => format!(", and closed the window to others with its first {reports}"),
            };
            warnings.push(format!("Anyone may contribute: one party could have sent every report under made-up identities{closes}."));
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
