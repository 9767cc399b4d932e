//! Waits for a write that the server is slow to answer.

use std::pin::pin;
use std::time::Duration;

use tokio::time::timeout;

/// Awaits `call`, and runs `report` once it has taken longer than `limit`.
///
/// The call is never given up, because the server would store what it has queued, and then the repeat too. The connection's
/// keep-alive ends a call to a server that is gone.
pub(crate) async fn await_reporting<T>(
    call: impl Future<Output = T>,
    limit: Duration,
    report: impl FnOnce(),
) -> T {
    let mut call = pin!(call);
    if let Ok(answer) = timeout(limit, &mut call).await {
        return answer;
    }
    report();
    call.await
}
