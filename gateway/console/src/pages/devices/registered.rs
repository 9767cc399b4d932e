//! The list of registered MQTT devices, and its actions.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use engine::Engine;
use maud::{Html, html};
use model::Result;
use query::ast::MqttStatement;
use services::{DEVICE_TAG, MqttDevice};

use super::layout::{self, Search, Tab};
use super::{DROP_DEVICE, NEW_DEVICE, NEW_TOKEN, mapping, series, statements};
use crate::ui::{self, Action, Pager, Tone, format};
use crate::web::{Form, Operator, Reply, fragment, navigate};

const HEADINGS: [&str; 6] = ["Name", "State", "Newest row", "Writes to", "Tags", "#Actions"];
/// An offline vgroup must not hold up the list.
const NEWEST_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn page(operator: Operator) -> Response {
    let actions = html! { a.button.primary href=(NEW_DEVICE) { "New device" } };
    let content = content(&operator).await;
    Tab::Registered.page(&operator, actions, content).await
}

async fn content(operator: &Operator) -> Result<Html> {
    let mqtt = &operator.services.mqtt;
    let (mut devices, search) = (mqtt.devices(&operator.session)?, Search::of(operator));
    if devices.is_empty() {
        return Ok(none_yet(mqtt.mappings(&operator.session)?.len()));
    }
    devices.retain(|device| is_found(&search, device));
    let pager = Pager::new(&operator.params, "page", devices.len());
    let shown = pager.select(&devices);
    let newest = tokio::time::timeout(NEWEST_TIMEOUT, newest_rows(operator, shown)).await.unwrap_or_default();
    let registry = Registry::of(operator)?;
    let entry =
        |device: &MqttDevice| row(operator, device, &registry.state(device), newest.get(&device.name));
    Ok(html! {
        (Search::bar(operator, devices.len(), "device", "Name, table or tag"))
        @if devices.is_empty() { (Search::no_match()) } @else {
            (ui::table("Registered devices", &HEADINGS, html! { @for device in shown { (entry(device)) } }))
            (pager.links())
        }
    })
}

fn is_found(search: &Search, device: &MqttDevice) -> bool {
    let names = [&device.name, &device.database, &device.stable].into_iter().chain(&device.gateway);
    search.finds(names.chain(device.tags.iter().map(|(_, value)| value)).map(String::as_str))
}

/// The registered devices and their connections, which only super users see.
pub(super) struct Registry {
    engine: Arc<Engine>,
    connected: HashSet<String>,
    is_cluster: bool,
}

impl Registry {
    pub fn of(operator: &Operator) -> Result<Self> {
        let connections = operator.services.mqtt.connections(&operator.session)?;
        let connected = connections.iter().filter_map(|it| it.publisher.device_name());
        Ok(Self {
            engine: Arc::clone(&operator.engine),
            connected: connected.map(str::to_owned).collect(),
            is_cluster: layout::is_cluster(operator),
        })
    }

    /// The device that writes to a table with these tags.
    pub fn device_of(
        &self,
        database: &str,
        table: &str,
        tags: &[(String, String)],
    ) -> Option<Arc<MqttDevice>> {
        let metadata = self.engine.metadata();
        let tagged = tags.iter().filter(|(tag, _)| tag == DEVICE_TAG).map(|(_, name)| name.as_str());
        let mut devices = tagged.chain([table]).filter_map(|name| metadata.mqtt().device(name));
        devices.find(|device| device.database == database).cloned()
    }

    pub fn state(&self, device: &MqttDevice) -> Html {
        match &device.gateway {
            Some(gateway) => html! { span.muted { "Through " (gateway) } },
            None if self.connected.contains(&device.name) => ui::badge(Tone::Good, "Connected"),
            None => {
                ui::badge(Tone::Neutral, if self.is_cluster { "Not on this node" } else { "Not connected" })
            }
        }
    }

    /// Leads to the devices that the page's search finds. Those that have sent nothing have no table yet.
    pub fn link(&self, operator: &Operator) -> Html {
        let search = Search::of(operator);
        let count =
            self.engine.metadata().mqtt().devices().filter(|device| is_found(&search, device)).count();
        let params = Vec::from_iter(operator.params.get("search").map(|text| ("search", text)));
        html! {
            @if count > 0 {
                p.muted.table-note {
                    a href=(ui::href(Tab::Registered.path(), &params)) {
                        (format::count(count as u64)) @if !search.is_empty() { " matching" }
                        " registered device" @if count > 1 { "s" }
                    }
                    ". A registered device appears here with its first message."
                }
            }
        }
    }
}

fn none_yet(mappings: usize) -> Html {
    html! {
        (ui::empty("No registered devices", html! {
            @if mappings == 0 { "Choose how your readings arrive." } @else {
                "Sensors that publish to your "
                a href=(Tab::Mappings.path()) { (mappings) " mapping" @if mappings > 1 { "s" } } " need no registration."
            }
        }))
        (ways_in())
    }
}

