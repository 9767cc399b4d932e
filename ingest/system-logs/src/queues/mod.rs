//! The database and the topic of a queue's own log, which are created at first use.

pub(crate) mod rows;

use std::cmp::Reverse;
use std::sync::Arc;

use engine::service::CheckedStable;
use futures::future::BoxFuture;
use mnode::{ClusterChange, Metadata, QueueChange, RuleChange, TopicKind};
use model::rules::{MAIN, Queue, RuleCatalog};
use model::{Code, Error, Result};
use routing::MetadataChange;

pub use self::rows::{latest_queued_time_ns, queue_rows, read_queued};
use crate::service::SystemLogs;

impl SystemLogs {
    /// Creates whatever is missing of a queue's log, and returns the queue and the log's super table. While the queue is
    /// being dropped it returns those of Main, so callers ask again for each write.
    pub async fn ensure_queue_log(&self, name: &str) -> Result<(Arc<Queue>, CheckedStable)> {
        loop {
            let metadata = self.engine.metadata();
            let mut queue = find_queue(metadata.rules(), name)?;
            if metadata.is_queue_closed(queue, || self.engine.now_ms()) {
                queue = find_queue(metadata.rules(), MAIN)?;
            }
            if queue.has_log
                && let Some(stable) = rows::stable(&queue.log()).find(&metadata)?
            {
                return Ok((Arc::clone(queue), stable));
            }
            // DROP QUEUE may close the queue meanwhile.
            self.create_queue_log(queue).await?;
        }
    }

    #[inline(never)]
    fn create_queue_log<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            // The name has only letters, digits and underscores.
            let name = queue.log();
            let _ddl_lock = self.engine.lock_ddl(&name).await;
            let queue = Arc::clone(find_queue(self.engine.metadata().rules(), &queue.name)?);
            let definition = rows::stable(&name);
            let has_topic = has_topic(&self.engine.metadata(), &name, definition.name)?;
            if definition.find(&self.engine.metadata())?.is_none() {
                self.engine.ensure_log_stable(&rows::new_stable(&name), queue.settings.partitions).await?;
            }
            if !has_topic {
                let sql = format!("CREATE TOPIC IF NOT EXISTS {name} AS STABLE {name}.{}", definition.name);
                self.engine.run_as_system(&sql).await?;
                // A user may have taken the name first.
                self::has_topic(&self.engine.metadata(), &name, definition.name)?;
            }
            if !queue.has_log {
                let attach = RuleChange::AlterQueue { id: queue.id, change: QueueChange::AttachLog };
                self.engine
                    .change_metadata(&self.engine.executor_session(), MetadataChange::Rules(attach))
                    .await?;
            }
            Ok(())
        })
    }

    /// Splits vgroups until the log, if it exists, has `partitions` of them.
    #[inline(never)]
    pub fn grow_queue_log<'a>(&'a self, name: &'a str, partitions: u32) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            loop {
                let metadata = self.engine.metadata();
                let queue = find_queue(metadata.rules(), name)?;
                if !queue.has_log {
                    return Ok(());
                }
                let database = &metadata.catalog().database(&queue.log())?.info;
                let share = |vgroup| database.slots().iter().filter(|slot| **slot == vgroup).count();
                let largest = database.vgroups.iter().copied().min_by_key(|vgroup| Reverse(share(*vgroup)));
                let Some(vgroup) = largest.filter(|_| database.vgroups.len() < partitions as usize) else {
                    return Ok(());
                };
                let split = MetadataChange::Cluster(ClusterChange::SplitVgroup(vgroup));
                self.engine.change_metadata(&self.engine.executor_session(), split).await?;
            }
        })
    }
}

/// Whether the topic `name` of the log exists. Fails if it is not the server's.
fn has_topic(metadata: &Metadata, name: &str, stable: &str) -> Result<bool> {
    let Ok(topic) = metadata.catalog().topic(name) else { return Ok(false) };
    if metadata.privileges(&topic.creator).is_super()
        && topic.database_name == name
        && topic.kind == TopicKind::Stable(stable.to_owned())
        && topic.sql.trim_end().ends_with(&format!("AS STABLE {name}.{stable}"))
    {
        return Ok(true);
    }
    Err(Error::text(
        Code::TopicExists,
        format!("the server needs the topic {name}, but a user has created it"),
    )
    .hint(format!("run DROP TOPIC {name}; the server creates it again")))
}

/// The queue called `name`.
pub fn find_queue<'a>(catalog: &'a RuleCatalog, name: &str) -> Result<&'a Arc<Queue>> {
    catalog.queue(name).ok_or_else(|| {
        Error::text(Code::RuleNotExist, format!("queue {name:.64} does not exist"))
            .hint("SHOW QUEUES lists them")
    })
}
