//! Queues the retained messages of a SUBSCRIBE, so that they outlast the connection.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::Result;
use model::mqtt::Message;
use row_writer::Written;

use super::format::mark_retained;
use super::link::SessionLink;
use super::service::PersistentSessions;
use crate::session_catalog::SessionMatch;

/// A retained message, as a subscription gets it.
#[derive(Debug)]
pub struct RetainedCopy {
    /// From the store.
    pub message: Arc<Message>,
    /// 1 or 2.
    pub qos: u8,
    /// The identifier of the subscription, if it has one.
    pub subscription_ids: Vec<u32>,
}

impl PersistentSessions {
    /// Appends the copies to the queue of `link`, outside its limit. Returns the sequence behind the last one.
    ///
    /// # Errors
    /// Those of `link`, or the reason why `_mqtt` is unavailable. Some copies may be queued.
    #[inline(never)]
    pub fn queue_retained<'a>(
        &'a self,
        link: &'a mut SessionLink,
        copies: Vec<RetainedCopy>,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let (id, mut written, progressed) = (link.id(), Written::new(vec![Ok(()); copies.len()]), || ());
            let mut fan_out = self.fan_out(&progressed).await?;
            for (index, RetainedCopy { message, qos, subscription_ids }) in copies.into_iter().enumerate() {
                let (retain, message) = mark_retained(Arc::unwrap_or_clone(message));
                let session = SessionMatch { id, qos, retain, subscription_ids };
                fan_out.push(index, &message, vec![session]).await?;
            }
            fan_out.finish().await?.settle(&mut written).await;
            written.await.into_iter().collect::<Result<()>>()?;
            link.retained_end().await
        })
    }
}
