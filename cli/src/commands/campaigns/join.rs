//! `campaign join`: in isolated mode the node does all the work, and in trusted mode this command computes the features first.

use anyhow::Context as _;
use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::campaigns::{CampaignDetail, JoinCampaign};
use fieldmark_api::challenges::{JoinPreview, JoinStep, Mode, PerSite};
use fieldmark_api::datasets::Dataset;
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_api::series::JoinKind;
use fieldmark_node::home::{Home, read_policy};
use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_node::training::features::{self, Features};
use fieldmark_node_core::privacy::exposure;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::task::Task;
use serde_json::{Value, json};

use super::{futile_comparison, improve, oversize, registered, signed};
use crate::answer::Answer;
use crate::args::Global;
use crate::args::campaigns::Join;
use crate::client::{Client, data_dir, encoded};
use crate::commands::binding::Review;
use crate::commands::contract::{self, Check};
use crate::commands::datasets::joining::{self as dataset, DataChoice, Named};
use crate::commands::joining::{Prepared, Route, Session, query};
use crate::commands::sample::{self, Draw};
use crate::commands::terms::{self, Terms};
use crate::commands::{approvers, host, preview};
use crate::failure::Failure;
use crate::output::{Output, add_field};
use crate::text;

/// A campaign that is about to be joined.
struct Joining<'a> {
    global: &'a Global,
    args: &'a Join,
    out: &'a Output,
    session: Session<'a>,
    mode: Mode,
    campaign: CampaignDetail,
    kind: CampaignKind,
    /// The template of its rounds.
    task: Task,
    /// The base release of a head campaign, if this node knows it.
    base: Option<ReleaseDetail>,
}

/// `campaign join`
pub(super) fn join(global: &Global, args: &Join, out: &Output) -> anyhow::Result<()> {
    let joining = Joining::new(global, args, out)?;
    let (mode, summary) = (joining.mode, &joining.campaign.summary);
    if args.epsilon_max.is_none() && !summary.method().is_improvement() && joining.campaign.own.is_none() {
        let cost = oversize::ceiling(summary.epsilon_total);
        return Err(Failure::usage(format!(
            "state your limit with --budget <EPSILON>; this campaign costs ε = {cost}"
        ))
        .into());
    }
    if !summary.runs_model() {
        if args.trust_models || !args.runner.is_default() || args.runner.isolation.is_some() {
            let message = "--trust-models and the options for devices, runners and isolation do not apply, because a campaign on tables \
                           runs no model on your records; omit them";
            return Err(Failure::usage(message).into());
        }
    } else if mode == Mode::Isolated {
        if !args.runner.is_default_except_device() {
            let message = "options for runners apply only with --trust-models; in isolated mode the node runs \
                           the model with the limits in its config.toml";
            return Err(Failure::usage(message).into());
        }
        crate::commands::isolation::check_node(&joining.session.client, args.runner.isolation)?;
        crate::commands::isolation::check_device(&joining.session.client, args.runner.device)?;
    }
    let named = dataset::find(&joining.session.client, &joining.data(&joining.check()?), out)?;
    if args.dry_run {
        return joining.dry_run(&named, &joining.download(true)?);
    }
    let prepared = joining.session.prepare(&joining, Some(named))?;
    let known = || registered(&joining.session.client, &args.dataset);
    submit(
        &joining,
        &prepared.dataset.clone().map_or_else(known, Ok)?,
        &prepared,
    )
}

