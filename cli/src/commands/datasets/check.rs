//! The comparison of data with a task for `data check --for`, dry runs and joins.

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_api::campaigns::CampaignDetail;
use fieldmark_api::challenges::Mode;
use fieldmark_api::datasets::Dataset;
use fieldmark_node::datasets::{self, has_media};
use fieldmark_node::private_eval::binding::Terms;
use fieldmark_node::private_eval::conformance::{Findings, large_images, note};
use fieldmark_node_core::registry::blobs::NO_ACCESS;
use fieldmark_node_core::series::contributor;
use fieldmark_node_data::{ReadOptions, Report, TargetKind, alike, column_names};
use fieldmark_pipeline::SignedPrompt;
use fieldmark_prediction::{Signature, class_of_column};
use fieldmark_protocol::task::{ColumnKind, Task, TaskKind};

use crate::args::Global;
use crate::client::Client;
use crate::commands::{campaigns, host, series};
use crate::failure::{Exit, Failure, classify};
use crate::output::{Output, causes};
use crate::text;

/// The task of a challenge or series, or else of a campaign.
pub(super) fn task_named(client: &Client, name: &str) -> anyhow::Result<Task> {
    // A campaign is looked up first, because the client waits for a name that its node does not know yet.
    let known = client.get::<fieldmark_api::campaigns::Campaigns>("campaigns")?;
    let of_campaign =
        || -> anyhow::Result<Task> { Ok(campaigns::signed(&campaigns::find(client, name)?)?.round) };
    if known
        .campaigns
        .iter()
        .any(|campaign| campaign.name == name && !campaign.has_ended())
    {
        return of_campaign();
    }
    match series::to_join(client, name) {
        Err(error) if classify(&error).0 == Exit::NotFound => of_campaign().map_err(|_| error),
        found => found.map(|(_, task)| task),
    }
}

/// How a file is read for a task, as far as `options` leave that open.
pub(super) fn reading(task: &Task, path: &Path, mut options: ReadOptions) -> anyhow::Result<ReadOptions> {
    let extra = &task.statistics.extra;
    let prompt = extra.prompt.as_ref().map(SignedPrompt::parse).transpose()?;
    let answer = prompt.as_ref().and_then(SignedPrompt::answer_column);
    options.target = match &prompt {
        _ if options.target != TargetKind::Class => options.target,
        _ if extra.supplied.is_some() => TargetKind::None,
        Some(_) if answer.is_none() => TargetKind::None,
        Some(prompt) if prompt.labels().is_empty() || prompt.has_conversations() => TargetKind::Text,
        _ => TargetKind::parse(contributor::target(extra)).unwrap_or_default(),
    };
    options.label = options.label.or(answer.map(str::to_owned));
    if let Some(contract) = &extra.contract {
        options = options.under(contract);
        let (names, classes) = (column_names(path, &options), contract.class_names());
        let is_input = |name: &&String| contract.columns.iter().any(|column| alike(&column.name, name));
        let stated = names
            .iter()
            .find(|name| !name.is_empty() && alike(name, &contract.label_column));
        let mut flags = names
            .iter()
            .filter(|name| !is_input(name) && class_of_column(name, &classes).is_some());
        let flag = flags.next().filter(|_| flags.next().is_none());
        options.label = options.label.or(stated.or(flag).cloned());
        // A single column may be the text input.
        if contract.columns.len() > 1 {
            options.features = names.iter().filter(is_input).cloned().collect();
        }
    }
    Ok(options)
}

/// The models of a task whose data contract has numeric columns. They decide whether rows with missing numbers are kept.
pub(in crate::commands) fn table_models(global: &Global, task: &Task, out: &Output) -> Vec<Signature> {
    let mut columns = task
        .statistics
        .extra
        .contract
        .iter()
        .flat_map(|contract| &contract.columns);
    let has_numbers = columns.any(|column| matches!(column.kind, ColumnKind::Number | ColumnKind::Integer));
    match task.kind() {
        TaskKind::Challenge | TaskKind::Feedback(_) if has_numbers => {
            Check::new(task, Mode::Isolated).with_models(global, out).models
        }
        TaskKind::Challenge | TaskKind::Feedback(_) | TaskKind::Campaign(_) => Vec::new(),
    }
}

/// A comparison of data with a task.
pub(in crate::commands) struct Check<'a> {
    pub(super) task: &'a Task,
    mode: Mode,
    /// False for a campaign on tables.
    runs_models: bool,
    trains_network: bool,
    models: Vec<Signature>,
    /// Why the models were not compared.
    skipped: Option<String>,
    /// Whether the models are still to be downloaded, so that no label map can be chosen yet.
    pub(in crate::commands) is_preliminary: bool,
    /// What was found before the models were here.
    pub(in crate::commands) earlier: Option<Findings>,
}

