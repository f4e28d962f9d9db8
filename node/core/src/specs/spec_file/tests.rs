//! Files are read as editors save them.

use fieldmark_api::campaigns::CampaignSpec;

use super::*;
use crate::specs::challenges::ChallengeSpec;

const SOUND: &str = include_str!("../challenges/golden/sound.toml");

#[test]
fn the_sound_file_has_no_mistake_however_it_was_saved() {
    let sound = SpecFile::<ChallengeSpec>::read(SOUND.as_bytes()).unwrap().spec;
    assert_eq!(sound.mistakes(), []);
    let wide = |unit: fn(u16) -> [u8; 2]| SOUND.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
    for bytes in [
        ["\u{feff}", SOUND].concat().into_bytes(),
        SOUND.replace('\n', "\r\n").into_bytes(),
        SOUND.replace('\n', "\r").into_bytes(),
        [vec![0xff, 0xfe], wide(u16::to_le_bytes)].concat(),
        [vec![0xfe, 0xff], wide(u16::to_be_bytes)].concat(),
    ] {
        assert_eq!(SpecFile::<ChallengeSpec>::read(&bytes).unwrap().spec, sound);
    }
}

#[test]
fn a_file_that_is_not_utf_8_is_told_the_line() {
    let latin: Vec<u8> = SOUND
        .replace("under bad", "\u{1}")
        .bytes()
        .map(|b| if b == 1 { 0xfc } else { b })
        .collect();
    assert_eq!(
        SpecFile::<ChallengeSpec>::read(&latin).unwrap_err(),
        ["line 2: the text is not valid UTF-8; save the file as UTF-8"]
    );
}

#[test]
fn what_the_records_refuse_is_a_mistake_too() {
    // Nothing here looks at how many numbers a share has room for.
    let classes: Vec<String> = (0..64).map(|n| format!("\"c{n}\"")).collect();
    let more = format!(
        "by_slice = true\nreplicate_groups = 16\nclasses = [{}]\nstatistics = [\"confusion\"]\nmin_batch",
        classes.join(", ")
    );
    let text = SOUND
        .replace("reports_expected = 2\neligible = [\"acme\", \"globex\"]", "")
        .replace("min_batch", &more);
    let file = SpecFile::<ChallengeSpec>::read(text.as_bytes()).unwrap();
    let mistakes = file.spec.mistakes();
    assert!(
        mistakes.len() == 1 && mistakes[0].message.contains("a share is limited to"),
        "{mistakes:?}"
    );
}

#[test]
fn examples_are_what_their_keys_take() {
    assert_eq!(ChallengeSpec::example().mistakes(), []);
    assert_eq!(CampaignSpec::example().mistakes(), []);
}
