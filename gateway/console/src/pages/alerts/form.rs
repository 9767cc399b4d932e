//! The form that creates or replaces an alert.

use axum::response::Response;
use engine::Outcome;
use maud::{Html, html};
use model::alert::{TOPIC_PREFIX, duration_text};
use model::rules::Severity;
use model::{Code, Error, Result, SqlDialect};
use query::topic::TopicDefinition;
use services::ListedAlert;

use super::draft::{Draft, Kind};
use super::layout::{Tab, severity_options, time_of_day};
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

pub(super) async fn stored(operator: &Operator) -> Result<ListedAlert> {
    let name = operator.params.required("name")?;
    let alerts = in_time(operator.services.rules.list_alerts(&operator.session)).await?;
    alerts.into_iter().find(|alert| alert.name == name).ok_or_else(|| {
        Error::text(Code::RuleNotExist, format!("alert {name} does not exist"))
            .hint("the Alerts page lists yours")
    })
}

/// The definition of an alert's topic, which has the settings of the session that created it.
fn definition(operator: &Operator, name: &str) -> Option<TopicDefinition> {
    let metadata = operator.engine.metadata();
    let topic = metadata.privileges(&operator.session.user).topic(&format!("{TOPIC_PREFIX}{name}")).ok()?;
    serde_json::from_str(&topic.definition).ok()
}

/// For a query, this is its current database.
fn database_of(alert: &ListedAlert) -> &str {
    alert.query.as_ref().and_then(|query| query.database.as_deref()).unwrap_or(&alert.database)
}

