//! The one gate before publishing. The core runs a command with something that its owner authored only as a [`Cleared`], which only this
//! file can make.
//!
//! [`Command::publication`] says which commands those are. Nothing that a peer can trigger passes here, and what this identity has
//! signed before is not searched again.

use std::collections::BTreeSet;

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_ledger::{campaigns, series};
use fieldmark_node_core::io::{Command, Publication, RegistryCommand};
use fieldmark_node_core::privacy::datasets;
use fieldmark_package::Package;
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, Task};

use super::disclosure;
use super::failure::Failure;
use super::handle::NodeHandle;
use crate::home::Home;
use crate::support::spawn_blocking;

/// A command whose content has passed the search for private data, or whose owner has allowed disclosing it.
#[derive(Debug)]
pub(crate) struct Cleared(Box<Command>);

impl Cleared {
    pub(super) fn into_command(self) -> Command {
        *self.0
    }
}

/// A package whose files have passed that search. It precedes their import, because the blob store serves what it holds.
#[derive(Debug)]
pub(crate) struct ClearedPackage(());

impl ClearedPackage {
    /// The command that signs the release of that package.
    pub(crate) fn release(&self, release: Release) -> Cleared {
        Cleared(Box::new(RegistryCommand::Publish(release).into()))
    }
}

/// What the owner has said about a publication.
#[derive(Debug, Default)]
pub(crate) struct Search {
    /// Whether it may disclose private data.
    pub(crate) is_waived: bool,
    /// The file of a table campaign, whose contract may have been inferred from records.
    pub(crate) campaign: Option<Box<CampaignSpec>>,
}

impl Search {
    pub(crate) const fn unless(is_waived: bool) -> Self {
        Self {
            is_waived,
            campaign: None,
        }
    }
}

/// Searches the registered datasets for what a command would disclose. A dry run drops the result.
pub(crate) async fn clear(
    node: &NodeHandle,
    command: impl Into<Command>,
    search: Search,
) -> Result<Cleared, Failure> {
    let (node, command) = (node.clone(), Box::new(command.into()));
    let searched = spawn_blocking(move || {
        if let Some(publication) = command.publication().filter(|_| !search.is_waived) {
            check(&node.store, &node.home, &publication, search.campaign.as_deref())?;
        }
        Ok(Cleared(command))
    });
    searched
        .await
        .map_err(|error| Failure::internal(error.to_string()))?
}

/// The same for a package, whatever its access: the customers of a restricted release get its files too. It blocks.
pub(crate) fn clear_package(
    store: &dyn Read,
    home: &Home,
    package: &Package,
    is_waived: bool,
) -> Result<ClearedPackage, Failure> {
    if !is_waived {
        disclosure::check_publishable(store, home, package)?;
    }
    Ok(ClearedPackage(()))
}

