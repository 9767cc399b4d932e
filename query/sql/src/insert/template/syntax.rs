//! The parts of an INSERT with parameters.

use model::{DurationLiteral, Result};

use crate::ast::ObjectName;
use crate::insert::scan::Names;
use crate::insert::{InsertContext, qualify};
use crate::literal::Raw;

/// A parsed INSERT with `?` for its table, tags or values.
#[derive(Clone, Debug)]
pub struct InsertTemplate {
    /// The text, which the offsets refer to.
    pub(super) sql: String,
    pub(super) table: Table,
    pub(super) using: Option<Using>,
    pub(super) columns: Option<Names>,
    /// At least one, all of one length.
    pub(super) rows: Vec<Vec<Slot>>,
    pub(super) parameters: usize,
}

#[derive(Clone, Debug)]
pub(super) enum Table {
    Named(ObjectName),
    /// The first parameter. `database` applies to names without one.
    Parameter {
        database: Option<String>,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Using {
    pub stable: ObjectName,
    pub tags: Option<Names>,
    pub values: Vec<Slot>,
}

/// A value of TAGS or VALUES.
#[derive(Clone, Debug)]
pub(super) enum Slot {
    /// The `?` with this index.
    Parameter(usize),
    Literal(Literal),
}

/// An owned [`Raw`]. It is evaluated at each execution, because it may be `NOW`.
#[derive(Clone, Debug)]
pub(super) struct Literal {
    pub text: String,
    pub offset: usize,
    pub is_quoted: bool,
    pub is_hex: bool,
    pub shift: Option<DurationLiteral>,
}

impl Literal {
    pub fn raw(&self) -> Raw<'_> {
        match self.shift {
            Some(shift) => Raw::Shifted { base: &self.text, quoted: self.is_quoted, shift },
            None if self.is_hex => Raw::Hex(&self.text),
            None if self.is_quoted => Raw::Quoted(&self.text),
            None => Raw::Bare(&self.text),
        }
    }
}

impl InsertTemplate {
    /// `INSERT INTO table [(columns)] VALUES (?, ..)` with `parameters` values.
    ///
    /// # Errors
    /// If the table has no database, or is a system table.
    pub fn for_table(
        table: ObjectName,
        columns: Option<Vec<String>>,
        parameters: usize,
        context: &InsertContext<'_>,
    ) -> Result<Self> {
        Ok(Self {
            sql: String::new(),
            table: Table::Named(qualify(table, context)?),
            using: None,
            columns: columns.map(|names| names.into_iter().map(|name| (name, 0)).collect()),
            rows: vec![(0..parameters).map(Slot::Parameter).collect()],
            parameters,
        })
    }

    /// The statement's text. Empty if it was not parsed from text.
    #[must_use]
    pub fn sql(&self) -> &str {
        &self.sql
    }

    pub(super) fn place(&self, offset: usize) -> Option<model::Place> {
        (offset > 0).then(|| model::Place::of(&self.sql, offset))
    }
}
