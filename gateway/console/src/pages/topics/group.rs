//! The page of one consumer group.

use std::sync::Arc;

use axum::Extension;
use axum::response::Response;
use engine::{ConsumerRow, ConsumerState, GroupStatus, GroupVgroup, TopicStatus};
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::{Result, Version};

use super::lag::{Lag, counted};
use super::state::Judged;
use super::{links, removal, reset};
use crate::health::has_stopped_polling;
use crate::history::History;
use crate::ui::chart::{Chart, Series, Size};
use crate::ui::{Pager, Section, Tone, badge, empty, format, notice, stat, table};
use crate::web::Operator;

/// More vgroups than this are ordered by lag. Fewer keep their places while the lag changes.
const UNSORTED_VGROUPS_MAX: usize = 16;
const CHART_SPAN_MS_MIN: i64 = 60_000;

pub(super) async fn page(operator: Operator, Extension(history): Extension<Arc<History>>) -> Response {
    let content = Box::pin(content(&operator, &history)).await;
    operator.page(Section::Topics, operator.params.get("name").unwrap_or("Consumer group"), content)
}

async fn content(operator: &Operator, history: &History) -> Result<Html> {
    let Operator { engine, session, params, zone, .. } = operator;
    let topic = engine.topic(session, params.required("topic")?)?;
    let group = engine.consumer_group(session, &topic.info.name, params.required("name")?).await?;
    let judged = Judged::new(&topic, group, history, operator.now_ms());
    let group = &judged.group;
    let (points, now_ms) = (history.lag(&group.topic, &group.name), operator.now_ms());
    let first_ms = points.first().map_or(now_ms, |&(time_ms, _)| time_ms).min(now_ms - CHART_SPAN_MS_MIN);
    let series = [Series { name: "Lag (writes)".to_owned(), points }];
    Ok(html! {
        (links::breadcrumb(Some(&group.topic)))
        div #group data-live {
            div.heading {
                h1 { (group.name) }
                span { (judged) }
                @if topic.may_drop && group.manager.is_none() { div.actions { (removal::group_button(group)) } }
            }
            div { (notices(&judged)) }
            (stats(&judged, now_ms))
            section.card {
                h2 { "Lag over time" }
                @let chart = Chart::new("Lag over time", &series, *zone);
                (Chart { size: Size::Wide, range: Some((first_ms, now_ms)), ..chart })
            }
            section.card { h2 { "Vgroups" } (vgroups(operator, &topic, group)) }
            section.card { h2 { "Members" } (members(operator, group)) }
        }
        @if group.manager.is_none() { (reset::panel(&topic, group)) }
    })
}

fn notices(Judged { group, lag, verdict, .. }: &Judged) -> Html {
    html! {
        @if let Some(manager) = &group.manager {
            (notice(Tone::Neutral, html! {
                "This is the internal group of " (links::manager(manager)) ". It cannot be reset or dropped here."
            }))
        }
        @if lag.lost > 0 {
            (notice(verdict.tone(), html! {
                "Lost before this group read them: " (format::count(lag.lost)) ". "
                "This counts writes that retention or a truncation took, and rows of dropped tables. "
                "Against retention, raise the database's WAL_UNREAD_PERIOD above the longest consumer outage."
            }))
        }
    }
}

fn stats(Judged { group, lag, oldest_ms, unread, .. }: &Judged, now_ms: i64) -> Html {
    let oldest = match *oldest_ms {
        Some(age_ms) => format::duration(age_ms),
        None if lag.versions == Some(0) && lag.caveat().is_none() => "none".to_owned(),
        None => "unknown".to_owned(),
    };
    let expiry = match unread.expires_in_ms(now_ms) {
        Some(left_ms) => format!("oldest unread record expires in {}", format::duration(left_ms)),
        None => "kept only because it is unread".to_owned(),
    };
    let assigned = group.vgroups.iter().filter(|part| part.consumer.is_some()).count();
    let assignment = format!("{assigned} of {} assigned", counted(group.vgroups.len(), "vgroup"));
    html! {
        div.stats {
            (stat("Lag", lag, lag.caveat().unwrap_or_else(|| "unread writes".to_owned())))
            (stat("Lag in rows", lag.rows_text().unwrap_or_else(|| "unknown".to_owned()), "before the topic's filter"))
            (stat("Oldest unread record", oldest, "time since it was written"))
            (stat("Held WAL", format::bytes(unread.held_bytes), expiry))
            (stat("Members", group.members.len(), assignment))
        }
    }
}

