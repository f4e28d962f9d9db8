//! Where a server's records go: to the node of its data directory, or to one on another machine.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use anyhow::Context as _;
use fieldmark_node::home::{Home, HomeError};
use fieldmark_node::http::intake::ReplicaToken;
use fieldmark_node_core::served::Keeping;
use fieldmark_node_data::PersonKey;
use fieldmark_spool::Keys;
use ureq::http::Uri;

use super::forward::Forwarder;
use crate::args::Global;
use crate::args::serve::Serve;
use crate::client::data_dir;
use crate::commands::audit::events::data_transfer;
use crate::commands::feedback::intake::retention;
use crate::failure::Failure;

/// The node that stores the records.
#[derive(Debug)]
pub(super) enum Destination {
    Local(Keeping),
    Remote(Forwarder),
}

/// A destination, and how to record for it.
pub(super) struct Setup {
    pub(super) destination: Destination,
    /// The directory that contains the spool.
    pub(super) directory: PathBuf,
    pub(super) keys: Keys,
    pub(super) person_key: PersonKey,
    pub(super) rate_ppm: u32,
}

impl Setup {
    /// `--feedback`
    pub(super) fn local(global: &Global, args: &Serve) -> anyhow::Result<Self> {
        let directory = data_dir(global)?;
        let mut home = match Home::open(&directory) {
            Err(error @ HomeError::Missing { .. }) => {
                return Err(error).context("--feedback stores requests in a data directory");
            }
            home => home?,
        };
        home.config.serving.rate = args.feedback_rate.unwrap_or(home.config.serving.rate);
        let keeping = retention(&home)?;
        Ok(Self {
            rate_ppm: keeping.rate.ppm(),
            destination: Destination::Local(keeping),
            directory,
            keys: Keys::new(&home.dataset_secret),
            person_key: PersonKey::new(&home.dataset_secret),
        })
    }

    /// `--feedback-to URL`
    pub(super) fn remote(global: &Global, args: &Serve, url: &Uri) -> anyhow::Result<Self> {
        let token = args.feedback_token.as_deref().and_then(ReplicaToken::decode).ok_or_else(|| {
            Failure::usage(
                "--feedback-to needs a complete replica token in --feedback-token or FIELDMARK_FEEDBACK_TOKEN; \
                 `fieldmark feedback token --replica` prints it on the node's machine",
            )
        })?;
        data_transfer(
            global,
            "serve",
            &[url.host().unwrap_or_default().to_owned()],
            None,
        )?;
        // Neither a local node nor another remote one may take these files.
        let directory = data_dir(global)?.join("forward").join(token.fingerprint());
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.with_context(|| {
            format!(
                "{}: cannot create the spool; choose a writable directory with --home",
                directory.display()
            )
        })?;
        let forwarder = Forwarder::start(&directory, url, &token.bearer, args.feedback_ca.as_deref())?;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a rate is between 0 and 1"
        )]
        let rate_ppm = (args.feedback_rate.unwrap_or(1.0) * 1e6).round() as u32;
        Ok(Self {
            destination: Destination::Remote(forwarder),
            directory,
            keys: token.keys,
            person_key: token.person_key,
            rate_ppm,
        })
    }
}
