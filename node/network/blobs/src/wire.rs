//! The bytes between two nodes, protocol `fieldmark-blob/1`.
//!
//! One stream carries one request and its answer. All numbers are big-endian.
//!
//! ```text
//! request   version 1 | hash 32 | size 8 | first group 4 | count of groups 4      (49 bytes, then end)
//! answer    status 1: 0 groups follow | 1 not offered | 2 another size, 8 bytes follow | 3 malformed
//!                   | 4 unavailable
//! group     length 4 | tree nodes from the root down to the group, 64 each | the group's bytes
//!           a length of 0 ends the answer early: the provider cannot go on
//!
//! inquiry   version 2 | hash 32 | size 8                                          (41 bytes, then end)
//! answer    status 5, then for each range of groups that the provider has: first group 4 | count of groups 4
//!           or status 1 to 4 as above
//!
//! scoped    version 3 | release 32 | a request or an inquiry                      (82 or 74 bytes, then end)
//! ```
//!
//! A file of a restricted release is asked for with the ID of that release. Nodes up to `1143b00` answer this and an inquiry with
//! "malformed". They serve only complete blobs.
//!
//! Each group carries its whole path (1.5% at 1 GiB), so that groups verify one by one, in any order,
//! from any provider.
//!
//! Where no direct connection comes about, the same bytes go over another one, as one message each way. Such an
//! answer has at most [`CARRIED_GROUPS_MAX`] groups and [`CARRIED_BYTES_MAX`] bytes, whatever was asked for;
//! who asked asks again for the rest.

use std::cmp::Reverse;
use std::ops::Range;

use fieldmark_store::{BLOB_BYTES_MAX, BlobHash, GROUP_BYTES, groups};

/// The first byte of a request.
const VERSION: u8 = 1;
/// The first byte of an inquiry.
const INQUIRY: u8 = 2;
/// The first byte of a request or inquiry that names a release.
const SCOPED: u8 = 3;
/// Bytes of the longest request, which names a release.
pub(crate) const SCOPED_BYTES_MAX: usize = 33 + REQUEST_BYTES;
/// Most ranges in the answer to an inquiry; a provider with more lists its longest.
const RUNS_MAX: usize = 4096;
/// Most bytes of that answer.
pub(crate) const OFFER_BYTES_MAX: usize = 1 + 8 * RUNS_MAX;
/// Bytes of a request.
pub(crate) const REQUEST_BYTES: usize = 49;
/// Most groups of a request: 16 MiB of a blob.
pub(crate) const REQUEST_GROUPS_MAX: u32 = 256;
/// Deepest tree above groups: 2^24 of them.
const DEPTH_MAX: usize = 24;
/// Longest frame of a group.
pub(crate) const FRAME_BYTES_MAX: usize = 64 * DEPTH_MAX + GROUP_BYTES_USIZE;
const GROUP_BYTES_USIZE: usize = 64 << 10;
/// Most groups of an answer in one message.
pub(crate) const CARRIED_GROUPS_MAX: u32 = 32;
/// Most bytes of an answer in one message.
pub(crate) const CARRIED_BYTES_MAX: usize = 2 << 20;
const _: () = assert!(GROUP_BYTES == 64 << 10 && BLOB_BYTES_MAX / GROUP_BYTES == 1 << DEPTH_MAX);

/// A request for consecutive groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) hash: BlobHash,
    /// Size that the blob was announced with.
    pub(crate) size: u64,
    pub(crate) first: u32,
    pub(crate) count: u32,
}

/// The question which groups of a blob a provider has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Inquiry {
    pub(crate) hash: BlobHash,
    /// Size that the blob was announced with.
    pub(crate) size: u64,
}

/// The first byte of an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Groups,
    NotOffered,
    /// Eight bytes with the provider's size follow.
    OtherSize,
    Malformed,
    Unavailable,
    /// Ranges of groups follow.
    Offer,
}

/// A request is not one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("expected a request of {REQUEST_BYTES} bytes, found {found}")]
    Length { found: usize },
    #[error("unsupported version {0}")]
    Version(u8),
    #[error("the group range is empty, too large or out of bounds")]
    Groups,
}

/// A request or an inquiry, preceded by the release that it is for, if any.
pub(crate) fn scoped(release: Option<&[u8; 32]>, request: Vec<u8>) -> Vec<u8> {
    match release {
        Some(release) => [&[SCOPED][..], release, &request].concat(),
        None => request,
    }
}

