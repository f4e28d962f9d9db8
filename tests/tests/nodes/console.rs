//! The console in Chromium, on a narrow screen and with the keyboard alone: from an invitation to its approval.

mod choices;

use std::fs;

use anyhow::{Context as _, Result, bail};
use fieldmark_tests::{Browser, COMPANIES, Consortium, OPERATOR, Page, Programs};

const MARKUP: &str = "<img src=x onerror=alert(1)>";

/// Tabs to an element, presses Enter, and waits for a page that has `expected` and fits the screen.
fn activate(page: &mut Page<'_>, selector: &str, expected: &str) -> Result<()> {
    for _ in 0..60 {
        if page.eval(&format!("document.activeElement.matches({selector:?})"))? == true {
            page.eval("document.body.id = 'previous'")?;
            page.press("Enter")?;
            page.wait_for("body:not(#previous) > script")?;
            page.wait_for_text("main", expected)?;
            assert_eq!(page.count("img")?, 0);
            return page.ensure_fits();
        }
        page.press("Tab")?;
    }
    bail!(
        "the keyboard does not reach {selector} in: {}",
        page.text("main")?
    )
}

/// A restricted model that globex asks for, and a challenge on a public one. Both come with markup.
fn prepare(network: &Consortium) -> Result<()> {
    for name in ["pay", "secret"] {
        let package = network.path("packages").join(name);
        fs::create_dir_all(&package)?;
        let manifest = format!(
            "[model]\nname = '{name}'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\nlabels = ['fraud', 'legit']\n\
             [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 1]\n[[output]]\nname = 'logits'\ndatatype = 'FP64'\nshape = [-1, 2]\n"
        );
        fs::write(package.join("fieldmark.toml"), manifest)?;
        fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Pay\n")?;
        fs::write(package.join("LICENSE"), "Do not pass it on.\n")?;
        fs::write(
            package.join("predict.py"),
            format!(
                "# {name}\ndef predict(model, inputs):\n    return [[row[0], 100.0] for row in inputs['x'].tolist()]\n"
            ),
        )?;
    }
    network.ask(OPERATOR, "publish packages/secret --access request")?;
    network.publish_package("pay")?;
    network.ask(
        "globex",
        "access request secret --accept-license --message <img/src=x>",
    )?;
    network.create(
        "fraud",
        &format!(
            "scenario = '{MARKUP} {}'\nmodels = ['pay']\nrecords_max = 1000\nwindow_seconds = 86400",
            "w".repeat(200)
        ),
    )?;
    crate::contracts::write(
        network,
        "a.csv",
        "label,amount",
        ["fraud,500", "legit,3", "legit,5", "legit,20"],
    )?;
    network.ask("acme", "data add a.csv --name payments --budget 8")?;
    let vendor = &network.people.named(OPERATOR)?.identity;
    network.ask("acme", &format!("trust add --vendor {vendor}"))?;
    Ok(fs::write(
        network.path("nodes/acme/policy.toml"),
        "approval = 'required'\n",
    )?)
}

/// The form of a waiting request follows the trust policy.
fn shows_current_trust(network: &Consortium, page: &mut Page<'_>, request: &str) -> Result<()> {
    let leader = &network.people.named(OPERATOR)?.identity;
    let aggregator = &network.people.named("two")?.identity;
    network.ask("acme", &format!("trust add --alone {leader}"))?;
    network.ask("acme", &format!("trust remove {aggregator}"))?;
    page.goto("about:blank")?;
    page.goto(request)?;
    page.wait_for_text("main", "1 trusted by you")?;
    network.ask("acme", &format!("trust add {leader} {aggregator}"))?;
    Ok(())
}

#[test]
#[ignore = "slow: a browser"]
fn the_console_works_by_keyboard_on_a_narrow_screen() -> Result<()> {
    let Some(mut browser) = Browser::launch(&Programs::beside_this_test()?)? else {
        return Ok(());
    };
    let (network, [acme, globex]) = (Consortium::start()?, COMPANIES);
    prepare(&network)?;
    let field = |who, line, name: &str| -> Result<String> {
        Ok(network.ask(who, line)?[name]
            .as_str()
            .context("not a string")?
            .to_owned())
    };
    let page = &mut browser.open(&field(acme, "console", "url")?)?;
    page.wait_for("#invitations a")?;
    page.resize(390, 800)?;
    activate(page, "#invitations a", MARKUP)?;
    activate(page, "#preview", "1,000 records")?;
    page.wait_for_text("main", "sends the report at a fixed later time")?;
    activate(page, "#join", "Only an approver can approve")?;
    assert_eq!((page.count("#approve")?, network.charges(acme)?), (0, 0));
    let request = page.address()?;
    shows_current_trust(&network, page, &request)?;
    activate(page, "#sign-out", "Sign in")?;
    page.goto(&request)?;
    page.type_text("#token", &field(acme, "approver add dpo", "token")?)?;
    activate(page, "#sign-in", "Consent form: fraud")?;
    activate(page, "#approve", "Approved by dpo")?;
    for (path, expected) in [
        ("consents", "payments"),
        ("budgets", "payments"),
        ("production", "No alert"),
        ("scores", "Your exact scores"),
        ("audit", "approval-given"),
    ] {
        activate(page, &format!("nav a[href$={path}]"), expected)?;
    }
    let audit = page.address()?;

    page.goto(&field(globex, "console", "url")?)?;
    page.wait_for("#invitations a")?;
    activate(page, "#invitations a", "No dataset is registered")?;
    activate(page, "#decline", "Declined invitations")?;
    activate(page, "nav a[href$=audit]", "declined the invitation to 'fraud'")?;

    page.goto(&field(OPERATOR, "console", "url")?)?;
    page.wait_for("#invitations")?;
    activate(page, "nav a[href$=access]", "<img/src=x>")?;
    activate(page, ".grant", "Nobody is waiting")?;
    assert_eq!(page.text("#decided [data-label=Access] .badge")?, "granted");
    activate(page, "nav a[href$=results]", "Being measured")?;
    activate(page, "nav a[href$=participants]", "fraud")?;
    activate(page, "#series a", "not reported")?;
    activate(page, ".title a", MARKUP)?;

    // Signing in to other nodes of this host has not ended the first session.
    page.goto(&audit)?;
    page.wait_for_text(".visitor", "dpo")
}