/// Joins or requests approval, and prints the result.
fn submit(joining: &Joining<'_>, dataset: &Dataset, prepared: &Prepared) -> anyhow::Result<()> {
    let &Joining {
        global,
        args,
        out,
        mode,
        ..
    } = joining;
    let (found, mut warnings) = (&prepared.found, prepared.found.warnings.clone());
    warnings.extend(joining.confirm_sample(dataset, prepared.accepts_sampling)?);
    let features = (mode == Mode::Trusted)
        .then(|| joining.features(dataset))
        .transpose()?;
    let mut more = features.as_ref().map(self::warnings).unwrap_or_default();
    more.extend(futile_comparison(&joining.campaign));
    more.iter().for_each(|warning| out.warning(warning));
    warnings.append(&mut more);
    let response = joining.post(dataset, mode, false)?;
    let Some(joined) = approvers::joined::<CampaignDetail>(global, &response, out)? else {
        return Ok(());
    };
    if let Some(advice) = dataset::label_advice(dataset, JoinKind::Campaign, &args.campaign.reference, found)
    {
        out.warning(&advice);
        warnings.push(advice);
    }
    let mut value = serde_json::to_value(&joined)?;
    add_field(&mut value, "mode", mode);
    add_field(&mut value, "binding", found.binding.to_json());
    add_field(&mut value, "warnings", warnings);
    prepared.add_to(&mut value);
    if let Some(features) = &features {
        add_field(&mut value, "features", counts(features));
    }
    out.result(&value, || {
        let how = match &features {
            Some(features) => format!(
                " in trusted mode, with the features of {} training and {} held-out records",
                features.training.len(),
                features.held_out.len()
            ),
            None if joining.kind.has_backbone() => {
                " in isolated mode; the features are computed once, in its first round".to_owned()
            }
            None if joining.kind.caches_outputs() => {
                " in isolated mode; the model runs once, in the first round".to_owned()
            }
            None => String::new(),
        };
        let reports = match joining.kind {
            CampaignKind::Statistics => "sends one report with secret shares of its histograms",
            CampaignKind::Additive | CampaignKind::Correction => {
                "sends secret shares of its histograms, gradients and held-out scores"
            }
            CampaignKind::Head
            | CampaignKind::HeadImprovement
            | CampaignKind::LastLayer
            | CampaignKind::Part => "reports in every round",
        };
        prepared.text(format!(
            "dataset '{}' joined campaign '{}'{how}; the node {reports} automatically. Track progress with \
             `fieldmark campaign show {} --wait`",
            dataset.name,
            text::plain(&joined.summary.name),
            args.campaign.reference
        ))
    })
}

impl Route for Joining<'_> {
    fn check(&self) -> anyhow::Result<Check<'_>> {
        Check::new(&self.task, self.mode).of_campaign(&self.campaign)
    }

    fn data<'c>(&'c self, check: &'c Check<'_>) -> DataChoice<'c> {
        let (args, summary) = (self.args, &self.campaign.summary);
        DataChoice {
            task: &self.task,
            is_join: true,
            dataset: &args.dataset,
            registration: &args.registration,
            budget: args.epsilon_max,
            // The total is a rounded upper bound; the node compares exactly.
            cost: (summary.epsilon_total * 100.0).floor() / 100.0,
            has_scores: false,
            may_remap: self.campaign.own.is_none(),
            models: if summary.method().is_improvement() {
                check.models()
            } else {
                &[]
            },
            refresh: None,
        }
    }

    fn terms(&self, named: Option<&Named>, step: JoinStep) -> anyhow::Result<Terms<'_>> {
        let (args, summary, check) = (self.args, &self.campaign.summary, self.check()?);
        let data = self.data(&check);
        // A registered dataset's terms would be those without its new bound.
        let known = named.filter(|named| !named.is_pending(&data));
        let mut found = self.preview(known.map_or("", Named::name), step)?;
        found.per_person |= matches!(named, Some(Named::Registered(data) | Named::Remapped(data, _)) if data.persons.is_some());
        found.vendor_trust = self.mode == Mode::Trusted && !args.trust_models && self.campaign.own.is_none();
        let unit = terms::unit(&found, named, &args.registration);
        let caveat = oversize::caveat(&self.campaign).filter(|_| known.is_none());
        Ok(Terms {
            kind: JoinKind::Campaign,
            task: &self.task,
            choice: Some(terms::choice(&found, named, &data, self.limit())?),
            unit,
            source: args.dataset.clone(),
            request: None,
            cost: format!(
                "ε = {} per {unit} for the whole campaign, and up to ε = {} if rounds are repeated (--budget)",
                format_epsilon(found.reveals.epsilon),
                self.limit()
            ),
            more: vec![
                ("if it is large", caveat.unwrap_or_default()),
                ("purpose", terms::stated(Some(&summary.about))),
            ],
            end: Some(format!(
                "the campaign ends, after {}",
                text::plural(summary.rounds as usize, "round")
            )),
            warnings: Vec::new(),
            found,
        })
    }

    fn is_open(&self, terms: &Terms<'_>, named: Option<&Named>) -> anyhow::Result<bool> {
        if let Some(named) = named {
            self.verdict(named, &self.check()?, None)?;
        }
        Ok(!terms.is_repeated())
    }

    fn download(&self, _: bool) -> anyhow::Result<Check<'_>> {
        Ok(self.check()?.with_models(self.global, self.out))
    }

    /// The models run only for a user who can be asked, and for a campaign that the node would join.
    fn review(&self, named: &Named, check: &Check<'_>) -> anyhow::Result<Findings> {
        self.bind(
            named,
            check,
            self.session.asks && self.verdict(named, check, None).is_ok(),
        )
    }
}

