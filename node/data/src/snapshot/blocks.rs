//! The checksummed sections of a snapshot's file. What their bytes mean is not known here.

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use tempfile::NamedTempFile;

use crate::spool::broken;

const MAGIC: [u8; 8] = *b"FMSNAPSH";
const FORMAT: u32 = 1;
/// The offset of the first section.
pub(super) const START: u64 = 12;
/// The bytes before a section's content, and of the header's offset at the end of the file.
const PREFIX_BYTES: u64 = 8;
const TRAILER_BYTES: u64 = 8;
/// The size from which a block takes no further row. Its sections then stay in the CPU's cache.
const BLOCK_BYTES: usize = 256 << 10;

/// Writes a temporary file with mode 0600, which is removed unless it is finished.
pub(super) struct BlockWriter {
    file: NamedTempFile,
    offset: u64,
    /// The rows and the cells of the current block.
    sections: [Vec<u8>; 2],
}

impl BlockWriter {
    pub(super) fn create(to: &Path) -> io::Result<Self> {
        let mut file = NamedTempFile::new_in(directory(to))?;
        file.write_all(&MAGIC)?;
        file.write_all(&FORMAT.to_le_bytes())?;
        Ok(Self {
            file,
            offset: START,
            sections: Default::default(),
        })
    }

    pub(super) fn push(&mut self, row: &[u8], cells: &[u8]) -> io::Result<()> {
        for (section, bytes) in self.sections.iter_mut().zip([row, cells]) {
            section.extend_from_slice(&length(bytes)?);
            section.extend_from_slice(bytes);
        }
        if self.sections.iter().map(Vec::len).sum::<usize>() >= BLOCK_BYTES {
            self.end_block()?;
        }
        Ok(())
    }

    /// Appends the header, and gives the file its name once it is on disk.
    pub(super) fn finish(mut self, header: &[u8], to: &Path) -> io::Result<()> {
        self.end_block()?;
        write_section(&mut self.file, self.offset, header)?;
        self.file.write_all(&self.offset.to_le_bytes())?;
        self.file.as_file().sync_all()?;
        self.file.persist(to)?;
        File::open(directory(to))?.sync_all()
    }

    fn end_block(&mut self) -> io::Result<()> {
        for section in self.sections.iter_mut().filter(|section| !section.is_empty()) {
            write_section(&mut self.file, self.offset, section)?;
            self.offset += PREFIX_BYTES + section.len() as u64;
            section.clear();
        }
        Ok(())
    }
}

/// Reads by offset, so that several readers can share it.
#[derive(Debug)]
pub(super) struct BlockFile {
    file: File,
    /// Where the last section ends.
    end: u64,
}

impl BlockFile {
    /// The file and its header.
    pub(super) fn open(path: &Path) -> io::Result<(Self, Vec<u8>)> {
        let file = File::open(path)?;
        let end = file
            .metadata()?
            .len()
            .checked_sub(TRAILER_BYTES)
            .ok_or_else(broken)?;
        let file = Self { file, end };
        if file.bytes::<8>(0)? != MAGIC {
            return Err(broken());
        }
        let format = u32::from_le_bytes(file.bytes(MAGIC.len() as u64)?);
        if format != FORMAT {
            return Err(io::Error::other(format!(
                "it has format {format}, and this release reads format {FORMAT}"
            )));
        }
        let mut header = Section::default();
        if file.read(u64::from_le_bytes(file.bytes(end)?), Some(&mut header))? != end {
            return Err(broken());
        }
        Ok((file, header.bytes))
    }

    /// Reads and checks the section at `offset`, or skips it. Returns the offset of the next one.
    pub(super) fn read(&self, offset: u64, section: Option<&mut Section>) -> io::Result<u64> {
        if offset >= self.end {
            return Err(broken());
        }
        let length = u32::from_le_bytes(self.bytes(offset)?);
        let next = offset + PREFIX_BYTES + u64::from(length);
        if next > self.end {
            return Err(broken());
        }
        if let Some(section) = section {
            section.current = 0..0;
            section.bytes.resize(length as usize, 0);
            self.file
                .read_exact_at(&mut section.bytes, offset + PREFIX_BYTES)?;
            if self.bytes::<4>(offset + 4)? != checksum(offset, &section.bytes) {
                section.bytes.clear();
                return Err(broken());
            }
        }
        Ok(next)
    }

    pub(super) fn verify(&self) -> io::Result<()> {
        let mut section = Section::default();
        let mut offset = START;
        while offset < self.end {
            offset = self.read(offset, Some(&mut section))?;
        }
        Ok(())
    }

    fn bytes<const N: usize>(&self, offset: u64) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}

/// The content of a section, and the entry that was read last.
#[derive(Default)]
pub(super) struct Section {
    bytes: Vec<u8>,
    current: Range<usize>,
}

impl Section {
    pub(super) fn is_finished(&self) -> bool {
        self.current.end >= self.bytes.len()
    }

    /// The next entry.
    #[inline]
    pub(super) fn advance(&mut self) -> io::Result<&[u8]> {
        let rest = self.bytes.get(self.current.end..).unwrap_or_default();
        let length = rest.first_chunk::<4>().ok_or_else(broken)?;
        let start = self.current.end + length.len();
        self.current = start..start + u32::from_le_bytes(*length) as usize;
        self.bytes.get(self.current.clone()).ok_or_else(broken)
    }

    pub(super) fn current(&self) -> &[u8] {
        self.bytes.get(self.current.clone()).unwrap_or_default()
    }
}

fn write_section(file: &mut NamedTempFile, offset: u64, content: &[u8]) -> io::Result<()> {
    file.write_all([length(content)?, checksum(offset, content)].as_flattened())?;
    file.write_all(content)
}

fn length(bytes: &[u8]) -> io::Result<[u8; 4]> {
    let length = u32::try_from(bytes.len()).map_err(|_| io::Error::other("a row exceeds 4 GiB"))?;
    Ok(length.to_le_bytes())
}

/// It covers the offset, so that a section that was repeated or moved is noticed.
fn checksum(offset: u64, content: &[u8]) -> [u8; 4] {
    let mut crc = flate2::Crc::new();
    crc.update(&offset.to_le_bytes());
    crc.update(content);
    crc.sum().to_le_bytes()
}

fn directory(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}
