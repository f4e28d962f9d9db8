//! What a leaderboard means. It is derived on reading, so it is not part of the leaderboard's JSON, checkpoint or proof.

use fieldmark_results::{BoardWarning, Conclusion, MetricValue, ModelDifference, RankedModel, Warning};

use super::{Board, ClassShare, Estimate, Fixed, ModelRow, RankingMetric, Unvetted, Weaknesses, held_out};

impl Board {
    /// The metric, ranks, differences, findings and warnings, which every output lays out. The first statement is the best score,
    /// and the others are about its lead; after a selection, they are its verdict.
    #[must_use]
    pub fn conclusion(&self) -> Conclusion {
        let metric = self.metric_label();
        let models = self.models.iter().map(|row| RankedModel {
            name: row.name.clone(),
            score: row.field.estimate().map(|score| metric_value(score, None)),
            ranks: row.field.score.map(|_| row.rank.map(u64::from)),
            findings: Vec::from_iter(row.weaknesses.iter().flat_map(|all| all.findings.clone())),
        });
        let differences = self.against_best().filter_map(|(other, pair)| {
            Some(ModelDifference {
                metric: metric.to_owned(),
                better: self.first()?.name.clone(),
                worse: other.name.clone(),
                advantage: metric_value(pair.difference, self.ranking.as_ref()),
            })
        });
        let warnings = Vec::from_iter(self.warnings().into_iter().map(Warning::from));
        let margin = self.margin(warnings.iter().any(Warning::is_serious));
        let weaknesses = || {
            self.models
                .iter()
                .filter_map(|row| Some((row.name.as_str(), row.weaknesses.as_ref()?)))
        };
        let has_findings = weaknesses().all(|(_, own)| !own.findings.is_empty());
        let searched = || weaknesses().filter(|(_, own)| !own.is_held_out);
        Conclusion {
            headlines: Weaknesses::headlines(&self.metric, searched()),
            coverage: searched().find_map(|(_, own)| own.tested.as_ref()?.describe(has_findings)),
            metric: metric.to_owned(),
            models: models.collect(),
            differences: differences.collect(),
            statements: match &self.selection {
                Some(scores) => {
                    let version = self
                        .models
                        .iter()
                        .find(|row| row.release != scores.parent.release);
                    held_out::statements(scores, version.map_or("The next version", |row| &row.name))
                }
                None => self.best_score().into_iter().chain(margin).collect(),
            },
            ..Conclusion::default()
        }
        .with_warnings(warnings)
    }

    /// Every reason to doubt it. Outputs take them from [`Self::conclusion`].
    #[must_use]
    pub fn warnings(&self) -> Vec<BoardWarning> {
        let unvetted = self.unvetted().map(|cause| match cause {
            Unvetted::Open => BoardWarning::OpenToAnyone {
                closes_after_reports: self.publication.reports_expected,
            },
            Unvetted::Endorser => BoardWarning::UntrustedEndorser,
            Unvetted::Operator => BoardWarning::UntrustedOperator,
        });
        let is_unconfirmed = self.publication.unconfirmed;
        let has_stranger =
            !self.trusted && (!is_unconfirmed || self.committee.iter().any(|seat| !seat.trusted));
        let refusal = self.refusal.clone();
        let label_bias = self.label_bias().map(str::to_owned);
        let warnings = [
            unvetted,
            has_stranger.then_some(BoardWarning::UntrustedCommittee),
            is_unconfirmed.then_some(BoardWarning::Unconfirmed),
            refusal.map(|sentences| BoardWarning::Refused { sentences }),
            self.imbalance().filter(|_| self.is_misleading()),
            ClassShare::warning(&self.class_shares),
            label_bias.map(|sentences| BoardWarning::LabelsNotRandom { sentences }),
            self.rests_on_honesty(),
        ];
        let of_sites = self.sites.iter().flat_map(|sites| sites.warnings());
        let warnings = warnings.into_iter().flatten().chain(self.omission_warnings());
        warnings.chain(of_sites).collect()
    }

    /// The model with the best field score.
    #[must_use]
    pub fn first(&self) -> Option<&ModelRow> {
        self.models.first().filter(|row| row.field.score.is_some())
    }

