//! Slices that are in no file: by condition and by corruption, made for one record at a time.
//!
//! A slice by condition holds of each record the first view for which the condition holds: the base view
//! first, then the others in the order of their slices' names. A slice by corruption holds the corrupted
//! base view. A record without such a view is absent from the slice.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use fieldmark_fl::corrupt::{self, CorruptError, Corruption, Frame, Operator, RecordKey};
use fieldmark_images::{Filter, Picture};
use fieldmark_protocol::text;
use litemap::LiteMap;

use crate::columns::Columns;
use crate::error::DataError;
use crate::images::planes;
use crate::options::{RULES_MAX, Range, ReadOptions};
use crate::persons::PersonKey;
use crate::predicate::Predicate;
use crate::roles::Roles;
use crate::row::{CLEAN, Row};
use crate::source::{SliceName, Source, Target, TargetKind, View};
use crate::summary::{DataKind, Summary};

/// Longest side of the corrupted view of a picture whose size is not stated, in pixels.
pub(crate) const CORRUPTED_SIDE_MAX: usize = 512;

/// The conditions of a dataset, parsed.
#[derive(Debug)]
pub(crate) struct Rules {
    attributes: Vec<String>,
    /// Says which words stand for missing values, unless a condition names them.
    roles: Roles,
    conditions: Vec<(String, Predicate)>,
}

impl Rules {
    /// Parses the conditions and checks the names they ask for.
    pub(crate) fn new(path: &Path, options: &ReadOptions, columns: &Columns) -> Result<Self, DataError> {
        let attributes = columns.attribute_names();
        let mut names = BTreeSet::new();
        let made = options.slices.iter().map(|rule| &rule.slice);
        for name in made.chain(options.corruptions.iter().map(|rule| &rule.slice)) {
            if let Err(error) = text::name("a slice name", name) {
                return Err(DataError::options(path, error.to_string()));
            }
            if !names.insert(name) {
                return Err(DataError::options(
                    path,
                    format!("the slice '{name}' is defined twice; rename one"),
                ));
            }
        }
        if options.slices.len() > RULES_MAX || options.corruptions.len() > RULES_MAX {
            let (path, what, limit) = (path.to_owned(), "derived slices", RULES_MAX as u64);
            return Err(DataError::TooMany { path, what, limit });
        }
        let mut conditions = Vec::new();
        for rule in &options.slices {
            let wrong = |detail: String| {
                DataError::options(
                    path,
                    format!(
                        "slice '{}', condition \"{}\": {detail}",
                        rule.slice, rule.condition
                    ),
                )
            };
            let predicate = Predicate::parse(&rule.condition).map_err(|e| wrong(e.to_string()))?;
            let known = |name: &&str| {
                ["label", "group", "slice"].contains(name) || attributes.iter().any(|a| a == plain(name))
            };
            if let Some(unknown) = predicate.names().into_iter().find(|name| !known(name)) {
                let mut all = vec!["label", "group", "slice"];
                all.extend(attributes.iter().map(String::as_str).take(20));
                return Err(wrong(format!(
                    "attribute '{unknown}' not found (available: {}); list a column in --attributes to use it",
                    all.join(", ")
                )));
            }
            let dates = predicate.dates();
            let undated = |name: &&str| !options.is_released() && columns.is_undated(plain(name));
            if let Some(undated) = dates.into_iter().find(undated) {
                return Err(wrong(format!(
                    "'{undated}' contains no valid dates; use the format 2026-12-20"
                )));
            }
            conditions.push((rule.slice.clone(), predicate));
        }
        Ok(Self {
            attributes,
            roles: columns.roles.clone(),
            conditions,
        })
    }

    /// Which conditions hold for a row, a bit for each.
    pub(crate) fn bits(&self, row: &Row) -> u64 {
        if self.conditions.is_empty() {
            return 0;
        }
        let target = row.target.to_string();
        // Other rows decide whether `1.0` was read as `1`, so the condition chooses between the two.
        let target = crate::whole_number(&target).unwrap_or(&target);
        let pointed = format!("{target}.0");
        let value = |name: &str, predicate: &Predicate| match name {
            "label" if predicate.says(&pointed) => Some(pointed.as_str()),
            "label" => Some(target),
            "group" => row.group.as_deref(),
            "slice" => Some(&*row.slice),
            name => {
                let at = self.attributes.iter().position(|a| a == plain(name))?;
                let word = row.attributes.get(at)?.as_deref()?;
                (!self.roles.is_gap(word) || predicate.says(word)).then_some(word)
            }
        };
        let holds = |(at, (_, predicate)): (usize, &(String, Predicate))| {
            u64::from(predicate.holds(|name| value(name, predicate)))
                .checked_shl(u32::try_from(at).unwrap_or(64))
                .unwrap_or(0)
        };
        self.conditions
            .iter()
            .enumerate()
            .map(holds)
            .fold(0, |all, bit| all | bit)
    }
}

