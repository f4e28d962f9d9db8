//! The consent form: the preview of a join in plain language, for a data-protection officer to read and print.

use fieldmark_api::approvals::{ApprovalTerms, ConsentForm};
use fieldmark_api::budgets::{Price, format_epsilon};
use fieldmark_api::challenges::{JoinPreview, Mode, PerSite, PreviewedModel};
use fieldmark_api::persons::Period;
use fieldmark_api::series::JoinKind;
use fieldmark_results::isolation::{FileAccess, IsolationLevel};
use maud::{Markup, Render as _, html};

use super::{badge, figures, party, table};
use crate::{identity, text};

/// What ε protects.
pub(super) fn unit(preview: &JoinPreview) -> &'static str {
    if preview.per_person { "person" } else { "record" }
}

/// The notice that opens a page if the task publishes the company's own totals.
pub(super) fn own_totals(preview: &JoinPreview) -> Markup {
    html! {
        @if let Some(per_site) = preview.per_site {
            p.banner #per-site role="alert" { strong { (per_site.headline()) } " " (per_site.details().join(" ")) }
        }
    }
}

/// The summary and the numbered clauses. There are no `terms` until the data is chosen.
pub(super) fn form(form: &ConsentForm, kind: JoinKind, terms: Option<&ApprovalTerms>) -> Markup {
    let preview = &form.preview;
    let hosts = terms.map_or(&[][..], |terms| &terms.send_data_to);
    let trusted = preview.committee.iter().filter(|seat| seat.trusted).count();
    let isolation = terms.map_or(preview.isolation, |terms| terms.isolation);
    let isolation = isolation.filter(|_| preview.models.iter().any(is_release));
    let summary = [
        (
            "What leaves",
            match hosts.is_empty() {
                true if preview.per_site.is_some() => {
                    html! { "Your totals" small { "published with noise, without your name" } }
                }
                true => html! { "Encrypted sums" small { "no individual records" } },
                false => html! { "Your records" small { "and encrypted sums" } },
            },
        ),
        (
            "To whom",
            html! {
                (text::plural(preview.committee.len() as u64, "aggregator"))
                small { (trusted) " trusted by you" @if !hosts.is_empty() { "; also model servers" } }
            },
        ),
        (
            "Privacy cost",
            html! {
                @if trusted == 0 { "No guarantee" } @else { "ε = " (format_epsilon(preview.reveals.epsilon)) }
                small { "for each " (unit(preview)) @if recurs(preview, terms) { " and window" } }
            @if let Some(limit) = terms.and_then(|terms| terms.epsilon_max) { small { "at most ε = " (limit) " in total" } }
            },
        ),
        (
            "Isolation level",
            html! {
                (isolation.map_or("not applicable", IsolationLevel::name))
                small { @if preview.models.is_empty() { "no model runs" } @else { (preview.mode.name()) " mode" } }
            },
        ),
    ];
    let clauses = [
        ("Purpose and scope", purpose(form, kind)),
        ("Which data is used", data(form, terms)),
        ("What leaves your company", leaves(preview)),
        ("Who receives it", recipients(preview)),
        (
            "What it can reveal about an individual",
            guarantee(preview, terms, trusted > 0),
        ),
        (
            "What it can reveal about your company",
            html! { ul { @for line in &preview.shows { li { (line) } } } },
        ),
        ("What runs on your data", models(preview, isolation)),
        ("Check against the data contract", contract(form)),
    ];
    html! {
        @if !hosts.is_empty() {
            p.banner.bad role="alert" {
                strong { "The records themselves are sent to " (hosts.join(", ")) "." } " None of the protections below applies to these servers."
            }
        }
        (banners(form))
        (figures(&summary))
        article.clauses { @for (title, body) in clauses { section { h2 { (title) } div { (body) } } } }
    }
}

