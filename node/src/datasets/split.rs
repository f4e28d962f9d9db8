//! Which records a campaign holds out from training for its comparison. It follows from a record's person, or else from its own content.

use std::collections::HashMap;

use fieldmark_fl::head::Label;
use fieldmark_node_data::{Source, View};
use fieldmark_protocol::PersonId;

/// One of so many records never trains.
pub(crate) const PARTS: u64 = 5;
/// What they are chosen by. It never changes, so that copies of a record and later campaigns agree.
pub(super) const CHOICE: &str = "fieldmark/v1/records that never train";
/// The slice that a record is known by, where it has one: the others are made of it.
pub(crate) const CLEAN: &str = "clean";

/// Whether a TorchScript campaign holds a record out. In a table, only numeric columns count.
pub(crate) fn never_trains(source: &Source) -> bool {
    is_held_out(source, &[])
}

/// Whether a head campaign holds a record out. In a table, the string columns among the model's input `columns` count too: otherwise
/// all rows of a table without numeric columns would be on the same side.
pub(crate) fn is_held_out(source: &Source, columns: &[String]) -> bool {
    if let Some(person) = &source.person {
        return is_person_held_out(person);
    }
    let mut hasher = blake3::Hasher::new_derive_key(CHOICE);
    match known_by(source) {
        Some(View::Numbers(numbers)) => {
            for number in numbers {
                #[expect(clippy::cast_possible_truncation, reason = "copies are often rounded")]
                hasher.update(&(*number as f32).to_le_bytes());
            }
            for text in columns.iter().filter_map(|column| source.attributes.get(column)) {
                hasher.update(blake3::hash(text.as_bytes()).as_bytes());
            }
        }
        // An image that was not decoded in time has no gradient, so it may count in neither part.
        Some(View::Picture(picture)) if picture.is_empty() => return false,
        Some(View::Picture(picture)) => {
            hasher.update(&picture.bytes);
        }
        Some(View::Text(text)) => {
            hasher.update(text.as_bytes());
        }
        Some(View::Query(query)) => {
            hasher.update(query.text.trim().as_bytes());
        }
        // No campaign trains on these.
        Some(View::Audio(_)) | None => {}
    }
    is_chosen(&hasher)
}

/// Whether a record's side is known. If its image was not decoded this time, it may be held out, so its other views must not train.
pub(crate) fn has_side(source: &Source) -> bool {
    source.person.is_some() || !matches!(known_by(source), Some(View::Picture(picture)) if picture.is_empty())
}

pub(super) fn known_by(source: &Source) -> Option<&View> {
    source.views.get(CLEAN).or_else(|| source.views.values().next())
}

/// The split of an additive campaign. A table may have few distinct rows, and its ids may be row numbers, so a row is known by its
/// cells, its label and the number of equal rows before it. Equal rows are interchangeable: adding a row anywhere adds one such row to
/// one part, and leaves the other part as it is.
pub(crate) struct RowSplit {
    keyed: blake3::Hasher,
    counts: HashMap<blake3::Hash, u32>,
}

impl RowSplit {
    /// The `secret` keeps companies from holding out the same rows.
    pub(crate) fn new(secret: &[u8; 32]) -> Self {
        Self {
            keyed: blake3::Hasher::new_keyed(&blake3::derive_key(CHOICE, secret)),
            counts: HashMap::new(),
        }
    }

    /// Whether the next row is held out.
    pub(crate) fn holds_out(
        &mut self,
        person: Option<PersonId>,
        cells: &[u16],
        label: Option<Label>,
    ) -> bool {
        if let Some(person) = &person {
            return is_person_held_out(person);
        }
        let label = match label {
            Some(Label::Class(class)) => class as u64,
            Some(Label::Value(value)) => value.to_bits(),
            None => u64::MAX,
        };
        let hasher = self.keyed.reset().update(&label.to_le_bytes());
        for cell in cells {
            hasher.update(&cell.to_le_bytes());
        }
        self.count().1
    }

    /// The side of the next row of a correction, given any digest of its inputs and label: whether it is in the selection, or `None`
    /// if it is not used. The first of equal rows follows `never_trains`, which later tasks repeat. The others are drawn one by one,
    /// because confidence intervals assume that.
    pub(crate) fn side(&mut self, row: Option<blake3::Hash>, never_trains: bool) -> Option<bool> {
        let Some(row) = row else {
            return Some(never_trains);
        };
        self.keyed
            .reset()
            .update(row.as_bytes())
            .update(&[u8::from(never_trains)]);
        match self.count() {
            (1, _) => Some(never_trains),
            (_, is_chosen) => (is_chosen || !never_trains).then_some(is_chosen),
        }
    }

