//! Seeking by write time, and the speed of a replay.

use model::{Code, Error, Result};

use super::Consumer;
use super::membership::ConsumerState;
use super::message::{Message, offset};
use super::position::TimeOffset;

const REPLAY_SPEED_MIN: f64 = 0.001;
const REPLAY_SPEED_MAX: f64 = 1_000_000.0;

impl Consumer {
    /// Looks up a write time in each assigned vgroup of `topic`. `time_ns` counts nanoseconds since the epoch, like
    /// [`Message::written_ns`]. It is the time at which the server received a write, not the timestamp of its rows.
    ///
    /// # Errors
    /// [`Code::TopicNotAssigned`] if the consumer is not subscribed to `topic`.
    pub async fn offsets_for_time(&self, topic: &str, time_ns: i64) -> Result<Vec<TimeOffset>> {
        let keys = self.shared.state.lock().keys(topic)?;
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let answers = self.shared.refresh_offsets(&keys, Some(time_ns)).await?;
        let mut found = Vec::with_capacity(keys.len());
        for (key, answer) in keys.iter().zip(answers) {
            let since = answer.since.ok_or_else(|| {
                Error::with(Code::InvalidMessage, "the response has no offset for the time")
            })?;
            found.push(TimeOffset {
                vgroup: key.vgroup,
                offset: offset(since),
                is_trimmed: answer.since_is_trimmed,
            });
        }
        Ok(found)
    }

    /// Moves every assigned vgroup of `topic` to the first write that the server received at or after `time_ns`, and
    /// returns the new positions. Does not commit, and does not affect vgroups that are assigned later.
    ///
    /// ```no_run
    /// # async fn read(consumer: client::Consumer, an_hour_ago_ns: i64) -> client::Result<()> {
    /// consumer.subscribe(["alarms"]).await?;
    /// for position in consumer.seek_to_time("alarms", an_hour_ago_ns).await? {
    ///     if position.is_trimmed {
    ///         eprintln!("the WAL of vgroup {} does not reach back that far", position.vgroup);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Self::offsets_for_time`], or [`Code::SnapshotMode`] if a vgroup is in its snapshot. No position moves
    /// then.
    pub async fn seek_to_time(&self, topic: &str, time_ns: i64) -> Result<Vec<TimeOffset>> {
        let mut found = self.offsets_for_time(topic, time_ns).await?;
        self.shared.state.lock().seek_all(topic, &mut found)?;
        self.shared.outgoing.notify_waiters();
        Ok(found)
    }

    /// Sets how much faster than the original writes a replay runs: 10 shortens each pause to a tenth, and 0.5 doubles
    /// it. Call it before subscribing.
    ///
    /// # Errors
    /// [`Code::InvalidParameters`] if `speed` is not from 0.001 to 1,000,000, `enable.replay` is off, or the consumer is
    /// subscribed.
    pub fn set_replay_speed(&self, speed: f64) -> Result<()> {
        let invalid = |text: &str, hint: &str| Err(Error::text(Code::InvalidParameters, text).hint(hint));
        if !(REPLAY_SPEED_MIN..=REPLAY_SPEED_MAX).contains(&speed) {
            return invalid(&format!("invalid replay speed: {speed}"), "use a factor from 0.001 to 1000000");
        }
        if !self.shared.config.enable_replay {
            return invalid("a replay speed needs replay", "set enable.replay=true");
        }
        let mut state = self.shared.state.lock();
        if state.consumer_state() == ConsumerState::Ready {
            return invalid("cannot change the speed of a running replay", "unsubscribe first");
        }
        state.settings.replay_speed = speed.total_cmp(&1.0).is_ne().then_some(speed);
        Ok(())
    }

    /// Moves back to before `message`, the latest one of its vgroup, so that no commit covers it. Unlike a seek, this
    /// also works in a snapshot. Not part of the SDK's stable interface.
    #[doc(hidden)]
    pub fn hand_back(&self, message: &Message) -> Result<()> {
        self.shared.state.lock().hand_back(message)?;
        self.shared.outgoing.notify_waiters();
        Ok(())
    }
}
