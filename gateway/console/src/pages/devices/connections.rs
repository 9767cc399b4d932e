//! The open MQTT connections of this node.

use axum::response::Response;
use maud::{Html, html};
use model::Result;
use services::MqttConnection;

use super::layout::{self, Search, Tab};
use crate::ui::{self, Pager, Tone, format};
use crate::web::Operator;

const HEADINGS: [&str; 7] =
    ["Client id", "Login", "Address", "MQTT", "Connected", "#Published", "Last message"];

pub(super) async fn page(operator: Operator) -> Response {
    Tab::Connections.page(&operator, html! {}, content(&operator)).await
}

fn content(operator: &Operator) -> Result<Html> {
    let (mut all, search) = (operator.services.mqtt.connections(&operator.session)?, Search::of(operator));
    all.retain(|it| search.finds([&*it.client_id, login(it).1, it.address.to_string().as_str()]));
    let pager = Pager::new(&operator.params, "page", all.len());
    Ok(html! {
        @if layout::is_cluster(operator) {
            (ui::notice(Tone::Neutral, "These are the connections of this node. Each node's console lists its own."))
        }
        @if all.is_empty() && search.is_empty() {
            (ui::empty("No client is connected", "The server's log names the cause of each refused connection."))
        } @else {
            (Search::bar(operator, all.len(), "connection", "Client, login or address"))
            @if all.is_empty() { (Search::no_match()) } @else {
                (ui::table("Connections", &HEADINGS, html! { @for it in pager.select(&all) { (row(operator, it)) } }))
                (pager.links())
            }
        }
    })
}

/// The kind of login, and its name.
fn login(connection: &MqttConnection) -> (&'static str, &str) {
    match (connection.publisher.device_name(), connection.publisher.user_name()) {
        (Some(device), _) => ("Device", device),
        (None, Some(user)) => ("User", user),
        (None, None) => ("Anonymous", ""),
    }
}

fn row(operator: &Operator, connection: &MqttConnection) -> Html {
    let ((kind, name), publisher) = (login(connection), &connection.publisher);
    html! {
        tr {
            td.any-text {
                (&*connection.client_id)
                @if connection.is_persistent { " " (ui::badge(Tone::Neutral, "Persistent")) }
            }
            td.any-text { span.muted { (kind) " " } (name) }
            td { (connection.address.to_string()) }
            td { (connection.protocol) }
            td { (layout::ago(operator, Some(connection.connected_ns / 1_000_000))) }
            td.number { (format::count(publisher.messages())) }
            td { (layout::ago(operator, publisher.last_message_ns().map(|ns| ns / 1_000_000))) }
        }
    }
}
