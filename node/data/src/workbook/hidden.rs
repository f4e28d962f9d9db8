//! The rows that a filter or a person has hidden in an `.xlsx` or `.ods` sheet, which `calamine` does not report.

use std::io::{BufReader, Cursor};
use std::ops::Range;

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};
use zip::ZipArchive;

use super::sheet::CELLS_MAX;

type Archive<'b> = ZipArchive<Cursor<&'b [u8]>>;

/// The hidden rows of a sheet, counted from 0; none in an `.xls` file.
pub(super) fn rows(workbook: &[u8], sheet: &str) -> Vec<Range<u32>> {
    let Ok(mut archive) = ZipArchive::new(Cursor::new(workbook)) else {
        return Vec::new();
    };
    let entry = xlsx_entry(&mut archive, sheet).unwrap_or_else(|| "content.xml".to_owned());
    let (mut hidden, mut next, mut is_in_sheet) = (Vec::new(), 0_u32, false);
    visit(&mut archive, &entry, |name, element| {
        let value = |name: &str| attribute(element, name);
        let number = |name: &str| value(name)?.parse::<u32>().ok();
        let (first, count, is_hidden) = match name {
            "row" => (
                number("r").map_or(next, |row| row.saturating_sub(1)),
                1,
                matches!(value("hidden").as_deref(), Some("1" | "true")),
            ),
            "table-row" if is_in_sheet => (
                next,
                number("number-rows-repeated").unwrap_or(1),
                matches!(value("visibility").as_deref(), Some("collapse" | "filter")),
            ),
            "table" => {
                is_in_sheet = value("name").as_deref() == Some(sheet);
                return;
            }
            _ => return,
        };
        // Rows never overlap, however they are numbered.
        let first = first.max(next);
        next = first.saturating_add(count);
        if is_hidden && hidden.len() < CELLS_MAX {
            hidden.push(first..next);
        }
    });
    hidden
}

/// The entry of an `.xlsx` archive that holds a sheet.
fn xlsx_entry(archive: &mut Archive<'_>, sheet: &str) -> Option<String> {
    let mut look_up = |entry: &str, (key, wanted): (&str, &str), result: &str| {
        let mut found = None;
        visit(archive, entry, |_, element| {
            if found.is_none() && attribute(element, key).as_deref() == Some(wanted) {
                found = attribute(element, result);
            }
        });
        found
    };
    let id = look_up("xl/workbook.xml", ("name", sheet), "id")?;
    let target = look_up("xl/_rels/workbook.xml.rels", ("Id", &id), "Target")?;
    Some(
        target
            .strip_prefix('/')
            .map_or_else(|| format!("xl/{target}"), str::to_owned),
    )
}

/// Passes each element of an entry, with its local name, to `each`. Invalid XML is reported when the sheet is read.
fn visit(archive: &mut Archive<'_>, entry: &str, mut each: impl FnMut(&str, &BytesStart<'_>)) {
    let Ok(entry) = archive.by_name(entry) else { return };
    let (mut reader, mut buffer) = (Reader::from_reader(BufReader::new(entry)), Vec::new());
    loop {
        buffer.clear();
        match reader.read_event_into(&mut buffer) {
            Ok(Event::Start(element) | Event::Empty(element)) => {
                each(element.local_name().as_ref(), &element)
            }
            Ok(Event::Eof) | Err(_) => return,
            Ok(_) => {}
        }
    }
}

fn attribute(element: &BytesStart<'_>, name: &str) -> Option<String> {
    let mut attributes = element.attributes();
    let found = (attributes.with_checks(false).map_while(Result::ok))
        .find(|attribute| attribute.key.local_name().as_ref() == name)?;
    Some(unescape(&found.value).ok()?.into_owned())
}
