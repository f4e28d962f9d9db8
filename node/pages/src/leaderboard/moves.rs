//! What changes between the order in the lab and the order on the field, drawn as slopes.

use std::cmp::Reverse;

use fieldmark_node_core::views::board::{Board, Fixed, ModelRow};
use maud::{Html, html};

use super::{change, clean};
use crate::layout::Region;
use crate::text;

/// Height of a row in pixels, as the style sheet has it.
const ROW: usize = 56;

/// A model that has a place on both sides.
struct Placed<'a> {
    row: &'a ModelRow,
    lab: Fixed,
    field: Fixed,
}

/// The two orders side by side; nothing where fewer than two models have both scores.
pub(super) fn section(board: &Board) -> Html {
    let field = placed(board);
    if field.len() < 2 {
        return html! {};
    }
    let mut lab: Vec<&Placed<'_>> = field.iter().collect();
    lab.sort_by_key(|model| Reverse(model.lab.merit(board.ranking.as_ref())));
    let field: Vec<&Placed<'_>> = field.iter().collect();
    Region::new("moves", "Lab vs. field ranking").around(html! {
        p.statement { (statement(board, &lab, &field)) }
        p.note { "Models are ordered by point estimate. The rank sets above show which differences are significant." }
        div.moves {
            (side("Lab ranking", &lab, |model| model.lab))
            (slopes(&lab, &field))
            (side("Field ranking", &field, |model| model.field))
        }
    })
}

fn placed(board: &Board) -> Vec<Placed<'_>> {
    let both = |row| {
        Some(Placed {
            row,
            lab: clean(board, row)?.score?,
            field: row.field.score?,
        })
    };
    let mut models: Vec<Placed<'_>> = board.models.iter().filter_map(both).collect();
    models.sort_by_key(|model| Reverse(model.field.merit(board.ranking.as_ref())));
    models
}

fn side(title: &str, models: &[&Placed<'_>], score: fn(&Placed<'_>) -> Fixed) -> Html {
    html! {
        div.side {
            h3 { (title) }
            ol {
                @for model in models {
                    li {
                        span.place aria-hidden="true" { (place(models, model, score)) }
                        span.who title=(model.row.name) { (text::reference(&model.row.name)) }
                        span.score { (score(model)) }
                    }
                }
            }
        }
    }
}

/// 1 for the best; equal scores share a place.
fn place(models: &[&Placed<'_>], model: &Placed<'_>, score: fn(&Placed<'_>) -> Fixed) -> usize {
    1 + models
        .iter()
        .take_while(|other| score(other) != score(model))
        .count()
}

fn slopes(lab: &[&Placed<'_>], field: &[&Placed<'_>]) -> Html {
    let height = ROW * lab.len();
    let middle = |at: usize| at * ROW + ROW / 2;
    html! {
        svg.slopes width="100%" height=(height) role="img" aria-labelledby="slopes-title slopes-desc" {
            title #slopes-title { "Change from the lab ranking to the field ranking" }
            desc #slopes-desc { (spoken(lab, field)) }
            @for (from, model) in lab.iter().enumerate() {
                @let to = position(field, model);
                line class=(direction(from, to)) x1="0%" y1=(middle(from)) x2="100%" y2=(middle(to)) {}
                circle.lab cx="0%" cy=(middle(from)) r="5" {}
                circle.dot cx="100%" cy=(middle(to)) r="5" {}
            }
        }
    }
}

fn position(models: &[&Placed<'_>], model: &Placed<'_>) -> usize {
    models
        .iter()
        .position(|other| other.row.release == model.row.release)
        .unwrap_or_default()
}

fn direction(from: usize, to: usize) -> &'static str {
    match to.cmp(&from) {
        std::cmp::Ordering::Less => "up",
        std::cmp::Ordering::Equal => "same",
        std::cmp::Ordering::Greater => "down",
    }
}

fn spoken(lab: &[&Placed<'_>], field: &[&Placed<'_>]) -> String {
    let moves = lab.iter().map(|model| {
        let (from, to) = (place(lab, model, |m| m.lab), place(field, model, |m| m.field));
        format!("{} {from} to {to}", model.row.name)
    });
    moves.collect::<Vec<_>>().join("; ")
}

fn statement(board: &Board, lab: &[&Placed<'_>], field: &[&Placed<'_>]) -> Html {
    let moved = lab
        .iter()
        .enumerate()
        .filter(|(from, model)| position(field, model) != *from)
        .count();
    let sign = if board.is_lower_better() { -1.0 } else { 1.0 };
    let loss = |model: &&&Placed<'_>| sign * (model.field.to_f64() - model.lab.to_f64());
    let loser = field.iter().min_by(|a, b| loss(a).total_cmp(&loss(b)));
    html! {
        @if let (Some(best_lab), Some(best_field)) = (lab.first(), field.first()) {
            @if best_lab.row.release == best_field.row.release {
                strong { (best_field.row.name) } " ranks first in the lab and in the field. "
            } @else {
                strong { (best_lab.row.name) } " ranks first in the lab, " strong { (best_field.row.name) } " in the field. "
            }
        }
        @if moved == 0 { "No model changes rank. " }
        @else { (moved) " of " (lab.len()) " models change rank. " }
        @if let Some((model, change)) = loser.and_then(|model| Some((model, change(board, model.row)?))) {
            strong { (model.row.name) } @if sign * change >= 0.0 { " has the smallest gain: " }
            @else if change < 0.0 { " has the largest drop: " } @else { " has the largest increase: " }
            (text::change(change)) "."
        }
    }
}
