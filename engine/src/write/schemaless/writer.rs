//! Writes a request chunk by chunk: decode, look up tables, send.
//!
//! If a chunk needs a schema change, the rest of the request is read first, so that one change serves all of it. The chunk
//! is then decoded again. No lock prevents concurrent schema changes. Blocks name columns and tags by id, so they stay
//! valid while the schema grows. If a vnode refuses its part because of other DDL, only the points of that part are
//! decoded and sent again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ingest::identity::Choice;
use ingest::points::{Chunk, ChunkContext, Cursor, Decoder, NewSeries, Rejections, VgroupPart};
use model::{Clock as _, Code, DatabaseInfo, Error, Result, Retry, VgroupOutcomes};
use query::memory::Reservation;
use vnode::{NewChildren, WriteRequest};

use super::rejected::{PointLog, describe};
use super::request::{PointOptions, RejectedPoint, SchemalessOutcome, TimeChooser};
use crate::ddl::find_stable;
use crate::engine::Engine;
use crate::session::Session;
use crate::table_taker::{Rivals, TableTaker};

/// A chunk takes as much memory as the request's body, within these bounds.
const CHUNK_BYTES_MIN: usize = 1 << 20;
const CHUNK_BYTES_MAX: usize = 4 << 20;
/// A request up to this size is decoded in less time than a switch of threads takes.
const INLINE_BYTES_MAX: usize = 2 << 10;
/// A partial write reads ahead until the schemas of its measurements take this much memory.
const READ_AHEAD_BYTES_MAX: usize = 8 << 20;
const END: Cursor = Cursor { offset: usize::MAX, item: 0 };
/// How often a chunk asks for a schema change. It needs a second one only after a refusal or another client's change.
const CHANGES_MAX: u32 = 16;
const RETRIES_MAX: u32 = 10;
/// Each retry waits this much longer, because the catalog shows DDL only after every vnode has applied it.
const RETRY_STEP: Duration = Duration::from_millis(20);

pub(super) struct Writer<'a> {
    engine: &'a Engine,
    session: &'a Session,
    options: PointOptions,
    decoder: Arc<dyn Decoder>,
    chooser: Option<&'a dyn TimeChooser>,
    now_ns: i64,
    outcomes: VgroupOutcomes,
    accepted: u64,
    rejections: Rejections,
    log: PointLog<'a>,
    is_server_timed: bool,
    generated: Vec<(String, usize)>,
    /// The points before it have been read ahead.
    read_to: Cursor,
    refused: Arc<BTreeMap<String, Error>>,
    /// Of the whole request, once a series may take a table.
    rivals: Option<Rivals>,
}

impl<'a> Writer<'a> {
    pub fn new(
        engine: &'a Engine,
        session: &'a Session,
        options: PointOptions,
        decoder: Arc<dyn Decoder>,
        chooser: Option<&'a dyn TimeChooser>,
    ) -> Self {
        Self {
            log: PointLog::new(engine, Arc::clone(&decoder), options.database.clone(), &session.user),
            engine,
            session,
            options,
            decoder,
            chooser,
            now_ns: engine.clock.now_ns(),
            outcomes: VgroupOutcomes::default(),
            accepted: 0,
            rejections: Rejections::default(),
            is_server_timed: false,
            generated: Vec::new(),
            read_to: Cursor::default(),
            refused: Arc::default(),
            rivals: None,
        }
    }

    pub async fn run(mut self) -> Result<SchemalessOutcome> {
        let ended = self.write_chunks().await;
        self.log.finish();
        ended.map_err(|error| match self.accepted {
            0 => error,
            points => error.after_partial_write().about(format_args!("(points_written={points})")),
        })?;
        let (rejected, errors) = (self.rejections.count(), self.take_errors().await?);
        let written =
            self.outcomes.finish(if self.is_server_timed { Retry::ServerTimedRows } else { Retry::Rows })?;
        Ok(SchemalessOutcome {
            written,
            accepted: self.accepted,
            rejected,
            errors,
            generated: self.generated,
        })
    }

    async fn write_chunks(&mut self) -> Result<()> {
        let mut cursor = Some(Cursor::default());
        while let Some(from) = cursor.filter(|_| !self.outcomes.has_failed()) {
            let (chunk, next) = self.prepare(from, None).await?;
            self.write_with_retries(chunk, from).await?;
            cursor = next;
        }
        Ok(())
    }