fn content(operator: &Operator, title: &str, stored: Option<&ListedAlert>) -> Html {
    let mut databases = operator.engine.database_names(&operator.session);
    databases.retain(|name| operator.engine.require_read(&operator.session, name).is_ok());
    // Otherwise the browser would choose another one.
    let missing = stored.map(database_of).filter(|own| !databases.iter().any(|name| name.as_str() == *own));
    databases.extend(missing.map(str::to_owned));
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

fn form(operator: &Operator, databases: &[String], stored: Option<&ListedAlert>) -> Html {
    let kind = match stored {
        Some(alert) if alert.query.is_some() => Kind::Query,
        Some(alert) if alert.condition.is_none() => Kind::NoData,
        _ => Kind::Condition,
    };
    let zone = stored.and_then(|alert| match &alert.hours {
        Some(hours) => Some(hours.zone.clone()),
        None => definition(operator, &alert.name).map(|definition| definition.zone),
    });
    let duration = stored.filter(|alert| alert.duration_ms > 0).map(|alert| duration_text(alert.duration_ms));
    let dialect = stored.map_or_else(SqlDialect::default, |alert| alert.dialect);
    html! {
        form.alert-form #alert method="post" action=(SAVE) data-statement=(STATEMENT) data-tables=(tables::PATH) {
            div.card.stack {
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
                            (ui::database_options(databases, stored.map(database_of)))
                        }
                    }
                    label data-when="condition silence" hidden[kind == Kind::Query] {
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
                        option value="silence" selected[kind == Kind::NoData] { "No data arrives" }
                        option value="query" selected[kind == Kind::Query] { "A query returns rows" }
                    }
                }
                div.alert-condition data-when="condition" hidden[kind != Kind::Condition] {
                    label {
                        "Condition"
                        textarea name="condition" rows="2" required spellcheck="false" placeholder="temperature > 30" {
                            @if let Some(condition) = stored.and_then(|alert| alert.condition.as_ref()) { (condition) }
                        }
                        small { "As after WHERE, on columns and tags." }
                    }
                    div #alert-columns role="group" aria-label="Insert a column" {}
                    label {
                        "Clear when"
                        (sql_field("clear", "temperature < 28", stored.and_then(|alert| alert.clear_condition.as_deref())))
                        small { "Keeps a value near its limit from raising many alarms. Empty means when the alarm's cause ends." }
                    }
                }
                div.stack data-when="query" hidden[kind != Kind::Query] { (query_fields(stored)) }
                div.alert-fields {
                    label {
                        "Duration"
                        input name="duration" value=[duration] autocomplete="off" autocapitalize="off" placeholder="30s, 5m, 1h";
                        small data-when="condition query" hidden[kind == Kind::NoData] { "How long it must hold. Empty means at once." }
                        small data-when="silence" hidden[kind != Kind::NoData] { "How long a table may be silent." }
                    }
                    label {
                        "Severity"
                        select name="severity" {
                            (severity_options(Some(stored.map_or(Severity::Major, |alert| alert.severity))))
                        }
                    }
                }
                div.stack data-when="silence" hidden[kind != Kind::NoData] { (no_data_fields(stored)) }
                div.alert-fields {
                    label {
                        "Time zone"
                        input name="zone" value=(zone.unwrap_or_else(|| query::zone_text(operator.zone))) required
                            autocomplete="off" autocapitalize="off" spellcheck="false";
                        small { "For hours of the day, and for times in SQL." }
                    }
                    label {
                        "SQL mode"
                        select name="dialect" {
                            @for (mode, text) in [(SqlDialect::Tdengine, "TDengine"), (SqlDialect::Standard, "Standard")] {
                                option value=(mode.to_string()) selected[mode == dialect] { (text) }
                            }
                        }
                    }
                }
                (notify(operator, stored.and_then(|alert| alert.notify.as_deref())))
                @if stored.is_some() { p.muted { "Saving keeps the active alarms, unless you choose another table or database." } }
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

/// An optional condition.
fn sql_field(name: &str, example: &str, stored: Option<&str>) -> Html {
    html! { textarea name=(name) rows="1" spellcheck="false" placeholder=(example) { (stored.unwrap_or_default()) } }
}

fn no_data_fields(stored: Option<&ListedAlert>) -> Html {
    let hours = stored.and_then(|alert| alert.hours.as_ref());
    html! {
        label {
            "Only values in the column"
            input name="column" value=[stored.and_then(|alert| alert.column.as_ref())] autocomplete="off" autocapitalize="off"
                spellcheck="false" placeholder="temperature";
            small { "Empty means that any row counts as data." }
        }
        label {
            "Only tables whose tags match"
            (sql_field("tag_filter", "site = 'north'", stored.and_then(|alert| alert.tag_filter.as_deref())))
            small { "As after WHERE. Empty means all tables." }
        }
        div.alert-fields {
            label {
                "Each day from"
                input name="start" value=[hours.map(|hours| time_of_day(hours.start_minute))] autocomplete="off" placeholder="08:00";
                small { "Only silence within these hours counts. Empty means all day." }
            }
            label {
                "Until"
                input name="end" value=[hours.map(|hours| time_of_day(hours.end_minute))] autocomplete="off" placeholder="18:00";
            }
        }
        label {
            input type="checkbox" name="activity" value="true" checked[stored.is_some_and(|alert| alert.sends_activity)];
            "Send activity and inactivity events to rule chains"
        }
    }
}

fn query_fields(stored: Option<&ListedAlert>) -> Html {
    let query = stored.and_then(|alert| alert.query.as_ref());
    let every = query.map_or_else(|| "1m".to_owned(), |query| duration_text(query.every_ms));
    html! {
        label {
            "Query"
            textarea name="query" rows="5" required spellcheck="false"
                placeholder="SELECT tbname FROM meters WHERE ts > NOW - 1h GROUP BY tbname HAVING AVG(power) < 10" {
                @if let Some(query) = query { (query.sql) }
            }
            small { "Each row is an alarm, which is cleared when the row is gone." }
        }
        div.alert-fields {
            label {
                "Only rows where"
                (sql_field("query_when", "mean > 8", stored.and_then(|alert| alert.condition.as_deref())))
                small { "On the result's columns. Fill in both fields, or neither." }
            }
            label {
                "Keep the alarm until a row has"
                (sql_field("query_clear", "mean < 6", stored.and_then(|alert| alert.clear_condition.as_deref())))
                small { "The alarm then stays while its row is gone." }
            }
        }
        div.alert-fields {
            label { "Run every" input name="every" value=(every) required autocomplete="off" autocapitalize="off"; }
            label {
                "Key"
                input name="key" value=[query.map(|query| query.key.join(", "))] autocomplete="off" autocapitalize="off"
                    spellcheck="false" placeholder="site, inverter";
                small { "The result columns that identify an alarm. Empty means its tags and grouping keys." }
            }
        }
    }
}

/// The list is live, so that an integration that is created in another tab appears in it.
fn notify(operator: &Operator, selected: Option<&str>) -> Html {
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
    let draft = Draft::of(&form)?;
    for field in ["name", "database"].iter().chain(draft.kind.required()) {
        form.required(field)?;
    }
    let statement = draft.statement().map_err(|error| draft.locate(error))?;
    let mut cx = operator.context().with_dialect(draft.dialect);
    cx.zone = draft.zone.unwrap_or(cx.zone);
    cx.database = definition(&operator, &draft.name).and_then(|old| old.database);
    if draft.kind == Kind::Query {
        // The definition of a query names a database if `public` stands for the current one.
        cx.is_postgres = cx.database.is_some();
        cx.database = form.get("database").map(str::to_owned);
    }
    let outcome = operator.engine.execute_parsed(&operator.session, &cx, statement).await;
    let done =
        format!("{} the alert {}.", if form.flag("replace")? { "Saved" } else { "Created" }, draft.name);
    let notice = match outcome.map_err(|error| draft.locate(error))? {
        Outcome::Noted(note) => format!("{done} Note: {note}."),
        _ => done,
    };
    Ok(navigate(Some(Tab::Alerts.path()), &notice))
}
