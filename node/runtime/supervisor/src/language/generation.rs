//! Chat and completion requests of OpenAI clients, run within their reservation of the context ([`super::admission`]).
//!
//! A request whose `max_tokens` fits runs once. Any other could fill the context, and reserving all of it would serialise most
//! clients. So it runs in rounds with growing limits, and holds nothing while it waits for the next round. A response that is not
//! streamed is generated again with the same seed. A stream is continued from the text that was sent ([`super::splice`]); one that
//! cannot be continued reserves the whole context at once.

use std::hash::{BuildHasher as _, RandomState};

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::Endpoint;
use super::admission::{Admission, Demand, count_each, count_tokens};
use super::asking::{PLACEHOLDER, disconnected};
use super::events::Reading;
use super::server::{Server, Trouble};
use super::splice::{Sent, Splice};
use crate::FailureCode;
use crate::status::SharedStatus;

/// Factor between the limits of consecutive rounds.
const GROWTH: u32 = 4;

/// The fields that decide a request's size. Their types are left for the server to check.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Fields {
    messages: Value,
    prompt: Value,
    stream: Value,
    seed: Value,
    n: Value,
    n_cmpl: Value,
    n_predict: Value,
    max_completion_tokens: Value,
    max_tokens: Value,
    grammar: Value,
    json_schema: Value,
    response_format: Value,
    tool_choice: Value,
}

/// One request of a client.
#[derive(Debug)]
pub(super) struct Generation<'a> {
    pub(super) server: &'a Server,
    pub(super) admission: &'a Admission,
    pub(super) status: &'a SharedStatus,
    pub(super) endpoint: Endpoint,
    pub(super) body: Bytes,
    pub(super) client: mpsc::Sender<Bytes>,
}

impl Fields {
    /// The client's limit, in the server's order of precedence. A negative number means none.
    fn limit(&self) -> Option<u32> {
        let names = [&self.n_predict, &self.max_completion_tokens, &self.max_tokens];
        names.into_iter().find(|value| value.is_number()).and_then(whole)
    }

    /// Whether a grammar constrains the response from its first token, so that it cannot start in the middle.
    fn is_constrained(&self) -> bool {
        let format = self.response_format.get("type");
        self.grammar.as_str().is_some_and(|grammar| !grammar.is_empty())
            || !self.json_schema.is_null()
            || format.is_some_and(|format| format != "text")
            || self.tool_choice == "required"
    }
}

