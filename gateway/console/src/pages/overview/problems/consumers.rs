//! Problems of what reads the WAL: consumer groups, integrations, queues with their chains and alarms, and streams. Also of sources.

use engine::{HolderKind, HolderStatus};
use model::rules::{Alarm, Severity};
use services::AlarmCount;

use super::super::facts::{Facts, Queue, Task, counted};
use super::super::groups;
use super::Problem;
use crate::health::{Group, Verdict, is_at_risk};
use crate::ui::{self, Tone, format};

/// An integration or a queue is behind once a record has waited this long.
const BACKLOG_AGE_MS: u64 = 60_000;
/// SHOW QUEUES tells of a pause only in the text of `last_error`.
const PAUSED: &str = "the queue is paused";

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let groups = groups::worst_first(facts.groups.as_deref().unwrap_or_default());
    let mut problems =
        Vec::from_iter(groups.into_iter().filter_map(|(verdict, found)| group(verdict, found)));
    problems.extend(facts.integrations.iter().filter_map(integration));
    problems.extend(facts.sources.iter().filter_map(source));
    problems.extend(facts.chains.iter().filter_map(chain));
    problems.extend(facts.queues.iter().filter_map(queue));
    problems.extend(facts.streams.iter().filter_map(stream));
    problems.extend(facts.holders.iter().filter_map(|holder| expiring(holder, facts.now_ms)));
    problems.extend(alarms(&facts.alarms));
    problems
}

fn group(verdict: Verdict, group: &Group) -> Option<Problem> {
    let backlog = &group.backlog;
    let (what, remedy) = match verdict {
        Verdict::LostRecords => (
            "has lost unread records",
            "Start or add consumers. Unless their table was dropped, the lost rows can still be queried, \
             and a higher WAL_UNREAD_PERIOD avoids another loss.",
        ),
        Verdict::AtRisk => {
            ("is about to lose unread records", "Raise WAL_UNREAD_PERIOD now, then start or add consumers.")
        }
        Verdict::FallingBehind => {
            ("is falling behind", "Speed up its consumers, or add members up to the number of vgroups.")
        }
        Verdict::Behind => ("is not catching up", "Check that its members poll, or add members."),
        Verdict::NoMembers => {
            ("has no members", "Start a consumer, or drop the group if it is no longer needed.")
        }
        Verdict::HadLoss => (
            "has skipped records",
            "It keeps up now. Unless their table was dropped, raise WAL_UNREAD_PERIOD to avoid another loss.",
        ),
        Verdict::CatchingUp | Verdict::Unknown | Verdict::Active | Verdict::Idle => return None,
    };
    let has_rows = backlog.rows > 0 && !backlog.has_uncounted_rows;
    let lag = if has_rows { counted(backlog.rows, "row") } else { counted(backlog.versions, "write") };
    let mut parts = vec![format!("{lag} behind")];
    parts.extend(backlog.oldest_ms.map(|ms| format!("the oldest written {} ago", format::duration(ms))));
    if backlog.skipped > 0 {
        parts.push(format!("{} lost (writes, or rows of dropped tables)", format::count(backlog.skipped)));
    }
    parts.extend(
        (backlog.held_bytes > 0).then(|| format!("{} of WAL held", format::bytes(backlog.held_bytes))),
    );
    parts.extend(group.expires_in_ms.map(|ms| format!("deletion begins in {}", format::duration(ms))));
    let title = format!("Group {} on topic {} {what}", backlog.group, backlog.topic);
    Some(Problem::new(verdict.tone(), title, groups::href(group), remedy).detail(parts.join(", ") + "."))
}

/// A group of clients is judged with its members and its trend instead.
fn expiring(holder: &HolderStatus, now_ms: i64) -> Option<Problem> {
    let name = holder.name.as_str();
    let (noun, href) = match holder.kind {
        HolderKind::Group => return None,
        HolderKind::Integration => ("Integration", ui::href("/console/integration", &[("name", name)])),
        HolderKind::Queue => ("Queue", ui::href("/console/queue", &[("name", name)])),
        HolderKind::Stream => ("Stream", "/console/streams".to_owned()),
        HolderKind::Alert => ("Alert", "/console/alerts".to_owned()),
    };
    // Without a period, the size limits still apply.
    let period_ms = u64::try_from(holder.period_s.unwrap_or(i64::MAX)).ok()?.saturating_mul(1_000);
    let left_ms = holder.unread.expires_in_ms(now_ms)?;
    // With a shorter period, even a reader that keeps up would be at risk.
    if period_ms < BACKLOG_AGE_MS || !is_at_risk(left_ms, period_ms) {
        return None;
    }
    let topic = holder.topic.as_ref().map(|topic| format!(" of topic {topic}")).unwrap_or_default();
    let title = format!("{noun} {name} is about to lose unread records{topic}");
    let remedy = "Raise WAL_UNREAD_PERIOD now, then get it running again.";
    Some(Problem::new(Tone::Bad, title, href, remedy).detail(format!(
        "It holds {} of WAL in database {}, and deletion begins in {}.",
        format::bytes(holder.unread.held_bytes),
        holder.database,
        format::duration(left_ms)
    )))
}

fn waiting(oldest_ms: u64, reason: &str) -> String {
    format!("A message has waited for {}. {reason}", format::duration(oldest_ms))
}

