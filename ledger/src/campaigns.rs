//! Campaigns that count: what they are, their tasks, and who takes part.

use std::collections::BTreeMap;

use fieldmark_protocol::campaign::{Campaign, Participation, TaskPosition};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{Kind, PublicKey, RecordId};

use crate::catalogue::resolve::{Candidate, by_prefix, only};
use crate::catalogue::{ResolveError, WithdrawnView, withdrawn};
use crate::effect::Effects;
use crate::identity;
use crate::index::{self, Index};
use crate::payload::Body;
use crate::tasks::{TaskView, task_view};

/// A campaign with who stands behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CampaignView {
    /// The Campaign record.
    pub id: RecordId,
    /// Whose model it improves.
    pub author: PublicKey,
    /// Their name, if they published one.
    pub author_name: Option<String>,
    pub campaign: Campaign,
    /// The author's clock.
    pub created_at_ms: u64,
    /// Set when its author stopped it.
    pub stopped: Option<WithdrawnView>,
}

impl CampaignView {
    /// The terms of its first round, whether or not that is signed.
    #[must_use]
    pub fn first_round(&self) -> Task {
        self.campaign.task(&TaskPosition {
            campaign: self.id,
            ..TaskPosition::default()
        })
    }
}

/// The campaign with this record id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn campaign(store: &dyn Read, id: &RecordId) -> Result<Option<CampaignView>, StoreError> {
    view(&Effects::new(store), id)
}

/// The campaign that a task claims to be a step of, if its record is here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn of_step(store: &dyn Read, task: &Task) -> Result<Option<CampaignView>, StoreError> {
    task.campaign_id().map_or(Ok(None), |id| campaign(store, &id))
}

/// Every campaign, newest first by its author's clock.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn campaigns(store: &dyn Read) -> Result<Vec<CampaignView>, StoreError> {
    views(store, Index::CampaignsByTime, &[])
}

/// The tasks of a campaign that its author signed, in their order.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn steps(store: &dyn Read, campaign: &CampaignView) -> Result<Vec<TaskView>, StoreError> {
    let effects = Effects::new(store);
    let mut found = Vec::new();
    for hit in index::all(store, Index::Steps, &[campaign.id.as_bytes()])? {
        let task = task_view(&effects, &hit.id()?)?;
        found.extend(task.filter(|task| task.author == campaign.author));
    }
    found.sort_by_key(|task| (task.task.window, task.id));
    Ok(found)
}

/// Who takes part in a campaign, by their latest words.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn participants(store: &dyn Read, campaign: &RecordId) -> Result<Vec<PublicKey>, StoreError> {
    Ok(participations(store, campaign)?.into_keys().collect())
}

/// The latest Participation record of each of them.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn participations(
    store: &dyn Read,
    campaign: &RecordId,
) -> Result<BTreeMap<PublicKey, Participation>, StoreError> {
    let effects = Effects::new(store);
    // Entries of one author come in the order of its log.
    let mut latest = BTreeMap::new();
    for hit in index::all(store, Index::Participations, &[campaign.as_bytes()])? {
        let Some((record, effect)) = effects.held(&hit.id()?)? else {
            continue;
        };
        if let Some(Body::Participation(word)) = Body::of(&record).filter(|_| effect.counts()) {
            latest.insert(record.header().author, word);
        }
    }
    latest.retain(|_, word| !word.leaves);
    Ok(latest)
}

/// The campaign that `text` means: its name, or the start of its id.
///
/// # Errors
/// [`ResolveError`] when nothing fits, or several do.
pub fn resolve(store: &dyn Read, text: &str) -> Result<RecordId, ResolveError> {
    let text = text.trim();
    let mut found = views(store, Index::CampaignsByName, &[text.as_bytes(), &[0]])?;
    for id in by_prefix(store, Kind::Campaign, text)? {
        found.extend(campaign(store, &id)?);
    }
    let candidate = |view: &CampaignView| Candidate {
        id: view.id,
        author: view.author,
        label: format!("{}/{}", view.author.fingerprint(), view.campaign.name()),
    };
    only("campaign", text, found.iter().map(candidate).collect())
}

fn views(store: &dyn Read, index: Index, parts: &[&[u8]]) -> Result<Vec<CampaignView>, StoreError> {
    let effects = Effects::new(store);
    let mut found = Vec::new();
    for hit in index::all(store, index, parts)? {
        found.extend(view(&effects, &hit.id()?)?);
    }
    Ok(found)
}

fn view(effects: &Effects<'_>, id: &RecordId) -> Result<Option<CampaignView>, StoreError> {
    let Some((record, effect)) = effects.held(id)? else {
        return Ok(None);
    };
    let Some(Body::Campaign(campaign)) = Body::of(&record).filter(|_| effect.counts()) else {
        return Ok(None);
    };
    let header = record.header();
    Ok(Some(CampaignView {
        id: *id,
        author: header.author,
        author_name: identity::name(effects.store(), &header.author)?,
        campaign: *campaign,
        created_at_ms: header.created_at_ms,
        stopped: withdrawn(effects, &header.author, id)?,
    }))
}
