//! Keeps the names in a leaderboard's results for each site equal to those of its rows.

use super::Board;

impl Board {
    /// Applies the names of its rows to the results for each site. `before` is this leaderboard before the rows were renamed.
    pub fn rename_in_sites(&mut self, before: &Self) {
        let rows = before.models.iter().zip(&self.models);
        let names = Vec::from_iter(rows.map(|(old, new)| (old.name.clone(), new.name.clone())));
        if let Some(sites) = &mut self.sites {
            sites.rename(&names);
        }
    }
}
