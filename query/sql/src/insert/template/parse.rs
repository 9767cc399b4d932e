//! Parses an INSERT with parameters, without the catalog.

use model::{Code, Error, Result};

use super::syntax::{InsertTemplate, Literal, Slot, Table, Using};
use crate::ast::{At, ObjectName};
use crate::insert::scan::Scan;
use crate::insert::{InsertContext, qualify};
use crate::literal::Raw;
use crate::parser::{NameKind, check_length};

impl InsertTemplate {
    /// Parses an INSERT with one table clause.
    ///
    /// # Errors
    /// Syntax errors.
    pub fn parse(sql: &str, context: &InsertContext<'_>) -> Result<Self> {
        check_length(sql, context.sql_bytes_max)?;
        let mut parser = Parser { scan: Scan::new(sql), context, parameters: 0 };
        parser.scan.statement_start()?;
        let mut table = parser.table()?;
        let mut columns = parser.scan.column_list()?;
        let using = parser.using()?;
        if columns.is_none() {
            columns = parser.scan.column_list()?;
        }
        if let Table::Parameter { database: database @ None } = &mut table {
            let of_stable = using.as_ref().and_then(|using| using.stable.database.as_deref());
            *database = of_stable.or(context.database).map(str::to_owned);
        }
        let rows = parser.rows()?;
        Ok(Self { sql: sql.to_owned(), table, using, columns, rows, parameters: parser.parameters })
    }
}

struct Parser<'a> {
    scan: Scan<'a>,
    context: &'a InsertContext<'a>,
    parameters: usize,
}

impl Parser<'_> {
    /// `[db.]name` or `[db.]?`.
    fn table(&mut self) -> Result<Table> {
        let start = self.scan.position();
        let database = self.scan.name(NameKind::Database).ok().filter(|_| self.scan.take(b'.'));
        if database.is_none() {
            self.scan.go_back(start);
        }
        if self.scan.take(b'?') {
            self.parameters += 1;
            return Ok(Table::Parameter { database });
        }
        self.scan.go_back(start);
        self.name().map(Table::Named)
    }

    fn name(&mut self) -> Result<ObjectName> {
        self.scan.next_byte();
        let at = At(Some(self.scan.place(self.scan.position())));
        qualify(ObjectName { at, ..self.scan.object_name()? }, self.context)
    }

    fn using(&mut self) -> Result<Option<Using>> {
        if !self.scan.take_word("USING") {
            return Ok(None);
        }
        let (stable, tags) = (self.name()?, self.scan.column_list()?);
        if !self.scan.take_word("TAGS") {
            return Err(self.scan.error("TAGS is expected"));
        }
        Ok(Some(Using { stable, tags, values: self.values()? }))
    }

    fn rows(&mut self) -> Result<Vec<Vec<Slot>>> {
        self.scan.expect_values()?;
        let first = self.values()?;
        let width = first.len();
        let mut rows = vec![first];
        while self.scan.take(b',') || self.scan.next_byte() == Some(b'(') {
            let start = self.scan.position();
            if matches!(self.scan.next_byte(), None | Some(b';')) {
                break;
            }
            let row = self.values()?;
            if row.len() != width {
                let hint = format!("this row has {} values, and the first has {width}", row.len());
                return Err(Error::of(Code::ColumnCount).at(self.scan.place(start)).hint(hint));
            }
            rows.push(row);
        }
        while self.scan.take(b';') {}
        match self.scan.next_byte() {
            None => Ok(rows),
            Some(_) => Err(self
                .scan
                .error("a prepared INSERT has one table clause")
                .hint("write INSERT INTO ? to reach several tables")),
        }
    }

    fn values(&mut self) -> Result<Vec<Slot>> {
        self.scan.expect(b'(')?;
        let mut values = vec![self.value()?];
        while self.scan.take(b',') {
            values.push(self.value()?);
        }
        self.scan.expect(b')').map(|()| values)
    }

    fn value(&mut self) -> Result<Slot> {
        if self.scan.take(b'?') {
            self.parameters += 1;
            return Ok(Slot::Parameter(self.parameters - 1));
        }
        let (raw, span) = self.scan.value(true)?;
        Ok(Slot::Literal(Literal {
            text: raw.text().to_owned(),
            offset: span.start,
            is_quoted: span.quoted,
            is_hex: matches!(raw, Raw::Hex(_)),
            shift: if let Raw::Shifted { shift, .. } = raw { Some(shift) } else { None },
        }))
    }
}
