//! The marketplace pages in Chromium, served by a node that has only other identities' releases.
//!
//! It checks that cards stay text and request nothing, with and without the content security policy; that nothing overflows a
//! phone's screen; that search works without scripts; and that the pages do not reveal the node's grants. The pages with field
//! results are checked in `pages_in_a_browser`, which has real leaderboards.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    Browser, FileServer, Node, NodeOptions, Page, Participant, Programs, Spec, two_class_package, until,
};

const LIMIT: Duration = Duration::from_secs(90);
const LONG_NAME: &str = "wwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwww";
const HOSTILE_CARD: &str = r#"# Card

![pixel](OTHER/markdown.png) <img src="OTHER/html.png" srcset="OTHER/set.png 2x" onerror="window.ran = 1">
[script](javascript:window.ran=1) [local](/status) [paper](OTHER/paper) exe.&#x202e;fdp

<script src="OTHER/script.js"></script><script>window.ran = 1</script>

<style>@import url(OTHER/style.css); h1 { display: none }</style>

<link rel="stylesheet" href="OTHER/link.css"><iframe src="OTHER/frame"></iframe><video poster="OTHER/poster.png"></video>
<meta http-equiv="refresh" content="0; url=OTHER/refresh"><svg onload="window.ran = 1"><image href="OTHER/svg.png"/></svg>
<form action="OTHER/form"><input autofocus onfocus="window.ran = 1"></form><base href="OTHER/">
</div></section></main><table background="OTHER/table.png"><td style="position: fixed" id="access">escaped?

"#;

#[test]
#[ignore = "slow: a browser"]
fn strangers_releases_are_found_told_apart_and_inert() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let Some(mut browser) = Browser::launch(&programs)? else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let other_host = FileServer::start(folder.path())?;
    let mut options = NodeOptions {
        pages: true,
        ..NodeOptions::default()
    };
    let reader = Participant::init(&programs, folder.path(), "reader", &["company"])?;
    let (_node, ready) = Node::started(&reader, folder.path(), &options)?;
    let site = format!("http://{}", ready.pages.context("no pages")?);
    (options.pages, options.bootstrap) = (false, ready.multiaddrs);
    let start = |directory: &str| -> Result<_> {
        let directory = folder.path().join(directory);
        let ada = Participant::init(&programs, &directory, "ada", &["provider", "aggregator"])?;
        Ok((Node::started(&ada, &directory, &options)?, ada))
    };
    let ((_first, known), (_second, stranger)) = (start("known")?, start("stranger")?);
    reader.ask(&["trust", "add", "--vendor", &known.identity])?;

    let table = format!(
        "{}\n{}\n{}",
        "|wide".repeat(90),
        "|-".repeat(90),
        "|x\n".repeat(510)
    );
    let card = format!(
        "{table}\n{}\n\n{}",
        "W".repeat(900),
        HOSTILE_CARD.replace("OTHER", &other_host.origin())
    );
    publish(&stranger, folder.path(), (LONG_NAME, "mit", &card), "public")?;
    publish(
        &known,
        folder.path(),
        ("tumour-net", "apache-2.0", "# Tumours\n\nReads *scans*."),
        "request",
    )?;
    for name in [LONG_NAME, "tumour-net"] {
        reader.ask_until_found(&["show", name], LIMIT, || Ok(()))?;
    }

    let mut page = browser.open(&site)?;
    check_the_card(&mut page, &site, &other_host)?;
    let publisher = format!("/publishers/{}", stranger.identity);
    let model = format!("/models/{LONG_NAME}");
    for path in [
        "/",
        "/?sort=field&license=mit",
        "/tasks",
        "/tasks/tabular-classification",
        &publisher,
        &model,
        "/models/tumour-net",
    ] {
        page.goto(&format!("{site}{path}"))?;
        page.ensure_fits()?;
        ensure!(page.text("h1")? != "Page not found", "{path}");
    }
    page.scripts(false)?;
    search(&mut page, &site, [&known, &stranger])?;
    check_that_a_grant_is_not_shown(&mut page, &site, &known, &reader)?;
    check_that_timings_reveal_no_grant(&mut page, &site, [&known, &stranger], &reader)
}

/// Publishes a model with this name, licence and card text.
fn publish(
    author: &Participant,
    folder: &Path,
    (name, license, text): (&str, &str, &str),
    access: &str,
) -> Result<()> {
    let package = two_class_package(folder, name)?;
    let header =
        format!("---\nlicense: {license}\npipeline_tag: tabular-classification\ntags: [{name}]\n---\n");
    fs::write(
        package.join("README.md"),
        format!("{header}A test model.\n\n{text}"),
    )?;
    fs::write(package.join("LICENSE"), "For research <b>only</b>.")?;
    author.ask(&["publish", &package.to_string_lossy(), "--access", access])?;
    Ok(())
}

/// The markup alone requests nothing, and the policy alone would block a request.
fn check_the_card(page: &mut Page<'_>, site: &str, other_host: &FileServer) -> Result<()> {
    for is_enforced in [true, false] {
        page.content_security_policy(is_enforced)?;
        load_until(page, &format!("{site}/models/{LONG_NAME}"), "escaped?")?;
        let text = page.text("main section.sheet div.card")?;
        for shown in [
            "[image not loaded: pixel]",
            "<script>window.ran = 1",
            "exe.fdp",
            "table is truncated",
            "escaped?",
        ] {
            ensure!(text.contains(shown), "the card lacks {shown:?}: {text}");
        }
        let active = "div.card :is(img, script, style, link, iframe, video, meta, svg, form, input, base, [style], [id], [background])";
        ensure!(page.count(active)? == 0 && page.eval("window.ran === undefined")? == true);
        ensure!(page.texts("div.card a")? == ["paper"]);
        ensure!(
            page.count("main > section > h2#access")? == 1,
            "the card changed the page's structure"
        );
        let requested = "performance.getEntriesByType('resource').filter(r => !r.name.startsWith(location.origin + '/')).length";
        ensure!(page.eval(requested)? == 0 && other_host.asked().is_empty());

        page.eval(&format!(
            "new Promise(done => Object.assign(new Image(), {{ onerror: () => done(), src: '{}/control.png' }}))",
            other_host.origin()
        ))?;
        let expected: &[&str] = if is_enforced { &[] } else { &["GET /control.png"] };
        ensure!(other_host.asked() == expected, "policy enforced: {is_enforced}");
    }
    page.content_security_policy(true)
}