pub(super) fn ways_in() -> Html {
    html! {
        div.ways-in {
            a.card href=(mapping::NEW) {
                strong { "Map a topic" }
                span.muted { "For sensors with topics of their own, such as Zigbee2MQTT, Tasmota and ESPHome." }
            }
            a.card href=(NEW_DEVICE) {
                strong { "Register a device" }
                span.muted { "It gets a token and a table, and uses ThingsBoard's device API." }
            }
            a.card href=(Tab::Sources.path()) {
                strong { "Read from a broker" }
                span.muted { "A source subscribes to the MQTT broker or Kafka cluster that you already run." }
            }
        }
    }
}

/// The newest row of a device.
struct Newest {
    table: String,
    time_ms: i64,
}

/// By the name of the device. A table that cannot be read now leaves its devices out.
async fn newest_rows(operator: &Operator, devices: &[Arc<MqttDevice>]) -> HashMap<String, Newest> {
    let mut by_table: BTreeMap<[&str; 2], Vec<&str>> = BTreeMap::new();
    for device in devices {
        by_table.entry([device.database.as_str(), device.stable.as_str()]).or_default().push(&device.name);
    }
    let (metadata, mut queries, mut newest) = (operator.engine.metadata(), Vec::new(), HashMap::new());
    for (table @ [database, stable], names) in by_table {
        let stable = metadata.catalog().database(database).ok().and_then(|it| it.stables.get(stable));
        let has_device_tag = stable.is_some_and(|stable| stable.schema.tag(DEVICE_TAG).is_some());
        let (table, names) = (statements::name(&table), statements::text_list(names.into_iter()));
        let select = "SELECT tbname, LAST_ROW(_rowts) AS seen";
        if has_device_tag {
            let tables = format!("{table} WHERE {DEVICE_TAG} IN ({names})");
            queries.push((
                DEVICE_TAG,
                format!("{select}, {DEVICE_TAG} FROM {tables} GROUP BY tbname, {DEVICE_TAG}"),
            ));
        }
        // A table with the device's own name comes last, because it takes the rows if both exist.
        queries.push(("tbname", format!("{select} FROM {table} WHERE tbname IN ({names}) GROUP BY tbname")));
    }
    for (device, sql) in queries {
        for row in statements::select(operator, &sql).await.unwrap_or_default() {
            let Some(time_ms) = statements::time_ms(&row, "seen") else { continue };
            newest.insert(
                row.text(device).to_owned(),
                Newest { table: row.text("tbname").to_owned(), time_ms },
            );
        }
    }
    newest
}

fn row(operator: &Operator, device: &MqttDevice, state: &Html, newest: Option<&Newest>) -> Html {
    let name = &device.name;
    html! {
        tr data-key=(name) {
            td.any-text {
                @if let Some(it) = newest { a href=(series::href(&device.database, &it.table)) { (name) } } @else { (name) }
                @if device.is_gateway { " " (ui::badge(Tone::Neutral, "Gateway")) }
            }
            td { (state) }
            td { (layout::ago(operator, newest.map(|newest| newest.time_ms))) }
            td.any-text { (device.database) "." (device.stable) }
            td.any-text { @for (tag, value) in &device.tags { div { span.muted { (tag) " " } (layout::clip(value, 80)) } } }
            td.number { (actions(device)) }
        }
    }
}

pub(super) fn actions(device: &MqttDevice) -> Html {
    let (name, fields) = (&device.name, [("name", device.name.as_str())]);
    let replace = format!("Give {name} a new token? The old one stops working at once.");
    let others = if device.is_gateway { " The devices that it has added are dropped too." } else { "" };
    let drop = format!("Drop the device {name}? It can no longer log in. Its rows stay.{others}");
    html! {
        @if device.gateway.is_none() {
            (Action { label: "New token", path: NEW_TOKEN, fields: &fields, confirm: Some(&replace) }) " "
        }
        (Action { label: "Drop", path: DROP_DEVICE, fields: &fields, confirm: Some(&drop) })
    }
}

pub(super) async fn replace_token(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let statement = MqttStatement::SetToken { name: name.to_owned(), token: None };
    let token = statements::token_of(&operator, statements::execute(&operator, statement).await?).await?;
    Ok(fragment(html! {
        div { p { "The new token of " strong { (name) } " is shown only once:" } pre.token { (token) } }
    }))
}

pub(super) async fn drop_device(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    statements::execute(&operator, MqttStatement::DropDevice { if_exists: false, name: name.to_owned() })
        .await?;
    Ok(navigate(None, &format!("Dropped the device {name}.")))
}
