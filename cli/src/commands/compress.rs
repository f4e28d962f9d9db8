//! `model compress`: smaller variants of a model, each scored beside the original; one is written as a package.

pub(super) mod parent;
mod report;

use fieldmark_compress::search;
use fieldmark_pipeline::{Prompting, Request};

use super::evaluate::traffic;
use super::reading;
use super::{host, packages, releases};
use crate::args::Global;
use crate::args::compress::Compress;
use crate::output::Output;
use crate::text;

/// `model compress`
pub(crate) fn compress(global: &Global, args: &Compress, out: &Output) -> anyhow::Result<()> {
    let host = host::new(global, &args.runner, out);
    let request = Request {
        models: vec![args.reference.clone()],
        dataset: Some(args.dataset.clone()),
        reading: reading::options(&args.reading)?,
        metrics: args.metrics.options(),
        limit: args.limit,
        prompting: Prompting {
            tasks: args.task.iter().cloned().collect(),
            ..Prompting::default()
        },
        ..Request::default()
    };
    let options = search::Compress {
        request: traffic::prepare(global, &host, request, out)?,
        method: args.method.clone(),
        keep_within: args.keep_within,
        out: args.out.clone(),
        check_free: releases::check_free,
        calibrate_on: args.calibrate_on.clone(),
        public: args.public,
        agreement: args.agreement,
    };
    let (report, written) = search::search(&host, &options)?;
    report.notes.iter().for_each(|note| out.note(&text::plain(note)));
    out.result(&report, || report::text(&report))?;
    packages::warn(&report.warnings, out);
    written
}
