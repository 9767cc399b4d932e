//! The pages of alerts, and of the alarms that alerts and rule chains raise.

mod alarms;
mod draft;
mod form;
mod hold;
mod layout;
mod list;
mod tables;

use axum::Router;
use axum::routing::{get, post};
use gateway_http::Gateway;

use self::layout::Tab;

pub(super) use self::alarms::table as alarm_table;
pub(super) use self::layout::{series_label, severity_label};

pub(super) const ALARMS_PATH: &str = Tab::Alarms.path();

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Tab::Alerts.path(), get(list::page))
        .route(list::DROP, post(list::drop))
        .route(hold::PATH, get(hold::page).post(hold::apply))
        .route(hold::RESUME, post(hold::resume))
        .route(form::NEW, get(form::new_page))
        .route(form::EDIT, get(form::edit_page))
        .route(form::SAVE, post(form::save))
        .route(form::STATEMENT, post(form::statement))
        .route(tables::PATH, get(tables::suggest))
        .route(Tab::Alarms.path(), get(alarms::page))
        .route(alarms::ACKNOWLEDGE, post(alarms::acknowledge))
        .route(alarms::ACKNOWLEDGE_PAGE, post(alarms::acknowledge_page))
        .route(alarms::CLEAR, post(alarms::clear))
}
