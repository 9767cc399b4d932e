//! Reads a topic without a consumer group.

use futures::future::BoxFuture;
use model::{Result, TopicId, Version, VgroupId};
use routing::TopicReader;
use vnode::subscribe::{Read, ReadOptions, SubscribeRequest};

use crate::engine::Engine;
use crate::session::Session;

/// Where a [`TopicTail`] starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TailStart {
    /// At this version.
    Version(Version),
    /// At the first retained record that was received at or after this time, in nanoseconds since the epoch.
    Time(i64),
}

/// A short-lived reader of one vgroup. It joins no group, writes nothing and does not hold back retention.
pub struct TopicTail {
    reader: Box<dyn TopicReader>,
    /// Whether retention has deleted records after the [`TailStart::Time`].
    pub is_trimmed: bool,
}

impl TopicTail {
    /// Reads up to the next record that the topic shows, the end of the WAL or the deadline.
    ///
    /// # Errors
    /// If the topic was dropped, the vgroup has no leader or its WAL cannot be read.
    #[inline(never)]
    pub fn read(&mut self, deadline_ns: i64) -> BoxFuture<'_, Result<Read>> {
        Box::pin(async move { self.reader.read(deadline_ns).await })
    }
}

impl Engine {
    /// Opens a reader. Privileges are checked only here, so the caller must not keep it for long.
    ///
    /// # Errors
    /// If the user lacks SUBSCRIBE, or the vgroup is offline or not part of the topic.
    #[inline(never)]
    pub fn tail_topic<'a>(
        &'a self,
        session: &'a Session,
        topic: TopicId,
        vgroup: VgroupId,
        start: TailStart,
    ) -> BoxFuture<'a, Result<TopicTail>> {
        Box::pin(async move {
            session.check_open()?;
            self.cache.metadata().privileges(&session.user).check_offsets(topic, vgroup)?;
            let vnode = self.available_vnode(vgroup)?;
            let (position, is_trimmed) = match start {
                TailStart::Version(version) => (version, false),
                TailStart::Time(time_ns) => {
                    vnode.since(time_ns).await.map(|at| (at.version, at.is_trimmed))?
                }
            };
            // One record for each batch, so that its rows come with their own version and time.
            let options = ReadOptions { min_poll_rows: 1, ..ReadOptions::default() };
            let reader = vnode.subscribe(SubscribeRequest::groupless(topic, position, options)).await?;
            Ok(TopicTail { reader, is_trimmed })
        })
    }
}
