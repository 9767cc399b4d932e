//! A group's lag, summarized over its vgroups.

use std::cmp::Reverse;

use engine::GroupVgroup;
use maud::{Output, ToHtml, html};

use crate::ui::format;

/// The lag in the vgroups that know it, and how many do not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Lag {
    /// `None` if no vgroup knows it.
    pub versions: Option<u64>,
    /// The rows in those versions, where they can be counted.
    pub rows: u64,
    /// Whether a vgroup knows the versions but not the rows.
    pub has_uncounted_rows: bool,
    pub offline: usize,
    /// Vgroups in which the group has no position yet.
    pub without_offset: usize,
    /// Versions lost to retention or truncation, and unread rows of dropped tables.
    pub lost: u64,
}

impl Lag {
    pub fn of(vgroups: &[GroupVgroup]) -> Self {
        let mut lag = Self::default();
        for part in vgroups {
            let Ok(progress) = &part.progress else {
                lag.offline += 1;
                continue;
            };
            lag.lost = lag.lost.saturating_add(progress.skipped);
            lag.rows = lag.rows.saturating_add(progress.lag_rows.unwrap_or(0));
            lag.has_uncounted_rows |= progress.lag.is_some() && progress.lag_rows.is_none();
            match progress.lag {
                Some(versions) => lag.versions = Some(versions.saturating_add(lag.versions.unwrap_or(0))),
                None => lag.without_offset += 1,
            }
        }
        lag
    }

    /// Sorts the worst first.
    pub fn rank(self) -> impl Ord {
        Reverse((self.offline > 0, self.versions))
    }

    /// What the figure leaves out.
    pub fn caveat(self) -> Option<String> {
        match (self.offline, self.without_offset) {
            (0, 0) => None,
            (0, count) => Some(format!("no offset in {}", counted(count, "vgroup"))),
            (count, _) => Some(format!("{} offline", counted(count, "vgroup"))),
        }
    }

    /// The figure in rows, or `None` if nothing is known of it.
    pub fn rows_text(self) -> Option<String> {
        format::sum(self.rows, self.caveat().is_none() && !self.has_uncounted_rows)
    }

    fn text(self) -> String {
        match (self.versions, self.offline) {
            (None, 0) => "no offset".to_owned(),
            (None | Some(0), 1..) => "unknown".to_owned(),
            (Some(versions), 0) if self.without_offset == 0 => format::count(versions),
            (Some(versions), _) => format!("≥ {}", format::count(versions)),
        }
    }
}

impl ToHtml for Lag {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! { span title=[self.caveat()] { (self.text()) } });
    }
}

/// `1 vgroup`, `1,200 vgroups`
pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{} {noun}{}", format::count(count as u64), if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use engine::VgroupProgress;
    use model::{Error, Result, VgroupId};

    use super::*;

    fn lag(parts: &[Result<Option<u64>>]) -> Lag {
        Lag::of(&Vec::from_iter(parts.iter().cloned().map(|part| GroupVgroup {
            vgroup: VgroupId(2),
            consumer: None,
            position: None,
            progress: part.map(|lag| VgroupProgress { lag, ..VgroupProgress::default() }),
        })))
    }

    #[test]
    fn a_partial_sum_is_never_shown_as_the_lag() {
        let offline = || Err(Error::not_leader(2, None));
        assert_eq!(lag(&[Ok(Some(1_000)), Ok(Some(5))]).text(), "1,005");
        assert_eq!(lag(&[Ok(Some(7)), offline()]).text(), "≥ 7");
        assert_eq!(lag(&[Ok(Some(0)), offline()]).text(), "unknown");
        assert_eq!(lag(&[Ok(Some(0)), Ok(None)]).text(), "≥ 0");
        assert_eq!(lag(&[Ok(None)]).text(), "no offset");
        let ranks = [offline(), Ok(Some(9)), Ok(Some(0)), Ok(None)].map(|part| lag(&[part]).rank());
        assert!(ranks.is_sorted());
    }

    #[test]
    fn rows_that_cannot_be_counted_make_the_sum_a_lower_bound() {
        let text = |parts: &[(Option<u64>, Option<u64>)]| {
            let part = |&(lag, lag_rows): &(Option<u64>, Option<u64>)| GroupVgroup {
                vgroup: VgroupId(2),
                consumer: None,
                position: None,
                progress: Ok(VgroupProgress { lag, lag_rows, ..VgroupProgress::default() }),
            };
            Lag::of(&Vec::from_iter(parts.iter().map(part))).rows_text()
        };
        assert_eq!(text(&[(Some(1), Some(1_000)), (Some(2), Some(5))]).as_deref(), Some("1,005"));
        assert_eq!(text(&[(Some(0), Some(0))]).as_deref(), Some("0"));
        assert_eq!(text(&[(Some(1), Some(7)), (Some(2), None)]).as_deref(), Some("≥ 7"));
        assert_eq!(text(&[(Some(1), Some(7)), (None, None)]).as_deref(), Some("≥ 7"));
        assert_eq!(text(&[(Some(0), Some(0)), (Some(2), None)]), None);
    }
}
