//! The pages that create and edit an integration or a source, and their Save and Check buttons.

use axum::Extension;
use axum::response::Response;
use maud::{Html, html};
use model::integration::{Direction, SinkType};
use model::{Code, Error, Result};
use serde_json::{Value, json};

use super::form::{self, Sink};
use super::stored::Stored;
use super::{CHECK_FORM, Pages, SAVE, breadcrumb, detail_href};
use crate::internal;
use crate::ui::{self, Tone};
use crate::web::{Form, Operator, Reply, fragment, navigate};

pub(super) async fn new_page(operator: Operator, Extension(direction): Extension<Direction>) -> Response {
    let content = new_content(&operator, direction);
    operator.page(Pages::of(direction).section, &format!("New {}", direction.noun()), content)
}

pub(super) async fn edit_page(operator: Operator, Extension(direction): Extension<Direction>) -> Response {
    let content = edit_content(&operator, direction).await;
    operator.page(Pages::of(direction).section, &format!("Edit {}", direction.noun()), content)
}

fn new_content(operator: &Operator, direction: Direction) -> Result<Html> {
    let Some(name) = operator.params.get("type") else {
        let choice = if direction == Direction::Sink { "where to send" } else { "where to read" };
        let content = html! {
            p.muted { "Choose " (choice) " the messages. The type cannot be changed later." }
            (form::type_links(direction))
        };
        return Ok(titled(operator, direction, &format!("New {}", direction.noun()), content));
    };
    let sink = type_of(direction, name)?;
    let title = format!("New {} {}", Sink::of(direction, sink).label, direction.noun());
    Ok(titled(operator, direction, &title, editor(operator, direction, sink, None)))
}

async fn edit_content(operator: &Operator, direction: Direction) -> Result<Html> {
    let stored = Stored::read(operator, direction, operator.params.required("name")?).await?;
    let editor = editor(operator, direction, stored.sink, Some(&stored));
    Ok(titled(operator, direction, &format!("Edit {}", stored.name), editor))
}

fn type_of(direction: Direction, name: &str) -> Result<SinkType> {
    match direction {
        Direction::Sink => name.parse(),
        Direction::Source => SinkType::of_source(name),
    }
}

/// Names the missing privilege in place of `content`, if there is one.
fn titled(operator: &Operator, direction: Direction, title: &str, content: Html) -> Html {
    html! {
        div.integration-editor {
            (breadcrumb(direction))
            h1 { (title) }
            @match operator.engine.require_create_integration(&operator.session) {
                Ok(()) => (content),
                Err(error) => (ui::error(&error)),
            }
        }
    }
}

fn editor(operator: &Operator, direction: Direction, sink: SinkType, stored: Option<&Stored>) -> Html {
    let topics = operator.engine.topics(&operator.session);
    let offered = topics.iter().filter(|topic| topic.may_subscribe && !internal::is_topic(topic));
    let topics = Vec::from_iter(offered.map(|topic| topic.info.name.as_str()));
    let mut blank = blank(direction, sink);
    if operator.params.get("source") == Some("alerts")
        && let Some(Value::Object(configuration)) = blank.get_mut("configuration")
    {
        configuration.insert("alerts".into(), true.into());
    }
    let back =
        stored.map_or_else(|| Pages::of(direction).section.path().to_owned(), |stored| stored.href(&[]));
    html! {
        form #integration-form method="post" action=(SAVE) autocomplete="off" spellcheck="false" {
            input type="hidden" name="type" value=(sink.name());
            input type="hidden" name="direction" value=(direction.noun());
            @if let Some(stored) = stored {
                input type="hidden" name="stored" value=(stored.name);
                input type="hidden" name="fingerprint" value=(stored.fingerprint());
            }
            (form::render(Sink::of(direction, sink), stored.map_or(&blank, |stored| &stored.entity), &topics))
            div.integration-footer {
                div data-output role="status" {}
                div.actions {
                    button.primary { @if stored.is_some() { "Save" } @else { "Create" } }
                    button formaction=(CHECK_FORM) { "Check connection" }
                    a.button href=(back) { "Cancel" }
                    span.muted.integration-busy { "Waiting for the executor…" }
                    @if stored.is_some() { span.muted { "A change restarts the " (direction.noun()) " where it stopped." } }
                }
            }
        }
    }
}

/// What the form of a new one starts with. Unlike SQL, it chooses unlimited retries.
fn blank(direction: Direction, sink: SinkType) -> Value {
    match direction {
        Direction::Sink => {
            json!({"type": sink.name(), "configuration": {"delivery": {"ackStrategy": "RETRY_ALL", "retries": 0}}})
        }
        Direction::Source => json!({"type": sink.name(), "configuration": {}, "into": {"allKeys": true}}),
    }
}

fn direction_of(fields: &Form) -> Direction {
    if fields.get("direction") == Some(Direction::Source.noun()) {
        Direction::Source
    } else {
        Direction::Sink
    }
}

pub(super) async fn save(operator: Operator, fields: Form) -> Reply {
    let direction = direction_of(&fields);
    let (entity, stored) = submitted(&operator, direction, &fields).await?;
    // Saving would restart the integration.
    if let Some(stored) = stored.as_ref().filter(|stored| stored.entity == entity) {
        return Ok(navigate(Some(&stored.href(&[])), "Nothing was changed."));
    }
    let saved = operator.services.integrations.save_json(&operator.session, direction, entity, false).await?;
    let name = saved.get("name").and_then(Value::as_str).unwrap_or_default();
    let mut notice = format!("{} {name}.", if stored.is_some() { "Saved" } else { "Created" });
    for warning in saved.get("warnings").and_then(Value::as_array).into_iter().flatten() {
        notice.extend([" Warning: ", warning.as_str().unwrap_or_default(), "."]);
    }
    Ok(navigate(Some(&detail_href(direction, name)), &notice))
}

pub(super) async fn check(operator: Operator, fields: Form) -> Reply {
    let direction = direction_of(&fields);
    let (entity, _) = submitted(&operator, direction, &fields).await?;
    let warnings = operator.services.integrations.check_json(&operator.session, direction, entity).await?;
    Ok(fragment(html! {
        (ui::notice(Tone::Good, "The connection works. Nothing was saved."))
        @for warning in &warnings { (ui::notice(Tone::Warning, html! { "Warning: " (warning) })) }
    }))
}

/// The integration that the form describes, and the one that it replaces.
async fn submitted(
    operator: &Operator,
    direction: Direction,
    fields: &Form,
) -> Result<(Value, Option<Stored>)> {
    let Some(name) = fields.get("stored") else {
        let sink = type_of(direction, fields.required("type")?)?;
        return Ok((form::apply(Sink::of(direction, sink), &blank(direction, sink), fields)?, None));
    };
    let stored = Stored::read(operator, direction, name).await?;
    if fields.get("fingerprint") != Some(stored.fingerprint().as_str()) {
        return Err(Error::with(
            Code::InvalidParameters,
            format_args!("the {} was changed after this form was opened", direction.noun()),
        )
        .hint("nothing was saved: reload the page and make your change again"));
    }
    Ok((form::apply(stored.form(), &stored.entity, fields)?, Some(stored)))
}
