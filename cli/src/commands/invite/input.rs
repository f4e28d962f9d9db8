//! Reads an invite from standard input, also if it was wrapped over several lines.

use std::io::IsTerminal as _;
use std::os::fd::{AsFd as _, BorrowedFd};

use anyhow::Context as _;
use fieldmark_protocol::invite::{Invite, InviteError};
use rustix::io::retry_on_intr;

/// Longest text that is read, in bytes.
const TEXT_BYTES_MAX: usize = 64 * 1024;
/// Most lines that are read.
const LINES_MAX: usize = 1024;

/// Asks for the invite.
pub(super) fn ask() -> anyhow::Result<String> {
    let input = std::io::stdin();
    if input.is_terminal() {
        crate::output::prompt("Paste the line that `fieldmark invite` printed on the other machine: ");
    }
    read(input.as_fd())
}

/// Reads until the invite is complete or an empty line follows it. The rest of the input is left for others.
fn read(input: BorrowedFd<'_>) -> anyhow::Result<String> {
    let mut text = String::new();
    for _ in 0..LINES_MAX {
        let line = read_line(input, TEXT_BYTES_MAX.saturating_sub(text.len()))?;
        let (is_first, is_blank) = (text.trim().is_empty(), line.trim().is_empty());
        text.push_str(&line);
        let continues = if is_blank {
            is_first
        } else {
            matches!(Invite::read(&text), Err(InviteError::Damaged))
        };
        if !continues || !line.ends_with('\n') {
            break;
        }
        if is_first && !is_blank && input.is_terminal() {
            crate::output::prompt("Reading the rest of the invite; an empty line ends it.\n");
        }
    }
    Ok(text)
}

/// Reads one line with its line feed, unbuffered.
fn read_line(input: BorrowedFd<'_>, bytes_max: usize) -> anyhow::Result<String> {
    let (mut line, mut byte) = (Vec::<u8>::new(), [0_u8]);
    while line.len() < bytes_max && !line.ends_with(b"\n") {
        let count = retry_on_intr(|| rustix::io::read(input, &mut byte));
        if count.context("cannot read the invite")? == 0 {
            break;
        }
        line.extend(byte);
    }
    String::from_utf8(line).context("the invite is not UTF-8 text")
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use fieldmark_protocol::SecretKey;

    use super::*;

    #[test]
    fn a_wrapped_invite_is_read_to_its_end_and_no_further() {
        let line = fieldmark_protocol::invite::signed(&[], &SecretKey::from_seed(&[7; 32]));
        let (start, end) = line.split_at(72);
        for text in [format!("\r\n{start}\r\n{end}\r\n"), format!("{start}\n\n")] {
            let (reader, mut writer) = std::io::pipe().unwrap();
            write!(writer, "{text}rest").unwrap();
            drop(writer);
            assert_eq!(read(reader.as_fd()).unwrap(), text);
            assert_eq!(std::io::read_to_string(reader).unwrap(), "rest");
        }
    }
}
