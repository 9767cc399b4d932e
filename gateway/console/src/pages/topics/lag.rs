//! A group's lag, summarized over its vgroups.

use std::cmp::Reverse;

use engine::GroupVgroup;
use maud::{Markup, Render, html};

use crate::ui::format;

/// The lag in the vgroups that know it, and how many do not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Lag {
    /// `None` if no vgroup knows it.
    pub versions: Option<u64>,
    pub offline: usize,
    /// Vgroups in which the group has no position yet.
    pub without_offset: usize,
    /// Versions lost to retention or truncation.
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

    fn text(self) -> String {
        match (self.versions, self.offline) {
            (None, 0) => "no offset".to_owned(),
            (None | Some(0), 1..) => "unknown".to_owned(),
            (Some(versions), 0) if self.without_offset == 0 => format::count(versions),
            (Some(versions), _) => format!("≥ {}", format::count(versions)),
        }
    }
}

impl Render for Lag {
    fn render(&self) -> Markup {
        html! { span title=[self.caveat()] { (self.text()) } }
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
}
