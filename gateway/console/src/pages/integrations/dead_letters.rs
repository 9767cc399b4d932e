//! The Dead letters tab: the messages that were given up, newest first, and the button that sends them again.

use maud::{Html, html};
use model::Result;
use model::integration::Direction;
use query::ast::Limit;

use super::status::shorten;
use super::stored::Stored;
use super::{RETRY, direction_of};
use crate::rows::Row;
use crate::ui::{self, Action, Pager, Tone, format};
use crate::web::{Form, Operator, Reply, navigate};

const HEADINGS: [&str; 6] = ["Time", "Topic", "#Vgroup", "#Version", "#Attempts", "Cause and payload"];
const SOURCE_HEADINGS: [&str; 6] =
    ["Time", "Topic", "#Partition", "#Offset", "#Attempts", "Cause and payload"];
const PREVIEW_CHARS: usize = 90;

/// Only the count is live. A page of payloads can have 3 MB, and must not move while someone reads it.
pub(super) async fn tab(operator: &Operator, stored: &Stored, is_refresh: bool) -> Html {
    let integrations = &operator.services.integrations;
    let (total, retrying) = tokio::join!(
        integrations.count_dead_letters(&operator.session, stored.id),
        integrations.count_retrying_letters(&operator.session, stored.id),
    );
    let (retrying, fields) = (retrying.unwrap_or(0), [("name", stored.name.as_str())]);
    let list = match total {
        Ok(total) if !is_refresh => Box::pin(list(operator, stored, total)).await,
        _ => Ok(html! {}),
    };
    html! {
        section.card {
            div #dead-letter-count .heading data-live {
                @match &total {
                    Ok(total) => span {
                        (format::count(*total)) " kept."
                        @if retrying > 0 { " " (format::count(retrying)) " being sent again." }
                    },
                    Err(error) => (ui::error(error)),
                }
                div.actions {
                    @if total.as_ref().is_ok_and(|total| *total > 0) {
                        (Action { label: "Retry all", path: RETRY, fields: &fields, confirm: None })
                    }
                    a.button href=(stored.href(&[("tab", "dead-letters")])) { "Show the newest" }
                }
            }
            (list.unwrap_or_else(|error| ui::error(&error)))
        }
    }
}

pub(super) async fn retry(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let stored = Stored::read(&operator, direction_of(&operator, name), name).await?;
    let retry = operator.services.integrations.retry_dead_letters(&operator.session, stored.id).await?;
    Ok(navigate(None, &format!("Retry: {retry}.")))
}

async fn list(operator: &Operator, stored: &Stored, total: u64) -> Result<Html> {
    if total == 0 {
        let next_step = match stored.direction {
            Direction::Sink => {
                "A message appears here when its last retry has failed. Set its retries under Edit."
            }
            Direction::Source => "A message that gives no row appears here.",
        };
        return Ok(ui::empty("No dead letters", next_step));
    }
    let pager = Pager::new(&operator.params, "page", usize::try_from(total).unwrap_or(usize::MAX));
    let page = Limit { count: Some(pager.range().len() as u64), offset: pager.range().start as u64 };
    let outcome = operator.services.integrations.dead_letters(&operator.session, stored.id, page).await?;
    let letters = operator.collect(outcome, operator.zone).await?.rows;
    let rows = html! { @for row in &letters { (entry(row)) } };
    let headings = if stored.direction == Direction::Source { &SOURCE_HEADINGS } else { &HEADINGS };
    Ok(html! { (ui::table("Dead letters", headings, rows)) (pager.links()) })
}

fn entry(row: &Row) -> Html {
    let payload = row.text("message");
    html! {
        tr {
            td.nowrap { (format::short_time(row.text("ts"))) }
            td { (row.text("topic")) }
            @for column in ["vgroup", "version", "attempts"] {
                td.number { @if let Some(number) = row.count(column) { (number) } }
            }
            td.integration-text {
                div {
                    @match row.text("state") {
                        "retrying" => { (ui::badge(Tone::Neutral, "Being sent again")) " " }
                        "incomplete" => { (ui::badge(Tone::Warning, "Cannot be sent again")) " " }
                        _ => {}
                    }
                    (row.text("error"))
                }
                details.integration-payload {
                    summary.muted { "Payload " code { (shorten(payload, PREVIEW_CHARS)) } }
                    pre tabindex="0" { (payload) }
                }
            }
        }
    }
}
