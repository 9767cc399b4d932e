//! Uploads a data file, previews it and imports it, with the code of `tidemark import`.
//!
//! `files` receives a file and keeps it. `job` runs the importer on it, in the user's session through `server`. A preview
//! is a dry run. `report` renders what the importer said, for the form in `page`.

mod files;
mod job;
mod page;
mod report;
mod server;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Extension, Router};
use gateway_http::{Departure, Gateway};
use import::{Options, TableName};
use model::Result;
use serde_json::json;

use self::files::Files;
use self::job::{Job, Jobs};
use super::results::Tab;
use crate::ui::Section;
use crate::web::{Form, Operator, Reply};

/// The fields of the form that are flags of the same name.
const FLAGS: [&str; 11] = [
    "tz",
    "time-format",
    "delimiter",
    "decimal",
    "encoding",
    "header-line",
    "sheet",
    "null",
    "precision",
    "repeated-hour",
    "on-error",
];

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Section::Upload.path(), get(page::page))
        .route("/console/query/upload/file", post(receive))
        .route("/console/query/upload/run", post(run))
        .layer(Extension(Arc::new(Files::default())))
        .layer(Extension(Arc::new(Jobs::default())))
}

/// The body is the file. Answers with its number.
async fn receive(
    State(gateway): State<Gateway>,
    operator: Operator,
    Extension(files): Extension<Arc<Files>>,
    request: Request,
) -> Reply {
    let (tab, name) = (Tab::of(&operator, &operator.params)?, operator.params.required("name")?);
    let received = files.receive(&operator.session, tab, name, request.into_body(), gateway.settings.timeout);
    let id = Box::pin(received).await?;
    Ok(gateway_http::json(StatusCode::OK, json!({ "file": id.to_string() }).to_string()))
}

/// Previews the file, or with `write` imports it.
async fn run(
    operator: Operator,
    Extension(files): Extension<Arc<Files>>,
    Extension(jobs): Extension<Arc<Jobs>>,
    departure: Departure,
    form: Form,
) -> Reply {
    let file = files.find(form.required("file")?, operator.session_key())?;
    let job = Job { operator, file, options: options(&form)?, guesses_tags: form.flag("guess")? };
    if job.options.dry_run {
        departure.allow_cancel();
    }
    let report = Box::pin(jobs.run(job)).await?;
    let answer = json!({
        "markup": report.render().into_string(),
        "columns": report.sample.names,
        "tags": report.tags,
        "isValid": report.is_valid(),
    });
    Ok(gateway_http::json(StatusCode::OK, answer.to_string()))
}

fn options(form: &Form) -> Result<Options> {
    let into =
        TableName { database: form.required("database")?.into(), table: form.required("table")?.into() };
    let flags = FLAGS.iter().filter_map(|flag| Some(format!("--{flag}={}", form.get(flag)?)));
    // As flags, the names of columns would be split at their commas.
    let all = |field: &str| {
        let values = form.pairs().filter(|(name, value)| *name == field && !value.is_empty());
        Vec::from_iter(values.map(|(_, value)| value.to_owned()))
    };
    Ok(Options {
        ts: all("ts"),
        tags: all("tags"),
        name: form.get("name").map(str::to_owned),
        allow_repeats: form.flag("allow-repeats")?,
        zone_owner: Some("page"),
        dry_run: !form.flag("write")?,
        ..Options::parse(into, &Vec::from_iter(flags))?
    })
}