    /// How the labelled requests of a feedback window differ from the others, if they do.
    #[must_use]
    pub fn label_bias(&self) -> Option<&str> {
        self.in_use.as_ref()?.label_bias.as_deref()
    }

    /// The warning that one company may have made the lead significant, by raising one score and lowering another.
    fn rests_on_honesty(&self) -> Option<BoardWarning> {
        if let Some(scores) = &self.selection {
            // A report to a selection proves only its norm.
            let version = self
                .models
                .iter()
                .find(|row| row.release != scores.parent.release)?;
            return Some(BoardWarning::RestsOnHonesty {
                model: version.name.clone(),
                decisive_influence: None,
            });
        }
        let first = self
            .first()
            .filter(|first| first.rank[1] == 1 && self.sites.is_none())?;
        let lead = self.lead()?;
        let exceeding = |lead: Fixed| self.influence.filter(|one| one.0.saturating_mul(2) > lead.0);
        let is_unbounded = self.influence.is_none() && self.ranking.is_some();
        (is_unbounded || exceeding(self.least_lead()?).is_some()).then(|| BoardWarning::RestsOnHonesty {
            model: first.name.clone(),
            decisive_influence: exceeding(lead).map(|influence| influence.to_string()),
        })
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

    /// Whether one slice is a baseline with which others can be compared.
    #[must_use]
    pub fn has_baseline(&self) -> bool {
        self.in_use.is_none() && self.slices.len() > 1 && !self.clean_slice.is_empty()
    }

    /// By how much the first model leads, and how sure that is. Nothing if there are fewer than two scores.
    fn margin(&self, is_doubted: bool) -> Option<String> {
        let (first, second, lead) = (self.first()?, self.models.get(1)?, self.lead()?);
        let rivals = usize::from(first.rank[1].saturating_sub(1));
        let mut others = self.models.iter().skip(1);
        let significance = match (rivals, others.find(|row| row.rank[0] == 1)) {
            (0, _) if is_doubted => "That is statistically significant, but see the warnings".to_owned(),
            (0, _) => "Significantly better than every other model".to_owned(),
            _ if !self.separable => "No significant difference between any two models".to_owned(),
            (1, Some(rival)) => format!("No significant difference from {}", rival.name),
            (1, None) => "No significant difference from one other model".to_owned(),
            _ => format!("No significant difference from {rivals} other models"),
        };
        // A winner that depends on one site has a warning instead.
        let sites = self
            .sites
            .as_ref()
            .filter(|sites| sites.winner.is_none() || sites.winner_survives);
        let mut sentences = vec![format!("Ahead of {} by {lead}. {significance}.", second.name)];
        sentences.extend(sites.and_then(|sites| sites.robustness()));
        Some(sentences.join(" "))
    }

    /// The first model's score, or why a released leaderboard has none.
    fn best_score(&self) -> Option<String> {
        let Some(first) = self.first() else {
            let cause = match self.label_bias() {
                Some(_) => " from these labels",
                None if self.score_scope().is_some() => ": too few records have a label that is a class",
                None => ": there are too few records relative to the privacy noise",
            };
            return (self.phase == "released").then(|| format!("No scores can be estimated{cause}."));
        };
        let score = self
            .bound_text(first)
            .unwrap_or(first.field.estimate()?.to_string());
        let sites = if self.per_site { " within sites" } else { "" };
        let scope = self.score_scope().unwrap_or_default();
        Some(match self.lead() {
            Some(_) => format!(
                "{} has the {}{sites}, {score}{scope}.",
                first.name,
                self.superlative()
            ),
            None => format!(
                "{} has a {} of {score}{sites}{scope}.",
                first.name,
                self.score_noun()
            ),
        })
    }

    /// Why anyone could have stuffed this result. The leaderboards of earlier versions state only their eligibility.
    #[must_use]
    pub fn unvetted(&self) -> Option<Unvetted> {
        let open = (self.eligibility == "open").then_some(Unvetted::Open);
        open.or(self.publication.unvetted)
    }
}

/// An estimate as floats, negated if lower values of `metric` are better.
fn metric_value(estimate: Estimate, metric: Option<&RankingMetric>) -> MetricValue {
    let [value, one, other] =
        [estimate.value, estimate.lo, estimate.hi].map(|end| end.merit(metric).to_f64());
    MetricValue {
        value,
        lo: one.min(other),
        hi: one.max(other),
    }
}
