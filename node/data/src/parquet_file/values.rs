//! What the values of a Parquet column stand for, and a batch of them as cells.

use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::{AsBytes as _, ByteArray, DataType, Int96};
use parquet::schema::types::ColumnDescriptor;

use crate::date::Moment;
use crate::table::{Cell, Declared};
use crate::value::half;

/// Days from the start of the Julian calendar's count to 1970.
const JULIAN_DAYS: i64 = 2_440_588;

/// What the stored values of a column stand for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    /// What their physical type says.
    Plain,
    Unsigned,
    /// Whole numbers of which the last digits are decimals.
    Decimal(u32),
    /// Days since 1970.
    Days,
    /// Units since 1970, by how many are in a second.
    Units(i64),
    /// A time of day, by how many units are in a second.
    Clock(i64),
    /// A length of time, by how many units are in a second.
    Duration(i64),
    /// 16-bit floating point.
    Half,
    Uuid,
    /// Bytes that are no text.
    Bytes,
}

impl Meaning {
    /// That of a column of single values, or what it holds that is not read. `duration` are its units in a second, if it has lengths
    /// of time.
    pub(super) fn of(column: &ColumnDescriptor, duration: Option<i64>) -> Result<Self, &'static str> {
        let units = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 1_000,
            TimeUnit::MICROS => 1_000_000,
            TimeUnit::NANOS => 1_000_000_000,
        };
        let meaning = match (column.logical_type_ref(), column.converted_type()) {
            (Some(LogicalType::Decimal(_)), _) | (_, ConvertedType::DECIMAL) => {
                // More digits behind the point than a number has are left to its rounding.
                Self::Decimal(
                    u32::try_from(column.type_scale())
                        .ok()
                        .filter(|scale| *scale <= 38)
                        .ok_or("decimals of more than 38 digits")?,
                )
            }
            (Some(LogicalType::Date), _) | (_, ConvertedType::DATE) => Self::Days,
            (Some(LogicalType::Timestamp(time)), _) => Self::Units(units(&time.unit)),
            (_, ConvertedType::TIMESTAMP_MILLIS) => Self::Units(1_000),
            (_, ConvertedType::TIMESTAMP_MICROS) => Self::Units(1_000_000),
            (Some(LogicalType::Time(time)), _) => Self::Clock(units(&time.unit)),
            (_, ConvertedType::TIME_MILLIS) => Self::Clock(1_000),
            (_, ConvertedType::TIME_MICROS) => Self::Clock(1_000_000),
            (Some(LogicalType::Float16), _) => Self::Half,
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            (_, ConvertedType::UINT_32 | ConvertedType::UINT_64) => Self::Unsigned,
            (_, ConvertedType::INTERVAL) => return Err("intervals"),
            _ => duration.map_or(Self::Plain, Self::Duration),
        };
        let fixed = column.physical_type() == Type::FIXED_LEN_BYTE_ARRAY;
        if fixed && !matches!(meaning, Self::Decimal(_) | Self::Half | Self::Uuid) {
            return Err("bytes");
        }
        Ok(meaning)
    }

    /// What cells of this column are.
    pub(super) fn declared(self, kind: Type) -> Declared {
        match (self, kind) {
            (Self::Days | Self::Units(_), _) | (_, Type::INT96) => Declared::Moments,
            (Self::Uuid | Self::Clock(_) | Self::Duration(_) | Self::Bytes, _) => Declared::Texts,
            (Self::Plain, Type::BYTE_ARRAY) => Declared::Texts,
            _ => Declared::Numbers,
        }
    }

    fn integer(self, value: i64) -> Stored {
        match self {
            Self::Days => Stored::Moment(Moment::of_days(value), value),
            Self::Units(units) => Stored::Moment(Moment::of_units(value, units), value),
            Self::Clock(units) => Stored::Clock(clock(value, units), value),
            #[expect(
                clippy::cast_precision_loss,
                reason = "exact for a hundred days in nanoseconds"
            )]
            Self::Duration(units) => Stored::Clock((value as f64 / units as f64).to_string(), value),
            Self::Decimal(scale) => decimal(i128::from(value), scale),
            _ => Stored::Integer(i128::from(value)),
        }
    }

    fn fixed(self, bytes: &[u8]) -> Result<Stored, String> {
        match (self, bytes) {
            (Self::Half, [low, high]) => Ok(Stored::Number(half(u16::from_le_bytes([*low, *high])))),
            (Self::Uuid, _) => Ok(Stored::Text(ByteArray::from(uuid(bytes).into_bytes()))),
            (Self::Decimal(scale), bytes) if (1..=16).contains(&bytes.len()) => {
                let start = if bytes.first().is_some_and(|byte| byte >> 7 == 1) {
                    -1
                } else {
                    0
                };
                let value = bytes
                    .iter()
                    .fold(start, |value: i128, byte| value << 8 | i128::from(*byte));
                Ok(decimal(value, scale))
            }
            _ => Err("a value of an unexpected length".to_owned()),
        }
    }
}

