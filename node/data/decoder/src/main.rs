//! `fieldmark-decoder`: decodes the images that a dataset reader sends on standard input, until that is closed.
//!
//! Decoding cannot be interrupted within a process, so the reader kills this one when an image exceeds its time limit.
//! The protocol is in [`fieldmark_images::frames`]. With the argument `audio`, it decodes recordings instead.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;

fn main() -> io::Result<()> {
    // `Stdout` would search the pixels for line breaks.
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    if std::env::args_os().nth(1).is_some_and(|data| data == "audio") {
        return fieldmark_node_data::serve_audio(&mut io::stdin().lock(), &mut output);
    }
    fieldmark_images::frames::serve(&mut io::stdin().lock(), &mut output)
}
