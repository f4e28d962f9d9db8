//! Improvement campaigns that train a classifier's own last layer, or add one to an embedding model, in a public basis of its inputs.

use super::{Campaign, CampaignError, CampaignKind, Improvement, Loss, range};
use crate::aggregation::{SHARE_BLOB_BYTES_MAX, ShareBlob};
use crate::id::ContentHash;
use crate::wire;

/// Most inputs of a last layer.
pub const LAYER_WIDTH_MAX: u32 = 4_096;
/// Most directions of its basis.
pub const DIRECTIONS_MAX: u32 = 256;
/// Most dimensions of an embedding, and most directions of its matrix.
pub const EMBEDDING_WIDTH_MAX: u32 = 2_048;
const EMBEDDING_DIRECTIONS_MAX: u32 = 512;
/// Most public rows of the model's original domain that it carries.
pub const PUBLIC_ROWS_MAX: u32 = 750;

/// The basis of a last layer. It is too large for a record, so the campaign names its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastLayer {
    /// The number of the layer's inputs.
    pub width: u32,
    /// The number of directions.
    pub directions: u32,
    /// The number of the layer's outputs; 0 for an embedding model.
    pub classes: u32,
    /// The number of public rows that follow the directions.
    pub public_rows: u32,
    /// The hash of each [`Self::split`] part.
    hashes: Vec<ContentHash>,
}

impl LastLayer {
    /// The terms for a layer with so many inputs and outputs, or with none for an embedding model, with a placeholder for the basis.
    #[must_use]
    pub fn new(width: u32, classes: u32) -> Self {
        let mut layer = Self {
            width,
            directions: width.min(if classes == 0 {
                EMBEDDING_DIRECTIONS_MAX
            } else {
                DIRECTIONS_MAX
            }),
            classes,
            public_rows: 0,
            hashes: Vec::new(),
        };
        layer.hashes = Vec::from_iter(layer.sizes().map(|_| ContentHash::new([0; 32])));
        layer
    }

    /// False for an embedding model all of whose dimensions are trained.
    #[must_use]
    pub const fn has_basis(&self) -> bool {
        self.classes > 0 || self.directions < self.width
    }

    /// Names this encoded basis, which has so many public rows.
    pub fn set_basis(&mut self, basis: &[u8], public_rows: u32) {
        self.public_rows = public_rows;
        self.hashes = Self::split(basis).map(ContentHash::of).collect();
    }

    /// The parts in which an encoded basis travels.
    pub fn split(basis: &[u8]) -> impl Iterator<Item = &[u8]> {
        basis.chunks(SHARE_BLOB_BYTES_MAX)
    }

    /// Those parts, in order.
    pub fn blobs(&self) -> impl Iterator<Item = ShareBlob> {
        let parts = self.hashes.iter().zip(self.sizes());
        parts.map(|(hash, size)| ShareBlob { hash: *hash, size })
    }

    fn sizes(&self) -> impl Iterator<Item = usize> + use<> {
        let numbers = (self.width as usize).saturating_mul(self.directions as usize + 1);
        let row = self.directions as usize + self.classes as usize + 1;
        let numbers = numbers.saturating_add(row.saturating_mul(self.public_rows as usize));
        let total = numbers.saturating_mul(size_of::<f32>()) * usize::from(self.has_basis());
        let starts = (0..total).step_by(SHARE_BLOB_BYTES_MAX);
        starts.map(move |start| (total - start).min(SHARE_BLOB_BYTES_MAX))
    }

    /// Checks every bound against its campaign.
    pub(super) fn check(&self, campaign: &Campaign) -> Result<(), CampaignError> {
        let (extra, is_embedding) = (
            &campaign.round.statistics.extra,
            campaign.kind() == CampaignKind::Embedding,
        );
        let is_measured = match extra.structure() {
            Some(_) if is_embedding => extra.metric() == "ndcg-10",
            Some(_) => extra.metric() == "entity-f1",
            None => !is_embedding && extra.counts_omissions(),
        };
        if campaign.loss != Loss::CrossEntropy || !is_measured {
            return Err(CampaignError::Missing(
                "classes and `counts_omissions`, or metric of its kind, which a last layer needs",
            ));
        }
        let (width_max, directions_max) = match is_embedding {
            true => (EMBEDDING_WIDTH_MAX, EMBEDDING_DIRECTIONS_MAX),
            false => (LAYER_WIDTH_MAX, DIRECTIONS_MAX),
        };
        range(
            "the width of the last layer",
            (2, width_max.into()),
            self.width.into(),
        )?;
        let directions = (1, self.width.min(directions_max).into());
        range("the number of directions", directions, self.directions.into())?;
        let classes = campaign
            .method
            .improvement()
            .map_or(0, |terms| terms.classes.len() as u64);
        range(
            "the number of the last layer's outputs",
            (classes, classes),
            self.classes.into(),
        )?;
        let rows = (0, extra.structure().map_or(PUBLIC_ROWS_MAX.into(), |_| 0));
        range("the number of public rows", rows, self.public_rows.into())?;
        let parts = self.sizes().count() as u64;
        range(
            "the number of parts of the basis",
            (parts, parts),
            self.hashes.len() as u64,
        )?;
        // The first round releases only statistics.
        let rounds = campaign.training_rounds().into();
        range("the number of training rounds", (2, u64::MAX), rounds)
    }

    pub(super) fn from_wire(wire: &wire::LastLayer, terms: &Improvement) -> Result<Self, CampaignError> {
        let hashes = wire.parts.iter().map(|hash| ContentHash::from_slice(hash));
        Ok(Self {
            width: wire.width,
            directions: wire.directions,
            classes: u32::try_from(terms.classes.len()).unwrap_or(u32::MAX),
            public_rows: wire.public_rows,
            hashes: hashes.collect::<Result<_, _>>().map_err(CampaignError::Id)?,
        })
    }

    pub(super) fn to_wire(&self) -> wire::LastLayer {
        wire::LastLayer {
            width: self.width,
            directions: self.directions,
            public_rows: self.public_rows,
            is_embedding: self.classes == 0,
            parts: self.hashes.iter().map(|hash| hash.to_vec()).collect(),
        }
    }
}
