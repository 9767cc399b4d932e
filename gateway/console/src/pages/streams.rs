//! Lists, pauses, resumes and drops streams. A materialized view is a stream too.

use axum::Router;
use axum::response::Response;
use axum::routing::{get, post};
use gateway_http::Gateway;
use maud::{Html, html};
use model::cold::ColdSort as _;
use query::ast::{ObjectName, Statement, StreamStatement};

use super::rules::{change, expandable, in_time, matches_filter, name_filter, no_match, number, query_href};
use crate::rows::Row;
use crate::ui::{self, Action, Pager, Section, Tone, format};
use crate::web::{Form, Operator, Reply, navigate};

const PAUSE: &str = "/console/streams/pause";
const RESUME: &str = "/console/streams/resume";
const DROP: &str = "/console/streams/drop";

const EXAMPLE: &str = "CREATE MATERIALIZED VIEW power.meters_1m AS\n\
                       SELECT time_bucket('1 minute', ts) AS ts, tbname AS meter, AVG(voltage) AS voltage\n\
                       FROM power.meters GROUP BY 1, 2";

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Section::Streams.path(), get(page))
        .route(PAUSE, post(pause))
        .route(RESUME, post(resume))
        .route(DROP, post(drop))
}

async fn page(operator: Operator) -> Response {
    let streams = in_time(Box::pin(operator.show("SELECT * FROM information_schema.ins_streams"))).await;
    let content = html! {
        div.heading { h1 { "Streams and materialized views" } (name_filter(&operator)) }
        section.card {
            div #streams data-live {
                (streams.map_or_else(|error| ui::error(&error), |streams| list(&operator, streams.rows)))
            }
        }
    };
    operator.page(Section::Streams, "Streams", Ok(content))
}

fn list(operator: &Operator, mut streams: Vec<Row>) -> Html {
    if streams.is_empty() {
        let next_step = html! {
            "A stream keeps the results of a query in a table, and a materialized view creates both. "
            "You see your own and those of your databases. "
            a href=(query_href(EXAMPLE)) { "Create one" } " from this example:"
            pre { (EXAMPLE) }
        };
        return ui::empty("No streams", next_step);
    }
    streams.retain(|stream| matches_filter(operator, stream.text("stream_name")));
    if streams.is_empty() {
        return no_match();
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

fn row(stream: &Row) -> Html {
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
                (expandable(stream.text("message")))
            }
            // Those who see the statement may change the stream.
            td.number { @if sql.is_empty() { span.muted { "Owner only" } } @else { (actions(stream)) } }
        }
    }
}

fn actions(stream: &Row) -> Html {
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

async fn pause(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let statement = StreamStatement::Pause { if_exists: false, name: ObjectName::new(None, name) };
    run(&operator, statement, &format!("Paused {name}.")).await
}

async fn resume(operator: Operator, form: Form) -> Reply {
    let (name, ignore_untreated) = (form.required("name")?, form.flag("skip")?);
    let statement =
        StreamStatement::Resume { if_exists: false, ignore_untreated, name: ObjectName::new(None, name) };
    run(&operator, statement, &format!("Resumed {name}.")).await
}

async fn drop(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let statement = StreamStatement::Drop { if_exists: false, name: ObjectName::new(None, name) };
    run(&operator, statement, &format!("Dropped {name}.")).await
}

async fn run(operator: &Operator, statement: StreamStatement, done: &str) -> Reply {
    Ok(navigate(None, &change(operator, Statement::Stream(Box::new(statement)), done).await?))
}
