//! Judges consumer groups, so that every page says the same about a group.

use engine::{ConsumerRow, GroupBacklog};
use maud::{Output, ToHtml};

use super::history::History;
use super::ui::{Tone, badge};

/// A healthy group stays below this age of unread records, although members report their positions only every 3 s.
const HEALTHY_AGE_MS: u64 = 10_000;
/// From this age on, a lag that does not fall is a problem.
const BEHIND_AGE_MS: u64 = 60_000;
/// Unread records are at risk for this share of the time for which they are kept, but at most for their last day.
const AT_RISK_PERCENT: u64 = 20;
const AT_RISK_MS_MAX: u64 = 86_400_000;
/// The time over which a lag counts as growing or falling.
const TREND_WINDOW_MS: i64 = 60_000;
/// Members report their positions every 3 s, so a shorter time shows only that rhythm.
const TREND_SPAN_MIN_MS: i64 = 6_000;

/// A poll that waits for a message counts as polling, so a longer pause is the application's.
const POLL_PAUSE_MS_MAX: i64 = 60_000;

/// What a verdict is based on.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub backlog: GroupBacklog,
    pub trend: Trend,
    /// The time until its oldest unread message is deleted.
    pub expires_in_ms: Option<u64>,
}

/// Where a group's lag is heading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Trend {
    #[default]
    Unknown,
    Growing,
    Steady,
    Falling,
}

/// How a group is doing, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    LostRecords,
    AtRisk,
    FallingBehind,
    Behind,
    NoMembers,
    /// It has lost records, and has kept up since.
    HadLoss,
    CatchingUp,
    Unknown,
    Active,
    Idle,
}

impl Verdict {
    pub fn of(Group { backlog, trend, expires_in_ms }: &Group) -> Self {
        let has_members = !backlog.owners.is_empty();
        // A lag without an age consists of records that have not been checked yet, and may hold nothing for the group.
        let is_older = |ms| backlog.oldest_ms.is_some_and(|age| age >= ms);
        let is_late = is_older(HEALTHY_AGE_MS);
        // A new group that reads from the earliest record is behind, but needs no attention while it gains.
        let is_stalled = !has_members || matches!(trend, Trend::Growing | Trend::Steady);
        let is_expiring = (backlog.oldest_ms.zip(*expires_in_ms))
            .is_some_and(|(age, left)| is_at_risk(left, age.saturating_add(left)));
        match trend {
            _ if backlog.skipped > 0 && (!has_members || is_late && is_stalled) => Self::LostRecords,
            _ if is_late && is_stalled && is_expiring => Self::AtRisk,
            _ if is_late && !has_members => Self::NoMembers,
            Trend::Growing if is_late => Self::FallingBehind,
            Trend::Steady if is_older(BEHIND_AGE_MS) => Self::Behind,
            _ if backlog.skipped > 0 => Self::HadLoss,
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
            Self::HadLoss | Self::CatchingUp | Self::Unknown | Self::Idle => Tone::Neutral,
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
            Self::HadLoss => "Had a loss",
            Self::CatchingUp => "Catching up",
            Self::Unknown => "Unknown",
            Self::Active => "Active",
            Self::Idle => "Idle",
        }
    }
}

impl ToHtml for Verdict {
    fn append_html_to(&self, output: &mut Output) {
        output.push(badge(self.tone(), self.label()));
    }
}

impl Group {
    pub fn with_trend(backlog: GroupBacklog, history: &History, now_ms: i64) -> Self {
        let points = (backlog.versions > 0).then(|| history.lag(&backlog.topic, &backlog.group));
        let expires_in_ms = backlog.unread().expires_in_ms(now_ms);
        Self { trend: Trend::of(&points.unwrap_or_default()), backlog, expires_in_ms }
    }
}

/// Whether records that are kept for `period_ms` are about to be deleted.
pub(super) fn is_at_risk(left_ms: u64, period_ms: u64) -> bool {
    left_ms <= (period_ms / 100 * AT_RISK_PERCENT).min(AT_RISK_MS_MAX)
}

/// Whether a member keeps its vgroups, but has stopped reading them.
pub(super) fn has_stopped_polling(member: &ConsumerRow, now_ms: i64) -> bool {
    let active_ns = member.subscribe_time_ns.max(member.poll_time_ns.unwrap_or(i64::MIN));
    now_ms - active_ns / 1_000_000 >= POLL_PAUSE_MS_MAX
}

impl Trend {
    /// Compares the first and the last third of the recent samples, so that a lag that only oscillates is steady.
    fn of(points: &[(i64, f64)]) -> Self {
        let last_ms = points.last().map_or(0, |(time, _)| *time);
        let is_recent = |(time, lag): &&(i64, f64)| last_ms - time <= TREND_WINDOW_MS && !lag.is_nan();
        let newest_first = Vec::from_iter(points.iter().rev().take_while(is_recent));
        if newest_first.last().is_none_or(|(first_ms, _)| last_ms - first_ms < TREND_SPAN_MIN_MS) {
            return Self::Unknown;
        }
        let third = newest_first.len().div_ceil(3);
        let widen = |(min, max): (f64, f64), (_, lag): &&(i64, f64)| (lag.min(min), lag.max(max));
        let (late_min, late_max) = newest_first.iter().take(third).fold((f64::MAX, 0.0), widen);
        let (early_min, early_max) = newest_first.iter().rev().take(third).fold((f64::MAX, 0.0), widen);
        if late_min > early_max {
            Self::Growing
        } else if late_max < early_min {
            Self::Falling
        } else {
            Self::Steady
        }
    }
}

