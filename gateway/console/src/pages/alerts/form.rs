//! The form that creates or replaces an alert.

use axum::response::Response;
use engine::Outcome;
use maud::{Markup, html};
use model::alert::duration_text;
use model::rules::Severity;
use model::{Code, Error, Result, SqlDialect};
use services::ListedAlert;

use super::draft::Draft;
use super::layout::{Tab, severity_options};
use super::tables;
use crate::internal;
use crate::pages::rules::in_time;
use crate::ui::{self, Section};
use crate::web::{Form, Operator, Reply, fragment, navigate};

pub(super) const NEW: &str = "/console/alert/new";
pub(super) const EDIT: &str = "/console/alert/edit";
pub(super) const SAVE: &str = "/console/alert/save";
pub(super) const STATEMENT: &str = "/console/alert/statement";

pub(super) async fn new_page(operator: Operator) -> Response {
    operator.page(Section::Alerts, "New alert", Ok(content(&operator, "New alert", None)))
}

pub(super) async fn edit_page(operator: Operator) -> Response {
    let content = stored(&operator).await.map(|alert| content(&operator, "Edit alert", Some(&alert)));
    operator.page(Section::Alerts, "Edit alert", content)
}

async fn stored(operator: &Operator) -> Result<ListedAlert> {
    let name = operator.params.required("name")?;
    let alerts = in_time(operator.services.rules.list_alerts(&operator.session)).await?;
    alerts.into_iter().find(|alert| alert.name == name).ok_or_else(|| {
        Error::text(Code::RuleNotExist, format!("alert {name} does not exist"))
            .hint("the Alerts page lists yours")
    })
}

fn content(operator: &Operator, title: &str, stored: Option<&ListedAlert>) -> Markup {
    let mut databases = operator.engine.database_names(&operator.session);
    databases.retain(|name| operator.engine.require_read(&operator.session, name).is_ok());
    html! {
        nav.breadcrumb aria-label="Breadcrumb" { a href=(Tab::Alerts.path()) { "Alerts" } " / " (title) }
        h1 { (title) }
        @if stored.is_none() && databases.iter().all(|name| internal::is_database(name)) {
            div.card { (ui::empty("No database to watch", html! {
                "Ask for privileges on one, or send the first readings from the "
                a href=(Section::Devices.path()) { "Devices page" } "."
            })) }
        } @else {
            (form(operator, &databases, stored))
        }
    }
}