    /// Decodes the chunk at `from`, or its points `retry`, until it needs no schema change.
    ///
    /// Only the last pass decides which points are rejected. An earlier pass has checked them against a planned schema,
    /// whose changes may then be refused.
    async fn prepare(&mut self, from: Cursor, retry: Option<Vec<usize>>) -> Result<(Chunk, Option<Cursor>)> {
        let (mut first_pass, may_read_ahead) = (None::<Rejections>, retry.is_none() && from >= self.read_to);
        for _ in 0..=CHANGES_MAX {
            let (mut chunk, next) = self.decode_confirmed(from, retry.as_deref()).await?;
            let _memory = self.reserve(&chunk);
            let (mut rejections, is_partial) = (chunk.take_rejections(), self.options.partial);
            if is_partial && chunk.is_changed() {
                first_pass.get_or_insert(rejections);
            } else {
                rejections.keep_type_conflicts(first_pass.take().unwrap_or_default());
                self.reject(rejections).await?;
            }
            let needs_rest = if is_partial { chunk.is_changed() } else { from >= self.read_to };
            let ahead = next.filter(|_| may_read_ahead && needs_rest);
            match ahead {
                Some(next) => self.read_ahead(chunk, next).await?,
                None if chunk.is_changed() => self.change_schemas(&chunk).await?,
                None => return Ok((chunk, next)),
            }
        }
        Err(Error::with(Code::Conflict, "the schema keeps changing during the write"))
    }

    /// Checks further points without keeping them, and makes the schema change that all need. Unless the write is partial, it
    /// checks all points, and must do so again after a change.
    async fn read_ahead(&mut self, mut chunk: Chunk, next: Cursor) -> Result<()> {
        let mut memory = self.engine.reserve_request(0).await?;
        let mut next = Some(next);
        while let Some(from) = next {
            let schema_bytes = chunk.discard_points();
            let reserved = memory.grow_to(schema_bytes.saturating_sub(CHUNK_BYTES_MIN));
            if self.options.partial && (reserved.is_err() || schema_bytes > READ_AHEAD_BYTES_MAX) {
                break;
            }
            reserved?;
            (chunk, next) = self.decode(chunk, from).await?;
            if !self.options.partial {
                self.reject(chunk.take_rejections()).await?;
            }
        }
        chunk.discard_points();
        if self.options.partial || !chunk.is_changed() {
            self.read_to = next.unwrap_or(END);
        }
        self.change_schemas(&chunk).await
    }

    async fn change_schemas(&mut self, chunk: &Chunk) -> Result<()> {
        let needs = chunk.changes();
        let results = self.engine.extend_schemas(self.session, &self.options.database, &needs).await?;
        let refusals = needs
            .iter()
            .zip(results)
            .filter_map(|(need, result)| Some((need.name().to_owned(), result.err()?)));
        Arc::make_mut(&mut self.refused).extend(refusals);
        Ok(())
    }

    /// This does not wait for the budget: requests whose bodies have filled it would wait for each other.
    fn reserve(&self, chunk: &Chunk) -> Reservation {
        let memory = self.engine.queries.memory().reservation("requests");
        memory.force_grow(chunk.bytes());
        memory
    }

    async fn write_with_retries(&mut self, mut chunk: Chunk, from: Cursor) -> Result<()> {
        self.log.values(&chunk.take_notes());
        self.is_server_timed |= chunk.is_server_timed();
        for retry in 0..RETRIES_MAX {
            let unwritten = self.write_chunk(chunk).await?;
            if unwritten.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(RETRY_STEP * retry).await;
            (chunk, _) = self.prepare(from, Some(unwritten)).await?;
        }
        Err(Error::with(Code::Conflict, "tables keep being dropped or altered during the write"))
    }