impl Generation<'_> {
    /// Sends the response to the client, and returns its text.
    pub(super) async fn run(&self) -> Result<String, Trouble> {
        let fields: Fields = serde_json::from_slice(&self.body)
            .map_err(|error| Trouble::Refused(FailureCode::Input, format!("invalid request: {error}")))?;
        let prompts = match self.endpoint {
            Endpoint::Chat => vec![count_tokens(self.server, &self.render(self.body.clone()).await?).await?],
            _ => count_each(self.server, &fields.prompt).await?,
        };
        let is_single = prompts.len() == 1;
        let choices = whole(&fields.n_cmpl).or(whole(&fields.n)).unwrap_or(1);
        let demand = self.admission.demand(prompts, choices)?;
        let is_single = is_single && choices <= 1;
        let first = self.admission.first_limit(demand);
        match fields.limit().filter(|limit| *limit <= demand.room) {
            Some(limit) => self.once(demand, limit).await,
            None if fields.stream != true => {
                // Without a fixed seed, generating again would favour short responses.
                let has_seed = fields.seed.as_i64().is_some_and(|seed| seed >= 0);
                let seed = (is_single && !has_seed).then(|| RandomState::new().hash_one(()) >> 33);
                let seed = seed.map(|seed| ("seed", seed.into()));
                self.repeated(with_fields(&self.body, seed), demand, first).await
            }
            None if first < demand.room && is_single && self.is_continuable(&fields).await => {
                self.continued(&fields, demand, first).await
            }
            None => self.once(demand, demand.room).await,
        }
    }

    async fn once(&self, demand: Demand, limit: u32) -> Result<String, Trouble> {
        let mut reading = self.start(&self.body, demand, limit).await?;
        while let Some(bytes) = reading.next().await? {
            self.send(bytes).await?;
        }
        Ok(std::mem::take(&mut reading.text))
    }

    async fn repeated(&self, body: Bytes, demand: Demand, mut limit: u32) -> Result<String, Trouble> {
        loop {
            let mut reading = self.start(&body, demand, limit).await?;
            let response = reading.next().await?.unwrap_or_default();
            if !reading.is_truncated || limit >= demand.room {
                self.send(response).await?;
                return Ok(std::mem::take(&mut reading.text));
            }
            limit = limit.saturating_mul(GROWTH).min(demand.room);
        }
    }

    async fn continued(
        &self,
        fields: &Fields,
        mut demand: Demand,
        mut limit: u32,
    ) -> Result<String, Trouble> {
        let (mut body, mut splice) = (self.body.clone(), Splice::new(demand.prompt));
        loop {
            let mut reading = self.start(&body, demand, limit).await?;
            splice.begin_round(limit < demand.room);
            while let Some(event) = reading.next().await? {
                if let Some(event) = splice.pass(event) {
                    self.send(event).await?;
                }
            }
            let is_cut = reading.is_truncated && limit < demand.room && reading.generated() >= limit.into();
            drop(reading);
            let next = match is_cut {
                true => self.continuation(fields, &splice.sent).await?,
                false => None,
            };
            let Some(next) = next else { break };
            (body, demand) = next;
            limit = limit.saturating_mul(GROWTH).min(demand.room);
        }
        for event in splice.held {
            self.send(event).await?;
        }
        Ok(splice.sent.content)
    }

    async fn is_continuable(&self, fields: &Fields) -> bool {
        let last = fields.messages.as_array().and_then(|messages| messages.last());
        let is_prefilled =
            last.is_some_and(|message| message.get("role").is_some_and(|role| role == "assistant"));
        let sample = Sent {
            content: PLACEHOLDER.to_owned(),
            reasoning: String::new(),
        };
        !fields.is_constrained()
            && !is_prefilled
            && matches!(self.continuation(fields, &sample).await, Ok(Some(_)))
    }

    /// The request for the rest of a response. None if the context is full, or the server cannot continue it.
    async fn continuation(&self, fields: &Fields, sent: &Sent) -> Result<Option<(Bytes, Demand)>, Trouble> {
        let (body, prompt) = match (self.endpoint, &fields.messages, &fields.prompt) {
            (Endpoint::Chat, Value::Array(messages), _) => {
                let start = json!({ "role": "assistant", "content": sent.content, "reasoning_content": sent.reasoning });
                let start = (!sent.end().is_empty()).then_some(start);
                let messages = messages.iter().cloned().chain(start).collect();
                let body = with_fields(&self.body, [("messages", messages)]);
                match self.render(body.clone()).await {
                    Err(Trouble::Refused(..)) => return Ok(None),
                    prompt => (body, prompt?),
                }
            }
            (Endpoint::Completions, _, Value::String(prompt)) => {
                let prompt = Value::from(format!("{prompt}{}", sent.content));
                (with_fields(&self.body, [("prompt", prompt.clone())]), prompt)
            }
            _ => return Ok(None),
        };
        if !prompt
            .as_str()
            .is_some_and(|text| text.trim_end().ends_with(sent.end()))
        {
            return Ok(None);
        }
        let tokens = count_tokens(self.server, &prompt).await?;
        let demand = self.admission.demand(vec![tokens], 1).ok();
        Ok(demand.map(|demand| (body, demand)))
    }

    /// The prompt that the chat template makes of a request, tools included.
    async fn render(&self, body: Bytes) -> Result<Value, Trouble> {
        let rendered = self.server.post("/apply-template", body).await?.whole().await?;
        let mut rendered: Value = serde_json::from_slice(&rendered).unwrap_or_default();
        let prompt = rendered.get_mut("prompt").map(Value::take);
        prompt.ok_or_else(|| Trouble::Nonsense("its server did not apply the chat template".to_owned()))
    }

    async fn start(&self, body: &[u8], demand: Demand, limit: u32) -> Result<Reading<'_>, Trouble> {
        // `n_predict` overrides `max_tokens` and `max_completion_tokens`.
        let body = with_fields(body, [("n_predict", limit.into())]);
        let (path, tokens) = (self.endpoint.path(), demand.tokens(limit));
        let reply = match demand.choices {
            1 => self.admission.post(self.server, path, body, tokens).await?,
            _ => self.admission.post_alone(self.server, path, body).await?,
        };
        Ok(Reading::new(reply, self.status))
    }

    async fn send(&self, bytes: Bytes) -> Result<(), Trouble> {
        self.client.send(bytes).await.map_err(|_| disconnected())
    }
}

/// A number that is not negative, rounded down as the server does.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates"
)]
fn whole(value: &Value) -> Option<u32> {
    let number = value.as_f64().filter(|number| *number >= 0.0);
    number.map(|number| number as u32)
}

/// A JSON object with fields appended; the server takes the last of two with the same name. Parsing and writing the object would
/// reorder the properties of its schemas, which the response follows.
fn with_fields(object: &[u8], fields: impl IntoIterator<Item = (&'static str, Value)>) -> Bytes {
    let Some(open) = object.trim_ascii_end().strip_suffix(b"}") else {
        return Bytes::copy_from_slice(object);
    };
    let mut extended = open.trim_ascii_end().to_vec();
    for (name, value) in fields {
        let comma = if extended.ends_with(b"{") { "" } else { "," };
        extended.extend_from_slice(format!("{comma}\"{name}\":{value}").as_bytes());
    }
    extended.push(b'}');
    extended.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appended_fields_leave_the_request_as_it_came() {
        let extended = |object: &str| with_fields(object.as_bytes(), [("n_predict", 7.into())]);
        assert_eq!(
            extended("{\"b\":{},\"a\":1 }\n"),
            r#"{"b":{},"a":1,"n_predict":7}"#
        );
        assert_eq!(extended("{ }"), r#"{"n_predict":7}"#);
    }

    #[test]
    fn the_limit_is_read_as_the_server_reads_it() {
        let limit = |body: Value| serde_json::from_value::<Fields>(body).unwrap().limit();
        assert_eq!(
            limit(json!({ "max_tokens": 1, "max_completion_tokens": 2.5 })),
            Some(2)
        );
        assert_eq!(limit(json!({ "max_tokens": 1, "n_predict": null })), Some(1));
        assert_eq!(limit(json!({ "max_tokens": 1, "n_predict": -1 })), None);
        assert_eq!(limit(json!({})), None);
    }
}
