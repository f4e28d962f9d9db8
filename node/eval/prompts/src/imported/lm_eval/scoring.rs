//! `metric_list` and `filter_list`. lm-eval reports every combination of them; a task has one score, and notes name the others.

use super::config::{Config, Entry};
use crate::{
    TaskError,
    task::{
        definition::{Definition, Ignore, Metric},
        lm_eval::{
            filters::{Filter, Pipeline},
            python::Pattern,
        },
    },
};

/// Keys of any metric. `hf_evaluate` selects an equivalent implementation, and `weight_by_size` only concerns groups.
const METRIC_KEYS: [&str; 5] = [
    "metric",
    "aggregation",
    "higher_is_better",
    "hf_evaluate",
    "weight_by_size",
];
/// The options of `exact_match`. lm-eval ignores them in multiple-choice tasks.
const MATCH_KEYS: [&str; 4] = [
    "ignore_case",
    "ignore_punctuation",
    "ignore_numbers",
    "regexes_to_ignore",
];

/// Sets the metric and the filters.
pub(super) fn read(
    config: &Config,
    definition: &mut Definition,
    notes: &mut Vec<String>,
) -> Result<(), TaskError> {
    let is_multiple_choice = definition.metric == Metric::Accuracy;
    if let Some(list) = config.get("metric_list") {
        let (metric, item) = metric(list, is_multiple_choice, notes)?;
        definition.metric = metric;
        match metric {
            Metric::Text(_) => item.allow_keys(&METRIC_KEYS)?,
            _ => item.allow_keys(&[METRIC_KEYS.as_slice(), &MATCH_KEYS].concat())?,
        }
        if metric == Metric::Equal {
            definition.ignore = ignore(item)?;
        }
    }
    if let Some(list) = config.get("filter_list") {
        let filters = filters(list, notes)?;
        if is_multiple_choice && !filters.is_empty() {
            return Err(list.unsupported("filters of log-likelihoods are not supported"));
        }
        definition.lm_eval.get_or_insert_default().filters = filters;
    }
    Ok(())
}

/// The first supported metric.
fn metric<'a>(
    list: Entry<'a>,
    is_multiple_choice: bool,
    notes: &mut Vec<String>,
) -> Result<(Metric, Entry<'a>), TaskError> {
    let (mut found, mut others) = (None, Vec::new());
    for item in list.items()? {
        let name = item
            .get("metric")
            .ok_or_else(|| item.invalid("the key metric is missing"))?;
        let aggregation = item
            .get("aggregation")
            .map(|entry| entry.text().unwrap_or_default());
        let metric = match (name.text().unwrap_or_default().as_str(), aggregation.as_deref()) {
            ("acc" | "acc_norm" | "acc_bytes" | "exact_match", None | Some("mean")) if is_multiple_choice => {
                Some(Metric::Accuracy)
            }
            _ if is_multiple_choice => None,
            ("exact_match", None | Some("mean")) => Some(Metric::Equal),
            ("chrf", None | Some("chrf" | "mean")) => Some(Metric::Text(&fieldmark_scorers::CHRF)),
            ("rougeL" | "rouge_l", None | Some("mean")) => Some(Metric::Text(&fieldmark_scorers::ROUGE_L)),
            _ => None,
        };
        match metric {
            Some(metric) if found.is_none() => found = Some((metric, item)),
            _ => others.push(name.node.text().unwrap_or_default()),
        }
    }
    let others = others.join(", ");
    let Some((metric, item)) = found else {
        let supported = match is_multiple_choice {
            true => "acc, acc_norm and acc_bytes",
            false => "exact_match, chrf and rougeL",
        };
        return Err(list.unsupported(&format!(
            "none of these metrics is supported ({others}), only {supported} with their default aggregation"
        )));
    };
    if !others.is_empty() {
        notes.push(list.note(&format!("not computed: {others}")));
    }
    if metric == Metric::Text(&fieldmark_scorers::CHRF) {
        notes.push(item.note(
            "chrF is averaged over records, from 0 to 1, whereas lm-eval computes it over the corpus, from 0 to 100",
        ));
    }
    Ok((metric, item))
}

fn ignore(metric: Entry<'_>) -> Result<Ignore, TaskError> {
    let flag = |key| metric.get(key).map_or(Ok(false), Entry::flag);
    let pattern = |item: Entry<'_>| {
        let source = item.text()?;
        Pattern::new(&source).map_err(|detail| item.unsupported(&detail))?;
        Ok(source)
    };
    let patterns = metric.get("regexes_to_ignore").map(Entry::items).transpose()?;
    Ok(Ignore {
        case: flag("ignore_case")?,
        punctuation: flag("ignore_punctuation")?,
        numbers: flag("ignore_numbers")?,
        patterns: patterns
            .into_iter()
            .flatten()
            .map(pattern)
            .collect::<Result<_, TaskError>>()?,
    })
}

/// The filters of the first pipeline.
fn filters(list: Entry<'_>, notes: &mut Vec<String>) -> Result<Vec<Filter>, TaskError> {
    let pipelines = list.items()?;
    let Some((first, others)) = pipelines.split_first() else {
        return Ok(Vec::new());
    };
    if let Some(second) = others.first() {
        let name = |pipeline: &Entry<'_>| pipeline.get("name").and_then(|name| name.node.text());
        let names: Vec<String> = others.iter().filter_map(name).collect();
        let first = name(first).unwrap_or_default();
        notes.push(second.note(&format!(
            "the score is that of the first filter pipeline, {first}; not computed: {}",
            names.join(", ")
        )));
    }
    first.allow_keys(&["name", "filter"])?;
    let steps = first
        .get("filter")
        .ok_or_else(|| first.invalid("the key filter is missing"))?;
    let (mut filters, mut is_selected) = (Vec::new(), false);
    for step in steps.items()? {
        let function = step
            .get("function")
            .ok_or_else(|| step.invalid("the key function is missing"))?;
        let name = function.text()?;
        let options: &[&str] = match name.as_str() {
            // lm-eval would apply it to each character of the selected response.
            _ if is_selected => return Err(step.unsupported("a filter after take_first is not supported")),
            "take_first" | "remove_whitespace" | "lowercase" | "uppercase" => &[],
            "regex" => &["regex_pattern", "group_select", "fallback"],
            "map" => &["mapping_dict", "default_value"],
            _ => return Err(function.unsupported(&format!("the filter {name} is not supported"))),
        };
        step.allow_keys(&[&["function"], options].concat())?;
        is_selected = name == "take_first";
        if !is_selected {
            let filter = serde_json::from_value(step.object()?);
            let filter = filter.map_err(|error| step.invalid(&format!("the filter {name}: {error}")))?;
            Pipeline::new(std::slice::from_ref(&filter))
                .map_err(|detail| step.get("regex_pattern").unwrap_or(step).unsupported(&detail))?;
            filters.push(filter);
        }
    }
    Ok(filters)
}
