//! Texts: the page's answers, and its tokens against the runner's for each family of tokenizers.

use std::fs;

use anyhow::{Result, ensure};

use super::{Author, SITE, enter, fixture, press, same};

const FILES: [&str; 4] = [
    "model.onnx",
    "config.json",
    "tokenizer.json",
    "tokenizer_config.json",
];

#[test]
#[ignore = "slow: a browser"]
fn a_text_is_answered_as_in_fieldmark() -> Result<()> {
    let Some((author, mut browser)) = Author::with_browser()? else {
        return Ok(());
    };
    author.import("frameworks/texts", &FILES)?;
    author.export("./model")?;
    let mut page = author.offline(&mut browser)?;
    same(&mut page, &author.expected(None)?, press)?;
    for (text, is_cut) in [
        ("Größe: XXL, très bien! 😀".to_owned(), false),
        ("unbelievably-long ".repeat(30), true),
    ] {
        fs::write(author.path("text.txt"), &text)?;
        enter(&mut page, "text", &text)?;
        same(
            &mut page,
            &author.expected(Some(&author.path("text.txt")))?,
            press,
        )?;
        ensure!(page.text(".took")?.contains("was truncated") == is_cut);
    }
    Ok(())
}

/// The export compares the tokens itself, in Node.js, and refuses where one differs.
#[test]
#[ignore = "slow: a browser"]
fn awkward_texts_and_pairs_get_the_runners_tokens_or_the_export_is_refused() -> Result<()> {
    let Some(author) = Author::with_npm()? else {
        return Ok(());
    };
    author.import("frameworks/texts", &FILES)?;
    let export = ["model", "export", "./model", "--for", "web", SITE];
    let tokenizer = |name: &str| {
        fs::copy(
            fixture(&format!("web/tokenizers/{name}.json")),
            author.path("model/tokenizer.json"),
        )
    };
    let tried = |name: &str| -> Result<()> {
        tokenizer(name)?;
        let exported = author.ask(&export)?;
        ensure!(
            exported["texts_checked"] == 14 && exported["trial"].is_object(),
            "{name}: {exported}"
        );
        Ok(())
    };
    // The model has 24 positions, but only the sample reaches it.
    author.edit("model/fieldmark.toml", "length_max = 24", "prefix = \"\"")?;
    fs::write(author.path("model/sample.json"), r#"{"text": [""]}"#)?;
    tried("words")?;
    tried("llama")?;
    let second = "[[input]]\nname = \"text_pair\"\ndatatype = \"BYTES\"\nshape = [-1]\n\n[[output]]";
    author.edit("model/fieldmark.toml", "[[output]]", second)?;
    fs::write(
        author.path("model/sample.json"),
        r#"{"text": [""], "text_pair": [""]}"#,
    )?;
    tried("roberta")?;
    author.edit(
        "model/fieldmark.toml",
        "prefix = \"\"",
        "prefix = \"we: \"\nlength_max = 101",
    )?;
    tried("pieces")?;

    author.edit(
        "model/tokenizer.json",
        "\"normalizers\":[",
        "\"normalizers\":[{\"type\":\"Nmt\"},",
    )?;
    let said = author.run(&export)?.stderr;
    ensure!(said.contains("the normalizer 'Nmt'"), "{said}");
    Ok(())
}
