//! Static sites: which files one has, and their content. `fieldmark site` fetches them, links them and writes them.

use axum::http::HeaderMap;
use std::collections::BTreeSet;

use fieldmark_api::boards::Weighting;
use fieldmark_api::marketplace::{Listing, SiteFile, SiteLayout, SiteSelection, SiteSource};
use fieldmark_ledger::series::{self, Window};
use fieldmark_ledger::{catalogue, tasks};
use fieldmark_node_core::views::board;
use fieldmark_node_core::views::marketplace::{Directory, Reader};
use fieldmark_pages::{Paths, Site};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::{PublicKey, RecordId};

use super::extract::{Json, JsonResult, Path, Query};
use super::{boards, challenges, marketplace, pages, subscriptions};
use crate::http::export;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Windows of a series that have their own page: the newest.
const WINDOWS_MAX: usize = 50;
/// Top-level names that no series can have.
const RESERVED: [&str; 3] = ["index.html", "models", "publishers"];

/// Lists the files of a static site with leaderboards, proofs, models, feeds and publishers.
///
/// On a private network `challenges` is required, and the site has only those leaderboards and their proofs.
#[utoipa::path(get, path = "/site", params(SiteSelection), responses((status = OK, body = SiteLayout), Failure))]
pub(crate) async fn files(
    handle: NodeHandle,
    Query(selection): Query<SiteSelection>,
) -> JsonResult<SiteLayout> {
    let (trust, is_private) = (handle.trust()?, handle.home.config.is_private());
    if is_private && selection.challenges.split(',').all(str::is_empty) {
        return Err(Failure::invalid(
            "this network is private, so no leaderboard is published by default; choose each one from \
             `fieldmark challenge list` with --challenge NAME",
        ));
    }
    super::read_with(&handle, move |node, store| {
        let records = node.status().map_or(0, |status| status.records);
        let reader = Reader {
            trust,
            ..node.reader()?
        };
        let mut layout = Layout::default();
        for name in RESERVED {
            layout.paths.assign("", name, "");
        }
        for windows in selected(store, &reader.identity, &selection.challenges)? {
            layout.add_series(store, &reader, &windows)?;
        }
        if !is_private {
            layout.add_models(store)?;
            layout.add_publishers(store, &reader)?;
        }
        // The front page comes last, so that it is written after everything that it links to.
        layout.files.push(SiteFile {
            path: "index.html".to_owned(),
            source: format!("/index/{}", layout.heads.join(",")),
            aliases: vec!["/".to_owned()],
        });
        Ok(Json(SiteLayout {
            revision: format!("{records}-{}", layout.policy),
            leaderboards: layout.leaderboards,
            files: layout.files,
        }))
    })
    .await
}

/// The chosen series. The operator's own come first and then the oldest, so that a newcomer cannot take over a directory.
fn selected(store: &dyn Read, own: &PublicKey, references: &str) -> Result<Vec<Vec<Window>>, Failure> {
    let references = references.split(',').filter(|reference| !reference.is_empty());
    let ids = references.map(|reference| tasks::resolve_challenge(store, reference));
    let ids = ids.collect::<Result<BTreeSet<RecordId>, _>>()?;
    let is_chosen = |window: &Window| match ids.is_empty() {
        true => window.challenge.author == *own,
        false => ids.contains(&window.challenge.id),
    };
    let mut all = series::all(store)?;
    all.retain(|windows| windows.iter().any(is_chosen));
    if all.is_empty() {
        return Err(Failure::not_found(
            "no leaderboard to publish: this node's identity operates no challenge; choose one from \
             `fieldmark challenge list` with --challenge NAME",
        ));
    }
    all.sort_by_key(|windows| {
        let first = windows.first().map(|window| &window.challenge);
        first.map(|first| (first.author != *own, first.created_at_ms, first.id))
    });
    Ok(all)
}

/// A site while its files are collected.
#[derive(Default)]
struct Layout {
    paths: Paths,
    files: Vec<SiteFile>,
    leaderboards: Vec<String>,
    /// The ID of the window that stands for each series.
    heads: Vec<String>,
    releases: BTreeSet<RecordId>,
    identities: BTreeSet<PublicKey>,
    /// Hash of the trust policy.
    policy: String,
}

