//! `gps geofencing events`: reports when an originator enters, leaves or stays.
//!
//! The state is the originator's last events with their times, so a repeated message gives the same event again. It is
//! stored in a server attribute, which the next executor reads after a restart or a rebalance.

use async_trait::async_trait;
use model::Result;
use model::rules::{Message, Originator, Scope};

use crate::nodes::common::config::{duration_ns, flag};
use crate::nodes::common::geofence::Geofence;
use crate::nodes::common::states::States;
use crate::nodes::common::storage;
use crate::{Context, Node, Output, SUCCESS, Setup};

const EVENTS_MAX: usize = 8;

struct GeofencingEvents {
    geofence: Geofence,
    inside_ns_min: i64,
    outside_ns_min: i64,
    reports_each_message: bool,
    attribute: String,
    states: States<State>,
}

#[derive(Default)]
struct State {
    /// Oldest first.
    events: Vec<Event>,
    /// The assignment epoch in which they were equal to the stored ones.
    epoch: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Event {
    ts_ns: i64,
    is_inside: bool,
    /// Whether the originator has crossed the perimeter. Otherwise it has stayed for the minimum duration.
    is_crossing: bool,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    Ok(Box::new(GeofencingEvents {
        geofence: Geofence::read(config)?,
        inside_ns_min: duration_ns(config, "minInsideDuration", 1)?,
        outside_ns_min: duration_ns(config, "minOutsideDuration", 1)?,
        reports_each_message: flag(config, "reportPresenceStatusOnEachMessage", setup.version > 0)?,
        attribute: attribute_name(setup),
        states: States::default(),
    }))
}

/// Nodes with the same name in different chains must not share it.
fn attribute_name(setup: &Setup<'_>) -> String {
    let id = setup.info.id;
    let hash = id
        .chain
        .0
        .iter()
        .fold(id.node, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3));
    format!("geofence_{hash:016x}")
}

#[async_trait]
impl Node for GeofencingEvents {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let (is_inside, ts_ns) = (self.geofence.contains(&message)?, message.event_ns());
        let (originator, epoch) = (&message.originator, cx.services.assignment_epoch());
        let has_tags = !originator.stable.is_empty();
        let mut state = self.states.lock(originator).await;
        if has_tags && state.epoch != Some(epoch) {
            *state = State { events: self.load(originator, cx).await?, epoch: Some(epoch) };
        }
        let repeated = state.events.iter().find(|event| (event.ts_ns, event.is_inside) == (ts_ns, is_inside));
        if let Some(event) = repeated {
            return Ok(Output::Next(message, event.relation().into()));
        }
        let Some(event) = self.next_event(state.events.last(), ts_ns, is_inside, cx.services.now_ns()) else {
            let presence = Event { ts_ns, is_inside, is_crossing: false }.relation();
            return Ok(Output::Next(
                message,
                if self.reports_each_message { presence } else { SUCCESS }.into(),
            ));
        };
        if state.events.len() >= EVENTS_MAX {
            state.events.remove(0);
        }
        state.events.push(event);
        if has_tags {
            // If the write fails or is cancelled, the next message reads what is stored.
            state.epoch = None;
            let text = Vec::from_iter(state.events.iter().map(Event::encode)).join(" ");
            storage::save_attribute(cx, originator, Scope::Server, &self.attribute, text.into()).await?;
            state.epoch = Some(epoch);
        }
        Ok(Output::Next(message, event.relation().into()))
    }
}

impl GeofencingEvents {
    fn next_event(&self, last: Option<&Event>, ts_ns: i64, is_inside: bool, now_ns: i64) -> Option<Event> {
        let crossing = Event { ts_ns, is_inside, is_crossing: true };
        let Some(last) = last else { return Some(crossing) };
        // A late position changes nothing. One from the future must not make all later ones late.
        if ts_ns < last.ts_ns && last.ts_ns <= now_ns {
            return None;
        }
        if last.is_inside != is_inside {
            return Some(crossing);
        }
        let stay_ns_min = if is_inside { self.inside_ns_min } else { self.outside_ns_min };
        let has_stayed = last.is_crossing && ts_ns.saturating_sub(last.ts_ns) > stay_ns_min;
        (has_stayed && !self.reports_each_message).then_some(Event { is_crossing: false, ..crossing })
    }

    async fn load(&self, originator: &Originator, cx: &Context<'_>) -> Result<Vec<Event>> {
        let device = storage::device(cx, originator).await?;
        let value =
            storage::attribute(device.as_deref(), Scope::Server, &self.attribute)?.unwrap_or_default();
        Ok(value.as_str().unwrap_or_default().split(' ').filter_map(Event::decode).take(EVENTS_MAX).collect())
    }
}

impl Event {
    const fn relation(&self) -> &'static str {
        match (self.is_crossing, self.is_inside) {
            (true, true) => "Entered",
            (true, false) => "Left",
            (false, true) => "Inside",
            (false, false) => "Outside",
        }
    }

    /// The first letter of the relation, and the time. It is stored, so it must not change.
    fn encode(&self) -> String {
        format!("{:.1}{}", self.relation(), self.ts_ns)
    }

    fn decode(text: &str) -> Option<Self> {
        let (letter, time) = text.split_at_checked(1).filter(|(letter, _)| "ELIO".contains(letter))?;
        Some(Self {
            ts_ns: time.parse().ok()?,
            is_inside: "EI".contains(letter),
            is_crossing: "EL".contains(letter),
        })
    }
}
