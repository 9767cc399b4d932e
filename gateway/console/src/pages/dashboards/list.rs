//! The list of dashboards, and the ways to a new one.

use std::sync::Arc;

use axum::Extension;
use axum::response::{IntoResponse as _, Response};
use maud::{Html, html};
use model::document::NAME_BYTES_MAX;
use model::{Code, Result};

use super::definition::Definition;
use super::slots::Slots;
use super::stored::{self, KIND, link};
use super::{CREATE, EDITOR, IMPORT, VIEW, invalid, landing};
use crate::internal;
use crate::ui::{self, Section, Tone, format};
use crate::web::{Form, Operator, Reply, navigate};

/// The databases that an empty list names.
const DATABASES_MAX: usize = 10;

/// With `open=first`, it leads to the user's dashboard if she has one.
pub(super) async fn page(operator: Operator, Extension(slots): Extension<Arc<Slots>>) -> Response {
    if operator.params.get("open") == Some("first") {
        return landing::redirect(&operator, &slots).await.into_response();
    }
    let content = render(&operator).await;
    operator.page(Section::Dashboards, "Dashboards", content)
}

async fn render(operator: &Operator) -> Result<Html> {
    let documents = operator.engine.documents(&operator.session, KIND).await?;
    let rows = html! {
        @for document in &documents {
            tr {
                td { a href=(link(VIEW, document, &[])) { (document.name) } }
                td.number {
                    @match Definition::parse(&document.body) {
                        Ok(definition) => { (definition.panels.len()) }
                        Err(_) => { (ui::badge(Tone::Bad, "Invalid")) }
                    }
                }
                td { (document.owner) }
                td.nowrap { (format::time(document.updated_ms, operator.zone)) }
            }
        }
    };
    Ok(html! {
        h1 { "Dashboards" }
        section.card aria-label="List" {
            @if documents.is_empty() {
                (ui::empty("No dashboards yet", first_steps(operator)))
            } @else {
                (ui::table("Dashboards", &["Name", "#Panels", "Owner", "Changed"], rows))
            }
        }
        @if operator.engine.may_save_dashboards(&operator.session) {
            div.columns.dashboard-forms { (create_form()) (import_form()) }
        }
    })
}

/// What the user can do without a dashboard.
fn first_steps(operator: &Operator) -> Html {
    let (engine, session) = (&operator.engine, &operator.session);
    let mut names = engine.database_names(session);
    names.retain(|name| !internal::is_database(name) && engine.read_scope(session, name).is_ok());
    let more = names.len().saturating_sub(DATABASES_MAX);
    names.truncate(DATABASES_MAX);
    let may_create_data = engine.metadata().privileges(&session.user).is_super();
    html! {
        @if engine.may_save_dashboards(session) {
            p { "Create one below, or choose Add to dashboard on the " a href=(Section::Query.path()) { "Query page" } "." }
        }
        @if !names.is_empty() {
            p {
                "You can read " (names.join(", ")) @if more > 0 { " and " (more) " more" } ", and see the "
                a href="/console/alarms" { "alarms" } " there."
            }
        } @else if !may_create_data {
            p { "You cannot read any database yet. Ask root for READ on one." }
        }
    }
}

fn create_form() -> Html {
    html! {
        form.card.stack method="post" action=(CREATE) aria-label="New dashboard" {
            h2 { "New dashboard" }
            label {
                "Name" input name="name" required maxlength=(NAME_BYTES_MAX) autocomplete="off";
                small { "Every user can open it, and sees the data that their own privileges allow." }
            }
            div data-output {}
            div.actions { button.primary { "Create" } }
        }
    }
}

fn import_form() -> Html {
    html! {
        form.card.stack #import method="post" action=(IMPORT) aria-label="Import" {
            h2 { "Import" }
            label { "File" input type="file" accept=".json,application/json" data-bytes-max=(KIND.bytes_max()); }
            label { "JSON" textarea name="json" rows="4" required spellcheck="false" {} }
            label {
                "Import as" input name="name" maxlength=(NAME_BYTES_MAX) autocomplete="off" placeholder="The name in the file";
            }
            label { input type="checkbox" name="replace" value="true"; "Replace a dashboard of that name" }
            div data-output {}
            div.actions { button { "Import" } }
        }
    }
}

pub(super) async fn create(operator: Operator, form: Form) -> Reply {
    let document = stored::create(&operator, form.required("name")?, &Definition::default()).await?;
    Ok(navigate(Some(&link(EDITOR, &document, &[])), ""))
}

pub(super) async fn import(operator: Operator, form: Form) -> Reply {
    let definition = Definition::parse(form.get("json").unwrap_or_default())?;
    let name = form.get("name").or(definition.name.as_deref());
    let name = name.ok_or_else(|| invalid("the JSON has no name", "fill in Import as"))?.trim();
    let document = match stored::create(&operator, name, &definition).await {
        Err(error) if error.code() == Code::DocumentExists => {
            if !form.flag("replace")? {
                return Err(error.hint("give another name under Import as, or choose Replace").into());
            }
            let old = operator.engine.document(&operator.session, KIND, name).await?;
            stored::replace(&operator, &old, name, &definition).await?
        }
        created => created?,
    };
    Ok(navigate(Some(&link(VIEW, &document, &[])), &format!("Imported {}.", document.name)))
}
