//! Finds the column of a log that identifies persons, from its header and this node's consents alone.

use fieldmark_node_core::privacy::datasets;
use fieldmark_node_core::series::feedback;
use fieldmark_node_data::{alike, named_person};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::Refusal;

use super::{Fields, Known};

/// The column that is named as a person's identifier. It may also be the id or an input, but has no other role.
pub(super) fn column(
    header: &[String],
    names: &Fields<String>,
    is_input: impl Fn(&str) -> bool,
) -> Result<Option<String>, Refusal> {
    let roles = [&names.prediction, &names.confidence, &names.label, &names.slice];
    let has_role = |name: &String| {
        roles
            .into_iter()
            .flatten()
            .chain(&names.probabilities)
            .any(|role| alike(role, name))
    };
    let open = Vec::from_iter(header.iter().filter(|name| !has_role(name)));
    named_person(&open, |name| {
        is_input(name) || names.inputs.iter().any(|input| alike(input, name))
    })
}

/// The name of a series that takes a model's traffic, and has counted its requests since before logs named their persons by default.
/// Persons would change which requests it takes.
pub(super) fn series_by_request(
    store: &dyn Read,
    name: &str,
    known: &Known,
) -> Result<Option<String>, StoreError> {
    let model = known.model.as_ref();
    let name = model.map_or_else(|| name.split('@').next().unwrap_or(name), |model| &model.name);
    for enrolment in feedback::enrolments(store)? {
        let takes_it = enrolment.traffic.iter().any(|own| own == name)
            || model.is_some_and(|model| model.id == enrolment.release);
        if takes_it
            && !enrolment.finds_persons
            && !enrolment.no_population
            && !datasets::declared(store, &enrolment.dataset)?.is_some_and(|data| data.has_persons)
        {
            return Ok(Some(enrolment.name));
        }
    }
    Ok(None)
}
