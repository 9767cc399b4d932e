//! One statement and the rows that are bound to it.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, NullArray, StringArray};
use engine::{Engine, PreparedStatement, RequestMemory};
use model::{Code, Error, Result};
use query::binding::{Binding, Role, check_count};
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::decode::{ARRAY_BYTES, Rows, repeat, too_large};
use crate::ws::request::protocol_error;

/// The memory that the statements of a socket may hold together.
pub(super) struct Quota {
    free: Arc<Semaphore>,
    pub bytes_max: usize,
}

impl Quota {
    pub fn new(bytes_max: usize) -> Self {
        // The upper bound keeps 32-bit Arrow offsets from overflowing.
        let bytes_max = bytes_max.clamp(1 << 20, 1 << 30);
        Self { free: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    pub fn charge<T>(&self, value: T, bytes: usize) -> Result<Charged<T>> {
        let permit = Arc::clone(&self.free).try_acquire_many_owned(bytes.try_into().unwrap_or(u32::MAX));
        Ok(Charged { value, _permit: permit.map_err(|_| too_large(self.bytes_max))? })
    }
}

/// A value that counts against a [`Quota`] until it is dropped.
pub(super) struct Charged<T> {
    value: T,
    _permit: OwnedSemaphorePermit,
}

#[derive(Default)]
pub(super) struct Statement {
    pub prepared: Option<Charged<PreparedStatement>>,
    /// The table and tags of the following `bind` requests.
    table: Option<Charged<String>>,
    tags: Option<Charged<Vec<ArrayRef>>>,
    /// Whether rows have been bound since the tags were set.
    are_tags_used: bool,
    pub bound: Bound,
    /// The reply fields of a result that the client has yet to ask for.
    pub result: Option<Value>,
}

/// The rows for the next execution.
#[derive(Default)]
pub(super) struct Bound {
    pub bindings: Vec<Binding>,
    bytes: usize,
    charges: Vec<Charged<()>>,
    memory: Option<RequestMemory>,
}

impl Statement {
    pub fn prepared(&self) -> Result<&PreparedStatement> {
        let prepared = self.prepared.as_ref().map(|prepared| &prepared.value);
        prepared.ok_or_else(|| protocol_error("the statement is not prepared").hint("prepare it first"))
    }

    pub fn table(&self) -> Option<&str> {
        self.table.as_ref().map(|name| name.value.as_str())
    }

    pub fn set_table(&mut self, name: String, quota: &Quota) -> Result<()> {
        self.check_count(Role::TableName, 1)?;
        // The tags of the previous table must not create this one.
        if self.table.take().is_some_and(|previous| previous.value != name) && self.are_tags_used {
            self.tags = None;
        }
        let bytes = name.len();
        self.table = Some(quota.charge(name, bytes)?);
        Ok(())
    }

    /// After an error, the statement has no tags.
    pub fn set_tags(&mut self, tags: Result<Charged<Vec<ArrayRef>>>) -> Result<()> {
        (self.tags, self.are_tags_used) = (None, false);
        let tags = tags?;
        self.check_count(Role::Tag, tags.value.len())?;
        if tags.value.iter().any(|tag| tag.len() != 1) {
            return Err(protocol_error("a block of tags must have one row"));
        }
        self.tags = Some(tags);
        Ok(())
    }

    /// Adds the current table and tags to `columns`. Also returns the memory that this takes.
    pub fn rows_of_table(&mut self, columns: Vec<ArrayRef>) -> Result<(Rows, usize)> {
        self.are_tags_used = true;
        let keys = Int32Array::from_value(0, columns.first().map_or(1, |column| column.len()));
        let name = self.table().map(|name| Arc::new(StringArray::from(vec![name])) as ArrayRef);
        let tags = self.tags.iter().flat_map(|tags| &tags.value);
        let bytes: usize =
            name.iter().chain(tags.clone()).map(|array| array.get_buffer_memory_size() + ARRAY_BYTES).sum();
        let rows = Rows { tags: repeat(tags.cloned(), &keys)?, names: repeat(name, &keys)?, columns };
        Ok((rows, bytes + keys.values().inner().len()))
    }

    /// Adds rows to an INSERT or DELETE, or replaces the parameters of a query. After an error, none are added.
    pub async fn bind(
        &mut self,
        rows: Vec<Rows>,
        bytes: usize,
        quota: &Quota,
        engine: &Engine,
    ) -> Result<()> {
        if self.prepared()?.returns_rows() {
            self.bound = Bound::default();
        }
        let bindings = rows.into_iter().map(|rows| self.arrange(rows)).collect::<Result<Vec<_>>>()?;
        let bytes = bytes + ARRAY_BYTES;
        let charge = quota.charge((), bytes)?;
        let bound = &mut self.bound;
        match &mut bound.memory {
            Some(memory) => memory.grow_to(bound.bytes + bytes)?,
            None => bound.memory = Some(engine.reserve_request(bytes).await?),
        }
        bound.bytes += bytes;
        bound.charges.push(charge);
        bound.bindings.extend(bindings);
        Ok(())
    }

    /// Puts the arrays in the order of the parameters.
    fn arrange(&self, Rows { names, tags, columns }: Rows) -> Result<Binding> {
        let parameters = self.prepared()?.parameters();
        if names.is_empty()
            && tags.is_empty()
            && (columns.len() == parameters.len() || !self.prepared()?.is_insert())
        {
            check_count(parameters.len(), columns.len())?;
            return Binding::new(columns);
        }
        self.check_count(Role::TableName, names.len())?;
        self.check_count(Role::Column, columns.len())?;
        // Clients may leave out the tags of a table that exists.
        let omits_tags = tags.is_empty() && parameters.iter().any(|parameter| parameter.role == Role::Tag);
        if !omits_tags {
            self.check_count(Role::Tag, tags.len())?;
        }
        let omitted: ArrayRef =
            Arc::new(NullArray::new(columns.first().or(names.first()).map_or(1, |array| array.len())));
        let [mut names, mut tags, mut columns] = [names, tags, columns].map(Vec::into_iter);
        let arrays = parameters.iter().filter_map(|parameter| match parameter.role {
            Role::TableName => names.next(),
            Role::Tag => tags.next().or_else(|| Some(Arc::clone(&omitted))),
            Role::Column | Role::Constant => columns.next(),
        });
        let binding = Binding::new(arrays.collect())?;
        Ok(if omits_tags { binding.without_tags() } else { binding })
    }

    fn check_count(&self, role: Role, bound: usize) -> Result<()> {
        let expected =
            self.prepared()?.parameters().iter().filter(|parameter| parameter.role == role).count();
        if expected == bound {
            return Ok(());
        }
        let counts = format!("expected={expected} bound={bound}");
        let error = match role {
            Role::TableName => Error::with(Code::ParameterCount, format!("table names {counts}")),
            // Programs written for TDengine match these words.
            Role::Tag => Error::text(Code::TagsNotMatched, format!("stmt tags count not match: {counts}")),
            Role::Column | Role::Constant => Error::with(Code::ColumnCount, format!("columns {counts}")),
        };
        Err(error.hint("bind one value for each ?"))
    }
}
