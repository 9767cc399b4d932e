//! Sends the reply of a statement: its rows, its COPY in either direction, or its tag.

use std::mem;

use pgwire::messages::copy::{CopyData, CopyDone, CopyInResponse, CopyOutResponse};
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::EmptyQueryResponse;

use super::backend::{FLUSH_BYTES, each_format};
use super::client::Client;
use super::cursor::{Reader, Suspended};
use super::failure::{Failure, Handled};
use super::frontend::Request;
use super::registry::Stage;
use crate::copy::{CopyIn, CopyOut};
use crate::errors::PgError;
use crate::statements::Reply;
use crate::values::{Column, Encoder, Format, row_encoder};

/// How the client wants rows.
#[derive(Clone, Copy)]
pub(super) struct Delivery<'a> {
    /// As in Bind. `None` in a simple query, which gets text, or the format of the cursor that it fetches from.
    pub formats: Option<&'a [Format]>,
    /// Whether the client knows the columns, so that no RowDescription precedes the rows.
    pub is_described: bool,
}

impl Delivery<'_> {
    pub const SIMPLE: Self = Self { formats: None, is_described: false };
}

impl Client<'_> {
    pub(super) async fn send_reply(&mut self, reply: Reply, delivery: Delivery<'_>) -> Handled {
        self.pass_notices();
        let tag = match reply {
            Reply::Empty => {
                self.socket.output.put(&EmptyQueryResponse::new());
                return Ok(());
            }
            Reply::Done(tag) => tag,
            Reply::Rows(rows) => {
                let (columns, mut reader) = Reader::new(rows);
                format!("SELECT {}", self.send_rows(&columns, &mut reader, delivery, u64::MAX).await?)
            }
            Reply::CopyIn(copy) => format!("COPY {}", Box::pin(self.copy_in(copy)).await?),
            Reply::CopyOut(copy) => format!("COPY {}", self.copy_out(*copy).await?),
            Reply::Declare { name, rows, hold, format } => {
                let (columns, reader) = Reader::new(rows);
                let stage = Stage::Open(columns, Suspended::new(&self.engine, reader));
                self.registry.add_portal(name, stage, vec![format], hold)?;
                "DECLARE CURSOR".to_owned()
            }
            Reply::Fetch { name, count, is_move } => {
                let delivery = (!is_move).then_some(delivery);
                let count = self.fetch(&name, delivery, count.unwrap_or(u64::MAX)).await?;
                format!("{} {count}", if is_move { "MOVE" } else { "FETCH" })
            }
            Reply::Close(Some(name)) => {
                self.registry.portal(&name)?;
                self.registry.close_portal(&name);
                "CLOSE CURSOR".to_owned()
            }
            Reply::Close(None) => {
                self.registry.close_portals();
                "CLOSE CURSOR ALL".to_owned()
            }
            Reply::Deallocate(Some(name)) => {
                self.registry.statement(&name)?;
                self.registry.close_statement(&name);
                "DEALLOCATE".to_owned()
            }
            Reply::Deallocate(None) => {
                self.registry.close_statements();
                "DEALLOCATE ALL".to_owned()
            }
            Reply::DiscardAll => {
                self.registry.close_portals();
                self.registry.close_statements();
                "DISCARD ALL".to_owned()
            }
        };
        self.socket.output.complete(tag);
        Ok(())
    }

    /// Answers Execute for a portal that has rows.
    pub(super) async fn send_part(
        &mut self,
        name: &str,
        (columns, mut reader): (Vec<Column>, Reader),
        delivery: Delivery<'_>,
        rows_max: u64,
    ) -> Handled {
        self.pass_notices();
        let count = self.send_rows(&columns, &mut reader, delivery, rows_max).await?;
        match count == rows_max {
            true => self.socket.output.put(&PortalSuspended::new()),
            false => self.socket.output.complete(format!("SELECT {count}")),
        }
        self.registry.portal(name)?.stage = Stage::Open(columns, Suspended::new(&self.engine, reader));
        Ok(())
    }

    /// Sends up to `rows_max` rows of a cursor, or skips them without a `delivery`.
    async fn fetch(&mut self, name: &str, delivery: Option<Delivery<'_>>, rows_max: u64) -> Handled<u64> {
        let portal = self.registry.portal(name)?;
        let own_formats = portal.formats.clone();
        let (columns, mut reader) = match mem::replace(&mut portal.stage, Stage::Done) {
            Stage::Open(columns, suspended) => (columns, suspended.resume()?),
            other => {
                portal.stage = other;
                return Err(cannot_run(name).into());
            }
        };
        let count = match delivery {
            Some(delivery) => {
                let delivery = Delivery { formats: delivery.formats.or(Some(&own_formats)), ..delivery };
                self.send_rows(&columns, &mut reader, delivery, rows_max).await?
            }
            None => self.pump(&mut reader, None, rows_max).await?,
        };
        self.registry.portal(name)?.stage = Stage::Open(columns, Suspended::new(&self.engine, reader));
        Ok(count)
    }

    async fn send_rows(
        &mut self,
        columns: &[Column],
        reader: &mut Reader,
        delivery: Delivery<'_>,
        rows_max: u64,
    ) -> Handled<u64> {
        let formats = each_format(delivery.formats.unwrap_or_default(), columns.len(), "columns")?;
        let mut encoder = row_encoder(columns, &formats, &self.state.style())?;
        if !delivery.is_described {
            self.socket.output.describe(Some(columns), &formats)?;
        }
        self.pump(reader, Some(&mut encoder), rows_max).await
    }

    /// Passes up to `rows_max` rows to the client, or skips them without an `encoder`.
    async fn pump(
        &mut self,
        reader: &mut Reader,
        mut encoder: Option<&mut Box<dyn Encoder>>,
        rows_max: u64,
    ) -> Handled<u64> {
        let mut count = 0;
        while count < rows_max {
            let left = usize::try_from(rows_max - count).unwrap_or(usize::MAX);
            let Some(batch) = self.interrupts.guard(self.socket, reader.peek(left)).await? else { break };
            let rows = match &mut encoder {
                Some(encoder) => encoder.write(&batch, &mut self.socket.output.bytes, FLUSH_BYTES)?,
                None => batch.num_rows(),
            };
            reader.advance(rows);
            count += rows as u64;
            if self.socket.output.is_full() {
                self.flush_rows(reader.memory.as_deref()).await?;
            }
        }
        Ok(count)
    }

    async fn copy_out(&mut self, copy: CopyOut) -> Handled<u64> {
        let CopyOut { rows, format, mut encoder, header } = copy;
        let (columns, mut reader) = Reader::new(rows);
        let (overall, count, formats) = copy_formats(format, columns.len());
        self.socket.output.put(&CopyOutResponse::new(overall, count, formats));
        if !header.is_empty() {
            self.socket.output.put(&CopyData::new(header.into()));
        }
        let count = self.pump(&mut reader, Some(&mut encoder), u64::MAX).await?;
        encoder.finish(&mut self.socket.output.bytes);
        self.socket.output.put(&CopyDone::new());
        Ok(count)
    }

    async fn copy_in(&mut self, mut copy: Box<CopyIn>) -> Handled<u64> {
        let (overall, count, formats) = copy_formats(copy.format(), copy.columns());
        self.socket.output.put(&CopyInResponse::new(overall, count, formats));
        self.flush().await?;
        let loaded = self.load(&mut copy).await;
        self.socket.output.notices(copy.take_notices());
        match loaded {
            Err(Failure::Error(error)) => Err(Failure::Error(copy.abort(error).await)),
            Err(Failure::Fatal(error)) => Err(Failure::Fatal(copy.abort(error).await)),
            Err(Failure::Closed) => {
                let error = copy.abort(PgError::new("08006", "the client has left")).await;
                tracing::info!(cause = error.message(), "COPY FROM ended early");
                Err(Failure::Closed)
            }
            Ok(rows) => Ok(rows),
        }
    }

    async fn load(&mut self, copy: &mut CopyIn) -> Handled<u64> {
        loop {
            match self.receive(true).await? {
                Request::CopyData(data) => self.interrupts.guard(self.socket, copy.push(data)).await?,
                Request::CopyDone => return self.interrupts.guard(self.socket, copy.finish()).await,
                // libpq sends these before it knows that the statement is a COPY.
                Request::Flush | Request::Sync => {}
                Request::CopyFail(fail) => {
                    return Err(
                        PgError::new("57014", format!("COPY from stdin failed: {}", fail.message)).into()
                    );
                }
                Request::NotUtf8 { is_query: false } => {
                    return Err(PgError::new("57014", "COPY from stdin failed").into());
                }
                Request::Terminate => return Err(Failure::Closed),
                _ => return Err(Failure::protocol("expected CopyData, CopyDone or CopyFail during COPY")),
            }
        }
    }
}

pub(super) fn cannot_run(portal: &str) -> PgError {
    PgError::new("55000", format!("portal \"{portal}\" cannot be run")).hint("bind or declare it again")
}

/// The fields of CopyInResponse and CopyOutResponse.
fn copy_formats(format: Format, columns: usize) -> (i8, i16, Vec<i16>) {
    let formats = vec![format.code(); columns];
    (i8::from(format.code() != 0), i16::try_from(columns).unwrap_or(i16::MAX), formats)
}
