//! What `calamine` does not do for `.ods` files: find merged cells, and bound the size before repeated cells are expanded.

use std::collections::BTreeMap;
use std::io::BufRead;

use calamine::Dimensions;
use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

use super::file::{BYTES_MAX, Problem};
use super::sheet::CELLS_MAX;

/// The merged cells of each sheet in `content.xml`, by the sheet's position.
pub(super) fn merged_cells(content: impl BufRead) -> Result<BTreeMap<usize, Vec<Dimensions>>, Problem> {
    let mut reader = Reader::from_reader(content);
    reader.config_mut().expand_empty_elements = true;
    let (mut scan, mut buffer, mut inner) = (Scan::default(), Vec::new(), Vec::new());
    loop {
        buffer.clear();
        let start = reader.buffer_position();
        let element = match reader.read_event_into(&mut buffer).map_err(Problem::invalid)? {
            Event::Start(element) => element,
            Event::Eof => return Ok(scan.merged),
            _ => continue,
        };
        match element.name().as_ref() {
            "table:table" => scan.next_sheet(),
            "table:table-row" => scan.next_row(count(&element, "table:number-rows-repeated")),
            "table:table-cell" | "table:covered-table-cell" => {
                inner.clear();
                let end = reader.read_to_end_into(element.name(), &mut inner);
                end.map_err(Problem::invalid)?;
                scan.cell(&element, reader.buffer_position().saturating_sub(start))?;
            }
            _ => {}
        }
    }
}

/// A number of rows or columns; 1 where it is not stated.
fn count(element: &BytesStart<'_>, name: &str) -> u32 {
    let attribute = element.try_get_attribute(name).ok().flatten();
    attribute.map_or(1, |count| count.value.parse().unwrap_or(u32::MAX).max(1))
}

#[derive(Debug, Default)]
struct Scan {
    /// Sheets so far, the current one included.
    sheets: usize,
    row: u32,
    row_repeats: u32,
    column: u32,
    /// Rows and columns of the current sheet, up to its last value.
    extent: (u64, u64),
    /// Cells of the sheets before it.
    cells: u64,
    bytes: u64,
    merged: BTreeMap<usize, Vec<Dimensions>>,
}

impl Scan {
    fn next_sheet(&mut self) {
        self.cells += self.extent.0 * self.extent.1;
        self.sheets += 1;
        (self.row, self.row_repeats, self.extent) = (0, 0, (0, 0));
    }

    fn next_row(&mut self, repeats: u32) {
        self.row = self.row.saturating_add(self.row_repeats);
        (self.row_repeats, self.column) = (repeats, 0);
    }

    fn cell(&mut self, cell: &BytesStart<'_>, bytes: u64) -> Result<(), Problem> {
        let (start, repeats) = (
            (self.row, self.column),
            count(cell, "table:number-columns-repeated"),
        );
        self.column = self.column.saturating_add(repeats);
        let is_value =
            |key: &str| key.starts_with("office:") || key.ends_with("value-type") || key == "table:formula";
        if !cell
            .attributes()
            .flatten()
            .any(|attribute| is_value(attribute.key.as_ref()))
        {
            return Ok(());
        }
        let rows = self.row.saturating_add(self.row_repeats.max(1));
        self.extent = (rows.into(), self.extent.1.max(self.column.into()));
        if (self.extent.0 * self.extent.1).saturating_add(self.cells) > CELLS_MAX as u64 {
            return Err(Problem::Cells);
        }
        self.bytes += bytes * u64::from(repeats) * u64::from(self.row_repeats);
        if self.bytes > BYTES_MAX {
            return Err(Problem::Bytes);
        }
        let last = |first: u32, name: &str| first.saturating_add(count(cell, name) - 1);
        let end = (
            last(start.0, "table:number-rows-spanned"),
            last(start.1, "table:number-columns-spanned"),
        );
        if end != start {
            let merged = self.merged.entry(self.sheets.saturating_sub(1)).or_default();
            merged.push(Dimensions { start, end });
        }
        Ok(())
    }
}
