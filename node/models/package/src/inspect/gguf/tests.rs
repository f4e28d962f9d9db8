//! Headers that are in order, cut off, and lying.

use std::io::Cursor;

use super::example::Example;
use super::*;

fn parsed(bytes: &[u8]) -> Result<Header, String> {
    parse(Cursor::new(bytes), bytes.len() as u64).map_err(|error| error.to_string())
}

fn header(file: &Example) -> Header {
    parsed(&file.bytes()).unwrap()
}

#[test]
fn keys_are_read_past_a_vocabulary() {
    let file = Example::model("llama")
        .texts("tokenizer.ggml.tokens", &["word"; 50_000])
        .text("tokenizer.chat_template", &"{{ message }}".repeat(1000))
        .text("general.name", "Tiny\nOne")
        .text("general.license", "mit")
        .texts("general.languages", &["en", "de"])
        .text("general.base_model.0.repo_url", "https://huggingface.co/a/Tiny")
        .number("general.file_type", 15);
    let header = header(&file);
    assert_eq!((header.kind, header.context), (Kind::Writer, Some(2048)));
    assert_eq!(header.name.as_deref(), Some("Tiny One"));
    assert_eq!(
        (header.license.as_deref(), header.quantisation),
        (Some("mit"), Some("Q4_K_M"))
    );
    assert_eq!(header.languages, ["en", "de"]);
    assert_eq!(header.base_models, ["a/Tiny"]);
    assert!(header.has_template);
    assert_eq!((header.part, header.parameters), ((1, 1), 64));
    assert_eq!(tensors::quantisation(32), Some("BF16"));
    assert_eq!(tensors::quantisation(40), Some("Q1_0"));
    assert_eq!(tensors::quantisation(41), Some("Q2_0"));
    assert_eq!(tensors::quantisation(42), Some("F8_E4M3"));
}

#[test]
fn the_cache_counts_heads_of_keys_and_their_lengths() {
    let usual = Example::model("qwen3");
    assert_eq!(header(&usual).cache_bytes_per_token, 2 * 2 * (8 + 8) * 2);
    let stated = usual.number("qwen3.attention.key_length", 128);
    assert_eq!(header(&stated).cache_bytes_per_token, 2 * 2 * (128 + 8) * 2);
    let by_layer = [
        &4_u32.to_le_bytes()[..],
        &2_u64.to_le_bytes(),
        &[0, 0, 0, 0, 3, 0, 0, 0],
    ]
    .concat();
    let hybrid = Example::default()
        .text("general.architecture", "h")
        .number("h.block_count", 2)
        .number("h.embedding_length", 64);
    assert_eq!(header(&hybrid).cache_bytes_per_token, 0);
    let hybrid = hybrid.key("h.attention.head_count", keys::LIST, &by_layer);
    assert_eq!(header(&hybrid).cache_bytes_per_token, 3 * (21 + 21) * 2);
}

#[test]
fn what_a_file_holds_is_told_from_its_keys() {
    let qwen = || Example::model("qwen3");
    let cases = [
        (Example::model("bert"), Kind::Embedder(Some(64))),
        (qwen().number("qwen3.pooling_type", 3), Kind::Embedder(Some(64))),
        (qwen().number("qwen3.pooling_type", 0), Kind::Writer),
        (qwen().key("qwen3.pooling_type", 5, &[0xff; 4]), Kind::Writer),
        (qwen().number("qwen3.pooling_type", 4), Kind::Reranker),
        (qwen().text("general.type", "adapter"), Kind::Adapter),
        (Example::model("clip"), Kind::Projector),
        (
            Example::default().text("general.architecture", "llama"),
            Kind::Other,
        ),
    ];
    for (file, kind) in cases {
        assert_eq!(header(&file).kind, kind);
    }
}

#[test]
fn a_file_that_is_cut_off_anywhere_is_refused() {
    let bytes = Example::model("llama").tensor("output.weight", 8).bytes();
    for length in 4..bytes.len() {
        let error = parsed(&bytes[..length]).unwrap_err();
        assert!(
            error.contains("truncated") && error.contains("download it again"),
            "{length}: {error}"
        );
    }
}

#[test]
fn sizes_that_lie_are_named() {
    let good = Example::model("llama").tensor("last", 8).bytes();
    let last = good.windows(4).position(|word| word == b"last").unwrap() + 4;
    let changed = |at: usize, value: &[u8]| {
        let mut bytes = good.clone();
        bytes[at..at + value.len()].copy_from_slice(value);
        parsed(&bytes)
    };
    let huge = (1_u64 << 60).to_le_bytes();
    let cases: [(usize, &[u8], &str); 10] = [
        (0, b"GGML", "does not start"),
        (4, &[1], "version 1"),
        (4, &[0, 0, 0, 3], "big-endian"),
        (8, &huge, "tensors"),
        (16, &huge, "keys"),
        (24, &huge, "needs 1152921504606846976 bytes at offset 32"),
        (last, &[5], "5 dimensions"),
        (last + 4, &huge, "the tensors need"),
        (
            last + 12,
            &[12],
            "8 values, which is not a multiple of the block size 256",
        ),
        (last + 16, &[0, 0], "starts at offset 0"),
    ];
    for (at, value, expected) in cases {
        let error = changed(at, value).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    assert!(
        changed(last + 12, &[200]).is_ok(),
        "a later type is left to llama.cpp"
    );
    assert!(changed(4, &[2]).is_ok());
}

#[test]
fn any_part_names_all_of_them() {
    let all = ["d/x-00001-of-00002.gguf", "d/x-00002-of-00002.gguf"];
    assert_eq!(parts(all[0]), all);
    assert_eq!(parts(all[1]), all);
    for alone in [
        "x.gguf",
        "x-1-of-2.gguf",
        "x-00003-of-00002.gguf",
        "x-+0001-of-00002.gguf",
    ] {
        assert_eq!(parts(alone), [alone]);
    }
}
