//! What a board of a feedback window says besides scores: which window it is, and how much of what counted
//! was never labelled.

use fieldmark_fl::board::count;
use fieldmark_fl::interval::Release;
use fieldmark_fl::schema::EntryKind;
use fieldmark_protocol::task::{Task, TaskKind};

use super::{Board, Fixed, InUse, covering_slices, estimate};

/// How many standard deviations of its noise the count of logged predictions must reach before rows are marked.
const MARK_DEVIATIONS: f64 = 3.0;

/// Nothing for a task that does not recur.
pub(super) fn of_task(task: &Task, sum: Option<&Release>) -> Option<InUse> {
    let recurrence = match task.kind() {
        TaskKind::Feedback(recurrence) => recurrence,
        TaskKind::Challenge | TaskKind::Campaign(_) => return None,
    };
    let lacking = sum.and_then(|sum| {
        let mut lacking = sum.lacking(&covering_slices(task))?;
        // These have a label, although they have no view.
        if let Some(unmatched) = sum.count(EntryKind::Unmatched) {
            lacking.value -= unmatched.value;
            lacking.variance += unmatched.variance;
        }
        Some(count(&lacking))
    });
    let logged = sum.and_then(|sum| Some(count(&sum.logged()?)));
    Some(InUse {
        window: task.window,
        windows: recurrence.windows,
        rate: Fixed(i64::from(recurrence.rate_ppm)),
        unlabelled: lacking.map(|lacking| estimate(lacking.value, lacking.interval)),
        logged: logged.map(|logged| estimate(logged.value, logged.interval)),
        default_label: task.statistics.extra.default_label.clone(),
        label_bias: sum.and_then(|sum| Some(super::labelling::describe(task, sum.label_bias()?))),
    })
}

/// Says which requests the scores of a released window hold for, and whether they come from logs.
pub(super) fn complete(board: &mut Board, task: &Task, sum: &Release) {
    if !task.scores_requests() {
        return;
    }
    let feedback = if task.reports_ratings() {
        "rated"
    } else {
        "labelled"
    };
    // Full reports hide the label rate, so this cannot depend on it.
    board.notices.push(match &task.statistics.extra.default_label {
        Some(label) => format!(
            "A request that had no label after the label delay counts as '{label}'. The scores are wrong if other labels were \
             missing or late."
        ),
        None => format!(
            "The scores hold for the {feedback} records, which may be few and may differ from the others. Reports take those \
             first, so they can be rarer in the companies' data than in the reports."
        ),
    });
    let Some(logged) = sum.logged() else { return };
    let noise = logged.variance.sqrt();
    if logged.value <= MARK_DEVIATIONS * noise && task.statistics.extra.external.is_empty() {
        let notice = "Contributors may score logged predictions instead of running the models. The number of such records is \
            not significantly above 0.";
        board.notices.push(notice.to_owned());
        return;
    }
    board.notices.push(format!(
        "About {:.0} records were scored from the contributors' logged predictions, in trusted mode. Which model made those \
         predictions, and when, is each contributor's claim.",
        logged.value.max(0.0)
    ));
    for row in board.models.iter_mut().filter(|row| row.origin.is_none()) {
        // One count covers all models, and some of them may have been replayed.
        let is_certain = task.statistics.models().len() == 1;
        let verb = if is_certain { "includes" } else { "may include" };
        row.origin = Some(format!("{verb} logged predictions"));
    }
}
