//! Photos: the page's answers, and its tensors against Fieldmark's, to the last bit.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_node_data::{DataKind, View, picture_file};
use fieldmark_prediction::{DatasetSchema, Preparation, Record, Signature, recipe};
use fieldmark_protocol::manifest::Manifest;
use serde_json::{Value, json};

use super::{Author, SITE, answered, fixture, named, press, same};

/// Datatypes, shapes and descriptions of inputs. The first leaves a picture as it is decoded.
const INPUTS: [(&str, &str, &str); 8] = [
    ("UINT8", "[-1, -1, -1, 3]", ""),
    (
        "FP32",
        "[-1, 3, 9, 9]",
        "resize = 11\ncrop = [9, 9]\nfilter = 'bicubic'\nmean = [0.4, 0.5, 0.6]\ndeviation = [0.2, 0.3, 0.1]",
    ),
    (
        "FP16",
        "[2, 3, 8, 8]",
        "resize = 7\ncrop = [8, 8]\nresize_rounding = 'nearest'\ncrop_rounding = 'nearest'\ncolour = 'bgr'",
    ),
    (
        "FP32",
        "[-1, 5, 40, 3]",
        "filter = 'lanczos'\nscale = 1.0\ncolour = 'bgr'",
    ),
    ("INT64", "[1, 6, 4]", "resize = [13, 5]\nfilter = 'hamming'"),
    ("FP64", "[-1, 64]", "filter = 'box'"),
    ("FP32", "[-1, 1, -1, -1]", "resize = 5\nfilter = 'nearest'"),
    ("INT8", "[-1, 3, 17, 12]", "crop = [17, 12]\nmean = [128.0]"),
];

#[test]
#[ignore = "slow: a browser"]
fn photos_are_prepared_and_answered_as_in_fieldmark() -> Result<()> {
    let Some((author, mut browser)) = Author::with_browser()? else {
        return Ok(());
    };
    author.import(
        "frameworks/resnet",
        &["model.onnx", "config.json", "preprocessor_config.json"],
    )?;
    author.export("./model")?;
    let mut page = author.offline(&mut browser)?;
    same(&mut page, &author.expected(None)?, press)?;
    for (picker, file) in [("camera", "dog/05.jpg"), ("file", "cat/00.png")] {
        let file = fixture("frameworks/resnet/data").join(file);
        same(&mut page, &author.expected(Some(&file))?, |page| {
            page.choose(&format!("[name={picker}]"), &file)
        })?;
    }
    let said = answered(&mut page, |page| {
        page.choose("[name=file]", &fixture("web/make.py"))
    })?;
    ensure!(said.contains("not an image"), "{said}");

    let scripts = named(&author.path(SITE), "page-", "")?;
    let scripts = scripts.file_name().context("a name")?.to_string_lossy();
    let signatures = INPUTS.iter().map(signature).collect::<Result<Vec<_>>>()?;
    let inputs = signatures.iter().flat_map(|signature| &signature.inputs);
    let inputs: Vec<Value> = inputs
        .map(|input| json!({ "datatype": input.datatype, "picture": recipe::picture(input, None) }))
        .collect();
    page.eval(&format!("inputs = {}", json!(inputs)))?;
    for file in fs::read_dir(fixture("web/pictures"))? {
        let file = file?.path();
        let made = page.eval(&format!(
            "(async () => {{
                const {{ picture, caveat }} = await (await import('./{scripts}/decode.js')).decode(new Uint8Array({:?}));
                const {{ prepared }} = await import('./{scripts}/picture.js');
                const tensors = inputs.map((input) => prepared(input, picture));
                return {{ caveat, tensors: tensors.map(({{ shape, data }}) => [shape, [...new Uint8Array(data.buffer)]]) }};
            }})()",
            fs::read(&file)?
        ))?;
        // Where browsers decode otherwise, the page says so.
        let has_caveat = file.to_string_lossy().contains("/caveat-");
        ensure!(
            made["caveat"].is_string() == has_caveat,
            "{}: {}",
            file.display(),
            made["caveat"]
        );
        let view = View::Picture(picture_file(&file)?.picture);
        for (at, signature) in signatures.iter().enumerate().filter(|_| !has_caveat) {
            let (found, expected) = (&made["tensors"][at], tensor(signature, &view)?);
            ensure!(
                *found == expected,
                "{} as {:?}:\n{found}\n{expected}",
                file.display(),
                INPUTS[at]
            );
        }
    }
    Ok(())
}

fn signature((datatype, shape, picture): &(&str, &str, &str)) -> Result<Signature> {
    Ok(Signature::of(&Manifest::parse(&format!(
        "[model]\nname = 'm'\nversion = '1'\nruntime = 'onnx'\nartifact = 'm'\n\
         [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1]\n\
         [[input]]\nname = 'x'\ndatatype = '{datatype}'\nshape = {shape}\n[input.picture]\n{picture}"
    ))?))
}

/// The shape and the bytes of what Fieldmark gives the model.
fn tensor(signature: &Signature, view: &View) -> Result<Value> {
    let given = DatasetSchema {
        kind: DataKind::Pictures,
        columns: Vec::new(),
        words: Vec::new(),
        prose: None,
        pair: None,
        image: None,
        range: None,
    };
    let words = &BTreeMap::new();
    let tensors = Preparation::new(signature, &given)?.tensors(&[Record { view, words }])?;
    let only = tensors.first().context("no tensor")?;
    Ok(json!([only.shape, only.elements.to_bytes().to_vec()]))
}
