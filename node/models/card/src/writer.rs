//! Writes HTML from a closed set of elements.
//!
//! Tag and attribute names are constants, and all text is escaped. Elements are nested as the HTML content model requires, so a
//! browser never closes one implicitly, and no end tag can close an element of the surrounding page.

use fieldmark_protocol::text::is_obeyed;
use maud::html;

/// Maximum nesting depth. Deeper content is shown without its markup.
const DEPTH_MAX: usize = 16;
/// Rows of a table that are shown.
const ROWS_MAX: usize = 500;
/// Cells of a row that are shown, and the largest span of a cell.
const COLUMNS_MAX: usize = 40;
/// Output size after which nothing more is written. Padded table rows and link references expand the source.
const OUTPUT_BYTES_MAX: usize = 512 << 10;

/// An element that a card may contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Element {
    Paragraph,
    /// A heading, with its tag name.
    Heading(&'static str),
    Preformatted,
    Quote,
    Details,
    Summary,
    List,
    NumberedList,
    Item,
    Table,
    Row,
    HeaderCell,
    Cell,
    Link,
    /// The placeholder of an image, around its description.
    Image,
    Code,
    Emphasis,
    Strong,
    Deleted,
    Superscript,
    Subscript,
}

impl Element {
    /// The heading for a level of the source. The page has its own first and second level.
    pub(crate) fn heading(level: u8) -> Self {
        Self::Heading(match level {
            1 => "h3",
            2 => "h4",
            3 => "h5",
            _ => "h6",
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Paragraph => "p",
            Self::Heading(name) => name,
            Self::Preformatted => "pre",
            Self::Quote => "blockquote",
            Self::Details => "details",
            Self::Summary => "summary",
            Self::List => "ul",
            Self::NumberedList => "ol",
            Self::Item => "li",
            Self::Table => "table",
            Self::Row => "tr",
            Self::HeaderCell => "th",
            Self::Cell => "td",
            Self::Link => "a",
            Self::Image => "small",
            Self::Code => "code",
            Self::Emphasis => "em",
            Self::Strong => "strong",
            Self::Deleted => "del",
            Self::Superscript => "sup",
            Self::Subscript => "sub",
        }
    }

    fn is_inline(self) -> bool {
        use Element::{Code, Deleted, Emphasis, Image, Link, Strong, Subscript, Superscript};
        matches!(
            self,
            Link | Image | Code | Emphasis | Strong | Deleted | Superscript | Subscript
        )
    }

    /// Whether it may contain no block.
    fn holds_only_text(self) -> bool {
        self.is_inline()
            || matches!(
                self,
                Self::Paragraph | Self::Heading(_) | Self::Preformatted | Self::Summary
            )
    }

    /// The element that all its content must be in.
    fn required_child(self) -> Option<Self> {
        match self {
            Self::List | Self::NumberedList => Some(Self::Item),
            Self::Table => Some(Self::Row),
            Self::Row => Some(Self::Cell),
            _ => None,
        }
    }
}

/// An element that was opened and not yet closed.
struct Open {
    element: Element,
    children: usize,
    /// Whether it is beyond the limits of a table, and so not written.
    is_omitted: bool,
    /// Whether a row or cell in it was omitted.
    is_truncated: bool,
}

/// The output so far.
#[derive(Default)]
pub(crate) struct Writer {
    html: String,
    stack: Vec<Open>,
}

impl Writer {
    /// Opens an element. Returns `false` if it is not allowed here.
    pub(crate) fn open(&mut self, element: Element) -> bool {
        let attributes = match element {
            Element::Preformatted | Element::Table => " tabindex=\"0\"",
            Element::List => " dir=\"auto\"",
            _ => "",
        };
        self.open_with(element, attributes)
    }

    /// Opens a link if the address is an absolute http or https URL.
    pub(crate) fn link(&mut self, address: &str) -> bool {
        let address = address.trim().replace(is_obeyed, "");
        let scheme = address
            .split_once("://")
            .map(|(scheme, _)| scheme.to_ascii_lowercase());
        let address = html! { (address) }.into_string();
        matches!(scheme.as_deref(), Some("http" | "https"))
            && self.open_with(
                Element::Link,
                &format!(" href=\"{address}\" rel=\"nofollow noopener\""),
            )
    }

    /// Opens a numbered list.
    pub(crate) fn numbered_list(&mut self, first: u64) -> bool {
        self.open_with(Element::NumberedList, &format!(" dir=\"auto\" start=\"{first}\""))
    }

    /// Opens a table cell that spans several columns or rows.
    pub(crate) fn spanning_cell(&mut self, cell: Element, columns: usize, rows: usize) {
        let [columns, rows] = [columns, rows].map(|span| span.clamp(1, COLUMNS_MAX));
        self.open_with(cell, &format!(" colspan=\"{columns}\" rowspan=\"{rows}\""));
    }

    /// Closes the innermost such element and everything in it, if one is open.
    pub(crate) fn close(&mut self, element: Element) {
        if let Some(at) = self.innermost(&[element]) {
            self.close_to(at);
        }
    }

