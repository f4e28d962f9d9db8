//! The model card of a head campaign's result, and of an improved model.

use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::campaigns::TrainedClasses;
use fieldmark_fl::table::TableTraining;
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::campaigns::{Lesson, Trainer};
use fieldmark_node_core::views::board::original_domain;
use fieldmark_package::embedding::{self, MATRIX_FILE};
use fieldmark_package::table::largest_corrections;
use fieldmark_protocol::card;
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::release::Release;

use crate::services::handle::NodeHandle;
use crate::support::storage;

const LAST_LAYER: &str = "Only the weights and the bias of the last layer changed, so this version loads as its parent does. \
    **It may be worse on the domain that the parent was trained on.**";
const NOT_MEASURED: &str = "The campaign did not measure that.";

/// The campaign of a lesson, if its result has a card of its own.
pub(super) fn campaign(node: &NodeHandle, lesson: &Lesson) -> Result<Option<CampaignView>, CommandError> {
    let view = ledger::campaign(&node.store, &lesson.campaign).map_err(storage)?;
    let has_card = match lesson.trainer {
        Trainer::Head(_)
        | Trainer::HeadImprovement(_)
        | Trainer::Correction(..)
        | Trainer::LastLayer(..)
        | Trainer::Embedding(..) => true,
        Trainer::Part | Trainer::Table(_) => false,
    };
    Ok(view.filter(|view| has_card && view.campaign.round.version.has_result_cards()))
}

/// The result's card. It keeps the header of `base_card`, which states the licence and the task.
pub(super) fn of_result(view: &CampaignView, base: &Release, base_card: &str) -> String {
    let (campaign, id) = (&view.campaign, view.id.short());
    let (name, privacy) = (&base.name, campaign.round.privacy);
    let purpose = match base.labels.len() {
        0 => "A regression model".to_owned(),
        count => format!("A classifier with {count} classes"),
    };
    format!(
        "{header}\n\n# {name}\n\n\
         {purpose}, trained with differential privacy in the federated campaign {title}.\n\n\
         {about}\n\n\
         ## Training\n\n\
         - Base: `{name}@{base_version}`, whose card describes the backbone, the inputs and the terms of use. Only its linear head was trained.\n\
         - Rounds: {rounds}, each with at least {companies} participants.\n\
         - Privacy: ε = {epsilon} at δ = {delta:e} per {unit}, over these rounds. This does not cover the data of the base.\n\n\
         `fieldmark campaign show {id}` prints the participants and the comparison with the base.\n\
         `fieldmark campaign verify {id}` recomputes the head from the released rounds.\n\n\
         ## Use\n\n\
         Run it with `fieldmark serve {name}@{version}`, `fieldmark run {name}@{version}` or Fieldmark's Python module. The head is in\n\
         `{HEAD_FILE}`, which transformers and other libraries ignore: they return the backbone's outputs and labels.\n",
        header = base_card
            .strip_suffix(card::body(base_card))
            .unwrap_or_default()
            .trim_end(),
        title = campaign.name(),
        about = campaign.about,
        base_version = base.version,
        version = campaign.version,
        rounds = campaign.rounds(),
        companies = campaign.round.min_batch,
        epsilon = format_epsilon(privacy.epsilon()),
        delta = privacy.delta(),
        unit = unit(view),
    )
}

/// The card of a model's next version: its parent's, with a section on the change.
pub(super) fn of_improvement(
    view: &CampaignView,
    base: &Release,
    base_card: &str,
    lesson: &Lesson,
    kept: f64,
) -> String {
    let campaign = &view.campaign;
    let parent = format!("{}@{}", base.name, base.version);
    let inherited = base_card.replace(card::PURPOSE, &format!("{parent}, improved on private data."));
    let corrections = match &lesson.trainer {
        Trainer::Correction(setup, _) => {
            let training = TableTraining::new(setup, &lesson.released);
            largest_corrections(
                &setup.layout,
                &training.correction(kept),
                training.statistics(),
                campaign,
            )
        }
        Trainer::LastLayer(setup, _) => {
            let trained = lesson.released.first().map(|first| setup.trained_classes(first));
            let classes = TrainedClasses::of(&base.labels, &trained.unwrap_or_default());
            let classes = classes.map(|classes| format!("\n{}\n", classes.describe()));
            let measured =
                original_domain(lesson, kept).map_or_else(|| NOT_MEASURED.to_owned(), |own| own.describe());
            format!(
                "\n{LAST_LAYER} {measured} The scores in the sections above are not this version's.\n{}",
                classes.unwrap_or_default()
            )
        }
        Trainer::Embedding(..) => format!(
            "\nThe correction is one matrix after the parent's embeddings. Sentence Transformers and the ONNX graph apply it, but \
             `AutoModel` alone does not. **{}** It may be worse on other domains. {NOT_MEASURED}\n",
            embedding::notice(&parent, MATRIX_FILE)
        ),
        Trainer::Part | Trainer::Head(_) | Trainer::Table(_) | Trainer::HeadImprovement(_) => String::new(),
    };
    format!(
        "{inherited}\n\n## Changes in version {version}\n\n\
         The sections above describe `{parent}`. The campaign `{title}` trained a correction to it on the records of at least \
         {companies} participants, with differential privacy: ε = {epsilon} at δ = {delta:e} per {unit}, plus the cost of any \
         repeated round. This version keeps {percent:.0}% of the correction, as chosen on held-out records.\n\n\
         `fieldmark campaign show {id}` compares the two versions, and `fieldmark campaign verify {id}` recomputes this one.\n{corrections}",
        inherited = card::without_placeholders(&inherited).trim_end(),
        version = campaign.version,
        title = campaign.name(),
        companies = campaign.round.min_batch,
        epsilon = format_epsilon(
            campaign
                .round
                .privacy
                .epsilon()
                .max(campaign.comparison.epsilon())
        ),
        delta = campaign.round.privacy.delta().max(campaign.comparison.delta()),
        unit = unit(view),
        percent = 100.0 * kept,
        id = view.id.short(),
    )
}

const fn unit(view: &CampaignView) -> &'static str {
    if view.campaign.round.statistics.extra.per_person {
        "person"
    } else {
        "record"
    }
}
