//! Object detection, matched and averaged as in pycocotools. A prediction is a JSON list of `label`, `score` and `box`.

use std::collections::BTreeMap;

use fieldmark_fl::registry::Kind;
use fieldmark_node_data::{DataKind, Object, View};
use fieldmark_results::{Breakdown, Mark, MarkedBox, RecordDisplay};
use fieldmark_tensors::Tensor;
use serde::Deserialize;
use serde_json::json;

use super::matches::{Matches, Types};
use super::structured::require;
use super::{Accumulator, Measured, RecordLimits, Settings, Structured, TrialRecord};
use crate::{RecordError, Signature, Unfit};

/// The most confident boxes of an image that count, in all and of one type.
const BOXES_MAX: usize = 300;
const BOXES_OF_TYPE_MAX: usize = 100;
/// The overlap from which a box matches, for F1 and for mAP.
const IOU: f64 = 0.5;
const IOUS: [f64; 10] = [0.5, 0.55, 0.6, 0.65, 0.7, 0.75, 0.8, 0.85, 0.9, 0.95];

/// A model that finds boxes in an image.
#[derive(Debug, Clone)]
pub(super) struct Detector {
    types: Types,
    threshold: f64,
    parameters: Option<Tensor>,
}

#[derive(Deserialize)]
struct Detected {
    label: String,
    score: f64,
    #[serde(rename = "box")]
    corners: Corners,
}

#[derive(Deserialize)]
struct Corners {
    xmin: f64,
    ymin: f64,
    xmax: f64,
    ymax: f64,
}

/// The boxes of one type in one image, each as x, y, width and height.
#[derive(Default)]
struct Boxes {
    annotated: Vec<[f64; 4]>,
    crowds: Vec<[f64; 4]>,
    /// With their scores, the highest first.
    predicted: Vec<([f64; 4], f64)>,
}

impl Detector {
    pub(super) fn new(signature: &Signature, settings: &mut Settings) -> Result<Self, Unfit> {
        require(Kind::Detection, signature)?;
        let resizes = |picture: &fieldmark_protocol::manifest::Picture| {
            picture.resize.is_some() || picture.crop.is_some()
        };
        if let Some(input) = (signature.inputs.iter()).find(|input| {
            input.picture.as_ref().is_some_and(resizes) || input.shape.iter().skip(1).any(|size| *size > 3)
        }) {
            return Err(Unfit::Answer(format!(
                "input '{}' resizes images, so the model's boxes would not match the annotations; let the model take images of any size",
                input.name
            )));
        }
        Ok(Self {
            types: Types::take(&mut settings.types, str::to_lowercase),
            threshold: settings
                .threshold
                .take()
                .map_or(0.5, |threshold| threshold.value()),
            // mAP needs the unlikely boxes too.
            parameters: (signature.requests)
                .parameters(&json!({ "threshold": 0.0, "top_k": BOXES_MAX, "round_boxes": false })),
        })
    }

    fn by_type(&self, target: &str, prediction: &str) -> serde_json::Result<BTreeMap<String, Boxes>> {
        let mut types = BTreeMap::<String, Boxes>::new();
        for object in serde_json::from_str::<Vec<Object>>(target)? {
            let Boxes {
                annotated, crowds, ..
            } = types.entry(object.label.to_lowercase()).or_default();
            let boxes = if object.crowd { crowds } else { annotated };
            boxes.push(object.bbox);
        }
        let mut detected: Vec<Detected> = serde_json::from_str(prediction)?;
        detected.sort_by(|one, other| other.score.total_cmp(&one.score));
        for Detected {
            label,
            score,
            corners: at,
        } in detected.into_iter().take(BOXES_MAX)
        {
            let predicted = &mut types.entry(label.to_lowercase()).or_default().predicted;
            predicted.push(([at.xmin, at.ymin, at.xmax - at.xmin, at.ymax - at.ymin], score));
            predicted.truncate(BOXES_OF_TYPE_MAX);
        }
        types.retain(|name, _| self.types.contains(name));
        Ok(types)
    }
}

impl Boxes {
    /// Each prediction from the threshold on takes the free annotation that it overlaps most. One that lies in a crowd instead is
    /// left out. The annotations that remain follow, without a score.
    fn matched(&self, iou: f64, threshold: f64) -> Vec<([f64; 4], Mark, Option<f64>)> {
        let (mut free, mut marked) = (self.annotated.clone(), Vec::new());
        for &(bbox, score) in self.predicted.iter().filter(|(_, score)| *score >= threshold) {
            let overlaps = free.iter().map(|&other| {
                let shared = intersection(bbox, other);
                shared / (area(bbox) + area(other) - shared)
            });
            let overlaps = overlaps.enumerate().filter(|(_, overlap)| *overlap >= iou);
            if let Some((at, _)) = overlaps.max_by(|one, other| one.1.total_cmp(&other.1)) {
                free.remove(at);
                marked.push((bbox, Mark::Correct, Some(score)));
            } else if !self
                .crowds
                .iter()
                .any(|crowd| intersection(bbox, *crowd) / area(bbox) >= iou)
            {
                marked.push((bbox, Mark::Spurious, Some(score)));
            }
        }
        marked.extend(free.into_iter().map(|bbox| (bbox, Mark::Missing, None)));
        marked
    }
}

impl Structured for Detector {
    fn kind(&self) -> Kind {
        Kind::Detection
    }