    /// Writes text, without control characters and bidirectional overrides.
    pub(crate) fn text(&mut self, text: &str) {
        let text = text.replace(|c| is_obeyed(c) && !matches!(c, '\n' | '\t'), "");
        if !text.trim_ascii().is_empty() {
            self.prepare_for_text();
        }
        self.write(&html! { (text) }.into_string());
    }

    /// Writes an element that contains only this text.
    pub(crate) fn enclosed(&mut self, element: Element, text: &str) {
        let is_open = self.open(element);
        self.text(text);
        if is_open {
            self.close(element);
        }
    }

    pub(crate) fn line_break(&mut self) {
        if self.top().is_some_and(|top| top.required_child().is_none()) {
            self.write("<br>");
        }
    }

    pub(crate) fn rule(&mut self) {
        self.prepare_for_block();
        self.write("<hr>");
    }

    /// Whether content was dropped because the output reached its limit.
    pub(crate) fn is_full(&self) -> bool {
        self.html.len() > OUTPUT_BYTES_MAX
    }

    /// Closes all open elements and returns the HTML.
    pub(crate) fn finish(mut self) -> String {
        self.close_to(0);
        self.html
    }

    fn open_with(&mut self, element: Element, attributes: &str) -> bool {
        let is_placed = self.place(element);
        if is_placed {
            self.push(element, attributes);
        }
        is_placed
    }

    /// Closes and opens elements until `element` is a valid child of the innermost one. Returns `false` if that is impossible.
    fn place(&mut self, element: Element) -> bool {
        use Element::{Cell, Details, HeaderCell, Item, Link, List, NumberedList, Row, Summary, Table};
        let parents: &[Element] = match element {
            Item => &[List, NumberedList],
            Row => &[Table],
            Cell | HeaderCell => &[Table, Row],
            Summary => &[Details],
            _ if self.stack.len() >= DEPTH_MAX => return false,
            Link if self.innermost(&[Link]).is_some() => return false,
            _ if element.is_inline() => {
                self.prepare_for_text();
                return true;
            }
            _ => {
                self.prepare_for_block();
                return true;
            }
        };
        let Some(parent) = self.innermost(parents) else {
            return false;
        };
        self.close_to(parent + 1);
        if element != Row && self.top() == Some(Table) {
            self.push(Row, "");
        }
        true
    }

    fn prepare_for_block(&mut self) {
        while self.top().is_some_and(Element::holds_only_text) {
            self.pop();
        }
        self.open_required_children();
    }

    fn prepare_for_text(&mut self) {
        self.open_required_children();
        if matches!(self.top(), None | Some(Element::Quote | Element::Details)) {
            self.push(Element::Paragraph, "");
        }
    }

    fn open_required_children(&mut self) {
        while let Some(child) = self.top().and_then(Element::required_child) {
            self.push(child, "");
        }
    }

    fn push(&mut self, element: Element, attributes: &str) {
        let limit = match element {
            Element::Row => ROWS_MAX,
            Element::Cell | Element::HeaderCell => COLUMNS_MAX,
            _ => usize::MAX,
        };
        let mut is_omitted = self.is_omitting();
        if let Some(parent) = self.stack.last_mut() {
            parent.children += 1;
            parent.is_truncated |= parent.children > limit;
            is_omitted |= parent.children > limit;
        }
        if !is_omitted {
            self.html.extend(["<", element.name(), attributes, ">"]);
        }
        self.stack.push(Open {
            element,
            children: 0,
            is_omitted,
            is_truncated: false,
        });
        if element == Element::Image {
            self.write("[image not loaded: ");
        }
    }

    fn pop(&mut self) {
        let Some(open) = self.stack.pop().filter(|open| !open.is_omitted) else {
            return;
        };
        if open.element == Element::Image {
            let end = self.html.strip_suffix(": ").map_or(self.html.len(), str::len);
            self.html.truncate(end);
            self.html.push(']');
        }
        self.html.extend(["</", open.element.name(), ">"]);
        match self.stack.last_mut() {
            Some(table) if open.element == Element::Row => table.is_truncated |= open.is_truncated,
            _ if open.is_truncated => self.write(&format!(
                "<p><small>The table is truncated to {ROWS_MAX} rows and {COLUMNS_MAX} columns.</small></p>"
            )),
            _ => {}
        }
    }

    fn close_to(&mut self, depth: usize) {
        while self.stack.len() > depth {
            self.pop();
        }
    }

    fn innermost(&self, elements: &[Element]) -> Option<usize> {
        self.stack
            .iter()
            .rposition(|open| elements.contains(&open.element))
    }

    fn top(&self) -> Option<Element> {
        self.stack.last().map(|open| open.element)
    }

    fn is_omitting(&self) -> bool {
        self.is_full() || self.stack.last().is_some_and(|open| open.is_omitted)
    }

    fn write(&mut self, html: &str) {
        if !self.is_omitting() {
            self.html.push_str(html);
        }
    }
}
