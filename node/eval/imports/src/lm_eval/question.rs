//! What a model was asked and what it answered, from `arguments` and `filtered_resps`.
//!
//! A choice among texts is asked as one request for each, and the likeliest is the answer.

use std::borrow::Cow;
use std::fmt;

use serde::de::{self, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::each_element;
use crate::json::Words;

/// The requests of a record.
#[derive(Debug, Default)]
pub(super) struct Asked<'a> {
    /// What the first request says; read where it is wanted, because it is most of the file.
    text: Option<&'a RawValue>,
    /// The text whose likelihood each request asks for; empty ones where texts are written.
    choices: Vec<Cow<'a, str>>,
}

/// Answers of a model, one for each request.
#[derive(Debug, Default)]
pub(super) struct Replies<'a>(Vec<Reply<'a>>);

#[derive(Debug)]
enum Reply<'a> {
    Text(Cow<'a, str>),
    Likelihood(f64),
}

/// The text that a model wrote, before filters; meaningless where it chose among texts.
#[derive(Debug, Default)]
pub(super) struct Written<'a>(Cow<'a, str>);

/// What lm-eval's filters write where they find nothing.
const NOT_FOUND: &str = "[invalid]";

/// What a model answered and should have answered.
pub(super) struct Read<'a> {
    pub(super) answer: Cow<'a, str>,
    /// What a filter found in the answer, or which of several texts it is.
    pub(super) found: Option<Cow<'a, str>>,
    pub(super) truth: Cow<'a, str>,
    /// Whether a filter looked for an answer and found none.
    pub(super) is_unread: bool,
}

impl<'a> Asked<'a> {
    /// What the model was asked first.
    pub(super) fn text(&self) -> Cow<'a, str> {
        let words = self.text.and_then(|text| serde_json::from_str(text.get()).ok());
        words.map_or(Cow::Borrowed(""), |Words(text)| text)
    }

    /// `normalised`: by the length of the texts, as for `acc_norm`.
    pub(super) fn read(
        &self,
        written: Written<'a>,
        replies: Replies<'a>,
        target: Cow<'a, str>,
        normalised: bool,
    ) -> Read<'a> {
        if let Some(answer) = self.likeliest(&replies, normalised) {
            let right = target.parse().ok();
            let right = right.and_then(|place: usize| self.choices.get(place)).cloned();
            return Read {
                found: Some(answer.clone()),
                answer,
                truth: right.unwrap_or(target),
                is_unread: false,
            };
        }
        let found = match replies.0.into_iter().next() {
            Some(Reply::Text(text)) if text != written.0 => Some(text),
            _ => None,
        };
        let is_unread = found.as_deref() == Some(NOT_FOUND);
        Read {
            answer: written.0,
            found: found.filter(|_| !is_unread),
            truth: target,
            is_unread,
        }
    }

    fn likeliest(&self, replies: &Replies<'a>, normalised: bool) -> Option<Cow<'a, str>> {
        if self.choices.len() < 2 || self.choices.len() != replies.0.len() {
            return None;
        }
        let mut best: Option<(f64, &Cow<'a, str>)> = None;
        for (choice, reply) in self.choices.iter().zip(&replies.0) {
            let Reply::Likelihood(likelihood) = reply else {
                return None;
            };
            let likelihood = if normalised {
                likelihood / length(choice)
            } else {
                *likelihood
            };
            if best.is_none_or(|(most, _)| likelihood > most) {
                best = Some((likelihood, choice));
            }
        }
        best.map(|(_, choice)| choice.clone())
    }
}

#[expect(clippy::cast_precision_loss, reason = "texts are short")]
fn length(choice: &str) -> f64 {
    choice.trim_start().chars().count().max(1) as f64
}

impl<'de: 'a, 'a> Deserialize<'de> for Asked<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct AskedVisitor;
        impl<'de> Visitor<'de> for AskedVisitor {
            type Value = Asked<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("requests")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
                let mut asked = Asked::default();
                while fields.next_key::<IgnoredAny>()?.is_some() {
                    asked.add(fields.next_value()?);
                }
                Ok(asked)
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
                let mut asked = Asked::default();
                each_element(&mut parts, |request| asked.add(request))?;
                Ok(asked)
            }
        }
        from.deserialize_any(AskedVisitor)
    }
}

