//! Rows as bytes, for temporary files and snapshots. A change to [`encode`] needs a new snapshot format, and changes which record
//! stands for a person.

use std::io;
use std::path::Path;

use fieldmark_images::Picture;

use crate::annotations::{Audio, Query};
use crate::error::{DataError, Location, io_error};
use crate::row::{Buffers, CLEAN, Row, refilled};
use crate::source::{Preference, Target, View};

mod reorder;

pub(crate) use reorder::{Ordered, Unordered};

/// In place of a length of one byte: eight bytes follow, or there is no text.
const LONG: u8 = 254;
const ABSENT: u8 = 255;

pub(crate) fn unreadable(path: &Path, error: io::Error) -> DataError {
    io_error(path, "read the temporary copy of", error)
}

/// Appends a row to `out`.
pub(crate) fn encode(row: &Row, out: &mut Vec<u8>) {
    let (kind, number) = row.location.parts();
    out.push(kind);
    out.extend(number.to_le_bytes());
    text(out, Some(&row.record_id));
    text(out, Some(&*row.slice).filter(|slice| *slice != CLEAN));
    match &row.target {
        Target::Class(label) => {
            out.push(0);
            text(out, Some(label));
        }
        Target::Value(value) => {
            out.push(1);
            out.extend(value.to_le_bytes());
        }
        Target::Preference(preference) => out.push(match preference {
            Preference::A => 2,
            Preference::B => 3,
            Preference::Tie => 4,
        }),
    }
    text(out, row.group.as_deref());
    length(out, row.attributes.len());
    for attribute in &row.attributes {
        text(out, attribute.as_deref());
    }
    length(out, row.spellings.len());
    for (key, spelling) in &row.spellings {
        text(out, Some(key));
        text(out, Some(spelling));
    }
    match &row.view {
        View::Text(words) => {
            out.push(0);
            text(out, Some(words));
        }
        View::Numbers(numbers) => {
            out.push(1);
            out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
        }
        View::Query(query) => {
            out.push(3);
            length(out, query.passages.len());
            query
                .passages
                .iter()
                .chain([&query.text])
                .for_each(|words| text(out, Some(words)));
        }
        View::Audio(audio) => {
            out.push(4);
            out.extend(audio.rate.to_le_bytes());
            out.extend(audio.samples.iter().flat_map(|sample| sample.to_le_bytes()));
        }
        View::Picture(picture) => {
            out.push(2);
            let sizes = [picture.width, picture.height, picture.channels];
            sizes
                .iter()
                .for_each(|size| out.extend((*size as u64).to_le_bytes()));
            out.extend(&picture.bytes);
        }
    }
}

#[inline]
pub(crate) fn length(out: &mut Vec<u8>, length: usize) {
    match u8::try_from(length) {
        Ok(short) if short < LONG => out.push(short),
        _ => {
            out.push(LONG);
            out.extend((length as u64).to_le_bytes());
        }
    }
}

#[inline]
pub(crate) fn text(out: &mut Vec<u8>, text: Option<&str>) {
    let Some(text) = text else {
        return out.push(ABSENT);
    };
    length(out, text.len());
    out.extend_from_slice(text.as_bytes());
}

