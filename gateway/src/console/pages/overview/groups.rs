//! Judges consumer groups, and lists those that are most behind.

use std::cmp::Reverse;

use maud::{Markup, html};

use super::facts::{Facts, Group, Trend, counted};
use crate::console::history::History;
use crate::console::ui::chart::sparkline;
use crate::console::ui::{self, Section, Tone, format};

const GROUPS_SHOWN: usize = 5;
/// A healthy group stays below this age of unread records, although members report their positions only every 3 s.
const HEALTHY_AGE_MS: u64 = 10_000;
/// From this age on, a lag that does not fall is a problem.
const BEHIND_AGE_MS: u64 = 60_000;
/// The share of the retention period from which unread records are at risk.
const AT_RISK_PERCENT: u64 = 80;

/// How a group is doing, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    LostRecords,
    AtRisk,
    FallingBehind,
    Behind,
    NoMembers,
    /// It has lost records, and has kept up since.
    HadGap,
    CatchingUp,
    Unknown,
    Active,
    Idle,
}

impl Verdict {
    pub fn of(Group { backlog, trend }: &Group) -> Self {
        let has_members = !backlog.owners.is_empty();
        // Ages are looked up only for the largest lags.
        let is_older = |ms| backlog.versions > 0 && backlog.oldest_ms.map_or(!has_members, |age| age >= ms);
        let is_late = is_older(HEALTHY_AGE_MS);
        // A new group that reads from the earliest record is behind, but needs no attention while it gains.
        let is_stalled = !has_members || matches!(trend, Trend::Growing | Trend::Steady);
        let is_expiring = (backlog.oldest_ms.zip(backlog.retention_ms))
            .is_some_and(|(age, retention)| age >= retention / 100 * AT_RISK_PERCENT);
        match trend {
            _ if backlog.skipped > 0 && (!has_members || is_late && is_stalled) => Self::LostRecords,
            _ if is_late && is_stalled && is_expiring => Self::AtRisk,
            _ if is_late && !has_members => Self::NoMembers,
            Trend::Growing if is_late => Self::FallingBehind,
            Trend::Steady if is_older(BEHIND_AGE_MS) => Self::Behind,
            _ if backlog.skipped > 0 => Self::HadGap,
            Trend::Falling if is_late => Self::CatchingUp,
            _ if backlog.vgroups_unknown > 0 => Self::Unknown,
            _ if has_members => Self::Active,
            _ => Self::Idle,
        }
    }

    pub const fn tone(self) -> Tone {
        match self {
            Self::LostRecords | Self::AtRisk => Tone::Bad,
            Self::FallingBehind | Self::Behind | Self::NoMembers => Tone::Warning,
            Self::HadGap | Self::CatchingUp | Self::Unknown | Self::Idle => Tone::Neutral,
            Self::Active => Tone::Good,
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Self::LostRecords => "Lost records",
            Self::AtRisk => "At risk",
            Self::FallingBehind => "Falling behind",
            Self::Behind => "Behind",
            Self::NoMembers => "No members",
            Self::HadGap => "Had a gap",
            Self::CatchingUp => "Catching up",
            Self::Unknown => "Unknown",
            Self::Active => "Active",
            Self::Idle => "Idle",
        }
    }
}

/// The groups by severity, then by lag.
pub(super) fn worst_first(groups: &[Group]) -> Vec<(Verdict, &Group)> {
    let mut judged = Vec::from_iter(groups.iter().map(|group| (Verdict::of(group), group)));
    judged
        .sort_by_key(|(verdict, group)| (verdict.tone().min(Tone::Neutral), Reverse(group.backlog.versions)));
    judged
}

pub(super) fn href(group: &Group) -> String {
    ui::href("/console/group", &[("topic", &group.backlog.topic), ("name", &group.backlog.group)])
}

pub(super) fn card(facts: &Facts, history: &History) -> Markup {
    let topics = Section::Topics.path();
    html! {
        section #groups .card aria-label="Consumer groups" {
            div.heading {
                h2 { "Consumer groups, most behind first" }
                @if let Some(groups) = facts.groups.as_ref().filter(|groups| !groups.is_empty()) {
                    div.actions { a href=(topics) { (counted(groups.len() as u64, "group")) } }
                }
            }
            @match facts.groups.as_deref() {
                None => (ui::empty("Unknown", "The groups appear when the mnode answers again.")),
                Some([]) => (ui::empty("No consumer groups", html! {
                    a href=(topics) { "Create a topic" }
                    ", then read it with " code { "tidemark subscribe" } " or the SDK."
                })),
                Some(groups) => (ui::table("Groups that are most behind", &HEADINGS, html! {
                    @for (verdict, group) in worst_first(groups).into_iter().take(GROUPS_SHOWN) {
                        (row(verdict, group, history))
                    }
                })),
            }
        }
    }
}