    /// Returns the ascending numbers of the points that concurrent DDL kept from being written, or that had to wait for
    /// their table.
    async fn write_chunk(&mut self, mut chunk: Chunk) -> Result<Vec<usize>> {
        self.accepted += chunk.empty_points();
        if chunk.row_count() == 0 {
            return Ok(Vec::new());
        }
        let _memory = self.reserve(&chunk);
        self.look_up_tables(&mut chunk).await?;
        let missing = chunk.take_missing_tags();
        if !missing.is_empty() {
            let database = chunk.database().id;
            let refused = Box::pin(self.engine.set_missing_tags(self.session, database, &missing)).await?;
            self.log.values(&refused);
        }
        let new = self.engine.find_by_tags(&mut chunk).await?;
        if !new.is_empty() {
            Box::pin(self.take_tables(&mut chunk)).await?;
        }
        for (id, choice) in new {
            chunk.resolve_by_tags(id, &choice);
        }
        self.log.values(&chunk.take_notes());
        let layout = Arc::clone(chunk.database());
        let mut plan = self.compute(move || chunk.into_plan()).await??;
        self.reject(plan.rejections).await?;
        self.log.replaced(&plan.replaced);
        if let Some(chooser) = self.chooser {
            for part in &mut plan.parts {
                let generated = std::mem::take(&mut part.generated);
                chooser.choose(self.engine, &layout, &mut part.blocks, &generated).await?;
            }
        }
        self.generated.extend(plan.generated);
        let mut unwritten = self.send(&layout, plan.parts).await?;
        // After a failure the request ends with an error, and the table may still be missing.
        if !self.outcomes.has_failed() {
            if !plan.new_tables.is_empty() {
                let notes = self.engine.complete_tags(self.session, layout.id, &plan.new_tables);
                self.log.values(&Box::pin(notes).await?);
            }
            unwritten.extend(plan.deferred);
        }
        unwritten.sort_unstable();
        Ok(unwritten)
    }

    /// Gives new series the tables that SQL or an import has made for them.
    async fn take_tables(&mut self, chunk: &mut Chunk) -> Result<()> {
        let (mut taken, no_rivals) = (Vec::new(), Rivals::default());
        for NewSeries { stable, series } in chunk.new_series() {
            let (ids, series): (Vec<_>, Vec<_>) = series.into_iter().unzip();
            let taker = TableTaker { engine: self.engine, layout: chunk.database(), stable };
            let fits = taker.fits(&series).await?;
            if self.rivals.is_none() && fits.iter().any(|fit| fit.only().is_some()) {
                self.rivals = Some(self.find_rivals().await?);
            }
            let rivals = self.rivals.as_ref().unwrap_or(&no_rivals);
            let tables = taker.take(self.session, &series, &fits, rivals).await?;
            taken.extend(ids.into_iter().zip(tables));
        }
        for (id, table) in taken {
            chunk.resolve_by_tags(id, &table.map_or(Choice::New, Choice::Existing));
        }
        Ok(())
    }

    /// Reads the whole request, because a rival may be in another chunk, or already have a table.
    async fn find_rivals(&self) -> Result<Rivals> {
        let (mut rivals, mut cursor) = (Rivals::default(), Some(Cursor::default()));
        while let Some(from) = cursor {
            let mut chunk = self.new_chunk(None)?;
            chunk.ignore_cache();
            (chunk, cursor) = self.decode(chunk, from).await?;
            let _memory = self.reserve(&chunk);
            for NewSeries { stable, series } in chunk.uncached_series() {
                let (_, series): (Vec<_>, Vec<_>) = series.into_iter().unzip();
                let taker = TableTaker { engine: self.engine, layout: chunk.database(), stable };
                let fits = taker.fits(&series).await?;
                rivals.add(&series, &fits);
            }
        }
        Ok(rivals)
    }

