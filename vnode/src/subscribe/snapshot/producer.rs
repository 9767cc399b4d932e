//! The task that builds a snapshot's messages, slightly ahead of its reader.

use std::sync::Arc;
use std::time::Duration;

use model::Result;
use store::StoreSnapshot;
use store::cold::ColdTier;
use tokio::sync::mpsc;

use super::events::Events;
use super::rows::Rows;
use super::view::View;
use crate::blocking::blocking;
use crate::record::SnapshotCursor;
use crate::subscribe::{Batch, RecordRun};

/// A running scan pins memtables and files, and throttles compaction. It ends if its reader pauses this long.
const STALL_MAX: Duration = Duration::from_secs(30);
/// Steps for each blocking task. Between two tasks the producer notices that its reader is gone.
const STEPS_MAX: usize = 32;

pub(super) enum Produced {
    Message(Box<Batch>),
    End,
}

/// Produces what follows `cursor`. The task ends with the receiver. It closes the channel without [`Produced::End`] if
/// the reader has stalled or the view is outdated, and after an error. The reader then starts another at its cursor.
pub(super) fn spawn(
    view: Arc<View>,
    store: StoreSnapshot,
    cursor: &SnapshotCursor,
) -> mpsc::Receiver<Result<Produced>> {
    let (sender, receiver) = mpsc::channel(1);
    let (events, rows) = (Events::after(&view, cursor), Rows::after(&view, store, cursor));
    let walk = Box::new(Walk { view, events, rows });
    tokio::spawn(async move {
        if let Err(error) = produce(walk, &sender).await {
            // Fails only if the reader is gone.
            let _ = sender.send(Err(error)).await;
        }
    });
    receiver
}

async fn produce(mut walk: Box<Walk>, sender: &mpsc::Sender<Result<Produced>>) -> Result<()> {
    let send = |produced| async move { sender.send_timeout(Ok(produced), STALL_MAX).await.is_ok() };
    // A message waits until the next one is known, because the cursor of the last one must say that it is the last.
    let mut waiting: Option<Box<Batch>> = None;
    while !walk.is_finished() {
        let tier = walk.tier().cloned();
        let work = move || Ok((walk.next_message(), walk));
        let built;
        (built, walk) = match tier {
            None => blocking(work).await?,
            Some(tier) => tokio::select! {
                biased;
                () = sender.closed() => return Ok(()),
                done = tier.run(work) => done?,
            },
        };
        if sender.is_closed() || !walk.view.is_current() {
            return Ok(());
        }
        if let Some(previous) = built?.and_then(|batch| waiting.replace(batch))
            && !send(Produced::Message(previous)).await
        {
            return Ok(());
        }
    }
    if let Some(mut last) = waiting {
        last.snapshot = Some(SnapshotCursor::End);
        if !send(Produced::Message(last)).await {
            return Ok(());
        }
    }
    // Fails only if the reader is gone.
    let _ = sender.send(Ok(Produced::End)).await;
    Ok(())
}

/// The parts of a snapshot that are not finished yet.
struct Walk {
    view: Arc<View>,
    events: Option<Events>,
    rows: Option<Rows>,
}

impl Walk {
    const fn is_finished(&self) -> bool {
        self.events.is_none() && self.rows.is_none()
    }

    /// The tier in whose pool the next steps must run, if they read remote files.
    fn tier(&self) -> Option<&Arc<ColdTier>> {
        self.rows.as_ref()?.tier()
    }

    /// Does a bounded amount of work, and returns a message if that completes one. Blocks on I/O.
    fn next_message(&mut self) -> Result<Option<Box<Batch>>> {
        let is_remote = self.tier().is_some();
        for _ in 0..STEPS_MAX {
            if !is_remote && self.tier().is_some() {
                break;
            }
            let stepped = self.step()?;
            self.view.state().read().tables.check()?;
            if let Some(mut batch) = stepped {
                let version = self.view.version.prev().unwrap_or_default();
                batch.records = vec![RecordRun { version, rows: batch.rows() }];
                return Ok(Some(Box::new(batch)));
            }
        }
        Ok(None)
    }

    fn step(&mut self) -> Result<Option<Batch>> {
        let view = &*self.view;
        if let Some(events) = &mut self.events {
            if !events.step(view)? {
                return Ok(self.events.take().and_then(|mut events| events.take(view)));
            }
            return Ok(if events.is_full(view) { events.take(view) } else { None });
        }
        let Some(rows) = &mut self.rows else { return Ok(None) };
        if !rows.step(view)? {
            return self.rows.take().map_or(Ok(None), |mut rows| rows.take(view));
        }
        if rows.is_full(view) { rows.take(view) } else { Ok(None) }
    }
}
