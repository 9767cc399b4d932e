//! Reads and searches a topic by row number, without a consumer group.

use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::TopicInfo;
use model::{Result, TopicId, VgroupId};
use routing::RowReader;
use vnode::subscribe::{RowBatch, RowPosition, RowRequest, RowSearch};

use crate::engine::Engine;
use crate::session::Session;

/// A reader of one topic in one vgroup. It joins no group, writes nothing and does not hold back retention.
pub struct TopicRowReader {
    engine: Arc<Engine>,
    topic: TopicId,
    vgroup: VgroupId,
    /// `None` before the first read and after an error.
    source: Option<Box<dyn RowReader>>,
    /// Set if another vgroup has the topic's table. It holds the topic's definition at that lookup, so that a changed topic
    /// is looked up again.
    elsewhere: Option<Arc<TopicInfo>>,
}

impl TopicRowReader {
    /// Checks that the session may read this vgroup of the topic. Does no I/O.
    ///
    /// # Errors
    /// If the session has ended, its user lacks SUBSCRIBE, or the vgroup is not part of the topic.
    pub fn check(&self, session: &Session) -> Result<()> {
        self.engine.check_row_access(session, self.topic, self.vgroup)
    }

    /// Reads a bounded amount of the WAL, and does not wait for new rows. The batch ends at `request.from` only if that is
    /// the end, or the topic's table was dropped. Cancel safe.
    ///
    /// # Errors
    /// Those of [`Self::check`]; `OffsetOutOfRange` if the number is beyond the end or has expired; if the vgroup has no
    /// leader or its WAL cannot be read.
    #[inline(never)]
    pub fn read<'a>(
        &'a mut self,
        session: &'a Session,
        request: RowRequest,
    ) -> BoxFuture<'a, Result<RowBatch>> {
        Box::pin(async move {
            let batch = self.try_read(session, request).await;
            if batch.is_err() {
                self.source = None;
            }
            batch
        })
    }

    /// Waits until a read that continues the last one may find something new. Cancel safe.
    #[inline(never)]
    pub fn ready(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(source) = &mut self.source {
                source.ready().await;
            }
        })
    }

    async fn try_read(&mut self, session: &Session, request: RowRequest) -> Result<RowBatch> {
        self.check(session)?;
        let source = match &mut self.source {
            Some(source) => source,
            None => {
                let source = self.engine.router.route(self.vgroup)?.row_reader(self.topic).await?;
                self.source.insert(source)
            }
        };
        let mut batch = source.read(request).await?;
        if batch.has_table {
            self.elsewhere = None;
        } else if batch.next > request.from && !self.is_table_elsewhere().await? {
            // If the table is created again, RELOAD TOPIC shows the rows that were written in the meantime.
            batch.next = request.from;
        }
        Ok(batch)
    }

    /// Whether another vgroup has the topic's table. A table of that name is then never in this one.
    async fn is_table_elsewhere(&mut self) -> Result<bool> {
        let catalog = self.engine.cache.catalog();
        let (Some(topic), Some(database)) =
            (catalog.topic_by_id(self.topic), catalog.database_of(self.vgroup))
        else {
            return Ok(false);
        };
        if self.elsewhere.as_ref().is_some_and(|known| Arc::ptr_eq(known, topic)) {
            return Ok(true);
        }
        let mut outcome = Ok(false);
        for &vgroup in &database.info.vgroups {
            if vgroup == self.vgroup {
                continue;
            }
            let has_table = match self.engine.available_vnode(vgroup) {
                Ok(vnode) => vnode.has_topic_table(self.topic).await,
                Err(error) => Err(error),
            };
            match has_table {
                Ok(true) => {
                    self.elsewhere = Some(Arc::clone(topic));
                    return Ok(true);
                }
                Ok(false) => {}
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }
}

impl Engine {
    /// A reader by row number. It reaches the vgroup with its first read, and checks privileges on every read.
    #[must_use]
    pub fn row_reader(self: &Arc<Self>, topic: TopicId, vgroup: VgroupId) -> TopicRowReader {
        TopicRowReader { engine: Arc::clone(self), topic, vgroup, source: None, elsewhere: None }
    }

    /// Finds the first retained row of a vgroup at or after a number, version or time. The topic may hide that row.
    ///
    /// # Errors
    /// Those of [`TopicRowReader::check`]; `OffsetOutOfRange` for a number beyond the end; `ClockUncertain` for a time; if
    /// the vgroup has no leader or its WAL cannot be read.
    #[inline(never)]
    pub fn find_row<'a>(
        &'a self,
        session: &'a Session,
        topic: TopicId,
        vgroup: VgroupId,
        search: RowSearch,
    ) -> BoxFuture<'a, Result<RowPosition>> {
        Box::pin(async move {
            self.check_row_access(session, topic, vgroup)?;
            self.router.route(vgroup)?.find_row(search).await
        })
    }

    fn check_row_access(&self, session: &Session, topic: TopicId, vgroup: VgroupId) -> Result<()> {
        session.check_open()?;
        self.cache.metadata().privileges(&session.user).check_offsets(topic, vgroup)
    }
}
