//! The statements that look up, create and change the target of an import.

use client::{Column, ReplacedValue};
use hashbrown::HashMap;
use model::{Code, DurationLiteral, Error, ErrorKind, Precision, Result, Value, quote_name, quote_text};

use crate::load::{Batch, Child, Destination};
use crate::options::{Options, TableName};
use crate::replicas::Dnodes;
use crate::table::{Database, Table};

/// One user's session on a server. Its methods block.
pub trait Server {
    /// The zone of times without an offset, unless it is UTC.
    fn zone(&self) -> Result<Option<String>>;
    /// Runs a statement of the TDengine dialect that has no result.
    fn execute(&self, sql: &str) -> Result<()>;
    /// Runs a query of the TDengine dialect, and returns its rows.
    fn query(&self, sql: &str) -> Result<Vec<Vec<Value>>>;
    /// Opens a super table or a normal table.
    fn writer(&self, name: &TableName) -> Result<Box<dyn Writer + '_>>;
}

/// A table that is open for writing.
pub trait Writer: Destination {
    /// Its schema when it was opened.
    fn table(&self) -> Table;
    /// Names the columns of all later batches, the primary timestamp first.
    fn select(&mut self, columns: &[&str]) -> Result<()>;
    /// Adds up to 1,000 values of `file` to the server's log of rejected values.
    fn log_replaced(&mut self, file: &str, values: &[ReplacedValue]) -> Result<()>;
}

/// Presents one child table as a normal table, for a file that has no column for its device.
struct ChildWriter<'a> {
    stable: Box<dyn Writer + 'a>,
    child: Child,
}

impl Writer for ChildWriter<'_> {
    fn table(&self) -> Table {
        let table = self.stable.table();
        Table { tags: Vec::new(), times: table.times.of_table(&self.child.name).into(), ..table }
    }

    fn select(&mut self, columns: &[&str]) -> Result<()> {
        self.stable.select(columns)
    }

    fn log_replaced(&mut self, file: &str, values: &[ReplacedValue]) -> Result<()> {
        self.stable.log_replaced(file, values)
    }
}

impl Destination for ChildWriter<'_> {
    fn write(&mut self, batch: Batch, _: &[Child]) -> Result<()> {
        self.stable.write(batch, std::slice::from_ref(&self.child))
    }

    fn flush(&mut self) -> Result<()> {
        self.stable.flush()
    }

    fn acknowledged_rows(&self) -> u64 {
        self.stable.acknowledged_rows()
    }
}

/// The quoted `DEFAULT_POLICY` in the result of SHOW CREATE DATABASE, which prints no quoted text behind it, and omits
/// `autogen`.
#[must_use]
pub fn quoted_default_policy(definition: &str) -> Option<&str> {
    let (_, rest) = definition.split_once(" DEFAULT_POLICY ")?;
    rest.get(..=rest.rfind('\'')?)
}

/// The tags of child tables by name.
type Children = HashMap<String, Vec<Value>>;

/// The table of `--into` on the server.
pub(super) struct Target<'a> {
    server: &'a dyn Server,
    into: &'a TableName,
    precision_flag: Option<Precision>,
}

impl<'a> Target<'a> {
    pub fn new(server: &'a dyn Server, args: &'a Options) -> Self {
        Self { server, into: &args.into, precision_flag: args.precision }
    }

