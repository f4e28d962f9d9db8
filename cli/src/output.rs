//! The one way this program writes. Results go to standard output, everything else to standard error;
//! with `--json` results are JSON and progress is silent, or with `--progress` lines of JSON. A reader that went away
//! ends the output, not with an error.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use fieldmark_api::notices::{Level, Notice};
use fieldmark_results::Conclusion;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, TermLike};
use serde::Serialize;
use serde_json::{Value, json};

use crate::args::scopes::{Fact, Invocation};
use crate::text::{inert, inert_json, plain};

/// Times a second that a program is told of progress.
const PROGRESS_HZ: u8 = 5;

/// Where and how to write.
#[derive(Debug, Clone)]
pub(crate) struct Output {
    json: bool,
    quiet: bool,
    terminal: bool,
    /// Whether a program wants to hear of progress.
    progress: bool,
    invocation: Arc<Mutex<Invocation>>,
    /// Microseconds in [`Output::apart`].
    apart: Arc<AtomicU64>,
}

impl Output {
    pub(crate) fn new(json: bool, quiet: bool) -> Self {
        Self {
            json,
            quiet,
            terminal: io::stderr().is_terminal(),
            progress: false,
            invocation: Arc::default(),
            apart: Arc::default(),
        }
    }

    /// With `--json`, progress as lines of JSON on standard error.
    pub(crate) fn with_progress(self, progress: bool) -> Self {
        Self { progress, ..self }
    }

    /// Warns about the options of this command line that have no effect.
    pub(crate) fn with_invocation(self, invocation: Invocation) -> Self {
        Self {
            invocation: Arc::new(Mutex::new(invocation)),
            ..self
        }
    }

    /// Whether the user gave an option, which its value cannot show if it has a default.
    pub(crate) fn is_given(&self, option: &str) -> bool {
        let invocation = self.invocation.lock().unwrap_or_else(PoisonError::into_inner);
        invocation.has(option)
    }

    /// Records what decides whether options apply.
    pub(crate) fn observe(&self, facts: &[(Fact, bool)]) {
        let mut invocation = self.invocation.lock().unwrap_or_else(PoisonError::into_inner);
        for (fact, holds) in facts {
            invocation.observe(*fact, *holds);
        }
    }

    /// Warns before the work starts. Each fact must have been observed for all models, or for none.
    pub(crate) fn warn_unused(&self) {
        // With plain --json, the standard error of a failure is one JSON document.
        if !self.json || self.progress {
            self.succeeded();
        }
    }

    /// The command has ended, or its server is ready: prints the remaining warnings about options.
    pub(crate) fn succeeded(&self) {
        let mut invocation = self.invocation.lock().unwrap_or_else(PoisonError::into_inner);
        for warning in invocation.take_warnings() {
            self.clone()
                .with_progress(self.progress || !self.quiet)
                .warning(&warning);
        }
    }

    pub(crate) fn is_json(&self) -> bool {
        self.json
    }

    /// A result: JSON for programs, or text for people.
    pub(crate) fn result(&self, value: &impl Serialize, text: impl FnOnce() -> String) -> anyhow::Result<()> {
        if self.json {
            self.raw(&(inert_json(&serde_json::to_string_pretty(value)?) + "\n"))
        } else {
            let text = inert(&text());
            self.raw(&format!("{}\n", text.trim_end()))
        }
    }

    /// One event of many: a line of JSON for programs, or text for people.
    pub(crate) fn event(&self, value: &impl Serialize, text: impl FnOnce() -> String) -> anyhow::Result<()> {
        if self.json {
            self.raw(&(inert_json(&serde_json::to_string(value)?) + "\n"))
        } else {
            self.raw(&(inert(&text()) + "\n"))
        }
    }