fn form(operator: &Operator, databases: &[String], stored: Option<&ListedAlert>) -> Markup {
    let is_silence = stored.is_some_and(|alert| alert.condition.is_none());
    let duration = stored.filter(|alert| alert.duration_ms > 0).map(|alert| duration_text(alert.duration_ms));
    let sends_activity = stored.is_some_and(|alert| alert.sends_activity);
    let dialect = stored.map_or_else(SqlDialect::default, |alert| alert.dialect);
    html! {
        form.alert-form #alert method="post" action=(SAVE) data-statement=(STATEMENT) data-tables=(tables::PATH) {
            div.card.stack {
                input type="hidden" name="dialect" value=(dialect.to_string());
                @if stored.is_some() { input type="hidden" name="replace" value="true"; }
                label {
                    "Name"
                    input name="name" value=[stored.map(|alert| &alert.name)] required readonly[stored.is_some()]
                        autofocus[stored.is_none()] autocomplete="off" spellcheck="false" placeholder="too_warm";
                }
                div.alert-fields {
                    label {
                        "Database"
                        select name="database" {
                            (ui::database_options(databases, stored.map(|alert| alert.database.as_str())))
                        }
                    }
                    label {
                        "Table"
                        input name="table" value=[stored.map(|alert| &alert.table)] list="alert-tables" required
                            autocomplete="off" spellcheck="false" placeholder="Choose or type";
                        datalist #alert-tables {}
                        small { "In a super table, each child table has its own alarm." }
                    }
                }
                label {
                    "Raise an alarm when"
                    select name="kind" data-choice {
                        option value="condition" { "A row meets a condition" }
                        option value="silence" selected[is_silence] { "No data arrives" }
                    }
                }
                div.alert-condition data-when="condition" hidden[is_silence] {
                    label {
                        "Condition"
                        textarea name="condition" rows="2" required spellcheck="false" placeholder="temperature > 30" {
                            @if let Some(condition) = stored.and_then(|alert| alert.condition.as_ref()) { (condition) }
                        }
                        small { "As after WHERE, on columns and tags. A row that does not meet it clears the alarm." }
                    }
                    div #alert-columns role="group" aria-label="Insert a column" {}
                }
                div.alert-fields {
                    label {
                        "Duration"
                        input name="duration" value=[duration] autocomplete="off" autocapitalize="off" placeholder="30s, 5m, 1h";
                        small data-when="condition" hidden[is_silence] { "How long it must hold. Empty means at once." }
                        small data-when="silence" hidden[!is_silence] { "How long a table may be silent." }
                    }
                    label {
                        "Severity"
                        select name="severity" {
                            (severity_options(Some(stored.map_or(Severity::Major, |alert| alert.severity))))
                        }
                    }
                }
                div data-when="silence" hidden[!is_silence] {
                    label {
                        input type="checkbox" name="activity" value="true" checked[sends_activity];
                        "Send activity and inactivity events to rule chains"
                    }
                }
                (notify(operator, stored.and_then(|alert| alert.notify.as_deref())))
                @if stored.is_some() { p.muted { "Saving clears the alert's active alarms, and starts it again with new rows." } }
                div data-output {}
                div.actions {
                    button.primary { @if stored.is_some() { "Save alert" } @else { "Create alert" } }
                    a.button href=(Tab::Alerts.path()) { "Cancel" }
                }
            }
            section.card {
                h2 { "The same in SQL" }
                pre #alert-sql {}
            }
        }
    }
}

/// The list is live, so that an integration that is created in another tab appears in it.
fn notify(operator: &Operator, selected: Option<&str>) -> Markup {
    let metadata = operator.engine.metadata();
    let privileges = metadata.privileges(&operator.session.user);
    let usable = metadata
        .integrations()
        .filter(|found| found.reads_alerts() && privileges.require_owner(&found.owner).is_ok());
    let mut names = Vec::from_iter(usable.map(|integration| integration.name.as_str()));
    names.extend(selected.filter(|name| !names.contains(name)));
    let create = ui::href("/console/integration/new", &[("type", "HTTP"), ("source", "alerts")]);
    html! {
        label {
            "Notify"
            select #alert-notify name="notify" data-live {
                option value="" { "Nobody: show the alarms only here" }
                @for name in names { option value=(name) data-key=(name) selected[selected == Some(name)] { (name) } }
            }
            small {
                "An integration whose source is alerts. "
                @if privileges.may_create_integrations() {
                    a href=(create) target="_blank" { "Create a webhook in a new tab" } "."
                } @else {
                    "Creating one takes the privilege CREATE INTEGRATION."
                }
            }
        }
    }
}

pub(super) async fn statement(_operator: Operator, form: Form) -> Reply {
    Ok(fragment(html! { (Draft::of(&form)?.sql) }))
}

pub(super) async fn save(operator: Operator, form: Form) -> Reply {
    let condition = (form.get("kind") != Some("silence")).then_some("condition");
    for field in ["name", "database", "table"].into_iter().chain(condition) {
        form.required(field)?;
    }
    let draft = Draft::of(&form)?;
    let statement = draft.statement().map_err(|error| draft.locate(error))?;
    let cx = operator.context().with_dialect(draft.dialect);
    let outcome = operator.engine.execute_parsed(&operator.session, &cx, statement).await;
    let done =
        format!("{} the alert {}.", if form.flag("replace")? { "Saved" } else { "Created" }, draft.name);
    let notice = match outcome.map_err(|error| draft.locate(error))? {
        Outcome::Noted(note) => format!("{done} Note: {note}."),
        _ => done,
    };
    Ok(navigate(Some(Tab::Alerts.path()), &notice))
}
