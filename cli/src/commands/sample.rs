//! Joining with a dataset of which a report reads only some records: one with persons, or one larger than `records_max`.

use fieldmark_api::challenges::JoinPreview;
use fieldmark_api::datasets::Dataset;
use fieldmark_api::persons::{AdmitPersons, AdmittedPersons};
use fieldmark_node::datasets::sample::{Drawn, is_needed};
use fieldmark_node::home::Home;
use fieldmark_node_core::series::contributor::Sample;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::Task;

use crate::args::Global;
use crate::client::{Client, data_dir};
use crate::output::Output;

/// Says who is in the report and, at a terminal, asks before the higher cost of sampling is accepted.
pub(super) fn confirm(found: &JoinPreview, is_confirmed: bool, out: &Output) -> anyhow::Result<()> {
    super::preview::sample(found)
        .iter()
        .for_each(|line| out.note(line));
    super::contract::ask("Join at this cost?", is_confirmed || !found.sampled, out)
}

/// The node's store, for drawing the records of a report in trusted mode.
pub(super) struct Draw {
    store: Box<dyn Read>,
    sample: Sample,
    /// The admission, in a population.
    pub(super) admission: Option<u32>,
}

impl Draw {
    /// For the Task or Campaign record `id`; `None` if its report reads every record. With a `client`, the node first admits the
    /// persons who can afford it. Without one, nobody is admitted, and the draw is good only for a preview.
    pub(super) fn new(
        global: &Global,
        client: Option<&Client>,
        (id, task): (RecordId, &Task),
        dataset: &Dataset,
    ) -> anyhow::Result<Option<Self>> {
        if !is_needed(dataset, task.statistics.records_max) {
            return Ok(None);
        }
        let body = AdmitPersons {
            task: id,
            dataset: dataset.name.clone(),
        };
        let admitted = client
            .filter(|_| dataset.persons.is_some())
            .map(|client| client.post::<AdmittedPersons>("admissions", &body));
        let admission = admitted.transpose()?.map(|admitted| admitted.admission);
        let store = Home::open(&data_dir(global)?)?.snapshot()?;
        Ok(Some(Self {
            sample: Sample::of(&*store, id, task)?,
            store,
            admission,
        }))
    }

    pub(super) fn drawn(&self) -> Drawn<'_> {
        Drawn {
            store: &*self.store,
            sample: self.sample,
            admission: self.admission,
        }
    }
}
