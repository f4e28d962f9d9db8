//! Tries every cell of the manual's table of what each kind of model supports.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    COMPANIES, Consortium, OPERATOR, Programs, Server, TINY, gguf_package, tiny_models, together, until,
    with_transformers,
};
use serde_json::{Value, json};

use super::{Duration, WORDS, write_datasets};

const GUIDE: &str = include_str!("../../../../docs/guides/model-kinds.md");
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures");
const COLUMNS: [&str; 6] = ["search", "evaluate", "serve", "report", "improve", "refit"];
const RECORDS: usize = 128;

/// A row of the table, a model of that kind, the options of its import, and its dataset.
const MODELS: [[&str; 4]; 11] = [
    ["table classifier or regressor", "sign", "", "table.csv"],
    ["text or image classifier", "text", "", "texts.csv"],
    ["text or image classifier", "image", "", "photos"],
    [
        "text or image classifier",
        "logit",
        "--labels negative,positive",
        "texts.csv",
    ],
    [
        "multi-label classifier",
        "topics",
        "--no-onnx",
        "topics.csv --label film,berlin",
    ],
    ["embedding model", "encoder", "", "queries.jsonl"],
    ["reranker", "reranker", "--no-onnx", "queries.jsonl"],
    ["token classifier", "ner", "", "words.conll"],
    ["speech recogniser", "speech", "", "calls"],
    ["object detector", "detection", "", "coco/coco.json"],
    ["language model", TINY, "", "texts.csv"],
];

/// The rows of the table: each kind, and whether it supports each of the [`COLUMNS`].
fn table() -> Vec<(&'static str, Vec<bool>)> {
    let header = format!("| kind of model | {} |", COLUMNS.join(" | "));
    let lines = GUIDE
        .lines()
        .skip_while(|line| *line != header)
        .skip(2)
        .take_while(|line| line.starts_with('|'));
    let row = |line: &'static str| {
        let mut cells = line.trim_matches('|').split('|').map(str::trim);
        (
            cells.next().unwrap_or_default(),
            cells.map(|cell| cell != "no").collect(),
        )
    };
    lines.map(row).collect()
}

#[test]
fn every_row_of_the_table_has_a_model_and_the_readme_links_to_it() {
    let mut kinds = MODELS.map(|[kind, ..]| kind).to_vec();
    kinds.dedup();
    assert_eq!(Vec::from_iter(table().iter().map(|(kind, _)| *kind)), kinds);
    assert!(
        include_str!("../../../../README.md").contains("docs/guides/model-kinds.md#what-each-kind-supports")
    );
}

fn write_further_datasets(network: &Consortium) -> Result<()> {
    fs::create_dir(network.path("photos"))?;
    let write = |name: &str, header: &str, line: &dyn Fn(usize, &str) -> String| {
        let lines =
            (0..RECORDS).map(|at| line(at, &format!("{} {} {at}", WORDS[at % 8], WORDS[at / 8 % 8])) + "\n");
        fs::write(network.path(name), header.to_owned() + &String::from_iter(lines))
    };
    write("table.csv", "x0,x1,label\n", &|at, _| {
        format!("{},{at},{}", at as f64 % 9.0 - 4.5, ["no", "yes"][at % 9 / 5])
    })?;
    write("texts.csv", "text,label\n", &|at, text| {
        format!("{text},{}", ["negative", "positive"][at % 8 / 4])
    })?;
    write("topics.csv", "text,film,berlin\n", &|at, text| {
        format!("{text},{},{}", at % 2, at / 2 % 2)
    })?;
    write("words.conll", "", &|_, text| {
        String::from_iter(
            text.split(' ')
                .zip(["B-PER", "B-LOC", "O"])
                .map(|(word, tag)| format!("{word} {tag}\n")),
        )
    })?;
    write("queries.jsonl", "", &|_, text| {
        json!({ "query": text, "positive": [format!("{text} is")], "negative": WORDS[..3] }).to_string()
    })?;
    write("photos/labels.csv", "file,label\n", &|at, _| {
        format!("{at}.png,{}", ["cat", "dog", "bird"][at % 3])
    })?;
    for at in 0..u8::try_from(RECORDS)? {
        image::RgbImage::from_pixel(32, 32, image::Rgb([at % 3 * 100, at, 9]))
            .save(network.path(&format!("photos/{at}.png")))?;
    }
    Ok(())
}

