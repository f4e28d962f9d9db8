//! What a card can and cannot do to the page that shows it.

use super::*;

/// The content of the card's `div`.
fn rendered(source: &str) -> String {
    let html = markdown(source).into_string().replace('\n', "");
    let inner = html.strip_prefix("<div class=\"card\">").unwrap();
    inner.rsplit_once("</div>").unwrap().0.to_owned()
}

/// Asserts that only known tags and attributes occur, and that they are nested as a browser would nest them.
fn assert_inert(source: &str) {
    const TEXT_ONLY: &str = "p h3 h4 h5 h6 pre summary a small code em strong del sup sub";
    const BLOCKS: &str = "p h3 h4 h5 h6 pre blockquote details ul ol table hr";
    let among = |names: &str, name: &str| names.split(' ').any(|known| known == name);
    let html = rendered(source);
    let mut open: Vec<&str> = Vec::new();
    for tag in html
        .split('<')
        .skip(1)
        .map(|rest| rest.split_once('>').unwrap().0)
    {
        if let Some(name) = tag.strip_prefix('/') {
            assert_eq!(open.pop(), Some(name), "{source:?}: {html}");
            continue;
        }
        let (name, attributes) = tag.split_once(' ').unwrap_or((tag, ""));
        let parent = open.last().copied().unwrap_or("root");
        let is_allowed = match name {
            "li" => among("ul ol", parent),
            "tr" => parent == "table",
            "td" | "th" => parent == "tr",
            "summary" => parent == "details",
            _ if among("ul ol table tr", parent) => false,
            _ if among(BLOCKS, name) => !among(TEXT_ONLY, parent),
            "a" => !open.contains(&"a") && attributes.to_lowercase().starts_with("href=\"http"),
            _ => name == "br" || among(TEXT_ONLY, name),
        };
        assert!(is_allowed, "<{tag}> in <{parent}>: {source:?}: {html}");
        for key in attributes
            .split('"')
            .step_by(2)
            .map(str::trim)
            .filter(|key| !key.is_empty())
        {
            assert!(
                among("href= rel= dir= start= colspan= rowspan= tabindex=", key),
                "{html}"
            );
        }
        if !among("br hr", name) {
            open.push(name);
        }
        assert!(open.len() <= 24, "{html}");
    }
    assert!(open.is_empty(), "{source:?}: {html}");
    assert!(
        !html.contains(['\u{202e}', '\u{2066}', '\0', '\u{1b}']),
        "{html:?}"
    );
}

#[test]
fn any_mix_of_tags_and_markdown_gives_inert_and_well_nested_html() {
    let pieces: Vec<&str> = "<table>,</table>,<tr>,</tr>,<td>,</td>,<th colspan=9999>,<ul>,</ul>,<ol>,<li>,</li>,<div>,</div>,</main>,\
        <p>,</p>,<h1>,</h2>,<details>,</details>,<summary>,<b>,</b>,<pre>,<blockquote>,<a href='https://e.org/\"x'>,</a>,<br>,<hr>,\
        <a href=javascript:x>,<img src=//e.org alt='<b' onerror=x>,<script>,</script>,<style>,</style>,<!--,-->,<svg onload=x>,<,>,\",\
        \n,\n\n,\n\n,\n- ,\n1. ,\n> ,\n# ,\n```\n,\n\n|a|b|\n|-|-|\n|,|,*,**,`,[,](http://e.org),![,[^1],\n[^1]: ,text, ,&#x202e;,\u{2066},é,&"
        .split(',')
        .collect();
    let mut state = 7_usize;
    for length in (1..60).cycle().take(5_000) {
        let mut next = || {
            state = state.wrapping_mul(1_103_515_245).wrapping_add(12_345) % (1 << 31);
            pieces[(state >> 8) % pieces.len()]
        };
        assert_inert(&(0..length).map(|_| next()).collect::<String>());
    }
}

#[test]
fn active_tags_are_shown_as_text() {
    assert_eq!(
        rendered("<script>alert(1)</script>\n\nFill <mask> in <s>a</s> <iframe src=x>"),
        "<p>&lt;script&gt;alert(1)&lt;/script&gt;</p><p>Fill &lt;mask&gt; in &lt;s&gt;a&lt;/s&gt; &lt;iframe src=x&gt;</p>"
    );
}

