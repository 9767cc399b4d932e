//! A topic reader that follows the leader of its vgroup.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Result, VgroupId};
use routing::TopicReader;
use vnode::subscribe::{Read, SubscribeRequest};

use super::failover::ReadRetries;
use super::topic_stream::{LeaderReader, RemoteReader};
use crate::cluster::peers::Peers;
use crate::local::vnodes::Vnodes;

/// After a leader change, it continues with the message after the last one that it returned.
pub(super) struct ClusterReader {
    peers: Arc<Peers>,
    vnodes: Arc<Vnodes>,
    vgroup: VgroupId,
    cursor: Cursor,
    /// `None` between two leaders.
    source: Option<Box<dyn TopicReader>>,
}

impl ClusterReader {
    pub(super) async fn open(
        peers: Arc<Peers>,
        vnodes: Arc<Vnodes>,
        vgroup: VgroupId,
        request: SubscribeRequest,
    ) -> Result<Self> {
        let cursor = Cursor { request, returned: 0, seen: 0 };
        let mut reader = Self { peers, vnodes, vgroup, cursor, source: None };
        reader.connect().await?;
        Ok(reader)
    }

    async fn connect(&mut self) -> Result<&mut Box<dyn TopicReader>> {
        let (peers, vnodes, vgroup, request) = (&self.peers, &self.vnodes, self.vgroup, &self.cursor.request);
        let attempt = |leader| async move {
            let source: Box<dyn TopicReader> = if leader == peers.id() {
                Box::new(LeaderReader::open(&vnodes.client(vgroup)?, request.clone()).await?)
            } else {
                Box::new(RemoteReader::open(peers, vnodes.clock(), leader, vgroup, request.clone()).await?)
            };
            Ok(source)
        };
        let source = peers.on_leader(vgroup.0, attempt).await?;
        self.cursor.seen = 0;
        Ok(self.source.insert(source))
    }
}

impl TopicReader for ClusterReader {
    fn read(&mut self, deadline_ns: i64) -> BoxFuture<'_, Result<Read>> {
        Box::pin(async move {
            let mut retries = ReadRetries::default();
            loop {
                let source = match &mut self.source {
                    Some(source) => source,
                    None => self.connect().await?,
                };
                let error = match source.read(deadline_ns).await {
                    Ok(read) if self.cursor.advance(&read) => return Ok(read),
                    Ok(_) => continue,
                    Err(error) => error,
                };
                self.source = None;
                retries.after(error).await?;
            }
        })
    }

    fn ready(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(source) = &mut self.source {
                source.ready().await;
            }
        })
    }
}

/// Where a reader resumes.
struct Cursor {
    /// Has the position of the last read.
    request: SubscribeRequest,
    /// In replay, each write of a record is a batch, and the position passes the record with the last one. These count
    /// the batches of the record at the position: those returned so far, and those read from the current source.
    returned: usize,
    seen: usize,
}

impl Cursor {
    /// Moves past `read`. False if an earlier source has already delivered it.
    fn advance(&mut self, read: &Read) -> bool {
        self.request.snapshot = match read {
            Read::Timeout(range) if range.in_snapshot => return true,
            Read::Batch(batch) => batch.snapshot.clone(),
            Read::CaughtUp(_) | Read::NoTable(_) | Read::Timeout(_) => None,
        };
        let (position, last_record) = match read {
            Read::Batch(batch) => (batch.range.position, batch.records.last().map(|record| record.version)),
            Read::CaughtUp(range) | Read::NoTable(range) | Read::Timeout(range) => (range.position, None),
        };
        if self.request.position.replace(position) != Some(position) {
            (self.returned, self.seen) = (0, 0);
        }
        if last_record != Some(position) {
            return true;
        }
        self.seen += 1;
        let is_new = self.seen > self.returned;
        self.returned = self.returned.max(self.seen);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use model::{ConsumerId, Epoch, TopicId, Version};
    use vnode::subscribe::{Batch, BatchKind, Range, RecordRun};

    use super::*;

    fn batch(record: u64, position: u64) -> Read {
        Read::Batch(Box::new(Batch {
            kind: BatchKind::Data,
            begin: Version(record),
            next: Version(position),
            blocks: Vec::new(),
            json: String::new(),
            skipped: None,
            truncated: false,
            written_ns: 0,
            records: vec![RecordRun { version: Version(record), rows: 1 }],
            range: Range {
                position: Version(position),
                first: Version(0),
                end: Version(20),
                in_snapshot: false,
            },
            snapshot: None,
        }))
    }

    #[test]
    fn a_replay_resumes_inside_a_record_without_repeating_its_writes() {
        let request = SubscribeRequest {
            topic: TopicId(1),
            group: "g".into(),
            consumer: ConsumerId(1),
            epoch: Epoch(1),
            position: None,
            snapshot: None,
            reset: Default::default(),
            options: Default::default(),
        };
        let mut cursor = Cursor { request, returned: 0, seen: 0 };
        assert_eq!([batch(6, 7), batch(7, 7), batch(7, 7)].map(|read| cursor.advance(&read)), [true; 3]);
        assert_eq!(cursor.request.position, Some(Version(7)));
        cursor.seen = 0;
        let again = [batch(7, 7), batch(7, 7), batch(7, 7), batch(7, 8), batch(8, 8)];
        assert_eq!(again.map(|read| cursor.advance(&read)), [false, false, true, true, true]);
    }
}
