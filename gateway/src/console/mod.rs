//! The web console. Pages are rendered here, and the scripts in `gateway/assets` refresh them and submit their forms.
//!
//! A page acts in its user's session, so the engine applies the same grants as for any client.
//!
//! Each layer imports only those below it:
//!
//! 1. `pages`: one module for each entry of the navigation, and the login.
//! 2. `web`: the session cookie, the CSRF check, forms, assets and security headers.
//! 3. `health`, `history`, `rows`: what pages read from the engine.
//! 4. `ui`: markup, charts and graphs, as pure functions.

mod health;
mod history;
mod pages;
mod rows;
mod ui;
mod web;

use axum::Router;
use axum::middleware::map_response;
use axum::response::Redirect;
use axum::routing::get;

pub(crate) use self::history::History;
use self::ui::Section;
use crate::state::Gateway;

pub(crate) fn routes() -> Router<Gateway> {
    let home = get(async || Redirect::to(Section::Overview.path()));
    Router::new()
        .route("/", home.clone())
        .route("/console", home)
        .merge(web::assets::routes())
        .merge(pages::routes())
        .layer(map_response(web::secure))
}
