//! The consent form: the clauses of a join, for a data-protection officer to read and print.
//!
//! It only lays them out, and adds what the node found in the data. The terms are worded in [`fieldmark_api::clauses`].

use fieldmark_api::approvals::{ApprovalTerms, ConsentForm};
use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::challenges::{JoinPreview, PreviewedModel};
use fieldmark_api::clauses::{self, Chosen, ChosenData, Clause, ClauseCode, ClauseSeverity};
use fieldmark_api::series::JoinKind;
use fieldmark_results::isolation::IsolationLevel;
use maud::{Html, ToHtml as _, html};

use super::{badge, figures, table};
use crate::text;

/// What ε protects.
pub(super) fn unit(preview: &JoinPreview) -> &'static str {
    if preview.per_person { "person" } else { "record" }
}

/// The warnings, the key figures and the numbered clauses. There are no `terms` until the data is chosen.
pub(super) fn form(form: &ConsentForm, kind: JoinKind, terms: Option<&ApprovalTerms>) -> Html {
    let chosen = terms.map_or_else(|| Chosen::unchosen(kind), Chosen::from);
    let mut form = form.clone();
    form.preview.isolation = terms.map_or(form.preview.isolation, |terms| terms.isolation);
    let all = clauses::of_form(&form, &chosen);
    let dataset_terms = terms.filter(|_| chosen.data == ChosenData::Registered);
    html! {
        @for clause in all.iter().filter(|clause| clause.severity > ClauseSeverity::Info) { (warning(clause)) }
        (banners(&form))
        (key_figures(&form.preview, &chosen, &all))
        article.clauses {
            @for (topic, group) in clauses::by_topic(&all) {
                section {
                    h2 { (topic.heading) }
                    div { @for one in group {
                        (clause(one))
                        @if let Some(terms) = dataset_terms.filter(|_| one.code == ClauseCode::Data) { (dataset(&form, terms)) }
                    } }
                }
            }
            section { h2 { "Check against the data contract" } div { (contract(&form)) } }
        }
    }
}

fn clause(clause: &Clause) -> Html {
    let code = serde_json::json!(clause.code);
    html! {
        div data-clause=(code.as_str().unwrap_or_default()) {
            p { bdi { (clause.summary) } }
            @if !clause.detail.is_empty() { ul { @for line in &clause.detail { li { bdi { (line) } } } } }
        }
    }
}

/// A clause that must not be missed, above all others.
fn warning(clause: &Clause) -> Html {
    let is_own_totals = clause.code == ClauseCode::OwnTotals;
    let is_danger = clause.severity == ClauseSeverity::Danger;
    html! {
        p.banner.bad[is_danger] id=[is_own_totals.then_some("per-site")] role="alert" {
            @if !is_own_totals { strong { (clause.code.topic().heading) ": " } }
            bdi { (clause.summary) }
        }
    }
}

/// The notices, and the first warning of the contract check, which is the last clause and easily missed.
fn banners(form: &ConsentForm) -> Html {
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

fn key_figures(preview: &JoinPreview, chosen: &Chosen, all: &[Clause]) -> Html {
    let trusted = preview.committee.iter().filter(|seat| seat.trusted).count();
    let recipients = html! {
        (text::plural(preview.committee.len() as u64, "aggregator"))
        small { (trusted) " trusted by you" @if !chosen.send_data_to.is_empty() { "; also model servers" } }
    };
    let cost = html! {
        "ε = " (format_epsilon(preview.reveals.epsilon))
        small { "for each " (unit(preview)) @if clauses::recurs(preview, chosen) { " and window" } }
        @if let Some(limit) = chosen.choice.budget { small { "at most ε = " (limit) " in total" } }
    };
    let has_release = preview.models.iter().any(PreviewedModel::is_release);
    let isolation = html! {
        (preview.isolation.filter(|_| has_release).map_or("not applicable", IsolationLevel::name))
        small { @if preview.models.is_empty() { "no model runs" } @else { (preview.mode.name()) " mode" } }
    };
    let has_guarantee = all.iter().any(|clause| clause.code == ClauseCode::Guarantee);
    let mut shown = vec![("To whom", recipients)];
    shown.extend(has_guarantee.then_some(("Privacy cost", cost)));
    shown.push(("Isolation level", isolation));
    figures(&shown)
}

/// The dataset that an approval covers.
fn dataset(form: &ConsentForm, terms: &ApprovalTerms) -> Html {
    let data = &terms.data;
    html! {
        p {
            "The dataset " strong { (data.name) } " has " (text::plural(data.records, "record"))
            @if let Some(persons) = &data.persons { " of " (text::plural(persons.count, "person")) } "."
            @if let Some(column) = &form.person_column { " The column " code { (column) } " identifies a person." }
        }
        p.meta { "Version " code.hash { (data.version) } }
    }
}

fn contract(form: &ConsentForm) -> Html {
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
                column.name.to_html(),
                html! { (column.r#type) @if !column.values().is_empty() { ": " (column.values()) } " " (column.unit) small { (column.description) } },
            ]);
            (table(["Column", "Values"], columns.chain([label]), ""))
        }
    }
}
