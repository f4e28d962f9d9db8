//! Which responses are reused, and that every reuse is reported.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use fieldmark_providers::{Responses, Served, Server, SessionError, Watcher, that_have};
use serde_json::json;

use crate::command::{BRIEF, DIGEST, ENDLESS, Home, Log, assert_note, generated, limited, model, truncated};
use crate::server::{Faulty, full, says};

fn interrupt(home: &Home, served: &[Served]) {
    let mut log = Log {
        stop_after: Some(1),
        ..Log::default()
    };
    let message = "stopped: 1 of 4 responses from smol are cached; rerun the same command to resume";
    assert_eq!(
        home.watched(served, &limited(4, 64), &mut log).unwrap_err(),
        SessionError::Interrupted(message.to_owned())
    );
}

fn texts(responses: &Responses) -> Vec<&str> {
    responses
        .replies
        .iter()
        .map(|reply| reply.as_ref().unwrap().text.as_str())
        .collect()
}

/// A llama-server that has loaded this file.
fn llama(path: &str) -> Faulty {
    let properties = json!({ "build_info": "b1", "model_path": path }).to_string();
    Faulty::with_pages(vec![("/props", &*properties.leak())].leak(), |_, _| says("yes"))
}

#[test]
fn retrained_weights_without_a_digest_are_queried_again() {
    let server = Faulty::start(|_, number| says(if number < 2 { "old" } else { "new" }));
    let home = Home::new();
    assert_eq!(texts(&home.run(&server, &limited(2, 64))), ["old", "old"]);
    let second = home.run(&server, &limited(2, 64));
    assert_eq!((texts(&second), second.reused()), (vec!["new", "new"], 0));
    assert_eq!(home.0.path().read_dir().unwrap().count(), 0);
}

#[test]
fn an_interrupted_run_is_resumed_once_and_only_by_the_same_run() {
    let (server, other, home) = (crate::echo(|_| None), crate::echo(|_| None), Home::new());
    interrupt(&home, &model(&server, "smol"));
    assert_eq!(home.run(&other, &limited(4, 64)).reused(), 0, "another server");
    assert_eq!(home.run(&server, &limited(2, 64)).reused(), 0, "other records");
    let resumed = home.run(&server, &limited(4, 64));
    assert_eq!(
        (texts(&resumed), server.asked().len()),
        (vec!["0", "1", "2", "3"], 6)
    );
    assert_note(
        &resumed,
        "1 of 4 responses from smol were reused from the response cache of an interrupted run",
    );
    assert_eq!(home.run(&server, &limited(4, 64)).reused(), 0);
}

#[test]
fn a_run_is_not_resumed_after_the_file_of_the_weights_changed() {
    let weights = tempfile::NamedTempFile::new().unwrap();
    let (server, home) = (llama(weights.path().to_str().unwrap()), Home::new());
    interrupt(&home, &model(&server, "smol"));
    File::set_modified(weights.as_file(), SystemTime::UNIX_EPOCH).unwrap();
    assert_eq!(home.run(&server, &limited(4, 64)).reused(), 0);
}

#[test]
fn two_fine_tunes_with_one_name_do_not_share_the_requests() {
    let mocks = ["a/smol.gguf", "b/smol.gguf", "a/smol.gguf"].map(llama);
    let servers = mocks
        .each_ref()
        .map(|mock| Server::at(&mock.url(), None, &[]).unwrap());
    let found = that_have("smol", &servers).unwrap();
    assert_eq!(
        (found.served.len(), found.others[0].server.url()),
        (2, servers[1].url())
    );
    let responses = Home::new().watched(&found.served, &limited(2, 64), &mut Log::default());
    assert_note(
        &responses.unwrap(),
        "distributed among 2 servers that report no digest",
    );
}

#[test]
fn responses_of_weights_with_a_digest_are_reused_with_a_note() {
    let (server, home) = (Faulty::with_pages(&[DIGEST], |_, _| says("yes")), Home::new());
    assert!(home.run(&server, &limited(3, 64)).notes("smol").is_empty());
    let (mut served, mut log) = (model(&server, "smol"), Log::default());
    let again = home.watched(&served, &limited(3, 128), &mut log).unwrap();
    assert_note(
        &again,
        "3 of 3 responses from smol were reused from the response cache",
    );
    assert!(log.rounds.is_empty(), "the model is not loaded");
    let fresh = home
        .session(true, &log)
        .responses("smol", &served, &limited(3, 64), BRIEF, &mut log);
    assert_eq!((fresh.unwrap().reused(), server.asked().len()), (0, 6));
    served[0].model.digest = Some("retrained".to_owned());
    assert_eq!(
        home.watched(&served, &limited(3, 64), &mut log).unwrap().reused(),
        0
    );
}

#[test]
fn equal_questions_are_sent_once_per_session() {
    let (server, home, mut log) = (crate::echo(|_| None), Home::new(), Log::default());
    let (session, served) = (home.session(true, &log), model(&server, "smol"));
    let mut questions = [limited(2, 64), limited(2, 64)].concat();
    questions[3].repetition = 1;
    for _ in 0..2 {
        let responses = session
            .responses("smol", &served, &questions, BRIEF, &mut log)
            .unwrap();
        assert_eq!(
            (texts(&responses), responses.reused()),
            (vec!["0", "1", "0", "1"], 0)
        );
        assert_eq!(server.asked().len(), 3);
    }
}

#[test]
fn a_cached_truncation_does_not_hide_more_room() {
    let context = Arc::new(AtomicU64::new(500));
    let room = Arc::clone(&context);
    let server = Faulty::with_pages(&[DIGEST], move |request, _| {
        generated(request, 3_000, room.load(Ordering::Relaxed))
    });
    let home = Home::new();
    let small = home.run(&server, &limited(1, 2_000));
    assert_note(
        &small,
        "truncated by the server, usually because the context is full; raise the server's context",
    );
    context.store(ENDLESS, Ordering::Relaxed);
    assert_note(&home.run(&server, &limited(1, 2_000)), "at max_tokens = 2000");
    let requests = server.asked().len();
    let same = home.run(&server, &limited(1, 2_000));
    assert_eq!(
        (truncated(&same), same.reused(), server.asked().len()),
        (1, 1, requests)
    );
    assert_eq!(truncated(&home.run(&server, &limited(1, 4_000))), 0);
    assert_eq!(
        truncated(&home.run(&server, &limited(1, 2_000))),
        1,
        "the complete response is too long for this limit"
    );
}

#[test]
fn a_failed_server_or_watcher_says_why() {
    struct Unloadable;
    impl Watcher for Unloadable {
        fn begin(&mut self, _: usize) -> Result<(), String> {
            Err("out of memory".to_owned())
        }
        fn advance(&mut self) {}
    }
    let server = crate::echo(|number| (number == 2).then(|| full(404, &json!({ "error": "gone" }))));
    let (home, served, mut log) = (Home::new(), model(&server, "smol"), Log::default());
    let unloaded =
        home.session(false, &log)
            .responses("smol", &served, &limited(4, 64), BRIEF, &mut Unloadable);
    assert_eq!(
        unloaded.unwrap_err(),
        SessionError::Failed("out of memory".to_owned())
    );
    let failed = home.watched(&served, &limited(4, 64), &mut log).unwrap_err();
    assert!(
        matches!(&failed, SessionError::Failed(message) if message.contains("2 of 4 responses")),
        "{failed}"
    );
    assert_eq!(home.run(&server, &limited(4, 64)).reused(), 2);
}
