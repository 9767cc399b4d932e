//! Finds the rows of a retention policy in the tables that points did not create. Their time column is not `_ts`.

use ingest::POINT_TIME;
use model::invariant::Invariant as _;
use model::{Code, DatabaseInfo, Result, Zone, quote_name};
use query::ast::{Show, ShowTableKind, Statement};
use query::parser::parse;

use super::cells::Cells;
use super::measurement::Measurement;
use super::policy::in_stored_policy;
use super::stored::{has_rows, has_rows_where};
use super::tree;
use crate::context::Context;
use crate::plan::TimeRange;

/// Such a super table that has a row with `policy` in `_rp`.
pub(crate) async fn foreign_stable(cx: &Context, database: &str, policy: &str) -> Result<Option<String>> {
    for measurement in foreign_stables(cx, database, policy).await? {
        if has_rows(cx, &measurement, TimeRange::ALL).await? {
            return Ok(Some(measurement.stable.name.clone()));
        }
    }
    Ok(None)
}

/// Such a super or normal table that has a row that expires with `policy`, and not by a KEEP of its own.
pub(crate) async fn expiring_foreign_table(
    cx: &Context,
    database: &DatabaseInfo,
    policy: &str,
) -> Result<Option<String>> {
    let options = &database.options;
    for measurement in foreign_stables(cx, &database.name, policy).await? {
        let uid = measurement.stable.uid;
        if options.table_keeps.of_stable(uid).is_some() {
            continue;
        }
        let own = options.table_keeps.stables.get(&uid).filter(|keeps| !keeps.children.is_empty());
        let others = own.map(|keeps| {
            tree::in_list(tree::pseudo_column("tbname"), &mut keeps.children.keys().map(String::as_str), true)
        });
        if has_rows_where(cx, &measurement, TimeRange::ALL, others).await? {
            return Ok(Some(measurement.stable.name.clone()));
        }
    }
    if !policy.is_empty() {
        return Ok(None);
    }
    for table in normal_tables(cx, &database.name).await? {
        if options.own_keep_minutes(None, &table).is_none()
            && has_foreign_row(cx, &database.name, &table).await?
        {
            return Ok(Some(table));
        }
    }
    Ok(None)
}

/// InfluxQL does not read them, but they expire with the untagged policy.
pub(crate) async fn normal_tables(cx: &Context, database: &str) -> Result<Vec<String>> {
    let show =
        Show::Tables { kind: Some(ShowTableKind::Normal), database: Some(database.to_owned()), like: None };
    let (mut rows, mut names) = (cx.query(Statement::Show(show), Zone::UTC).await?, Vec::new());
    while let Some(batch) = rows.query.next().await.transpose()? {
        let cells = Cells::new(batch.columns().first().invariant("a result has a column")?)?;
        names.extend((0..batch.num_rows()).map(|row| cells.text(row).into_owned()));
    }
    Ok(names)
}

async fn foreign_stables(cx: &Context, database: &str, policy: &str) -> Result<Vec<Measurement>> {
    cx.engine.await_metadata().await?;
    let mut found = in_stored_policy(cx, database, policy)?;
    found.retain(|it| it.stable.schema.columns.first().is_some_and(|time| time.name != POINT_TIME));
    Ok(found)
}

/// Whether a normal table has another time column than `_ts`, and a row.
async fn has_foreign_row(cx: &Context, database: &str, table: &str) -> Result<bool> {
    let (database, table) = (quote_name(database), quote_name(table));
    let query = parse(&format!("SELECT * FROM {database}.{table} LIMIT 1"))?;
    let rows = match cx.query(query, Zone::UTC).await {
        Err(error) if error.code() == Code::TableNotExist => return Ok(false),
        rows => rows?,
    };
    let is_foreign = rows.query.columns.first().is_some_and(|time| time.name != POINT_TIME);
    Ok(is_foreign && rows.query.collect().await?.iter().any(|batch| batch.num_rows() > 0))
}
