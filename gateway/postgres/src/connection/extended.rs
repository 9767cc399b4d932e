//! The extended protocol: Parse, Bind, Describe, Execute and Close.

use std::mem;
use std::sync::Arc;

use pgwire::messages::data::ParameterDescription;
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete,
    TARGET_TYPE_BYTE_PORTAL,
};

use super::backend::each_format;
use super::batch::Batch;
use super::client::Client;
use super::cursor::Reader;
use super::failure::Handled;
use super::registry::{Stage, Statement};
use super::reply::{Delivery, cannot_run};
use crate::errors::{PgError, PgResult};
use crate::statements::Reply;
use crate::values::{Column, Format, Parameters};

impl Client<'_> {
    pub(super) async fn parse(&mut self, Parse { name, query, type_oids, .. }: Parse) -> Handled {
        self.begin_statement()?;
        if name.is_none() {
            self.registry.close_statement("");
        }
        let prepared = self.interrupts.guard(self.socket, self.state.prepare(&query, &type_oids)).await;
        let prepared = prepared.map_err(|failure| self.locate(failure, &query))?;
        self.registry.add_statement(name.unwrap_or_default(), query, type_oids, prepared)?;
        self.socket.output.put(&ParseComplete::new());
        Ok(())
    }

    pub(super) fn bind(&mut self, bind: Bind) -> PgResult<()> {
        let statement = Arc::clone(self.registry.statement(&bind.statement_name.unwrap_or_default())?);
        let (count, expected) = (bind.parameters.len(), statement.prepared.parameter_types().len());
        if count != expected {
            let message = format!("Bind has {count} parameters, but the statement has {expected}");
            return Err(PgError::new("08P01", message).hint("send one value for each $n"));
        }
        let formats = each_format(&formats_of(&bind.parameter_format_codes)?, count, "parameters")?;
        let result_formats = formats_of(&bind.result_column_format_codes)?;
        let stage = Stage::Bound(statement, Parameters { values: bind.parameters, formats });
        self.registry.add_portal(bind.portal_name.unwrap_or_default(), stage, result_formats, false)?;
        self.socket.output.put(&BindComplete::new());
        Ok(())
    }

    pub(super) fn describe(&mut self, describe: Describe) -> PgResult<()> {
        let name = describe.name.unwrap_or_default();
        if describe.target_type != TARGET_TYPE_BYTE_PORTAL {
            let statement = Arc::clone(self.registry.statement(&name)?);
            self.socket.output.put(&ParameterDescription::new(statement.prepared.parameter_types().to_vec()));
            let columns = self.columns(&statement);
            return self.socket.output.describe(columns.as_deref(), &[]);
        }
        let portal = self.registry.portal(&name)?;
        let formats = portal.formats.clone();
        let columns = match &portal.stage {
            Stage::Bound(statement, _) => {
                let statement = Arc::clone(statement);
                self.columns(&statement)
            }
            Stage::Open(columns, _) => Some(columns.clone()),
            Stage::Done => None,
        };
        self.socket.output.describe(columns.as_deref(), &formats)
    }

    /// A FETCH has the columns of its cursor.
    fn columns(&mut self, statement: &Statement) -> Option<Vec<Column>> {
        let Some(cursor) = statement.prepared.fetches_from() else {
            return statement.prepared.columns().map(<[Column]>::to_vec);
        };
        match &self.registry.portal(cursor).ok()?.stage {
            Stage::Open(columns, _) => Some(columns.clone()),
            Stage::Bound(..) | Stage::Done => None,
        }
    }

    /// An INSERT only joins `batch`, which is absent or of the same statement.
    pub(super) async fn execute(&mut self, execute: Execute, batch: &mut Option<Batch>) -> Handled {
        let name = execute.name.unwrap_or_default();
        let rows_max = u64::try_from(execute.max_rows).ok().filter(|rows| *rows > 0).unwrap_or(u64::MAX);
        let portal = self.registry.portal(&name)?;
        let (stage, formats) = (mem::replace(&mut portal.stage, Stage::Done), portal.formats.clone());
        let mut delivery = Delivery { formats: Some(&formats), is_described: true };
        let (statement, parameters) = match stage {
            Stage::Bound(statement, parameters) => (statement, parameters),
            Stage::Open(columns, suspended) => {
                self.state.check_not_failed()?;
                self.begin_statement()?;
                return self.send_part(&name, (columns, suspended.resume()?), delivery, rows_max).await;
            }
            Stage::Done => return Err(cannot_run(&name).into()),
        };
        self.backend.shared.metrics.statements.increment(1);
        if let Some(joined) = batch.take().or_else(|| Batch::new(&statement)) {
            batch.insert(joined).push(parameters, self);
            return Ok(());
        }
        self.begin_statement()?;
        let (prepared, rows) = (&statement.prepared, [parameters]);
        // Rows that Describe has not announced get a late RowDescription, which libpq accepts.
        delivery.is_described = prepared.columns().is_some() || prepared.fetches_from().is_some();
        let sent = match self.interrupts.guard(self.socket, self.state.execute(prepared, &rows)).await {
            Ok(Reply::Rows(rows)) => self.send_part(&name, Reader::new(rows), delivery, rows_max).await,
            Ok(reply) => self.send_reply(reply, delivery).await,
            Err(failure) => Err(failure),
        };
        sent.map_err(|failure| self.locate(failure, &statement.sql))
    }

    /// Closing what does not exist is no error.
    pub(super) fn close(&mut self, close: Close) {
        let name = close.name.unwrap_or_default();
        match close.target_type {
            TARGET_TYPE_BYTE_PORTAL => self.registry.close_portal(&name),
            _ => self.registry.close_statement(&name),
        }
        self.socket.output.put(&CloseComplete::new());
    }
}

fn formats_of(codes: &[i16]) -> PgResult<Vec<Format>> {
    codes.iter().map(|code| Format::from_code(*code)).collect()
}
