//! A server of one language model that fails on purpose.

use std::io::{BufRead, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use serde_json::{Value, json};

/// What comes back for a question.
#[derive(Debug, Clone)]
pub(crate) enum Answer {
    /// A status, further headers and a body.
    Full(u16, &'static str, String),
    /// Half of the answer "yes", then the connection is closed.
    Half,
    /// The connection is closed.
    Nothing,
}

/// A server that lists the model `smol`.
#[derive(Debug)]
pub(crate) struct Faulty {
    address: SocketAddr,
    asked: Arc<Mutex<Vec<Value>>>,
}

impl Faulty {
    /// `answer` gets each question's body and its number.
    pub(crate) fn start(answer: impl Fn(&Value, usize) -> Answer + Send + Sync + 'static) -> Self {
        Self::with_pages(&[], answer)
    }

    /// Answers further paths with fixed texts.
    pub(crate) fn with_pages(
        pages: &'static [(&'static str, &'static str)],
        answer: impl Fn(&Value, usize) -> Answer + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let faulty = Self {
            address: listener.local_addr().unwrap(),
            asked: Arc::default(),
        };
        let (asked, answer) = (Arc::clone(&faulty.asked), Arc::new(answer));
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (asked, answer) = (Arc::clone(&asked), Arc::clone(&answer));
                thread::spawn(move || serve(&stream, &asked, pages, &*answer));
            }
        });
        faulty
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The bodies of all questions until now.
    pub(crate) fn asked(&self) -> Vec<Value> {
        self.asked.lock().unwrap().clone()
    }
}

/// The answer of a server that does its work.
pub(crate) fn says(text: &str) -> Answer {
    let message = json!({ "role": "assistant", "content": text });
    full(
        200,
        &json!({ "model": "smol", "choices": [{ "finish_reason": "stop", "message": message }] }),
    )
}

pub(crate) fn full(status: u16, body: &Value) -> Answer {
    Answer::Full(status, "", body.to_string())
}

fn serve(
    stream: &TcpStream,
    asked: &Mutex<Vec<Value>>,
    pages: &[(&str, &str)],
    answer: &dyn Fn(&Value, usize) -> Answer,
) {
    let mut reader = BufReader::new(stream);
    while let Some((path, body)) = request(&mut reader) {
        let page = pages.iter().find(|(at, _)| *at == path);
        let answer = if let Some((_, text)) = page {
            Answer::Full(200, "", (*text).to_owned())
        } else if path.ends_with("/chat/completions") || path == "/api/chat" || path == "/v1/embeddings" {
            let body = serde_json::from_slice(&body).unwrap();
            let number = {
                let mut asked = asked.lock().unwrap();
                asked.push(body);
                asked.len() - 1
            };
            let body = asked.lock().unwrap()[number].clone();
            answer(&body, number)
        } else if path == "/v1/models" {
            full(
                200,
                &json!({ "object": "list", "data": [{ "id": "smol", "owned_by": "me" }] }),
            )
        } else {
            full(404, &json!({ "error": "not found" }))
        };
        let mut stream = stream;
        match answer {
            Answer::Full(status, headers, body) => {
                let length = body.len();
                let head = format!("HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n{headers}\r\n");
                if stream.write_all(format!("{head}{body}").as_bytes()).is_err() {
                    return;
                }
            }
            Answer::Half => {
                let _ = stream
                    .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 900\r\n\r\n{\"model\":\"smol\",\"choi");
                return;
            }
            Answer::Nothing => return,
        }
    }
}

/// Path and body of the next request.
fn request(reader: &mut impl BufRead) -> Option<(String, Vec<u8>)> {
    let mut line = String::new();
    reader.read_line(&mut line).ok().filter(|read| *read > 0)?;
    let path = line.split(' ').nth(1)?.to_owned();
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        let line = line.trim().to_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().ok()?;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    Some((path, body))
}