impl<'a> Joining<'a> {
    fn new(global: &'a Global, args: &'a Join, out: &'a Output) -> anyhow::Result<Self> {
        let client = Client::connect(global)?;
        let path = format!("campaigns/{}?to_join=true", encoded(&args.campaign.reference));
        let campaign = client.get::<CampaignDetail>(&path)?.into_read();
        campaign.notices.iter().for_each(|notice| out.warning(notice));
        let signed = signed(&campaign)?;
        // If the release is unknown, joining reports that.
        let base = campaign.summary.base.as_ref();
        let base = base.and_then(|base| {
            let path = format!("releases/{}", base.release);
            client.get::<ReleaseDetail>(&path).ok()
        });
        let mut joining = Self {
            global,
            args,
            out,
            session: Session::new(client, args.yes, out),
            mode: Mode::Isolated,
            kind: signed.kind(),
            base: base
                .filter(|_| signed.kind().has_backbone())
                .map(Answer::into_read),
            task: signed.round,
            campaign,
        };
        joining.mode = joining.choose_mode()?;
        Ok(joining)
    }

    /// Trusted with `--trust-models` or for a trusted author's model. Joining again keeps the mode.
    fn choose_mode(&self) -> anyhow::Result<Mode> {
        if self.args.trust_models {
            return Ok(Mode::Trusted);
        }
        if let Some(own) = &self.campaign.own {
            return Ok(own.mode);
        }
        let Some(base) = &self.base else {
            return Ok(Mode::Isolated);
        };
        let home = Home::open(&data_dir(self.global)?)?;
        let is_allowed = read_policy(home.path()).allows_mode(Mode::Trusted).is_ok();
        if !is_allowed || !home.trust.models_by.contains(&base.row.author) {
            return Ok(Mode::Isolated);
        }
        self.out.note(
            "using trusted mode, because you trust the vendor of the base model (see `fieldmark trust list`)",
        );
        Ok(Mode::Trusted)
    }

    /// The most ε that the campaign may cost. Joining again keeps it.
    fn limit(&self) -> f64 {
        let known = self.campaign.own.as_ref().map(|own| own.epsilon_max);
        self.args.epsilon_max.or(known).unwrap_or(improve::LIMIT_DEFAULT)
    }

    fn post(&self, dataset: &Dataset, mode: Mode, dry_run: bool) -> anyhow::Result<String> {
        let body = JoinCampaign {
            dataset: dataset.name.clone(),
            label_map: dataset.label_map.clone(),
            epsilon_max: self.limit(),
            mode,
            vendor_trust: mode == Mode::Trusted && !self.args.trust_models,
            dry_run,
        };
        let path = format!(
            "campaigns/{}/join?{}",
            self.campaign.summary.id,
            query(self.session.step())
        );
        self.out
            .during("joining", || self.session.client.post_text(&path, &body))
    }