/// NumPy's name for the type of a column of numbers or dates.
pub(super) fn dtype(column: &ColumnDescriptor) -> Option<&'static str> {
    Some(match (Meaning::of(column, None).ok()?, column.physical_type()) {
        (Meaning::Units(1_000), _) => "datetime64[ms]",
        (Meaning::Units(1_000_000), _) => "datetime64[us]",
        (Meaning::Units(_), _) | (_, Type::INT96) => "datetime64[ns]",
        (Meaning::Days, _) => "date",
        (Meaning::Plain, Type::BOOLEAN) => "bool",
        (Meaning::Plain, Type::FLOAT) => "float32",
        (Meaning::Plain, Type::DOUBLE) => "float64",
        (Meaning::Plain | Meaning::Unsigned, Type::INT32 | Type::INT64) => match column.converted_type() {
            ConvertedType::INT_8 => "int8",
            ConvertedType::UINT_8 => "uint8",
            ConvertedType::INT_16 => "int16",
            ConvertedType::UINT_16 => "uint16",
            _ => "int64",
        },
        _ => return None,
    })
}

/// One value of a batch.
#[derive(Debug, Clone)]
pub(super) enum Stored {
    Number(f64),
    Integer(i128),
    Moment(Moment, i64),
    Clock(String, i64),
    Text(ByteArray),
}

impl Stored {
    fn cell(&self) -> Option<Cell<'_>> {
        Some(match self {
            Self::Number(number) => Cell::Number(*number),
            Self::Integer(number) => Cell::Integer(*number),
            Self::Moment(moment, raw) => Cell::Moment(*moment, *raw),
            Self::Clock(time, raw) => Cell::Clock(time, *raw),
            Self::Text(bytes) => Cell::Text(std::str::from_utf8(bytes.data()).ok()?),
        })
    }
}

/// `18:30:00`, or `18:30:00.5` where there are parts of a second.
fn clock(value: i64, units: i64) -> String {
    let (seconds, part) = (value.div_euclid(units), value.rem_euclid(units));
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    let part = format!("{:.9}", part as f64 / units as f64);
    let part = part
        .trim_start_matches('0')
        .trim_end_matches('0')
        .trim_end_matches('.');
    format!("{hour:02}:{minute:02}:{second:02}{part}")
}

fn uuid(bytes: &[u8]) -> String {
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let parts = [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| hex.get(range).unwrap_or_default());
    parts.join("-")
}

#[expect(clippy::cast_precision_loss, reason = "rounded to what a number holds")]
fn decimal(value: i128, scale: u32) -> Stored {
    if scale == 0 {
        return Stored::Integer(value);
    }
    // Both are exact up to 15 digits, and so is the number nearest to their quotient.
    Stored::Number(value as f64 / 10_f64.powi(scale.cast_signed()))
}

/// One column of a batch. `None` is a missing value.
#[derive(Debug)]
pub(super) enum Values {
    Floats(Vec<Option<f64>>),
    Integers(Vec<Option<i64>>),
    Others(Vec<Option<Stored>>),
}

