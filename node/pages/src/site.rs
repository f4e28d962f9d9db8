//! Static sites: file names that are safe and unique, and the rewriting of a node's links into links between files.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::marketplace::SiteFile;

use crate::feed::escaped;

/// Longest file name that is derived from a name, before any suffix.
const NAME_CHARS_MAX: usize = 100;

/// Assigns paths. They are unique even on file systems that ignore case.
#[derive(Debug, Default)]
pub struct Paths(BTreeSet<String>);

impl Paths {
    /// A path that starts with `prefix` and continues with `name`. If that is taken, `id` is appended.
    pub fn assign(&mut self, prefix: &str, name: &str, id: &str) -> String {
        let mut path = format!("{prefix}{}", file_name(name));
        while !self.0.insert(path.clone()) {
            path = format!("{path}-{}", file_name(id));
        }
        path
    }
}

/// A name as one path segment that needs no escaping in a URL and is not hidden.
pub(crate) fn file_name(name: &str) -> String {
    let safe = |c: char| match c.is_ascii_alphanumeric() || c == '.' {
        true => c.to_ascii_lowercase(),
        false if c == '_' => c,
        false => '-',
    };
    let name: String = name.chars().take(NAME_CHARS_MAX).map(safe).collect();
    match name.trim_matches(['.', '-', '_']) {
        "" => "unnamed".to_owned(),
        name => name.to_owned(),
    }
}

/// The files of a site by the node's paths that they replace.
#[derive(Debug)]
pub struct Links<'a> {
    targets: BTreeMap<&'a str, &'a str>,
    base_url: Option<&'a str>,
}

impl<'a> Links<'a> {
    /// Links to a source lead to the first file that has it. `base_url` is where the site is published, if that is known.
    #[must_use]
    pub fn new(files: &'a [SiteFile], base_url: Option<&'a str>) -> Self {
        let mut targets = BTreeMap::new();
        for file in files {
            for source in std::iter::once(&file.source).chain(&file.aliases) {
                targets.entry(source.as_str()).or_insert(file.path.as_str());
            }
        }
        let base_url = base_url.map(|url| url.trim_end_matches('/'));
        Self { targets, base_url }
    }

    /// The content of the file at `path` with its links rewritten. Only pages and feeds have any.
    #[must_use]
    pub fn rewrite(&self, path: &str, content: Vec<u8>) -> Vec<u8> {
        match path.rsplit('.').next() {
            Some("html") => self.page(path, &String::from_utf8_lossy(&content)).into_bytes(),
            Some("atom") => self.feed(path, &String::from_utf8_lossy(&content)).into_bytes(),
            _ => content,
        }
    }

    /// A link to something that is not in the site becomes plain text.
    fn page(&self, path: &str, html: &str) -> String {
        let page = replace_links(html, |source| Some(relative(path, self.targets.get(source)?)));
        let Some(base_url) = self.base_url else {
            return page;
        };
        let url = escaped(&format!("{base_url}/{}", path.trim_end_matches("index.html")));
        let tags = format!(
            "<meta property=\"og:url\" content=\"{url}\"><link rel=\"canonical\" href=\"{url}\"><title>"
        );
        page.replacen("<title>", &tags, 1)
    }

    /// Atom requires a link in every entry, so one to something that is not in the site leads to the front page.
    fn feed(&self, path: &str, xml: &str) -> String {
        replace_links(xml, |source| {
            let target = self.targets.get(source).copied().unwrap_or("index.html");
            Some(match self.base_url {
                Some(base_url) => escaped(&format!("{base_url}/{target}")),
                None => relative(path, target),
            })
        })
    }
}

/// Replaces or removes every root-relative `href`. Quotation marks in text are escaped, so only attributes match.
pub(crate) fn replace_links(markup: &str, target: impl Fn(&str) -> Option<String>) -> String {
    let mut parts = markup.split(" href=\"/");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (address, rest) = part.split_once('"').unwrap_or((part, ""));
        let (source, fragment) = address.split_at(address.find('#').unwrap_or(address.len()));
        if let Some(target) = target(&format!("/{source}")) {
            out.extend([" href=\"", &target, fragment, "\""]);
        }
        out.push_str(rest);
    }
    out
}

/// The way from the file `from` to the file `to`.
fn relative(from: &str, to: &str) -> String {
    let (mut from, mut to) = (from, to);
    while let (Some((here, below)), Some((there, rest))) = (from.split_once('/'), to.split_once('/')) {
        if here != there {
            break;
        }
        (from, to) = (below, rest);
    }
    "../".repeat(from.matches('/').count()) + to
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(base_url: Option<&str>, path: &str, content: &str) -> String {
        let file = |path: &str, source: &str| SiteFile {
            path: path.into(),
            source: source.into(),
            aliases: vec![format!("{source}/alias")],
        };
        let files = [
            file("index.html", "/"),
            file("tills/index.html", "/challenges/1"),
            file("tills/windows/w1/index.html", "/challenges/1"),
        ];
        String::from_utf8(Links::new(&files, base_url).rewrite(path, content.into())).unwrap()
    }

    #[test]
    fn links_become_relative_and_dead_ones_become_text() {
        let page =
            r#"<a href="/">a</a><a class="who" href="/challenges/1/alias#field">b</a><a href="/tasks">c</a>"#;
        assert_eq!(
            rewritten(None, "tills/windows/w1/index.html", page),
            r#"<a href="../../../index.html">a</a><a class="who" href="../../index.html#field">b</a><a>c</a>"#
        );
        assert_eq!(rewritten(None, "tills/board.json", page), page);
    }

    #[test]
    fn a_base_url_gives_canonical_urls_and_absolute_feed_links() {
        let base = Some("https://example.org/a&b/");
        let page = rewritten(base, "tills/index.html", "<title>t</title>");
        assert!(page.contains(r#"<link rel="canonical" href="https://example.org/a&amp;b/tills/">"#));
        assert_eq!(
            rewritten(base, "m/feed.atom", r#"<link href="/issues/1"/>"#),
            r#"<link href="https://example.org/a&amp;b/index.html"/>"#
        );
    }

    #[test]
    fn paths_stay_in_their_directory_and_never_collide() {
        let mut paths = Paths::default();
        let assigned = ["Tills", "tills", "tills-1f", "../../etc", "..", "cnn@1.0.0+int8"]
            .map(|name| paths.assign("a/", name, "1f"));
        assert_eq!(
            assigned,
            [
                "a/tills",
                "a/tills-1f",
                "a/tills-1f-1f",
                "a/etc",
                "a/unnamed",
                "a/cnn-1.0.0-int8"
            ]
        );
    }
}
