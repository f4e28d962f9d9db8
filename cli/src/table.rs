//! Tables for people: columns as wide as their longest cell, and on a terminal as narrow as it takes, with cells that wrap.
//! Programs read lines, so nothing wraps elsewhere.

use comfy_table::presets::NOTHING;
use comfy_table::{ContentArrangement, Table};

use crate::text::plain;

/// A table with a header.
pub(crate) fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let terminal = rustix::termios::tcgetwinsize(std::io::stdout()).ok();
    laid_out(
        header,
        rows,
        terminal.map(|size| size.ws_col).filter(|width| *width > 0),
    )
}

/// A table of at least one row, whose cells carry the names of their columns.
pub(crate) fn columns<'a>(rows: impl Iterator<Item = Vec<(&'a str, String)>>) -> String {
    let (mut headers, rows): (Vec<Vec<&str>>, Vec<Vec<String>>) = rows
        .map(|row| row.into_iter().unzip::<_, _, Vec<_>, Vec<_>>())
        .unzip();
    table(&headers.pop().unwrap_or_default(), &rows)
}

fn laid_out(header: &[&str], rows: &[Vec<String>], width: Option<u16>) -> String {
    let mut table = Table::new();
    table
        .load_style(NOTHING)
        .set_header(header.iter().map(|name| name.trim()));
    for row in rows {
        table.add_row(row.iter().map(|cell| plain(cell)));
    }
    match width {
        Some(width) => table
            .set_content_arrangement(ContentArrangement::Dynamic)
            .set_width(width),
        None => table.set_content_arrangement(ContentArrangement::Disabled),
    };
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows() -> [Vec<String>; 2] {
        [["a\u{1b}[31m", "1"], ["longer words here", "22"]].map(|row| row.map(str::to_owned).to_vec())
    }

    #[test]
    fn columns_align_and_escapes_do_not_reach_the_terminal() {
        let text = laid_out(&["name", "n"], &rows(), None);
        assert!(!text.contains('\u{1b}'));
        assert_eq!(text.lines().nth(2), Some("longer words here  22"));
    }

    #[test]
    fn cells_wrap_where_the_terminal_ends() {
        let text = laid_out(&["name", "n"], &rows(), Some(18));
        assert!(text.lines().all(|line| line.chars().count() <= 18), "{text}");
        assert!(text.contains("here") && text.contains("22"), "{text}");
    }
}