impl Layout {
    fn add(&mut self, path: String, source: String) {
        let aliases = Vec::new();
        self.files.push(SiteFile {
            path,
            source,
            aliases,
        });
    }

    /// Adds files that have the same name below `directory` and below `source`.
    fn add_files(&mut self, directory: &str, source: &str, names: &[&str]) {
        for name in names {
            self.add(format!("{directory}/{name}"), format!("{source}/{name}"));
        }
    }

    fn add_window(&mut self, directory: &str, id: &RecordId) {
        let source = format!("/challenges/{id}");
        self.add_files(directory, &source, &["board.json", "board.csv"]);
        self.add(format!("{directory}/index.html"), source);
    }

    /// The latest result at the top of the series' directory, and the newest windows beneath it.
    fn add_series(&mut self, store: &dyn Read, reader: &Reader, windows: &[Window]) -> Result<(), Failure> {
        // Of the windows that have not opened yet, only the next is shown.
        let opened = windows.partition_point(|window| window.task.task.opens_at_ms <= reader.now_ms);
        let shown = windows.get(..=opened).unwrap_or(windows);
        let Some(first) = shown.first().map(|window| &window.challenge) else {
            return Ok(());
        };
        let current = shown
            .get(opened.saturating_sub(1))
            .map_or(first.id, |window| window.challenge.id);
        let board = board::board(store, &board::latest(store, &current)?, &reader.trust)?;
        let (head, is_released) = (board.challenge, board.phase == "released");
        let directory = self.paths.assign("", &first.challenge.name, &first.id.short());
        // Every window gets its name, shown or not, so that names do not change when old windows drop out.
        let prefix = format!("{directory}/windows/");
        let name = |window: &Window| {
            self.paths.assign(
                &prefix,
                &window.challenge.challenge.name,
                &window.challenge.id.short(),
            )
        };
        let names: Vec<String> = shown.iter().map(name).collect();
        let newest = || shown.iter().zip(&names).rev().take(WINDOWS_MAX);
        if is_released {
            let proof = |id: RecordId| format!("/challenges/{id}/board.proof");
            self.files.push(SiteFile {
                path: format!("{directory}/board.proof"),
                source: proof(head),
                aliases: newest().map(|(window, _)| proof(window.challenge.id)).collect(),
            });
            let source = format!("/challenges/{head}");
            self.add_files(&directory, &source, &["table.md", "badge.svg"]);
            for row in &board.models {
                let path =
                    self.paths
                        .assign(&format!("{directory}/badges/"), &row.name, &row.release.short());
                self.add(
                    format!("{path}.svg"),
                    format!("{source}/{}/badge.svg", row.release),
                );
            }
        }
        self.add_window(&directory, &head);
        for (window, name) in newest() {
            self.add_window(name, &window.challenge.id);
            self.releases.extend(&window.task.task.statistics.releases);
        }
        self.releases.extend(board.models.iter().map(|row| row.release));
        self.identities
            .extend(board.committee.iter().map(|seat| seat.identity));
        self.identities.insert(first.author);
        self.policy = board.trust_policy.to_string();
        self.heads.push(head.to_string());
        self.leaderboards.push(directory);
        Ok(())
    }

    /// External models have no release, and so no page.
    fn add_models(&mut self, store: &dyn Read) -> Result<(), Failure> {
        for id in std::mem::take(&mut self.releases) {
            let Some(view) = catalogue::release(store, &id)? else {
                continue;
            };
            let name = format!("{}-{}", view.release.name, view.release.version);
            let prefix = format!("models/{}/", view.author.fingerprint());
            let directory = self.paths.assign(&prefix, &name, &id.short());
            self.add_files(&directory, &format!("/models/{id}"), &["feed.atom"]);
            self.add(format!("{directory}/index.html"), format!("/models/{id}"));
            self.identities.insert(view.author);
        }
        Ok(())
    }

