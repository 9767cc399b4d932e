//! INSERT with the values apart from its text: read once, then given rows as values or as whole columns.

use arrow_array::ArrayRef;
use futures::future::BoxFuture;
use model::{Code, ColumnId, Error, Result, Value};
use proto::v1;
use proto::v1::parameter::Meaning;

use crate::connection::Connection;
use crate::decode::Column;
use crate::failure::Repeat;
use crate::row::value_at;
use crate::writer::{Batch, Table, Writer};

/// A prepared INSERT with a `?` placeholder for each value.
///
/// Bind rows, then write them together with [`execute`](Self::execute). The statement can be reused. Rows are validated
/// and sent by a [`Writer`]. As in any INSERT, rows with the same table and primary key are merged: each column gets
/// its last non-NULL value.
///
/// ```no_run
/// use client::{Connection, ConnectionSettings, Value};
///
/// # #[tokio::main]
/// # async fn main() -> client::Result<()> {
/// let connection = Connection::open(ConnectionSettings::default()).await?;
/// let sql = "INSERT INTO ? USING power.meters TAGS (?, 'north') VALUES (?, ?, ?)";
/// let mut insert = connection.prepare(sql).await?;
/// for n in 0..100 {
///     let (name, time) = (Value::Text(format!("d{n}")), Value::Timestamp(1_700_000_000_000));
///     insert.bind(&[name, Value::Int(n), time, Value::Double(10.3), Value::Int(220)])?;
/// }
/// assert_eq!(insert.execute().await?, 100);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct PreparedInsert {
    writer: Writer,
    batch: Batch,
    tables: Tables,
    places: Vec<Place>,
}

/// Where the n-th value of a row goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    TableName,
    Tag(usize),
    /// Into this column of the batch.
    Column(usize),
}

/// Whose the rows are.
#[derive(Debug)]
struct Tables {
    /// The table of all rows; `None` where each names its own.
    name: Option<String>,
    /// Tags of those that are made, but for what a row says; `None` where they exist.
    create_tags: Option<Vec<Value>>,
}

impl Connection {
    /// Prepares an INSERT that has a `?` for each column value, and optionally for the table name and tags.
    ///
    /// # Errors
    /// Syntax and name errors from the server. [`Code::NotSupported`] for a statement other than INSERT, a literal
    /// column value, or a `?` table name without USING.
    pub async fn prepare(&self, sql: &str) -> Result<PreparedInsert> {
        self.prepare_boxed(sql).await
    }

    #[inline(never)]
    fn prepare_boxed<'a>(&'a self, sql: &'a str) -> BoxFuture<'a, Result<PreparedInsert>> {
        Box::pin(async move {
            let zone = self.zone();
            let message = v1::PrepareRequest { sql: sql.to_owned(), database: self.database(), zone };
            let answer = self.call(Repeat::Always, |session| {
                let request = session.request(message.clone());
                async move { Ok(session.sql().prepare(request).await?.into_inner()) }
            });
            let v1::PrepareResponse { database, target, table, create_tags, parameters } = answer.await?;
            let writer = self.writer(&database, &target).await?;
            let mut meanings = Vec::with_capacity(parameters.len());
            for parameter in parameters {
                let unknown = || Error::with(Code::InvalidMessage, "unknown parameter kind");
                meanings.push(parameter.meaning.ok_or_else(unknown)?);
            }
            let (batch, places) = batch_of(&writer, &meanings)?;
            let create_tags: Vec<_> = create_tags.into_iter().map(proto::convert::value_from_wire).collect();
            let tables = Tables {
                name: (!table.is_empty()).then_some(table),
                create_tags: (!create_tags.is_empty()).then_some(create_tags),
            };
            Ok(PreparedInsert { writer, batch, tables, places })
        })
    }
}

/// A batch with the columns that parameters stand for, and the place of each parameter.
fn batch_of(writer: &Writer, meanings: &[Meaning]) -> Result<(Batch, Vec<Place>)> {
    let bound = |id: ColumnId| meanings.contains(&Meaning::ColumnId(id.0.into()));
    let (ids, names): (Vec<ColumnId>, Vec<&str>) =
        writer.target().numbered_columns().filter(|(id, _)| bound(*id)).unzip();
    let place = |meaning: &Meaning| {
        Ok(match meaning {
            Meaning::TableName(_) => Place::TableName,
            Meaning::Tag(at) => Place::Tag(usize::try_from(*at).unwrap_or(usize::MAX)),
            Meaning::ColumnId(wanted) => {
                let at = ids.iter().position(|id| u32::from(id.0) == *wanted);
                // The table has changed since the statement was read.
                Place::Column(at.ok_or_else(|| Error::of(Code::Conflict))?)
            }
        })
    };
    Ok((writer.batch_of(&names)?.merging_repeats(), meanings.iter().map(place).collect::<Result<_>>()?))
}

