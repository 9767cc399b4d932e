//! `calculate delta`: adds the difference between a reading and the one before it.
//!
//! The previous reading is the one with the next smaller timestamp, not the latest stored value. The table may already
//! hold this reading and later ones, and the same message may come again.

use std::collections::VecDeque;

use async_trait::async_trait;
use model::Result;
use model::rules::{HistoryQuery, Message, POST_TELEMETRY};
use serde_json::Value;

use crate::json_number;
use crate::nodes::common::config::{flag, text_or};
use crate::nodes::common::data::{self, DIGITS_MAX, NS_PER_MS, failed};
use crate::nodes::common::states::States;
use crate::nodes::common::storage;
use crate::{Context, Node, Output, Setup};

/// How many messages of an originator can be repeated without a query.
const RECENT_MAX: usize = 32;

struct Delta {
    input_key: String,
    output_key: String,
    period_key: Option<String>,
    digits: Option<u32>,
    uses_cache: bool,
    fails_if_negative: bool,
    skips_zero: bool,
    caches: States<Cache>,
}

/// The readings of one originator that have passed the node.
#[derive(Default)]
struct Cache {
    /// The last ones that were processed, each with its previous reading.
    recent: VecDeque<(Reading, Option<Reading>)>,
    /// The one with the greatest timestamp, and the assignment epoch in which it was processed.
    newest: Option<(Reading, u64)>,
    oldest_ns: Option<i64>,
}

#[derive(Clone, Copy)]
struct Reading {
    ts_ns: i64,
    value: Amount,
}

/// A counter may exceed the integers that a float holds.
#[derive(Clone, Copy)]
enum Amount {
    Integer(i64),
    Float(f64),
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let period_key = text_or(config, "periodValueKey", "periodInMs")?;
    Ok(Box::new(Delta {
        input_key: text_or(config, "inputValueKey", "pulseCounter")?,
        output_key: text_or(config, "outputValueKey", "delta")?,
        period_key: flag(config, "addPeriodBetweenMsgs", false)?.then_some(period_key),
        digits: config.integer("round", 0..=DIGITS_MAX)?,
        uses_cache: flag(config, "useCache", true)?,
        fails_if_negative: flag(config, "tellFailureIfDeltaIsNegative", true)?,
        skips_zero: flag(config, "excludeZeroDeltas", false)?,
        caches: States::default(),
    }))
}

#[async_trait]
impl Node for Delta {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let json = if *message.kind == *POST_TELEMETRY { data::parse(&message)? } else { Value::Null };
        let Value::Object(mut members) = json else { return Ok(Output::Next(message, "Other".into())) };
        let Some(value) = members.get(&self.input_key).filter(|value| !value.is_null()) else {
            return Ok(Output::Next(message, "Other".into()));
        };
        let current = Reading { ts_ns: message.event_ns(), value: self.amount(value, "the value")? };
        let previous = self.previous(current, &message, cx).await?.unwrap_or(current);

        let delta = current.value.minus(previous.value);
        if !delta.float().is_finite() {
            return Err(failed(format_args!("the delta is too large: key={}", self.input_key)));
        }
        if self.fails_if_negative && delta.float() < 0.0 {
            let error = failed(format_args!("the delta is negative: key={}", self.input_key));
            return Err(
                error.hint("connect the Failure relation, or set tellFailureIfDeltaIsNegative to false")
            );
        }
        if self.skips_zero && delta.float() == 0.0 {
            return Ok(Output::success(message));
        }
        let delta = match delta {
            Amount::Integer(delta) => delta.into(),
            Amount::Float(delta) => {
                data::shortest(self.digits.map_or(delta, |digits| data::round(delta, digits)))
            }
        };
        members.insert(self.output_key.clone(), delta);
        if let Some(key) = &self.period_key {
            let period_ms = current.ts_ns.div_euclid(NS_PER_MS) - previous.ts_ns.div_euclid(NS_PER_MS);
            members.insert(key.clone(), period_ms.into());
        }
        Ok(Output::success(data::with_object(message, members)))
    }
}

