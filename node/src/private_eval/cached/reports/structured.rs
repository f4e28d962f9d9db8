//! The reports of a token classifier and of an embedding model.

use fieldmark_fl::head::embedding::{EmbeddingTraining, Query, Ranker};
use fieldmark_fl::head::last_layer::LayerTraining;
use fieldmark_fl::holdout::metric::{self, Paired};
use fieldmark_fl::registry::KindInfo;
use fieldmark_node_core::series::campaigns::Trainer;

use super::{Report, Round};
use crate::training::features::structured::Structured;
use crate::training::features::{OwnGain, OwnMetric, Record};

impl Round<'_> {
    /// From the records of this round's side, sorted by person. `None` if the lesson is not that of the base.
    pub(super) fn of_structured(&self, trained: &Structured, records: &[Record]) -> Option<Report> {
        let persons = Vec::from_iter(
            self.persons(records)
                .map(|own| Vec::from_iter(own.iter().filter_map(Record::features))),
        );
        let (lesson, sent) = (self.lesson, |values| Some((values, Vec::new())));
        match (trained, &lesson.trainer) {
            (Structured::Tagger(tagger), Trainer::LastLayer(setup, basis)) => {
                let training =
                    LayerTraining::new((*setup, lesson.recipe), basis, &tagger.parent, &lesson.released)
                        .ok()?;
                if !lesson.is_selection {
                    return sent(training.report_of_texts(self.shape, &tagger.tags, persons));
                }
                self.select_by_metric(&persons, |features| training.paired(&tagger.tags, features))
            }
            (Structured::Search(search), Trainer::Embedding(setup, basis)) => {
                let training = EmbeddingTraining::new(*setup, basis.as_ref(), &lesson.released).ok()?;
                if !lesson.is_selection {
                    return sent(training.report(self.shape, persons));
                }
                let (matrix, corpus) = (training.result(), &search.corpus()?.vectors);
                let [parent, candidate] = [None, Some(&matrix)].map(|matrix| Ranker::new(matrix, corpus));
                self.select_by_metric(&persons, |features| {
                    let query = Query::read(setup.width, features)?;
                    Some(Paired::of_scores(parent.ndcg(&query), candidate.ndcg(&query)))
                })
            }
            _ => None,
        }
    }

    fn select_by_metric(
        &self,
        persons: &[Vec<&[f32]>],
        score: impl Fn(&[f32]) -> Option<Paired>,
    ) -> Option<Report> {
        let scored = |own: &Vec<&[f32]>| Vec::from_iter(own.iter().copied().filter_map(&score));
        let persons = Vec::from_iter(persons.iter().map(scored));
        let all = persons.concat();
        let [parent, candidate] = Paired::metrics(&all);
        let gain = OwnGain {
            dataset: self.dataset.to_owned(),
            records: all.len() as u64,
            fraction: 1.0,
            metrics: vec![OwnMetric {
                name: KindInfo::of(&self.base.statistics.extra)?.metric.title.to_owned(),
                parent,
                candidate,
            }],
        };
        Some((
            metric::report(self.shape, persons),
            Vec::from_iter((gain.records > 0).then_some(gain)),
        ))
    }
}
