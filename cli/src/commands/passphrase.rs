//! Where a passphrase comes from: a file, the environment, or a question on a terminal that does not show what is typed.

use std::fs::File;
use std::io::{IsTerminal as _, Read as _};
use std::os::fd::AsFd;
use std::path::Path;

use anyhow::Context as _;
use rustix::io::retry_on_intr;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use crate::failure::{Exit, Failure};
use crate::output::prompt;

/// Holds the passphrase, for programs.
const VARIABLE: &str = "FIELDMARK_PASSPHRASE";
/// Longest line that is read, in bytes.
const LINE_BYTES_MAX: usize = 1024;
const CTRL_C: u8 = 3;

/// The passphrase. `again` asks for it twice, where it is chosen: nobody sees what they type.
pub(super) fn passphrase(file: Option<&Path>, again: bool) -> anyhow::Result<String> {
    if let Some(path) = file {
        return first_line(path);
    }
    if let Some(set) = std::env::var(VARIABLE).ok().filter(|set| !set.is_empty()) {
        return Ok(set);
    }
    let terminal = std::io::stdin();
    if !terminal.is_terminal() {
        let message = format!(
            "cannot prompt for the passphrase without a terminal; use --passphrase-file or set {VARIABLE}"
        );
        return Err(Failure::usage(message).into());
    }
    let typed = ask(&terminal, "Passphrase: ")?;
    if again && ask(&terminal, "Confirm passphrase: ")? != typed {
        return Err(Failure::usage("the passphrases do not match; nothing was written").into());
    }
    Ok(typed)
}

fn first_line(path: &Path) -> anyhow::Result<String> {
    let failed = || format!("{}: cannot read the passphrase", path.display());
    let file = File::open(path).with_context(failed)?;
    let mut text = String::new();
    let most = u64::try_from(LINE_BYTES_MAX).unwrap_or(u64::MAX);
    file.take(most).read_to_string(&mut text).with_context(failed)?;
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

/// Asks for one line that is not shown. The terminal is left as it was, also after Ctrl-C: that ends the line here and
/// is no signal.
fn ask(terminal: &impl AsFd, question: &str) -> anyhow::Result<String> {
    let failed = "cannot prompt on this terminal";
    let before = tcgetattr(terminal).context(failed)?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = CTRL_C;
    tcsetattr(terminal, OptionalActions::Now, &hidden).context(failed)?;
    prompt(question);
    let mut line = [0; LINE_BYTES_MAX];
    let read = retry_on_intr(|| rustix::io::read(terminal, &mut line));
    tcsetattr(terminal, OptionalActions::Now, &before).context(failed)?;
    prompt("\n");
    let typed = line.get(..read.context(failed)?).unwrap_or_default();
    if typed.is_empty() || typed.contains(&CTRL_C) {
        let mut failure = Failure::new("interrupted", "no passphrase was given; nothing was done");
        failure.exit = Exit::Failed;
        return Err(failure.into());
    }
    let text = std::str::from_utf8(typed).context("the passphrase is not UTF-8 text")?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::thread;
    use std::time::Duration;

    use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

    use super::*;

    /// A terminal, and the hands on its keyboard.
    fn terminal() -> (File, File) {
        let keyboard = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&keyboard).unwrap();
        unlockpt(&keyboard).unwrap();
        let name = ptsname(&keyboard, Vec::new()).unwrap();
        let screen = File::options()
            .read(true)
            .write(true)
            .open(name.to_str().unwrap())
            .unwrap();
        (File::from(keyboard), screen)
    }

    fn typed(keys: &'static [u8]) -> (anyhow::Result<String>, String) {
        let (mut keyboard, screen) = terminal();
        let shows = |screen: &File| tcgetattr(screen).unwrap().local_modes.contains(LocalModes::ECHO);
        assert!(shows(&screen));
        let asked = thread::spawn(move || (ask(&screen, "? "), screen));
        // What is typed before the question would be shown.
        thread::sleep(Duration::from_millis(200));
        keyboard.write_all(keys).unwrap();
        let (answer, mut screen) = asked.join().unwrap();
        assert!(shows(&screen), "the terminal is left as it was");
        screen.write_all(b"end").unwrap();
        let mut seen = [0; 64];
        let length = keyboard.read(&mut seen).unwrap();
        (answer, String::from_utf8_lossy(&seen[..length]).into_owned())
    }

    #[test]
    fn what_is_typed_is_read_and_not_shown() {
        let (answer, seen) = typed(b"correct horse\n");
        assert_eq!(
            (answer.unwrap().as_str(), seen.as_str()),
            ("correct horse", "end")
        );
    }

    #[test]
    fn ctrl_c_ends_the_question() {
        let (answer, _) = typed(b"corr\x03");
        assert!(answer.unwrap_err().to_string().contains("nothing was done"));
    }

    #[test]
    fn a_file_gives_its_first_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "correct horse\nrest\n").unwrap();
        assert_eq!(passphrase(Some(file.path()), true).unwrap(), "correct horse");
    }
}
