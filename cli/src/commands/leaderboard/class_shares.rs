//! Each class's joint share beside the range that the data contract expects, for leaderboards and campaigns.

use fieldmark_api::boards::ClassShare;

use crate::text;

/// Nothing if the contract states no shares. `of` names the labelled records that were counted.
pub(in crate::commands) fn shares_text(shares: &[ClassShare], of: &str) -> Option<String> {
    let row = |share: &ClassShare| {
        let [lo, hi] = [share.share.lo, share.share.hi].map(|end| 100.0 * end.to_f64());
        let expected = share.expected_text().unwrap_or_else(|| "–".to_owned());
        vec![
            share.class.clone(),
            format!("{} [{lo:.1}%, {hi:.1}%]", share.share_text()),
            expected + if share.outside { " (outside)" } else { "" },
        ]
    };
    let rows = Vec::from_iter(shares.iter().map(row));
    let share = format!("share of labelled {of} [95% CI]");
    (!rows.is_empty()).then(|| text::table(&["class", &share, "expected"], &rows))
}
