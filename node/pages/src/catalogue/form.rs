//! The search form and the addresses of searches. It is a plain GET form whose parameters are those of the HTTP API.

use fieldmark_api::releases::{Search, Sort};
use fieldmark_protocol::release::Access;
use maud::{Html, html};

use crate::text;

/// A filter of a search.
struct Filter<'a> {
    parameter: &'static str,
    label: &'static str,
    example: &'static str,
    value: &'a str,
}

fn filters(search: &Search) -> [Filter<'_>; 10] {
    // Without `..`, so that a new filter does not compile until the form has it.
    let Search {
        tag,
        task,
        language,
        license,
        runtime,
        size_max,
        access,
        author,
        fits,
        include_unvetted,
        text: _,
        sort: _,
        offset: _,
        limit: _,
    } = search;
    [
        ("task", "Task", "text-classification", task.as_str()),
        ("language", "Language", "en,de", language),
        ("license", "Licence", "apache-2.0,mit", license),
        ("runtime", "Runtime", "onnx,gguf", runtime),
        ("size_max", "Maximum size", "500MB", size_max),
        ("author", "Vendor", "ada", author),
        ("tag", "Tag", "medical", tag),
        ("access", "Access", "", access),
        (
            "fits",
            "Fits this node's machine",
            "",
            if *fits { "true" } else { "" },
        ),
        (
            "include_unvetted",
            "Include unvetted leaderboards",
            "",
            if *include_unvetted { "true" } else { "" },
        ),
    ]
    .map(|(parameter, label, example, value)| Filter {
        parameter,
        label,
        example,
        value,
    })
}

pub(super) fn form(search: &Search) -> Html {
    let filters = filters(search);
    let active = filters.iter().filter(|filter| !filter.value.is_empty()).count();
    html! {
        form.finder action="/" method="get" role="search" {
            div.search {
                label for="text" { "Search models" }
                input #text type="search" name="text" value=(search.text) placeholder="Name, task or column";
                select name="sort" aria-label="Sort by" {
                    @for sort in Sort::ALL { option value=(sort.name()) selected[sort == search.sort] { (sort_label(sort)) } }
                }
                button type="submit" { "Search" }
                @if active > 0 || !search.text.is_empty() { a.clear href="/" { "Show all" } }
            }
            details open[active > 0] {
                summary { "Filters" @if active > 0 { " (" (active) " active)" } }
                div.filters { @for filter in &filters { (control(filter)) } }
                p.note { "Separate alternatives with commas. " button type="submit" { "Apply filters" } }
            }
        }
    }
}

fn control(filter: &Filter<'_>) -> Html {
    let (name, value) = (filter.parameter, filter.value);
    html! {
        @match name {
            "fits" | "include_unvetted" => label.check { input type="checkbox" name=(name) value="true" checked[!value.is_empty()]; (filter.label) },
            "access" => label {
                (filter.label)
                select name=(name) {
                    option value="" { "any" }
                    @for access in Access::ALL { option value=(access) selected[access.name() == value] { (access) } }
                    // A list from the address bar.
                    @if !value.is_empty() && value.parse::<Access>().is_err() { option value=(value) selected { (value) } }
                }
            },
            _ => label {
                (filter.label)
                input type="text" name=(name) value=(value) placeholder={ "e.g. " (filter.example) } autocapitalize="none";
            },
        }
    }
}

fn sort_label(sort: Sort) -> &'static str {
    match sort {
        Sort::Relevance => "Most relevant",
        Sort::Field => "Field results",
        Sort::Newest => "Newest",
        Sort::Size => "Smallest",
    }
}

/// The address of a search.
pub(crate) fn address(search: &Search) -> String {
    address_without(search, "")
}

/// The search terms and each active filter, with the address of the same search without it.
pub(super) fn conditions(search: &Search) -> Vec<(String, String)> {
    let terms = (!search.text.is_empty()).then(|| (format!("“{}”", search.text), "text"));
    let active = filters(search)
        .into_iter()
        .filter(|filter| !filter.value.is_empty());
    let labelled = active.map(|filter| match filter.parameter {
        "fits" | "include_unvetted" => (filter.label.to_owned(), filter.parameter),
        _ => (format!("{}: {}", filter.label, filter.value), filter.parameter),
    });
    let first_page = Search {
        offset: 0,
        ..search.clone()
    };
    let link = |(label, parameter)| (label, address_without(&first_page, parameter));
    terms.into_iter().chain(labelled).map(link).collect()
}

fn address_without(search: &Search, omitted: &str) -> String {
    let number = |number: usize| {
        if number > 0 {
            number.to_string()
        } else {
            String::new()
        }
    };
    let (offset, limit) = (number(search.offset), number(search.limit.unwrap_or(0)));
    let sort = if search.sort == Sort::default() {
        ""
    } else {
        search.sort.name()
    };
    let pairs: Vec<String> = [("text", search.text.as_str())]
        .into_iter()
        .chain(filters(search).map(|filter| (filter.parameter, filter.value)))
        .chain([("sort", sort), ("offset", &offset), ("limit", &limit)])
        .filter(|(parameter, value)| *parameter != omitted && !value.is_empty())
        .map(|(parameter, value)| format!("{parameter}={}", text::query_value(value)))
        .collect();
    match pairs.is_empty() {
        true => "/".to_owned(),
        false => format!("/?{}", pairs.join("&")),
    }
}
