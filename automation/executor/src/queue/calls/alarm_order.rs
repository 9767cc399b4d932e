//! Keeps the raising and the clearing of one alarm in separate batches.
//!
//! At cluster level 10, the leader of the alarms knows no call ids, only the rows. Resent raises find the alarm that they have
//! raised, and resent clears find none. But a raise that is resent with the clear behind it would create the alarm a second time.

use std::collections::HashMap;
use std::sync::Arc;

use model::rules::{AlarmAction, Call, Originator};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Raising,
    Clearing,
    /// A call waits for the next batch, so the later ones do too.
    Closed,
}

/// What one batch does to each alarm, by originator and type.
#[derive(Default)]
pub(super) struct AlarmOrder(HashMap<(Arc<Originator>, String), Phase>);

impl AlarmOrder {
    /// Whether the batch can take this call next.
    pub(super) fn admits(&mut self, call: &Call) -> bool {
        let Call::Alarm(call) = call else { return true };
        let alarm = (Arc::clone(&call.originator), call.kind.clone());
        let wanted = match call.action {
            AlarmAction::Raise { .. } => Phase::Raising,
            AlarmAction::Clear { .. } => Phase::Clearing,
            AlarmAction::Current | AlarmAction::Get(_) => return self.0.get(&alarm) != Some(&Phase::Closed),
        };
        let phase = self.0.entry(alarm).or_insert(wanted);
        if *phase != wanted {
            *phase = Phase::Closed;
        }
        *phase == wanted
    }
}
