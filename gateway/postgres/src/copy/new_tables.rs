//! Refuses a binary COPY whose times would shift.
//!
//! The binary format names no types. A client that has declared a column as `timestamp` sends wall-clock times, unless it
//! has since asked for the column's type and learned that it is `timestamptz`. Read as instants, they are off by the
//! offset of the session's zone.

use engine::{Engine, Session, StatementContext};
use model::{SqlDialect, Zone};
use query::ast::Statement;
use query::parser::{ParseOptions, parse_with_notes};

use super::statement::CopyFrom;
use crate::errors::{PgError, PgResult};
use crate::tokens::Tokens;
use crate::values::Format;

const TABLES_MAX: usize = 64;
const HALF_YEAR_S: i64 = 183 * 86_400;

/// The tables that a connection has created since its last query.
#[derive(Default)]
pub(crate) struct NewTables(Vec<NewTable>);

/// A table that a statement creates.
pub(crate) struct NewTable {
    database: String,
    name: String,
    /// The columns that are declared without a time zone.
    wall_clocks: Vec<String>,
}

impl NewTable {
    /// Call this before `sql` runs. `None` if it creates no normal table.
    pub async fn of(engine: &Engine, session: &Session, cx: &StatementContext, sql: &str) -> Option<Self> {
        if cx.dialect != SqlDialect::Standard || !Tokens::new(sql).take("CREATE TABLE") {
            return None;
        }
        let (table, if_not_exists) = Self::parse(cx, sql)?;
        let exists = if_not_exists
            && matches!(engine.describe_table(session, &table.database, &table.name).await, Ok(Some(_)));
        (!exists).then_some(table)
    }

    /// Also returns whether it has IF NOT EXISTS.
    fn parse(cx: &StatementContext, sql: &str) -> Option<(Self, bool)> {
        let parsed =
            parse_with_notes(sql, &ParseOptions { dialect: cx.dialect, ..ParseOptions::default() }).ok()?;
        let Statement::CreateTable { if_not_exists, name, .. } = &parsed.statement else { return None };
        // In a definition of the dialect, TIMESTAMP is an instant.
        let wall_clocks = if parsed.has_postgres_syntax { wall_clocks(sql) } else { Vec::new() };
        let database = cx.database_of(name).ok()?.to_owned();
        Some((Self { database, name: name.name.clone(), wall_clocks }, *if_not_exists))
    }

    fn is(&self, database: &str, name: &str) -> bool {
        self.database == database && self.name == name
    }
}

impl NewTables {
    /// Call this once the statement has succeeded.
    pub fn add(&mut self, table: Option<NewTable>) {
        let Some(table) = table else { return };
        self.0.retain(|known| !known.is(&table.database, &table.name));
        self.0.insert(0, table);
        self.0.truncate(TABLES_MAX);
    }

    /// Call this for each query, since it may tell the client the types of the columns.
    pub fn forget(&mut self) {
        self.0.clear();
    }

    /// Refuses `copy` if it would shift the times of a column.
    pub fn check(&self, cx: &StatementContext, copy: &CopyFrom) -> PgResult<()> {
        if copy.options.format() != Format::Binary || is_utc(cx.zone, cx.now_ns / 1_000_000_000) {
            return Ok(());
        }
        let (database, name) = (cx.database_of(&copy.table.name)?, &copy.table.name.name);
        let Some(table) = self.0.iter().find(|table| table.is(database, name)) else { return Ok(()) };
        let is_copied =
            |column: &&String| copy.table.columns.as_ref().is_none_or(|names| names.contains(column));
        let Some(column) = table.wall_clocks.iter().find(is_copied) else { return Ok(()) };
        let message = format!(
            "column \"{column}\" was declared without a time zone, and a binary COPY would store its times as UTC, not \
             in the session's zone"
        );
        Err(PgError::new("0A000", message)
            .detail(format!("Nothing was stored. Time columns are timestamptz, so an append to {name} reads UTC too."))
            .hint(
                "give the times a zone, with dt.tz_localize in pandas or dt.replace_time_zone in polars, or declare the \
                 column as timestamptz; if they are in UTC, add ?options=-c%20TimeZone%3DUTC to the connection URI; \
                 then load again in the mode \"replace\"",
            ))
    }
}

/// Whether it has no offset in any season.
fn is_utc(zone: Zone, now_s: i64) -> bool {
    [0, HALF_YEAR_S / 2, HALF_YEAR_S].into_iter().all(|ahead_s| zone.offset_at(now_s + ahead_s) == 0)
}

/// The columns of a valid CREATE TABLE that are `timestamp [(p)] [without time zone]`.
fn wall_clocks(sql: &str) -> Vec<String> {
    let (mut tokens, mut names) = (Tokens::new(sql), Vec::new());
    while !tokens.is_at_end() {
        if !matches!(tokens.advance(), "(" | ",") {
            continue;
        }
        let mut column = tokens;
        let Ok(name) = column.name() else { continue };
        if !column.take("TIMESTAMP") {
            continue;
        }
        if column.take("(") {
            column.advance();
            column.advance();
        }
        if !column.is("WITH") {
            names.push(name);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::super::statement::CopyStatement;
    use super::*;

    fn is_refused(zone: &str, columns: &str, copy: &str) -> bool {
        let cx = StatementContext {
            database: Some("d".to_owned()),
            zone: Zone::parse(zone).unwrap(),
            dialect: SqlDialect::Standard,
            now_ns: 1_798_761_600_000_000_000,
            is_postgres: true,
            load: None,
            reads_all_policies: false,
        };
        let mut tables = NewTables::default();
        tables.add(Some(NewTable::parse(&cx, &format!(r#"CREATE TABLE "d" . "t" ({columns})"#)).unwrap().0));
        let Ok(CopyStatement::From(copy)) = CopyStatement::parse(copy) else { panic!("{copy}") };
        tables.check(&cx, &copy).is_err()
    }

    #[test]
    fn wall_clock_times_are_refused_only_where_they_would_shift() {
        let (naive, binary) = (r#""Ts" timestamp, "v" float8"#, "COPY t FROM STDIN (FORMAT binary)");
        for (zone, expected) in
            [("Europe/Berlin", true), ("Europe/London", true), ("UTC", false), ("Etc/UTC", false)]
        {
            assert_eq!(is_refused(zone, naive, binary), expected, "{zone}");
        }
        let second = "ts timestamptz, v int, seen timestamp(3) without time zone";
        for (columns, copy, expected) in [
            (second, binary, true),
            (second, "COPY t (ts, v) FROM STDIN (FORMAT binary)", false),
            ("ts timestamp(3) with time zone, v int", binary, false),
            ("ts timestamp, v int", binary, false),
            (naive, "COPY t FROM STDIN", false),
            (naive, "COPY u FROM STDIN (FORMAT binary)", false),
        ] {
            assert_eq!(is_refused("Europe/Berlin", columns, copy), expected, "{columns}: {copy}");
        }
    }
}
