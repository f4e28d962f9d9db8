//! Renders untrusted Markdown, such as model cards, as HTML that loads nothing and runs nothing.
//!
//! No markup of the source is copied. Markdown and the common HTML tags of Hugging Face cards are translated into a closed set of
//! elements (`writer`), and other tags are shown as text. Images are named but not loaded. Links go only to absolute http or https
//! addresses, because a relative one would point into the site that shows the card.

mod tags;
#[cfg(test)]
mod tests;
mod writer;

use fieldmark_protocol::card::{self, Card};
use fieldmark_protocol::text::is_obeyed;
use maud::{Html, html};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use writer::{Element, Writer};

/// Maximum number of bytes of a card that are shown (64 KiB).
pub const CARD_BYTES_MAX: usize = 64 << 10;

/// Renders a card below the page's own headings: the metadata in its header, then its text.
#[must_use]
pub fn card(source: &str) -> Html {
    html! {
        @if let Ok(card) = Card::parse(source) { (metadata(&card)) }
        (markdown(&card::without_placeholders(card::body(source))))
    }
}

/// The metadata of a card's header that a release does not repeat.
#[must_use]
pub fn metadata(card: &Card) -> Html {
    /// Values of one list that are shown.
    const VALUES_MAX: usize = 12;
    let lists = [
        ("Base models", &card.base_models),
        ("Languages", &card.languages),
        ("Trained on", &card.datasets),
        ("Metrics", &card.metrics),
    ];
    let plain = |text: &str| text.replace(is_obeyed, "");
    html! {
        dl.facts {
            @if !card.library.is_empty() { div { dt { "Library" } dd { (plain(&card.library)) } } }
            @if !card.license_link.is_empty() { div { dt { "Licence text" } dd { (plain(&card.license_link)) } } }
            @for (what, list) in lists {
                @if !list.is_empty() {
                    div {
                        dt { (what) }
                        dd {
                            (plain(&list.get(..VALUES_MAX).unwrap_or(list).join(", ")))
                            @if list.len() > VALUES_MAX { " and " (list.len() - VALUES_MAX) " more" }
                        }
                    }
                }
            }
        }
    }
}

/// Renders Markdown without a header. Its headings start at the third level.
#[must_use]
pub fn markdown(source: &str) -> Html {
    let shown = source.get(..source.floor_char_boundary(CARD_BYTES_MAX));
    let options = Options::ENABLE_TABLES
        | Options::ENABLE_STRIKETHROUGH
        | Options::ENABLE_TASKLISTS
        | Options::ENABLE_FOOTNOTES
        | Options::ENABLE_GFM;
    let mut translator = Translator::default();
    for event in Parser::new_ext(shown.unwrap_or_default(), options) {
        translator.handle(event);
    }
    // The caller may have cut the source at a character boundary just below the limit.
    let is_truncated = translator.writer.is_full() || source.len() + 4 > CARD_BYTES_MAX;
    html! {
        div.card { (Html::from_already_escaped(translator.writer.finish())) }
        @if is_truncated { p.note { "The text is truncated here." } }
    }
}

/// The text of a paragraph of Markdown, without markup and images. It is not escaped. A list, which at the start of a card is
/// usually a table of contents, ends it.
#[must_use]
pub fn plain_text(source: &str) -> String {
    let (mut text, mut images) = (String::new(), 0_usize);
    for event in Parser::new(source) {
        match event {
            Event::Start(Tag::List(_)) => break,
            Event::Start(Tag::Image { .. }) => images += 1,
            Event::End(TagEnd::Image) => images = images.saturating_sub(1),
            Event::Text(part) | Event::Code(part) if images == 0 => text.push_str(&part),
            Event::SoftBreak | Event::HardBreak => text.push(' '),
            _ => {}
        }
    }
    text
}

/// Turns the events of the Markdown parser into calls of the writer.
#[derive(Default)]
struct Translator {
    writer: Writer,
    /// For each open Markdown tag, the element that its end closes.
    open: Vec<Option<Element>>,
    /// The lines of the current HTML block, because a tag may span several.
    html_block: String,
    is_in_table_head: bool,
}

impl Translator {
    fn handle(&mut self, event: Event<'_>) {
        match event {
            Event::Start(tag) => {
                let element = self.start(&tag);
                self.open.push(element);
            }
            Event::End(_) => {
                tags::translate(&std::mem::take(&mut self.html_block), &mut self.writer);
                if let Some(element) = self.open.pop().flatten() {
                    self.writer.close(element);
                }
            }
            Event::Text(text) | Event::InlineMath(text) | Event::DisplayMath(text) => self.writer.text(&text),
            Event::Code(text) => self.writer.enclosed(Element::Code, &text),
            Event::Html(line) => self.html_block.push_str(&line),
            Event::InlineHtml(tag) => tags::translate(&tag, &mut self.writer),
            Event::FootnoteReference(label) => {
                self.writer.enclosed(Element::Superscript, &format!("[{label}]"))
            }
            Event::SoftBreak => self.writer.text("\n"),
            Event::HardBreak => self.writer.line_break(),
            Event::Rule => self.writer.rule(),
            Event::TaskListMarker(is_done) => self.writer.text(if is_done { "☑ " } else { "☐ " }),
        }
    }

    fn start(&mut self, tag: &Tag<'_>) -> Option<Element> {
        let element = match tag {
            Tag::Link { dest_url, .. } => return self.writer.link(dest_url).then_some(Element::Link),
            Tag::List(Some(first)) => {
                return self.writer.numbered_list(*first).then_some(Element::NumberedList);
            }
            Tag::FootnoteDefinition(label) => {
                self.writer.open(Element::Quote);
                self.writer.text(&format!("[{label}]"));
                return Some(Element::Quote);
            }
            Tag::Paragraph | Tag::HtmlBlock => Element::Paragraph,
            Tag::Heading { level, .. } => Element::heading(*level as u8),
            Tag::BlockQuote(_) => Element::Quote,
            Tag::CodeBlock(_) => Element::Preformatted,
            Tag::List(None) => Element::List,
            Tag::Item => Element::Item,
            Tag::Table(_) => Element::Table,
            Tag::TableHead | Tag::TableRow => {
                self.is_in_table_head = *tag == Tag::TableHead;
                Element::Row
            }
            Tag::TableCell if self.is_in_table_head => Element::HeaderCell,
            Tag::TableCell => Element::Cell,
            Tag::Emphasis => Element::Emphasis,
            Tag::Strong => Element::Strong,
            Tag::Strikethrough => Element::Deleted,
            Tag::Image { .. } => Element::Image,
            _ => return None,
        };
        // An HTML block may continue a table that a blank line interrupted, so its text opens the paragraph.
        (*tag == Tag::HtmlBlock || self.writer.open(element)).then_some(element)
    }
}
