//! Adds a record to the blocks of a paired task.

use super::super::outcome::Details;
use super::super::{Block, Family, Schema};
use super::steps_of;
use crate::registry::{Contrasts, Layout, PairedSum, Placement, quantised};

impl Schema {
    pub(super) fn add_paired(&self, layout: &Layout, details: &Details, sums: &mut [u64]) {
        if self.paired_blocks().next().is_none() {
            return;
        }
        for slice in 0..self.slices() {
            let of_model = |model| Some(layout.placements(&details.view(model, slice)?.observation));
            if let Some(placements) = (0..self.models()).map(of_model).collect::<Option<Vec<_>>>() {
                self.add_contrasts(layout, slice, &placements, sums);
            }
        }
    }

    /// Adds the middle of every signed sum, which is released as zero, for so many records.
    pub(crate) fn centre_paired(&self, records: u64, sums: &mut [u64]) {
        for block in self
            .paired_blocks()
            .map(|(_, block)| block)
            .filter(|block| block.centred)
        {
            let values = sums
                .iter_mut()
                .zip(self.entries())
                .skip(block.start)
                .take(block.entries());
            values.for_each(|(value, entry)| *value += records * u64::from(entry.per_record_max / 2));
        }
    }

    /// Adds a record's contrasts on a slice, from each model's placements. In each table it adds to one stratum, whatever they are.
    pub(crate) fn add_contrasts(
        &self,
        layout: &Layout,
        slice: usize,
        by_model: &[impl AsRef<[Placement]>],
        sums: &mut [u64],
    ) {
        let first = by_model.first().map_or(&[][..], AsRef::as_ref);
        for (table, placement) in first.iter().enumerate() {
            let Some((stratum, _)) = placement else { continue };
            let score = |own: &[Placement]| own.get(table).copied().flatten().map_or(0.0, |(_, score)| score);
            let scores = by_model.iter().map(|own| score(own.as_ref()));
            self.add_scores(layout, (slice, *stratum), scores, sums);
        }
    }

    /// Adds the contrasts of the models' scores, each from 0 to 1, to a stratum of a slice.
    pub(super) fn add_scores(
        &self,
        layout: &Layout,
        (slice, stratum): (usize, usize),
        scores: impl Iterator<Item = f64>,
        sums: &mut [u64],
    ) {
        let contrasts = Contrasts::new(scores, layout.radii(self.models()));
        for (part, block) in self.paired_blocks() {
            let values = sums
                .iter_mut()
                .skip(self.paired_start(block, slice, stratum))
                .take(block.cells);
            let add = |(value, steps): (&mut u64, i32)| *value = value.saturating_add_signed(steps.into());
            let (most, _) = block.scale(stratum, 0);
            match part {
                PairedSum::Contrasts => values.zip(quantised(contrasts.values(), most / 2)).for_each(add),
                PairedSum::Products => values
                    .zip(quantised(contrasts.products(), most / 2))
                    .for_each(add),
                PairedSum::Overflow => values.for_each(|value| *value += steps_of(contrasts.overflow, most)),
            }
        }
    }

    pub(crate) fn paired_blocks(&self) -> impl Iterator<Item = (PairedSum, &Block)> {
        self.blocks().iter().filter_map(|block| match block.family {
            Family::Paired(part) => Some((part, block)),
            _ => None,
        })
    }

    /// The position of a stratum's first entry in a paired block.
    pub(crate) fn paired_start(&self, block: &Block, slice: usize, stratum: usize) -> usize {
        block.start + (slice * block.copies / self.slices() + stratum) * block.cells
    }
}