/// The notices, and the first warning of the contract check, which is the last clause and easily missed.
fn banners(form: &ConsentForm) -> Markup {
    html! {
        @for notice in &form.preview.notices { p.banner role="alert" { (notice) } }
        @if let Some(first) = form.mismatches.first() {
            p.banner role="alert" {
                strong { "The data check has " (text::plural(form.mismatches.len() as u64, "warning")) ": " }
                (first) ". See “Check against the data contract” below."
            }
        }
    }
}

fn purpose(form: &ConsentForm, kind: JoinKind) -> Markup {
    html! {
        p {
            "The operator is " (identity::link(&form.operator, form.operator_name.as_deref()))
            @if let Some(domain) = &form.preview.operator_domain { ", " (domain.to_string()) }
            @if form.scenario.is_empty() { ", who states no purpose." } @else { ", who states this purpose:" }
        }
        @if !form.scenario.is_empty() { blockquote.about { (form.scenario) } }
        p { (form.scope) @if kind != JoinKind::Campaign { " A window is a period in which reports are collected." } }
        p { "You can withdraw until a report is sent. A report that was sent cannot be recalled." }
    }
}

fn data(form: &ConsentForm, terms: Option<&ApprovalTerms>) -> Markup {
    let Some(terms @ ApprovalTerms { data, traffic, .. }) = terms else {
        return html! { p { "Not determined yet. The privacy cost can be higher for a dataset that has to be sampled." } };
    };
    html! {
        // Only a dataset joins a series with a limit.
        @if terms.kind == JoinKind::Feedback && terms.epsilon_max.is_none() { p { "A sample of the production requests to " strong { (traffic.join(", ")) } ", with their labels or ratings." } } @else {
            p {
                "The dataset " strong { (data.name) } ", with " (text::plural(data.records, "record"))
                @if let Some(persons) = &data.persons { " of " (text::plural(persons.count, "person")) } "."
                @if let Some(column) = &form.person_column { " The column " code { (column) } " identifies a person." }
            }
            @if let Some(sample) = form.preview.sample { p { "Known only to you: " (sample.describe(form.preview.per_person)) "." } }
            @if let Some(limit) = form.preview.positives_limit() { p { (limit) } }
            @if !form.preview.registration.is_empty() {
                p { "Found when the dataset was registered:" }
                ul { @for line in &form.preview.registration { li { (line) } } }
            }
            p.meta { "Version " code.hash { (data.version) } }
        }
    }
}

fn leaves(preview: &JoinPreview) -> Markup {
    let report = &preview.leaves;
    html! {
        p {
            "One encrypted report of " (text::bytes(report.bytes as u64)) " for each window or round. It holds "
            (text::plural(report.numbers as u64, "sum")) " over all records, and no record, identifier, label or prediction:"
        }
        ul { @for part in &report.parts {
            li { (if part.words.is_empty() { &part.name } else { &part.words }) " " span.none.nobreak { "(" (text::plural(part.numbers as u64, "sum")) ")" } }
        } }
    }
}

fn recipients(preview: &JoinPreview) -> Markup {
    html! {
        p {
            @if preview.per_site == Some(PerSite::Report) { "Aggregators verify the companies' reports and add noise." } @else { "Aggregators add up the companies' reports." }
            " Each receives one secret share of yours, which reveals nothing on its own."
        }
        ul { @for seat in &preview.committee {
            li { (identity::link(&seat.identity, seat.name.as_deref())) " " (badge(if seat.trusted { "trusted" } else { "not trusted" })) }
        } }
        p {
            @let least = text::plural(preview.min_batch.into(), "report");
            "If at least one of them is honest, none can read your report"
            @match preview.per_site {
                None => { ". They publish only the total of at least " (least) }
                Some(PerSite::Report) => { " without noise. Once they have at least " (least) ", they publish each one by itself" }
                Some(PerSite::Comparison) => { " without noise. In a round they publish only the total of at least " (least) ", and in the comparison each report by itself" }
            }
            ", with random noise added. Everyone on this network can read that result and pass it on."
        }
        p {
            "Who may take part: "
            @match preview.eligibility.as_str() {
                "open" => "anyone",
                "members" => "all members of this private network",
                "invited" => { "companies that the operator invites" @if !preview.eligible.is_empty() { ", including " } }
                "endorsed-by" => "companies endorsed by ",
                _ => {}
            }
            @for (at, one) in preview.eligible.iter().enumerate() { @if at > 0 { ", " } (party(one)) } "."
        }
        p.meta { "Parties choose their own names. Confirm the fingerprint beside a name with its owner." }
    }
}

