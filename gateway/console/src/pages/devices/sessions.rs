//! The persistent MQTT sessions.

use axum::response::Response;
use maud::{Html, html};
use model::Result;
use query::ast::{MqttStatement, SessionOwner, Show, ShowMqtt, Statement};

use super::layout::{Search, Tab};
use super::{DROP_SESSION, statements};
use crate::rows::{ROWS_MAX, Row};
use crate::ui::{self, Action, Pager, Tone, format};
use crate::web::{Form, Operator, Reply, navigate};

const HEADINGS: [&str; 7] =
    ["Client id", "Login", "State", "#Subscriptions", "#Queued", "Expires", "#Action"];

pub(super) async fn page(operator: Operator) -> Response {
    let content = content(&operator).await;
    Tab::Sessions.page(&operator, html! {}, content).await
}

async fn content(operator: &Operator) -> Result<Html> {
    let search = Search::of(operator);
    let like = (!search.is_empty()).then(|| search.pattern());
    let all = operator.rows(Statement::Show(Show::Mqtt(ShowMqtt::Sessions { like }))).await?;
    if all.rows.is_empty() && search.is_empty() {
        return Ok(ui::empty(
            "No persistent sessions",
            "A client that connects without a clean session gets one. It keeps the client's messages while that is offline.",
        ));
    }
    let pager = Pager::new(&operator.params, "page", all.rows.len());
    Ok(html! {
        (Search::bar(operator, all.rows.len(), "session", "Client id"))
        @if all.is_truncated {
            (ui::notice(Tone::Warning, format!("Only the first {ROWS_MAX} sessions are listed. A search covers all.")))
        }
        @if all.rows.is_empty() { (Search::no_match()) } @else {
            (ui::table("Sessions", &HEADINGS, html! { @for session in pager.select(&all.rows) { (row(session)) } }))
            (pager.links())
        }
    })
}

fn row(session: &Row) -> Html {
    let fields = ["client_id", "owner_type", "owner"].map(|column| (column, session.text(column)));
    let [(_, id), (_, kind), (_, owner)] = fields;
    let kind = match kind {
        "DEVICE" => "Device",
        "USER" => "User",
        _ => "Anonymous",
    };
    let (tone, state) = match session.get("connected").as_bool() {
        Some(true) => (Tone::Good, "Connected"),
        Some(false) => (Tone::Neutral, "Offline"),
        None => (Tone::Warning, "Unknown"),
    };
    let question = format!("Drop the session of {id}? Its subscriptions and queued messages are lost.");
    html! {
        tr data-key=(session.text("table_name")) {
            td.any-text { (id) }
            td.any-text { span.muted { (kind) " " } (owner) }
            td { (ui::badge(tone, state)) }
            @for column in ["subscriptions", "queued"] {
                td.number { (session.count(column).map_or_else(|| "–".to_owned(), format::count)) }
            }
            td.nowrap { (format::short_time(session.text("expire_time"))) }
            td.number { (Action { label: "Drop", path: DROP_SESSION, fields: &fields, confirm: Some(&question) }) }
        }
    }
}

pub(super) async fn drop_session(operator: Operator, form: Form) -> Reply {
    let (id, name) = (form.required("client_id")?, form.get("owner").unwrap_or_default());
    let owner = form.parse("owner_type", "DEVICE, USER or ANONYMOUS", |kind| match kind {
        "DEVICE" => Some(SessionOwner::Device(name.to_owned())),
        "USER" => Some(SessionOwner::User(name.to_owned())),
        "ANONYMOUS" => Some(SessionOwner::Anonymous),
        _ => None,
    })?;
    let statement = MqttStatement::DropSession { if_exists: false, client_id: id.to_owned(), owner };
    statements::execute(&operator, statement).await?;
    Ok(navigate(None, &format!("Dropped the session of {id}.")))
}
