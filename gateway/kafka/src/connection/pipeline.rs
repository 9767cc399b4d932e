//! Lets a connection's Produce requests overlap, and sends their responses in order.

use std::pin::pin;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use model::{Code, Error};

use super::end::{End, Handled};
use super::socket::Output;
use crate::codec::Writer;
use crate::produce::{Answer, Link};

const IN_PROGRESS_MAX: usize = 16;

/// A write in progress.
pub(super) type Write = BoxFuture<'static, Answer>;

/// After a failure it sends nothing more, but still completes its writes.
pub(super) struct Pipeline<'a> {
    output: &'a mut Output,
    link: &'a Link,
    writes: FuturesOrdered<Write>,
    has_failed: bool,
}

impl<'a> Pipeline<'a> {
    pub fn new(output: &'a mut Output, link: &'a Link) -> Self {
        Self { output, link, writes: FuturesOrdered::new(), has_failed: false }
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Awaits `work` while the writes go on. Drops it if the connection fails.
    pub async fn during<T>(&mut self, work: impl Future<Output = Handled<T>>) -> Handled<T> {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                Some(response) = self.writes.next() => self.respond(response).await?,
                done = &mut work => return done,
            }
        }
    }

    /// Adds the write that `begin` starts, and waits until there is room for another. `begin` is never dropped.
    pub async fn add(&mut self, begin: impl Future<Output = Handled<Write>>) -> Handled {
        let mut begin = pin!(begin);
        let begun = self.during(begin.as_mut()).await;
        let begun = if self.has_failed { tokio::join!(begin, self.finish()).0 } else { begun };
        self.writes.push_back(begun?);
        self.drain_to(IN_PROGRESS_MAX - 1).await
    }

    /// Waits until every write has been answered.
    pub async fn drain(&mut self) -> Handled {
        self.drain_to(0).await
    }

    /// Sends the response of a request that came after [`Self::drain`].
    pub async fn send(&mut self, response: Writer) -> Handled {
        self.output.send(response).await
    }

    /// Completes the writes of a connection that ends.
    pub async fn finish(&mut self) {
        while let Some(response) = self.writes.next().await {
            // The connection ends anyway.
            let _ = self.respond(response).await;
        }
    }

    async fn drain_to(&mut self, count: usize) -> Handled {
        while self.writes.len() > count
            && let Some(response) = self.writes.next().await
        {
            self.respond(response).await?;
        }
        if self.has_failed { Err(End::Closed) } else { Ok(()) }
    }

    async fn respond(&mut self, answer: Answer) -> Handled {
        let Answer { response, deliveries } = answer;
        let sent = match response {
            _ if self.has_failed => Err(End::Closed),
            Some(response) => self.output.send(response).await,
            None => Err(Error::text(Code::Terminated, "a write with acks=0 has failed").into()),
        };
        self.has_failed = sent.is_err();
        if self.has_failed {
            self.link.close();
        }
        self.link.answered(deliveries.into_iter().map(|(delivery, _memory)| delivery));
        sent
    }
}