/// Whether the preview's ε is spent again in each window.
fn recurs(preview: &JoinPreview, terms: Option<&ApprovalTerms>) -> bool {
    let repeats_persons = preview.per_person && preview.windows_per_person != Some(1);
    terms.is_some_and(|terms| {
        terms.follows
            && (terms.kind == JoinKind::Challenge || terms.kind == JoinKind::Feedback && repeats_persons)
    })
}

fn guarantee(preview: &JoinPreview, terms: Option<&ApprovalTerms>, is_protected: bool) -> Markup {
    let (reveals, unit) = (&preview.reveals, unit(preview));
    // Rounded up, because it is a bound.
    let accuracy = (reveals.right_guess_max * 1_000.0).ceil() / 1_000.0;
    html! {
        @if is_protected {
            p {
                "The noise gives each " (unit) " differential privacy with " strong.nobreak { "ε = " (format_epsilon(reveals.epsilon)) } " and "
                span.nobreak { "δ = " (text::power(reveals.delta)) } "; smaller values protect more. Someone who knows all other data and guesses whether one "
                (unit) " was included is correct at most " strong { (text::percent(accuracy)) } " of the time. A coin toss is correct 50% of the time."
            }
        } @else { p.banner.bad { "There is no guarantee: you trust none of the aggregators, and together they could read your sums without noise." } }
        @if !preview.per_person { p { "The guarantee is for one record. A person with several records is protected less." } }
        @if preview.sampled { p { "The dataset is larger than a report allows, so it is sampled. The ε above includes the cost of that." } }
        @if let Some(windows) = preview.windows_per_person { p { "A person enters at most " (text::plural(windows.into(), "window")) "." } }
        @for one in preview.costs.iter().chain(&preview.organisation) { (price(one)) }
        @if recurs(preview, terms) { p { strong { "These figures are for one window." } " Each further window adds to the privacy loss." } }
        @if let Some(limit) = terms.and_then(|terms| terms.epsilon_max) { p { "These terms allow up to " strong.nobreak { "ε = " (limit) } " in total." } }
        @if is_protected { @for line in preview.accounting() { p { (line) } } }
    }
}

fn price(price: &Price) -> Markup {
    let part = |rho: f64| text::percent(rho / price.rho_limit);
    html! {
        p {
            "It uses " strong { (part(price.rho_cost)) } " of "
            @if price.source.is_empty() { "the organisation's privacy budget" }
            @else if price.per_person { "each person's privacy budget in “" (price.source) "”" }
            @else { "the privacy budget of “" (price.source) "”" }
            " (ε = " (price.epsilon_limit) (Period::suffix(price.period)) "). "
            @match price.rho_after {
                None => strong { "The remaining budget is not enough." },
                Some(_) if price.per_person => "Persons with too little budget are left out.",
                Some(after) => { (part(after)) " remains afterwards." }
            }
        }
    }
}

/// Whether Fieldmark runs the model. An external one has a name and no vendor.
fn is_release(model: &PreviewedModel) -> bool {
    model.author.is_some() || model.name.is_none()
}