    /// Text exactly as it is.
    pub(crate) fn raw(&self, text: &str) -> anyhow::Result<()> {
        let mut out = io::stdout().lock();
        match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Something to know beside the result.
    pub(crate) fn note(&self, text: &str) {
        if !self.quiet && !self.json {
            Self::err(&inert(text));
        }
    }

    /// A warning that must be seen before the command ends. With `--json --progress` it is a line of JSON.
    pub(crate) fn warning(&self, text: &str) {
        if self.json && self.progress {
            Self::err(&inert_json(&json!({ "warning": text }).to_string()));
        }
        self.note(&format!("warning: {}", plain(text)));
    }

    /// With `--json`, the alerts as warnings, which the Python module raises. A text result has them itself.
    pub(crate) fn alerts(&self, notices: &[Notice]) {
        let alerts = notices
            .iter()
            .filter(|notice| self.json && notice.level() == Level::Alert);
        alerts.for_each(|alert| self.warning(&alert.to_string()));
    }

    /// The notes and warnings of a result. The Python module shows only the warnings.
    pub(crate) fn caveats(&self, conclusion: &Conclusion) {
        conclusion.notes.iter().for_each(|note| self.note(note));
        for warning in &conclusion.warnings {
            self.warning(&warning.message);
        }
    }

    /// Whether a user at a terminal sees notes and progress.
    pub(crate) fn is_watched(&self) -> bool {
        self.terminal && !self.json && !self.quiet
    }

    /// Whether a user at a terminal can answer a question.
    pub(crate) fn can_ask(&self) -> bool {
        self.is_watched() && io::stdin().is_terminal()
    }

    /// Asks a yes-or-no question, with no as the default. `None` if no user is at a terminal.
    pub(crate) fn confirm(&self, question: &str) -> io::Result<Option<bool>> {
        if !self.can_ask() {
            return Ok(None);
        }
        self.note(&format!("{question} [y/N]"));
        let mut answer = String::new();
        self.apart(|| io::stdin().read_line(&mut answer))?;
        Ok(Some(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")))
    }

    /// Runs a wait for the user or for a fixed time, which a join does not count as reading.
    pub(crate) fn apart<T>(&self, wait: impl FnOnce() -> T) -> T {
        let (began, result) = (Instant::now(), wait());
        let micros = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.apart.fetch_add(micros, Ordering::Relaxed);
        result
    }

    /// The total time of those waits.
    pub(crate) fn time_apart(&self) -> Duration {
        Duration::from_micros(self.apart.load(Ordering::Relaxed))
    }

    /// Why it failed, with the causes behind it.
    pub(crate) fn error(&self, code: &str, error: &anyhow::Error) {
        if self.json {
            let json = json!({ "error": { "code": code, "message": causes(error) } }).to_string();
            Self::err(&inert_json(&json));
        } else {
            Self::err(&inert(&format!("error: {}", causes(error))));
        }
    }

    /// A bar for work of `length` steps; hidden where nobody sees it.
    pub(crate) fn bar(&self, length: u64, what: &str) -> ProgressBar {
        let bar = ProgressBar::with_draw_target(Some(length), self.target());
        self.styled(bar, "{msg} [{bar:30}] {pos}/{len}", what)
    }

    /// A bar for bytes.
    pub(crate) fn bytes_bar(&self, bytes: u64, what: &str) -> ProgressBar {
        let bar = ProgressBar::with_draw_target(Some(bytes), self.target());
        self.styled(
            bar,
            "{msg} [{bar:30}] {bytes}/{total_bytes} {bytes_per_sec}",
            what,
        )
    }

    /// A bar for records, whose number is set once it is known.
    pub(crate) fn records_bar(&self, what: &str) -> ProgressBar {
        let bar = ProgressBar::with_draw_target(Some(0), self.target());
        bar.enable_steady_tick(Duration::from_millis(100));
        let template = "{spinner} {msg} [{bar:30}] {human_pos}/{human_len} records, {per_sec}, {eta} left";
        self.styled(bar, template, what)
    }

    /// A spinner for work of unknown length.
    pub(crate) fn spinner(&self, what: &str) -> ProgressBar {
        let bar = ProgressBar::with_draw_target(None, self.target());
        bar.enable_steady_tick(Duration::from_millis(100));
        self.styled(bar, "{spinner} {msg} {elapsed}", what)
    }

    /// Shows a spinner while `work` runs.
    pub(crate) fn during<T>(&self, what: &str, work: impl FnOnce() -> T) -> T {
        let spinner = self.spinner(what);
        let result = work();
        spinner.finish_and_clear();
        result
    }

    fn styled(&self, bar: ProgressBar, template: &str, what: &str) -> ProgressBar {
        // Templates are constants; one that did not parse would leave the default style.
        let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
        bar.with_style(style.progress_chars("=> "))
            .with_message(what.to_owned())
    }

    fn target(&self) -> ProgressDrawTarget {
        if self.is_watched() {
            ProgressDrawTarget::stderr()
        } else if self.json && self.progress {
            ProgressDrawTarget::term_like_with_hz(Box::new(ProgressLines), PROGRESS_HZ)
        } else {
            ProgressDrawTarget::hidden()
        }
    }

    fn err(text: &str) {
        // There is nowhere left to say that standard error is closed.
        let _ = writeln!(io::stderr().lock(), "{text}");
    }
}

/// Where bars are drawn for a program: each state is a line of JSON, and the program shows it in its own way.
#[derive(Debug)]
struct ProgressLines;

impl TermLike for ProgressLines {
    fn width(&self) -> u16 {
        100
    }

    fn move_cursor_up(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_down(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_right(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_left(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.write_str(text)
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        let text = text.trim();
        if !text.is_empty() {
            Output::err(&inert_json(&json!({ "progress": text }).to_string()));
        }
        Ok(())
    }

    fn clear_line(&self) -> io::Result<()> {
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Adds a field to a result that is a JSON object.
pub(crate) fn add_field(result: &mut Value, name: &str, value: impl Serialize) {
    if let Some(fields) = result.as_object_mut() {
        fields.insert(name.to_owned(), json!(value));
    }
}

/// Prints a question without a line break. If standard error is closed, the answer counts all the same.
pub(crate) fn prompt(question: &str) {
    let _ = io::stderr().write_all(question.as_bytes());
}

/// An error with its causes, none said twice.
pub(crate) fn causes(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    let refused = error.downcast_ref::<fieldmark_results::CommandError>();
    crate::advice::advised(&text, refused.and_then(|refused| refused.remedy.as_deref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_said_once() {
        let inner = io::Error::other("disk full");
        let error = anyhow::Error::from(inner).context("cannot write board.html");
        assert_eq!(causes(&error), "cannot write board.html: disk full");
        let error = anyhow::anyhow!("disk full").context("cannot write: disk full");
        assert_eq!(causes(&error), "cannot write: disk full");
    }
}