fn search(page: &mut Page<'_>, site: &str, [known, stranger]: [&Participant; 2]) -> Result<()> {
    page.goto(site)?;
    let bylines = page.texts("li.release span.identity")?;
    ensure!(bylines.len() == 2, "{bylines:?}");
    for (byline, (ada, is_trusted)) in bylines.iter().zip([(known, true), (stranger, false)]) {
        let fingerprint = ada.identity.get(..20).context("no key")?;
        ensure!(byline.starts_with(&format!("ada {fingerprint}")), "{bylines:?}");
        ensure!(
            byline.contains("trusted by this node") == is_trusted,
            "{bylines:?}"
        );
        ensure!(byline.contains("name not unique first seen 20"), "{bylines:?}");
    }
    page.goto(&format!("{site}/publishers/ada"))?;
    ensure!(page.texts("main span.identity")? == bylines);

    page.goto(site)?;
    page.click("form summary")?;
    page.type_text("input[name=license]", "apache-2.0,bsd")?;
    page.click("form details button")?;
    page.wait_for_text("[role=status]", "1 result")?;
    ensure!(page.texts("li.release h2")? == ["tumour-net@1.0.0 access on request"]);

    page.goto(&format!("{site}/?limit=1"))?;
    page.click("a[rel=next]")?;
    page.wait_for_text("li.release h2", LONG_NAME)?;
    page.goto(&format!("{site}/?text=tumour&license=mit"))?;
    page.click("div.empty li:last-child a")?;
    page.wait_for_text("li.release h2", "tumour-net")?;
    page.goto(&format!("{site}/?size_max=large"))?;
    ensure!(page.text("[role=alert]")?.contains("large"));
    ensure!(page.attribute("input[name=size_max]", "value")?.as_deref() == Some("large"));
    Ok(())
}

/// The pages are the same before the node has access and after it has pulled the release.
fn check_that_a_grant_is_not_shown(
    page: &mut Page<'_>,
    site: &str,
    vendor: &Participant,
    reader: &Participant,
) -> Result<()> {
    let model = format!("{site}/models/tumour-net");
    load_until(page, &model, "For research <b>only</b>.")?;
    load_until(page, &model, "Reads scans.")?;
    ensure!(page.text("main")?.contains("fieldmark access request "));
    let mut snapshot = || -> Result<Vec<_>> {
        let addresses = [
            site.to_owned(),
            model.clone(),
            format!("{site}/publishers/{}", vendor.identity),
        ];
        let html = |address: &String| {
            page.goto(address)
                .and_then(|()| page.eval("document.body.innerHTML"))
        };
        addresses.iter().map(html).collect()
    };
    let before = snapshot()?;
    reader.ask(&["access", "request", "tumour-net", "--accept-license"])?;
    vendor.ask(&["access", "grant", "tumour-net", &reader.identity])?;
    until("the grant to arrive", LIMIT, || {
        Ok((reader.run(&["pull", "tumour-net"])?.code == Some(0)).then_some(()))
    })?;
    let after = snapshot()?;
    ensure!(before == after, "{before:?}\n{after:?}");
    Ok(())
}

/// The node times a public and a restricted release, and its pages show only the first.
fn check_that_timings_reveal_no_grant(
    page: &mut Page<'_>,
    site: &str,
    [vendor, other]: [&Participant; 2],
    reader: &Participant,
) -> Result<()> {
    let committee = vec![vendor.identity.clone(), other.identity.clone()];
    let spec = Spec {
        name: "timed".to_owned(),
        models: [LONG_NAME, "tumour-net"]
            .map(|name| format!("{name}@1.0.0"))
            .into(),
        eligible: committee.clone(),
        committee,
        epsilon: 4.0,
        records_max: 100,
        window_seconds: 600,
        min_batch: 2,
        reports_expected: 2,
        replicate_groups: 1,
    };
    let path = vendor.data.with_extension("toml");
    fs::write(&path, spec.to_toml())?;
    vendor.ask_until_found(
        &["challenge", "create", &path.to_string_lossy()],
        LIMIT,
        || Ok(()),
    )?;
    reader.ask_until_found(&["challenge", "show", "timed"], LIMIT, || Ok(()))?;
    reader.ask(&["pull", LONG_NAME])?;
    let timed = |json: &str| json.matches("p50_ms").count();
    let own = reader.ask(&["leaderboard", "timed", "--speed"])?.to_string();
    ensure!(timed(&own) == 2, "{own}");
    page.goto(&format!("{site}/challenges/timed"))?;
    page.ensure_fits()?;
    page.goto(&format!("{site}/challenges/timed/board.json?speed=true"))?;
    let public = page.text("pre")?;
    ensure!(timed(&public) == 1, "{public}");
    Ok(())
}

/// Reloads a page until it has a text that the node fetches from the publisher.
fn load_until(page: &mut Page<'_>, address: &str, text: &str) -> Result<()> {
    page.wait_until(text, |page| {
        page.goto(address)?;
        Ok(page.text("main")?.contains(text))
    })
}
