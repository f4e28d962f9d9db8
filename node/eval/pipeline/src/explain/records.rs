//! The records that are looked at: some of all, evenly spread, and those that the user names.

use fieldmark_explain::Example;
use fieldmark_results::CommandError;

/// Ids that an error gives as examples.
const IDS_TOLD: usize = 3;
/// Bytes of views from which on only every second record is kept.
const BYTES_MAX: usize = 1 << 30;

/// Takes a dataset's records one by one, and keeps few.
pub(super) struct Records {
    /// For the whole dataset, and as background.
    pub(super) some: Vec<Example>,
    /// In the order of the data.
    pub(super) named: Vec<Example>,
    /// The ids that were named and have not come yet.
    wanted: Vec<String>,
    first_ids: Vec<String>,
    all: usize,
    limit: usize,
    /// Of the views of `some`.
    bytes: usize,
}

impl Records {
    /// For a dataset of `all` records, of which `limit` are kept beside those that are wanted.
    pub(super) fn new(wanted: &[String], all: usize, limit: usize) -> Self {
        Self {
            some: Vec::new(),
            named: Vec::new(),
            wanted: wanted.to_vec(),
            first_ids: Vec::new(),
            all: all.max(1),
            limit: limit.min(all),
            bytes: 0,
        }
    }

    /// Takes the record at a place; it is made only if it is kept.
    pub(super) fn offer(&mut self, at: usize, id: &str, make: impl FnOnce() -> Option<Example>) {
        if at < IDS_TOLD {
            self.first_ids.push(format!("'{id}'"));
        }
        // Files are often sorted, so the first ones would not do.
        let is_drawn = at * self.limit / self.all != (at + 1) * self.limit / self.all;
        let is_named = self.wanted.iter().any(|wanted| means(wanted, id));
        let Some(example) = (is_drawn || is_named).then(make).flatten() else {
            return;
        };
        if is_named {
            self.wanted.retain(|wanted| !means(wanted, id));
            self.named.push(example.clone());
        }
        if is_drawn {
            self.bytes += bytes(&example);
            self.some.push(example);
        }
        if self.bytes > BYTES_MAX {
            self.some = std::mem::take(&mut self.some).into_iter().step_by(2).collect();
            self.bytes = self.some.iter().map(bytes).sum();
            self.limit = self.limit.div_ceil(2);
        }
    }

    /// Whether no further record would be kept.
    pub(super) fn has_enough(&self) -> bool {
        self.limit == 0 && self.wanted.is_empty()
    }

    /// That every named record has come; `within` says where it was looked for.
    pub(super) fn complete(self, within: &str) -> Result<Self, CommandError> {
        match self.wanted.first() {
            None => Ok(self),
            Some(id) => Err(CommandError::not_found(format!(
                "{within} has no record '{id}'; example ids: {} (set the id column with --id)",
                self.first_ids.join(", ")
            ))),
        }
    }

    /// That not all records are looked at.
    pub(super) fn describe(&self) -> Option<String> {
        let (some, all) = (self.some.len(), self.all);
        (self.limit < all).then(|| format!("using {some} of {all} records, evenly spaced (--limit)"))
    }
}

/// Rows without an id are called `line 7` or `row 7`, for which the number is enough.
fn means(wanted: &str, id: &str) -> bool {
    ["", "line ", "row "]
        .iter()
        .any(|word| id.strip_prefix(word) == Some(wanted))
}

fn bytes(example: &Example) -> usize {
    let others = example.views.iter().map(|(_, view)| view.bytes());
    example.input.view.bytes() + others.sum::<usize>()
}