fn publish(network: &Consortium, programs: &Programs, [_, model, options, _]: [&str; 4]) -> Result<()> {
    let package = network.path(&format!("packages/{model}"));
    fs::create_dir_all(network.path("packages"))?;
    if model == TINY {
        gguf_package(programs, TINY, &package)?.context("no language model")?;
        // A random model never ends its response.
        let manifest = package.join("fieldmark.toml");
        let limited =
            fs::read_to_string(&manifest)?.replace("\n[language]\n", "\n[language]\nanswer_tokens_max = 4\n");
        fs::write(manifest, limited)?;
        network
            .run(OPERATOR, "evaluate --dataset texts.csv --save-task task.toml")?
            .success()?;
        let task = network.path("task.toml");
        fs::write(
            &task,
            fs::read_to_string(&task)?.replace("max_tokens = 8192", "max_tokens = 4"),
        )?;
    } else if model == "sign" {
        network.ask(
            OPERATOR,
            &format!("import packages/sign --from {FIXTURES}/binding/sign.onnx --license mit"),
        )?;
        let manifest = "[model]\nname = 'sign'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'sign.onnx'\nlabels = ['no', 'yes']\n\
            [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['x0', 'x1']\n\
            [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\nrole = 'logits'\n";
        fs::write(package.join("fieldmark.toml"), manifest)?;
    } else {
        network.ask(
            OPERATOR,
            &format!("import packages/{model} --from hub/{model} {options}"),
        )?;
    }
    network.publish_package(model)
}

/// Whether a command succeeds. A refusal must name a command or an option.
fn works(network: &Consortium, who: &str, line: &str) -> Result<bool> {
    let output = network.run(who, line)?;
    let (is_done, said) = (
        output.code == Some(0),
        format!("{}{}", output.stdout, output.stderr),
    );
    ensure!(
        is_done || said.contains("cannot be") && (said.contains("`fieldmark ") || said.contains(" --")),
        "{line}: {said}"
    );
    Ok(is_done)
}

/// Has a company report to a default series, and checks that the model did not fail.
fn reports(network: &Consortium, company: &str, [_, model, _, data]: [&str; 4]) -> Result<bool> {
    let (committee, eligible) = network.identities()?;
    let series = format!("{model}-in-use");
    // The tiny tokenizer has a token for each letter, so long pairs of texts take it minutes.
    let limit = if [TINY, "reranker"].contains(&model) {
        "--text-bytes-max 128"
    } else {
        ""
    };
    let parties = format!(
        "--committee {} --eligible {}",
        committee.join(","),
        eligible.join(",")
    );
    network.ask(
        OPERATOR,
        &format!("feedback create {model} {parties} --records-max 16 {limit}"),
    )?;
    network.people.named(company)?.ask_until_found(
        &["challenge", "show", &series],
        Duration::from_secs(60),
        || Ok(()),
    )?;
    network.ask(
        company,
        &format!("feedback join {series} --dataset {data} --budget 20 --yes --force"),
    )?;
    let counts = until("a report", Duration::from_secs(600), || {
        let shown = network.ask(company, &format!("challenge show {series}"))?;
        ensure!(
            shown.pointer("/contribution/state") != Some(&json!("failed")),
            "{shown}"
        );
        Ok(shown
            .pointer("/contribution/counts")
            .filter(|counts| !counts.is_null())
            .cloned())
    })?;
    Ok(counts["records"].as_u64() > Some(0) && counts["models"][0]["failed"] == 0)
}

