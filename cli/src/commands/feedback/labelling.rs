//! `--save` of `feedback show` and `feedback check`.

use fieldmark_api::traffic::{Labelling, SaveLabelling};

use crate::args::feedback::LabellingArgs;
use crate::client::Client;
use crate::output::Output;
use crate::text;

/// With `--save`, makes the options the model's setting. Without any, that removes it.
pub(super) fn save(client: &Client, model: &str, args: &LabellingArgs, out: &Output) -> anyhow::Result<()> {
    if !args.save {
        return Ok(());
    }
    let labelling = args.label_wait.map(|wait_seconds| Labelling {
        default_label: args.default_label.clone(),
        wait_seconds,
    });
    let request = SaveLabelling {
        model: model.to_owned(),
        labelling,
    };
    let saved: SaveLabelling = client.post_once("served/labelling", &request)?;
    let name = text::plain(&saved.model);
    out.note(&match saved.labelling {
        Some(_) => format!(
            "saved the label options for all versions of {name}; reports, checks and alerts now use them"
        ),
        None => format!("{name} now has no saved --default-label or --label-wait"),
    });
    Ok(())
}
