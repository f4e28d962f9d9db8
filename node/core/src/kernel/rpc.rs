//! Requests and responses between nodes, decoded within their limit.

use fieldmark_protocol::decode::{self, DecodeError};
use fieldmark_protocol::machine::RPC_BYTES_MAX;
use fieldmark_protocol::report::{ORDINARY_UPLOAD_BYTES_MAX, UPLOAD_BYTES_MAX};
use fieldmark_protocol::wire;

mod decoded_size;

use decoded_size::Shape;

/// Why a node does not do what it was asked. Numbers are stable on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RefusalCode {
    /// Not now: something has not arrived here yet. Worth another try.
    Retry,
    /// The window is not open any more.
    Closed,
    /// The request is wrong or not for its sender to make.
    Rejected,
}

impl RefusalCode {
    /// Its number on the wire.
    #[must_use]
    pub const fn number(self) -> u32 {
        match self {
            Self::Retry => 1,
            Self::Closed => 2,
            Self::Rejected => 3,
        }
    }

    /// The code with this number; unknown ones are final.
    #[must_use]
    pub const fn from_number(number: u32) -> Self {
        match number {
            1 => Self::Retry,
            2 => Self::Closed,
            _ => Self::Rejected,
        }
    }
}

/// The first byte of an encoded upload: field 5 of `RpcRequest`, length-delimited.
const UPLOAD_TAG: u8 = 0x2a;

/// Whether an encoded request uploads a report that is too long for the timeout of ordinary requests.
#[must_use]
pub fn is_large_upload(bytes: &[u8]) -> bool {
    bytes.first() == Some(&UPLOAD_TAG) && bytes.len() > ORDINARY_UPLOAD_BYTES_MAX
}

/// Decodes a request. Only an upload may be longer than [`RPC_BYTES_MAX`].
///
/// # Errors
/// [`DecodeError`], also when the body is missing or of a later version.
pub fn request(bytes: &[u8]) -> Result<wire::rpc_request::Body, DecodeError> {
    let what = "a request";
    let limit = if is_large_upload(bytes) {
        UPLOAD_BYTES_MAX
    } else {
        RPC_BYTES_MAX
    };
    let message: wire::RpcRequest = decode(what, bytes, Shape::Request, limit)?;
    // A later field replaces the first, so the first byte does not prove that the body is an upload.
    let fits = |body: &wire::rpc_request::Body| {
        bytes.len() <= RPC_BYTES_MAX || matches!(body, wire::rpc_request::Body::Upload(_))
    };
    message
        .body
        .filter(fits)
        .ok_or(DecodeError::NotCanonical { what })
}

/// Decodes a response.
///
/// # Errors
/// [`DecodeError`], also when the body is missing or of a later version.
pub fn response(bytes: &[u8]) -> Result<wire::rpc_response::Body, DecodeError> {
    let what = "a response";
    let message: wire::RpcResponse = decode(what, bytes, Shape::Response, RPC_BYTES_MAX)?;
    message.body.ok_or(DecodeError::NotCanonical { what })
}

