//! A statistics campaign and an additive campaign with real nodes. One company has persons, and its own column names and label coding.

mod absence;
mod planning;

use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR};
use serde_json::{Value, json};

use crate::modes::{at, refused, row};

const PLAIN: &str = COMPANIES[0];
const CODED: &str = COMPANIES[1];
const LIMIT: Duration = Duration::from_secs(180);
/// Records or persons of each company. Every tolerance below is then more than seven standard deviations.
const UNITS: usize = 3_000;
const CONTRACT: &str = "class = [{ name = 'fraud' }, { name = 'legit' }]
[[column]]\nname = 'amount'\ntype = 'number'\nmin = 0\nmax = 100
[[column]]\nname = 'channel'\ntype = 'category'\ncategories = ['1', '2']\n";

fn number(value: &Value, pointer: &str) -> Result<f64> {
    at(value, pointer)?
        .as_f64()
        .with_context(|| format!("no number at {pointer} in {value}"))
}

/// How [`CODED`] reads its file.
const MAPPING: &str = "--person kunde --column betrag=amount --label-map B=fraud,A=legit";

/// Amounts from 70 on are fraud, and one channel in three is missing. A customer of [`CODED`] has two rows.
fn add_data(network: &Consortium) -> Result<()> {
    let (mut plain, mut coded) = (
        "id,amount,channel,label\n".to_owned(),
        "kunde;channel;betrag;label\n".to_owned(),
    );
    let channels = [("1", "01"), ("2", "02"), ("", "NA")].into_iter().cycle();
    for (unit, (channel, code)) in (0..UNITS).zip(channels) {
        let amount = unit % 100;
        let (label, flag) = if amount >= 70 {
            ("fraud", "B")
        } else {
            ("legit", "A")
        };
        writeln!(plain, "r{unit},{amount}.5,{channel},{label}")?;
        writeln!(
            coded,
            "k{unit};{code};{amount},25;{flag}\nk{unit};{code};{amount},5;{flag}"
        )?;
    }
    for (company, table, options) in [(PLAIN, plain, ""), (CODED, coded, MAPPING)] {
        fs::write(network.path(&format!("{company}.csv")), table)?;
        network.ask(
            company,
            &format!("data add {company}.csv --name own --budget 16 --fill nan {options}"),
        )?;
    }
    Ok(())
}

/// Runs a campaign, checks its steps, and returns it as a company sees it at its end.
fn run(network: &Consortium, name: &str, keys: &str, steps: &[&str]) -> Result<Value> {
    let ((committee, eligible), file) = (network.identities()?, network.path("campaign.toml"));
    let terms = format!(
        "committee = {committee:?}\neligible = {eligible:?}\nepsilon = 8.0\ndelta = 1e-6\ncompanies = 2\nrecords = {UNITS}"
    );
    fs::write(&file, format!("name = '{name}'\n{keys}\n{terms}\n{CONTRACT}"))?;
    let found = |who: &str, words: &[&str]| {
        network
            .people
            .named(who)?
            .ask_until_found(words, LIMIT, || Ok(()))
    };
    found(OPERATOR, &["campaign", "create", &file.to_string_lossy()])?;
    let join = format!("campaign join {name} --dataset own --budget 9");
    for company in COMPANIES {
        found(company, &["campaign", "show", name])?;
        let dry_run = network.ask(company, &format!("{join} --dry-run"))?;
        let sent = at(&dry_run, "/preview/leaves/parts/0/words")?.to_string();
        ensure!(
            sent.contains("histograms") && sent.contains("gradients") == (steps.len() > 1),
            "{dry_run}"
        );
        ensure!(
            at(&dry_run, "/refused")?.is_null() && *at(&dry_run, "/preview/models")? == json!([]),
            "{dry_run}"
        );
        refused(
            network,
            company,
            &format!("{join} --trust-models"),
            &["runs no model"],
        )?;
        let mut join = join.clone();
        if company == CODED && steps.len() == 1 {
            // The join registers the file again, in a population that keeps its budget of 16.
            network.ask(company, "data remove own")?;
            fs::copy(network.path(&format!("{company}.csv")), network.path("own.csv"))?;
            join = join.replace(
                "--dataset own",
                &format!("--dataset own.csv --fill nan {MAPPING}"),
            );
        }
        network.ask(company, &join)?;
    }
    let shown = network
        .people
        .named(PLAIN)?
        .run_within(&["campaign", "show", name, "--wait"], LIMIT)?
        .success()?
        .json()?;
    let taken = at(&shown, "/steps")?.as_array().into_iter().flatten();
    let taken = taken.map(|step| json!([step.get("kind"), step.get("contributors")]));
    ensure!(
        taken.eq(steps.iter().map(|kind| json!([kind, 2]))) && at(&shown, "/stage")? == "finished",
        "{shown}"
    );
    Ok(shown)
}

