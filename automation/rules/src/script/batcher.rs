//! Sends the calls of many messages to a script process in one round trip.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use model::rules::Message;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::prepared::{Call, Script, argument_bytes};
use super::process::pool;
use super::result::{Answer, Returned, ScriptResult, convert};

const BATCH_CALLS_MAX: usize = 1_024;
/// A batch takes no further call once it has this size.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// The pause after a process could not be started.
const START_PAUSE: Duration = Duration::from_secs(1);
/// A batch fails after this many pauses. Each batch waits anew, so a backlog does not fail all at once.
const START_PAUSES_MAX: u32 = 30;
/// How soon a resting script's calls are looked at again. They may be cancelled, or another partition may end the rest.
const REST_CHECK_PERIOD: Duration = Duration::from_millis(100);

type Replier = oneshot::Sender<Result<Returned>>;

/// Runs calls in the order in which they are first polled, one batch at a time. Those of a resting script let others pass.
/// The limits on running messages bound its queue.
pub(crate) struct Batcher {
    state: Mutex<State>,
    /// Notified when a call arrives during a rest.
    arrived: Notify,
    run: fn(&[Call]) -> Result<Vec<Answer>>,
}

impl Default for Batcher {
    fn default() -> Self {
        Self { state: Mutex::default(), arrived: Notify::new(), run: pool::run }
    }
}

#[derive(Default)]
struct State {
    waiting: VecDeque<(Call, Replier)>,
    /// Whether a task is sending batches. It ends when no caller waits any more.
    is_sending: bool,
    /// The end of the first rest, if the last batch has left out the calls of resting scripts.
    rest_end: Option<Instant>,
}

impl Batcher {
    /// Whether a call is waiting for the end of its script's rest.
    pub(crate) fn is_resting(&self) -> bool {
        self.state.lock().rest_end.is_some()
    }

    /// Runs `script`, and converts its result.
    pub(crate) async fn call<T: ScriptResult>(
        self: &Arc<Self>,
        script: &Script,
        message: &Message,
    ) -> Result<T> {
        script.check_arguments(message)?;
        let call = Call { script: script.clone(), input: Some((T::SHAPE, message.clone())) };
        let (replier, replied) = oneshot::channel();
        let was_sending = {
            let mut state = self.state.lock();
            state.waiting.push_back((call, replier));
            if state.rest_end.is_some() {
                self.arrived.notify_one();
            }
            std::mem::replace(&mut state.is_sending, true)
        };
        if !was_sending {
            // The task usually starts when the caller's yields, which has then submitted its whole pack.
            tokio::spawn(Arc::clone(self).send_all());
        }
        let Ok(returned) = replied.await else {
            // The runtime is ending. A failure would let the queue skip the message.
            return std::future::pending().await;
        };
        convert(returned?)
    }

    async fn send_all(self: Arc<Self>) {
        // The calls that are left of a batch whose process has crashed. They run alone, to find the cause.
        let mut suspects = 0_usize;
        let (run, mut pauses) = (self.run, 0);
        while let Some((calls, repliers)) = self.next_batch(if suspects > 0 { 1 } else { BATCH_CALLS_MAX }) {
            if calls.is_empty() {
                self.rest().await;
                continue;
            }
            let began = Instant::now();
            let ran = tokio::task::spawn_blocking(move || (run(&calls), calls)).await;
            let elapsed = began.elapsed();
            let (answers, calls) = match ran {
                Ok((Ok(answers), calls)) => {
                    pauses = 0;
                    suspects = if answers.is_empty() { calls.len() } else { suspects.saturating_sub(1) };
                    (answers, calls)
                }
                // That is no fault of the messages, so they wait.
                Ok((Err(error), calls)) if error.code() == Code::Io && pauses < START_PAUSES_MAX => {
                    pauses += 1;
                    tracing::warn!(%error, "messages are waiting for a script process");
                    tokio::time::sleep(START_PAUSE).await;
                    (Vec::new(), calls)
                }
                Ok((Err(error), _)) => {
                    pauses = 0;
                    fail(repliers, &error);
                    continue;
                }
                Err(error) if error.is_cancelled() => return,
                Err(_) => {
                    fail(repliers, &Error::internal("calling a script process panicked"));
                    continue;
                }
            };
            let mut batch = calls.into_iter().zip(repliers);
            for (answer, (Call { script, input }, replier)) in answers.into_iter().zip(&mut batch) {
                // While this copy exists, the next node would have to copy the metadata that it changes.
                drop(input);
                drop(replier.send(script.settle(answer, elapsed)));
            }
            let mut state = self.state.lock();
            batch.rev().for_each(|unanswered| state.waiting.push_front(unanswered));
        }
    }

