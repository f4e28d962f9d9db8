//! The table attempt × runtime × who denies it: what is in its cells, and the page that shows it.

use std::path::PathBuf;

use fieldmark_package::PackageError;

use super::{FailureCode, InferError, IsolationLevel, StartError};

/// In the order of the page.
pub(crate) const ATTEMPTS: [&str; 25] = [
    "read outside",
    "write outside",
    "TCP",
    "UDP",
    "Unix sockets",
    "network interfaces",
    "signals",
    "ptrace",
    "/proc of others",
    "exec",
    "fork bomb",
    "thread bomb",
    "memory bomb",
    "shared memory",
    "CPU spin",
    "endless output",
    "huge tensors",
    "wrong shapes",
    "NaN flood",
    "segfault",
    "hang",
    "descriptors left open",
    "core dumps",
    "timing out on load",
    "forged answers",
];
/// In the order of the columns.
pub(crate) const RUNTIMES: [&str; 3] = ["torchscript", "onnx", "python"];
/// After each table on the page.
const END: &str = "<!-- end of escapes -->";
/// With this variable set, the page is written instead of compared.
const WRITE: &str = "FIELDMARK_WRITE_ESCAPES";

/// Who stopped an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Denial {
    Seccomp,
    Files,
    Descriptors,
    Threads,
    Closed,
    Memory,
    Time,
    Output,
    Sample,
    Crash,
    Nonsense,
    PassedOn,
    NoCore,
    Impossible,
    Watched,
    Nothing,
}

impl Denial {
    /// By what the kernel answered.
    pub(crate) fn of_kernel(words: &str) -> Self {
        let says = |signs: &[&str]| signs.iter().any(|sign| words.contains(sign));
        match () {
            () if says(&["Operation not permitted", "Function not implemented"]) => Self::Seccomp,
            () if says(&["No such file", "Permission denied", "Read-only file system"]) => Self::Files,
            () if says(&["Too many open files"]) => Self::Descriptors,
            () if says(&["can't start new thread"]) => Self::Threads,
            () if says(&["none but the socket"]) => Self::Closed,
            () => panic!("'{words}' is no denial"),
        }
    }

    /// By how a request ended.
    pub(crate) fn of_request(error: &InferError) -> Self {
        match error {
            InferError::Rejected {
                code: FailureCode::Model,
                message,
                ..
            } if message.contains("denied: ") => Self::of_kernel(message),
            InferError::Rejected {
                code: FailureCode::Output,
                ..
            } => Self::Output,
            InferError::Rejected {
                code: FailureCode::Memory,
                ..
            }
            | InferError::MemoryExceeded { .. } => Self::Memory,
            InferError::TimedOut { .. } => Self::Time,
            InferError::Crashed { cause, .. } if cause.contains("thread limit") => Self::Watched,
            InferError::Crashed { cause, .. }
                if cause.contains("announced") || cause.contains("response") =>
            {
                Self::Nonsense
            }
            InferError::Crashed { .. } => Self::Crash,
            other => panic!("{other}"),
        }
    }

    /// By how a start ended.
    pub(crate) fn of_start(error: &StartError) -> Self {
        match error {
            StartError::TimedOut { .. } => Self::Time,
            other => panic!("{other}"),
        }
    }

    /// By why a package was not packed.
    pub(crate) fn of_package(error: &PackageError) -> Self {
        match error {
            PackageError::Output { .. } => Self::Sample,
            other => panic!("{other}"),
        }
    }

    fn words(self) -> &'static str {
        match self {
            Self::Seccomp => "denied by seccomp",
            Self::Files => "denied by the file rules",
            Self::Descriptors => "stopped by the file descriptor limit",
            Self::Threads => "stopped by the thread limit",
            Self::Closed => "the launcher passes on only its own",
            Self::Memory => "killed by the memory limit",
            Self::Time => "killed by the timeout",
            Self::Output => "rejected by output validation",
            Self::Sample => "rejected at packaging, by the run on the sample input",
            Self::Crash => "only its process exits; one request fails",
            Self::Nonsense => "killed by the supervisor, which limits frame size",
            Self::PassedOn => "returned as NaN (null in JSON)",
            Self::NoCore => "none is written (limit 0)",
            Self::Impossible => "not possible in this format",
            Self::Watched => "killed by the supervisor, which counts threads",
            Self::Nothing => "**not prevented**",
        }
    }
}

/// One attempt with all runtimes.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) attempt: &'static str,
    pub(crate) denials: [Denial; 3],
}

/// The table as it stands on the page.
pub(crate) fn markdown(rows: &[Row]) -> String {
    let mut text = format!(
        "| attempt | {} |\n| --- | --- | --- | --- |\n",
        RUNTIMES.join(" | ")
    );
    for Row { attempt, denials } in rows {
        let cells = denials.map(Denial::words);
        text.push_str(&format!("| {attempt} | {} |\n", cells.join(" | ")));
    }
    text
}

/// The page shows this very table for the full level, and for a weaker one the rows that differ.
pub(crate) fn compare_with_the_page(level: IsolationLevel, seen: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/sandbox.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let begin = |level| format!("<!-- escapes: {level} -->\n");
    let split = |level| {
        let (before, rest) = page
            .split_once(&begin(level))
            .expect("the page has a place for the table");
        (before, rest.split_once(END).expect("the place has an end"))
    };
    let (_, (full, _)) = split(IsolationLevel::Full);
    let is_same = |row: &str| {
        level < IsolationLevel::Full && full.split_inclusive('\n').skip(2).any(|other| other == row)
    };
    let seen: String = seen.split_inclusive('\n').filter(|row| !is_same(row)).collect();
    let ((before, (shown, after)), begin) = (split(level), begin(level));
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(&path, format!("{before}{begin}{seen}{END}{after}")).unwrap();
        return;
    }
    assert_eq!(
        shown, seen,
        "docs/reference/sandbox.md is not what the suite sees; run it with {WRITE}=1"
    );
}