fn integration(task: &Task) -> Option<Problem> {
    let problem = |tone, what: &str, remedy| {
        let href = ui::href("/console/integration", &[("name", &task.name)]);
        Problem::new(tone, format!("Integration {} {what}", task.name), href, remedy).detail(&task.reason)
    };
    let check = "Check its connection, and read its events and dead letters.";
    Some(match task.state.as_str() {
        "Disabled" => return None,
        "Failed" => {
            problem(Tone::Bad, "has failed", "Check its connection, and correct its settings or its sink.")
        }
        "Pending" if !task.reason.is_empty() => problem(
            Tone::Warning,
            "is not running",
            "Check that SHOW EXECUTORS lists an executor for its type.",
        ),
        _ if task.is_degraded => problem(Tone::Warning, "has delivery errors", check),
        _ if task.oldest_ms >= BACKLOG_AGE_MS => {
            problem(Tone::Warning, "is behind", check).detail(waiting(task.oldest_ms, &task.reason))
        }
        _ => return None,
    })
}

fn source(task: &Task) -> Option<Problem> {
    let (tone, what) = match task.state.as_str() {
        "Disabled" => return None,
        "Failed" => (Tone::Bad, "has failed"),
        _ if task.is_degraded => (Tone::Warning, "cannot read or store messages"),
        "Pending" if !task.reason.is_empty() => (Tone::Warning, "is not running"),
        _ => return None,
    };
    let href = ui::href("/console/source", &[("name", &task.name)]);
    let remedy = "Check its connection, and read its events.";
    Some(Problem::new(tone, format!("Source {} {what}", task.name), href, remedy).detail(&task.reason))
}

fn chain(task: &Task) -> Option<Problem> {
    (task.state == "Failed").then(|| {
        let href = ui::href("/console/chain", &[("name", &task.name)]);
        let remedy = "Correct the node that the error names.";
        Problem::new(Tone::Bad, format!("Rule chain {} has failed", task.name), href, remedy)
            .detail(&task.reason)
    })
}

/// The last error stays after the queue has recovered, so by itself it is no problem.
fn queue(queue: &Queue) -> Option<Problem> {
    let problem = |tone, what: &str, remedy| {
        let href = ui::href("/console/queue", &[("name", &queue.name)]);
        Problem::new(tone, format!("Queue {} {what}", queue.name), href, remedy).detail(&queue.last_error)
    };
    Some(if queue.last_error.contains(PAUSED) {
        problem(
            Tone::Bad,
            "is paused",
            "Enable the owner of its root chain, and grant SUBSCRIBE on its topics.",
        )
    } else if queue.stuck_partitions > 0 {
        problem(Tone::Bad, "is stuck", "A message keeps failing. Correct the chain, or skip the message.")
    } else if queue.oldest_ms >= BACKLOG_AGE_MS {
        problem(Tone::Warning, "is behind", "Check its slowest node, and that an executor runs it.")
            .detail(waiting(queue.oldest_ms, &queue.last_error))
    } else if queue.failed > queue.successful {
        problem(Tone::Warning, "fails most of its messages", "Read its events and dead letters.")
    } else {
        return None;
    })
}

/// The count of ignored rows never falls, so it is only a notice.
fn stream(task: &Task) -> Option<Problem> {
    let (tone, what, remedy) = if task.state == "failed" {
        let remedy = "Its target is out of date. Remove the cause; the stream retries by itself.";
        (Tone::Bad, "has failed".to_owned(), remedy)
    } else if task.ignored_rows > 0 {
        let remedy = "Its target may lack them. To include late rows, create it again with FILL_HISTORY 1 and without IGNORE EXPIRED 1.";
        (Tone::Neutral, format!("has ignored {}", counted(task.ignored_rows, "row")), remedy)
    } else {
        return None;
    };
    Some(
        Problem::new(tone, format!("Stream {} {what}", task.name), "/console/streams", remedy)
            .detail(&task.reason),
    )
}

/// Acknowledged alarms are still listed, but only as a notice.
fn alarms(counts: &[AlarmCount]) -> Option<Problem> {
    let [new, acknowledged, ..] = Alarm::STATUSES;
    let count = |status: &str, severity| -> u64 {
        let matching = counts.iter().filter(|found| found.status == status && found.severity == severity);
        matching.map(|found| found.count).sum()
    };
    let active =
        Severity::ALL.map(|severity| (severity, count(new, severity) + count(acknowledged, severity)));
    let total: u64 = active.iter().map(|(_, count)| count).sum();
    let tone = match Severity::ALL.into_iter().find(|severity| count(new, *severity) > 0) {
        Some(Severity::Critical) => Tone::Bad,
        Some(_) => Tone::Warning,
        None if total > 0 => Tone::Neutral,
        None => return None,
    };
    let parts = active.iter().filter(|(_, count)| *count > 0);
    let parts = parts
        .map(|(severity, count)| format!("{} {}", format::count(*count), severity.name().to_lowercase()));
    let remedy = "Acknowledge an alarm when someone handles it, and clear it when its cause is gone.";
    let problem = Problem::new(tone, counted(total, "active alarm"), "/console/alarms", remedy);
    Some(problem.detail(format!("By severity: {}.", Vec::from_iter(parts).join(", "))))
}