/// An attribute's name without the prefix of its column.
fn plain(name: &str) -> &str {
    name.strip_prefix("attr.").unwrap_or(name)
}

/// The slice that others are made of.
pub(crate) fn base(
    path: &Path,
    options: &ReadOptions,
    slices: &[String],
) -> Result<Option<String>, DataError> {
    let has = |name: &str| slices.iter().any(|slice| slice == name);
    match (&options.base, slices) {
        // No row could be used: the errors of the rows tell why.
        (_, []) => Ok(None),
        (Some(base), _) if has(base) => Ok(Some(base.clone())),
        (Some(base), _) => Err(DataError::NoSlice {
            path: path.to_owned(),
            slice: base.clone(),
            found: slices.to_vec(),
        }),
        (None, [only]) => Ok(Some(only.clone())),
        (None, _) if has(CLEAN) => Ok(Some(CLEAN.to_owned())),
        (None, _) if options.corruptions.is_empty() => Ok(None),
        (None, _) => {
            let detail = "no base slice is set for the corrupted views; select one with --base";
            Err(DataError::options(path, detail.to_owned()))
        }
    }
}

/// Makes records of rows.
#[derive(Debug)]
pub(crate) struct Derive {
    path: PathBuf,
    rules: Rules,
    base: Option<String>,
    corruptions: Vec<(String, Corruption, u8)>,
    /// Width, height and channels of a table of pixels.
    image: [usize; 3],
    /// Whether pictures are of a stated size.
    sized: bool,
    max: f32,
    has_target: bool,
    fill: f64,
    secret: [u8; 32],
    /// The index of the person among a row's attributes, and the key of its hash.
    person: Option<(usize, PersonKey)>,
    na_is_person: bool,
}

impl Derive {
    pub(crate) fn new(
        path: &Path,
        options: &ReadOptions,
        summary: &Summary,
        columns: &Columns,
        secret: Option<&[u8; 32]>,
    ) -> Result<Self, DataError> {
        let rules = Rules::new(path, options, columns)?;
        let corruptions = corruptions(path, options, summary.text)?;
        if !corruptions.is_empty() && secret.is_none() {
            let detail = "corrupted views require the node's dataset secret";
            return Err(DataError::options(path, detail.to_owned()));
        }
        let images = corruptions
            .iter()
            .any(|(_, c, _)| matches!(c, Corruption::Image(_)));
        Ok(Self {
            path: path.to_owned(),
            rules,
            base: base(path, options, &summary.file_slices)?,
            image: if images && summary.kind == DataKind::Table {
                shape(path, options, summary)?
            } else {
                [0; 3]
            },
            corruptions,
            sized: options.image.width.is_some() && options.image.height.is_some(),
            max: options.range.map_or(1.0, |range| range.high),
            has_target: options.target != TargetKind::None,
            fill: options.fill.unwrap_or(0.0),
            secret: secret.copied().unwrap_or_default(),
            person: (columns.person).map(|at| (at, PersonKey::new(secret.unwrap_or(&[0; 32])))),
            na_is_person: columns.na_is_person(),
        })
    }

