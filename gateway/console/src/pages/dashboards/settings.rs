//! A dashboard's name and defaults, its export and its deletion.

use std::sync::Arc;

use axum::Extension;
use axum::http::header::CONTENT_DISPOSITION;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use maud::{Html, ToHtml as _, html};
use model::document::{Document, NAME_BYTES_MAX};
use model::{Error, Result};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::definition::Definition;
use super::range::TimeZone;
use super::selection::Selection;
use super::slots::Slots;
use super::stored::{self, KIND, Stored, link};
use super::{DELETE, SETTINGS, VIEW, tags};
use crate::ui::{Action, Section};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) async fn page(operator: Operator, Extension(slots): Extension<Arc<Slots>>) -> Response {
    let content = slots.run(&operator, Box::pin(render(&operator))).await;
    operator.page(Section::Dashboards, "Dashboard settings", content)
}

async fn render(operator: &Operator) -> Result<Html> {
    let Stored { document, definition } = Stored::find(operator, &operator.params).await?;
    let viewed = Selection::of(&operator.params, &definition, operator.zone)?;
    let saved =
        Selection { range: definition.range, refresh: definition.refresh, tag: None, value: None, ..viewed };
    let (tables, tag) = (tags::readable_tables(operator, &definition).await, definition.tag.as_deref());
    Ok(html! {
        (stored::breadcrumb(Some(&*document), &viewed.params()))
        div.heading { h1 { "Settings" } div.actions { (delete_button(&document)) } }
        form.card.stack.dashboard-settings method="post" action=(SETTINGS) {
            (stored::identity(&document))
            label { "Name" input name="name" value=(document.name) required maxlength=(NAME_BYTES_MAX) autocomplete="off"; }
            label {
                "Time zone"
                input name="time_zone" value=[definition.time_zone] list="zones" autocomplete="off"
                    placeholder="Each viewer's own";
            }
            datalist #zones {}
            p.muted { "The dashboard opens with these, unless its link says otherwise." }
            label {
                "Time range"
                select name="range" {
                    (saved.range_options())
                    @if !saved.range.choices().contains(&viewed.range) {
                        option value=(viewed.range) { (viewed.range.label(viewed.zone)) }
                    }
                }
            }
            label { "Refresh interval" select name="refresh" { (saved.refresh_options()) } }
            label {
                "Tag of the selector"
                select name="tag" {
                    option value="" { "The first tag of the first panel" }
                    @for name in tags::names(&tables, tag) { option value=(name) selected[Some(name) == tag] { (name) } }
                }
            }
            div data-output {}
            div.actions { button.primary { "Save" } a.button href=(link(VIEW, &document, &viewed.params())) { "Cancel" } }
        }
    })
}

pub(super) async fn save(operator: Operator, form: Form) -> Reply {
    let Stored { document, definition } = Stored::find_unchanged(&operator, &form).await?;
    let time_zone = form.parse("time_zone", TimeZone::EXPECTED, TimeZone::parse)?;
    let definition = Definition { tag: None, time_zone, ..definition };
    let Selection { range, refresh, tag, .. } = Selection::of(&form, &definition, operator.zone)?;
    let definition = Definition { range, refresh, tag, ..definition };
    let saved = stored::replace(&operator, &document, form.required("name")?, &definition).await?;
    Ok(navigate(Some(&link(VIEW, &saved, &[])), "Saved the settings."))
}

/// An invalid dashboard is exported as it is stored, so that it can be corrected.
pub(super) async fn export(operator: Operator) -> Reply {
    let document = stored::find_document(&operator, &operator.params).await?;
    let json = match Definition::parse(&document.body) {
        Ok(definition) => Definition { name: Some(document.name.clone()), ..definition }.to_json()?,
        Err(_) => document.body.clone(),
    };
    let file = format!(
        "attachment; filename*=UTF-8''{}.json",
        utf8_percent_encode(&document.name, NON_ALPHANUMERIC)
    );
    let mut response = gateway_http::json(StatusCode::OK, json + "\n");
    response.headers_mut().insert(CONTENT_DISPOSITION, HeaderValue::try_from(file).map_err(Error::internal)?);
    Ok(response)
}

pub(super) fn delete_button(document: &Document) -> Html {
    let (id, question) =
        (document.id.to_string(), format!("Delete the dashboard {} and its panels?", document.name));
    Action { label: "Delete", path: DELETE, fields: &[("id", &id)], confirm: Some(&question) }.to_html()
}

pub(super) async fn delete(operator: Operator, form: Form) -> Reply {
    let document = stored::find_document(&operator, &form).await?;
    operator.engine.delete_document(&operator.session, KIND, document.id).await?;
    Ok(navigate(Some(Section::Dashboards.path()), &format!("Deleted {}.", document.name)))
}
