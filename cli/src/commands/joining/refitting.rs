//! What refitting alone gives, for the dry run of an improvement campaign.
//!
//! It is only printed. It is computed after the node's plan, downloads nothing, is never sent to the node, and does not run in a real join, so it cannot
//! decide whether or when a report leaves.

use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_node::services::traffic::dataset::PREFIX;
use fieldmark_node_data::ReadOptions;
use fieldmark_pipeline::Request;
use fieldmark_protocol::release::Files;
use serde_json::Value;

use super::{Series, Session};
use crate::commands::datasets::joining::Named;
use crate::commands::refit::{Destination, Job, before_campaign};
use crate::commands::releases;

impl Session<'_> {
    /// The comparison of the campaign's parent with its refit, as JSON and as text. A failure is only noted.
    pub(super) fn refit_alone(&self, named: Option<&Named>, found: &Findings) -> Option<(Value, String)> {
        let Series::Campaign(campaign) = &self.series else {
            return None;
        };
        let summary = &campaign.summary;
        let parent = summary
            .base
            .as_ref()
            .filter(|_| summary.method().is_improvement())?;
        // Others would see a download, and whether this line is reached depends on the records. So the model is passed by its path.
        let id = parent.release.to_string();
        let Ok((_, directory)) = releases::held_files(self.global, &id, Files::ToRun) else {
            self.out.note(&format!(
                "to see what refitting alone gives, download the model with `fieldmark pull {id}`"
            ));
            return None;
        };
        if before_campaign(self.global, &parent.release).is_ok_and(|earlier| earlier.is_some()) {
            self.out.note(
                "an earlier campaign made this model; `fieldmark refit` also uses the version before it, and may reach another conclusion",
            );
        }
        let model = directory.to_string_lossy();
        let job = Job {
            runner: &self.invocation.runner,
            model: &model,
            against: None,
            data: self.local_data(named, found)?,
            score_on: None,
        };
        match job.run(self.global, Destination::Preview, self.out) {
            Ok((value, scores)) => {
                let text = format!(
                    "Without joining, `fieldmark refit` gives this on your data, and spends no privacy budget:\n{scores}\n\
                     You can refit the campaign's version too, whether or not you take part."
                );
                Some((value, text))
            }
            Err(error) => {
                self.out
                    .note(&format!("cannot show what refitting alone gives: {error:#}"));
                None
            }
        }
    }

    /// The data of the join as a local command reads it, with the join's label map.
    fn local_data(&self, named: Option<&Named>, found: &Findings) -> Option<Request> {
        let stated = self.dataset()?;
        let (dataset, mut reading) = match named.and_then(Named::registered) {
            _ if stated.starts_with(PREFIX) => (stated, ReadOptions::default()),
            Some(registered) => (registered.name.as_str(), ReadOptions::default()),
            None => (stated, self.invocation.registration.options().ok()?),
        };
        reading.mapping.labels.extend(found.binding.label_map.clone());
        Some(Request {
            dataset: Some(dataset.to_owned()),
            reading,
            ..Request::default()
        })
    }
}