    /// For each condition that holds, the slice whose view it takes.
    fn chosen<'r>(&self, rows: impl Iterator<Item = &'r Row>) -> Vec<(usize, SliceName)> {
        if self.rules.conditions.is_empty() {
            return Vec::new();
        }
        let mut chosen: BTreeMap<usize, (bool, &SliceName)> = BTreeMap::new();
        for row in rows {
            let bits = self.rules.bits(row);
            let rank = (Some(&*row.slice) != self.base.as_deref(), &row.slice);
            for at in (0..self.rules.conditions.len()).filter(|at| bits >> at & 1 == 1) {
                let best = chosen.entry(at).or_insert(rank);
                *best = rank.min(*best);
            }
        }
        chosen
            .into_iter()
            .map(|(at, (_, slice))| (at, slice.clone()))
            .collect()
    }

    /// Whether [`Self::source`] only moves the id, target, group, views and spellings of rows.
    pub(crate) fn adds_nothing(&self) -> bool {
        self.has_target
            && self.person.is_none()
            && self.corruptions.is_empty()
            && self.rules.conditions.is_empty()
            && self.rules.attributes.is_empty()
    }

    /// The record of rows that share an id. `views` is empty, and provides memory.
    pub(crate) fn source(
        &self,
        first: Row,
        others: Vec<Row>,
        mut views: LiteMap<SliceName, View>,
    ) -> Result<Source, DataError> {
        let person = self
            .person
            .as_ref()
            .and_then(|(at, key)| key.of_row(&first, *at, self.na_is_person));
        let chosen = self.chosen(std::iter::once(&first).chain(&others));
        let mut attributes = BTreeMap::new();
        views.insert(first.slice, first.view);
        for row in others {
            attributes.extend(row.spellings);
            if views.insert(row.slice, row.view).is_some() {
                return Err(DataError::Changed {
                    path: self.path.clone(),
                });
            }
        }
        attributes.extend(first.spellings);
        let mut made = Vec::new();
        for (at, slice) in chosen {
            if let (Some((name, _)), Some(view)) = (self.rules.conditions.get(at), views.get(&slice)) {
                made.push((name.clone().into(), view.clone()));
            }
        }
        if let Some(clean) = self
            .base
            .as_ref()
            .filter(|_| !self.corruptions.is_empty())
            .and_then(|base| views.get(base.as_str()))
        {
            for (name, corruption, severity) in &self.corruptions {
                let view = self.corrupted(&first.record_id, clean, *corruption, *severity)?;
                made.push((name.clone().into(), view));
            }
        }
        for (slice, view) in made {
            views.insert(slice, view);
        }
        for (name, value) in self.rules.attributes.iter().zip(first.attributes) {
            if let Some(value) = value {
                attributes.insert(name.clone(), value);
            }
        }
        Ok(Source {
            record_id: first.record_id,
            person,
            target: if self.has_target {
                first.target
            } else {
                Target::Class(String::new())
            },
            group: first.group,
            attributes,
            views,
        })
    }

    fn corrupted(
        &self,
        record: &str,
        clean: &View,
        corruption: Corruption,
        severity: u8,
    ) -> Result<View, DataError> {
        let failed = |source| DataError::Corrupt {
            path: self.path.clone(),
            record: record.to_owned(),
            source,
        };
        let key = RecordKey {
            secret: &self.secret,
            record_id: record.as_bytes(),
        };
        match (corruption, clean) {
            (Corruption::Text(_), View::Text(text)) if text.trim().is_empty() => Ok(clean.clone()),
            (Corruption::Text(operator), View::Text(text)) => {
                let text = corrupt::text::apply(operator, text, severity, &key).map_err(failed)?;
                Ok(View::Text(text))
            }
            (Corruption::Text(operator), View::Query(query)) => Ok(View::Query(crate::Query {
                text: corrupt::text::apply(operator, &query.text, severity, &key).map_err(failed)?,
                passages: query.passages.clone(),
            })),
            (Corruption::Table(operator), View::Numbers(numbers)) => {
                let mut numbers = numbers.clone();
                corrupt::table::apply(operator, &mut numbers, self.fill, severity, &key).map_err(failed)?;
                Ok(View::Numbers(numbers))
            }
            (Corruption::Image(operator), View::Numbers(numbers)) => {
                let mut pixels = self.pixels(record, numbers)?;
                let [width, height, channels] = self.image;
                let frame = Frame {
                    pixels: &mut pixels,
                    width,
                    height,
                    channels,
                    max: self.max,
                };
                corrupt::apply(operator, frame, severity, &key).map_err(failed)?;
                Ok(View::Numbers(pixels.into_iter().map(f64::from).collect()))
            }
            (Corruption::Image(operator), View::Picture(picture)) => {
                let picture = corrupted_picture(picture, self.sized, operator, severity, &key);
                picture.map(View::Picture).map_err(failed)
            }
            _ => Err(DataError::Changed {
                path: self.path.clone(),
            }),
        }
    }

    /// The numbers of a table as pixels from 0 to the top of the range.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "rounded to the precision of pixels"
    )]
    fn pixels(&self, record: &str, numbers: &[f64]) -> Result<Vec<f32>, DataError> {
        let max = self.max;
        let inside = |number: &f64| (0.0..=f64::from(max)).contains(number);
        if let Some(outside) = numbers.iter().find(|number| !inside(number)) {
            let detail = format!(
                "record '{record}' has the value {outside}, outside the range 0 to {max}; set the range with --range (--max for \
                 `data views`)"
            );
            return Err(DataError::Image {
                path: self.path.clone(),
                detail,
            });
        }
        Ok(numbers.iter().map(|number| *number as f32).collect())
    }
}

