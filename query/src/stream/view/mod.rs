//! Translates a materialized view into a stream, which is all that is stored of it.
//!
//! The stream is named `database.view` after its target, and that name tells it from other streams. `standard` first
//! rewrites a query in standard SQL in the dialect, with `expression` and `term`. `bucket` turns `time_bucket` into an
//! INTERVAL, and `statement` writes the stream's text. `replace` compares it with the view that it replaces, and `grids`
//! with the view that it reads.

mod bucket;
mod expression;
mod grids;
mod replace;
mod standard;
mod statement;
mod term;

use std::fmt::Display;

use compute::function::counter::{is_counter, shifts_times};
use compute::session::Session;
use compute::source::Relations;
use model::stream::Stream;
use model::{Code, DataType, Error, Result, TableUid, Value, Zone, quote_text};
use sql::ast::{
    CreateMaterializedView, CreateStream, Expr, ObjectName, SetExpr, ViewQuery, ViewSelect, ViewTerm, Window,
    WindowDuration, any,
};
use sql::lexer::Lexer;
use sql::parser::parse_create_stream;

use super::StreamPlan;
use super::analyze::{analyze, source_table};
use super::source::Source;
use super::syntax::is_pseudo;
use crate::plan::plan;
use bucket::Bucket;
use statement::{Key, Rollup};

pub use replace::{Replacement, translate_replacement};

const COUNTER_EVENT: &str = "counter_event";
const ONE_WINDOW: &str = "group by one time_bucket, as in SELECT time_bucket('1 hour', ts) AS ts, .. GROUP BY 1; \
    the name of a source column in GROUP BY means that column";

/// The stream that maintains a materialized view.
#[derive(Debug)]
pub struct ViewStream {
    /// Its statement. Places in it refer to its own text.
    pub create: CreateStream,
    /// The time zone in which it must run.
    pub zone: Zone,
    /// Its analyzed query.
    pub plan: StreamPlan,
    /// The super or normal table whose changes it reads.
    pub source_relation: Option<TableUid>,
}

/// The name of the stream that maintains the view `name`.
#[must_use]
pub fn view_stream_name(database: &str, name: &str) -> String {
    format!("{database}.{name}")
}

/// Translates `view`, which is to be in `database`. `relations` has the tables of [`ViewQuery::source`].
///
/// # Errors
/// Those of planning the query, and `NotSupported` for what has no exact translation.
pub fn translate_view(
    view: &CreateMaterializedView,
    database: &str,
    relations: &Relations,
    session: &Session,
) -> Result<ViewStream> {
    let session = Session { zone: view.zone.unwrap_or(session.zone), ..session.clone() };
    let select = dialect_select(view, relations, &session);
    let translated = select.and_then(|select| translate(view, &select, database, relations, &session));
    translated.map_err(|error| error.or_at(view.query_at.0))
}

/// A statement in the dialect that creates the view of `stream` again, in any session.
///
/// # Errors
/// If the stream's text is invalid.
pub fn view_statement(stream: &Stream) -> Result<String> {
    let create = parse_create_stream(&stream.sql)?;
    let closes_right = matches!(&create.query.body,
        SetExpr::Select(select) if select.window.as_ref().is_some_and(Window::closes_right));
    let query = Lexer::new(&stream.sql).tokens().into_iter().find_map(|token| {
        let word = stream.sql.get(token.start..token.end)?;
        stream.sql.get(token.start..).filter(|_| word.eq_ignore_ascii_case("SELECT"))
    });
    Ok(format!(
        "CREATE MATERIALIZED VIEW {} WITH (closed = '{}', time_zone = {}) AS {}",
        statement::table_name(&ObjectName::new(Some(&stream.target_database), &stream.target_table)),
        if closes_right { "right" } else { "left" },
        quote_text(&stream.zone),
        query.ok_or_else(|| Error::internal("a stream has no SELECT"))?
    ))
}

fn dialect_select(
    view: &CreateMaterializedView,
    relations: &Relations,
    session: &Session,
) -> Result<ViewSelect> {
    match &view.query {
        ViewQuery::Dialect(select) => Ok(ViewSelect::clone(select)),
        ViewQuery::Standard(query) => standard::select(query, relations, session),
    }
}

