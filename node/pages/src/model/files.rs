//! A release's tensors, files and hashes, collapsed at the end of its page.

use fieldmark_api::releases::{ReleaseDetail, TensorRow};
use maud::{Html, html};

use crate::layout::Region;
use crate::text;

pub(super) fn section(release: &ReleaseDetail) -> Html {
    Region::new("artifacts", "Files").around(html! {
        details #interface { summary { "Inputs and outputs" } (interface(release)) }
        details {
            summary { (text::plural(release.artifacts.len() as u64, "file")) " and their hashes" }
            (artifacts(release))
            dl.facts {
                div.wide { dt { "Release record" } dd { code.hash { (release.row.id) } } }
                div.wide { dt { "Vendor's identity" } dd { code.hash { (release.row.author) } } }
                @if let Some(origin) = &release.row.origin {
                    div.wide {
                        dt { "Origin's " @if origin.source.starts_with("ollama:") { "digest" } @else { "commit" } }
                        dd { code.hash { (origin.commit) } }
                    }
                }
            }
        }
    })
}

fn interface(release: &ReleaseDetail) -> Html {
    html! {
        div.scroll role="region" aria-label="Inputs and outputs" tabindex="0" {
            table.plain.unbroken {
                thead { tr { @for title in ["Tensor", "Direction", "Type", "Shape"] { th scope="col" { (title) } } } }
                tbody {
                    @for tensor in &release.inputs { (tensor_row(tensor, "input")) }
                    @for tensor in &release.outputs { (tensor_row(tensor, "output")) }
                }
            }
        }
        @if !release.labels.is_empty() {
            p.labels {
                (text::plural(release.labels.len() as u64, "label")) ": "
                @for label in &release.labels { code { bdi { (label) } } " " }
            }
        }
    }
}

fn tensor_row(tensor: &TensorRow, direction: &str) -> Html {
    let size = |&size: &i64| {
        if size < 0 {
            "any".to_owned()
        } else {
            size.to_string()
        }
    };
    let shape: Vec<String> = tensor.shape.iter().map(size).collect();
    html! {
        tr {
            th scope="row" { code { (tensor.name) } }
            td { (direction) } td { (tensor.datatype) } td { (shape.join(" × ")) }
        }
    }
}

fn artifacts(release: &ReleaseDetail) -> Html {
    html! {
        div.scroll role="region" aria-label="Files" tabindex="0" {
            table.plain.files {
                thead { tr { th scope="col" { "Path" } th.number scope="col" { "Size" } th scope="col" { "Hashes" } } }
                tbody {
                    @for artifact in &release.artifacts {
                        tr {
                            th scope="row" {
                                code { (artifact.path) }
                                @if artifact.path == release.entry { " " span.badge { "entry" } }
                            }
                            td.number { (text::bytes(artifact.size)) }
                            td.hashes {
                                div { span.key { "BLAKE3 " } code.hash { (artifact.blake3) } }
                                div { span.key { "SHA-256 " } code.hash { (artifact.sha256) } }
                            }
                        }
                    }
                }
            }
        }
    }
}