impl<'a> Check<'a> {
    /// With the task's contract alone.
    pub(in crate::commands) fn new(task: &'a Task, mode: Mode) -> Self {
        Self {
            task,
            mode,
            runs_models: true,
            trains_network: false,
            models: Vec::new(),
            skipped: None,
            is_preliminary: false,
            earlier: None,
        }
    }

    /// For the rounds of a campaign.
    pub(in crate::commands) fn of_campaign(mut self, campaign: &CampaignDetail) -> anyhow::Result<Self> {
        self.runs_models = campaign.summary.runs_model();
        self.trains_network = !campaigns::signed(campaign)?.kind().is_table();
        Ok(self)
    }

    /// With the models of the task that [`task_named`] found, before any join.
    pub(super) fn named(global: &Global, name: &str, task: &'a Task, out: &Output) -> anyhow::Result<Self> {
        let mode = match task.statistics.extra.compares_labels() {
            true => Mode::Isolated,
            false => Mode::Trusted,
        };
        let mut check = Self::new(task, mode);
        if task.round().is_some() {
            check = check.of_campaign(&campaigns::find(&Client::connect(global)?, name)?)?;
        }
        Ok(check.with_models(global, out))
    }

    /// With the task's models too.
    pub(in crate::commands) fn with_models(mut self, global: &Global, out: &Output) -> Self {
        let statistics = &self.task.statistics;
        if self.runs_models
            && statistics.extra.compares_labels()
            && statistics.releases != [fieldmark_protocol::campaign::NO_RELEASE]
        {
            match host::signatures(
                global,
                &Vec::from_iter(statistics.releases.iter().map(ToString::to_string)),
                out,
            ) {
                Ok(models) => self.models = models,
                Err(error) => {
                    let mut message =
                        format!("the data was not compared with the models: {}", causes(&error));
                    let grants_access = match self.task.kind() {
                        TaskKind::Challenge => true,
                        TaskKind::Feedback(_) | TaskKind::Campaign(_) => false,
                    };
                    if grants_access && classify(&error).1 == NO_ACCESS {
                        message += ". `challenge join` with --accept-license requests access, but a dry run does not";
                    }
                    self.skipped = Some(message);
                }
            }
        }
        self
    }

    /// What the task's models take and return, as far as they were found.
    pub(in crate::commands) fn models(&self) -> &[Signature] {
        &self.models
    }

    /// Calls `work` with the facts of this comparison.
    pub(super) fn with_terms<T>(&self, work: impl FnOnce(Terms<'_>) -> T) -> T {
        work(Terms {
            task: self.task,
            mode: self.mode,
            models: &Vec::from_iter(&self.models),
            trains_network: self.trains_network,
        })
    }

    /// Of a dataset that is registered in the data directory `home`, with the label map of its join.
    pub(super) fn dataset(&self, home: &Path, data: &Dataset) -> Findings {
        // Images and recordings have been read before the download.
        if let Some(earlier) = &self.earlier
            && has_media(data.path.as_ref(), &datasets::reading(data))
        {
            let mut found = self.with_terms(|terms| earlier.with_models(terms, data));
            found.warnings.extend(self.skipped.clone());
            return found;
        }
        let mut found = self.with_terms(|terms| Findings::compare(terms, home, data, false));
        found.warnings.extend(self.skipped.clone());
        found.warnings.extend(large_images(self.task, self.mode, data));
        found
    }

    /// Of a file that has been validated.
    pub(super) fn file(
        &self,
        path: &Path,
        report: &Report,
        label_map: &BTreeMap<String, String>,
    ) -> Findings {
        let path = path.display().to_string();
        let data = note(&path, &report.summary, &report.profile, &report.reading).with_label_map(label_map);
        // It has no snapshot, so it needs no data directory.
        self.dataset(Path::new(""), &Dataset { path, ..data })
    }
}

/// Prints the findings before a join. Errors refuse it, but only the node refuses it for its values. After a warning, a user at a
/// terminal is asked.
pub(in crate::commands) fn confirm(found: &Findings, is_confirmed: bool, out: &Output) -> anyhow::Result<()> {
    found.notes.iter().for_each(|note| out.note(&text::plain(note)));
    found.warnings.iter().for_each(|warning| out.warning(warning));
    if !found.errors.is_empty() {
        return Err(Failure::new("refused", found.errors.join("\n  ")).into());
    }
    ask("Join anyway?", is_confirmed || found.warnings.is_empty(), out)
}

/// Fails a join if a user at a terminal declines it.
pub(in crate::commands) fn ask(question: &str, is_confirmed: bool, out: &Output) -> anyhow::Result<()> {
    if is_confirmed || out.confirm(question)? != Some(false) {
        return Ok(());
    }
    Err(Failure::new("refused", "not joined; nothing was charged or sent").into())
}
