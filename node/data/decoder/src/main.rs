//! `fieldmark-decoder`: decodes the images that a dataset reader sends on standard input, until that is closed.
//!
//! Decoding cannot be interrupted within a process, so the reader kills this one when an image exceeds its time limit.
//! The protocol is in [`fieldmark_images::frames`].

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;

fn main() -> io::Result<()> {
    // `Stdout` would search the pixels for line breaks.
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    fieldmark_images::frames::serve(&mut io::stdin().lock(), &mut output)
}
