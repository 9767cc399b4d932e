//! The form that creates a device, and shows its token once.

use axum::response::Response;
use gateway_http::Params;
use maud::{Html, html};
use model::{Code, Error, Result, quote_text};
use query::parser::parse;

use super::layout::{self, Tab};
use super::{NEW_DEVICE, statements};
use crate::ui::{self, Section, Tone};
use crate::web::{Form, Operator, Reply, fragment};

const TITLE: &str = "New device";

pub(super) async fn page(operator: Operator) -> Response {
    let listeners = operator.services.mqtt.relay().listeners().await;
    operator.page(Section::Devices, TITLE, content(&operator, &listeners))
}

fn content(operator: &Operator, listeners: &[String]) -> Result<Html> {
    let (devices, databases) =
        (operator.services.mqtt.devices(&operator.session)?, statements::databases(operator));
    let newest = devices.iter().max_by_key(|device| device.created_ms);
    let database = statements::likely_database(&databases, newest.map(|device| device.database.as_str()));
    let stable = newest.map_or("devices", |device| device.stable.as_str());
    Ok(html! {
        div.device-editor {
            (Tab::Registered.breadcrumb())
            h1 { (TITLE) }
            (layout::listener_state(listeners))
            form.card.stack method="post" action=(NEW_DEVICE) autocomplete="off" spellcheck="false" {
                div.device-fields {
                    label { "Name" input name="name" required autofocus; small { "It also names the child table." } }
                    (layout::database_field(&databases, database))
                    label {
                        "Super table"
                        input name="stable" value=(stable) required;
                        small { "The first message creates it." }
                    }
                }
                label {
                    "Tags (optional)"
                    textarea name="tags" rows="2" placeholder="room = kitchen" {}
                    small { "One on each line." }
                }
                label { "Token (optional)" input name="token"; small { "Leave it empty to get a random one." } }
                label { input type="checkbox" name="gateway" value="true"; "Gateway: it also sends for other devices" }
                div.actions {
                    button.primary { "Create device" }
                    a.button href=(Tab::Registered.path()) { "Back to the list" }
                }
                div data-output role="status" {}
            }
        }
    })
}

pub(super) async fn submit(operator: Operator, form: Form) -> Reply {
    // The usual refusals come first, so that they leave no database behind.
    operator.services.mqtt.require_mqtt_admin(&operator.session)?;
    let name = form.required("name")?.trim();
    if operator.engine.metadata().mqtt().device(name).is_some() {
        return Err(Error::with(Code::MqttExists, name).into());
    }
    let statement = parse(&sql(&form)?).map_err(|error| error.with_place(None))?;
    statements::ensure_database(&operator, form.required("database")?.trim()).await?;
    let outcome = operator.execute(statement).await.map_err(|error| error.with_place(None))?;
    let token = statements::token_of(&operator, outcome).await?;
    let listeners = operator.services.mqtt.relay().listeners().await;
    let login = format!("-u '{}'", token.replace('\'', r"'\''"));
    let created = html! {
        p { "Created " strong { (name) } ". Copy its token now: it is shown only once." }
        pre.token { (token) }
        p { "The device logs in with the token as its user name, and no password:" }
        pre { (layout::publish_command(&listeners, &login, "v1/devices/me/telemetry")) }
    };
    Ok(fragment(ui::notice(Tone::Good, html! { div.stack { (created) } })))
}

fn sql(form: &Params) -> Result<String> {
    let field = |name: &str| form.required(name).map(str::trim);
    let mut sql = format!("CREATE MQTT DEVICE {}", quote_text(field("name")?));
    if let Some(token) = form.get("token").map(str::trim).filter(|token| !token.is_empty()) {
        sql.push_str(&format!(" TOKEN {}", quote_text(token)));
    }
    sql.push_str(&format!(" INTO {}", statements::name(&[field("database")?, field("stable")?])));
    let tags = statements::pairs(form.get("tags").unwrap_or_default().lines(), "Tags")?;
    if !tags.is_empty() {
        sql.push_str(&format!(" TAGS ({})", statements::assignments(&tags).join(", ")));
    }
    if form.flag("gateway")? {
        sql.push_str(" GATEWAY");
    }
    Ok(sql)
}