impl PreparedInsert {
    /// Returns the column or tag of each `?`. The entry for a table name, which is text, is `None`.
    #[must_use]
    pub fn parameters(&self) -> Vec<Option<Column>> {
        let column = |place: &Place| match place {
            Place::TableName => None,
            Place::Tag(at) => self.writer.target().tags().nth(*at).cloned(),
            Place::Column(at) => self.batch.column_at(*at).cloned(),
        };
        self.places.iter().map(column).collect()
    }

    /// Adds one row, with a value for each `?`.
    ///
    /// # Errors
    /// [`Code::ColumnCount`] for the wrong number of values, or the error for an invalid value. The row is not added.
    pub fn bind(&mut self, values: &[Value]) -> Result<()> {
        self.check_count(values.len())?;
        let table = self.tables.table(&mut self.batch, &self.places, |at| values.get(at).cloned())?;
        let mut row = vec![Value::Null; self.places.iter().filter(|p| matches!(p, Place::Column(_))).count()];
        for (place, value) in self.places.iter().zip(values) {
            if let Place::Column(at) = place
                && let Some(slot) = row.get_mut(*at)
            {
                slot.clone_from(value);
            }
        }
        self.batch.push(table, &row)
    }

    /// Adds rows from arrays of equal length, one for each `?`, without copying them. Each array must have its column's
    /// [Arrow type](model::DataType::arrow).
    ///
    /// # Errors
    /// See [`bind`](Self::bind). No rows are added on error.
    pub fn bind_columns(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        self.check_count(arrays.len())?;
        let rows = arrays.first().map_or(0, |array| array.len());
        if let Some(odd) = arrays.iter().find(|array| array.len() != rows) {
            return Err(Error::with(Code::ColumnCount, format!("{} of {rows} rows", odd.len())));
        }
        let names_tables = self.places.iter().any(|place| !matches!(place, Place::Column(_)));
        let mut tables: Vec<(Table, usize)> = Vec::new();
        let (named, rows_each) = if names_tables { (rows, 1) } else { (rows.min(1), rows) };
        for row in 0..named {
            let value = |at: usize| Some(value_at(arrays.get(at)?, row));
            let table = self.tables.table(&mut self.batch, &self.places, value)?;
            tables.push((table, rows_each));
        }
        let mut columns: Vec<(usize, &ArrayRef)> = Vec::new();
        for (place, array) in self.places.iter().zip(arrays) {
            if let Place::Column(at) = place {
                columns.push((*at, array));
            }
        }
        columns.sort_by_key(|(at, _)| *at);
        let columns: Vec<ArrayRef> = columns.into_iter().map(|(_, array)| ArrayRef::clone(array)).collect();
        self.batch.push_arrays_of(&tables, &columns)
    }

    fn check_count(&self, given: usize) -> Result<()> {
        let needed = self.places.len();
        if given == needed {
            Ok(())
        } else {
            Err(Error::with(Code::ColumnCount, format!("needed={needed} given={given}")))
        }
    }

    /// Writes the rows bound since the last call and returns their number. Merged rows count once.
    ///
    /// # Errors
    /// The first write error. All, some or none of the rows may have been written, and they are no longer bound.
    pub async fn execute(&mut self) -> Result<u64> {
        let given = self.writer.write(self.batch.take()).await;
        // Also where it was not given: what an earlier call was about to hear is told now.
        let written = self.writer.flush().await?;
        given.map(|()| written)
    }
}

impl Tables {
    /// The table of a row, of which `value` gives the n-th value.
    fn table(
        &self,
        batch: &mut Batch,
        places: &[Place],
        value: impl Fn(usize) -> Option<Value>,
    ) -> Result<Table> {
        let refused = |text: &str| Error::text(Code::InvalidOperation, text);
        let mut name = self.name.clone();
        let mut tags = self.create_tags.clone();
        for (at, place) in places.iter().enumerate() {
            match place {
                Place::Column(_) => {}
                Place::TableName => match value(at) {
                    Some(Value::Text(text)) if !text.is_empty() => name = Some(text),
                    Some(Value::Text(_)) => return Err(refused("tbname can not be empty")),
                    Some(Value::Null) | None => return Err(refused("tbname column should not be null")),
                    Some(other) => {
                        return Err(Error::with(Code::WrongValueType, format!("tbname value={other}")));
                    }
                },
                Place::Tag(tag) => {
                    if let (Some(slot), Some(value)) = (tags.iter_mut().flatten().nth(*tag), value(at)) {
                        *slot = value;
                    }
                }
            }
        }
        let name = name.ok_or_else(|| refused("tbname column should not be null"))?;
        match tags {
            Some(tags) => batch.child(&name, &tags),
            None => batch.table(&name),
        }
    }
}
