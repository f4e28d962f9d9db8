//! A live page in a real browser, whose node restarts behind a proxy.
//!
//! What this guards: an event source that gets an answer other than 200 is closed for good, and the page would stay as it was
//! until somebody loads it anew.
//!
//! Where Chromium is not installed this says so and ends: see `fieldmark_tests::Browser`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use fieldmark_tests::{Browser, Programs};

const SCRIPT: &str = include_str!("../../../node/pages/src/live.js");
/// How long a page is watched that nothing happens to.
const CALM: Duration = Duration::from_secs(600);

/// A proxy before a node that serves one page.
#[derive(Default)]
struct Proxy {
    read: AtomicUsize,
    watched: AtomicUsize,
}

impl Proxy {
    /// Returns the page's address.
    fn start() -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = format!("http://{}/", listener.local_addr()?);
        let proxy = Arc::new(Self::default());
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let proxy = Arc::clone(&proxy);
                thread::spawn(move || proxy.serve(stream));
            }
        });
        Ok(address)
    }

    fn serve(&self, mut stream: TcpStream) -> Result<()> {
        let mut head = BufReader::new(stream.try_clone()?).lines();
        let first = head.next().transpose()?.unwrap_or_default();
        while head.next().transpose()?.is_some_and(|line| !line.is_empty()) {}
        let mut answer = |status: &str, kind: &str, body: &str| {
            write!(
                stream,
                "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nConnection: close\r\n\r\n{body}"
            )
        };
        if first.starts_with("GET / ") {
            let read = self.read.fetch_add(1, Ordering::Relaxed) + 1;
            let page = format!("<main data-live=\"/live\">read {read} times</main><script>{SCRIPT}</script>");
            answer("200 OK", "text/html", &page)?;
        } else if first.starts_with("GET /live ") {
            match self.watched.fetch_add(1, Ordering::Relaxed) {
                // The node stops, and the browser connects again soon.
                0 => answer("200 OK", "text/event-stream", "retry: 100\n\n")?,
                1 => answer("502 Bad Gateway", "text/plain", "the node does not answer")?,
                _ => {
                    answer("200 OK", "text/event-stream", ":\n\n")?;
                    thread::sleep(CALM);
                }
            }
        } else {
            answer("404 Not Found", "text/plain", "")?;
        }
        Ok(())
    }
}

#[test]
#[ignore = "slow: a browser"]
fn a_page_that_met_a_proxys_error_is_live_again() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let Some(mut browser) = Browser::launch(&programs)? else {
        return Ok(());
    };
    let mut page = browser.open(&Proxy::start()?)?;
    page.wait_for_text("main", "read 2 times")
}
