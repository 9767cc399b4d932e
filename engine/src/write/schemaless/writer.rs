//! Writes a request chunk by chunk: decode, extend schemas, look up tables, send.
//!
//! No lock keeps the schema still. Blocks name columns and tags by id, so they stay valid while it grows. If a vnode
//! refuses its part because something was dropped, only the points of that part are decoded and sent again.

use std::sync::Arc;
use std::time::Duration;

use model::{Clock as _, Code, DatabaseInfo, Error, ErrorKind, Result, Retry, VgroupOutcomes};
use query::schemaless::{Chunk, ChunkContext, Cursor, Decoder, Rejections, VgroupPart};
use vnode::{NewChildren, WriteRequest};

use super::request::{PointOptions, SchemalessOutcome};
use crate::engine::Engine;
use crate::session::Session;

/// A chunk takes as much memory as the request's body, within these bounds.
const CHUNK_BYTES_MIN: usize = 1 << 20;
const CHUNK_BYTES_MAX: usize = 4 << 20;
/// A request up to this size is decoded in less time than a switch of threads takes.
const INLINE_BYTES_MAX: usize = 2 << 10;
const RETRIES_MAX: u32 = 10;
/// Each retry waits this much longer, because the catalog shows DDL only after every vnode has applied it.
const RETRY_STEP: Duration = Duration::from_millis(20);

pub(super) struct Writer<'a> {
    engine: &'a Engine,
    session: &'a Session,
    options: PointOptions,
    decoder: Arc<dyn Decoder>,
    now_ns: i64,
    outcomes: VgroupOutcomes,
    accepted: u64,
    rejections: Rejections,
    is_server_timed: bool,
}

impl<'a> Writer<'a> {
    pub fn new(
        engine: &'a Engine,
        session: &'a Session,
        options: PointOptions,
        decoder: Arc<dyn Decoder>,
    ) -> Self {
        Self {
            engine,
            session,
            options,
            decoder,
            now_ns: engine.clock.now_ns(),
            outcomes: VgroupOutcomes::default(),
            accepted: 0,
            rejections: Rejections::default(),
            is_server_timed: false,
        }
    }

    pub async fn run(mut self) -> Result<SchemalessOutcome> {
        self.write_chunks().await.map_err(|error| match self.accepted {
            0 => error,
            points => error.after_partial_write().about(format_args!("(points_written={points})")),
        })?;
        let (rejected, errors) = (self.rejections.count(), self.take_errors().await?);
        let written =
            self.outcomes.finish(if self.is_server_timed { Retry::ServerTimedRows } else { Retry::Rows })?;
        Ok(SchemalessOutcome { written, accepted: self.accepted, rejected, errors })
    }

    async fn write_chunks(&mut self) -> Result<()> {
        let mut must_validate = !self.options.partial;
        let mut cursor = Some(Cursor::default());
        while let Some(from) = cursor.filter(|_| !self.outcomes.has_failed()) {
            let (chunk, next) = self.decode(self.new_chunk(None)?, from).await?;
            if std::mem::take(&mut must_validate) && next.is_some() {
                self.validate_rest(chunk, next).await?;
            } else {
                self.write_with_retries(chunk, from).await?;
                cursor = next;
            }
        }
        Ok(())
    }

    /// Checks a request of several chunks to its end without keeping rows, and then extends the schemas.
    async fn validate_rest(&mut self, mut chunk: Chunk, mut next: Option<Cursor>) -> Result<()> {
        let mut memory = self.engine.reserve_request(0).await?;
        while let Some(from) = next {
            memory.grow_to(chunk.discard_rows().saturating_sub(CHUNK_BYTES_MIN))?;
            (chunk, next) = self.decode(chunk, from).await?;
        }
        self.bind_measurements(&mut chunk).await.map(drop)
    }

    async fn write_with_retries(&mut self, mut chunk: Chunk, from: Cursor) -> Result<()> {
        // This does not wait for the budget: requests whose bodies have filled it would wait for each other.
        let memory = self.engine.queries.memory().reservation("requests");
        memory.force_grow(chunk.bytes());
        self.is_server_timed |= chunk.is_server_timed();
        for retry in 0..RETRIES_MAX {
            let unwritten = self.write_chunk(chunk).await?;
            if unwritten.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(RETRY_STEP * retry).await;
            (chunk, _) = self.decode(self.new_chunk(Some(unwritten))?, from).await?;
        }
        Err(Error::with(Code::Conflict, "tables keep being dropped or altered during the write"))
    }

    /// Returns the points that concurrent DDL kept from being written.
    async fn write_chunk(&mut self, mut chunk: Chunk) -> Result<Vec<usize>> {
        if !self.bind_measurements(&mut chunk).await? {
            return Ok(chunk.accepted_points());
        }
        self.look_up_tables(&mut chunk).await?;
        let layout = Arc::clone(chunk.database());
        let plan = self.compute(move || chunk.into_plan()).await??;
        self.reject(plan.rejections).await?;
        self.send(&layout, plan.parts).await
    }