fn decode<M: prost::Message + Default>(
    what: &'static str,
    bytes: &[u8],
    shape: Shape,
    limit: usize,
) -> Result<M, DecodeError> {
    let is_short = bytes.len() <= limit;
    // What is malformed, the decoder says better.
    if is_short && decoded_size::fits(bytes, shape) == Ok(false) {
        return Err(DecodeError::NotCanonical { what });
    }
    decode::bounded(what, bytes, limit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    fn asked(body: wire::rpc_request::Body) -> String {
        let bytes = wire::RpcRequest {
            body: Some(body.clone()),
        }
        .encode_to_vec();
        assert_eq!(request(&bytes).unwrap(), body);
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn golden_bytes_of_the_requests_of_a_committee() {
        use wire::rpc_request::Body;
        let (task, window) = (vec![1; 2], 3);
        let commits = wire::VerifyKeyShare {
            task: task.clone(),
            window,
            commitment: vec![4; 2],
            ..Default::default()
        };
        assert_eq!(asked(Body::VerifyKeyShare(commits)), "320a0a020101100322020404");
        let opens = wire::VerifyKeyShare {
            task: task.clone(),
            window,
            commitments: vec![vec![4; 2], vec![5; 2]],
            ..Default::default()
        };
        assert_eq!(
            asked(Body::VerifyKeyShare(opens)),
            "320e0a02010110032a0204042a020505"
        );
        let init = wire::VerifyInit {
            task: task.clone(),
            window,
            verify_key: vec![6; 2],
            reports: Vec::new(),
            key_shares: vec![vec![7; 2]],
        };
        assert_eq!(asked(Body::VerifyInit(init)), "3a0e0a02010110031a0206062a020707");
        let query = wire::InclusionQuery {
            task,
            window,
            report_id: vec![8; 2],
        };
        assert_eq!(asked(Body::Inclusion(query)), "a2010a0a02010110031a020808");
    }

    #[test]
    fn golden_bytes_of_an_inclusion_and_of_what_came_before_it() {
        let inclusion = wire::Inclusion {
            index: 1,
            count: 2,
            path: vec![vec![9; 2]],
        };
        let body = wire::rpc_response::Body::Inclusion(inclusion);
        let bytes = wire::RpcResponse {
            body: Some(body.clone()),
        }
        .encode_to_vec();
        assert_eq!(bytes, [0xa2, 1, 8, 8, 1, 16, 2, 26, 2, 9, 9]);
        assert_eq!(response(&bytes).unwrap(), body);
        // A share as versions without commitments send it.
        let before = [0x2a, 8, 10, 2, 1, 1, 26, 2, 4, 4];
        let wire::rpc_response::Body::VerifyKeyShare(share) = response(&before).unwrap() else {
            panic!("a share of the verification key")
        };
        assert_eq!((share.share, share.commitment.len()), (vec![4; 2], 0));
    }

    #[test]
    fn golden_bytes_of_the_requests_of_a_comparison() {
        use wire::rpc_request::Body;
        let digest = wire::Digest {
            hash: vec![1; 2],
            now_ms: 0,
        };
        assert_eq!(asked(Body::Digest(digest)), "aa01040a020101");
        let held = wire::Frontier {
            forks: vec![wire::ProvenFork {
                log: vec![5; 2],
                seq: 6,
            }],
            ..Default::default()
        };
        let part = wire::Part {
            buckets: vec![2; 2],
            after: vec![3; 2],
            until: vec![4; 2],
            held: Some(held),
        };
        assert_eq!(
            asked(Body::Part(part)),
            "b201160a020202120203031a020404220812060a0205051006"
        );
        let holds = wire::Holds {
            releases: vec![vec![7; 2], vec![8; 2]],
            ..Default::default()
        };
        assert_eq!(asked(Body::Holds(holds)), "ba01080a0207070a020808");
    }

    #[test]
    fn golden_bytes_of_the_answers_of_a_comparison() {
        use wire::rpc_response::Body;
        let answers = [
            (
                Body::Buckets(wire::Buckets {
                    hashes: vec![1; 2],
                    now_ms: 0,
                }),
                vec![0xaa, 1, 4, 10, 2, 1, 1],
            ),
            (Body::Buckets(wire::Buckets::default()), vec![0xaa, 1, 0]),
            (
                Body::Part(wire::Part {
                    buckets: vec![2; 2],
                    ..Default::default()
                }),
                vec![0xb2, 1, 4, 10, 2, 2, 2],
            ),
            (
                Body::Holds(wire::Holds {
                    releases: vec![vec![7; 2]],
                    ..Default::default()
                }),
                vec![0xba, 1, 4, 10, 2, 7, 7],
            ),
        ];
        for (body, golden) in answers {
            let message = wire::RpcResponse {
                body: Some(body.clone()),
            };
            assert_eq!(message.encode_to_vec(), golden);
            assert_eq!(response(&golden).unwrap(), body);
        }
    }

    #[test]
    fn golden_bytes_of_a_request_for_a_share_and_of_its_response() {
        let fetch = wire::FetchShare { hash: vec![1; 2] };
        assert_eq!(
            asked(wire::rpc_request::Body::FetchShare(fetch)),
            "ca01040a020101"
        );
        let share = |share| wire::rpc_response::Body::Share(wire::ShareBytes { share });
        assert_eq!(response(&[0xca, 1, 4, 10, 2, 7, 7]).unwrap(), share(vec![7; 2]));
        assert_eq!(response(&[0xca, 1, 0]).unwrap(), share(Vec::new()));
    }

    #[test]
    fn only_an_upload_may_be_longer_than_other_requests() {
        use wire::rpc_request::Body;
        let encoded = |body| wire::RpcRequest { body: Some(body) }.encode_to_vec();
        let upload = |size| {
            encoded(Body::Upload(wire::Report {
                sealed: vec![vec![1; size]],
                ..Default::default()
            }))
        };
        assert!(!is_large_upload(&upload(1 << 20)));
        assert!(is_large_upload(&upload(4_900_000)) && request(&upload(4_900_000)).is_ok());
        assert!(request(&upload(UPLOAD_BYTES_MAX)).is_err());
        let hash = vec![1; RPC_BYTES_MAX];
        let other = encoded(Body::FetchShare(wire::FetchShare { hash }));
        assert!(!is_large_upload(&other) && request(&other).is_err());
        assert!(request(&[vec![UPLOAD_TAG, 0], other].concat()).is_err());
    }

    #[test]
    fn a_message_that_would_fill_the_memory_is_refused() {
        let with = |field: &[u8], body: Vec<u8>| {
            let mut message = field.to_vec();
            prost::encoding::encode_varint(body.len() as u64, &mut message);
            message.extend(body);
            message
        };
        let entries = |count: usize| [0x0a, 0].repeat(count);
        let part = |heads: usize| with(&[0xb2, 1], with(&[0x22], entries(heads)));
        // A million heads or records that say nothing.
        assert!(request(&part(1_000_000)).is_err());
        assert!(response(&with(&[0x12], entries(1_000_000))).is_err());
        let few = wire::RpcRequest::decode(part(10_000).as_slice()).unwrap();
        assert_eq!(Some(request(&part(10_000)).unwrap()), few.body);
    }
}
