//! Annotated and predicted boxes, drawn on their image.

use fieldmark_results::MarkedBox;
use image::{RgbImage, imageops};
use maud::{Html, html};

use super::structured::class;
use crate::layout::png;

/// The longer side of the drawing, in pixels.
const SIDE: u32 = 480;

pub(super) fn draw((width, height, pixels): (usize, usize, Vec<u8>), boxes: &[MarkedBox]) -> Option<Html> {
    let whole = RgbImage::from_raw(width.try_into().ok()?, height.try_into().ok()?, pixels)?;
    let longer = whole.width().max(whole.height()).max(1);
    let scaled = |length: f64| (length * f64::from(SIDE) / f64::from(longer)).round();
    let [width, height] =
        [whole.width(), whole.height()].map(|side| side.saturating_mul(SIDE).div_ceil(longer));
    let small = if longer > SIDE {
        imageops::thumbnail(&whole, width, height)
    } else {
        whole
    };
    Some(html! {
        svg.boxes viewBox={ "0 0 " (width) " " (height) } width=(width) role="group" aria-label="The image and its boxes" {
            image href=(png(&small)?) width=(width) height=(height) {}
            @for MarkedBox { bbox, mark, label } in boxes {
                @let [x, y, width, height] = bbox.map(scaled);
                g class=(class(*mark)) {
                    title { (label) ": " (class(*mark)) }
                    rect x=(x) y=(y) width=(width) height=(height) {}
                    text x=(x.max(0.0) + 3.0) y=(y.max(0.0) + 13.0) { (label) }
                }
            }
        }
    })
}