    fn new_chunk(&self, retry: Option<Vec<usize>>) -> Result<Chunk> {
        self.engine.require_write(self.session, &self.options.database)?;
        let database = Arc::clone(self.engine.cache.catalog().database(&self.options.database)?);
        Ok(Chunk::new(ChunkContext {
            database: Arc::clone(&database.info),
            stable: Box::new(move |name| database.stables.get(name).cloned()),
            cache: Arc::clone(&self.engine.schemaless.series),
            protocol: self.decoder.protocol(),
            table_name_key: self.options.table_name_key.clone().filter(|key| !key.is_empty()),
            now_ns: self.now_ns,
            bytes_max: self.decoder.bytes().clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX),
            retry,
        }))
    }

    async fn decode(&mut self, mut chunk: Chunk, from: Cursor) -> Result<(Chunk, Option<Cursor>)> {
        let decoder = Arc::clone(&self.decoder);
        let (mut chunk, next) =
            self.compute(move || decoder.read(from, &mut chunk).map(|next| (chunk, next))).await??;
        self.reject(chunk.take_rejections()).await?;
        Ok((chunk, next))
    }

    /// Runs the DDL that the chunk needs. Returns false if its points must be checked against a newer schema.
    async fn bind_measurements(&self, chunk: &mut Chunk) -> Result<bool> {
        let (engine, database) = (self.engine, &self.options.database);
        let mut is_current = true;
        for measurement in chunk.measurements() {
            match engine.evolve_schema(self.session, database, measurement).await {
                Err(error) if !self.options.partial || !is_caused_by_points(&error) => return Err(error),
                Err(_) if engine.current_stable(database, measurement)?.as_ref() != measurement.stable() => {
                    is_current = false
                }
                stable => measurement.bind(stable),
            }
        }
        Ok(is_current)
    }

    async fn look_up_tables(&self, chunk: &mut Chunk) -> Result<()> {
        loop {
            let (mut asked, mut names) = (Vec::new(), Vec::new());
            for (series, name) in chunk.lookups() {
                asked.push(series);
                names.push((chunk.database().id, name));
            }
            if asked.is_empty() {
                return Ok(());
            }
            let tables = self.engine.lookup_tables(&names).await?;
            for (series, table) in asked.into_iter().zip(tables) {
                chunk.resolve(series, table.as_deref());
            }
        }
    }

    /// Returns the ascending numbers of the points to retry.
    async fn send(&mut self, layout: &DatabaseInfo, parts: Vec<VgroupPart>) -> Result<Vec<usize>> {
        let vnodes = parts.iter().map(|part| self.engine.route_part(layout, part.vgroup));
        let vnodes = vnodes.collect::<Result<Vec<_>>>()?;
        let mut started = Vec::with_capacity(parts.len());
        for (vnode, VgroupPart { vgroup, blocks, tag_ids, points }) in vnodes.into_iter().zip(parts) {
            let request = WriteRequest {
                generated: Vec::new(),
                blocks,
                replicated: self.session.origin.is_replication(),
                mark: 0,
                fence: self.session.fence,
                as_of_ns: Some(self.now_ns),
                new_children: NewChildren { ttl_days: self.options.ttl_days.unwrap_or(0), tag_ids },
            };
            started.push((vgroup, points, self.engine.begin_part(layout, vnode, Arc::new(request)).await));
        }
        let mut unwritten = Vec::new();
        for (vgroup, points, write) in started {
            match async { write?.await }.await {
                Ok(outcome) => {
                    self.accepted += points.len() as u64;
                    self.outcomes.record(vgroup, Ok(outcome.affected_rows));
                }
                Err(error) if is_caused_by_ddl(&error) => unwritten.extend(points),
                Err(error) => self.outcomes.fail([vgroup], error),
            }
        }
        unwritten.sort_unstable();
        Ok(unwritten)
    }

    /// Records invalid points. Unless the write is partial, the first one ends it.
    async fn reject(&mut self, rejections: Rejections) -> Result<()> {
        self.rejections.merge(rejections);
        if self.options.partial {
            return Ok(());
        }
        self.take_errors().await?.into_iter().next().map_or(Ok(()), Err)
    }

    async fn take_errors(&mut self) -> Result<Vec<Error>> {
        if self.rejections.count() == 0 {
            return Ok(Vec::new());
        }
        let (rejections, decoder) = (std::mem::take(&mut self.rejections), Arc::clone(&self.decoder));
        self.compute(move || {
            rejections.into_errors().map(|(error, offset)| decoder.locate(error, offset)).collect()
        })
        .await
    }

    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        if self.decoder.bytes() <= INLINE_BYTES_MAX {
            Ok(work())
        } else {
            self.engine.schemaless.compute(work).await
        }
    }
}

/// Whether DDL failed because of what the points ask for, so that sending them again would not help.
fn is_caused_by_points(error: &Error) -> bool {
    use ErrorKind::{Exists, Invalid, Limit, Unsupported};
    !error.may_retry() && matches!(error.code().kind(), Invalid | Exists | Limit | Unsupported)
}

/// Whether a vnode refused validated rows because a table, a column or KEEP has changed since.
fn is_caused_by_ddl(error: &Error) -> bool {
    use Code::{InvalidColumn, OtherStable, StableNotExist, TableExists, TableNotExist, TimestampOutOfRange};
    matches!(
        error.code(),
        TableNotExist | StableNotExist | InvalidColumn | OtherStable | TableExists | TimestampOutOfRange
    )
}