impl Values {
    #[inline]
    pub(super) fn cell(&self, row: usize) -> Cell<'_> {
        let cell = match self {
            Self::Floats(values) => values.get(row).and_then(|value| value.map(Cell::Number)),
            Self::Integers(values) => values
                .get(row)
                .and_then(|value| Some(Cell::Integer((*value)?.into()))),
            Self::Others(values) => values.get(row).and_then(|value| value.as_ref()?.cell()),
        };
        cell.unwrap_or(Cell::Missing)
    }

    /// The bytes of a value; none where it is missing.
    pub(super) fn bytes(&self, row: usize) -> &[u8] {
        match self {
            Self::Others(values) if let Some(Some(Stored::Text(bytes))) = values.get(row) => bytes.data(),
            _ => &[],
        }
    }

    /// The next `rows.0` values of a column, whose values lie `rows.1` levels deep.
    pub(super) fn read(
        reader: &mut ColumnReader,
        rows: (usize, i16),
        meaning: Meaning,
    ) -> Result<Self, String> {
        use ColumnReader as R;
        Ok(match (reader, meaning) {
            (R::FloatColumnReader(r), _) => Self::Floats(batch(r, rows, |v| Ok(v.into()))?),
            (R::DoubleColumnReader(r), _) => Self::Floats(batch(r, rows, Ok)?),
            (R::BoolColumnReader(r), _) => Self::Integers(batch(r, rows, |v| Ok(v.into()))?),
            (R::Int32ColumnReader(r), Meaning::Plain) => Self::Integers(batch(r, rows, |v| Ok(v.into()))?),
            (R::Int64ColumnReader(r), Meaning::Plain) => Self::Integers(batch(r, rows, Ok)?),
            (R::Int32ColumnReader(r), Meaning::Unsigned) => {
                Self::Integers(batch(r, rows, |v| Ok(v.cast_unsigned().into()))?)
            }
            (R::Int64ColumnReader(r), Meaning::Unsigned) => {
                Self::Others(batch(r, rows, |v| Ok(Stored::Integer(v.cast_unsigned().into())))?)
            }
            (R::Int32ColumnReader(r), _) => Self::Others(batch(r, rows, |v| Ok(meaning.integer(v.into())))?),
            (R::Int64ColumnReader(r), _) => Self::Others(batch(r, rows, |v| Ok(meaning.integer(v)))?),
            (R::Int96ColumnReader(r), _) => Self::Others(batch(r, rows, |v| int96(&v))?),
            (R::ByteArrayColumnReader(r), Meaning::Bytes) => {
                Self::Others(batch(r, rows, |v| Ok(Stored::Text(v)))?)
            }
            (R::ByteArrayColumnReader(r), Meaning::Plain) => Self::Others(batch(r, rows, |v| {
                let text = std::str::from_utf8(v.data()).is_ok();
                text.then_some(Stored::Text(v))
                    .ok_or_else(|| "a string is not valid UTF-8".to_owned())
            })?),
            (R::ByteArrayColumnReader(r), _) => Self::Others(batch(r, rows, |v| meaning.fixed(v.data()))?),
            (R::FixedLenByteArrayColumnReader(r), _) => {
                Self::Others(batch(r, rows, |v| meaning.fixed(v.as_bytes()))?)
            }
        })
    }
}

/// Nanoseconds of a day, and the Julian day.
fn int96(value: &Int96) -> Result<Stored, String> {
    let [low, high, day] = *value.data() else {
        return Err("a value of an unexpected length".to_owned());
    };
    let nanoseconds = u64::from(high) << 32 | u64::from(low);
    let (seconds, rest) = (nanoseconds / 1_000_000_000, nanoseconds % 1_000_000_000);
    let day = Moment::of_days(i64::from(day) - JULIAN_DAYS);
    let seconds = day
        .seconds
        .saturating_add(i64::try_from(seconds).unwrap_or(i64::MAX));
    Ok(Stored::Moment(
        Moment::new(seconds, u32::try_from(rest).unwrap_or(0)),
        seconds,
    ))
}

/// Exactly `rows` values. One of a lower level than `deepest` is missing, or what it belongs to is.
fn batch<T: DataType, V>(
    reader: &mut ColumnReaderImpl<T>,
    (rows, deepest): (usize, i16),
    stored: impl Fn(T::T) -> Result<V, String>,
) -> Result<Vec<Option<V>>, String> {
    let (mut out, mut values, mut levels) = (Vec::with_capacity(rows), Vec::new(), Vec::new());
    while out.len() < rows {
        values.clear();
        levels.clear();
        let (records, _, _) = reader
            .read_records(rows - out.len(), Some(&mut levels), None, &mut values)
            .map_err(|e| e.to_string())?;
        if records == 0 {
            return Err("the data is truncated".to_owned());
        }
        let mut present = values.drain(..).map(&stored);
        if present.len() == records {
            for value in present {
                out.push(Some(value?));
            }
            continue;
        }
        for level in &levels {
            let value = if *level == deepest { present.next() } else { None };
            out.push(value.transpose()?);
        }
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_day_read_alike_in_every_unit() {
        for (value, units, text) in [
            (66_600_000, 1_000, "18:30:00"),
            (66_600_000_000, 1_000_000, "18:30:00"),
            (250, 1_000, "00:00:00.25"),
        ] {
            assert_eq!(Meaning::Clock(units).integer(value).cell().unwrap().text(), text);
        }
    }

    #[test]
    fn fixed_bytes_are_what_their_column_says() {
        let cell = |stored: Stored| stored.cell().unwrap().text();
        assert_eq!(cell(Meaning::Decimal(2).fixed(&[0xff, 0x38]).unwrap()), "-2");
        assert_eq!(cell(Meaning::Decimal(2).fixed(&[0x04, 0xd3]).unwrap()), "12.35");
        assert_eq!(
            cell(Meaning::Uuid.fixed(&[0x1f; 16]).unwrap()),
            "1f1f1f1f-1f1f-1f1f-1f1f-1f1f1f1f1f1f"
        );
        assert!(Meaning::Half.fixed(&[0; 3]).is_err());
    }
}