impl<'a> Asked<'a> {
    fn add(&mut self, request: Request<'a>) {
        if self.choices.is_empty() {
            self.text = request.text;
        }
        self.choices.push(request.choice);
    }
}

/// What was said, and the text that was to follow it: two fields since 2024, a list before.
struct Request<'a> {
    text: Option<&'a RawValue>,
    choice: Cow<'a, str>,
}

impl<'de: 'a, 'a> Deserialize<'de> for Request<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct RequestVisitor;
        impl<'de> Visitor<'de> for RequestVisitor {
            type Value = Request<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a request")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
                let (mut text, mut choice) = (None, Cow::Borrowed(""));
                while let Some(Words(name)) = fields.next_key()? {
                    match &*name {
                        "arg_0" => text = Some(fields.next_value()?),
                        "arg_1" => choice = fields.next_value::<Words<'_>>()?.0,
                        _ => {
                            fields.next_value::<IgnoredAny>()?;
                        }
                    }
                }
                Ok(Request { text, choice })
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
                let text = parts.next_element()?;
                let choice = parts.next_element::<Words<'_>>()?.unwrap_or_default().0;
                each_element(&mut parts, |_: IgnoredAny| ())?;
                Ok(Request { text, choice })
            }
        }
        from.deserialize_any(RequestVisitor)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Replies<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct RepliesVisitor;
        impl<'de> Visitor<'de> for RepliesVisitor {
            type Value = Replies<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("answers")
            }

            fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(Replies(vec![Reply::Text(Cow::Borrowed(text))]))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
                Ok(Replies(vec![Reply::Text(Cow::Owned(text.to_owned()))]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
                let mut all = Vec::new();
                each_element(&mut parts, |reply| all.push(reply))?;
                Ok(Replies(all))
            }
        }
        from.deserialize_any(RepliesVisitor)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Written<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct WrittenVisitor;
        impl<'de> Visitor<'de> for WrittenVisitor {
            type Value = Written<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a model response")
            }

            fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(Written(Cow::Borrowed(text)))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
                Ok(Written(Cow::Owned(text.to_owned())))
            }

            fn visit_f64<E: de::Error>(self, _: f64) -> Result<Self::Value, E> {
                Ok(Written::default())
            }

            fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
                Ok(Written::default())
            }

            /// The first answer to the first request.
            fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
                let first = parts.next_element()?.unwrap_or_default();
                each_element(&mut parts, |_: IgnoredAny| ())?;
                Ok(first)
            }
        }
        from.deserialize_any(WrittenVisitor)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Reply<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct ReplyVisitor;
        impl<'de> Visitor<'de> for ReplyVisitor {
            type Value = Reply<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an answer")
            }

            fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(Reply::Text(Cow::Borrowed(text)))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
                Ok(Reply::Text(Cow::Owned(text.to_owned())))
            }

            fn visit_f64<E: de::Error>(self, likelihood: f64) -> Result<Self::Value, E> {
                Ok(Reply::Likelihood(likelihood))
            }

            fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
                Ok(Reply::Text(Cow::Borrowed("")))
            }

            /// A likelihood and whether it is what the model would write; or several texts, of which the first counts.
            fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
                let first = parts.next_element::<Words<'_>>()?.unwrap_or_default().0;
                let second = parts.next_element::<Words<'_>>()?.unwrap_or_default().0;
                each_element(&mut parts, |_: IgnoredAny| ())?;
                let is_likelihood = matches!(&*second, "True" | "False" | "true" | "false");
                Ok(match first.parse() {
                    Ok(likelihood) if is_likelihood => Reply::Likelihood(likelihood),
                    _ => Reply::Text(first),
                })
            }
        }
        from.deserialize_any(ReplyVisitor)
    }
}
