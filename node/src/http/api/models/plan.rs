//! The terms on which a package is published, settled before any of its files enters the blob store.

use std::path::Path;
use std::sync::Arc;

use fieldmark_api::releases::Publish;
use fieldmark_node_core::io::RegistryCommand;
use fieldmark_node_core::registry::publishing::{self, Intent, Terms};
use fieldmark_package::{Package, Packed};
use fieldmark_protocol::release::{Access, MIRRORS_MAX, Release};

use crate::http::{blocking, read};
use crate::services::failure::Failure;
use crate::services::gate::{self, ClearedPackage};
use crate::services::handle::NodeHandle;
use crate::services::releases;

/// A package with the access that its release gets.
pub(super) struct Plan {
    package: Package,
    pub(super) cleared: ClearedPackage,
    intent: Intent,
    terms: Terms,
}

impl Plan {
    /// Refuses a relative path, a model with restricted redistribution or private data unless that is confirmed, and one
    /// whose access its publisher has to choose.
    pub(super) async fn new(handle: &NodeHandle, request: Publish) -> Result<Self, Failure> {
        if !request.package.is_absolute() {
            return Err(Failure::invalid("'package' must be an absolute path"));
        }
        if request
            .mirrors
            .as_ref()
            .is_some_and(|mirrors| mirrors.len() > MIRRORS_MAX)
        {
            return Err(Failure::invalid(format!(
                "a release can name at most {MIRRORS_MAX} mirrors"
            )));
        }
        let (me, home) = (handle.home.identity.public(), Arc::clone(&handle.home));
        read(handle, move |store| {
            let package = Package::read(&request.package)?;
            if let Some(message) = package.unconfirmed().filter(|_| !request.confirm_redistribution) {
                return Err(Failure::refused(message));
            }
            let model = &package.manifest().model;
            let original = package.compressed().ok().flatten().and_then(|it| it.original);
            let intent = Intent {
                name: model.name.clone(),
                version: model.version.clone(),
                parent: model.parent,
                original: original.map(|original| original.blake3),
                is_gated: package.is_gated(),
                access: request.access,
                mirrors: request.mirrors,
                is_confirmed: request.confirm_redistribution,
            };
            let terms = publishing::terms(store, &me, &intent)??;
            Ok(Self {
                cleared: gate::clear_package(store, &home, &package, request.allow_private_data)?,
                package,
                intent,
                terms,
            })
        })
        .await
    }

    pub(super) fn folder(&self) -> &Path {
        self.package.folder()
    }

    fn with_terms(&self, release: Release) -> Release {
        let (access, mirrors) = self.terms.clone();
        self.package.with_access(release, access, mirrors)
    }

    /// Before the import: closes the hashes of a restricted package to peers, or refuses restricted weights in a public one.
    pub(super) async fn close_files(&self, handle: &NodeHandle) -> Result<(), Failure> {
        let (me, intent, package) = (
            handle.home.identity.public(),
            self.intent.clone(),
            self.package.clone(),
        );
        if self.terms.0 == Access::Public {
            return read(handle, move |store| {
                if publishing::needs_early_review(store, &me, &intent)? {
                    publishing::review(store, &me, &intent, &package.hash()?)??;
                }
                Ok(())
            })
            .await;
        }
        let release = blocking(move || Ok(package.hash()?)).await?;
        handle
            .command(RegistryCommand::Restrict(self.with_terms(release)))
            .await?;
        Ok(())
    }

    /// Gives the release its terms, and adds the warnings about them.
    pub(super) async fn apply(&self, handle: &NodeHandle, mut packed: Packed) -> Result<Packed, Failure> {
        packed.release = self.with_terms(packed.release);
        packed
            .release
            .check()
            .map_err(|error| Failure::invalid(error.to_string()))?;
        let (me, intent) = (handle.home.identity.public(), self.intent.clone());
        let blobs = handle.blobs.clone();
        read(handle, move |store| {
            let exposed = releases::exposed(store, &me, &blobs)?.into_iter();
            let exposed = exposed.filter(|(view, _)| view.release.name == intent.name);
            packed.advice.extend(exposed.map(|(_, warning)| warning));
            let warnings = publishing::review(store, &me, &intent, &packed.release)??;
            packed.advice.extend(warnings);
            Ok(packed)
        })
        .await
    }
}
