//! The results that the server keeps for paging, charts and downloads.

mod spool;
mod store;

use std::sync::Arc;
use std::time::Duration;

use engine::{ResultStream, Session, StatementContext};
use gateway_http::Params;
use model::{Code, Error, Result};
use tokio::sync::watch;

use self::spool::{CHUNK_BYTES, SpoolWriter};
pub(super) use self::spool::{Cut, Spool, column};
pub(super) use self::store::{Lease, Limits, Store};
use crate::web::Operator;

const LIMITS: Limits = Limits {
    result_bytes: 256 << 20,
    session_bytes: 512 << 20,
    total_bytes: 1 << 30,
    session_results: 20,
    total_results: 200,
};
/// A result is freed after this time without use.
const IDLE_TIMEOUT: Duration = Duration::from_mins(30);
/// Small batches go to the blocking thread together, up to this many.
const BATCHES_AT_ONCE: usize = 256;
const TAB_BYTES_MAX: usize = 64;

/// One Query page in a browser.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tab {
    pub session: String,
    /// Chosen by the page.
    pub id: String,
}

impl Tab {
    pub fn of(operator: &Operator, form: &Params) -> Result<Self> {
        let expected = format!("at most {TAB_BYTES_MAX} bytes");
        let id = form.parse("tab", &expected, |id| (id.len() <= TAB_BYTES_MAX).then(|| id.to_owned()))?;
        Ok(Self { session: operator.session_key().to_owned(), id: id.unwrap_or_default() })
    }
}

/// A result. Its space is free again when the store and all readers have dropped it.
pub(super) struct Kept {
    pub id: u64,
    pub spool: Spool,
    /// Present if the spool is cut and its statement can be repeated.
    pub source: Option<Source>,
    /// Tells the task that expires the result about each use.
    used: watch::Sender<()>,
    _lease: Lease,
}

/// A statement that only reads.
pub(super) struct Source {
    pub context: StatementContext,
    pub sql: String,
}

/// The results of all sessions of this node.
pub(super) struct Results(Store<Arc<Kept>>);

impl Default for Results {
    fn default() -> Self {
        Self(Store::new(LIMITS))
    }
}

impl Results {
    /// Reads `rows` to their end, or to a limit.
    pub async fn keep(
        self: &Arc<Self>,
        session: &Session,
        tab: &Tab,
        mut rows: ResultStream,
        source: Option<Source>,
    ) -> Result<Arc<Kept>> {
        let (mut writer, mut lease) = (SpoolWriter::new(&rows.query.columns), self.0.lease(&tab.session));
        let mut is_over = false;
        while !is_over && !writer.is_cut() {
            let (mut batches, mut bytes) = (Vec::new(), 0);
            while !is_over && bytes < CHUNK_BYTES && batches.len() < BATCHES_AT_ONCE {
                let batch = rows.query.next().await.transpose()?;
                is_over = batch.is_none();
                bytes += batch.as_ref().map_or(0, proto::size::batch_bytes);
                batches.extend(batch);
            }
            let results = Arc::clone(self);
            let written = tokio::task::spawn_blocking(move || {
                let mut admit = |bytes| results.0.grow(&mut lease, bytes);
                batches.iter().try_for_each(|batch| writer.append(batch, &mut admit))?;
                if is_over {
                    writer.flush(&mut admit)?;
                }
                Ok::<_, Error>((writer, lease))
            });
            (writer, lease) = written.await.map_err(Error::internal)??;
        }
        let (spool, (used, uses)) = (writer.finish(), watch::channel(()));
        let source = source.filter(|_| spool.cut().is_some());
        let kept = Arc::new(Kept { id: self.0.next_id(), spool, source, used, _lease: lease });
        self.0.insert(kept.id, tab.clone(), Arc::clone(&kept));
        tokio::spawn(Arc::clone(self).expire(kept.id, session.clone(), uses));
        Ok(kept)
    }

    async fn expire(self: Arc<Self>, id: u64, session: Session, uses: watch::Receiver<()>) {
        unused(&session, uses).await;
        self.0.remove(id);
    }

    /// The result that the URL names, if the operator's session has produced it.
    pub fn find(&self, operator: &Operator) -> Result<Arc<Kept>> {
        let id = operator.params.required("result")?.parse().unwrap_or_default();
        let kept = self.0.get(id, operator.session_key()).ok_or_else(|| {
            Error::text(Code::InvalidOperation, "the result is no longer kept")
                .hint("it was not used for 30 minutes, or newer results needed its room: run the query again")
        })?;
        kept.used.send_replace(());
        Ok(kept)
    }

    /// Frees the results of a tab's last script.
    pub fn release(&self, tab: &Tab) {
        self.0.release(tab);
    }
}

/// Waits until `uses` is idle or its sender is dropped, or until the session ends.
pub(super) async fn unused(session: &Session, mut uses: watch::Receiver<()>) {
    let idle = async { while let Ok(Ok(())) = tokio::time::timeout(IDLE_TIMEOUT, uses.changed()).await {} };
    tokio::select! {
        () = idle => {}
        () = session.closed() => {}
    }
}
