//! Which records of a dataset a report reads, if not all: those of the admitted persons with the smallest draws. A campaign that thins
//! the dataset takes only draws below its threshold.

use std::collections::BinaryHeap;

use fieldmark_api::persons::SampleCounts;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::privacy::persons::{Gate, PERSONS_AT_ONCE, Population};
use fieldmark_node_core::series::contributor::{self, Sample};
use fieldmark_node_data::{DataError, Person, RecordSet, Roster};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;

use super::split::is_person_held_out;
use crate::home::now_ms;
use crate::support::{invalid, storage};

/// Whether a report reads only some records of a dataset.
#[must_use]
pub fn is_needed(data: &Dataset, records_max: u32) -> bool {
    data.declaration().is_drawn_from(records_max)
}

/// How the records of a report are drawn.
#[derive(Debug)]
pub struct Drawing {
    sample: Sample,
    /// See [`Sample::threshold`].
    threshold: Option<u64>,
    /// Who may be in it, in a population.
    gate: Option<Gate>,
    /// Whether those count who would be admitted, and not only those who are.
    is_preview: bool,
}

impl Drawing {
    /// For a report. In a population, only persons whose admission is in the store are drawn.
    ///
    /// # Errors
    /// A population's admission is missing or has lapsed, or the store fails.
    pub fn new(
        store: &dyn Read,
        data: &Dataset,
        sample: Sample,
        admission: Option<u32>,
    ) -> Result<Self, CommandError> {
        let gate = data.persons.map(|_| {
            let population = Population::named(store, &data.source, now_ms()).map_err(storage)??;
            population.gate(admission.unwrap_or(u32::MAX))
        });
        Ok(Self {
            sample,
            threshold: sample.threshold(&data.declaration()),
            gate: gate.transpose()?,
            is_preview: false,
        })
    }

    /// For a label check, which every person pays for, so that none needs an admission.
    pub(crate) const fn ungated(sample: Sample) -> Self {
        Self {
            sample,
            threshold: None,
            gate: None,
            is_preview: false,
        }
    }

    /// For the preview of the Task or Campaign record `id`.
    pub(crate) fn preview(
        store: &dyn Read,
        data: &Dataset,
        sample: Sample,
        id: RecordId,
    ) -> Result<Self, CommandError> {
        let gate = data.persons.map(|_| {
            let mut population = Population::named(store, &data.source, now_ms()).map_err(storage)??;
            let terms = contributor::persons::terms(store, &population, (id, &data.declaration()), now_ms())
                .map_err(storage)??;
            let number = population.hold(&terms)?;
            population.gate(number)
        });
        Ok(Self {
            sample,
            threshold: sample.threshold(&data.declaration()),
            gate: gate.transpose()?,
            is_preview: true,
        })
    }

    /// Draws the records: one of each person, up to `training_max` of each who is not held out, or those of the roster's quota.
    ///
    /// # Errors
    /// The store or a temporary file cannot be read.
    pub fn draw(
        &self,
        store: &dyn Read,
        roster: &Roster,
        training_max: usize,
    ) -> Result<(RecordSet, SampleCounts), CommandError> {
        let mut counts = SampleCounts {
            rows_without_person: roster.rows_without_person,
            ..SampleCounts::default()
        };
        let mut drawn = BinaryHeap::new();
        in_chunks(roster, |persons| {
            let ids = Vec::from_iter(persons.iter().map(|person| person.id));
            let members = self
                .gate
                .as_ref()
                .map(|gate| gate.members(store, &ids, self.is_preview));
            let members = members
                .transpose()
                .map_err(storage)?
                .unwrap_or_else(|| vec![true; ids.len()]);
            for (person, is_member) in persons.into_iter().zip(members) {
                counts.found += 1;
                counts.left_out += u64::from(!is_member);
                let claim = is_member.then(|| (self.sample.draw(&person.id), person));
                let claim =
                    claim.filter(|(draw, _)| self.threshold.is_none_or(|threshold| *draw < threshold));
                if drawn.len() < self.sample.size as usize {
                    drawn.extend(claim);
                } else if let Some((claim, mut largest)) = claim.zip(drawn.peek_mut())
                    && claim < *largest
                {
                    *largest = claim;
                }
            }
            Ok(())
        })?;
        counts.drawn = drawn.len() as u64;
        let records = drawn.into_iter().map(|(_, person): (u64, Person)| {
            let most = match roster.has_quota() {
                true => usize::MAX,
                false if is_person_held_out(&person.id) => 1,
                false => training_max,
            };
            person.records.into_iter().take(most)
        });
        Ok((RecordSet::of_persons(records), counts))
    }
}

