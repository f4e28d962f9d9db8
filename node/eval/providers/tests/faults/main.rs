//! What happens when a server fails: nothing is lost, no answer is made up, and whoever waits learns why.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "the helpers of tests may fail as tests do"
)]

mod cache;
mod command;
mod engines;
mod refusals;
mod server;
mod truncation;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use fieldmark_prompts::{Message, Parameters, Question, Reply, Role};
use fieldmark_providers::{
    Effort, NoModel, Served, Server, ServerError, Stopped, Unanswered, ask_all, that_have,
};
use serde_json::{Value, json};
use server::{Answer, Faulty, full, says};

fn questions(count: usize) -> Vec<Question> {
    let question = |number: usize| Question {
        messages: vec![Message {
            role: Role::User,
            content: number.to_string(),
        }],
        parameters: Parameters::default(),
        schema: None,
        wants_likely: false,
        repetition: 0,
        recorded: Default::default(),
    };
    (0..count).map(question).collect()
}

fn served(servers: &[&Faulty]) -> Vec<Served> {
    let servers: Vec<Server> = servers
        .iter()
        .map(|server| Server::at(&server.url(), None, &[]).unwrap())
        .collect();
    that_have("smol", &servers).unwrap().served
}

type Replies = Vec<Option<Result<Reply, Unanswered>>>;

fn ask(servers: &[&Faulty], count: usize, at_once: usize) -> (Replies, Result<(), Stopped>) {
    let mut replies: Replies = vec![None; count];
    let effort = Effort {
        at_once: Some(at_once),
        ..Effort::default()
    };
    let ended = ask_all(
        &served(servers),
        questions(count),
        &effort,
        &AtomicBool::new(false),
        |at, reply| {
            assert!(
                replies[at].replace(reply).is_none(),
                "question {at} is heard of twice"
            )
        },
    );
    (replies, ended)
}

/// The answer to each question is its own text, unless `fault` has another.
fn echo(fault: impl Fn(usize) -> Option<Answer> + Send + Sync + 'static) -> Faulty {
    Faulty::start(move |question: &Value, number| {
        fault(number).unwrap_or_else(|| says(question["messages"][0]["content"].as_str().unwrap()))
    })
}

fn assert_all_answered(replies: &Replies) {
    for (at, reply) in replies.iter().enumerate() {
        assert_eq!(reply.as_ref().unwrap().as_ref().unwrap().text, at.to_string());
    }
}

#[test]
fn every_question_is_answered_in_spite_of_passing_faults() {
    let server = echo(|number| match number {
        1 => Some(Answer::Half),
        3 => Some(Answer::Nothing),
        5 => Some(full(200, &json!({ "model": "smol", "choices": [] }))),
        7 => Some(full(502, &json!({ "error": "bad gateway" }))),
        9 => Some(Answer::Full(200, "", "<html>sign in</html>".to_owned())),
        _ => None,
    });
    let (replies, ended) = ask(&[&server], 40, 4);
    ended.unwrap();
    assert_all_answered(&replies);
    assert_eq!(server.asked().len(), 45);
}