    fn new_chunk(&self, retry: Option<&[usize]>) -> Result<Chunk> {
        self.engine.require_write(self.session, &self.options.database)?;
        let database = Arc::clone(self.engine.cache.catalog().database(&self.options.database)?);
        Ok(Chunk::new(ChunkContext {
            database: Arc::clone(&database.info),
            stable: Box::new(move |name| find_stable(&database, name)),
            cache: Arc::clone(&self.engine.schemaless.series),
            schemas: Arc::clone(self.engine.schema_cache()),
            refused: Arc::clone(&self.refused),
            protocol: self.decoder.protocol(),
            table_name_key: self.options.table_name_key.clone().filter(|key| !key.is_empty()),
            retention_policy: self.options.retention_policy.clone(),
            now_ns: self.now_ns,
            bytes_max: self.decoder.bytes().clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX),
            retry: retry.map(<[usize]>::to_vec),
        }))
    }

    async fn decode(&self, mut chunk: Chunk, from: Cursor) -> Result<(Chunk, Option<Cursor>)> {
        let decoder = Arc::clone(&self.decoder);
        self.compute(move || decoder.read(from, &mut chunk).map(|next| (chunk, next))).await?
    }

    /// Decodes a new chunk, and does so once more if the table of a cached series has changed.
    async fn decode_confirmed(
        &self,
        from: Cursor,
        retry: Option<&[usize]>,
    ) -> Result<(Chunk, Option<Cursor>)> {
        let (chunk, next) = self.decode(self.new_chunk(retry)?, from).await?;
        if self.confirm_cached(&chunk).await? {
            return Ok((chunk, next));
        }
        drop(chunk);
        let mut chunk = self.new_chunk(retry)?;
        chunk.repeat_searches();
        self.decode(chunk, from).await
    }

    /// Whether the lookups on which the chunk's cached series depend still have the same answers.
    async fn confirm_cached(&self, chunk: &Chunk) -> Result<bool> {
        for batch in chunk.cached_lookups() {
            let _memory = self.reserve(chunk);
            let names = Vec::from_iter(batch.iter().map(|lookup| (chunk.database().id, lookup.name())));
            let tables = self.engine.lookup_tables(&names).await?;
            if !batch.iter().zip(&tables).all(|(lookup, table)| lookup.is_unchanged(table.as_deref())) {
                return Ok(false);
            }
        }
        Ok(true)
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

    /// Returns the numbers of the points to retry.
    async fn send(&mut self, layout: &DatabaseInfo, parts: Vec<VgroupPart>) -> Result<Vec<usize>> {
        let vnodes = parts.iter().map(|part| self.engine.route_part(layout, part.vgroup));
        let vnodes = vnodes.collect::<Result<Vec<_>>>()?;
        let mut started = Vec::with_capacity(parts.len());
        for (vnode, VgroupPart { vgroup, blocks, generated, points }) in vnodes.into_iter().zip(parts) {
            let request = WriteRequest {
                generated,
                blocks,
                replicated: self.session.origin.is_replication(),
                mark: 0,
                ack: vnode::Ack::Durable,
                fence: self.session.fence,
                as_of_ns: Some(self.now_ns),
                new_children: NewChildren {
                    ttl_days: self.options.ttl_days.unwrap_or(0),
                    ..NewChildren::default()
                },
            };
            started.push((vgroup, points, self.engine.begin_part(layout, vnode, Arc::new(request)).await));
        }
        let (mut unwritten, mut failures) = (Vec::new(), Vec::new());
        for (vgroup, points, write) in started {
            match async { write?.await }.await {
                Ok(outcome) => {
                    self.accepted += points.len() as u64;
                    self.outcomes.record(vgroup, Ok(outcome.affected_rows));
                }
                Err(error) if is_caused_by_ddl(&error) => unwritten.extend(points),
                Err(error) => failures.push((vgroup, error)),
            }
        }
        // The first error is reported, and an agent must send the request again if any part may then succeed.
        failures.sort_by_key(|(_, error)| !error.may_retry());
        failures.into_iter().for_each(|(vgroup, error)| self.outcomes.fail([vgroup], error));
        Ok(unwritten)
    }

    /// Records invalid points. Unless the write is partial, the first one ends it.
    async fn reject(&mut self, rejections: Rejections) -> Result<()> {
        if rejections.count() == 0 {
            return Ok(());
        }
        self.log.points(rejections.errors());
        if self.options.partial {
            self.rejections.merge(rejections, self.options.errors_max.max(1));
            return Ok(());
        }
        self.rejections.merge(rejections, 1);
        self.take_errors().await?.into_iter().next().map_or(Ok(()), |point| Err(point.error))
    }

    async fn take_errors(&mut self) -> Result<Vec<RejectedPoint>> {
        if self.rejections.count() == 0 {
            return Ok(Vec::new());
        }
        let (rejections, decoder) = (std::mem::take(&mut self.rejections), Arc::clone(&self.decoder));
        self.compute(move || describe(rejections, &*decoder)).await
    }

    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        if self.decoder.bytes() <= INLINE_BYTES_MAX {
            Ok(work())
        } else {
            self.engine.schemaless.compute(work).await
        }
    }
}

/// Whether a vnode refused validated rows because a table, a column or KEEP has changed since.
fn is_caused_by_ddl(error: &Error) -> bool {
    use Code::{
        InvalidColumn, OtherStable, StableNotExist, TableExists, TableNotExist, TimestampOutOfRange,
        TypeChanged,
    };
    matches!(
        error.code(),
        TableNotExist
            | StableNotExist
            | InvalidColumn
            | OtherStable
            | TableExists
            | TimestampOutOfRange
            | TypeChanged
    )
}