/// What a command needs to draw the records of a report in trusted mode, once the node has admitted the persons.
#[derive(Clone, Copy)]
pub struct Drawn<'a> {
    /// The node's store, as it is since then.
    pub store: &'a dyn Read,
    pub sample: Sample,
    /// The admission, in a population. Without one, those are drawn who would be admitted; the node refuses a report on them.
    pub admission: Option<u32>,
}

impl std::fmt::Debug for Drawn<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Drawn")
            .field("sample", &self.sample)
            .finish_non_exhaustive()
    }
}

impl Drawn<'_> {
    /// As [`Drawing::draw`].
    ///
    /// # Errors
    /// The admission has lapsed, or the store fails.
    pub fn records(
        &self,
        roster: &Roster,
        data: &Dataset,
        training_max: usize,
    ) -> Result<(RecordSet, SampleCounts), CommandError> {
        let drawing = match self.admission {
            Some(_) => Drawing::new(self.store, data, self.sample, self.admission)?,
            None => Drawing::preview(self.store, data, self.sample, self.sample.scope)?,
        };
        drawing.draw(self.store, roster, training_max)
    }
}

/// The admission whose hold is in force for a dataset, if it is in a population and there is one.
pub(crate) fn held(store: &dyn Read, data: &Dataset, sample: Sample) -> Result<Option<u32>, CommandError> {
    let population = Population::read(store, &data.source, now_ms()).map_err(storage)??;
    let found = population.and_then(|population| population.find(&sample.key(&data.declaration())));
    Ok(found.and_then(|(number, is_held)| is_held.then_some(number)))
}

/// Passes the persons to `take`, as many at a time as one command carries.
pub(crate) fn in_chunks(
    roster: &Roster,
    mut take: impl FnMut(Vec<Person>) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    struct Stopped(CommandError);
    impl From<DataError> for Stopped {
        fn from(error: DataError) -> Self {
            Self(invalid(error))
        }
    }
    let mut chunk = Vec::new();
    let visited = roster.each(|person| {
        chunk.push(person);
        match chunk.len() < PERSONS_AT_ONCE {
            true => Ok(()),
            false => take(std::mem::take(&mut chunk)).map_err(Stopped),
        }
    });
    visited.map_err(|Stopped(error)| error)?;
    take(chunk)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use fieldmark_ledger::store::MemoryStore;
    use fieldmark_node_data::{ReadOptions, open_with};

    use super::*;

    /// Which of the records `r0`, `r1`, … a campaign for 400 records takes.
    fn drawn(records: u64, stated_max: Option<u64>) -> BTreeSet<u64> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("table.csv");
        let rows = Vec::from_iter((0..records).map(|at| format!("r{at},{at}.5,c{}\n", at % 2)));
        std::fs::write(&path, format!("id,x,label\n{}", rows.concat())).unwrap();
        let roster = open_with(&path, &ReadOptions::default())
            .unwrap()
            .roster(&[7; 32])
            .unwrap();
        let data = Dataset {
            records,
            stated_max,
            ..Dataset::default()
        };
        let (store, sample) = (
            MemoryStore::new(),
            Sample::of_campaign(RecordId::new([1; 32]), 400),
        );
        let drawing = Drawing::new(&store, &data, sample, None).unwrap();
        let (drawn, _) = drawing.draw(&store, &roster, 1).unwrap();
        (0..records)
            .filter(|at| drawn.contains(&format!("r{at}")))
            .collect()
    }

    #[test]
    fn added_records_displace_nobody_from_a_thinned_campaign() {
        let all = drawn(500, Some(500));
        // The rate is 0.466, and the standard deviation 11 records.
        assert!((180..290).contains(&all.len()), "{}", all.len());
        for records in [50, 399, 400, 401, 499] {
            assert_eq!(
                drawn(records, Some(500)),
                all.range(..records).copied().collect(),
                "{records}"
            );
        }
        let sampled = drawn(500, None);
        assert_eq!(sampled.len(), 400);
        assert!(!drawn(401, None).is_subset(&sampled));
    }
}
