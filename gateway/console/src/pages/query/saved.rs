//! A user's saved queries, as JSON for `assets/query-saved.js`. They are documents in the catalog.

use axum::http::StatusCode;
use axum::response::Response;
use model::Result;
use model::document::{Document, DocumentDraft, DocumentKind};
use serde_json::{Value, json};

use crate::web::{Form, Operator, Reply};

const KIND: DocumentKind = DocumentKind::Query;
/// The keys of a document's body.
const FIELDS: [&str; 3] = ["sql", "database", "dialect"];

pub(super) async fn list(operator: Operator) -> Reply {
    let documents = operator.engine.documents(&operator.session, KIND).await?;
    Ok(reply(&documents.iter().map(|document| entry(document)).collect()))
}

/// Replaces the query `id`, name included, or without one creates a query.
pub(super) async fn save(operator: Operator, form: Form) -> Reply {
    let body: Value = FIELDS.into_iter().map(|key| (key, form.get(key).unwrap_or_default())).collect();
    let name = form.get("name").unwrap_or_default().trim().to_owned();
    let draft = DocumentDraft { kind: KIND, name, body: body.to_string() };
    let Operator { engine, session, .. } = &operator;
    let saved = match number(&form, "id")? {
        Some(id) => engine.save_document(session, id, number(&form, "revision")?.unwrap_or_default(), draft),
        None => engine.create_document(session, draft),
    };
    let saved = saved.await?;
    Ok(reply(&entry(&saved)))
}

pub(super) async fn delete(operator: Operator, form: Form) -> Reply {
    let id = number(&form, "id")?.unwrap_or_default();
    operator.engine.delete_document(&operator.session, KIND, id).await?;
    Ok(reply(&json!({})))
}

fn number(form: &Form, name: &str) -> Result<Option<u64>> {
    form.parse(name, "a number", |text| text.parse().ok())
}

/// The numbers are text, because JavaScript would round them.
fn entry(document: &Document) -> Value {
    let body: Value = serde_json::from_str(&document.body).unwrap_or_default();
    let [sql, database, dialect] =
        FIELDS.map(|key| body.get(key).and_then(Value::as_str).unwrap_or_default());
    json!({
        "id": document.id.to_string(),
        "revision": document.revision.to_string(),
        "name": document.name,
        "sql": sql,
        "database": database,
        "dialect": dialect,
    })
}

fn reply(value: &Value) -> Response {
    gateway_http::json(StatusCode::OK, value.to_string())
}
