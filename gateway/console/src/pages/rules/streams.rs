//! Lists, pauses, resumes and drops streams.

use axum::response::Response;
use maud::{Markup, html};
use model::cold::ColdSort as _;
use query::ast::{ObjectName, Statement, StreamStatement};

use super::catalog::{change, in_time};
use super::layout::{self, Tab, number, query_href};
use crate::rows::Row;
use crate::ui::{self, Action, Pager, Tone, format};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) const PAUSE: &str = "/console/streams/pause";
pub(super) const RESUME: &str = "/console/streams/resume";
pub(super) const DROP: &str = "/console/streams/drop";

const EXAMPLE: &str = "CREATE STREAM per_minute TRIGGER AT_ONCE INTO power.meters_1m AS\n\
                       SELECT _wstart AS ts, AVG(voltage) AS voltage\n\
                       FROM power.meters PARTITION BY tbname INTERVAL(1m)";

pub(super) async fn page(operator: Operator) -> Response {
    let streams = in_time(Box::pin(operator.show("SELECT * FROM information_schema.ins_streams"))).await;
    let content = html! {
        section.card {
            div.heading { h2 { "Streams" } (layout::name_filter(&operator)) }
            div #streams data-live {
                (streams.map_or_else(|error| ui::error(&error), |streams| list(&operator, streams.rows)))
            }
        }
    };
    Tab::Streams.page(&operator, content)
}

fn list(operator: &Operator, mut streams: Vec<Row>) -> Markup {
    if streams.is_empty() {
        let next_step = html! {
            "A stream keeps the results of a query in a table. You see your own streams and those of your databases. "
            a href=(query_href(EXAMPLE)) { "Create one" } " from this example:"
            pre { (EXAMPLE) }
        };
        return ui::empty("No streams", next_step);
    }
    streams.retain(|stream| layout::matches_filter(operator, stream.text("stream_name")));
    if streams.is_empty() {
        return layout::no_match();
    }
    // Sorting by lag would move a row's buttons at every refresh.
    streams.cold_sort_by_key(|stream| (state(stream).0, stream.text("stream_name").to_owned()));
    let pager = Pager::new(&operator.params, "page", streams.len());
    let rows = html! { @for stream in pager.select(&streams) { (row(stream)) } };
    let headings = [
        "Name",
        "Status",
        "#Lag (writes)",
        "#Ignored rows",
        "Source",
        "Target",
        "Last error or note",
        "#Actions",
    ];
    html! { (ui::table("Streams", &headings, rows)) (pager.links()) }
}

fn state(stream: &Row) -> (Tone, &'static str) {
    match stream.text("status") {
        "failed" => (Tone::Bad, "Failed"),
        "paused" => (Tone::Warning, "Paused"),
        _ if stream.count("lag").is_none() => (Tone::Bad, "Source offline"),
        _ => (Tone::Good, "Ready"),
    }
}

fn row(stream: &Row) -> Markup {
    let ((tone, status), name, sql) = (state(stream), stream.text("stream_name"), stream.text("sql"));
    let table = |database, table| {
        html! {
            @match stream.text(database) {
                "" => { span.muted { "Hidden" } }
                database => { span.muted { (database) "." } (stream.text(table)) }
            }
        }
    };
    html! {
        tr data-key=(name) {
            td.rules-text {
                details {
                    summary { (name) }
                    dl.rules-facts {
                        dt { "Owner" } dd { (stream.text("owner")) }
                        dt { "Created" } dd { (format::short_time(stream.text("create_time"))) }
                        dt { "Trigger" } dd { (stream.text("trigger")) }
                        dt { "Time zone" } dd { (stream.text("time_zone")) }
                    }
                    @if !sql.is_empty() { pre { (sql) } }
                }
            }
            td { (ui::badge(tone, status)) }
            td.number {
                (number(stream.count("lag")))
                @if let Some(bytes @ 1..) = stream.count("held_bytes") {
                    (ui::held_line(bytes))
                    @let expires = stream.text("unread_expires");
                    @if !expires.is_empty() { div.muted { "until " (format::short_time(expires)) } }
                }
            }
            td.number { @match stream.count("ignored_rows") {
                Some(rows @ 1..) => { (ui::badge(Tone::Warning, &format::count(rows))) }
                rows => { (number(rows)) }
            } }
            td { (table("source_db", "source_table")) }
            td { (table("target_db", "target_table")) }
            td.rules-text {
                @let time = stream.text("last_error_time");
                @if !time.is_empty() { div.muted { (format::short_time(time)) } }
                (layout::expandable(stream.text("message")))
            }
            // Those who see the statement may change the stream.
            td.number { @if sql.is_empty() { span.muted { "Owner only" } } @else { (actions(stream)) } }
        }
    }
}

fn actions(stream: &Row) -> Markup {
    let name = stream.text("stream_name");
    let (fields, skipping) = ([("name", name)], [("name", name), ("skip", "true")]);
    let is_paused = stream.text("status") == "paused";
    let (label, path) = if is_paused { ("Resume", RESUME) } else { ("Pause", PAUSE) };
    let toggle = Action { label, path, fields: &fields, confirm: None };
    let question = format!("Resume {name} and skip its backlog? The target misses the changes of the pause.");
    let skip = Action { label: "Skip and resume", path: RESUME, fields: &skipping, confirm: Some(&question) };
    let question = format!("Drop the stream {name}? Its target keeps its rows, but is no longer updated.");
    let drop = Action { label: "Drop", path: DROP, fields: &fields, confirm: Some(&question) };
    html! { span { @if is_paused { (skip) } } " " (toggle) " " (drop) }
}

pub(super) async fn pause(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let statement = StreamStatement::Pause { if_exists: false, name: ObjectName::new(None, name) };
    run(&operator, statement, &format!("Paused {name}.")).await
}

pub(super) async fn resume(operator: Operator, form: Form) -> Reply {
    let (name, ignore_untreated) = (form.required("name")?, form.flag("skip")?);
    let statement =
        StreamStatement::Resume { if_exists: false, ignore_untreated, name: ObjectName::new(None, name) };
    run(&operator, statement, &format!("Resumed {name}.")).await
}

pub(super) async fn drop(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let statement = StreamStatement::Drop { if_exists: false, name: ObjectName::new(None, name) };
    run(&operator, statement, &format!("Dropped {name}.")).await
}

async fn run(operator: &Operator, statement: StreamStatement, done: &str) -> Reply {
    Ok(navigate(None, &change(operator, Statement::Stream(Box::new(statement)), done).await?))
}
