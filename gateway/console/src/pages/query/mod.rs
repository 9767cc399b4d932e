//! The Query page: the schema tree, the editor, saved queries, the results and the upload of files.
//!
//! `run` executes a script once and keeps each result in `results`. `table`, `chart` and `download` read it from there.

mod chart;
mod completion;
mod consequence;
mod download;
mod editor;
mod names;
mod question;
mod report;
mod results;
mod run;
mod running;
mod saved;
mod schema;
mod script;
mod table;
mod upload;

use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Extension, Router};
use gateway_http::Gateway;

use self::results::Results;
use self::running::RunningScripts;
use crate::ui::Section;

pub(super) use self::download::csv_file;
pub(super) use self::names::qualified;

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Section::Query.path(), get(editor::page))
        .route(schema::PATH, get(schema::branch))
        .route("/console/query/run", post(run::run))
        .route("/console/query/cancel", post(run::cancel))
        .route("/console/query/words", get(completion::words))
        .route("/console/query/names", get(completion::names))
        .route("/console/query/saved", get(saved::list).post(saved::save))
        .route("/console/query/saved/delete", post(saved::delete))
        .route(table::PATH, get(table::page))
        .route(chart::PATH, get(chart::draw))
        .route(download::PATH, get(download::csv))
        .layer(Extension(Arc::new(Results::default())))
        .layer(Extension(Arc::new(RunningScripts::default())))
        .merge(upload::routes())
}
