//! Who is admitted: limits, holds, refunds, windows, periods, earlier spending and damage.

use fieldmark_fl::privacy::{Delta, Epsilon, Relation};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::machine::Store as _;

use super::*;

const NAME: &str = "patients";
/// 31 December 2026 and 1 January 2027, at noon.
const DECEMBER_MS: u64 = 1_798_718_400_000;
const JANUARY_MS: u64 = DECEMBER_MS + 86_400_000;

struct Books {
    store: MemoryStore,
    now: u64,
}

fn filter(relation: Relation) -> Filter {
    Filter::new(relation, Epsilon::new(4.0).unwrap(), Delta::new(1e-6).unwrap()).unwrap()
}

/// So many tenths of the limit.
fn tenths(count: u64) -> Rho {
    Rho::from_units(filter(Relation::AddOrRemoveOnePerson).limit().units() / 10 * count)
}

fn persons(numbers: &[u8]) -> Vec<PersonId> {
    numbers
        .iter()
        .map(|number| PersonId::new([*number; 16]))
        .collect()
}

impl Books {
    fn new(period: Option<Period>) -> Self {
        let (mut store, mut writes) = (MemoryStore::default(), Batch::new());
        budgets::put_filter(&mut writes, NAME, &filter(Relation::AddOrRemoveOnePerson));
        Population::create(&mut writes, NAME, period);
        store.commit(&writes).unwrap();
        Self {
            store,
            now: DECEMBER_MS,
        }
    }

    /// Changes the population as one command does.
    fn change<T>(&mut self, change: impl FnOnce(&mut Population, &MemoryStore, &mut Batch) -> T) -> T {
        let (mut population, mut writes) = (
            Population::named(&self.store, NAME, self.now).unwrap().unwrap(),
            Batch::new(),
        );
        let result = change(&mut population, &self.store, &mut writes);
        population.save(&mut writes);
        budgets::put_filter(&mut writes, NAME, &population.filter);
        self.store.commit(&writes).unwrap();
        result
    }

    /// The terms of a task of its own series, whose hold lasts a second.
    fn terms(&self, task: u8, cost: u64) -> Terms {
        let key = ContentHash::new([task; 32]);
        Terms {
            key,
            scope: None,
            series: key,
            windows_max: None,
            at_ms: self.now,
            hold: tenths(cost),
            until_ms: self.now + 1_000,
        }
    }

    /// Returns those who are admitted.
    fn hold(&mut self, terms: &Terms, numbers: &[u8]) -> Vec<u8> {
        let admitted = self.change(|population, store, writes| {
            let number = population.hold(terms).unwrap();
            population
                .gate(number)
                .unwrap()
                .admit(store, writes, &persons(numbers))
                .unwrap()
        });
        numbers
            .iter()
            .zip(admitted)
            .filter(|(_, is_in)| *is_in)
            .map(|(number, _)| *number)
            .collect()
    }

    fn charge(&mut self, terms: &Terms, numbers: &[u8]) -> Vec<u8> {
        let admitted = self.hold(terms, numbers);
        self.change(|population, _, _| {
            let (id, mut filter) = (*terms.key.as_bytes(), population.filter.clone());
            filter.reserve(id, terms.hold).unwrap();
            let (number, _) = population.find(&terms.key).unwrap();
            population.pay((number, false), id, filter).unwrap();
        });
        admitted
    }

    fn task(&mut self, task: u8, cost: u64, numbers: &[u8]) -> Vec<u8> {
        self.charge(&self.terms(task, cost), numbers)
    }
}

#[test]
fn whoever_cannot_afford_a_task_is_left_out_and_new_persons_bring_their_budget() {
    let mut books = Books::new(None);
    assert_eq!(books.task(1, 6, &[1, 2]), [1, 2]);
    assert_eq!(books.task(2, 6, &[2, 3]), [3]);
    assert_eq!(books.task(3, 4, &[1, 2, 3, 4]), [1, 2, 3, 4]);
    books.now += 100 * 365 * 86_400_000;
    assert_eq!(books.task(4, 1, &[1, 2, 3, 4, 5]), [4, 5]);
}

#[test]
fn a_hold_counts_until_it_lapses_or_is_replaced_and_a_refund_reaches_everyone() {
    let mut books = Books::new(None);
    let attempt = |books: &Books, task| Terms {
        scope: Some(RecordId::new([7; 32])),
        ..books.terms(task, 6)
    };
    assert_eq!(books.hold(&attempt(&books, 1), &[1]), [1]);
    assert_eq!(
        books.hold(&attempt(&books, 1), &[1]),
        [1],
        "entering twice costs nothing"
    );
    assert_eq!(books.hold(&attempt(&books, 2), &[1]), [1]);
    assert_eq!(books.task(3, 6, &[1]), [0u8; 0]);
    books.now += 1_000;
    assert_eq!(books.task(4, 6, &[1, 2]), [1, 2]);
    books.now -= 1_000;
    assert!(
        books.change(|population, _, _| population.gate(1).is_err()),
        "a clock that goes back revives the hold"
    );
    books.change(|population, _, _| population.filter.refund(&[4; 32]).unwrap());
    assert_eq!(books.task(5, 10, &[1, 2]), [1, 2]);
}