    fn data(&self) -> DataKind {
        DataKind::Pictures
    }

    fn inputs(&self, _: &[&View]) -> Result<Vec<Tensor>, RecordError> {
        Ok(self.parameters.iter().cloned().collect())
    }

    fn score_name(&self) -> &'static str {
        "record_f1"
    }

    fn measure(&self, target: &str, prediction: Option<&str>) -> serde_json::Result<Measured> {
        let types = self.by_type(target, prediction.unwrap_or("[]"))?;
        let marked = types
            .values()
            .flat_map(|boxes| boxes.matched(IOU, self.threshold));
        Ok(Matches::measure(marked.map(|(_, mark, _)| mark)))
    }

    fn notes(&self) -> Vec<String> {
        let threshold = format!(
            "box F1 counts boxes from a confidence of {}, matched at IoU {IOU}",
            self.threshold
        );
        std::iter::once(threshold).chain(self.types.note()).collect()
    }

    fn trial(&self, _: &RecordLimits<'_>) -> TrialRecord {
        // No box matches, so each is compared with all annotations. The padding leaves room for long labels.
        let (label, at) = (self.types.example(), 1000.0 / 3.0);
        let detected = json!({ "label": label, "score": 1, "box": { "xmin": at, "ymin": at, "xmax": at, "ymax": at }, "padding": " ".repeat(64) });
        TrialRecord {
            view: None,
            target: json!(vec![
                json!({ "label": label, "bbox": [0, 0, 1, 1] });
                4 * BOXES_MAX
            ])
            .to_string(),
            prediction: json!(vec![detected; BOXES_MAX]).to_string(),
        }
    }

    fn display(&self, _: &View, target: &str, prediction: &str) -> Option<RecordDisplay> {
        let marked = self
            .by_type(target, prediction)
            .ok()?
            .into_iter()
            .flat_map(|(label, boxes)| {
                let marked = boxes.matched(IOU, self.threshold).into_iter();
                marked.map(move |(bbox, mark, _)| MarkedBox {
                    bbox,
                    mark,
                    label: label.clone(),
                })
            });
        Some(RecordDisplay::Boxes(marked.collect()))
    }

    fn accumulator(&self) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(ByType(self.clone(), BTreeMap::new())))
    }
}

/// For each of [`IOUS`], the score of every predicted box and whether it is correct.
type Curves = [Vec<(f64, bool)>; IOUS.len()];

#[derive(Debug)]
struct ByType(Detector, BTreeMap<String, (Matches, Curves)>);

impl Accumulator for ByType {
    fn add(&mut self, target: &str, prediction: &str) {
        for (label, boxes) in self.0.by_type(target, prediction).unwrap_or_default() {
            let (matches, curves) = self.1.entry(label).or_default();
            (boxes.matched(IOU, self.0.threshold).into_iter()).for_each(|(_, mark, _)| matches.add(mark));
            for (curve, iou) in curves.iter_mut().zip(IOUS) {
                let marked = boxes.matched(iou, f64::NEG_INFINITY).into_iter();
                curve.extend(marked.filter_map(|(_, mark, score)| Some((score?, mark == Mark::Correct))));
            }
        }
    }

    fn finish(&mut self) -> Breakdown {
        let (mut breakdown, mut annotated) = (Breakdown::default(), 0.0);
        for (label, (matches, curves)) in &mut self.1 {
            let mut row = matches.metrics();
            if row.support > 0 {
                let areas = curves
                    .each_mut()
                    .map(|curve| average_precision(curve, row.support));
                let mean = areas.iter().sum::<f64>() / IOUS.len() as f64;
                for (title, value) in [("mAP", mean), ("AP50", areas[0]), ("AP75", areas[5])] {
                    *breakdown.overall.entry(title.to_owned()).or_default() += value;
                }
                row.metrics.insert("AP".to_owned(), mean);
                annotated += 1.0;
            }
            if row.support + row.predicted > 0 {
                breakdown.types.insert(label.clone(), row);
            }
        }
        breakdown.overall.values_mut().for_each(|sum| *sum /= annotated);
        breakdown
    }
}

/// The mean, over 101 levels of recall, of the best precision at that recall or above.
fn average_precision(curve: &mut [(f64, bool)], support: u64) -> f64 {
    curve.sort_by(|one, other| other.0.total_cmp(&one.0));
    let ranks = (1_u32..).zip(&*curve).filter(|(_, (_, is_correct))| *is_correct);
    let points = Vec::from_iter(
        (1_u32..)
            .map(f64::from)
            .zip(ranks)
            .map(|(hits, (rank, _))| (hits / support as f64, hits / f64::from(rank))),
    );
    let best = |level: u32| {
        let above = points
            .iter()
            .filter(|(recall, _)| *recall >= f64::from(level) * 0.01);
        above.map(|(_, precision)| *precision).fold(0.0, f64::max)
    };
    (0..=100).map(best).sum::<f64>() / 101.0
}

fn area([_, _, width, height]: [f64; 4]) -> f64 {
    width * height
}

fn intersection(one: [f64; 4], other: [f64; 4]) -> f64 {
    let width = (one[0] + one[2]).min(other[0] + other[2]) - one[0].max(other[0]);
    let height = (one[1] + one[3]).min(other[1] + other[3]) - one[1].max(other[1]);
    width.max(0.0) * height.max(0.0)
}
