//! The pages that create and edit an integration, and their Save and Check buttons.

use axum::response::Response;
use maud::{Markup, html};
use model::integration::SinkType;
use model::{Code, Error, Result};
use serde_json::{Value, json};

use super::form::{self, Sink};
use super::stored::Stored;
use super::{CHECK_FORM, SAVE, breadcrumb, detail_href};
use crate::ui::{self, Section, Tone};
use crate::web::{Form, Operator, Reply, fragment, navigate};

pub(super) async fn new_page(operator: Operator) -> Response {
    operator.page(Section::Integrations, "New integration", new_content(&operator).await)
}

pub(super) async fn edit_page(operator: Operator) -> Response {
    operator.page(Section::Integrations, "Edit integration", edit_content(&operator).await)
}

async fn new_content(operator: &Operator) -> Result<Markup> {
    let Some(sink) = operator.params.get("type").map(str::parse::<SinkType>).transpose()? else {
        return Ok(titled(
            operator,
            "New integration",
            html! {
                p.muted { "Choose where to send the messages. The type cannot be changed later." }
                (form::sink_links())
            },
        ));
    };
    let title = format!("New {} integration", Sink::of(sink).label);
    Ok(titled(operator, &title, editor(operator, sink, None).await?))
}

async fn edit_content(operator: &Operator) -> Result<Markup> {
    let stored = Stored::read(operator, operator.params.required("name")?).await?;
    let editor = editor(operator, stored.sink, Some(&stored)).await?;
    Ok(titled(operator, &format!("Edit {}", stored.name), editor))
}

/// Names the missing privilege in place of `content`, if there is one.
fn titled(operator: &Operator, title: &str, content: Markup) -> Markup {
    html! {
        div.integration-editor {
            (breadcrumb())
            h1 { (title) }
            @match operator.engine.require_create_integration(&operator.session) {
                Ok(()) => (content),
                Err(error) => (ui::error(&error)),
            }
        }
    }
}

async fn editor(operator: &Operator, sink: SinkType, stored: Option<&Stored>) -> Result<Markup> {
    let topics = operator.show("SHOW TOPICS").await?.rows;
    let topics: Vec<_> = topics.iter().map(|row| row.text("topic_name")).collect();
    let blank = blank(sink);
    let back =
        stored.map_or_else(|| Section::Integrations.path().to_owned(), |stored| detail_href(&stored.name));
    Ok(html! {
        form #integration-form method="post" action=(SAVE) autocomplete="off" spellcheck="false" {
            input type="hidden" name="type" value=(sink.name());
            @if let Some(stored) = stored {
                input type="hidden" name="stored" value=(stored.name);
                input type="hidden" name="fingerprint" value=(stored.fingerprint());
            }
            (form::render(Sink::of(sink), stored.map_or(&blank, |stored| &stored.entity), &topics))
            div.integration-footer {
                div data-output role="status" {}
                div.actions {
                    button.primary { @if stored.is_some() { "Save" } @else { "Create" } }
                    button formaction=(CHECK_FORM) { "Check connection" }
                    a.button href=(back) { "Cancel" }
                    span.muted.integration-busy { "Waiting for the executor…" }
                    @if stored.is_some() { span.muted { "A change restarts the integration at its offsets." } }
                }
            }
        }
    })
}

fn blank(sink: SinkType) -> Value {
    json!({ "type": sink.name(), "configuration": {} })
}

pub(super) async fn save(operator: Operator, fields: Form) -> Reply {
    let (entity, stored) = submitted(&operator, &fields).await?;
    // Saving would restart the integration.
    if let Some(stored) = stored.as_ref().filter(|stored| stored.entity == entity) {
        return Ok(navigate(Some(&detail_href(&stored.name)), "Nothing was changed."));
    }
    let saved = operator.services.integrations.save_integration(&operator.session, entity, false).await?;
    let name = saved.get("name").and_then(Value::as_str).unwrap_or_default();
    let mut notice = format!("{} {name}.", if stored.is_some() { "Saved" } else { "Created" });
    for warning in saved.get("warnings").and_then(Value::as_array).into_iter().flatten() {
        notice.extend([" Warning: ", warning.as_str().unwrap_or_default(), "."]);
    }
    Ok(navigate(Some(&detail_href(name)), &notice))
}

pub(super) async fn check(operator: Operator, fields: Form) -> Reply {
    let (entity, _) = submitted(&operator, &fields).await?;
    let warnings = operator.services.integrations.check_integration(&operator.session, entity).await?;
    Ok(fragment(html! {
        (ui::notice(Tone::Good, "The connection works. Nothing was saved."))
        @for warning in &warnings { (ui::notice(Tone::Warning, html! { "Warning: " (warning) })) }
    }))
}

/// The integration that the form describes, and the one that it replaces.
async fn submitted(operator: &Operator, fields: &Form) -> Result<(Value, Option<Stored>)> {
    let Some(name) = fields.get("stored") else {
        let sink = fields.required("type")?.parse()?;
        return Ok((form::apply(Sink::of(sink), &blank(sink), fields)?, None));
    };
    let stored = Stored::read(operator, name).await?;
    if fields.get("fingerprint") != Some(stored.fingerprint().as_str()) {
        return Err(Error::with(
            Code::InvalidParameters,
            "the integration was changed after this form was opened",
        )
        .hint("nothing was saved: reload the page and make your change again"));
    }
    Ok((form::apply(Sink::of(stored.sink), &stored.entity, fields)?, Some(stored)))
}
