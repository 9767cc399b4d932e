//! The uploaded files that a node keeps between their preview and their import.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use engine::Session;
use futures::StreamExt as _;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::pages::query::results::{Cut, Lease, Limits, Store, Tab, unused};

pub(super) const FILE_BYTES_MAX: u64 = 100 << 20;
const LIMITS: Limits = Limits {
    result_bytes: FILE_BYTES_MAX,
    session_bytes: 2 * FILE_BYTES_MAX,
    total_bytes: 1 << 30,
    session_results: 4,
    total_results: 100,
};
const RECEIVE_TIME_MAX: Duration = Duration::from_mins(30);
/// The body goes to the file in pieces of this size.
const WRITE_BYTES: usize = 256 << 10;

/// An unnamed file in `TMPDIR`.
pub(super) struct Upload {
    pub name: String,
    /// Readers share its position, so they take turns.
    pub file: Mutex<std::fs::File>,
    /// Tells the task that expires the file about each use.
    used: watch::Sender<()>,
    _lease: Lease,
}

/// The files of all sessions of this node.
pub(super) struct Files(Store<Arc<Upload>>);

impl Default for Files {
    fn default() -> Self {
        Self(Store::new(LIMITS))
    }
}

impl Files {
    /// Stores `body` in place of the tab's last file, and returns its number. The client may stall for `stall_max`.
    pub async fn receive(
        self: Arc<Self>,
        session: &Session,
        tab: Tab,
        name: &str,
        body: Body,
        stall_max: Duration,
    ) -> Result<u64> {
        if body.size_hint().lower() > FILE_BYTES_MAX {
            return Err(too_large());
        }
        self.0.release(&tab);
        let mut lease = self.0.lease(&tab.session);
        let file = Mutex::new(self.spool(body, &mut lease, stall_max).await?);
        let (id, (used, uses)) = (self.0.next_id(), watch::channel(()));
        self.0.insert(id, tab, Arc::new(Upload { name: import::excerpt(name), file, used, _lease: lease }));
        let session = session.clone();
        tokio::spawn(async move {
            unused(&session, uses).await;
            self.0.remove(id);
        });
        Ok(id)
    }

    async fn spool(&self, body: Body, lease: &mut Lease, stall_max: Duration) -> Result<std::fs::File> {
        let (mut chunks, end) = (body.into_data_stream(), Instant::now() + RECEIVE_TIME_MAX);
        let (mut file, mut is_over) = (tempfile::tempfile().map_err(not_stored)?, false);
        while !is_over {
            let mut bytes = Vec::new();
            while !is_over && bytes.len() < WRITE_BYTES {
                match timeout_at(end.min(Instant::now() + stall_max), chunks.next()).await {
                    Ok(Some(Ok(chunk))) => bytes.extend_from_slice(&chunk),
                    Ok(None) => is_over = true,
                    Ok(Some(Err(_))) | Err(_) => {
                        return Err(Error::text(Code::RequestTimeout, "the upload stalled or broke off")
                            .hint("nothing was imported: choose the file again"));
                    }
                }
            }
            self.0.grow(lease, bytes.len() as u64).map_err(|cut| match cut {
                Cut::Bytes(_) => too_large(),
                _ => Error::text(Code::Overloaded, "other uploads are using all the space for uploads")
                    .hint("nothing was imported: try again when they have finished"),
            })?;
            let written = tokio::task::spawn_blocking(move || file.write_all(&bytes).map(|()| file));
            file = written.await.map_err(Error::internal)?.map_err(not_stored)?;
        }
        Ok(file)
    }

    /// The file `id`, if the session has uploaded it.
    pub fn find(&self, id: &str, session: &str) -> Result<Arc<Upload>> {
        let upload = self.0.get(id.parse().unwrap_or_default(), session).ok_or_else(|| {
            Error::text(Code::InvalidOperation, "the file is no longer kept")
                .hint("it was not used for 30 minutes, or newer files needed its room: choose it again")
        })?;
        upload.used.send_replace(());
        Ok(upload)
    }
}

pub(super) fn too_large() -> Error {
    Error::with(Code::RequestTooLarge, format!("an upload has at most {} MiB", FILE_BYTES_MAX >> 20))
        .hint("compress the file with gzip, split it, or use `tidemark import`")
}

fn not_stored(cause: std::io::Error) -> Error {
    Error::text(Code::Io, format!("cannot store the upload in TMPDIR: {cause}"))
        .hint("free some space there, or use `tidemark import`")
        .caused_by(cause)
}
