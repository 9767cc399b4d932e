//! `gps geofencing events`: reports when an originator enters, leaves or stays.
//!
//! A retry gets its relation from the journal. The state is the originator's last events with their times. It is stored in
//! a server attribute, so that the next executor gives the same events again after a restart or a rebalance.

use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::rules::{ChainLevel, EntityType, Message, Originator, Scope};

use crate::journal::{Recorded, Subject};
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
    /// Older chains on query topics keep their state in memory, because their owners may lack WRITE.
    finds_child_tables: bool,
    attribute: String,
    states: States<State>,
}

#[derive(Default)]
struct State {
    /// Oldest first.
    events: Vec<Event>,
    /// Whether they are stored.
    has_tags: bool,
    /// The assignment epoch in which they were equal to the stored ones.
    epoch: Option<u64>,
    /// Whether all positions since the events were loaded are older than those. A restart is then delivering a pack again
    /// that has more events than are stored, so they are worked out anew.
    may_replay: bool,
    /// The last event of that replay.
    replayed: Option<Event>,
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
        finds_child_tables: setup.info.level == ChainLevel::Current,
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
        let mut state = self.states.lock(&message.originator).await;
        let subject = || Subject::new(&message.originator, if is_inside { "inside" } else { "outside" });
        let visit = cx.attempt.map(|attempt| attempt.visit(cx.node.id, subject()));
        if let Some(earlier) = visit.as_ref().and_then(|visit| visit.earlier.clone()) {
            return Ok(Output::Next(message, earlier.relation));
        }
        let relation = match self.event(&mut state, &message.originator, ts_ns, is_inside, cx).await? {
            Some(event) => event.relation(),
            None if self.reports_each_message => Event { ts_ns, is_inside, is_crossing: false }.relation(),
            None => SUCCESS,
        };
        if let Some(visit) = visit {
            visit.record(Recorded { relation: relation.into(), alarm: None });
        }
        Ok(Output::Next(message, relation.into()))
    }
}

impl GeofencingEvents {
    /// The event at a position, if there is one. A new one is stored.
    async fn event(
        &self,
        state: &mut State,
        originator: &Arc<Originator>,
        ts_ns: i64,
        is_inside: bool,
        cx: &Context<'_>,
    ) -> Result<Option<Event>> {
        let (epoch, now_ns) = (cx.services.assignment_epoch(), cx.services.now_ns());
        if state.epoch != Some(epoch) {
            if let Some(events) = self.load(originator, cx).await? {
                *state = State {
                    may_replay: events.len() >= EVENTS_MAX,
                    events,
                    has_tags: true,
                    ..State::default()
                };
            }
            state.epoch = Some(epoch);
        }
        state.may_replay &=
            state.events.first().is_some_and(|oldest| ts_ns < oldest.ts_ns && oldest.ts_ns <= now_ns);
        if state.may_replay {
            let event = self.next_event(state.replayed.as_ref(), ts_ns, is_inside, now_ns);
            state.replayed = event.or(state.replayed);
            return Ok(event);
        }
        let repeated = state.events.iter().find(|event| (event.ts_ns, event.is_inside) == (ts_ns, is_inside));
        if repeated.is_some() {
            return Ok(repeated.copied());
        }
        let Some(event) = self.next_event(state.events.last(), ts_ns, is_inside, now_ns) else {
            return Ok(None);
        };
        if state.events.len() >= EVENTS_MAX {
            state.events.remove(0);
        }
        state.events.push(event);
        if state.has_tags {
            // If the write fails or is cancelled, the next message reads what is stored.
            state.epoch = None;
            let text = Vec::from_iter(state.events.iter().map(Event::encode)).join(" ");
            storage::save_attribute(cx, originator, Scope::Server, &self.attribute, text.into()).await?;
            state.epoch = Some(epoch);
        }
        Ok(Some(event))
    }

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

    /// `None` unless the originator is a child table. The rows of a query topic do not say that.
    async fn load(&self, originator: &Originator, cx: &Context<'_>) -> Result<Option<Vec<Event>>> {
        let is_known = !originator.stable.is_empty();
        if !is_known && (originator.entity != EntityType::Device || !self.finds_child_tables) {
            return Ok(None);
        }
        let device = storage::device(cx, originator).await?;
        if !is_known && device.as_ref().is_none_or(|device| device.originator.stable.is_empty()) {
            return Ok(None);
        }
        let value =
            storage::attribute(device.as_deref(), Scope::Server, &self.attribute)?.unwrap_or_default();
        Ok(Some(
            value
                .as_str()
                .unwrap_or_default()
                .split(' ')
                .filter_map(Event::decode)
                .take(EVENTS_MAX)
                .collect(),
        ))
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
