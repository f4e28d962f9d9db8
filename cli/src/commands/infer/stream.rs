//! The answer of a language model, printed as it comes. The model stops when this command ends, however that happens.

use fieldmark_api::runs::{Infer as Ask, Writing};
use fieldmark_serving::Model;
use fieldmark_tensors::Tensor;
use indicatif::ProgressBar;
use tokio::sync::mpsc;

use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// Pieces that may wait to be printed.
const PIECES_MAX: usize = 256;

/// Prints what a release on the node answers.
pub(super) fn on_node(client: &Client, ask: &Ask, out: &Output) -> anyhow::Result<()> {
    let mut printer = Printer::new(out, out.spinner("running the model"));
    let mut whole = None;
    let followed = client.post_events("infer/stream", ask, |event| {
        match serde_json::from_value(event) {
            Ok(Writing::Piece(piece)) => printer.print(&piece)?,
            Ok(Writing::Answer(answer)) => whole = Some(answer),
            Ok(Writing::Error(error)) => {
                return Err(Failure::from(error).into());
            }
            // Later releases may tell more.
            Err(_) => {}
        }
        Ok(whole.is_none())
    });
    printer.finish()?;
    followed?;
    let Some(answer) = whole else {
        let message =
            "the node stopped before the response was complete; start it with `fieldmark node run` and retry";
        return Err(Failure::new("no-node", message).into());
    };
    super::note_ids(&answer, out);
    Ok(())
}

/// Prints what a model of this command's own answers.
pub(super) async fn here(model: &Model, inputs: Vec<Tensor>, mut printer: Printer<'_>) -> anyhow::Result<()> {
    let (pieces, mut written) = mpsc::channel::<String>(PIECES_MAX);
    let printing = async {
        while let Some(piece) = written.recv().await {
            printer.print(&piece)?;
        }
        anyhow::Ok(())
    };
    let answering = async { Ok(model.write(inputs, pieces).await?) };
    let answered = tokio::try_join!(answering, printing);
    printer.finish()?;
    answered.map(drop)
}

/// Writes pieces without what a terminal would obey.
pub(super) struct Printer<'o> {
    out: &'o Output,
    /// Turns until the first piece.
    spinner: ProgressBar,
    is_within_line: bool,
}

impl<'o> Printer<'o> {
    pub(super) fn new(out: &'o Output, spinner: ProgressBar) -> Self {
        Self {
            out,
            spinner,
            is_within_line: false,
        }
    }

    fn print(&mut self, piece: &str) -> anyhow::Result<()> {
        self.stop_spinner();
        if !piece.is_empty() {
            self.is_within_line = !piece.ends_with('\n');
        }
        self.out.raw(&text::inert(piece))
    }

    /// Ends the last line, also before an error is told.
    fn finish(self) -> anyhow::Result<()> {
        self.stop_spinner();
        self.out.raw(if self.is_within_line { "\n" } else { "" })
    }

    fn stop_spinner(&self) {
        if !self.spinner.is_finished() {
            self.spinner.finish_and_clear();
        }
    }
}