fn translate(
    view: &CreateMaterializedView,
    select: &ViewSelect,
    database: &str,
    relations: &Relations,
    session: &Session,
) -> Result<ViewStream> {
    let source = source_table(&select.from, select.alias.as_deref(), relations, session)?;
    let relation = relations.get(&select.from)?;
    let (mut keys, mut buckets) = (Vec::<Key>::new(), Vec::new());
    for term in select.keys.iter().map(|key| resolve(key, select, &source)) {
        match Bucket::of(&term, &source)? {
            Some(bucket) => buckets.push(bucket),
            None if keys.iter().any(|key| source.is_same(&key.term.expr, &term.expr)) => {}
            None => {
                let ty = source.bind(&term.expr)?.ty;
                let data_type = if ty.json_member { DataType::Json } else { ty.declared() };
                keys.push(Key { term, data_type, is_selected: false });
            }
        }
    }
    let (window, zone) = match (&select.window, buckets.as_slice()) {
        (Some(window), []) => (window, session.zone),
        (None, [bucket]) => (&bucket.window, bucket.zone.unwrap_or(session.zone)),
        _ => return Err(refused("a query without exactly one time_bucket or INTERVAL", ONE_WINDOW)),
    };
    let side = closed_side(view, select, window)?;
    let mut rollup = Rollup {
        target: ObjectName::new(Some(database), &view.name.name),
        source: ObjectName::new(Some(&relation.database.name), &select.from.name),
        select,
        time: None,
        values: Vec::new(),
        keys,
        window,
        side,
    };
    for item in &select.items {
        let is_bucket = Bucket::of(item, &source)?.is_some_and(|bucket| buckets.contains(&bucket));
        rollup.add_item(item, is_bucket || is_pseudo(&item.expr, "_wstart"), &source);
    }

    let mut qualified = Relations::new();
    qualified.insert(rollup.source.clone(), relation.clone());
    // The user has never seen the text that such an error would point into.
    let unplaced = |error: Error| error.with_place(None);
    let create = parse_create_stream(&rollup.statement()?).map_err(unplaced)?;
    let plan = analyze(&create, &qualified, &Session { zone, ..session.clone() }).map_err(unplaced)?;
    plan.target_schema().map_err(unplaced)?;
    // The translation of a standard query has no local times.
    let is_dialect = matches!(view.query, ViewQuery::Dialect(_));
    if zone != session.zone
        && (view.zone.is_some() || (is_dialect && reads_zone(&create, &qualified, session, zone)))
    {
        let hint = "write time_bucket('1 day', ts) without a zone and use the option time_zone, or write times with an offset";
        return Err(refused("one time zone for time_bucket and another for the rest of the query", hint));
    }
    let source_relation = relation.uids().map(|(uid, _)| uid);
    Ok(ViewStream { create, zone, plan, source_relation })
}

/// Replaces a position or an alias of the select list with that item. A column of the source comes before an alias.
fn resolve(key: &ViewTerm, select: &ViewSelect, source: &Source<'_>) -> ViewTerm {
    let item = match &key.expr {
        Expr::Literal(Value::Int(position)) => {
            usize::try_from(*position).ok().and_then(|position| select.items.get(position.checked_sub(1)?))
        }
        Expr::Column { qualifier: None, name, .. } if source.bind(&key.expr).is_err() => {
            select.items.iter().find(|item| item.alias.as_ref() == Some(name))
        }
        _ => None,
    };
    item.unwrap_or(key).clone()
}

/// The clause that closes the windows on the side of the option, or else on that of the query.
fn closed_side(
    view: &CreateMaterializedView,
    select: &ViewSelect,
    window: &Window,
) -> Result<Option<&'static str>> {
    let written = (window.closes_right() || select.closes_left).then(|| window.closes_right());
    if written.zip(view.closes_right).is_some_and(|(clause, option)| clause != option) {
        return Err(Error::with(
            Code::StreamOptionInvalid,
            "the option closed contradicts the clause CLOSED",
        )
        .hint("remove one of them"));
    }
    let is_call = |part: &Expr| matches!(part, Expr::Function { name, .. } if shifts_times(name));
    let shifts = select.items.iter().chain(&select.having).any(|term| any(&term.expr, is_call));
    let closes_right = written.or(view.closes_right).unwrap_or(shifts);
    Ok(if closes_right { Some("CLOSED RIGHT") } else { shifts.then_some("CLOSED LEFT") })
}

fn reads_counter(function: &str) -> bool {
    is_counter(function) || function == COUNTER_EVENT
}

/// Whether the query, apart from its window, has another plan in `zone` than in the session's zone.
fn reads_zone(create: &CreateStream, relations: &Relations, session: &Session, zone: Zone) -> bool {
    let mut query = create.query.clone();
    if let SetExpr::Select(select) = &mut query.body
        && let Some(window) = &mut select.window
    {
        let interval = WindowDuration::Ticks(1);
        *window = Window::Interval { interval, offset: None, sliding: None, closes_right: false };
    }
    let [own, other] = [session.zone, zone].map(|zone| {
        let planned = plan(&query, relations, &Session { zone, ..session.clone() }).ok()?;
        let text = planned.logical.display_indent().to_string();
        Some(text)
    });
    own != other
}

/// The error for a construct that has no exact translation.
fn refused(construct: impl Display, hint: &str) -> Error {
    Error::not_supported(format_args!("{construct} in a materialized view")).hint(hint)
}
