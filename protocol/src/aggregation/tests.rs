//! Tests of `aggregation`: what its records accept and refuse, and their golden bytes.

use super::*;

fn batch() -> BatchId {
    BatchId {
        task: RecordId::new([1; 32]),
        window: 3,
    }
}

#[test]
fn committee_records_survive_their_payloads() {
    let transcript = Transcript {
        batch: batch(),
        count: 5,
        report_root: ContentHash::of(b"r"),
        group_seed: None,
        rejections: vec![(RejectionReason::Duplicate, 1), (RejectionReason::Proof, 2)],
    };
    assert_eq!(Transcript::decode(&transcript.encode()).unwrap(), transcript);
    let aggregate = Aggregate {
        batch: batch(),
        count: 5,
        values: vec![-3, 7, i64::MAX],
        shares: vec![RecordId::new([2; 32])],
    };
    assert_eq!(Aggregate::decode(&aggregate.encode()).unwrap(), aggregate);
    let abort = Abort {
        batch: batch(),
        reason: AbortReason::ByHand,
        detail: "a typo".into(),
    };
    assert_eq!(Abort::decode(&abort.encode()).unwrap(), abort);
}

#[test]
fn only_the_committed_share_opens_a_commitment() {
    let share = AggregateShare {
        batch: batch(),
        share: Share::Inline(vec![1; 32]),
        nonce: [9; 32],
    };
    let promised = ShareCommitment {
        batch: batch(),
        transcript: ContentHash::of(b"t"),
        commitment: commitment(batch(), &share.share, &share.nonce),
    };
    assert_eq!(AggregateShare::decode(&share.encode()).unwrap(), share);
    assert_eq!(ShareCommitment::decode(&promised.encode()).unwrap(), promised);
    assert!(share.opens(&promised));
    let other = AggregateShare {
        share: Share::Inline(vec![2; 32]),
        ..share
    };
    assert!(!other.opens(&promised));
}

#[test]
fn repeated_rejection_reasons_are_refused() {
    let wire = wire::Transcript {
        task: vec![1; 32],
        report_root: vec![2; 32],
        rejections: vec![wire::Rejection { reason: 5, count: 1 }; 2],
        ..Default::default()
    };
    assert_eq!(
        Transcript::decode(&wire.encode_to_vec()),
        Err(AggregationError::Rejections)
    );
}

#[test]
fn a_share_of_broken_field_elements_is_refused() {
    let share = AggregateShare {
        batch: batch(),
        share: Share::Inline(vec![1; 33]),
        nonce: [9; 32],
    };
    assert_eq!(
        AggregateShare::decode(&share.encode()),
        Err(AggregationError::Share(33))
    );
}

#[test]
fn golden_bytes_of_a_transcript_with_groups_begin_as_without() {
    let mut transcript = Transcript {
        batch: batch(),
        count: 5,
        report_root: ContentHash::new([2; 32]),
        group_seed: None,
        rejections: vec![(RejectionReason::Proof, 2)],
    };
    let plain = transcript.encode();
    let golden = [
        "0a20",
        &"01".repeat(32),
        "100318052220",
        &"02".repeat(32),
        "2a0408051002",
    ]
    .concat();
    assert_eq!(hex::encode(&plain), golden);
    transcript.group_seed = Some(ContentHash::new([3; 32]));
    let with = transcript.encode();
    assert_eq!(with, [plain.as_slice(), &[0x32, 32], &[3; 32]].concat());
    assert_eq!(Transcript::decode(&with).unwrap(), transcript);
    assert_ne!(transcript.digest(), ContentHash::of(&plain));
    assert!(matches!(
        Transcript::decode(&[plain.as_slice(), &[0x32, 1, 3]].concat()),
        Err(AggregationError::Id {
            field: "the seed of the groups",
            ..
        })
    ));
}

fn in_blob(hash: ContentHash, size: usize) -> AggregateShare {
    AggregateShare {
        batch: batch(),
        share: Share::Blob(ShareBlob { hash, size }),
        nonce: [9; 32],
    }
}

#[test]
fn a_commitment_to_a_blob_binds_its_hash_its_length_and_its_form() {
    let bytes = vec![1; 32];
    let hash = ContentHash::of(&bytes);
    let share = in_blob(hash, 32);
    let promised = ShareCommitment {
        batch: batch(),
        transcript: ContentHash::of(b"t"),
        commitment: commitment(batch(), &share.share, &share.nonce),
    };
    let bound = [&[9; 32][..], &batch().key(), hash.as_bytes(), &[0, 0, 0, 32]].concat();
    let specified = blake3::derive_key("fieldmark v1 share blob commitment", &bound);
    assert_eq!(promised.commitment, ContentHash::new(specified));
    assert!(share.opens(&promised));
    assert!(!in_blob(hash, 48).opens(&promised));
    assert!(!in_blob(ContentHash::of(b"other"), 32).opens(&promised));
    let inline = AggregateShare {
        share: Share::Inline(bytes),
        ..share
    };
    assert!(!inline.opens(&promised));
}

#[test]
fn golden_bytes_of_a_share_in_a_blob() {
    let share = in_blob(ContentHash::new([2; 32]), SHARE_BLOB_BYTES_MAX);
    let golden = format!(
        "0a20{}10032220{}2a260a20{}1080e209",
        "01".repeat(32),
        "09".repeat(32),
        "02".repeat(32)
    );
    assert_eq!(hex::encode(share.encode()), golden);
    assert_eq!(AggregateShare::decode(&share.encode()).unwrap(), share);
}

#[test]
fn a_blob_that_cannot_be_a_share_is_refused() {
    let encoded = |size| in_blob(ContentHash::new([2; 32]), size).encode();
    for (size, error) in [
        (0, AggregationError::Share(0)),
        (33, AggregationError::Share(33)),
        (160_016, AggregationError::BlobSize(160_016)),
    ] {
        assert_eq!(AggregateShare::decode(&encoded(size)), Err(error));
    }
    let both = [encoded(16), vec![0x1a, 16], vec![1; 16]].concat();
    assert_eq!(AggregateShare::decode(&both), Err(AggregationError::ShareForm));
}
