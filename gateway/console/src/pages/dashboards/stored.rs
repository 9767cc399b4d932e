//! A dashboard in the catalog.

use std::sync::Arc;

use gateway_http::Params;
use maud::{Html, html};
use model::document::{Document, DocumentDraft, DocumentKind};
use model::{Code, Error, Result};

use super::definition::Definition;
use super::{VIEW, invalid};
use crate::ui::{self, Section};
use crate::web::Operator;

pub(super) const KIND: DocumentKind = DocumentKind::Dashboard;

pub(super) struct Stored {
    pub document: Arc<Document>,
    pub definition: Definition,
}

impl Stored {
    /// The dashboard with the `id` or the `name` in `params`.
    pub async fn find(operator: &Operator, params: &Params) -> Result<Self> {
        let document = find_document(operator, params).await?;
        Ok(Self { definition: Definition::parse(&document.body)?, document })
    }

    /// As [`Self::find`], if it still has the `revision` in `params`.
    pub async fn find_unchanged(operator: &Operator, params: &Params) -> Result<Self> {
        let stored = Self::find(operator, params).await?;
        check_revision(&stored.document, params)?;
        Ok(stored)
    }

    /// The index in the parameter `panel`, if there is one.
    pub fn panel_index(&self, params: &Params) -> Result<Option<usize>> {
        let count = self.definition.panels.len();
        params.parse("panel", "the position of an existing panel", |text| {
            text.parse::<usize>().ok().filter(|index| *index < count)
        })
    }

    pub async fn save(&self, operator: &Operator) -> Result<Arc<Document>> {
        replace(operator, &self.document, &self.document.name, &self.definition).await
    }
}

pub(super) async fn find_document(operator: &Operator, params: &Params) -> Result<Arc<Document>> {
    let Operator { engine, session, .. } = operator;
    match (params.parse("id", "a dashboard's number", |text| text.parse().ok())?, params.get("name")) {
        (Some(id), _) => engine.document_by_id(session, KIND, id).await,
        (None, Some(name)) => engine.document(session, KIND, name).await,
        (None, None) => Err(invalid("the dashboard's id or name is missing", "open it from the list")),
    }
}

pub(super) fn check_revision(document: &Document, params: &Params) -> Result<()> {
    if params.required("revision")? == document.revision.to_string() {
        return Ok(());
    }
    Err(Error::text(Code::DocumentChanged, "the dashboard has changed since this page was loaded")
        .hint("nothing was saved: reload the page and repeat the change"))
}

pub(super) async fn create(
    operator: &Operator,
    name: &str,
    definition: &Definition,
) -> Result<Arc<Document>> {
    operator.engine.create_document(&operator.session, draft(name, definition)?).await
}

pub(super) async fn replace(
    operator: &Operator,
    old: &Document,
    name: &str,
    definition: &Definition,
) -> Result<Arc<Document>> {
    operator.engine.save_document(&operator.session, old.id, old.revision, draft(name, definition)?).await
}

fn draft(name: &str, definition: &Definition) -> Result<DocumentDraft> {
    let body = Definition { name: None, ..definition.clone() }.to_json()?;
    Ok(DocumentDraft { kind: KIND, name: name.trim().to_owned(), body })
}

/// The URL of `path` for a dashboard.
pub(super) fn link(path: &str, document: &Document, params: &[(&str, String)]) -> String {
    let id = document.id.to_string();
    let params = params.iter().map(|(name, value)| (*name, value.as_str()));
    ui::href(path, &Vec::from_iter([("id", id.as_str())].into_iter().chain(params)))
}

/// The fields by which a form names the revision that it changes.
pub(super) fn identity(document: &Document) -> Html {
    html! {
        input type="hidden" name="id" value=(document.id);
        input type="hidden" name="revision" value=(document.revision);
    }
}

pub(super) fn breadcrumb(document: Option<&Document>, params: &[(&str, String)]) -> Html {
    html! {
        div.breadcrumb {
            a href=(Section::Dashboards.path()) { "Dashboards" }
            @if let Some(document) = document { " / " a href=(link(VIEW, document, params)) { (document.name) } }
        }
    }
}
