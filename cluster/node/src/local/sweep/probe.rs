//! Keeps asking a failing cold store, so that the metrics and the console show an outage for as long as it lasts, also
//! while no query needs the store.

use std::time::Duration;

use store::cold::ColdTier;
use tokio::time::{Instant, sleep};

use crate::local::vnodes::Vnodes;

/// The period is the store's timeout, within these bounds. The alerting rule `TidemarkColdStoreFailing` needs a failure in
/// every five minutes.
const PERIOD_MIN: Duration = Duration::from_secs(1);
const PERIOD_MAX: Duration = Duration::from_secs(30);
/// A node that has made no request by then makes one, because it may have been restarted during an outage.
const START_DELAY: Duration = Duration::from_mins(1);

/// Never ends. Without remote files it makes no request.
pub(super) async fn run(vnodes: &Vnodes, cold: &ColdTier) {
    let (started, period) = (Instant::now(), cold.options().timeout.clamp(PERIOD_MIN, PERIOD_MAX));
    loop {
        sleep(period).await;
        let status = cold.status();
        if status.is_failing || (status.requests == 0 && started.elapsed() >= START_DELAY) {
            probe(vnodes, cold).await;
        }
    }
}

/// Checks the length of one object. The tier counts the request and records its outcome.
async fn probe(vnodes: &Vnodes, cold: &ColdTier) {
    let vnode = vnodes.online().into_iter().find(|vnode| vnode.counts().remote_files > 0);
    let files = vnode.map(|vnode| vnode.data_files()).unwrap_or_default();
    let smallest = files.into_iter().filter_map(|file| Some((file.bytes, file.remote?.object))).min();
    if let Some((bytes, object)) = smallest {
        drop(cold.check_length(object, bytes).await);
    }
}
