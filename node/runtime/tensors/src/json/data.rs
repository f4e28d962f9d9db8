//! Elements out of a JSON array, flat or nested, while it is read: from text, or from a value that was read before.

use std::fmt;

use bytes::Bytes;
use half::{bf16, f16};
use serde::de::{DeserializeSeed, Deserializer, Error, SeqAccess, Visitor};
use serde_json::Value;

use crate::binary::TEXTS_MAX;
use crate::{Datatype, Elements, RANK_MAX};

/// Said of NaN and infinities where a number is meant.
pub(super) const FINITE: &str =
    "JSON numbers must be finite (write a missing value as null, or send NaN as binary data)";

/// Said of `[1, [2]]`.
const MIXED: &str = "mixes arrays and elements at the same depth";

/// Elements that room is made for at first, whatever the shape says: memory grows with what comes.
const ROOM_MAX: usize = 4096;

/// Refuses `null` in one of a request's inputs, unless that holds columns of a table. `names` are those of all inputs.
pub(crate) fn check_null(datatype: Datatype, shape: &[i64], names: &[&str]) -> Result<(), &'static str> {
    let is_one_string = datatype == Datatype::Bytes && matches!(shape, [] | [_] | [_, 1]);
    if is_one_string && (names.len() == 1 || names.contains(&"text_pair")) {
        return Err("null is a missing value, but the model's text cannot be missing; send a string");
    }
    if shape.iter().skip(1).filter(|size| **size > 1).count() > 1 {
        return Err(
            "null is a missing value, which only the rows of a table can have; send a value for every element",
        );
    }
    Ok(())
}

/// Collects the elements of one tensor.
pub(crate) struct Collector {
    datatype: Datatype,
    dense: Vec<u8>,
    texts: Vec<Bytes>,
    count: usize,
    /// Lengths of the arrays at each depth, once one of them is complete.
    lengths: [Option<usize>; RANK_MAX],
    /// At which depth the elements are.
    leaf: Option<usize>,
    pub(crate) has_null: bool,
}

impl Collector {
    /// For so many elements as the shape says, if it was read already.
    pub(super) fn new(datatype: Datatype, expected: Option<usize>) -> Self {
        let room = expected.unwrap_or(0).min(ROOM_MAX);
        let (bytes, texts) = match datatype.width() {
            Some(width) => (room * width, 0),
            None => (0, room.min(64)),
        };
        Self {
            datatype,
            dense: Vec::with_capacity(bytes),
            texts: Vec::with_capacity(texts),
            count: 0,
            lengths: [None; RANK_MAX],
            leaf: None,
            has_null: false,
        }
    }

    /// The elements of a value: an array, flat or nested, or one element alone.
    pub(crate) fn of(datatype: Datatype, value: &Value) -> Result<Self, serde_json::Error> {
        let mut collector = Self::new(datatype, None);
        let (collected, depth) = (&mut collector, 0);
        if value.is_array() {
            let level = Level {
                collector: collected,
                depth,
            };
            level.deserialize(value)?;
        } else {
            let item = Item {
                collector: collected,
                depth,
            };
            item.deserialize(value)?;
        }
        Ok(collector)
    }

    /// The shape as which it was nested.
    pub(crate) fn shape(&self) -> Vec<i64> {
        let lengths = self.lengths.iter().map_while(|length| *length);
        lengths
            .map(|length| i64::try_from(length).unwrap_or(i64::MAX))
            .collect()
    }

    /// The elements, if they are as many as the shape says and nested as it says, or flat.
    pub(crate) fn finish(self, shape: &[i64], expected: usize) -> Result<Elements, String> {
        let is_deeper = |leaf| matches!(self.lengths.get(leaf + 1), Some(Some(_)));
        if self.leaf.is_some_and(is_deeper) {
            return Err(MIXED.to_owned());
        }
        if self.count != expected {
            return Err(format!(
                "has {} elements, but its shape {shape:?} needs {expected}",
                self.count
            ));
        }
        if self.leaf.is_some_and(|leaf| leaf > 0) {
            let found = self.shape();
            if found != shape {
                return Err(format!("is nested as {found:?}, but its shape is {shape:?}"));
            }
        }
        Ok(match self.datatype {
            Datatype::Bytes => Elements::Texts(self.texts),
            _ => Elements::Dense(self.dense.into()),
        })
    }

    pub(super) fn close<E: Error>(&mut self, depth: usize, length: usize) -> Result<(), E> {
        match self.lengths.get_mut(depth) {
            Some(known @ None) => *known = Some(length),
            Some(Some(known)) if *known == length => {}
            Some(_) => return Err(E::custom("arrays at the same depth have different lengths")),
            None => {
                return Err(E::custom(format_args!(
                    "data is nested more than {RANK_MAX} arrays deep"
                )));
            }
        }
        Ok(())
    }

    /// So many elements are at this depth.
    pub(super) fn at<E: Error>(&mut self, depth: usize, count: usize) -> Result<(), E> {
        self.count += count;
        match self.leaf {
            Some(leaf) if leaf == depth => Ok(()),
            None => {
                self.leaf = Some(depth);
                Ok(())
            }
            Some(_) => Err(E::custom(MIXED)),
        }
    }

    fn refuse<E: Error>(&self, found: impl fmt::Display) -> E {
        E::custom(format_args!("{found} is not a valid {}", self.datatype))
    }