/// The release that a request or an inquiry names, and the rest of it.
pub(crate) fn unscoped(bytes: &[u8]) -> (Option<[u8; 32]>, &[u8]) {
    match bytes.strip_prefix(&[SCOPED]).and_then(<[u8]>::split_first_chunk) {
        Some((release, rest)) => (Some(*release), rest),
        None => (None, bytes),
    }
}

impl Request {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(REQUEST_BYTES);
        bytes.push(VERSION);
        bytes.extend_from_slice(&self.hash.0);
        bytes.extend_from_slice(&self.size.to_be_bytes());
        bytes.extend_from_slice(&self.first.to_be_bytes());
        bytes.extend_from_slice(&self.count.to_be_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, RequestError> {
        let wrong_length = RequestError::Length { found: bytes.len() };
        let (version, rest) = bytes.split_first().ok_or(wrong_length)?;
        let (hash, rest) = rest.split_first_chunk().ok_or(wrong_length)?;
        let (size, rest) = rest.split_first_chunk().ok_or(wrong_length)?;
        let (first, rest) = rest.split_first_chunk().ok_or(wrong_length)?;
        let count = <[u8; 4]>::try_from(rest).map_err(|_| wrong_length)?;
        if *version != VERSION {
            return Err(RequestError::Version(*version));
        }
        let request = Self {
            hash: BlobHash(*hash),
            size: u64::from_be_bytes(*size),
            first: u32::from_be_bytes(*first),
            count: u32::from_be_bytes(count),
        };
        if request.is_within_bounds() {
            Ok(request)
        } else {
            Err(RequestError::Groups)
        }
    }

    fn is_within_bounds(&self) -> bool {
        let end = self.first.checked_add(self.count);
        self.size <= BLOB_BYTES_MAX
            && (1..=REQUEST_GROUPS_MAX).contains(&self.count)
            && end.is_some_and(|end| end <= groups(self.size))
    }
}

impl Inquiry {
    pub(crate) fn encode(&self) -> Vec<u8> {
        [&[INQUIRY][..], &self.hash.0, &self.size.to_be_bytes()].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (hash, size) = bytes.strip_prefix(&[INQUIRY])?.split_first_chunk()?;
        let size = u64::from_be_bytes(size.try_into().ok()?);
        let hash = BlobHash(*hash);
        (size <= BLOB_BYTES_MAX).then_some(Self { hash, size })
    }
}

/// The answer to an inquiry, from ascending ranges.
pub(crate) fn encode_offer(mut runs: Vec<Range<u32>>) -> Vec<u8> {
    if runs.len() > RUNS_MAX {
        runs.sort_by_key(|run| Reverse(run.len()));
        runs.truncate(RUNS_MAX);
        runs.sort_by_key(|run| run.start);
    }
    let numbers = runs.iter().flat_map(|run| [run.start, run.end - run.start]);
    let status = std::iter::once(Status::Offer.byte());
    status.chain(numbers.flat_map(u32::to_be_bytes)).collect()
}

/// The ranges in the answer to an inquiry, if they are ascending, not empty, and within a blob of so many groups.
pub(crate) fn decode_offer(answer: &[u8], groups: u32) -> Option<Vec<Range<u32>>> {
    let (pairs, rest) = answer.strip_prefix(&[Status::Offer.byte()])?.as_chunks::<8>();
    if !rest.is_empty() || pairs.len() > RUNS_MAX {
        return None;
    }
    let mut before = 0;
    let run = |pair: &[u8; 8]| {
        let first = u32::from_be_bytes(*pair.first_chunk()?);
        let end = first.checked_add(u32::from_be_bytes(*pair.last_chunk()?))?;
        let is_in_order = std::mem::replace(&mut before, end) <= first;
        (is_in_order && first < end && end <= groups).then_some(first..end)
    };
    pairs.iter().map(run).collect()
}

impl Status {
    pub(crate) fn byte(self) -> u8 {
        match self {
            Self::Groups => 0,
            Self::NotOffered => 1,
            Self::OtherSize => 2,
            Self::Malformed => 3,
            Self::Unavailable => 4,
            Self::Offer => 5,
        }
    }

    pub(crate) fn of_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Groups),
            1 => Some(Self::NotOffered),
            2 => Some(Self::OtherSize),
            3 => Some(Self::Malformed),
            4 => Some(Self::Unavailable),
            5 => Some(Self::Offer),
            _ => None,
        }
    }
}