/// The corrupted view of an image, which is scaled down first unless its size is stated. An empty image stays empty.
pub(crate) fn corrupted_picture(
    picture: &Picture,
    sized: bool,
    operator: Operator,
    severity: u8,
    key: &RecordKey<'_>,
) -> Result<Picture, CorruptError> {
    if picture.is_empty() {
        return Ok(Picture::EMPTY);
    }
    let picture = if sized { picture.clone() } else { smaller(picture) };
    let mut pixels = planes(&picture, Range { low: 0.0, high: 1.0 });
    let frame = Frame {
        pixels: &mut pixels,
        width: picture.width,
        height: picture.height,
        channels: picture.channels,
        max: 1.0,
    };
    corrupt::apply(operator, frame, severity, key)?;
    Ok(of_planes(picture, &pixels))
}

/// A picture whose longer side is at most [`CORRUPTED_SIDE_MAX`].
fn smaller(picture: &Picture) -> Picture {
    let longer = picture.width.max(picture.height);
    if longer <= CORRUPTED_SIDE_MAX {
        return picture.clone();
    }
    let side = |side: usize| (side * CORRUPTED_SIDE_MAX / longer).max(1);
    picture.resized(side(picture.width), side(picture.height), Filter::Bilinear)
}

/// A picture with the pixels of planes from 0 to 1.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "clamped to a byte first"
)]
fn of_planes(mut picture: Picture, planes: &[f32]) -> Picture {
    let area = (picture.width * picture.height).max(1);
    for (channel, plane) in planes.chunks_exact(area).enumerate() {
        let pixels = picture
            .bytes
            .iter_mut()
            .skip(channel)
            .step_by(picture.channels.max(1));
        let byte = |value: &f32| (value * 255.0).round().clamp(0.0, 255.0) as u8;
        pixels.zip(plane).for_each(|(pixel, value)| *pixel = byte(value));
    }
    picture
}

/// The operators asked for, which must suit what the dataset holds.
pub(crate) fn corruptions(
    path: &Path,
    options: &ReadOptions,
    text: bool,
) -> Result<Vec<(String, Corruption, u8)>, DataError> {
    let annotated = options.target.kind().and_then(crate::annotated::data_kind);
    let text = annotated.map_or(text, |data| data != DataKind::Pictures);
    let parse = |rule: &crate::CorruptionRule| {
        let wrong = |detail: String| DataError::options(path, format!("slice '{}': {detail}", rule.slice));
        let operator = Corruption::parse(&rule.operator).map_err(|e| wrong(e.to_string()))?;
        if !(1..=corrupt::SEVERITY_MAX).contains(&rule.severity) {
            return Err(wrong(format!("severity must be 1 to 5, found {}", rule.severity)));
        }
        if matches!(operator, Corruption::Text(_)) != text {
            let (of, holds) = if text {
                ("numbers", "texts")
            } else {
                ("texts", "numbers")
            };
            return Err(wrong(format!(
                "the corruption {} applies to {of}, but the dataset contains {holds}",
                rule.operator
            )));
        }
        Ok((rule.slice.clone(), operator, rule.severity))
    };
    options.corruptions.iter().map(parse).collect()
}

/// Width, height and channels of every record.
fn shape(path: &Path, options: &ReadOptions, summary: &Summary) -> Result<[usize; 3], DataError> {
    let features = usize::try_from(summary.features).unwrap_or(usize::MAX);
    let channels = options.image.channels.unwrap_or(1);
    let plane = features.checked_div(channels).unwrap_or(0);
    let width = options.image.width.unwrap_or_else(|| plane.isqrt());
    let height = options
        .image
        .height
        .unwrap_or_else(|| plane.checked_div(width).unwrap_or(0));
    let product = width
        .checked_mul(height)
        .and_then(|area| area.checked_mul(channels));
    if width == 0 || product != Some(features) {
        let detail = format!(
            "{features} features do not form an image of width {width} with {channels} channels; set the shape with --size and \
             --channels (--width for `data views`)"
        );
        return Err(DataError::Image {
            path: path.to_owned(),
            detail,
        });
    }
    Ok([width, height, channels])
}