    /// Waits until a call may be able to run.
    async fn rest(&self) {
        let check = Instant::now() + REST_CHECK_PERIOD;
        let end = self.state.lock().rest_end.map_or(check, |end| end.min(check));
        let _ = timeout_at(end, self.arrived.notified()).await;
    }

    /// Drops the calls of cancelled messages, and leaves those of resting scripts waiting. So the batch can be empty.
    fn next_batch(&self, calls_max: usize) -> Option<(Vec<Call>, Vec<Replier>)> {
        let mut state = self.state.lock();
        let capacity = state.waiting.len().min(calls_max);
        let (mut calls, mut repliers) = (Vec::with_capacity(capacity), Vec::with_capacity(capacity));
        let (now, mut bytes, mut resting) = (Instant::now(), 0, Vec::new());
        // Another partition can end a rest during this loop, and a call must not overtake those of its own script.
        let mut resting_scripts = Vec::new();
        state.rest_end = None;
        while calls.len() < calls_max
            && bytes < BATCH_BYTES_MAX
            && let Some((call, replier)) = state.waiting.pop_front()
        {
            if replier.is_canceled() {
                continue;
            }
            let script = Arc::as_ptr(&call.script.throttle);
            if resting_scripts.contains(&script) {
                resting.push((call, replier));
            } else if let Some(end) = call.script.throttle.rest_end(now) {
                resting_scripts.push(script);
                state.rest_end = Some(state.rest_end.map_or(end, |first| first.min(end)));
                resting.push((call, replier));
            } else {
                bytes += call.input.as_ref().map_or(0, |(_, message)| argument_bytes(message));
                calls.push(call);
                repliers.push(replier);
            }
        }
        state.is_sending = !calls.is_empty() || !resting.is_empty();
        resting.into_iter().rev().for_each(|waiting| state.waiting.push_front(waiting));
        state.is_sending.then_some((calls, repliers))
    }
}

fn fail(repliers: Vec<Replier>, error: &Error) {
    for replier in repliers {
        drop(replier.send(Err(error.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script::{Language, Signature};
    use crate::script_settings::ScriptSettings;
    use crate::testing::message;

    #[tokio::test(start_paused = true)]
    async fn a_resting_script_delays_only_its_own_calls() {
        let limits = ScriptSettings { max_faults: 1, ..ScriptSettings::default() };
        let script =
            || Script::new("return true;", Language::JavaScript, Signature::Message, &limits).unwrap();
        let (resting, other, message) = (script(), script(), message("{}"));
        let (batcher, began) = (Arc::new(Batcher::default()), Instant::now());
        resting.throttle.count_fault(Duration::from_secs(5), &limits, began);

        let (late, early) = tokio::join!(batcher.call::<bool>(&resting, &message), async {
            assert!(batcher.call::<bool>(&other, &message).await.unwrap());
            (began.elapsed().as_secs(), batcher.is_resting())
        });
        assert_eq!(early, (0, true));
        assert_eq!((late.unwrap(), began.elapsed().as_secs(), batcher.is_resting()), (true, 20, false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_fails_if_no_process_starts() {
        let limits = ScriptSettings::default();
        let script = Script::new("return true;", Language::JavaScript, Signature::Message, &limits).unwrap();
        let passing = Batcher { run: |_| Err(Error::of(Code::Io)), ..Batcher::default() };
        let permanent = Batcher { run: |_| Err(Error::of(Code::Internal)), ..Batcher::default() };
        for (batcher, code, pauses) in [(passing, Code::Io, START_PAUSES_MAX), (permanent, Code::Internal, 0)]
        {
            let (batcher, began) = (Arc::new(batcher), Instant::now());
            let error = batcher.call::<bool>(&script, &message("{}")).await.unwrap_err();
            assert_eq!((error.code(), began.elapsed().as_secs()), (code, u64::from(pauses)));
        }
    }
}
