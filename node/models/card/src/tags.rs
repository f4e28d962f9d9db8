//! Reads the raw HTML in a card: centred logos, tables, `<details>` and comments are common on Hugging Face.
//!
//! This is not a conforming HTML parser, and safety does not depend on it: it can only call the [`Writer`].

use crate::writer::{Element, Writer};

/// Longest tag that is recognised, in bytes. It bounds the work for each `<`.
const TAG_BYTES_MAX: usize = 2048;
/// Tags that only group or style their content, which is shown without them.
const TRANSPARENT: [&str; 16] = [
    "span", "font", "u", "small", "big", "mark", "abbr", "ins", "picture", "source", "thead", "tbody",
    "tfoot", "colgroup", "col", "wbr",
];
/// Named character references that are decoded.
const ENTITIES: [(&str, char); 12] = [
    ("amp", '&'),
    ("lt", '<'),
    ("gt", '>'),
    ("quot", '"'),
    ("apos", '\''),
    ("nbsp", '\u{a0}'),
    ("ensp", '\u{2002}'),
    ("emsp", '\u{2003}'),
    ("ndash", '–'),
    ("mdash", '—'),
    ("times", '×'),
    ("plusmn", '±'),
];

/// Writes a piece of raw HTML. Comments and style sheets are dropped, and unknown tags are shown as text.
pub(crate) fn translate(html: &str, writer: &mut Writer) {
    let mut rest = html;
    while let Some((text, after)) = rest.split_once('<') {
        writer.text(&decode(text));
        rest = translate_tag(after, writer).unwrap_or_else(|| {
            writer.text("<");
            after
        });
    }
    writer.text(&decode(rest));
}

/// Writes the tag that follows a `<` and returns what follows it; `None` if it is not recognised.
fn translate_tag<'a>(source: &'a str, writer: &mut Writer) -> Option<&'a str> {
    let after = |end| source.split_once(end).map_or("", |(_, rest)| rest);
    if source.starts_with("!--") {
        return Some(after("-->"));
    }
    let end = source.bytes().take(TAG_BYTES_MAX).position(|byte| byte == b'>')?;
    let (tag, rest) = (source.get(..end)?, source.get(end + 1..)?);
    let (is_end, tag) = tag.strip_prefix('/').map_or((false, tag), |tag| (true, tag));
    let (name, attributes) = tag.split_once([' ', '\t', '\r', '\n', '/']).unwrap_or((tag, ""));
    let value = |name| attribute(attributes, name).map(decode).unwrap_or_default();
    let name = name.to_ascii_lowercase();
    match (name.as_str(), is_end) {
        ("style", false) => return Some(after("</style>")),
        ("style", true) => {}
        ("br", _) => writer.line_break(),
        ("hr", false) => writer.rule(),
        ("img", false) => writer.enclosed(Element::Image, &value("alt")),
        ("audio" | "video", false) => writer.text(&format!("[{name} not loaded]")),
        ("audio" | "video", true) => {}
        ("a", false) => _ = writer.link(&value("href")),
        ("td" | "th", false) => {
            let span = |name| value(name).parse().unwrap_or(1);
            writer.spanning_cell(element(&name)?, span("colspan"), span("rowspan"));
        }
        (name, _) if TRANSPARENT.contains(&name) => {}
        (name, false) => _ = writer.open(element(name)?),
        (name, true) => writer.close(element(name)?),
    }
    Some(rest)
}

/// The element for a tag. `<s>` is left out, because in a card it is usually a token of a language model.
fn element(name: &str) -> Option<Element> {
    Some(match name {
        "p" | "div" | "center" | "figure" | "figcaption" | "caption" => Element::Paragraph,
        "h1" => Element::heading(1),
        "h2" => Element::heading(2),
        "h3" => Element::heading(3),
        "h4" | "h5" | "h6" => Element::heading(4),
        "pre" => Element::Preformatted,
        "blockquote" => Element::Quote,
        "details" => Element::Details,
        "summary" => Element::Summary,
        "ul" => Element::List,
        "ol" => Element::NumberedList,
        "li" => Element::Item,
        "table" => Element::Table,
        "tr" => Element::Row,
        "th" => Element::HeaderCell,
        "td" => Element::Cell,
        "a" => Element::Link,
        "code" | "kbd" | "tt" => Element::Code,
        "em" | "i" => Element::Emphasis,
        "strong" | "b" => Element::Strong,
        "del" | "strike" => Element::Deleted,
        "sup" => Element::Superscript,
        "sub" => Element::Subscript,
        _ => return None,
    })
}

/// The value of an attribute, quoted or not.
fn attribute<'a>(attributes: &'a str, wanted: &str) -> Option<&'a str> {
    let mut rest = attributes;
    loop {
        let (names, after) = rest.split_once('=')?;
        let after = after.trim_start();
        let (value, after) = match after.chars().next()? {
            quote @ ('"' | '\'') => after.get(1..)?.split_once(quote)?,
            _ => after.split_once(char::is_whitespace).unwrap_or((after, "")),
        };
        if names.split_whitespace().next_back()?.eq_ignore_ascii_case(wanted) {
            return Some(value);
        }
        rest = after;
    }
}

/// Decodes numeric and common named character references.
fn decode(text: &str) -> String {
    let mut parts = text.split('&');
    let mut decoded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let reference = part
            .split_once(';')
            .and_then(|(name, rest)| Some((character(name)?, rest)));
        let (character, rest) = reference.unwrap_or(('&', part));
        decoded.push(character);
        decoded.push_str(rest);
    }
    decoded
}

fn character(name: &str) -> Option<char> {
    let Some(number) = name.strip_prefix('#') else {
        return ENTITIES
            .iter()
            .find(|entity| entity.0 == name)
            .map(|entity| entity.1);
    };
    let (digits, radix) = number
        .strip_prefix(['x', 'X'])
        .map_or((number, 10), |digits| (digits, 16));
    char::from_u32(u32::from_str_radix(digits, radix).ok()?)
}