    /// How often the row that was just hashed has occurred, and whether this occurrence is chosen.
    fn count(&mut self) -> (u32, bool) {
        let count = self.counts.entry(self.keyed.finalize()).or_default();
        *count = count.wrapping_add(1);
        (*count, is_chosen(self.keyed.update(&count.to_le_bytes())))
    }
}

/// Whether a campaign holds out all records of a person.
pub(super) fn is_person_held_out(person: &PersonId) -> bool {
    is_chosen(blake3::Hasher::new_derive_key(CHOICE).update(person.as_bytes()))
}

pub(super) fn is_chosen(hasher: &blake3::Hasher) -> bool {
    let mut first = [0; 8];
    hasher.finalize_xof().fill(&mut first);
    u64::from_le_bytes(first) % PARTS == 0
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use fieldmark_node_data::Target;

    use super::*;

    fn record(views: &[(&str, f64)]) -> Source {
        let view = |(slice, value): &(&str, f64)| ((*slice).to_owned().into(), View::Numbers(vec![*value]));
        Source {
            person: None,
            record_id: "r".to_owned(),
            target: Target::Class("yes".to_owned()),
            group: None,
            attributes: BTreeMap::new(),
            views: views.iter().map(view).collect(),
        }
    }

    #[test]
    fn a_fifth_of_all_records_never_trains_whatever_else_is_made_of_them() {
        let kept = |value: f64| never_trains(&record(&[("clean", value)]));
        let held_out = (0..5_000).filter(|value| kept(f64::from(*value))).count();
        assert!((900..1_100).contains(&held_out), "{held_out}");
        for value in (0..50).map(f64::from) {
            let darker = record(&[("bright", value * 2.0), ("clean", value), ("dark", value / 2.0)]);
            assert_eq!(never_trains(&darker), kept(value));
        }
    }

    /// With 40 combinations of inputs, holding out whole ones would give the mean a variance of about 50 times the assumed one.
    #[test]
    fn the_selection_of_a_table_with_few_distinct_rows_is_like_a_random_sample_of_its_rows() {
        let mut squares = 0.0;
        for company in 0..200_u8 {
            let (secret, mut selected) = ([company; 32], Vec::new());
            let mut split = RowSplit::new(&secret);
            for row in (0..40_u8).cycle().take(2_000) {
                let never_trains = is_chosen(blake3::Hasher::new_keyed(&secret).update(&[row]));
                let side = split.side(Some(blake3::hash(&[row])), never_trains);
                assert!(!(never_trains && side == Some(false)));
                selected.extend((side == Some(true)).then_some(f64::from(row % 2)));
            }
            let count = selected.len() as f64;
            squares += (selected.iter().sum::<f64>() / count - 0.5).powi(2) / (0.25 / count);
        }
        // A fifth of a finite table has 0.8 times that variance.
        assert!((0.6..1.0).contains(&(squares / 200.0)), "{squares}");
    }

    #[test]
    fn a_record_whose_clean_image_was_not_decoded_has_a_side_only_by_its_person() {
        let mut source = record(&[("clean", 1.0), ("dark", 0.5)]);
        assert!(has_side(&source));
        let undecoded = View::Picture(fieldmark_node_data::Picture::EMPTY);
        source.views.insert(CLEAN.to_owned().into(), undecoded);
        assert!(!has_side(&source));
        source.person = Some(PersonId::new([1; 16]));
        assert!(has_side(&source));
    }

    #[test]
    fn string_columns_split_a_table_only_if_the_model_reads_them() {
        let ticket = |number: u32| Source {
            attributes: [("message".to_owned(), format!("ticket {number}"))].into(),
            ..record(&[("clean", 1.0)])
        };
        let tickets: Vec<Source> = (0..1_000).map(ticket).collect();
        let held_out = |column: &str| {
            let columns = [column.to_owned()];
            tickets
                .iter()
                .filter(|ticket| is_held_out(ticket, &columns))
                .count()
        };
        assert!((140..260).contains(&held_out("message")));
        let by_numbers = never_trains(&record(&[("clean", 1.0)]));
        assert_eq!(held_out("priority"), usize::from(by_numbers) * tickets.len());
    }
}
