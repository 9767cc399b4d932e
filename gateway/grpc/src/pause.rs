//! Detects that this process was suspended, as by SIGSTOP or a paused virtual machine.

use std::task::Poll;
use std::time::Duration;

use model::{Code, Error};
use tokio::time::Instant;

const TICK: Duration = Duration::from_millis(200);
/// Shorter than the 1.5 s of silence after which the SDK gives up on a node.
const PAUSE_MAX: Duration = Duration::from_millis(1_400);

/// Completes at its first poll after a pause. Poll it before the work that it guards: a timer alone could fire too late.
pub(super) fn process_paused() -> impl Future<Output = Error> {
    let mut polled = Instant::now();
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    std::future::poll_fn(move |cx| {
        let now = Instant::now();
        let pause = now - std::mem::replace(&mut polled, now);
        if pause > PAUSE_MAX {
            let text =
                format!("the node was suspended and has closed the stream: pause_ms={}", pause.as_millis());
            return Poll::Ready(
                Error::text(Code::Unreachable, text).hint("send the unanswered writes again"),
            );
        }
        while ticks.poll_tick(cx).is_ready() {}
        Poll::Pending
    })
}
