//! `COPY .. FROM STDIN`. One batch is stored while the next is decoded.

use std::sync::Arc;

use bytes::Bytes;
use engine::{Engine, LoadKeys, RequestMemory, Session, StatementContext};
use model::{Code, Error};
use query::ast::ObjectName;
use query::literal::Warnings;
use tokio::task::JoinHandle;

use super::builder::Times;
use super::decoder::Decoder;
use super::options::OnError;
use super::report::Progress;
use super::statement::CopyFrom;
use super::table::targets;
use super::writer::{Writer, Written};
use crate::errors::{Notice, PgError, PgResult};
use crate::values::Format;

/// A longer message is decoded in pieces, and other tasks run between them.
const PIECE_BYTES: usize = 256 << 10;

/// A running load. After any error, or if one of its futures is dropped, call [`Self::abort`].
pub(crate) struct CopyIn {
    decoder: Decoder,
    format: Format,
    writer: Arc<Writer>,
    /// The write of the previous batch. If the load is dropped, it ends by itself.
    writing: Option<JoinHandle<Written>>,
    progress: Progress,
    /// The running write has them meanwhile.
    keys: LoadKeys,
    /// Whether every row has been tried.
    is_complete: bool,
    memory: RequestMemory,
}

impl CopyIn {
    /// Checks the privilege, the table and the columns.
    pub async fn start(
        engine: Arc<Engine>,
        session: Session,
        cx: StatementContext,
        copy: &CopyFrom,
    ) -> PgResult<Self> {
        let name = &copy.table.name;
        let database = cx.database_of(name)?.to_owned();
        let Some(table) = engine.describe_table(&session, &database, &name.name).await? else {
            let error = Error::with(Code::TableNotExist, &name.name);
            return Err(error.hint("create the table first; COPY cannot load a view").into());
        };
        let targets = targets(&table, copy.table.columns.as_deref())?;
        let columns = targets.iter().map(|target| target.name.clone()).collect();
        let options = table.database.options.clone();
        let accepted = options.accepted_ticks(cx.now_ns);
        let times = Times {
            zone: cx.zone,
            table: table.name.clone(),
            options,
            accepted,
            cut: 0,
            warnings: Warnings::default(),
        };
        let mut decoder = Decoder::new(targets, &copy.options, times)?;
        let memory = engine.reserve_request(0).await?;
        let table = ObjectName::new(Some(&database), table.name);
        let writer = Writer { engine, session, cx, table, columns, on_error: copy.options.on_error };
        // Without rows, the engine only authorizes the write and checks the column list.
        let no_rows = decoder.take_batch()?.rows;
        writer.insert(no_rows, None).await?;
        Ok(Self {
            decoder,
            format: copy.options.format(),
            writer: Arc::new(writer),
            writing: None,
            progress: Progress::default(),
            keys: LoadKeys::default(),
            is_complete: false,
            memory,
        })
    }

    pub fn columns(&self) -> usize {
        self.writer.columns.len()
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// Takes the content of a CopyData message, which may end anywhere in a row.
    pub async fn push(&mut self, data: Bytes) -> PgResult<()> {
        for (index, piece) in data.chunks(PIECE_BYTES).enumerate() {
            if index > 0 {
                tokio::task::yield_now().await;
            }
            self.decoder.push(piece);
            self.decode(false).await?;
            self.memory.grow_to(self.decoder.bytes())?;
        }
        Ok(())
    }

    /// Stores the remaining rows after CopyDone, and returns the number of all.
    pub async fn finish(&mut self) -> PgResult<u64> {
        self.decode(true).await?;
        self.flush().await?;
        self.is_complete = true;
        match self.progress.rejections.first() {
            Some(error) if self.writer.on_error != OnError::Ignore => Err(error.clone()),
            _ => Ok(self.progress.stored),
        }
    }

    /// Drops the rows that are not being written yet, and adds to `error` what has been stored.
    pub async fn abort(mut self, error: PgError) -> PgError {
        // A failure of the last write shows in the progress.
        let _ = self.await_write().await;
        self.progress.rejections.merge(self.decoder.take_rejections());
        self.progress.explain(error, self.is_complete)
    }

    /// The warnings to send before the tag or the error.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        let Progress { rejections, warnings: of_engine, .. } = &self.progress;
        let (rejected, is_ignored) = (rejections.count(), self.writer.on_error == OnError::Ignore);
        let is_first_in_error = !is_ignored && (self.is_complete || self.writer.on_error == OnError::Stop);
        let mut notices = Vec::from_iter(rejections.warnings().skip(usize::from(is_first_in_error)));
        let times = &self.decoder.times;
        let summaries = [
            (is_ignored && rejected > 0).then(|| format!("rows rejected and skipped: {rejected}")),
            (times.cut > 0).then(|| {
                format!(
                    "timestamps cut to the database's precision ({}): {}",
                    times.options.precision, times.cut
                )
            }),
            self.decoder.has_excess.then(|| "the data after the end marker was ignored".to_owned()),
        ];
        let mut warnings = times.warnings;
        warnings += *of_engine;
        let texts = summaries.into_iter().flatten().chain(warnings.lines());
        notices.extend(texts.map(|text| Notice::warning("01000", text)));
        notices
    }

    async fn decode(&mut self, is_last: bool) -> PgResult<()> {
        loop {
            match self.decoder.decode(is_last) {
                Ok(true) => self.start_write().await?,
                Ok(false) => return Ok(()),
                Err(error) => return self.flush().await.and(Err(error)),
            }
        }
    }

    async fn flush(&mut self) -> PgResult<()> {
        self.start_write().await?;
        self.await_write().await
    }

    /// Waits for the previous batch first, so that later rows replace earlier ones.
    async fn start_write(&mut self) -> PgResult<()> {
        self.await_write().await?;
        let batch = self.decoder.take_batch()?;
        let keys = std::mem::take(&mut self.keys);
        self.writing = Some(tokio::spawn(Arc::clone(&self.writer).write(batch, keys)));
        Ok(())
    }

    async fn await_write(&mut self) -> PgResult<()> {
        let Some(task) = &mut self.writing else { return Ok(()) };
        let written = task.await;
        self.writing = None;
        let Written { progress, failure, keys } = written.map_err(Error::internal)?;
        self.keys = keys;
        self.progress.merge(progress);
        failure.map_or(Ok(()), Err)
    }
}
