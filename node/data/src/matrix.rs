//! The numbers of a `.npy` file, for one request to a model.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use crate::error::{DataError, Location, io_error};
use crate::npy::{Header, NpyError};

/// Most bytes of a matrix.
const BYTES_MAX: u64 = 1 << 30;

/// Numbers with a shape, rows first.
#[derive(Debug, Clone, PartialEq)]
pub struct Matrix {
    /// The size of each dimension.
    pub shape: Vec<u64>,
    /// Values in row-major order.
    pub values: Vec<f64>,
}

impl Matrix {
    /// Reads a `.npy` file.
    ///
    /// # Errors
    /// [`DataError`] naming the file, and the first value that is not finite.
    pub fn from_npy(path: &Path) -> Result<Self, DataError> {
        let file = File::open(path).map_err(|e| io_error(path, "open", e))?;
        let mut source = BufReader::new(file);
        let fail = |error: NpyError| DataError::Array {
            path: path.to_owned(),
            array: "(file)".to_owned(),
            detail: error.to_string(),
            fix: "save it with numpy.save as a numeric array",
        };
        let header = Header::read(&mut source).map_err(fail)?;
        let numbers = header.numbers(&mut source, BYTES_MAX).map_err(fail)?;
        if let Some((at, number)) = numbers.iter().enumerate().find(|(_, number)| !number.is_finite()) {
            return Err(DataError::Value {
                path: path.to_owned(),
                location: Location::Row(at as u64),
                column: "(flat index)".into(),
                found: number.to_string().into(),
                expected: "a finite number",
                fix: "replace it",
            });
        }
        Ok(Self {
            shape: header.shape,
            values: numbers,
        })
    }
}