#[test]
fn a_busy_server_is_left_alone_and_asked_again() {
    let busy = |headers| Some(Answer::Full(429, headers, r#"{"error":"slow down"}"#.to_owned()));
    let server = echo(move |number| match number {
        2 => busy("retry-after: 1\r\n"),
        12 => busy(""),
        22 => busy("retry-after: Thu, 24 Dec 2020 17:00:00 GMT\r\n"),
        _ => None,
    });
    let (replies, ended) = ask(&[&server], 40, 4);
    ended.unwrap();
    assert_all_answered(&replies);
    assert_eq!(server.asked().len(), 43);
}

#[test]
fn servers_share_the_work_and_one_may_fail() {
    let good = echo(|_| None);
    let bad = echo(|number| (number > 4).then(|| full(401, &json!({ "error": "the key ended" }))));
    let (replies, ended) = ask(&[&good, &bad], 60, 2);
    ended.unwrap();
    assert_all_answered(&replies);
    assert!(bad.asked().len() > 4 && good.asked().len() > 4);
}

#[test]
fn a_refused_question_leaves_the_others_alone() {
    let server = Faulty::start(|question, _| match question["messages"][0]["content"].as_str() {
        Some("20") => full(400, &json!({ "error": { "message": "the input is too long" } })),
        Some("21") => full(500, &json!({ "error": "no grammar" })),
        _ => says("yes"),
    });
    let (replies, ended) = ask(&[&server], 40, 1);
    ended.unwrap();
    let refused = |at: usize| replies[at].clone().unwrap().unwrap_err().reason;
    assert_eq!(refused(20), "the server returned 400: the input is too long");
    assert_eq!(refused(21), "the server returned 500: no grammar");
    assert_eq!(replies.iter().flatten().filter(|reply| reply.is_ok()).count(), 38);
}

#[test]
fn a_server_that_refuses_everything_is_given_up() {
    let server = Faulty::start(|_, _| {
        full(
            400,
            &json!({ "error": { "message": "logprobs are not supported" } }),
        )
    });
    let (replies, ended) = ask(&[&server], 100, 1);
    let stopped = ended.unwrap_err();
    assert_eq!((stopped.model.as_str(), server.asked().len()), ("smol", 10));
    assert_eq!(
        stopped.reason,
        "the server returned 400: logprobs are not supported"
    );
    assert_eq!(replies.iter().flatten().count(), 10);
}

#[test]
fn another_model_than_asked_for_ends_the_run() {
    let message = json!({ "content": "yes" });
    let answer = json!({ "model": "tiny", "choices": [{ "message": message }] });
    let server = Faulty::start(move |_, _| full(200, &answer));
    let (replies, ended) = ask(&[&server], 10, 1);
    assert_eq!(
        ended.unwrap_err().reason,
        "the response came from 'tiny' instead of 'smol'"
    );
    assert!(replies.iter().all(Option::is_none));
}

#[test]
fn a_run_ends_without_waiting_for_a_slow_answer_and_keeps_those_that_arrived() {
    static RELEASED: (Mutex<bool>, Condvar) = (Mutex::new(false), Condvar::new());
    let server = echo(|number| {
        if number == 3 {
            let released = RELEASED.0.lock().unwrap();
            drop(RELEASED.1.wait_while(released, |released| !*released).unwrap());
        }
        None
    });
    let is_over = AtomicBool::new(false);
    let mut heard = Vec::new();
    let effort = Effort {
        at_once: Some(1),
        ..Effort::default()
    };
    let take = |at, reply: Result<Reply, Unanswered>| {
        heard.push((at, reply.unwrap().text));
        is_over.store(heard.len() == 3, Ordering::Relaxed);
    };
    ask_all(&served(&[&server]), questions(10), &effort, &is_over, take).unwrap();
    assert_eq!(
        heard,
        [(0, "0".to_owned()), (1, "1".to_owned()), (2, "2".to_owned())]
    );
    *RELEASED.0.lock().unwrap() = true;
    RELEASED.1.notify_all();
}

#[test]
fn an_answer_that_never_comes_is_given_up() {
    static NEVER: (Mutex<()>, Condvar) = (Mutex::new(()), Condvar::new());
    let server = echo(|number| {
        if matches!(number, 4 | 10 | 11) {
            drop(NEVER.1.wait(NEVER.0.lock().unwrap()).unwrap());
        }
        None
    });
    let effort = Effort {
        at_once: Some(4),
        answer_max: Duration::from_secs(1),
        has_answered: false,
    };
    let mut answered = 0;
    let take = |_, reply: Result<Reply, Unanswered>| answered += usize::from(reply.is_ok());
    let is_over = AtomicBool::new(false);
    ask_all(&served(&[&server]), questions(30), &effort, &is_over, take).unwrap();
    assert_eq!((answered, server.asked().len()), (30, 33));
}

#[test]
fn everything_that_changes_an_answer_reaches_the_server() {
    let server = echo(|_| None);
    let question = Question {
        parameters: Parameters {
            temperature: 0.5,
            top_p: Some(0.9),
            seed: 7,
            max_tokens: Some(16),
            stop: vec!["\n".to_owned()],
        },
        schema: Some(json!({ "type": "object" })),
        wants_likely: true,
        repetition: 2,
        ..questions(1).remove(0)
    };
    served(&[&server])[0]
        .ask(&question, Duration::from_secs(60))
        .unwrap();
    let schema = json!({ "name": "answer", "strict": true, "schema": { "type": "object" } });
    let expected = json!({
        "model": "smol", "messages": [{ "role": "user", "content": "0" }], "stream": false, "temperature": 0.5, "top_p": 0.9,
        "seed": 9, "max_tokens": 16, "stop": ["\n"], "logprobs": true, "top_logprobs": 20,
        "response_format": { "type": "json_schema", "json_schema": schema },
    });
    assert_eq!(server.asked(), [expected]);
}

#[test]
fn what_is_missing_is_said_with_what_there_is() {
    let server = echo(|_| None);
    let there = Server::at(&format!("{}/v1/", server.url()), None, &[]).unwrap();
    let missing = that_have("smoll", std::slice::from_ref(&there)).unwrap_err();
    let place = server.url().replace("http://", "");
    assert_eq!(
        missing.to_string(),
        format!("model 'smoll' not found on any local server; a server at {place} has smol")
    );
    assert!(matches!(that_have("smol", &[]), Err(NoModel::NoServer(_))));
}

#[test]
fn a_model_that_only_seems_to_run_here_is_refused() {
    let pages = &[
        ("/api/version", r#"{"version":"0.24.0"}"#),
        (
            "/api/tags",
            r#"{"models":[{"name":"big:cloud"},{"name":"smol:latest"}]}"#,
        ),
        ("/api/show", r#"{"remote_host":"https://models.example.invalid"}"#),
    ];
    let server = Faulty::with_pages(pages, |_, _| says("yes"));
    let there = Server::at(&server.url(), None, &[]).unwrap();
    let refused = that_have("big:cloud", &[there]).unwrap_err();
    assert!(matches!(&refused, NoModel::Remote { host, .. } if host == "https://models.example.invalid"));
    assert!(server.asked().is_empty());
}

#[test]
fn other_machines_are_not_asked_without_a_word_of_the_user() {
    for host in ["models.example.invalid", "192.0.2.1"] {
        let refused = Server::at(&format!("https://{host}/v1"), Some("secret".to_owned()), &[]).unwrap_err();
        assert!(matches!(&refused, ServerError::Elsewhere { host: named } if named == host));
        assert!(refused.to_string().ends_with(&format!("--send-data-to {host}")));
    }
}

#[test]
fn a_key_is_in_no_message() {
    let server = Faulty::start(|_, _| full(401, &json!({ "error": "wrong key: secret-key" })));
    let there = Server::at(&server.url(), Some("secret-key".to_owned()), &[]).unwrap();
    let served = that_have("smol", &[there]).unwrap().served;
    let refused = served[0]
        .ask(&questions(1)[0], Duration::from_secs(60))
        .unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the server returned 401: wrong key: (API key); set the environment variable FIELDMARK_ENDPOINT_KEY, or the one named with \
         --api-key-env"
    );
    assert!(!format!("{served:?} {refused:?}").contains("secret-key"));
}

#[test]
fn a_parameter_that_a_server_does_not_take_is_left_out() {
    let server = Faulty::start(|question, _| {
        let refused = ["max_tokens", "temperature"]
            .into_iter()
            .find(|name| question.get(*name).is_some());
        match refused {
            Some(name) => full(
                400,
                &json!({ "error": { "message": format!("'{name}' is not supported"), "param": name, "code": "unsupported_parameter" } }),
            ),
            None => says(&question["max_completion_tokens"].to_string()),
        }
    });
    let served = served(&[&server]);
    let mut question = questions(1).remove(0);
    question.parameters.max_tokens = Some(7);
    let longest = Duration::from_secs(10);
    let said = [0, 1].map(|_| served[0].ask(&question, longest).unwrap().text);
    assert_eq!(said, ["7", "7"]);
    assert_eq!(server.asked().len(), 4, "what was refused is not tried again");
}
