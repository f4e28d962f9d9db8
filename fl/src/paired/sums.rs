//! Running sums from which means and variances follow, for rows that are grouped into source records.

/// The relative size below which a variance is rounding error.
const ROUNDING: f64 = 1e-10;

/// Sums of one value per row.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Sums {
    sum: f64,
    squares: f64,
    /// The sum over the current record.
    open: f64,
    /// Over closed records: the squares of their sums, and their sums times their numbers of rows.
    record_squares: f64,
    record_weighted: f64,
}

/// A mean, and the sums of squares around it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Centred {
    pub(super) mean: f64,
    /// Of single rows.
    pub(super) rows: f64,
    /// Of the sums of records.
    pub(super) records: f64,
}

impl Sums {
    pub(super) fn add(&mut self, value: f64) {
        self.sum += value;
        self.squares += value * value;
        self.open += value;
    }

    /// Ends the current record, which has so many rows.
    pub(super) fn close(&mut self, rows: f64) {
        self.record_squares += self.open * self.open;
        self.record_weighted += self.open * rows;
        self.open = 0.0;
    }

    /// Takes the current rows out of the sums of records, because they are summed by person.
    pub(super) fn detach(&mut self) {
        self.open = 0.0;
    }

    pub(super) fn sum(&self) -> f64 {
        self.sum
    }

    pub(super) fn squares(&self) -> f64 {
        self.squares
    }

    pub(super) fn open(&self) -> f64 {
        self.open
    }

    /// `ones` holds the value 1 for each of the same rows.
    pub(super) fn centred(mut self, ones: &Self) -> Centred {
        let mut ones = *ones;
        self.close(ones.open);
        ones.close(ones.open);
        let mean = self.sum / ones.sum;
        let rows = self.squares - mean * self.sum;
        let records =
            self.record_squares - 2.0 * mean * self.record_weighted + mean * mean * ones.record_squares;
        Centred {
            mean,
            rows: if rows <= ROUNDING * self.squares {
                0.0
            } else {
                rows
            },
            records: records.max(0.0),
        }
    }
}

/// A row's squared error, squared target, target, and 1; or the sums of these.
pub(super) type Terms = [f64; 4];

/// Sums for R² and its standard error.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Explained {
    /// Subtracted from all targets, so that a large mean does not cost their variance its precision.
    shift: Option<f64>,
    models: Vec<Products>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Products {
    total: Terms,
    /// Of the current record.
    open: Terms,
    /// Over closed records: the products of any two of their terms.
    products: [Terms; 4],
}

impl Products {
    fn close(&mut self) {
        let open = std::mem::take(&mut self.open);
        for ((products, total), first) in self.products.iter_mut().zip(&mut self.total).zip(open) {
            *total += first;
            products
                .iter_mut()
                .zip(open)
                .for_each(|(product, second)| *product += first * second);
        }
    }
}

impl Explained {
    pub(super) fn new(models: usize) -> Self {
        Self {
            shift: None,
            models: vec![Products::default(); models],
        }
    }

    pub(super) fn add(&mut self, target: f64, errors: &[f64]) {
        let target = target - *self.shift.get_or_insert(target);
        for (model, error) in self.models.iter_mut().zip(errors) {
            let terms = [error * error, target * target, target, 1.0];
            model
                .open
                .iter_mut()
                .zip(terms)
                .for_each(|(sum, term)| *sum += term);
        }
    }

    pub(super) fn close(&mut self) {
        self.models.iter_mut().for_each(Products::close);
    }

    /// Moves the current rows to a person's sums, by model.
    pub(super) fn detach(&mut self, person: &mut Vec<Terms>) {
        person.reserve_exact(self.models.len() - person.len());
        person.resize(self.models.len(), Terms::default());
        for (model, own) in self.models.iter_mut().zip(person) {
            for ((total, own), term) in model
                .total
                .iter_mut()
                .zip(own)
                .zip(std::mem::take(&mut model.open))
            {
                *total += term;
                *own += term;
            }
        }
    }

    /// R² and its standard error, given the sums of each person; `None` if the target is constant.
    pub(super) fn r_squared(&self, model: usize, persons: impl Iterator<Item = Terms>) -> Option<(f64, f64)> {
        self.models.get(model)?.r_squared(persons)
    }

    /// The same if every person has the same weight.
    pub(super) fn r_squared_over(persons: impl Iterator<Item = Terms> + Clone) -> Option<(f64, f64)> {
        let (means, mut sums) = (
            persons.map(|terms| terms.map(|term| term / terms[3])),
            Products::default(),
        );
        for terms in means.clone() {
            sums.total
                .iter_mut()
                .zip(terms)
                .for_each(|(total, term)| *total += term);
        }
        sums.r_squared(means)
    }
}

impl Products {
    /// The standard error is linearised for records. Persons are left out one at a time.
    fn r_squared(mut self, persons: impl Iterator<Item = Terms>) -> Option<(f64, f64)> {
        self.close();
        let [errors, squares, targets, rows] = self.total;
        let mean = targets / rows;
        let spread = squares - mean * targets;
        let left = errors / spread;
        // A record's influence is its squared errors minus `left` times its squared distances from the mean.
        let weights = [1.0, -left, 2.0 * left * mean, -left * mean * mean];
        let dot = |terms: Terms| {
            terms
                .iter()
                .zip(weights)
                .map(|(term, weight)| term * weight)
                .sum::<f64>()
        };
        let without = |terms: Terms| {
            let [own_errors, own_squares, own_targets, own_rows] = terms;
            let rest = squares - own_squares - (targets - own_targets).powi(2) / (rows - own_rows).max(1.0);
            match rest > ROUNDING * squares {
                true => (left - (errors - own_errors) / rest) * spread,
                false => dot(terms),
            }
        };
        let records = dot(self.products.map(dot)).max(0.0);
        let influence = persons.fold(records, |sum, terms| sum + without(terms).powi(2));
        (spread > 0.0).then(|| (1.0 - left, influence.sqrt() / spread))
    }
}