fn vgroups(operator: &Operator, topic: &TopicStatus, group: &GroupStatus) -> Html {
    let mut parts = Vec::from_iter(&group.vgroups);
    if parts.len() > UNSORTED_VGROUPS_MAX {
        parts.cold_sort_by_key(|part| Lag::of(std::slice::from_ref(*part)).rank());
    }
    let pager = Pager::new(&operator.params, "vgroups", parts.len());
    let headings = [
        "Vgroup",
        "Member",
        "#Log start",
        "#Committed",
        "#Position",
        "#Log end",
        "#Lag",
        "#Lag in rows",
        "#Oldest unread",
    ];
    let rows = html! { @for part in pager.select(&parts) { (vgroup_row(topic, group, part)) } };
    html! {
        (table("Vgroups", &headings, rows))
        (pager.links())
        p.muted.footnote {
            "A vgroup numbers its writes, and such a number is a version. Lag counts the writes from the group's oldest "
            "unread message on, including those to other tables."
        }
    }
}

fn vgroup_row(topic: &TopicStatus, group: &GroupStatus, part: &GroupVgroup) -> Html {
    let member = group.members.iter().find(|member| Some(member.id) == part.consumer);
    // Versions have no separators, so that they can be copied into a reset.
    let version = |version: Option<Version>| cell(version.map(|version| version.to_string()));
    html! {
        tr data-key=(part.vgroup.0) {
            td.nowrap {
                span.phone-only { "Vgroup " } (part.vgroup.0)
                @if topic.database.is_retired(part.vgroup) { " " (badge(Tone::Neutral, "Split")) }
            }
            td { @if let Some(member) = member { (member_name(member)) } @else { span.muted { "unassigned" } } }
            @match &part.progress {
                Ok(progress) => {
                    (version(progress.log.as_ref().map(|log| log.start)))
                    (version(progress.committed))
                    (version(part.position))
                    (version(progress.log.as_ref().map(|log| log.end)))
                    td.number { (Lag::of(std::slice::from_ref(part))) }
                    (cell(progress.lag_rows.map(format::count)))
                    (cell(progress.oldest_ms.map(format::duration)))
                }
                Err(error) => { td colspan="7" { (badge(Tone::Bad, "Offline")) " " (error.to_string()) } }
            }
        }
    }
}

fn cell(text: Option<String>) -> Html {
    html! { td.number { @if let Some(text) = text { (text) } @else { span.muted { "–" } } } }
}

fn member_name(member: &ConsumerRow) -> Html {
    html! { code { (format!("{:#x}", member.id.0)) } " " (member.client_id) }
}

fn members(operator: &Operator, group: &GroupStatus) -> Html {
    if group.members.is_empty() {
        return empty(
            "No members",
            match group.manager {
                Some(_) => "Check that its integration or queue is enabled and has an executor.",
                None => "Start a consumer with this group.id to continue at the committed offsets.",
            },
        );
    }
    let pager = Pager::new(&operator.params, "members", group.members.len());
    let now_ms = operator.now_ms();
    let ago = |time_ns: i64| {
        format!("{} ago", format::duration(u64::try_from(now_ms - time_ns / 1_000_000).unwrap_or(0)))
    };
    let rows = html! {
        @for member in pager.select(&group.members) {
            @let owned = group.vgroups.iter().filter(|part| part.consumer == Some(member.id));
            @let owned = Vec::from_iter(owned.map(|part| part.vgroup.to_string())).join(", ");
            tr data-key=(member.id.0) {
                td { (member_name(member)) }
                td { @match member.state {
                    _ if has_stopped_polling(member, now_ms) => { (badge(Tone::Warning, "Not polling")) }
                    ConsumerState::Ready => { (badge(Tone::Good, "Ready")) }
                    ConsumerState::Rebalancing => { (badge(Tone::Warning, "Rebalancing")) }
                } }
                td { (member.user) }
                td { (member.host) " " span.muted { (member.end_point) } }
                td { @if owned.is_empty() { span.muted { "none" } } @else { (owned) } }
                td.nowrap { (format::time(member.subscribe_time_ns / 1_000_000, operator.zone)) }
                (cell(member.poll_time_ns.map(ago)))
            }
        }
    };
    let headings = ["Member", "State", "User", "Host", "Vgroups", "Subscribed", "#Last poll"];
    html! { (table("Members", &headings, rows)) (pager.links()) }
}
