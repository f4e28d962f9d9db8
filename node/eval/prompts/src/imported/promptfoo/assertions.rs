//! The assertions of a test, with their values loaded and rendered.

use serde_json::Value;

use super::{
    Importer, Node, Test, entries,
    files::{extension, file_reference},
    number, nunjucks, present, string, unknown, unsupported,
    variables::assign,
};
use crate::{
    Message, TaskError,
    checks::{Check, Kind, rubric::RESPONSE},
};

/// A response that any filter or condition would treat differently from [`RESPONSE`].
const PROBE: &str = " A \"b\"\n";

impl Importer {
    pub(super) fn assertion(&mut self, assertion: &Node, test: &Test<'_>) -> Result<Check, TaskError> {
        let keys = entries(assertion, "an assertion")?;
        let kind = present(assertion, "type").ok_or_else(|| assertion.wrong("an assertion needs a type"))?;
        let mut check = Check::new(&string("type", kind)?, Value::Null);
        if check.kind().is_none() {
            return Err(unsupported(kind, format!("the assertion type '{}'", check.kind)));
        }
        let mut value = assertion.with_scalar("");
        for (key, node) in keys {
            match key {
                "value" => {
                    value = self.value(node, test)?;
                    check.value = value.json();
                }
                "threshold" => check.threshold = Some(number(key, node)?),
                "weight" => check.weight = number(key, node)?,
                "assert" if node.is_list() => {
                    let members = node.items().iter().map(|member| self.assertion(member, test));
                    check.members = members.collect::<Result<_, _>>()?;
                }
                "assert" => return Err(node.wrong("assert must be a list of assertions")),
                // `provider` and `rubricPrompt` are read below, and have no effect on other types.
                "type" | "provider" | "rubricPrompt" | "metric" | "description" => {}
                _ => return Err(unknown(key, node)),
            }
        }
        if check.kind() == Some(Kind::LlmRubric) {
            let options = &test.case.options;
            let grader = present(assertion, "provider").or(options.grader.as_ref());
            if let Some(grader) = grader.or(self.default_grader.as_ref()).cloned() {
                self.use_grader(&grader)?;
            }
            if let Some(prompt) = present(assertion, "rubricPrompt").or(options.rubric_prompt.as_ref()) {
                check.rubric_prompt = self.rubric_prompt(prompt, value, test)?;
            }
        }
        check
            .problem()
            .map_or(Ok(check), |problem| Err(assertion.wrong(problem)))
    }

    /// Strings and the strings of a list are templates or files. Maps are taken literally.
    fn value(&mut self, node: &Node, test: &Test<'_>) -> Result<Node, TaskError> {
        if !node.is_list() {
            return self.single_value(node, test);
        }
        let items = node.items().iter().map(|item| self.single_value(item, test));
        Ok(node.with_items(items.collect::<Result<_, _>>()?))
    }

    fn single_value(&mut self, node: &Node, test: &Test<'_>) -> Result<Node, TaskError> {
        if let Some(reference) = file_reference(node) {
            let path = self.files.one(node, reference)?;
            return match extension(&path).as_str() {
                "json" | "yaml" | "yml" => self.files.data(node, &path),
                _ => Ok(node.with_scalar(self.files.text(node, &path)?.trim())),
            };
        }
        match node.as_str() {
            Some(text) if text.starts_with("package:") => Err(unsupported(node, "a value from a package")),
            Some(text) => Ok(node.with_scalar(self.render(node, text, &test.variables.resolved)?)),
            None => Ok(node.clone()),
        }
    }

    /// A custom grader prompt, rendered with a placeholder for the response.
    fn rubric_prompt(
        &mut self,
        prompt: &Node,
        rubric: Node,
        test: &Test<'_>,
    ) -> Result<Vec<Message>, TaskError> {
        let source = match (file_reference(prompt), prompt.as_str()) {
            (Some(reference), _) => self.files.text(prompt, &self.files.one(prompt, reference)?)?,
            (None, Some(text)) => text.to_owned(),
            (None, None) => nunjucks::stringified(prompt)?,
        };
        let mut variables = test.variables.resolved.clone();
        assign(&mut variables, &[("rubric".to_owned(), rubric)]);
        for (_, node) in &mut variables {
            *node = if node.is_list() {
                node.with_items(node.items().iter().map(map_as_json).collect::<Result<_, _>>()?)
            } else {
                map_as_json(node)?
            };
        }
        let mut render = |response: &str| {
            assign(
                &mut variables,
                &[("output".to_owned(), prompt.with_scalar(response))],
            );
            self.messages(prompt, &source, &variables, &variables)
        };
        let (messages, probed) = (render(RESPONSE)?, render(PROBE)?);
        let filled = messages
            .iter()
            .map(|message| message.content.replace(RESPONSE, PROBE));
        if !filled.eq(probed.into_iter().map(|message| message.content)) {
            return Err(unsupported(
                prompt,
                "a filter or condition on 'output' in rubricPrompt",
            ));
        }
        Ok(messages)
    }
}

/// A map as a JSON string; any other value unchanged.
fn map_as_json(node: &Node) -> Result<Node, TaskError> {
    Ok(if node.is_map() {
        node.with_scalar(nunjucks::stringified(node)?)
    } else {
        node.clone()
    })
}
