//! A group's state: the Overview's verdict, and what else is wrong with it.

use engine::{ConsumerState, GroupBacklog, GroupStatus, TopicStatus, Unread};
use maud::{Output, ToHtml, html};
use model::Result;
use model::cold::ColdCollect as _;

use super::lag::{Lag, counted};
use crate::health::{Group, Verdict, has_stopped_polling};
use crate::history::History;
use crate::ui::{Tone, badge};
use crate::web::Operator;

/// A group and how it is doing. It renders as badges.
pub(super) struct Judged {
    pub group: GroupStatus,
    pub lag: Lag,
    /// The age of the oldest unread record, if there is one.
    pub oldest_ms: Option<u64>,
    pub unread: Unread,
    pub verdict: Verdict,
    /// The members that have stopped polling.
    stopped: usize,
}

/// The groups of `topic`, or of all topics that the user may see.
pub(super) async fn list(operator: &Operator, topic: Option<&str>, history: &History) -> Result<Vec<Judged>> {
    let Operator { engine, session, .. } = operator;
    let groups = engine.consumer_groups(session, topic).await?;
    let judge = |group: GroupStatus| {
        let topic = engine.topic(session, &group.topic).ok()?;
        Some(Judged::new(&topic, group, history, operator.now_ms()))
    };
    Ok(groups.into_iter().filter_map(judge).collect())
}

impl Judged {
    pub fn new(topic: &TopicStatus, group: GroupStatus, history: &History, now_ms: i64) -> Self {
        let lag = Lag::of(&group.vgroups);
        let versions = lag.versions.unwrap_or(0);
        let ages = group.vgroups.iter().filter_map(|part| part.progress.as_ref().ok()?.oldest_ms);
        let oldest_ms = ages.max();
        let stopped = group.members.iter().filter(|member| has_stopped_polling(member, now_ms)).count();
        let parts = group.vgroups.iter().filter_map(|part| Some(part.progress.as_ref().ok()?.unread));
        let unread = parts.fold(Unread::default(), Unread::merge);
        let backlog = GroupBacklog {
            topic: group.topic.clone(),
            topic_id: topic.info.id,
            group: group.name.clone(),
            is_managed: group.manager.is_some(),
            owners: group.members.iter().map(|member| member.id).cold_collect(),
            versions,
            rows: lag.rows,
            has_uncounted_rows: lag.has_uncounted_rows,
            vgroups_unknown: lag.offline,
            has_position: lag.versions.is_some(),
            skipped: lag.lost,
            oldest_ms,
            held_bytes: unread.held_bytes,
            expires_ns: unread.expires_ns,
        };
        let verdict = Verdict::of(&Group::with_trend(backlog, history, now_ms));
        Self { group, lag, oldest_ms, unread, verdict, stopped }
    }

    /// Sorts the worst first.
    pub fn rank(&self) -> impl Ord + use<> {
        (self.severity(), self.lag.rank())
    }

    /// Whether it is internal and has no problem.
    pub fn is_folded(&self) -> bool {
        self.group.manager.is_some() && self.severity() == Tone::Neutral
    }

    fn severity(&self) -> Tone {
        let members = if self.stopped > 0 { Tone::Warning } else { Tone::Neutral };
        if self.lag.offline > 0 { Tone::Bad } else { self.verdict.tone().min(members) }
    }
}

impl ToHtml for Judged {
    fn append_html_to(&self, output: &mut Output) {
        let Self { group, lag, verdict, stopped, .. } = self;
        let is_rebalancing = group.members.iter().any(|member| member.state == ConsumerState::Rebalancing);
        output.push(html! {
            (verdict)
            @if is_rebalancing { " " (badge(Tone::Warning, "Rebalancing")) }
            @if *stopped > 0 { " " (badge(Tone::Warning, &format!("{} not polling", counted(*stopped, "member")))) }
            @if lag.offline > 0 { " " (badge(Tone::Bad, &format!("{} offline", counted(lag.offline, "vgroup")))) }
        });
    }
}
