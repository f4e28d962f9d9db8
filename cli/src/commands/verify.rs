//! `verify`, which needs no node, data directory or network, and `challenge cosign`.

use std::io::Read as _;

use anyhow::Context as _;
use fieldmark_api::boards::{BoardWithSpeed, Disclosures, Verification};
use fieldmark_node_core::views::board::{self, Requirements, VerifyError};
use fieldmark_protocol::proof::BYTES_MAX;

use super::leaderboard::table::{board_text, distinguished};
use super::leaderboard::trend::trend_text;
use crate::args::Global;
use crate::args::leaderboard::Verify;
use crate::client::{Client, encoded};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// What a reader may conclude from a valid proof.
const MEANING: &str = "This shows who signed the shares and that the scores follow from them, and no more.";

/// `verify`
pub(crate) fn verify(args: &Verify, out: &Output) -> anyhow::Result<()> {
    let (path, mut bytes) = (args.proof.display(), Vec::new());
    let read = std::fs::File::open(&args.proof)
        .and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("{path}: cannot read the proof"))?;
    let required = Requirements {
        witnesses: args.witnesses,
        trust: args.trust.clone(),
        window: args.window.clone(),
    };
    let mut found = board::verify(&bytes, &required).map_err(|error| match error {
        VerifyError::Trust(_) => Failure::usage(format!("--trust {error}")),
        VerifyError::NoWindow(_) => Failure::not_found(format!("{path}: {error}")),
        _ => Failure::new("invalid", format!("{path}: {error}")),
    })?;
    if let Some(last) = found.not_proved.last_mut().filter(|_| args.trust.is_empty()) {
        last.push_str(" Pass the fingerprints that you know to --trust.");
    }
    out.result(&found, || verification_text(&found))?;
    if found.verified {
        return Ok(());
    }
    let message = format!("{path} is not verified: {}", found.unmet.join("; "));
    Err(Failure::new("refused", message).into())
}

fn verification_text(found: &Verification) -> String {
    let list = |title: &str, items: &[String]| {
        let items = items.iter().map(|item| format!("\n- {}", text::plain(item)));
        format!("{title}{}", items.collect::<String>())
    };
    let mut shown = BoardWithSpeed {
        board: found.board.clone(),
        speed: None,
    };
    // The lists below say the same.
    shown.board.caveats.clear();
    let mut parts = vec![
        board_text(&distinguished(&shown), &found.disclosures, true)
            .trim_end()
            .to_owned(),
    ];
    parts.extend(found.trend.as_ref().map(trend_text));
    parts.extend([
        list("Proved:", &found.proved),
        list("Not proved:", &found.not_proved),
    ]);
    parts.extend(found.verified.then(|| {
        format!(
            "Verified: all {} signatures are valid. {MEANING}",
            found.signatures
        )
    }));
    parts.join("\n\n")
}

/// `challenge cosign`
pub(crate) fn cosign(global: &Global, reference: &str, out: &Output) -> anyhow::Result<()> {
    let path = format!("challenges/{}/cosign", encoded(reference));
    let found = Client::connect(global)?.post::<Disclosures>(&path, &())?;
    out.result(&found, || {
        let cosigners = found.witnesses.iter().filter(|witness| witness.cosigned);
        let cosigners: Vec<String> = cosigners
            .map(|witness| text::plain(&witness.party.to_string()))
            .collect();
        format!("the result is cosigned by {}", cosigners.join(", "))
    })
}