    fn preview(&self, dataset: &str, step: JoinStep) -> anyhow::Result<JoinPreview> {
        let path = format!("campaigns/{}", self.campaign.summary.id);
        Ok(preview::fetch(&self.session.client, &path, (dataset, self.mode), step)?.into_read())
    }

    /// Prints the preview, every mismatch, and whether the node would join.
    fn dry_run(&self, named: &Named, check: &Check<'_>) -> anyhow::Result<()> {
        let &Check { task, mode, .. } = check;
        let dataset = match named {
            Named::File(..) => None,
            _ => Some(registered(&self.session.client, named.name())?),
        };
        let mut found = self.bind(named, check, self.verdict(named, check, None).is_ok())?;
        let outcome = contract::refuse_errors(&found).and_then(|()| self.verdict(named, check, Some(&found)));
        let refused = outcome.as_ref().err().map(crate::output::causes);
        let campaign = &self.campaign.summary;
        let has_new_bound = dataset.is_some() && named.is_pending(&self.data(check));
        let mut terms = match self.preview(named.name(), JoinStep::default()) {
            // These would be the terms of the dataset without its new bound.
            _ if has_new_bound => None,
            // The refusal explains why the campaign's guarantee would not hold.
            Err(_) if refused.is_some() => None,
            terms => Some(terms?),
        };
        match (&mut terms, &dataset) {
            (Some(terms), Some(data)) => {
                found
                    .warnings
                    .extend(oversize::warning(&self.campaign, data, terms))
            }
            // The node knows the unit of privacy only of a registered dataset.
            (Some(terms), None) if named.has_persons(&self.args.registration) => {
                exposure::for_persons(terms, task)
            }
            _ => {}
        }
        let records = found.data.as_ref().map_or(0, |data| data.records);
        if dataset.is_none() || has_new_bound {
            found.warnings.extend(self.sampling_caveat(named, records));
        }
        let value = json!({ "mode": mode, "refused": refused, "mismatches": found, "preview": terms, "binding": found.binding.to_json() });
        self.out.result(&value, || {
            let comparison = if self.kind == CampaignKind::Statistics || self.kind.is_improvement() {
                ""
            } else {
                " and the comparison"
            };
            let scope = text::plural(campaign.rounds as usize, "round")
                + comparison
                + "; repeated rounds cost more, up to --budget";
            let mut parts = Vec::from_iter(preview::own_totals(PerSite::of(task)));
            parts.push(match refused.as_deref() {
                None if dataset.is_none() => preview::unregistered(&self.args.dataset, named.name()),
                None if has_new_bound => {
                    "Nothing was sent or charged. A dry run does not store the new bound, so the join was \
                     not checked against your budget and your trust policy."
                        .to_owned()
                }
                None if !campaign.runs_model() => text::plain(&format!(
                    "Nothing was sent or charged. Joining '{}' would succeed.",
                    task.name
                )),
                refusal => preview::verdict(&task.name, refusal),
            });
            parts.extend(terms.map(|terms| preview::describe(&terms, &scope)));
            parts.push(found.lines().join("\n"));
            parts.join("\n\n")
        })
    }

    /// The warning for a file or a bound that the node does not know yet, if it may lead to sampling.
    fn sampling_caveat(&self, named: &Named, records: u64) -> Option<String> {
        let stated = &self.args.registration;
        let bound = if named.has_persons(stated) {
            stated.persons_max
        } else {
            stated.rows_max
        };
        oversize::caveat(&self.campaign)
            .filter(|_| oversize::may_be_sampled(self.campaign.summary.records_max, records, bound))
            .map(|it| format!("joining may cost more than the campaign's budget. {it}"))
    }