#[test]
#[ignore = "slow: waits for windows"]
fn joint_statistics_and_an_additive_model_come_from_differently_coded_tables() -> Result<()> {
    let network = Consortium::start()?;
    add_data(&network)?;
    let shown = run(&network, "census", "kind = 'statistics'", &["histograms"])?;
    for (pointer, expected) in [
        ("/table/records", 6_000.0),
        ("/table/label/bins/0/count", 1_800.0),
        ("/table/columns/1/bins/0/count", 2_000.0),
        ("/table/columns/1/bins/3/count", 2_000.0),
    ] {
        ensure!(
            (number(&shown, pointer)? - expected).abs() < 60.0,
            "{pointer}: {shown}"
        );
    }
    refused(&network, PLAIN, "campaign verify census", &["only statistics"])?;

    let keys = "kind = 'additive'\nlicense = 'mit'\nrounds = 3\npositive = 'fraud'\ncomparison_epsilon = 8.0";
    let shown = run(
        &network,
        "risk",
        keys,
        &["histograms", "gradients", "gradients", "comparison"],
    )?;
    ensure!(
        (number(&shown, "/table/records")? - 4_800.0).abs() < 300.0,
        "{shown}"
    );
    ensure!(at(&shown, "/verdict/outcome")? == "better", "{shown}");
    let board = network.board("risk-result")?;
    ensure!(number(row(&board, "risk@1.1.0")?, "/score")? > 0.85, "{board}");
    let verified = network.ask(CODED, "campaign verify risk")?;
    ensure!(
        at(&verified, "/file")? == "model.onnx" && at(&verified, "/rounds")? == 3,
        "{verified}"
    );
    network.ask(CODED, "pull risk@1.1.0")?;
    let evaluated = network.ask(CODED, "evaluate risk@1.1.0 --dataset own")?;
    ensure!(
        number(&evaluated, "/models/0/overall/value")? > 0.85,
        "{evaluated}"
    );
    let log = network.run(CODED, "audit")?.success()?.stdout;
    ensure!(
        log.matches("encrypted histograms").count() == 2 && log.matches("encrypted gradient").count() == 2,
        "{log}"
    );
    refitted_and_averaged(&network)
}