#[cfg(test)]
mod tests {
    use model::ConsumerId;

    use super::Trend::{Falling, Growing, Steady, Unknown};
    use super::*;

    fn backlog(members: u64, versions: u64, age_s: u64) -> GroupBacklog {
        GroupBacklog {
            owners: (0..members).map(ConsumerId).collect(),
            versions,
            has_position: true,
            oldest_ms: (versions > 0).then_some(age_s * 1_000),
            ..GroupBacklog::default()
        }
    }

    fn verdict(backlog: GroupBacklog, trend: Trend) -> Verdict {
        verdict_with_period(Some(3_600), backlog, trend)
    }

    fn verdict_with_period(period_s: Option<u64>, backlog: GroupBacklog, trend: Trend) -> Verdict {
        let expires_in_ms =
            period_s.zip(backlog.oldest_ms).map(|(s, age_ms)| (s * 1_000).saturating_sub(age_ms));
        Verdict::of(&Group { backlog, trend, expires_in_ms })
    }

    #[test]
    fn a_healthy_group_raises_no_alarm() {
        assert_eq!(verdict(backlog(1, 90_000, 4), Growing), Verdict::Active);
        assert_eq!(verdict(backlog(1, 50, 30), Steady), Verdict::Active);
        assert_eq!(verdict(backlog(0, 0, 0), Steady), Verdict::Idle);
        // No message has been found in its lag.
        assert_eq!(verdict(GroupBacklog { oldest_ms: None, ..backlog(0, 9, 0) }, Growing), Verdict::Idle);
        // Its only member is restarting.
        assert_eq!(verdict(backlog(0, 20, 5), Growing), Verdict::Idle);
        // It has just started at the earliest record.
        assert_eq!(verdict(backlog(1, 90_000, 3_700), Unknown), Verdict::Active);
        assert_eq!(verdict(backlog(1, 80_000, 3_500), Falling), Verdict::CatchingUp);
        assert_eq!(verdict_with_period(Some(1), backlog(1, 9, 3), Steady), Verdict::Active);
    }

    #[test]
    fn a_group_is_behind_when_its_unread_records_age() {
        assert_eq!(verdict(backlog(0, 1, 10), Unknown), Verdict::NoMembers);
        assert_eq!(verdict(backlog(2, 500, 10), Growing), Verdict::FallingBehind);
        assert_eq!(verdict(backlog(2, 500, 60), Steady), Verdict::Behind);
        assert_eq!(verdict(backlog(2, 500, 2_880), Steady), Verdict::AtRisk);
        assert_eq!(verdict_with_period(None, backlog(0, 5, 9_999), Steady), Verdict::NoMembers);
        let away = |hours: u64| verdict_with_period(Some(7 * 86_400), backlog(0, 5, hours * 3_600), Steady);
        assert_eq!([away(143), away(144)], [Verdict::NoMembers, Verdict::AtRisk]);
    }

    #[test]
    fn gaps_and_offline_vgroups_are_not_hidden_by_a_lag_of_zero() {
        assert_eq!(verdict(GroupBacklog { skipped: 3, ..backlog(0, 0, 0) }, Steady), Verdict::LostRecords);
        assert_eq!(verdict(GroupBacklog { skipped: 3, ..backlog(1, 0, 0) }, Steady), Verdict::HadLoss);
        assert_eq!(
            verdict(GroupBacklog { vgroups_unknown: 1, ..backlog(1, 0, 0) }, Steady),
            Verdict::Unknown
        );
    }

    #[test]
    fn a_member_has_stopped_a_minute_after_its_last_poll_or_subscribe() {
        let has_stopped = |subscribed_s: i64, polled_s: Option<i64>| {
            let member = ConsumerRow {
                subscribe_time_ns: subscribed_s * 1_000_000_000,
                poll_time_ns: polled_s.map(|s| s * 1_000_000_000),
                id: ConsumerId(1),
                group: String::new(),
                client_id: String::new(),
                user: String::new(),
                host: String::new(),
                state: engine::ConsumerState::Ready,
                topic: String::new(),
                end_point: String::new(),
                up_time_ns: 0,
                rebalance_time_ns: None,
                parameters: String::new(),
            };
            has_stopped_polling(&member, 100_000)
        };
        assert!(has_stopped(0, Some(40)) && has_stopped(0, None));
        assert!(!has_stopped(0, Some(41)) && !has_stopped(90, Some(10)) && !has_stopped(90, None));
    }

    fn trend(lags: &[f64]) -> Trend {
        Trend::of(&Vec::from_iter((0..).step_by(2_000).zip(lags.iter().copied())))
    }

    #[test]
    fn a_trend_needs_some_seconds_and_ignores_oscillation() {
        assert_eq!(trend(&[]), Trend::Unknown);
        assert_eq!(trend(&[1.0, 2.0, 3.0]), Trend::Unknown);
        assert_eq!(trend(&[1.0, 2.0, 3.0, f64::NAN, 5.0]), Trend::Unknown);
        assert_eq!(trend(&[10.0, 30.0, 25.0, 45.0, 40.0, 60.0]), Trend::Growing);
        assert_eq!(trend(&[0.0, 20.0, 10.0, 0.0, 10.0, 30.0]), Trend::Steady);
        assert_eq!(trend(&[90.0, 95.0, 60.0, 65.0, 30.0, 35.0]), Trend::Falling);
    }
}