    /// Whether the node would join, with the label map that was `found` or else the stated one. It decides only about a registered dataset.
    fn verdict(&self, named: &Named, check: &Check<'_>, found: Option<&Findings>) -> anyhow::Result<()> {
        let data = self.data(check);
        if named.is_pending(&data) {
            anyhow::ensure!(!self.campaign.summary.has_ended(), "the campaign has ended");
            return named.check_options(&data);
        }
        let stated = data.label_map()?;
        let map = found.map_or(&stated, |found| &found.binding.label_map);
        let dataset = registered(&self.session.client, named.name())?.with_label_map(map);
        self.post(&dataset, check.mode, true).map(drop)
    }

    /// Binds the data, for a join or its dry run. A file is not registered for that.
    fn bind(&self, named: &Named, check: &Check<'_>, may_run: bool) -> anyhow::Result<Findings> {
        let review = Review {
            global: self.global,
            client: &self.session.client,
            out: self.out,
            check,
            runner: may_run.then_some(&self.args.runner),
            may_ask: !self.args.yes && !self.args.dry_run && self.campaign.own.is_none(),
        };
        review.bind(named, &self.data(check))
    }

    /// Says who is in the reports and what that costs, and returns the warning about an oversized dataset.
    fn confirm_sample(&self, dataset: &Dataset, is_accepted: bool) -> anyhow::Result<Option<String>> {
        let found = self.preview(&dataset.name, self.session.step())?;
        let warning = oversize::warning(&self.campaign, dataset, &found);
        warning.iter().for_each(|warning| self.out.warning(warning));
        if found.sampled {
            // Nobody is asked to accept a cost that the node would refuse.
            self.post(dataset, self.mode, true)?;
        }
        sample::confirm(&found, self.args.yes || is_accepted, self.out)?;
        Ok(warning)
    }

    /// Computes and caches the features, once the node has confirmed that it would join.
    fn features(&self, dataset: &Dataset) -> anyhow::Result<Features> {
        let campaign = signed(&self.campaign)?;
        self.post(dataset, Mode::Trusted, true)?;
        self.check_level()?;
        let host = host::joining(self.global, &self.args.runner, self.out);
        let draw = Draw::new(
            self.global,
            Some(&self.session.client),
            (self.campaign.summary.id, &campaign.round),
            dataset,
        )?;
        let computed = features::for_join(
            &host,
            &data_dir(self.global)?,
            &campaign,
            (dataset, draw.as_ref().map(Draw::drawn)),
        );
        computed.context("nothing was charged or sent")
    }

    /// An approver accepts the node's isolation level, so this command must not run the model at a weaker one.
    fn check_level(&self) -> anyhow::Result<()> {
        if !read_policy(&data_dir(self.global)?).requires_approval() {
            return Ok(());
        }
        let own = crate::commands::isolation::supervisor(self.global, self.args.runner.isolation)?
            .sandbox
            .level();
        let node = self
            .session
            .client
            .get::<fieldmark_api::node::Status>("status")?
            .isolation;
        let Some(level) = node.filter(|level| own < *level) else {
            return Ok(());
        };
        let message = format!(
            "an approval covers the node's isolation level, {level}, but this command has {own}; run it as the node runs"
        );
        Err(Failure::new("policy", message).into())
    }
}

fn counts(features: &Features) -> Value {
    json!({
        "records": features.training.len(), "held_out": features.held_out.len(),
        "failed": features.failed, "unknown_labels": features.unknown_labels,
    })
}

/// What the owner of the data should know about its features. None of it leaves this machine.
fn warnings(features: &Features) -> Vec<String> {
    let records = features.training.len() + features.held_out.len();
    let mut warnings = features.notes.clone();
    if features.failed > 0 {
        warnings.push(format!(
            "the model failed on {} of {records} records; a failure adds nothing",
            features.failed
        ));
    }
    if features.unknown_labels > 0 {
        warnings.push(format!(
            "{} of {records} records have a label that is not one of the campaign's classes, and add nothing",
            features.unknown_labels
        ));
    }
    warnings
}