fn models(preview: &JoinPreview, isolation: Option<IsolationLevel>) -> Markup {
    if preview.models.is_empty() {
        return html! { p { "No model runs on your records. The node computes each report itself." } };
    }
    let is_confined = |level: IsolationLevel| {
        let mut releases = preview.models.iter().filter(|model| is_release(model));
        releases.all(|model| {
            level.confines(FileAccess::of(
                &model.runtime.as_deref().unwrap_or_default().into(),
            ))
        })
    };
    let rows = preview.models.iter().map(|model| [
        html! {
            (model.name.clone().unwrap_or_else(|| model.release.short()))
            @if let Some(reason) = &model.withdrawn_reason { small { "Withdrawn by its vendor: " (reason) } }
        },
        html! { @if let Some(vendor) = &model.author { (identity::link(vendor, model.author_name.as_deref())) } },
        model.runtime.as_deref().unwrap_or_default().render(),
    ]);
    html! {
        (table(["Model", "Vendor", "Runtime"], rows, ""))
        p { @match preview.mode {
            Mode::Isolated => { strong { "Isolated mode. " } "Each record gets its own process and a fixed time, so that a model cannot carry information from one record to another. A model that this node verifies to be stateless needs neither." }
            Mode::Trusted => { strong { "Trusted mode. " } "The guarantee assumes that each model scores a record from that record alone, and does not signal through its timing or failures. Fieldmark does not enforce this." }
        } }
        @if preview.mode == Mode::Isolated && preview.models.iter().any(|model| model.runtime.as_deref() == Some("python")) {
            p { "That does not hold for a Python model, which runs its own code: you must trust its vendor." }
        }
        @if preview.vendor_trust { p { "Trusted mode rests on your trust in these vendors. If you remove it, unsent reports are dropped, and later ones use isolated mode." } }
        @if preview.mode == Mode::Trusted { p { "The models may already have run on this machine. This decision is about what leaves it." } }
        @if !preview.models.iter().all(is_release) { p { "Models marked “your own” run outside Fieldmark, which does not isolate them." } }
        @if let Some(level) = isolation {
            p { "The vendors' models run on your machine, at isolation level " (level.describe()) "." @if is_confined(level) { " They cannot read your files or use the network." } }
            @if !is_confined(level) { p.banner.bad { "These models could read your files at this level, so your records are private only if the models are honest." } }
            @else if level != IsolationLevel::Full && preview.mode == Mode::Isolated { p { "At this level, other processes on the machine can count the records." } }
        }
    }
}

fn contract(form: &ConsentForm) -> Markup {
    html! {
        @if form.contract.is_none() { p { "The operator has not specified the columns and labels in a data contract." } }
        @else if !form.is_checked { p { (badge("not checked")) " No dataset was compared with the contract." } }
        @else if form.mismatches.is_empty() { p { span.badge.good { "passed" } " The dataset has the columns and values that the operator specified." } }
        @for line in &form.mismatches { p.banner.sentence { (line) } }
        @if form.contract.is_some() && !form.mismatches.is_empty() {
            p {
                "Records with values outside the contract are still used, at the same privacy cost. Dropped rows are not. "
                @if !form.preview.models.is_empty() { "The models get those values unchanged. " }
                "A record with a label outside it is neither scored nor trained on."
            }
        }
        @for line in form.mappings.iter().chain(&form.preview.warnings) { p.sentence { (line) } }
        @if let Some(contract) = &form.contract {
            @let label = [
                html! { (contract.label.name) " (label)" },
                html! {
                    (Vec::from_iter(contract.classes.iter().map(|class| class.name.as_str())).join(", "))
                    @if let Some([min, max]) = contract.target_range { (min) " to " (max) }
                    small { (contract.label.description) }
                    @for class in &contract.classes {
                        @if let Some(share) = class.share_text() { small { "Expected share of " bdi { (class.name) } ": " (share) } }
                    }
                },
            ];
            @let columns = contract.columns.iter().map(|column| [
                column.name.render(),
                html! { (column.r#type) @if !column.values().is_empty() { ": " (column.values()) } " " (column.unit) small { (column.description) } },
            ]);
            (table(["Column", "Values"], columns.chain([label]), ""))
        }
    }
}