    pub fn writer(&self) -> Result<Box<dyn Writer + 'a>> {
        let writer: Box<dyn Writer + 'a> = match self.server.writer(self.into) {
            Err(error) if error.code() == Code::TableNotExist => Box::new(ChildWriter {
                stable: self.server.writer(&self.stable().ok_or(error)?)?,
                child: Child { name: self.into.table.clone(), tags: Vec::new() },
            }),
            opened => opened?,
        };
        writer.table().columns.first().map_or(Ok(()), |time| self.check_precision(time.precision))?;
        Ok(writer)
    }

    /// Its super table, if it is a child table.
    fn stable(&self) -> Option<TableName> {
        let TableName { database, table } = self.into;
        let sql = format!(
            "SELECT stable_name FROM information_schema.ins_tables WHERE db_name = {} AND table_name = {}",
            quote_text(database),
            quote_text(table)
        );
        let Value::Text(table) = self.server.query(&sql).ok()?.pop()?.pop()? else { return None };
        Some(TableName { database: database.clone(), table })
    }

    /// The table, if it exists.
    pub fn table(&self) -> Result<Option<Table>> {
        match self.writer() {
            Ok(writer) => Ok(Some(writer.table())),
            Err(error)
                if matches!(
                    error.code(),
                    Code::DatabaseNotExist | Code::TableNotExist | Code::StableNotExist
                ) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// The database, if it exists.
    pub fn database(&self) -> Result<Option<Database>> {
        let name = quote_text(&self.into.database);
        let rows = self.server.query(&format!(
            "SELECT `precision`, `keep` FROM information_schema.ins_databases WHERE name = {name}"
        ))?;
        let Some([precision, keep]) = rows.first().map(Vec::as_slice) else { return Ok(None) };
        let precision = Precision::parse(&precision.to_string()).unwrap_or_default();
        self.check_precision(precision)?;
        // A KEEP of centuries overflows a duration. The server checks it again in any case.
        let keep = keep.to_string().rsplit(',').next().and_then(DurationLiteral::parse);
        let keep_ns = keep.and_then(|keep| keep.unit.fixed_ns()?.checked_mul(keep.count));
        Ok(Some(Database { precision, keep_s: keep_ns.map_or(i64::MAX, |ns| ns / 1_000_000_000) }))
    }

    /// The [`quoted_default_policy`] of an existing database, if the user may see it.
    pub fn default_policy(&self) -> Result<Option<String>> {
        let sql = format!("SHOW CREATE DATABASE {}", quote_name(&self.into.database));
        let rows = self.query_if_allowed(&sql)?.unwrap_or_default();
        let Some([_, Value::Text(definition)]) = rows.first().map(Vec::as_slice) else { return Ok(None) };
        Ok(quoted_default_policy(definition).map(str::to_owned))
    }

    /// The existing children, or the reason why they cannot be listed.
    pub fn children(&self, table: &Table, tables_max: Option<usize>) -> Result<Result<Children, String>> {
        let tags: Vec<_> = table.tags.iter().map(|tag| quote_name(&tag.name)).collect();
        let limit = tables_max.map(|max| format!(" LIMIT {}", max + 1)).unwrap_or_default();
        let sql = format!("SELECT TAGS tbname, {} FROM {}{limit}", tags.join(", "), self.name());
        let Some(rows) = self.query_if_allowed(&sql)? else {
            return Ok(Err("that needs the READ privilege".to_owned()));
        };
        if let Some(max) = tables_max.filter(|max| rows.len() > *max) {
            return Ok(Err(format!("there are more than {max}")));
        }
        let mut children = Children::with_capacity(rows.len());
        for mut row in rows.into_iter().filter(|row| !row.is_empty()) {
            if let Value::Text(name) = row.remove(0) {
                children.insert(name, row);
            }
        }
        Ok(Ok(children))
    }

    /// False only if it is certain that no stream reads the table. That takes a super user, who sees all streams.
    pub fn may_have_stream(&self) -> bool {
        // Other users see only their own row.
        let supers = self.server.query("SELECT name FROM information_schema.ins_users WHERE `super` = 1");
        if !supers.is_ok_and(|supers| !supers.is_empty()) {
            return true;
        }
        let sql = format!(
            "SELECT stream_name FROM information_schema.ins_streams WHERE source_db = {} AND source_table = {}",
            quote_text(&self.into.database),
            quote_text(&self.into.table)
        );
        !self.server.query(&sql).is_ok_and(|streams| streams.is_empty())
    }

    /// The number of rows; `None` if the user may write but not read.
    pub fn count(&self, has_policies: bool) -> Result<Option<u64>> {
        let filter = if has_policies { format!(" WHERE {}", model::ALL_POLICIES) } else { String::new() };
        let rows = self.query_if_allowed(&format!("SELECT COUNT(*) FROM {}{filter}", self.name()))?;
        Ok(rows.and_then(|rows| rows.first()?.first()?.to_string().parse().ok()))
    }

    /// `column` in some row that meets `condition`; `None` if there is none, or the query fails.
    pub fn first_value(&self, column: &str, condition: &str) -> Option<Value> {
        let sql = format!("SELECT {column} FROM {} WHERE {condition} LIMIT 1", self.name());
        self.server.query(&sql).ok()?.pop()?.pop()
    }

    /// `columns` of the rows that meet `condition`; none if the query fails.
    pub fn rows(&self, columns: &str, condition: &str) -> Vec<Vec<Value>> {
        let sql = format!("SELECT {columns} FROM {} WHERE {condition}", self.name());
        self.server.query(&sql).unwrap_or_default()
    }

    pub fn dnodes(&self) -> Result<Dnodes> {
        Dnodes::of(self.server.query(Dnodes::QUERY))
    }

    pub fn create_database(&self, options: &str) -> Result<()> {
        self.server.execute(&self.database_statement(options))
    }

    pub fn database_statement(&self, options: &str) -> String {
        format!("CREATE DATABASE IF NOT EXISTS {} {options}", quote_name(&self.into.database))
    }

    pub fn create_table(&self, table: &Table) -> Result<()> {
        let kind = if table.tags.is_empty() { "TABLE" } else { "STABLE" };
        let sql = format!("CREATE {kind} IF NOT EXISTS {} {}", self.name(), table.definition(usize::MAX));
        self.server.execute(&sql)
    }

    /// A child table cannot get a column with the name of one of its tags.
    pub fn check_no_tag(&self, added: &[Column]) -> Result<()> {
        let Some(stable) = added.first().and_then(|_| self.stable()) else { return Ok(()) };
        let tags = self.server.writer(&stable)?.table().tags;
        match tags.iter().find(|tag| added.iter().any(|column| column.name.eq_ignore_ascii_case(&tag.name))) {
            Some(tag) => Err(Error::text(
                Code::InvalidParameters,
                format!("the column {} is a tag of {}", tag.name, self.into),
            )
            .hint(format!("import into {stable}, which finds each row's child table by its tags"))),
            None => Ok(()),
        }
    }

    /// It is no error if another import has just added it.
    pub fn add_column(&self, column: &Column) -> Result<()> {
        match self.alter("ADD COLUMN", column) {
            Err(error) if error.code() == Code::ColumnExists => Ok(()),
            result => result,
        }
    }

    /// Gives a column or tag of `table` the type of `column`.
    pub fn modify(&self, table: &Table, column: &Column) -> Result<()> {
        let is_tag = table.tags.iter().any(|tag| tag.name == column.name);
        self.alter(if is_tag { "MODIFY TAG" } else { "MODIFY COLUMN" }, column)
    }

    fn alter(&self, action: &str, column: &Column) -> Result<()> {
        let (table, name) = (quoted(self.stable().as_ref().unwrap_or(self.into)), quote_name(&column.name));
        self.server.execute(&format!("ALTER TABLE {table} {action} {name} {}", column.data_type))
    }

    /// `--precision` cannot change an existing database.
    fn check_precision(&self, has: Precision) -> Result<()> {
        let Some(wanted) = self.precision_flag.filter(|wanted| *wanted != has) else { return Ok(()) };
        let text =
            format!("--precision {wanted}: database {} exists and has precision={has}", self.into.database);
        Err(Error::text(Code::InvalidParameters, text).hint("remove --precision, or choose another --into"))
    }

    fn name(&self) -> String {
        quoted(self.into)
    }

    fn query_if_allowed(&self, sql: &str) -> Result<Option<Vec<Vec<Value>>>> {
        match self.server.query(sql) {
            Err(error) if error.code().kind() == ErrorKind::Denied => Ok(None),
            rows => rows.map(Some),
        }
    }
}

fn quoted(name: &TableName) -> String {
    format!("{}.{}", quote_name(&name.database), quote_name(&name.table))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of rows in each answer; `None` if the query fails.
    struct Answers {
        supers: Option<usize>,
        streams: Option<usize>,
    }

    impl Server for Answers {
        fn zone(&self) -> Result<Option<String>> {
            Ok(None)
        }

        fn execute(&self, _: &str) -> Result<()> {
            Ok(())
        }

        fn query(&self, sql: &str) -> Result<Vec<Vec<Value>>> {
            let rows = if sql.contains("ins_users") { self.supers } else { self.streams };
            rows.map(|rows| vec![vec![Value::Null]; rows]).ok_or_else(|| Error::of(Code::TableNotExist))
        }

        fn writer(&self, _: &TableName) -> Result<Box<dyn Writer + '_>> {
            Err(Error::of(Code::TableNotExist))
        }
    }

    #[test]
    fn a_stream_is_ruled_out_only_if_a_super_user_sees_none() {
        let args = Options::parse(TableName { database: "d".into(), table: "t".into() }, &[]).unwrap();
        for supers in [None, Some(0), Some(1)] {
            for streams in [None, Some(0), Some(1)] {
                let may_have = Target::new(&Answers { supers, streams }, &args).may_have_stream();
                assert_eq!(may_have, (supers, streams) != (Some(1), Some(0)), "{supers:?} {streams:?}");
            }
        }
    }
}