/// Tries the [`COLUMNS`] on one model, and describes each result that differs from the table.
fn differences(
    network: &Consortium,
    programs: &Programs,
    company: &str,
    case: [&str; 4],
) -> Result<Vec<String>> {
    let [kind, model, _, data] = case;
    publish(network, programs, case).context(model.to_owned())?;
    let is_first = |found: Value| {
        let first = found["evaluation"]["models"][0]["name"].as_str();
        first.is_some_and(|name| name.starts_with(model))
    };
    let package = network.path(&format!("packages/{model}"));
    let refit = format!("refit {model} --dataset {data} --out own-{model}");
    let task = if model == TINY { "--task task.toml" } else { "" };
    let evaluate = |model: &str| {
        works(
            network,
            company,
            &format!("evaluate {model} --dataset {data} --limit 16 {task}"),
        )
    };
    let cells = [
        network
            .ask(company, &format!("search {model} --dataset {data} --yes"))
            .map(is_first),
        evaluate(model),
        Server::start(programs, &network.path(company), &[package], &[])
            .and_then(Server::stop)
            .map(|()| true),
        reports(network, company, case),
        works(network, OPERATOR, &format!("campaign create --improve {model}")),
        works(network, company, &refit)
            .and_then(|is_done| Ok(is_done && evaluate(&format!("./own-{model}"))?)),
    ];
    let (_, expected) = table()
        .into_iter()
        .find(|(own, _)| *own == kind)
        .context("no row")?;
    let compared = cells.into_iter().zip(expected).zip(COLUMNS);
    Ok(compared
        .filter(|((found, expected), _)| found.as_ref().ok() != Some(expected))
        .map(|((found, _), column)| format!("{column} {model}: {found:?}"))
        .collect())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn every_kind_supports_what_the_table_says() -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let network = Consortium::with_programs(&programs, &COMPANIES)?;
    tiny_models(&programs, &network.path("hub"), &[])?;
    write_datasets(&network.path(""))?;
    write_further_datasets(&network)?;
    // A node works on one report at a time, so the companies share the models.
    let found = together(&[0, 1], |at| {
        fs::create_dir(network.path(COMPANIES[*at]))?;
        let of_case = |case| differences(&network, &programs, COMPANIES[*at], case);
        let cases = MODELS.into_iter().skip(*at).step_by(2);
        Ok(Vec::from_iter(cases.flat_map(|case| {
            of_case(case).unwrap_or_else(|error| vec![format!("{error:?}")])
        })))
    })?
    .concat();
    ensure!(found.is_empty(), "{}", found.join("\n"));
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn a_campaign_improves_one_logit_in_bf16() -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let network = Consortium::with_programs(&programs, &COMPANIES)?;
    tiny_models(&programs, &network.path("hub"), &["logit"])?;
    publish(
        &network,
        &programs,
        ["", "logit", "--labels negative,positive", ""],
    )?;
    let (committee, eligible) = network.identities()?;
    let parties = format!(
        "--committee {} --eligible {}",
        committee.join(","),
        eligible.join(",")
    );
    network.ask(
        OPERATOR,
        &format!("campaign create --improve logit {parties} --companies 2 --records 600"),
    )?;
    together(&COMPANIES, |company| {
        let line = |at: usize| {
            format!(
                "{0} {0} {0} {company} {at},{1}\n",
                WORDS[at % 2],
                ["negative", "positive"][at % 2]
            )
        };
        let file = format!("{company}.csv");
        fs::write(
            network.path(&file),
            "text,label\n".to_owned() + &String::from_iter((0..600).map(line)),
        )?;
        // A random model may be worse than chance, which a join takes for inverted labels.
        let map = "--label-map negative=negative,positive=positive";
        let show = ["campaign", "show", "logit-improved"];
        network
            .people
            .named(company)?
            .ask_until_found(&show, Duration::from_secs(60), || Ok(()))?;
        network.ask(
            company,
            &format!("campaign join logit-improved --dataset {file} --budget 20 --yes {map}"),
        )
    })?;
    let finished = network.ask("acme", "campaign show logit-improved --wait")?;
    ensure!(finished["selection"]["decision"] == "kept", "{finished}");
    let verified = network.ask("acme", "campaign verify logit-improved")?;
    ensure!(
        !verified["computed"].is_null() && verified["computed"] == verified["published"],
        "{verified}"
    );
    let compared = network.ask("acme", "evaluate logit@1.0.0 logit@1.1.0 --dataset acme.csv")?;
    let loss = |at: usize| compared["models"][at]["metrics"]["log-loss"]["value"].as_f64();
    ensure!(loss(1).is_some() && loss(1) < loss(0), "{compared}");
    Ok(())
}
