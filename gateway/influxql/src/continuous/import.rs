//! Creates one of InfluxDB's continuous queries, after the points are copied.

use model::{Code, Error, Result};
use proto::influx::{DefineRequest, DefineResponse, Policy};

use super::statement::{collect_sources, create};
use super::timing::Timing;
use crate::context::Context;
use crate::syntax::ast::Statement;
use crate::syntax::{self, Name, Parameters};

/// `text` names the database and the policy of each measurement, as they are called in InfluxDB.
pub(crate) async fn import_query(
    cx: &Context,
    request: &DefineRequest,
    text: &str,
) -> Result<DefineResponse> {
    let mut memory = cx.memory().await?;
    memory.grow(syntax::tree_bytes(text))?;
    let Some(Statement::CreateContinuousQuery(mut query)) =
        syntax::parse(text, &Parameters::default())?.pop()
    else {
        return Err(Error::with(Code::InvalidMessage, "expected CREATE CONTINUOUS QUERY"));
    };
    query.database.clone_from(&request.database);
    rename(request, &mut query.into.target.database, &mut query.into.target.policy);
    let mut sources = Vec::new();
    collect_sources(&mut query.into.select, &mut sources);
    let read =
        sources.into_iter().filter_map(|source| rename(request, &mut source.database, &mut source.policy));
    let shortest_ns = read.map(|policy| policy.duration_ns).filter(|duration_ns| *duration_ns > 0).min();

    // CREATE would also store a query that can never run.
    let timing = Timing::of(&query)?;
    create(cx, &query).await?;

    // Until this database was created, InfluxDB got all points.
    let moved_ns = cx.database_info(&request.database)?.create_time_ns;
    let complete_ns = shortest_ns.map(|duration_ns| cx.now_ns.saturating_sub(duration_ns));
    let missed = timing.runs_since(moved_ns, complete_ns, cx.now_ns);
    let statement = (!missed.is_empty()).then(|| query.into.between(missed.start, missed.end).to_string());
    Ok(DefineResponse {
        notes: vec![format!("continuous query {}: running", Name(&query.name))],
        statement: statement.unwrap_or_default(),
        ..DefineResponse::default()
    })
}

/// Gives a measurement of the imported database its new names, and returns its policy.
fn rename<'a>(
    request: &'a DefineRequest,
    database: &mut Option<String>,
    policy: &mut Option<String>,
) -> Option<&'a Policy> {
    if database.as_ref().is_some_and(|name| *name != request.source_database) {
        return None;
    }
    *database = Some(request.database.clone());
    let found = request.policies.iter().find(|known| policy.as_ref() == Some(&known.source_name))?;
    *policy = Some(found.name.clone());
    Some(found)
}