const HEADINGS: [&str; 5] = ["Group and topic", "State", "#Lag (versions)", "#Oldest unread", "Trend"];

fn row(verdict: Verdict, group: &Group, history: &History) -> Markup {
    let backlog = &group.backlog;
    let versions = format::count(backlog.versions);
    html! {
        tr data-key=(href(group)) {
            td.name {
                a href=(href(group)) title=(backlog.group) { (backlog.group) }
                div.muted title=(backlog.topic) { (backlog.topic) }
            }
            td { (ui::badge(verdict.tone(), verdict.label())) }
            td.number {
                @match (backlog.vgroups_unknown, backlog.versions) {
                    (0, _) if backlog.has_position => (versions),
                    (_, 0) => "–",
                    _ => { "at least " (versions) },
                }
            }
            td.number { (backlog.oldest_ms.map_or_else(|| "–".to_owned(), format::duration)) }
            // A sparkline has its own scale, on which a small, harmless lag would look alarming.
            td { @if verdict < Verdict::Active { (sparkline(&history.lag(&backlog.topic, &backlog.group))) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use engine::GroupBacklog;
    use model::ConsumerId;

    use super::Trend::{Falling, Growing, Steady, Unknown};
    use super::*;

    fn backlog(members: u64, versions: u64, age_s: u64) -> GroupBacklog {
        GroupBacklog {
            owners: (0..members).map(ConsumerId).collect(),
            versions,
            has_position: true,
            oldest_ms: (versions > 0).then_some(age_s * 1_000),
            retention_ms: Some(3_600_000),
            ..GroupBacklog::default()
        }
    }

    fn verdict(backlog: GroupBacklog, trend: Trend) -> Verdict {
        Verdict::of(&Group { backlog, trend })
    }

    #[test]
    fn a_healthy_group_raises_no_alarm() {
        assert_eq!(verdict(backlog(1, 90_000, 4), Growing), Verdict::Active);
        assert_eq!(verdict(backlog(1, 50, 30), Steady), Verdict::Active);
        assert_eq!(verdict(backlog(0, 0, 0), Steady), Verdict::Idle);
        // Its only member is restarting.
        assert_eq!(verdict(backlog(0, 20, 5), Growing), Verdict::Idle);
        // It has just started at the earliest record.
        assert_eq!(verdict(backlog(1, 90_000, 3_700), Unknown), Verdict::Active);
        assert_eq!(verdict(backlog(1, 80_000, 3_500), Falling), Verdict::CatchingUp);
        assert_eq!(
            verdict(GroupBacklog { retention_ms: Some(1_000), ..backlog(1, 9, 3) }, Steady),
            Verdict::Active
        );
    }

    #[test]
    fn a_group_is_behind_when_its_unread_records_age() {
        assert_eq!(verdict(backlog(0, 1, 10), Unknown), Verdict::NoMembers);
        assert_eq!(
            verdict(GroupBacklog { oldest_ms: None, ..backlog(0, 1, 0) }, Unknown),
            Verdict::NoMembers
        );
        assert_eq!(verdict(backlog(2, 500, 10), Growing), Verdict::FallingBehind);
        assert_eq!(verdict(backlog(2, 500, 60), Steady), Verdict::Behind);
        assert_eq!(verdict(backlog(2, 500, 2_880), Steady), Verdict::AtRisk);
        assert_eq!(
            verdict(GroupBacklog { retention_ms: None, ..backlog(0, 5, 9_999) }, Steady),
            Verdict::NoMembers
        );
    }

    #[test]
    fn gaps_and_offline_vgroups_are_not_hidden_by_a_lag_of_zero() {
        assert_eq!(verdict(GroupBacklog { skipped: 3, ..backlog(0, 0, 0) }, Steady), Verdict::LostRecords);
        assert_eq!(verdict(GroupBacklog { skipped: 3, ..backlog(1, 0, 0) }, Steady), Verdict::HadGap);
        assert_eq!(
            verdict(GroupBacklog { vgroups_unknown: 1, ..backlog(1, 0, 0) }, Steady),
            Verdict::Unknown
        );
    }
}