/// `refit` scores bins, and `evaluate` runs the packages. Both must agree.
fn refitted_and_averaged(network: &Consortium) -> Result<()> {
    refused(
        network,
        CODED,
        "campaign refit census --dataset own",
        &["only statistics"],
    )?;
    let refit = network.ask(CODED, "campaign refit risk --dataset own --against risk@1.1.0")?;
    let score = |refit: &Value, model: &str| number(refit, &format!("/scores/{model}/value"));
    ensure!(
        score(&refit, "base")? == 0.5 && score(&refit, "refitted")? > 0.95,
        "{refit}"
    );
    ensure!(
        (score(&refit, "own")? - score(&refit, "joint")?).abs() < 2e-3,
        "{refit}"
    );
    ensure!(
        at(&refit, "/notes")?.to_string().contains("--score-on"),
        "{refit}"
    );

    let mut later = "id,amount,channel,label\n".to_owned();
    for unit in 0..100 {
        let label = if unit >= 70 || unit % 9 == 0 {
            "fraud"
        } else {
            "legit"
        };
        writeln!(later, "n{unit},{unit}.75,{},{label}", unit % 3)?;
    }
    fs::write(network.path("later.csv"), later)?;
    network.ask(PLAIN, "data add later.csv --name later --budget 16")?;
    let line = "campaign refit risk --dataset own --against ./risk-refitted --average --score-on";
    refused(network, PLAIN, &format!("{line} own"), &["same records"])?;
    let refit = network.ask(PLAIN, &format!("{line} later"))?;
    ensure!(at(&refit, "/held_out")? == 100, "{refit}");
    for (model, package) in [("own", "./risk-refitted"), ("average", "./risk-average")] {
        let evaluated = network.ask(
            PLAIN,
            &format!("evaluate {package} --dataset later --metric auroc --positive fraud"),
        )?;
        let difference = number(&evaluated, "/models/0/metrics/auroc/value")? - score(&refit, model)?;
        ensure!(difference.abs() < 2e-3, "{evaluated}\n{refit}");
        refused(
            network,
            PLAIN,
            &format!("publish {package}"),
            &["--allow-private-data"],
        )?;
    }
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_dry_run_warns_when_only_the_declared_size_is_above_the_limit() -> Result<()> {
    let network = Consortium::start()?;
    add_data(&network)?;
    let ((committee, eligible), file) = (network.identities()?, network.path("campaign.toml"));
    let terms = format!(
        "committee = {committee:?}\neligible = {eligible:?}\nepsilon = 4.0\ndelta = 1e-6\ncompanies = 2"
    );
    for (name, records) in [("census", 2_950), ("small", 500)] {
        fs::write(
            &file,
            format!("name = '{name}'\nkind = 'statistics'\n{terms}\nrecords = {records}\n{CONTRACT}"),
        )?;
        let create = ["campaign", "create", &file.to_string_lossy()];
        let show = ["campaign", "show", name];
        for (who, words) in [(OPERATOR, create), (PLAIN, show), (CODED, show)] {
            network
                .people
                .named(who)?
                .ask_until_found(&words, LIMIT, || Ok(()))?;
        }
    }
    let rows = fs::read_to_string(network.path(&format!("{PLAIN}.csv")))?;
    let warnings = |dataset: &str| -> Result<String> {
        let line = format!("campaign join census --dataset {dataset} --budget 4 --dry-run");
        Ok(at(&network.ask(PLAIN, &line)?, "/mismatches/warnings")?.to_string())
    };
    for (count, is_sampled) in [(2_900, false), (2_910, true)] {
        fs::write(
            network.path("new.csv"),
            Vec::from_iter(rows.lines().take(count + 1)).join("\n"),
        )?;
        let found = warnings("new.csv --fill nan")?;
        ensure!(found.contains("is sampled") == is_sampled, "{count}: {found}");
    }
    let thinned = warnings("new.csv --fill nan --rows-max 3100")?;
    ensure!(!thinned.contains("is sampled"), "{thinned}");
    network.ask(PLAIN, "data add new.csv --name new --fill nan --budget 16")?;
    let found = warnings("new")?;
    ensure!(
        found.contains("declares 3000 records (its count, rounded up"),
        "{found}"
    );
    // Thinning would leave a report of 500 records less than half full.
    for (name, is_sampled) in [("census", false), ("small", true)] {
        for (who, bound) in [(PLAIN, "new --rows-max"), (CODED, "own --persons-max")] {
            let text = dry_run_text(&network, who, &format!("{name} --dataset {bound} 100000"))?;
            ensure!(
                text.contains("is sampled") == is_sampled && text.contains("does not store the new bound"),
                "{name}, {bound}: {text}"
            );
        }
    }
    Ok(())
}

/// What `campaign join ARGUMENTS --dry-run` prints without `--json`.
fn dry_run_text(network: &Consortium, who: &str, arguments: &str) -> Result<String> {
    let person = network.people.named(who)?;
    let line = format!("campaign join {arguments} --budget 4 --dry-run");
    let mut command = person.programs().fieldmark();
    command.arg("--home").arg(&person.data).args(line.split(' '));
    let output = fieldmark_tests::answer(person.programs(), command, LIMIT)?.success()?;
    Ok(output.stdout + &output.stderr)
}

#[test]
#[ignore = "slow: waits for windows"]
fn a_dataset_above_the_limit_is_thinned_at_the_printed_budget_once_it_has_a_bound() -> Result<()> {
    let network = Consortium::start()?;
    add_data(&network)?;
    let ((committee, eligible), file) = (network.identities()?, network.path("campaign.toml"));
    let terms = format!(
        "committee = {committee:?}\neligible = {eligible:?}\nepsilon = 4.0\ndelta = 1e-6\ncompanies = 2\nrecords = 2900"
    );
    fs::write(
        &file,
        format!("name = 'census'\nkind = 'statistics'\n{terms}\n{CONTRACT}"),
    )?;
    let found = |who: &str, words: &[&str]| {
        network
            .people
            .named(who)?
            .ask_until_found(words, LIMIT, || Ok(()))
    };
    found(OPERATOR, &["campaign", "create", &file.to_string_lossy()])?;
    found(PLAIN, &["campaign", "show", "census"])?;
    fs::copy(network.path(&format!("{PLAIN}.csv")), network.path("new.csv"))?;
    let of_file = network.ask(
        PLAIN,
        "campaign join census --dataset new.csv --fill nan --budget 4 --dry-run",
    )?;
    let warnings = at(&of_file, "/mismatches/warnings")?.to_string();
    ensure!(warnings.contains("is sampled"), "{of_file}");
    ensure!(at(&network.ask(PLAIN, "data list")?, "/datasets/1").is_err());
    let join = "campaign join census --dataset own --budget 4";
    for (company, flag) in [(PLAIN, "--rows-max"), (CODED, "--persons-max")] {
        found(company, &["campaign", "show", "census"])?;
        let dry_run = network.ask(company, &format!("{join} --dry-run"))?;
        let warnings = at(&dry_run, "/mismatches/warnings")?.to_string();
        ensure!(
            !at(&dry_run, "/refused")?.is_null() && warnings.contains(flag),
            "{dry_run}"
        );
        refused(&network, company, join, &["epsilon"])?;
        for (bound, is_refused) in [(2_999, true), (3_100, false)] {
            let dry_run = network.ask(company, &format!("{join} {flag} {bound} --dry-run"))?;
            let refusal = at(&dry_run, "/refused")?;
            ensure!(
                refusal.is_null() != is_refused && refusal.to_string().contains("more than") == is_refused,
                "{dry_run}"
            );
        }
        refused(&network, company, &format!("{join} {flag} 2999"), &["more than"])?;
        let joined = network.ask(company, &format!("{join} {flag} 3100"))?;
        ensure!(
            at(&joined, "/warnings")?.to_string().contains("84.6%"),
            "{joined}"
        );
    }
    let wait = ["campaign", "show", "census", "--wait"];
    let shown = network
        .people
        .named(PLAIN)?
        .run_within(&wait, LIMIT)?
        .success()?
        .json()?;
    // 84.6% of 6,000, with a standard deviation of about 30.
    ensure!(
        (number(&shown, "/table/records")? - 5_075.0).abs() < 250.0,
        "{shown}"
    );
    for company in COMPANIES {
        let budget = network.ask(company, "budget")?;
        ensure!(number(&budget, "/budgets/0/epsilon_composed")? <= 4.0, "{budget}");
    }
    Ok(())
}