#[test]
fn a_person_enters_only_so_many_windows_of_a_series() {
    let mut books = Books::new(None);
    let mut window = |task, numbers: &[u8]| {
        let series = ContentHash::new([9; 32]);
        books.charge(
            &Terms {
                series,
                windows_max: Some(2),
                ..books.terms(task, 1)
            },
            numbers,
        )
    };
    assert_eq!(
        [window(1, &[1]), window(2, &[1, 2]), window(3, &[1, 2, 3])],
        [vec![1], vec![1, 2], vec![2, 3]]
    );
}

#[test]
fn a_period_starts_the_budget_again_but_a_clock_that_goes_back_does_not() {
    let mut books = Books::new(Some(Period::Year));
    assert_eq!(books.task(1, 10, &[1]), [1]);
    books.now = JANUARY_MS;
    assert_eq!(books.task(2, 10, &[1, 2]), [1, 2]);
    books.now = DECEMBER_MS;
    assert_eq!(books.task(3, 1, &[1, 2, 3]), [3]);
}

#[test]
fn k_records_of_an_earlier_source_cost_k_squared_and_unknown_persons_cost_everyone() {
    let mut books = Books::new(None);
    books.change(|_, _, writes| {
        let mut ward = filter(Relation::AddOrRemoveOneRecord);
        ward.reserve([1; 32], tenths(1)).unwrap();
        budgets::put_filter(writes, "ward", &ward);
    });
    for (person, records) in [(1, 1), (2, 2), (2, 1), (3, 3)] {
        books.change(|population, store, writes| {
            let number = population.carry("ward", Some(records)).unwrap();
            visit(store, NAME, &persons(&[person]), Some(writes), |_, _| {
                Some(number)
            })
            .unwrap();
        });
    }
    assert_eq!(books.task(1, 6, &[1, 2, 3]), [1, 2]);
    books.change(|population, _, _| population.carry("ward", None).unwrap());
    assert_eq!(books.task(2, 3, &[1, 4]), [4]);
    assert_eq!(books.task(3, 10, &[5]), [0u8; 0]);
}

#[test]
fn what_cannot_be_read_counts_as_spent() {
    let mut books = Books::new(None);
    books.change(|_, _, writes| writes.put(Column::Meta, page_key(NAME, &[1, 1]), "damaged"));
    assert_eq!(books.task(1, 1, &[1, 2]), [2]);
    books.change(|_, _, writes| writes.put(Column::Meta, "persons/l/patients", "damaged"));
    assert_eq!(
        Population::named(&books.store, NAME, 0)
            .unwrap()
            .unwrap_err()
            .code,
        "budget"
    );
}

#[test]
fn the_form_states_the_largest_charges_over_all_periods_without_holds() {
    let mut books = Books::new(Some(Period::Year));
    books.task(1, 8, &[1, 2]);
    books.now = JANUARY_MS;
    books.task(2, 5, &[2, 3]);
    let held = books.terms(3, 2);
    books.hold(&held, &[2]);
    let charged = crate::privacy::exposure::charged(&books.store, NAME);
    assert_eq!(charged.unwrap(), Some(tenths(13)));
}

#[test]
fn after_a_refund_persons_still_pay_for_the_send_time_and_may_enter_another_window() {
    let mut books = Books::new(None);
    let first = Terms {
        windows_max: Some(1),
        ..books.terms(1, 5)
    };
    books.hold(&first, &[1, 2]);
    books.change(|population, _, _| {
        let mut filter = population.filter.clone();
        filter.reserve([1; 32], tenths(4)).unwrap();
        filter.reserve([9; 32], tenths(1)).unwrap();
        population.add_time_charge(0, ContentHash::new([9; 32]));
        population.pay((0, false), [1; 32], filter).unwrap();
        population.filter.refund(&[1; 32]).unwrap();
        assert!(population.gate(0).is_err());
    });
    assert_eq!(books.task(2, 10, &[1, 3]), [3]);
    let second = Terms {
        key: ContentHash::new([3; 32]),
        ..first
    };
    assert_eq!(books.charge(&second, &[1, 2]), [1, 2]);
}

#[test]
fn persons_who_were_left_out_of_a_result_pay_nothing_and_may_enter_another_window() {
    let mut books = Books::new(None);
    let first = Terms {
        windows_max: Some(1),
        ..books.terms(1, 10)
    };
    let second = Terms {
        key: ContentHash::new([2; 32]),
        ..first.clone()
    };
    assert_eq!(books.charge(&first, &[1, 2]), [1, 2]);
    books.change(|population, _, _| {
        population.filter.commit(&[1; 32]).unwrap();
        population.filter.refund(&[1; 32]).unwrap();
    });
    assert_eq!(books.charge(&second, &[1, 2]), [1, 2]);
}