/// Inlined, so that [`Rows::overwrite`] never assembles the row.
#[inline(always)]
pub(crate) fn decode(bytes: &[u8], mut buffers: Buffers) -> io::Result<Row> {
    let mut left = Left(bytes);
    let location = Location::of_parts(left.byte()?, u64::from_le_bytes(left.take()?));
    let record_id = left.needed(buffers.id)?;
    let slice = left.text()?.map_or(CLEAN.into(), |slice| slice.to_owned().into());
    let target = match left.byte()? {
        0 => Target::Class(left.needed(buffers.label)?),
        1 => Target::Value(f64::from_le_bytes(left.take()?)),
        2 => Target::Preference(Preference::A),
        3 => Target::Preference(Preference::B),
        _ => Target::Preference(Preference::Tie),
    };
    let group = left.text()?.map(str::to_owned);
    let mut attributes = buffers.attributes;
    attributes.resize(
        left.length()?
            .filter(|count| *count <= bytes.len())
            .ok_or_else(broken)?,
        None,
    );
    for own in &mut attributes {
        *own = left
            .text()?
            .map(|text| refilled(own.take().unwrap_or_default(), text));
    }
    let mut spellings = Vec::new();
    for _ in 0..left.length()?.ok_or_else(broken)? {
        spellings.push((left.needed(String::new())?, left.needed(String::new())?));
    }
    let view = match left.byte()? {
        0 => View::Text(left.needed(String::new())?),
        1 => {
            let (words, _) = left.0.as_chunks::<8>();
            buffers.numbers.clear();
            buffers
                .numbers
                .extend(words.iter().map(|word| f64::from_le_bytes(*word)));
            View::Numbers(buffers.numbers)
        }
        3 => View::Query(Query {
            passages: (0..left.length()?.ok_or_else(broken)?)
                .map(|_| left.needed(String::new()))
                .collect::<Result<_, _>>()?,
            text: left.needed(String::new())?,
        }),
        4 => View::Audio(Audio {
            rate: u32::from_le_bytes(left.take()?),
            samples: crate::audio::isolated::floats(left.0),
        }),
        _ => {
            let mut size = || usize::try_from(u64::from_le_bytes(left.take()?)).map_err(|_| broken());
            View::Picture(Picture {
                width: size()?,
                height: size()?,
                channels: size()?,
                bytes: left.0.to_vec(),
            })
        }
    };
    Ok(Row {
        location,
        record_id,
        slice,
        target,
        group,
        attributes,
        view,
        spellings,
    })
}

/// The bytes that are not decoded yet.
pub(crate) struct Left<'b>(pub(crate) &'b [u8]);

impl<'b> Left<'b> {
    #[inline]
    pub(crate) fn take<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let (head, tail) = self.0.split_first_chunk::<N>().ok_or_else(broken)?;
        self.0 = tail;
        Ok(*head)
    }

    #[inline]
    pub(crate) fn byte(&mut self) -> io::Result<u8> {
        let [byte] = self.take()?;
        Ok(byte)
    }

    #[inline]
    pub(crate) fn length(&mut self) -> io::Result<Option<usize>> {
        Ok(match self.byte()? {
            ABSENT => None,
            LONG => Some(usize::try_from(u64::from_le_bytes(self.take()?)).map_err(|_| broken())?),
            short => Some(usize::from(short)),
        })
    }

    #[inline]
    pub(crate) fn text(&mut self) -> io::Result<Option<&'b str>> {
        self.bytes()?
            .map(std::str::from_utf8)
            .transpose()
            .map_err(|_| broken())
    }

    #[inline]
    fn bytes(&mut self) -> io::Result<Option<&'b [u8]>> {
        let Some(length) = self.length()? else {
            return Ok(None);
        };
        let (head, tail) = self.0.split_at_checked(length).ok_or_else(broken)?;
        self.0 = tail;
        Ok(Some(head))
    }

    #[inline]
    fn needed(&mut self, buffer: String) -> io::Result<String> {
        Ok(refilled(buffer, self.text()?.ok_or_else(broken)?))
    }
}

#[cold]
pub(crate) fn broken() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the copy is corrupt")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_come_back_as_they_were() {
        let row = Row {
            location: Location::Line(7),
            record_id: "r".to_owned(),
            slice: "clean".into(),
            target: Target::Value(-0.5),
            group: None,
            attributes: vec![
                None,
                Some("Kiel".to_owned()),
                Some("a".repeat(253)),
                Some("b".repeat(254)),
                Some("c".repeat(255)),
            ],
            view: View::Numbers(vec![1.0, -2.5]),
            spellings: vec![("key".to_owned(), "01".to_owned())],
        };
        let text = Row {
            location: Location::Row(0),
            target: Target::Preference(Preference::Tie),
            group: Some("a".to_owned()),
            view: View::Text("Grüße".to_owned()),
            ..row.clone()
        };
        let picture = Row {
            view: View::Picture(Picture {
                width: 2,
                height: 1,
                channels: 1,
                bytes: vec![7, 9],
            }),
            ..row.clone()
        };
        for row in [row, text, picture] {
            let mut bytes = Vec::new();
            encode(&row, &mut bytes);
            assert_eq!(decode(&bytes, Buffers::default()).unwrap(), row);
            assert!(decode(&bytes[..20], Buffers::default()).is_err());
        }
    }
}