    /// An identity without any record has no page.
    fn add_publishers(&mut self, store: &dyn Read, reader: &Reader) -> Result<(), Failure> {
        let mut directory = Directory::new(store, reader);
        for key in std::mem::take(&mut self.identities) {
            let publisher = directory.publisher(&key)?;
            if publisher.first_seen_ms.is_some() || publisher.name.is_some() {
                let path = self
                    .paths
                    .assign("publishers/", &publisher.fingerprint, &key.to_string());
                self.add(format!("{path}/index.html"), format!("/publishers/{key}"));
            }
        }
        Ok(())
    }
}

/// Renders one file of a static site. Its links are root-relative and name the `source` of other files.
#[utoipa::path(
    get, path = "/site/file", params(SiteSource),
    responses((status = OK, body = Vec<u8>, content_type = "application/octet-stream"), Failure)
)]
pub(crate) async fn file(
    handle: NodeHandle,
    Query(SiteSource { source }): Query<SiteSource>,
) -> Result<Vec<u8>, Failure> {
    let segments: Vec<&str> = source.split('/').collect();
    let text = match *segments.as_slice() {
        ["", "index", heads] => index(&handle, heads.to_owned()).await?,
        ["", "challenges", id] => {
            pages::challenge_page(
                &handle,
                Site::STATIC,
                id.to_owned(),
                Weighting::default(),
                HeaderMap::new(),
            )
            .await?
        }
        ["", "challenges", id, name] => return board_file(&handle, id, name, None).await,
        ["", "challenges", id, release, name] => return board_file(&handle, id, name, Some(release)).await,
        ["", "models", id] => {
            let page = Box::pin(pages::model_page(
                &handle,
                id.to_owned(),
                Listing::default(),
                HeaderMap::new(),
            ))
            .await?;
            fieldmark_pages::model(Site::STATIC, &page).into_string()
        }
        ["", "models", id, "feed.atom"] => {
            let (view, items) = subscriptions::of_model(
                &handle,
                id.to_owned(),
                marketplace::Audience::Public,
                Listing::default(),
            )
            .await?;
            subscriptions::atom(view, &items, None)
        }
        ["", "publishers", id] => {
            let Json(overview) =
                marketplace::publisher(handle.clone(), Path(id.to_owned()), Query(Listing::default()))
                    .await?;
            fieldmark_pages::publisher(Site::STATIC, &overview).into_string()
        }
        _ => return Err(unknown(&source)),
    };
    Ok(text.into_bytes())
}

fn unknown(source: &str) -> Failure {
    Failure::not_found(format!(
        "a site has no file '{source}'; GET /site lists the sources"
    ))
}

async fn index(handle: &NodeHandle, heads: String) -> Result<String, Failure> {
    let trust = handle.trust()?;
    super::read_with(handle, move |node, store| {
        let found = heads.split(',').map(|id| challenges::find(store, id));
        let page = pages::challenges_page(node, store, &found.collect::<Result<Vec<_>, _>>()?, &trust)?;
        Ok(fieldmark_pages::challenges(Site::STATIC, &page).into_string())
    })
    .await
}

async fn board_file(
    handle: &NodeHandle,
    id: &str,
    name: &str,
    release: Option<&str>,
) -> Result<Vec<u8>, Failure> {
    let (id, name, release) = (id.to_owned(), name.to_owned(), release.map(str::to_owned));
    let trust = handle.trust()?;
    super::read(handle, move |store| {
        let id = tasks::resolve_challenge(store, &id)?;
        if name == "board.proof" {
            return Ok(board::proof(store, &id, &trust)?);
        }
        let board = board::board(store, &id, &trust)?;
        let row = |release: String| {
            let found = board.models.iter().find(|row| row.release.to_string() == release);
            found.ok_or_else(|| unknown(&release))
        };
        let text = match name.as_str() {
            "board.json" => boards::pretty(&board)?,
            "board.csv" => {
                let table = export::table(&board, &std::collections::BTreeMap::new());
                table.map_err(|error| Failure::internal(error.to_string()))?.csv()
            }
            "table.md" => fieldmark_pages::markdown_table(&board),
            "badge.svg" => fieldmark_pages::badge(&board, release.map(row).transpose()?),
            _ => return Err(unknown(&name)),
        };
        Ok(text.into_bytes())
    })
    .await
}
