//! Splits a CSV file into rows on its own thread, while the caller parses their values.

use std::io;
use std::ops::Range;
use std::sync::mpsc::{Receiver, sync_channel};

use super::{Broken, Records};

/// Bytes after which a block takes no further row.
const BLOCK_BYTES: usize = 256 << 10;
/// Most blocks that wait for the caller.
const QUEUED_MAX: usize = 2;

/// Consecutive rows.
#[derive(Default)]
struct Block {
    text: String,
    ends: Vec<usize>,
    /// The line of each row, and its ranges in `text` and `ends`.
    rows: Vec<(u64, Range<usize>, Range<usize>)>,
    /// In the last block: the hash of the file, or an error and its line.
    outcome: Option<Result<String, (u64, Broken)>>,
}

impl Block {
    fn read(records: &mut Records) -> Self {
        let mut block = Self {
            text: String::with_capacity(BLOCK_BYTES),
            ends: Vec::with_capacity(BLOCK_BYTES / size_of::<usize>()),
            ..Self::default()
        };
        while block.outcome.is_none() && block.text.len() + size_of_val(block.ends.as_slice()) < BLOCK_BYTES {
            match records.advance() {
                Ok(true) => {
                    let (text, ends) = (block.text.len(), block.ends.len());
                    block.text.push_str(&records.text);
                    block.ends.extend_from_slice(&records.ends);
                    block
                        .rows
                        .push((records.line, text..block.text.len(), ends..block.ends.len()));
                }
                Ok(false) => {
                    block.outcome = Some(
                        records
                            .version()
                            .map_err(|error| (records.line, Broken::Io(error))),
                    )
                }
                Err(error) => block.outcome = Some(Err((records.line, error))),
            }
        }
        block
    }
}

/// The receiving side. The thread ends with the file, or when this is dropped.
pub(super) struct Ahead {
    blocks: Receiver<Block>,
    block: Block,
    next: usize,
    version: Option<String>,
}

impl Ahead {
    pub(super) fn start(mut records: Records) -> Self {
        let (send, blocks) = sync_channel(QUEUED_MAX);
        std::thread::spawn(move || {
            loop {
                let block = Block::read(&mut records);
                let is_last = block.outcome.is_some();
                if send.send(block).is_err() || is_last {
                    break;
                }
            }
        });
        Self {
            blocks,
            block: Block::default(),
            next: 0,
            version: None,
        }
    }

    /// Copies the next row into the caller's buffers; false at the end.
    pub(super) fn advance(
        &mut self,
        line: &mut u64,
        text: &mut String,
        ends: &mut Vec<usize>,
    ) -> Result<bool, Broken> {
        loop {
            if let Some((number, in_text, in_ends)) = self.block.rows.get(self.next).cloned() {
                (*line, self.next) = (number, self.next + 1);
                text.clear();
                text.push_str(self.block.text.get(in_text).unwrap_or_default());
                ends.clear();
                ends.extend_from_slice(self.block.ends.get(in_ends).unwrap_or_default());
                return Ok(true);
            }
            match self.block.outcome.take() {
                Some(Ok(version)) => self.version = Some(version),
                Some(Err((number, error))) => {
                    *line = number;
                    return Err(error);
                }
                None => {}
            }
            let Ok(block) = self.blocks.recv() else {
                return Ok(false);
            };
            (self.block, self.next) = (block, 0);
        }
    }

    /// The hash of the file; an error unless every row was read.
    pub(super) fn version(&self) -> io::Result<String> {
        self.version
            .clone()
            .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}
