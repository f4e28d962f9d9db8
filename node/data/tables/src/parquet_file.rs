//! Parquet files: a row group for each table that is appended, every column optional but flags.

use std::fmt;
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parquet::basic::{Compression, ConvertedType, Repetition, Type as Physical};
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{ChunkReader, FileReader, SerializedFileReader};
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::record::Field;
use parquet::schema::types::{Type, TypePtr};

use super::{Table, TableError, Values};

/// What the file says made it; without a version, so that bytes do not change with one.
const CREATED_BY: &str = "fieldmark";

/// Writes a Parquet file in parts, so that only one part is in memory at a time.
#[derive(Debug)]
pub struct ParquetWriter<W: Write + Send> {
    file: SerializedFileWriter<W>,
    fields: Vec<TypePtr>,
}

impl<W: Write + Send> ParquetWriter<W> {
    /// Starts a file with the columns of `like`, whose rows are not written.
    ///
    /// # Errors
    /// If writing fails.
    pub fn new(to: W, like: &Table) -> Result<Self, TableError> {
        let fields = fields(like)?;
        let schema = Type::group_type_builder("table")
            .with_fields(fields.clone())
            .build()?;
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_created_by(CREATED_BY.to_owned())
            .build();
        let file = SerializedFileWriter::new(to, Arc::new(schema), Arc::new(properties))?;
        Ok(Self { file, fields })
    }

    /// Writes the rows of a table as one row group.
    ///
    /// # Errors
    /// If the table has other columns than the file, or writing fails.
    pub fn append(&mut self, table: &Table) -> Result<(), TableError> {
        if fields(table)? != self.fields {
            return Err(TableError::Columns);
        }
        let mut group = self.file.next_row_group()?;
        let mut rest = table.columns.iter();
        while let (Some(mut writer), Some((_, values))) = (group.next_column()?, rest.next()) {
            column(&mut writer, values)?;
            writer.close()?;
        }
        group.close()?;
        Ok(())
    }

    /// Writes the footer and returns the destination.
    ///
    /// # Errors
    /// If writing fails.
    pub fn finish(self) -> Result<W, TableError> {
        Ok(self.file.into_inner()?)
    }
}

/// Reads the rows of a Parquet file as text, with strings exactly as they were written.
pub struct ParquetReader {
    file: Box<dyn FileReader>,
    names: Vec<String>,
}

impl fmt::Debug for ParquetReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ParquetReader")
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}

impl ParquetReader {
    /// Reads the footer of a file.
    ///
    /// # Errors
    /// If it is not a valid Parquet file.
    pub fn open(from: impl ChunkReader + 'static) -> Result<Self, TableError> {
        let file = guarded(|| SerializedFileReader::new(from))?;
        let fields = file.metadata().file_metadata().schema().get_fields();
        let names = fields.iter().map(|field| field.name().to_owned()).collect();
        Ok(Self {
            file: Box::new(file),
            names,
        })
    }

    /// The names of the columns.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The rows, with an empty string for a missing value. They end after the first error.
    pub fn rows(self) -> impl Iterator<Item = Result<Vec<String>, TableError>> {
        let mut rows = Some(parquet::record::reader::RowIter::from_file_into(self.file));
        std::iter::from_fn(move || {
            let rest = rows.as_mut()?;
            let row = guarded(|| {
                let row = rest.next().transpose()?;
                Ok(row.map(|row| {
                    row.into_columns()
                        .into_iter()
                        .map(|(_, field)| text(field))
                        .collect()
                }))
            });
            if row.is_err() {
                rows = None;
            }
            row.transpose()
        })
    }
}

/// The Parquet library panics on some damaged files.
fn guarded<T>(read: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, TableError> {
    let damaged = |_| Err(ParquetError::General("the file is damaged".to_owned()));
    catch_unwind(AssertUnwindSafe(read))
        .unwrap_or_else(damaged)
        .map_err(TableError::Read)
}

fn text(field: Field) -> String {
    match field {
        Field::Null => String::new(),
        Field::Str(text) => text,
        Field::Double(number) => number.to_string(),
        Field::Float(number) => number.to_string(),
        other => other.to_string(),
    }
}

fn fields(table: &Table) -> Result<Vec<TypePtr>, TableError> {
    table
        .columns
        .iter()
        .map(|(name, values)| field(name, values))
        .collect()
}

fn field(name: &str, values: &Values) -> Result<TypePtr, TableError> {
    let (physical, converted, repetition) = match values {
        Values::Text(_) => (Physical::BYTE_ARRAY, ConvertedType::UTF8, Repetition::OPTIONAL),
        Values::Number(_) => (Physical::DOUBLE, ConvertedType::NONE, Repetition::OPTIONAL),
        Values::Whole(_) => (Physical::INT64, ConvertedType::NONE, Repetition::OPTIONAL),
        Values::Flag(_) => (Physical::BOOLEAN, ConvertedType::NONE, Repetition::REQUIRED),
    };
    let built = Type::primitive_type_builder(name, physical)
        .with_converted_type(converted)
        .with_repetition(repetition)
        .build()?;
    Ok(Arc::new(built))
}

fn column(writer: &mut SerializedColumnWriter<'_>, values: &Values) -> Result<(), TableError> {
    match values {
        Values::Text(values) => {
            let bytes = |text: &String| ByteArray::from(text.as_str());
            optional::<ByteArrayType>(writer, values.iter().map(|value| value.as_ref().map(bytes)))
        }
        Values::Number(values) => {
            let number = |value: &Option<f64>| value.filter(|value| !value.is_nan());
            optional::<DoubleType>(writer, values.iter().map(number))
        }
        Values::Whole(values) => optional::<Int64Type>(writer, values.iter().copied()),
        Values::Flag(values) => {
            writer.typed::<BoolType>().write_batch(values, None, None)?;
            Ok(())
        }
    }
}

/// Writes the values that are there, and a level per row that says which.
fn optional<T: DataType>(
    writer: &mut SerializedColumnWriter<'_>,
    values: impl Iterator<Item = Option<T::T>>,
) -> Result<(), TableError> {
    let (mut present, mut levels) = (Vec::new(), Vec::new());
    for value in values {
        levels.push(i16::from(value.is_some()));
        present.extend(value);
    }
    writer.typed::<T>().write_batch(&present, Some(&levels), None)?;
    Ok(())
}
