//! The form that creates a mapping. `assets/devices.js` keeps its preview current.

use axum::response::Response;
use maud::{Html, html};
use model::mqtt::MAPPING_OPTIONS;
use model::{Code, Error, Result};
use query::ast::{MqttStatement, PayloadFormat};
use services::MappingStatus;

use super::draft::{ALL_KEYS, Draft};
use super::preview::{self, SAMPLE_BYTES_MAX};
use super::{EDITOR, NEW, PREVIEW, PROPOSE, detail_href, proposal, recent};
use crate::pages::devices::layout::{self, Tab};
use crate::pages::devices::statements;
use crate::ui::{self, Section, Tone};
use crate::web::{Form, Operator, Reply, fragment, navigate};

const TITLE: &str = "New mapping";
/// The label and the placeholder of each of [`MAPPING_OPTIONS`].
const OPTION_FIELDS: [(&str, &str); MAPPING_OPTIONS.len()] = [
    ("Time unit", "ms; or s, us, ns"),
    ("Time zone", "The server's"),
    ("Time format", "ISO 8601"),
    ("Update changed tags", "false; or true"),
];

pub(super) async fn page(operator: Operator) -> Response {
    let content = content(&operator).await;
    operator.page(Section::Devices, TITLE, content)
}

async fn content(operator: &Operator) -> Result<Html> {
    let mappings = operator.services.mqtt.mappings(&operator.session)?;
    let copied = mappings.iter().find(|it| operator.params.get("copy") == Some(it.definition.name.as_str()));
    let sample = copied.and_then(|copied| copied.counts.sample.as_deref());
    let topic = operator.params.get("topic").or(sample.map(|sample| sample.topic.as_str()));
    let mut found = recent::payloads(operator, &mappings, topic.as_slice(), SAMPLE_BYTES_MAX).await?;
    let bytes = topic.and_then(|topic| found.remove(topic)).unwrap_or_default();
    let (topic, payload) = (topic.unwrap_or_default(), String::from_utf8_lossy(&bytes));
    let draft = match copied {
        Some(copied) => Draft::of_definition(copied.definition.clone()),
        None => proposed(operator, &mappings, None, topic, &payload),
    };
    Ok(html! {
        (Tab::Mappings.breadcrumb())
        h1 { (TITLE) }
        form #mapping-form .mapping-editor method="post" action=(EDITOR) autocomplete="off" spellcheck="false"
            data-preview=(PREVIEW) data-propose=(PROPOSE) data-is-edited[copied.is_some()] {
            section.card.stack #sample {
                div.heading { h2 { "Message" } div.actions { a href=(NEW) { "Choose a recent one" } } }
                label { "Topic" input.mono name="topic" value=(topic) placeholder="sensors/kitchen" autofocus[topic.is_empty()]; }
                label {
                    "Payload"
                    textarea name="payload" rows="3" placeholder=r#"{"temperature": 21.5}"# { (payload) }
                }
                @if bytes.len() >= SAMPLE_BYTES_MAX || str::from_utf8(&bytes).is_err() {
                    (ui::notice(Tone::Warning, "The message is very long or not UTF-8, so this copy differs from it."))
                }
            }
            section.card #definition {
                div.heading { h2 { "Mapping" } div.actions { button.quiet #propose type="button" { "Propose again" } } }
                div #mapping-fields .stack { (fields(operator, &draft)) }
            }
            section.card #result {
                h2 { "Preview" }
                div #preview aria-live="polite" { (preview::render(operator, &draft, topic, &payload)) }
                div data-output {}
                div.actions {
                    button.primary { "Create mapping" }
                    a.button href=(Tab::Mappings.path()) { "Cancel" }
                }
            }
        }
    })
}

/// Without a `database`, it is that of another mapping.
fn proposed(
    operator: &Operator,
    mappings: &[MappingStatus],
    database: Option<&str>,
    topic: &str,
    payload: &str,
) -> Draft {
    let (databases, metadata) = (statements::databases(operator), operator.engine.metadata());
    let used = mappings.first().and_then(|mapping| mapping.definition.stable.database.as_deref());
    let database = statements::likely_database(&databases, database.or(used));
    let is_taken = |name: &str| {
        mappings.iter().any(|mapping| mapping.definition.name == name)
            || metadata.catalog().database(database).is_ok_and(|found| found.stables.contains_key(name))
    };
    let (topic, payload) = if topic.is_empty() { ("sensors/name", "{}") } else { (topic, payload) };
    Draft { database: database.to_owned(), ..proposal::propose(topic, payload, &is_taken) }
}

fn fields(operator: &Operator, draft: &Draft) -> Html {
    let lines = |first: Option<&str>, pairs: &[(String, String)]| {
        let pairs = pairs.iter().map(|(name, template)| format!("{name} = {template}"));
        Vec::from_iter(first.map(str::to_owned).into_iter().chain(pairs)).join("\n")
    };
    let option =
        |name: &str| draft.options.iter().find(|(given, _)| given == name).map(|(_, value)| value.clone());
    html! {
        div.device-fields {
            label { "Name" input name="name" value=(draft.name) required; }
            label {
                "Topic filter"
                input.mono name="filter" value=(draft.filter) required;
                small { "+ is one level, and # the rest." }
            }
            (layout::database_field(&statements::databases(operator), &draft.database))
            label { "Super table" input name="stable" value=(draft.stable) required; }
            label {
                "Child table"
                input.mono name="table" value=(draft.table) required;
                small { "${topic[1]} is the topic's second level." }
            }
            label {
                "Payload format"
                select name="format" {
                    @for format in PayloadFormat::ALL { option selected[format == draft.format] { (format.name()) } }
                }
            }
            label {
                "Tags"
                textarea name="tags" rows="3" { (lines(None, &draft.tags)) }
                small { "One name = template on each line." }
            }
            label {
                "Columns"
                textarea name="columns" rows="3" { (lines(draft.takes_all_keys.then_some(ALL_KEYS), &draft.columns)) }
                small { "* takes all keys. watts = $[meter.power] names one, and ts = $[time] sets the time." }
            }
        }
        details open[!draft.options.is_empty()] {
            summary.muted { "Times and tags in the payload" }
            div.device-fields {
                @for (name, (text, default)) in MAPPING_OPTIONS.into_iter().zip(OPTION_FIELDS) {
                    label { (text) input name=(name) value=[option(name)] placeholder=(default); }
                }
            }
        }
    }
}

/// The fields of the mapping for the form's message.
pub(super) async fn propose(operator: Operator, form: Form) -> Reply {
    let mappings = operator.services.mqtt.mappings(&operator.session)?;
    let (topic, payload) = preview::sample(&form)?;
    let draft = proposed(&operator, &mappings, form.get("database"), topic, payload);
    Ok(fragment(fields(&operator, &draft)))
}

pub(super) async fn submit(operator: Operator, form: Form) -> Reply {
    let (mqtt, draft) = (&operator.services.mqtt, Draft::of_form(&form)?);
    let definition = draft.definition()?;
    // A refused mapping must not leave a database behind.
    mqtt.check_mapping(&operator.session, definition.clone())?;
    if mqtt.mappings(&operator.session)?.iter().any(|other| other.definition.name == draft.name) {
        return Err(Error::with(Code::MqttExists, &draft.name).into());
    }
    statements::ensure_database(&operator, &draft.database).await?;
    statements::execute(&operator, MqttStatement::CreateMapping(definition)).await?;
    Ok(navigate(Some(&detail_href(&draft.name)), &format!("Created the mapping {}.", draft.name)))
}