    /// Adds a missing value, as a model gets it for an empty cell of a table.
    fn null<E: Error>(&mut self) -> Result<(), E> {
        self.has_null = true;
        match self.datatype {
            Datatype::Fp16 => self.dense.extend(f16::NAN.to_le_bytes()),
            Datatype::Bf16 => self.dense.extend(bf16::NAN.to_le_bytes()),
            Datatype::Fp32 => self.dense.extend(f32::NAN.to_le_bytes()),
            Datatype::Fp64 => self.dense.extend(f64::NAN.to_le_bytes()),
            Datatype::Bytes => return self.text(""),
            datatype => {
                return Err(E::custom(format_args!(
                    "null is not a valid {datatype}, because that type has no missing value; send a value, or export the model \
                     with a floating-point input"
                )));
            }
        }
        Ok(())
    }

    fn bool<E: Error>(&mut self, value: bool) -> Result<(), E> {
        if self.datatype != Datatype::Bool {
            return Err(self.refuse(value));
        }
        self.dense.push(u8::from(value));
        Ok(())
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "rounding to the tensor's precision is meant; what becomes infinite is refused"
    )]
    pub(super) fn float<E: Error>(&mut self, value: f64) -> Result<(), E> {
        let finite = match self.datatype {
            Datatype::Fp32 => {
                let single = value as f32;
                self.dense.extend_from_slice(&single.to_le_bytes());
                single.is_finite()
            }
            Datatype::Fp64 => {
                self.dense.extend_from_slice(&value.to_le_bytes());
                value.is_finite()
            }
            Datatype::Fp16 => {
                let half = f16::from_f64(value);
                self.dense.extend_from_slice(&half.to_le_bytes());
                half.is_finite()
            }
            Datatype::Bf16 => {
                let brain = bf16::from_f64(value);
                self.dense.extend_from_slice(&brain.to_le_bytes());
                brain.is_finite()
            }
            _ => return Err(self.refuse(format_args!("{value:?}"))),
        };
        if finite { Ok(()) } else { Err(self.refuse(value)) }
    }

    fn integer<E: Error>(&mut self, value: i128) -> Result<(), E> {
        match self.whole(value) {
            Some(()) => Ok(()),
            #[expect(
                clippy::cast_precision_loss,
                reason = "an element of a floating-point tensor is meant"
            )]
            None if self.is_float() => self.float(value as f64),
            None => Err(self.refuse(value)),
        }
    }

    pub(super) fn is_float(&self) -> bool {
        use Datatype::{Bf16, Fp16, Fp32, Fp64};
        matches!(self.datatype, Fp16 | Bf16 | Fp32 | Fp64)
    }

    /// Adds a whole number that fits a whole datatype.
    pub(super) fn whole(&mut self, value: i128) -> Option<()> {
        let out = &mut self.dense;
        match self.datatype {
            Datatype::Uint8 => out.extend_from_slice(&u8::try_from(value).ok()?.to_le_bytes()),
            Datatype::Uint16 => out.extend_from_slice(&u16::try_from(value).ok()?.to_le_bytes()),
            Datatype::Uint32 => out.extend_from_slice(&u32::try_from(value).ok()?.to_le_bytes()),
            Datatype::Uint64 => out.extend_from_slice(&u64::try_from(value).ok()?.to_le_bytes()),
            Datatype::Int8 => out.extend_from_slice(&i8::try_from(value).ok()?.to_le_bytes()),
            Datatype::Int16 => out.extend_from_slice(&i16::try_from(value).ok()?.to_le_bytes()),
            Datatype::Int32 => out.extend_from_slice(&i32::try_from(value).ok()?.to_le_bytes()),
            Datatype::Int64 => out.extend_from_slice(&i64::try_from(value).ok()?.to_le_bytes()),
            _ => return None,
        }
        Some(())
    }

    /// Elements of BYTES so far.
    pub(super) fn texts(&self) -> usize {
        self.texts.len()
    }

    fn text<E: Error>(&mut self, value: &str) -> Result<(), E> {
        if self.datatype != Datatype::Bytes {
            let shown: String = value.chars().take(40).collect();
            return Err(self.refuse(format_args!("\"{shown}\"")));
        }
        if self.texts.len() == TEXTS_MAX {
            return Err(E::custom(format_args!("more than {TEXTS_MAX} BYTES elements")));
        }
        self.texts.push(Bytes::copy_from_slice(value.as_bytes()));
        Ok(())
    }
}

/// An array at a depth, 0 for the outermost.
pub(super) struct Level<'a> {
    pub(super) collector: &'a mut Collector,
    pub(super) depth: usize,
}

impl<'de> DeserializeSeed<'de> for Level<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Level<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of elements, flat or nested")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Self { collector, depth } = self;
        let mut length = 0_usize;
        while items
            .next_element_seed(Item {
                collector: &mut *collector,
                depth,
            })?
            .is_some()
        {
            length += 1;
        }
        collector.close(depth, length)
    }
}

/// An element, or an array one deeper.
struct Item<'a> {
    collector: &'a mut Collector,
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for Item<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Item<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an element of {}", self.collector.datatype)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.collector.at(self.depth, 1)?;
        self.collector.bool(value)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.collector.at(self.depth, 1)?;
        self.collector.float(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.collector.at(self.depth, 1)?;
        self.collector.integer(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.collector.at(self.depth, 1)?;
        self.collector.integer(value.into())
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.collector.at(self.depth, 1)?;
        self.collector.null()
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.collector.at(self.depth, 1)?;
        self.collector.text(value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<(), A::Error> {
        let depth = self.depth + 1;
        if depth == RANK_MAX {
            return Err(A::Error::custom(format_args!(
                "data is nested more than {RANK_MAX} arrays deep"
            )));
        }
        let collector = self.collector;
        Level { collector, depth }.visit_seq(items)
    }
}
