//! `generation_kwargs`.

use super::config::{Config, Entry};
use crate::{Parameters, TaskError};

/// The names of the token limit, by descending precedence.
const LIMITS: [&str; 4] = [
    "max_gen_toks",
    "max_new_tokens",
    "max_tokens",
    "max_completion_tokens",
];

/// Applies the task's settings to the default parameters.
pub(super) fn parameters(
    config: &Config,
    mut parameters: Parameters,
    notes: &mut Vec<String>,
) -> Result<Parameters, TaskError> {
    let kwargs = config.get("generation_kwargs");
    let get = |key: &str| kwargs.and_then(|kwargs| kwargs.get(key));
    if get("do_sample").map(Entry::flag).transpose()? != Some(false) {
        parameters.temperature = get("temperature").map_or(Ok(0.0), Entry::number)?;
    }
    for entry in kwargs.map(Entry::entries).transpose()?.unwrap_or_default() {
        match entry.key {
            "until" | "do_sample" | "temperature" => {}
            "top_p" => parameters.top_p = Some(entry.number()?),
            "seed" => parameters.seed = entry.count()?.into(),
            // Greedy decoding does not sample.
            "top_k" | "min_p" if parameters.temperature == 0.0 => {}
            "num_beams" | "repetition_penalty" if entry.number()? == 1.0 => {}
            key if LIMITS.contains(&key) => {}
            key => return Err(entry.unsupported(&format!("the generation parameter {key} is not supported"))),
        }
    }
    if let Some(limit) = LIMITS.into_iter().find_map(get) {
        parameters.max_tokens = Some(limit.count()?);
        notes.push(
            limit.note("lm-eval scores a response that this limit truncates; here it is counted separately"),
        );
    }
    let until = get("until").or_else(|| config.get("fewshot_delimiter"));
    parameters.stop = match until {
        Some(until) => (until.one_or_several().into_iter().map(Entry::text)).collect::<Result<_, _>>()?,
        None => vec!["\n\n".to_owned()],
    };
    parameters.stop.retain(|stop| !stop.is_empty());
    if !parameters.stop.is_empty() {
        notes.push(until.map_or_else(
            || "`until` is not set: generation stops at the first blank line, even during reasoning (as in lm-eval)".to_owned(),
            |until| until.note("these stop sequences also apply inside reasoning"),
        ));
    }
    Ok(parameters)
}