/// The frames in a row of `length 4 | frame`. It ends at a length of 0 and at what is no whole frame.
#[derive(Debug, Clone)]
pub(crate) struct Frames<'a>(pub(crate) &'a [u8]);

impl<'a> Iterator for Frames<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = self.0.split_first_chunk()?;
        let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
        if length == 0 || length > FRAME_BYTES_MAX {
            return None;
        }
        let (frame, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some(frame)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_bytes_of_a_request_are_fixed() {
        let request = Request {
            hash: BlobHash([7; 32]),
            size: 3 << 20,
            first: 2,
            count: 46,
        };
        let mut expected = vec![1];
        expected.extend([7; 32]);
        expected.extend([0, 0, 0, 0, 0, 0x30, 0, 0, 0, 0, 0, 2, 0, 0, 0, 46]);
        assert_eq!(request.encode(), expected);
        assert_eq!(Request::decode(&expected), Ok(request));
    }

    #[test]
    fn requests_beyond_the_end_or_over_the_bounds_are_refused() {
        let base = Request {
            hash: BlobHash([7; 32]),
            size: 3 << 20,
            first: 0,
            count: 1,
        };
        for bad in [
            Request { count: 0, ..base },
            Request { count: 49, ..base },
            Request { first: 48, ..base },
            Request {
                first: u32::MAX,
                count: 2,
                ..base
            },
            Request {
                size: BLOB_BYTES_MAX + 1,
                ..base
            },
            Request {
                size: 1 << 30,
                count: REQUEST_GROUPS_MAX + 1,
                ..base
            },
        ] {
            assert_eq!(
                Request::decode(&bad.encode()),
                Err(RequestError::Groups),
                "{bad:?}"
            );
        }
    }

    #[test]
    fn frames_end_at_a_length_of_zero_or_a_cut() {
        let bytes = [
            &[0, 0, 0, 2, 8, 9][..],
            &[0, 0, 0, 1, 7],
            &[0; 4],
            &[0, 0, 0, 1, 6],
        ]
        .concat();
        let mut frames = Frames(&bytes);
        assert_eq!(frames.by_ref().collect::<Vec<_>>(), [&[8, 9][..], &[7]]);
        assert_eq!(frames.0.len(), 9);
        assert_eq!(Frames(&bytes[..10]).count(), 1);
        assert_eq!(Frames(&u32::MAX.to_be_bytes()).count(), 0);
    }

    #[test]
    fn the_bytes_of_an_inquiry_and_its_answer_are_fixed() {
        let inquiry = Inquiry {
            hash: BlobHash([7; 32]),
            size: 3 << 20,
        };
        let expected = [&[2][..], &[7; 32], &[0, 0, 0, 0, 0, 0x30, 0, 0]].concat();
        assert_eq!(inquiry.encode(), expected);
        assert_eq!(Inquiry::decode(&expected), Some(inquiry));
        assert!(Request::decode(&expected).is_err());
        let answer = [5, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 47, 0, 0, 0, 1];
        assert_eq!(encode_offer(vec![1..3, 47..48]), answer);
        assert_eq!(decode_offer(&answer, 48), Some(vec![1..3, 47..48]));
    }

    #[test]
    fn offers_are_bounded_and_in_order() {
        for bad in [vec![1..3, 47..49], vec![5..9, 8..10], vec![1..2, 4..4]] {
            assert_eq!(decode_offer(&encode_offer(bad), 48), None);
        }
        assert_eq!(decode_offer(&[5, 0, 0, 0, 1], 48), None);
        assert_eq!(decode_offer(&[5, 255, 255, 255, 255, 0, 0, 0, 2], 48), None);
        let runs = (0..5000).map(|at| 4 * at..4 * at + 1 + u32::from(at == 4999));
        let listed = decode_offer(&encode_offer(runs.collect()), 20_000).unwrap();
        assert_eq!((listed.len(), listed.last()), (RUNS_MAX, Some(&(19_996..19_998))));
    }

    #[test]
    fn a_status_survives_its_byte() {
        for byte in 0..=255 {
            assert!(Status::of_byte(byte).is_none_or(|status| status.byte() == byte));
        }
    }

    proptest! {
        #[test]
        fn what_decodes_encodes_to_the_same_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            if let Ok(request) = Request::decode(&bytes) {
                prop_assert_eq!(request.encode(), bytes);
            }
        }
    }
}
