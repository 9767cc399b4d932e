//! The Dead letters tab: the messages that were given up, newest first.

use maud::{Markup, html};
use model::Result;
use query::ast::Limit;

use super::DETAIL;
use super::status::shorten;
use super::stored::Stored;
use crate::rows::{Row, Rows};
use crate::ui::{self, Pager, format};
use crate::web::Operator;

const HEADINGS: [&str; 6] = ["Time", "Topic", "#Vgroup", "#Version", "#Attempts", "Cause and payload"];
const PREVIEW_CHARS: usize = 90;

/// Only the count is live. A page of payloads can have 3 MB, and must not move while someone reads it.
pub(super) async fn tab(operator: &Operator, stored: &Stored, is_refresh: bool) -> Markup {
    let total = operator.services.integrations.count_dead_letters(&operator.session, stored.id).await;
    let list = match total {
        Ok(total) if !is_refresh => Box::pin(list(operator, stored, total)).await,
        _ => Ok(html! {}),
    };
    html! {
        section.card {
            div #dead-letter-count .heading data-live {
                @match &total {
                    Ok(total) => span { (format::count(*total)) " in the last 7 days. They are not sent again." },
                    Err(error) => (ui::error(error)),
                }
                div.actions {
                    a.button href=(ui::href(DETAIL, &[("name", &stored.name), ("tab", "dead-letters")])) {
                        "Show the newest"
                    }
                }
            }
            (list.unwrap_or_else(|error| ui::error(&error)))
        }
    }
}

async fn list(operator: &Operator, stored: &Stored, total: u64) -> Result<Markup> {
    if total == 0 {
        let next_step = "A message appears here once it is given up. Set its retries under Edit, Advanced.";
        return Ok(ui::empty("No dead letters", next_step));
    }
    let pager = Pager::new(&operator.params, "page", usize::try_from(total).unwrap_or(usize::MAX));
    let page = Limit { count: Some(pager.range().len() as u64), offset: pager.range().start as u64 };
    let outcome = operator.services.integrations.dead_letters(&operator.session, stored.id, page).await?;
    let letters = Rows::collect(outcome, operator.zone).await?.rows;
    let rows = html! { @for row in &letters { (entry(row)) } };
    Ok(html! { (ui::table("Dead letters", &HEADINGS, rows)) (pager.links()) })
}

fn entry(row: &Row) -> Markup {
    let payload = row.text("message");
    html! {
        tr {
            td.nowrap { (format::short_time(row.text("ts"))) }
            td { (row.text("topic")) }
            @for column in ["vgroup", "version", "attempts"] {
                td.number { @if let Some(number) = row.count(column) { (number) } }
            }
            td.integration-text {
                div { (row.text("error")) }
                details.integration-payload {
                    summary.muted { "Payload " code { (shorten(payload, PREVIEW_CHARS)) } }
                    pre tabindex="0" { (payload) }
                }
            }
        }
    }
}