#[test]
fn links_go_only_to_absolute_http_addresses() {
    for bad in [
        "[x](javascript:alert(1))",
        "[x](JaVaScRiPt://%0aalert(1))",
        "[x](<java\tscript:alert(1)>)",
        "[x](javascript&colon;alert(1))",
        "[x](data:text/html,hi)",
        "[x](file:///etc/hosts)",
        "[x](//e.org)",
        "[x](/status)",
        "[x](#access)",
        "<a href=\"&#106;avascript:alert(1)\">x</a>",
    ] {
        assert_eq!(rendered(bad), "<p>x</p>", "{bad}");
    }
    let link = "<p><a href=\"https://e.org/?a=&quot;b&quot;&amp;c\" rel=\"nofollow noopener\">x</a></p>";
    assert_eq!(rendered("[x](https://e.org/?a=\"b\"&c)"), link);
    assert_eq!(
        rendered("<a ping=y href='https://e.org/?a=\"b\"&amp;c'>x</a>"),
        link
    );
}

#[test]
fn images_are_named_but_not_loaded() {
    let named = "<p><small>[image not loaded: a plot]</small></p>";
    assert_eq!(rendered("![a plot](https://tracker.example/pixel.png)"), named);
    assert_eq!(
        rendered("<img\n src=\"https://tracker.example/?a=b\" alt=\"a plot\"/>"),
        named
    );
    assert_eq!(rendered("![](x.png)"), "<p><small>[image not loaded]</small></p>");
}

#[test]
fn the_html_of_hugging_face_cards_is_readable() {
    let source = "<!-- Provide a summary. -->\n\n<style>\nb { color: red }\n</style>\n\n\
        <h1 align=\"center\">Tiny&nbsp;<span style=\"color: red\">LM</span></h1>\n\n\
        <details>\n<summary>More</summary>\n\n- *one*\n\n</details>\n\n\
        <table><thead><tr><th colspan=\"2\">MMLU</thead>\n\n<tr><td>a<br>b<td><b>61.2</table>";
    assert_eq!(
        rendered(source),
        "<h3>Tiny\u{a0}LM</h3><details><summary>More</summary><ul dir=\"auto\"><li><em>one</em></li></ul></details><table tabindex=\"0\">\
         <tr><th colspan=\"2\" rowspan=\"1\">MMLU</th></tr><tr><td colspan=\"1\" rowspan=\"1\">a<br>b</td>\
         <td colspan=\"1\" rowspan=\"1\"><strong>61.2</strong></td></tr></table>"
    );
}

#[test]
fn huge_tables_deep_nesting_and_long_texts_are_bounded() {
    let table = format!(
        "{}\n{}\n{}",
        "|a".repeat(500),
        "|-".repeat(500),
        "|b\n".repeat(510)
    );
    let html = rendered(&table);
    assert_eq!(
        (html.matches("<tr>").count(), html.matches("<th>").count()),
        (500, 40)
    );
    assert!(html.contains("The table is truncated to 500 rows and 40 columns."));
    for source in [
        table,
        "> ".repeat(30_000),
        "<table><td>".repeat(5_000),
        "<".repeat(60_000),
    ] {
        assert_inert(&source);
    }
    for source in [
        "é".repeat(CARD_BYTES_MAX),
        format!("<table>{}", "<tr><td><td>".repeat(150)).repeat(33),
    ] {
        let html = markdown(&source).into_string();
        assert!(html.len() < 520 << 10, "{}", html.len());
    }
    assert!(
        card(&"é".repeat(CARD_BYTES_MAX))
            .into_string()
            .contains("truncated here")
    );
}

#[test]
fn a_summary_loses_its_markup() {
    let summary = "[![badge](b.svg)](https://e.org)A *small* `T5`,\nsee <b>the</b> [paper](https://e.org).";
    assert_eq!(plain_text(summary), "A small T5, see the paper.");
    assert_eq!(plain_text("- [Uses](#uses) - [Training](#training)"), "");
}

#[test]
fn metadata_has_no_bidirectional_overrides() {
    let html = card("---\nlicense: mit\ndatasets: [\"a\u{202e}b\"]\n---\nText.").into_string();
    assert!(html.contains("<dd>ab</dd>"), "{html}");
}