fn check(
    store: &dyn Read,
    home: &Home,
    publication: &Publication<'_>,
    spec: Option<&CampaignSpec>,
) -> Result<(), Failure> {
    let (task, mut authored) = match *publication {
        Publication::Release(_) => {
            return Err(Failure::internal("a release is signed only with its package"));
        }
        Publication::Texts(ref texts) => return check_texts(store, home, texts),
        Publication::Window(task, challenge) => (task, Authored::of_window(task, challenge)),
        Publication::Campaign(campaign) => (&campaign.round, Authored::of_campaign(campaign)),
    };
    spec.map_or(Ok(()), |spec| disclosure::check_contract(store, home, spec))?;
    let (me, mut earlier) = (home.identity.public(), Vec::new());
    let has_data = !datasets::datasets(store)?.is_empty();
    let windows = if has_data {
        series::all(store)?.concat()
    } else {
        Vec::new()
    };
    for window in windows.iter().filter(|window| window.challenge.author == me) {
        authored.remove(&Authored::of_window(
            &window.task.task,
            &window.challenge.challenge,
        ));
        earlier.push(&window.task.task.statistics.extra);
    }
    let campaigns = if has_data {
        campaigns::campaigns(store)?
    } else {
        Vec::new()
    };
    for view in campaigns.iter().filter(|view| view.author == me) {
        authored.remove(&Authored::of_campaign(&view.campaign));
    }
    let extra = &task.statistics.extra;
    if earlier.iter().all(|signed| signed.prompt != extra.prompt) {
        disclosure::check_examples(store, home, task)?;
    }
    if earlier
        .iter()
        .all(|signed| signed.conditions.families != extra.conditions.families)
    {
        disclosure::check_topics(store, home, task)?;
    }
    let categories = Vec::from_iter(
        authored
            .categories
            .iter()
            .map(|(column, value)| (column.as_str(), value.as_str())),
    );
    if let Some(source) = disclosure::source_of_categories(store, home, &categories)? {
        let fix = match publication {
            Publication::Campaign(_) => {
                "leave that column out or, if they may be disclosed, pass --allow-private-data"
            }
            _ => {
                "pass --no-conditions or, if they may be disclosed, --allow-private-data (in a file: `conditions = false`, \
                  `allow_private_data = true`, or other [[levels]])"
            }
        };
        return Err(Failure::refused(format!(
            "levels: the categories of a column single out records of the private data source '{source}', and the task publishes them; {fix}"
        )));
    }
    check_texts(
        store,
        home,
        &Vec::from_iter(authored.texts.iter().map(String::as_str)),
    )
}

fn check_texts(store: &dyn Read, home: &Home, texts: &[&str]) -> Result<(), Failure> {
    match disclosure::source_of_texts(store, home, texts)? {
        None => Ok(()),
        Some(source) => Err(Failure::refused(format!(
            "the text quotes a record of the private data source '{source}', and what is signed cannot be deleted. Remove the record, or \
             use invented values. If it may be disclosed, an issue, a series and a campaign take --allow-private-data"
        ))),
    }
}

/// The strings of a window or a campaign that could come from records.
#[derive(Debug, Default)]
struct Authored {
    /// Each with the name of its column.
    categories: BTreeSet<(String, String)>,
    texts: BTreeSet<String>,
}

impl Authored {
    fn of_task(task: &Task) -> Self {
        let (mut found, extra) = (Self::default(), &task.statistics.extra);
        for family in &extra.conditions.families {
            if let ConditionFamily::Column(column) = family {
                found.add_levels(column);
            }
        }
        if let Some(contract) = &extra.contract {
            found.texts.insert(contract.label_description.clone());
            for column in &contract.columns {
                found.add_categories(&column.name, &column.categories);
                found
                    .texts
                    .extend([column.description.clone(), column.unit.clone()]);
            }
            found
                .texts
                .extend(contract.classes.iter().map(|class| class.description.clone()));
        }
        found
            .texts
            .extend(extra.prompt.iter().map(|prompt| prompt.toml.clone()));
        found
    }

    fn of_window(task: &Task, challenge: &Challenge) -> Self {
        let mut found = Self::of_task(task);
        found.texts.insert(challenge.scenario.clone());
        found
            .texts
            .extend(challenge.slices.iter().map(|slice| slice.description.clone()));
        found
    }

    fn of_campaign(campaign: &Campaign) -> Self {
        let mut found = Self::of_task(&campaign.round);
        found.texts.insert(campaign.about.clone());
        let corrected = campaign
            .method
            .improvement()
            .into_iter()
            .flat_map(|terms| &terms.columns);
        corrected.for_each(|column| found.add_levels(column));
        found
    }

    fn add_levels(&mut self, column: &ColumnLevels) {
        self.add_categories(&column.name, &column.categories);
    }

    fn add_categories(&mut self, column: &str, categories: &[String]) {
        let owned = categories.iter().map(|value| (column.to_owned(), value.clone()));
        self.categories.extend(owned);
    }

    /// Leaves out what is public already.
    fn remove(&mut self, signed: &Self) {
        self.categories
            .retain(|category| !signed.categories.contains(category));
        self.texts.retain(|text| !signed.texts.contains(text));
    }
}
