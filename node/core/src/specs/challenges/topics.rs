//! The topics of a new task, from the section `[topics]`.

use fieldmark_api::challenges::TopicsSpec;
use fieldmark_protocol::task::{ConditionFamily, Extra, Topics};

use super::scoring::invalid;
use super::{Draft, SpecError};

/// The features that contributors compute, and the inputs that have them.
const FEATURES: [(&str, &str); 2] = [("hashed-words-1", "text"), ("colours-and-edges-1", "image")];

/// Adds the topics to the other conditions.
pub(super) fn add(draft: Draft<'_>, extra: &mut Extra) -> Result<(), SpecError> {
    let Some(stated) = &draft.topics else {
        return Ok(());
    };
    if draft.conditions != Some(true) {
        return invalid(
            "topics",
            "topics are conditions; add `conditions = true`, or remove this section",
        );
    }
    let Some((_, kind)) = FEATURES.iter().find(|(features, _)| *features == stated.features) else {
        return invalid(
            "topics",
            format!("unknown features '{}'; create the topics again", stated.features),
        );
    };
    if draft.input_kind().is_some_and(|own| own != *kind) {
        return invalid(
            "topics",
            format!("the topics are made of {kind}s, but the first model does not take {kind}s"),
        );
    }
    let Some(topics) = decoded(stated) else {
        return invalid(
            "topics",
            "a centroid is not in hexadecimal; create the topics again",
        );
    };
    extra.conditions.families.push(ConditionFamily::Topics(topics));
    extra
        .conditions
        .check()
        .or_else(|error| invalid("topics", error.to_string()))
}

fn decoded(stated: &TopicsSpec) -> Option<Topics> {
    let centroid = |text: &String| Some(hex::decode(text).ok()?.into_iter().map(u8::cast_signed).collect());
    Some(Topics {
        features: stated.features.clone(),
        names: stated.names.clone(),
        centroids: stated.centroids.iter().map(centroid).collect::<Option<_>>()?,
        similarity_min_micro: stated.similarity_min_micro,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::specs::challenges::ChallengeSpec;

    fn families(keys: &str, kind: &str, centroid: &str) -> Result<Vec<ConditionFamily>, String> {
        let spec: ChallengeSpec = toml::from_str(&format!(
            "name = 'c'\nmodels = ['m']\ncommittee = ['x', 'y']\nepsilon = 2.0\ndelta = 1e-6\nrecords_max = 1000\n\
             window_seconds = 60\nmin_batch = 2\n{keys}\n[inputs]\nkind = '{kind}'\n[[slice]]\nname = 'field'\n\
             [topics]\nfeatures = 'hashed-words-1'\nnames = ['billing']\ncentroids = ['{centroid}']\nsimilarity_min_micro = 5\n"
        ))
        .unwrap();
        let extra = Draft(&spec).extra().map_err(|error| error.to_string())?;
        Ok(extra.conditions.families)
    }

    #[test]
    fn topics_reach_the_task_or_are_refused_with_the_reason() {
        let topics = ConditionFamily::Topics(Topics {
            features: "hashed-words-1".to_owned(),
            names: vec!["billing".to_owned()],
            centroids: vec![vec![127, -1]],
            similarity_min_micro: 5,
        });
        assert_eq!(
            families("conditions = true", "text", "7fff").unwrap().last(),
            Some(&topics)
        );
        for (keys, kind, centroid, reason) in [
            ("conditions = false", "text", "7fff", "topics are conditions"),
            ("conditions = true", "image", "7fff", "does not take texts"),
            ("conditions = true", "text", "7g", "hexadecimal"),
            ("conditions = true", "text", "0000", "not zero"),
        ] {
            let error = families(keys, kind, centroid).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
