//! Runs the importer's requests over the SDK.

use client::Connection;
use import::{Server, TableName, Writer};
use model::{Code, Result, Value, Zone};
use tokio::runtime::Handle;

use super::sender::Sender;
use crate::query::values;

/// Its methods block, so call them within `block_in_place`.
pub(super) struct Remote(pub Connection);

impl Server for Remote {
    fn zone(&self) -> Result<Option<String>> {
        match self.execute("SET TIMEZONE DEFAULT") {
            Ok(()) => {
                Ok(Some(self.0.zone()).filter(|zone| Zone::parse(zone).is_some_and(|zone| zone != Zone::UTC)))
            }
            // A release without the statement is always in UTC.
            Err(error) if error.code() == Code::Syntax => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn execute(&self, sql: &str) -> Result<()> {
        Handle::current().block_on(self.0.sql(sql)).map(drop)
    }

    fn query(&self, sql: &str) -> Result<Vec<Vec<Value>>> {
        Handle::current().block_on(values(&self.0, sql))
    }

    fn writer(&self, name: &TableName) -> Result<Box<dyn Writer + '_>> {
        let writer = Handle::current().block_on(self.0.writer(&name.database, &name.table))?;
        Ok(Box::new(Sender::new(writer)?))
    }
}