impl Delta {
    async fn previous(
        &self,
        current: Reading,
        message: &Message,
        cx: &Context<'_>,
    ) -> Result<Option<Reading>> {
        let mut cache = self.caches.lock(&message.originator).await;
        if !self.uses_cache {
            return self.stored_before(current.ts_ns, message, cx).await;
        }
        if let Some((reading, previous)) =
            cache.recent.iter_mut().find(|(reading, _)| reading.ts_ns == current.ts_ns)
        {
            *reading = current;
            let previous = *previous;
            if let Some((newest, _)) =
                cache.newest.as_mut().filter(|(newest, _)| newest.ts_ns == current.ts_ns)
            {
                *newest = current;
            }
            return Ok(previous);
        }
        let epoch = cx.services.assignment_epoch();
        let previous = match cache.newest {
            Some((newest, seen_in)) if newest.ts_ns < current.ts_ns && seen_in == epoch => Some(newest),
            // The message is late or repeated, or another executor may have processed readings in between.
            _ => {
                let stored = self.stored_before(current.ts_ns, message, cx).await?;
                let cached = cache.recent.iter().map(|(reading, _)| *reading);
                let cached = cached.chain(cache.newest.map(|(newest, _)| newest));
                let earlier = cached
                    .filter(|reading| reading.ts_ns < current.ts_ns)
                    .max_by_key(|reading| reading.ts_ns);
                // The time of a stored reading is in whole milliseconds. It wins a tie.
                earlier.into_iter().chain(stored).max_by_key(|reading| reading.ts_ns.div_euclid(NS_PER_MS))
            }
        };
        if previous.is_none() && cache.oldest_ns.is_some_and(|oldest_ns| oldest_ns < current.ts_ns) {
            let error =
                failed(format_args!("the previous reading is no longer cached: key={}", self.input_key));
            return Err(error.hint("save the key with a save time series node"));
        }
        cache.add(current, previous, epoch);
        Ok(previous)
    }

    async fn stored_before(
        &self,
        ts_ns: i64,
        message: &Message,
        cx: &Context<'_>,
    ) -> Result<Option<Reading>> {
        let query = HistoryQuery {
            keys: vec![self.input_key.clone()],
            start_ns: i64::MIN,
            end_ns: ts_ns,
            is_descending: true,
            limit: 1,
            aggregation: None,
        };
        let Some(point) = storage::history(cx, &message.originator, query).await?.pop() else {
            return Ok(None);
        };
        let value = self.amount(&storage::stored_value(&point.value)?, "the stored value")?;
        Ok(Some(Reading { ts_ns: point.ts_ms.saturating_mul(NS_PER_MS), value }))
    }

    fn amount(&self, value: &Value, what: &str) -> Result<Amount> {
        let integer = value.as_i64().or_else(|| value.as_str()?.parse().ok());
        let amount = integer.map(Amount::Integer).or_else(|| json_number::parse(value).map(Amount::Float));
        amount.ok_or_else(|| failed(format_args!("{what} is not a number: key={}", self.input_key)))
    }
}

impl Cache {
    fn add(&mut self, reading: Reading, previous: Option<Reading>, epoch: u64) {
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((reading, previous));
        if self.newest.is_none_or(|(newest, _)| newest.ts_ns <= reading.ts_ns) {
            self.newest = Some((reading, epoch));
        }
        self.oldest_ns = Some(self.oldest_ns.map_or(reading.ts_ns, |oldest_ns| oldest_ns.min(reading.ts_ns)));
    }
}

impl Amount {
    fn minus(self, other: Self) -> Self {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => a.checked_sub(b).map(Self::Integer),
            _ => None,
        }
        .unwrap_or(Self::Float(self.float() - other.float()))
    }

    const fn float(self) -> f64 {
        match self {
            Self::Integer(value) => value as f64,
            Self::Float(value) => value,
        }
    }
}
