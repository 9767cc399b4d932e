//! A prepared INSERT: its text has a `?` for each value that comes later, and is read once to learn what they stand for.
//! Their rows then go the way of columnar writes, where they are checked as all others are.

use model::{Code, ColumnId, Error, Result, TableSchema, Value};

use super::block::BlockReader;
use super::gather::Gather;
use super::rows::column_places;
use super::scan::Scan;
use super::{InsertCatalog, InsertContext, InsertTarget, TargetKind, qualify};
use crate::ast::ObjectName;
use crate::parser::check_length;

/// What a `?` stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parameter {
    /// The name of the row's table.
    TableName,
    /// The tag at this place in the super table, for a child that the row makes.
    Tag(usize),
    /// A column.
    Column(ColumnId),
}

/// What a prepared INSERT writes.
#[derive(Clone, Debug)]
pub struct PreparedInsert {
    /// The super table or normal table that rows are written to.
    pub target: ObjectName,
    /// The table that all rows are for; `None` where each names its own.
    pub table: Option<String>,
    /// Tags of children that are made: those in the text, NULL for the others. `None` where the table exists.
    pub tags: Option<Vec<Value>>,
    /// One for each `?`, in the order of the text.
    pub parameters: Vec<Parameter>,
}

/// Reads an INSERT that has a `?` for each value of its one row, and may have some for the table's name and for tags.
///
/// # Errors
/// As [`parse_insert`](super::parse_insert); [`Code::NotSupported`] for a value that is written out, and for a table that
/// nothing but a `?` tells of.
pub fn prepare_insert(
    sql: &str,
    context: &InsertContext<'_>,
    catalog: &mut dyn InsertCatalog,
) -> Result<PreparedInsert> {
    check_length(sql, context.sql_bytes_max)?;
    let mut scan = Scan::new(sql);
    scan.statement_start()?;
    BlockReader::new(scan, context, catalog, &mut Gather::default()).prepared()
}

impl BlockReader<'_> {
    fn prepared(&mut self) -> Result<PreparedInsert> {
        let mut parameters = Vec::new();
        self.scan.next_byte();
        let named_at = self.scan.position();
        let name = if self.scan.take(b'?') {
            parameters.push(Parameter::TableName);
            None
        } else {
            Some(self.scan.object_name()?)
        };
        let mut names = self.scan.column_list()?;
        let (target, table, tags) = if self.scan.take_word("USING") {
            self.scan.next_byte();
            let using_at = self.scan.position();
            let using = qualify(self.scan.object_name()?, self.context)?;
            let child = name.map(|name| self.qualify_child(name, &using)).transpose()?;
            let found = match &child {
                Some(child) => self.catalog.target(child, Some(&using)),
                None => self.catalog.target(&using, None),
            };
            let found = found.map_err(|error| {
                let at = if error.code() == Code::TableNotExist { using_at } else { named_at };
                error.or_at(Some(self.scan.place(at)))
            })?;
            let precision = found.database.options.precision;
            let (TargetKind::Child(stable) | TargetKind::Stable(stable)) = &found.kind else {
                return Err(self.not_a_stable());
            };
            if using.name != stable.name {
                return Err(self.not_a_stable());
            }
            let tags = self.using_tags(&stable.schema, precision, Some(&mut parameters))?;
            if names.is_none() {
                names = self.scan.column_list()?;
            }
            (found, child.map(|child| child.name), Some(tags))
        } else {
            let name = name.ok_or_else(|| {
                Error::not_supported("? as a table name without USING").at(self.scan.place(named_at)).hint(
                    "name the super table: INSERT INTO ? USING s TAGS (..) VALUES (..), or INSERT \
                         INTO s (tbname, ..) VALUES (..)",
                )
            })?;
            let name = qualify(name, self.context)?;
            let found = self.catalog.target(&name, None);
            let found = found.map_err(|error| error.or_at(Some(self.scan.place(named_at))))?;
            let each_row_names = matches!(found.kind, TargetKind::Stable(_));
            (found, (!each_row_names).then_some(name.name), None)
        };
        self.scan.expect_values()?;
        let InsertTarget { database, kind } = target;
        let (owner, schema) = match (&kind, &table) {
            (TargetKind::Child(stable) | TargetKind::Stable(stable), _) => {
                (stable.name.clone(), &stable.schema)
            }
            (TargetKind::Normal(schema), table) => (table.clone().unwrap_or_default(), schema),
        };
        let names_itself = table.is_none() && tags.is_none();
        let columns = self.columns(schema, names, names_itself)?;
        let tags = if names_itself { Some(vec![Value::Null; schema.tags.len()]) } else { tags };
        self.one_row(columns.len())?;
        parameters.extend(columns);
        Ok(PreparedInsert { target: ObjectName::new(Some(&database.name), owner), table, tags, parameters })
    }

    /// What the values of a row are for; `names_itself` says that its table's name and tags are among them.
    fn columns(
        &self,
        schema: &TableSchema,
        names: Option<super::scan::Names>,
        names_itself: bool,
    ) -> Result<Vec<Parameter>> {
        let no_tbname = || {
            Error::text(Code::InvalidOperation, "tbname column should not be null")
                .hint("add tbname to the column list, or insert into a child table")
        };
        let Some(names) = names else {
            if names_itself {
                return Err(no_tbname());
            }
            return Ok(schema.columns.iter().map(|column| Parameter::Column(column.id)).collect());
        };
        let mut written = Vec::new();
        let mut parameters = Vec::with_capacity(names.len());
        for (name, at) in &names {
            parameters.push(match (schema.column(name), schema.tag(name)) {
                _ if names_itself && name == "tbname" => Parameter::TableName,
                (Some((index, column)), _) => {
                    written.push(index);
                    Parameter::Column(column.id)
                }
                (None, Some((index, _))) if names_itself => Parameter::Tag(index),
                _ => return Err(self.scan.unknown_column(schema, name, *at)),
            });
        }
        if names_itself && !parameters.contains(&Parameter::TableName) {
            return Err(no_tbname());
        }
        column_places(schema, &written)?;
        Ok(parameters)
    }

    /// `(?, ?, ..)` with so many, and the end.
    fn one_row(&mut self, count: usize) -> Result<()> {
        self.scan.expect(b'(')?;
        for position in 0..count {
            if position > 0 && !self.scan.take(b',') {
                let error = Error::of(Code::ColumnCount).at(self.scan.place(self.scan.position()));
                return Err(error.hint(format!("{position} values for {count} columns")));
            }
            if !self.scan.take(b'?') {
                let place = self.scan.place(self.scan.position());
                return Err(Error::not_supported("a literal value in a prepared INSERT")
                    .at(place)
                    .hint("use ? for every value, and omit the columns that you do not set"));
            }
        }
        if self.scan.next_byte() == Some(b',') {
            let error = Error::of(Code::ColumnCount).at(self.scan.place(self.scan.position()));
            return Err(error.hint(format!("more than {count} values for {count} columns")));
        }
        self.scan.expect(b')')?;
        self.scan.take(b',');
        while self.scan.take(b';') {}
        match self.scan.next_byte() {
            None => Ok(()),
            Some(_) => Err(self.scan.error("a prepared INSERT must have exactly one row")),
        }
    }
}
