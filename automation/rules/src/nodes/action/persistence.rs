//! `processingSettings`: which messages a node saves.

use std::collections::VecDeque;

use model::Result;
use model::fields::Fields;
use model::rules::Originator;

use crate::nodes::common::states::States;

const INTERVAL_SECONDS_MAX: u32 = 86_400;
/// How many intervals of an originator are remembered. A message for an older one is saved.
const INTERVALS_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Strategy {
    Always,
    Never,
    FirstOfInterval { length_ns: i64 },
}

pub(super) struct Persistence {
    strategy: Strategy,
    /// The numbers of the intervals that have a saved message.
    saved: States<VecDeque<i64>>,
}

impl Persistence {
    /// `key` names the member of the advanced settings that applies.
    pub(super) fn read(config: &mut Fields, key: &str) -> Result<Self> {
        // Pre-releases of ThingsBoard 4.0 wrote the second name.
        let name =
            if config.has("persistenceSettings") { "persistenceSettings" } else { "processingSettings" };
        let strategy = config.object(name, |settings| {
            let strategy = Strategy::read(settings)?.map_or_else(|| Strategy::advanced(settings, key), Ok)?;
            if strategy == Strategy::Never {
                settings.warn("type", "makes the node save nothing");
            }
            Ok(strategy)
        })?;
        Ok(Self { strategy, saved: States::default() })
    }

    pub(super) fn saves_all(&self) -> bool {
        self.strategy == Strategy::Always
    }

    /// Runs `save` unless the message is to be skipped. An interval counts as saved only after `save` has succeeded.
    pub(super) async fn save(
        &self,
        originator: &Originator,
        ts_ns: i64,
        save: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let interval = match self.strategy {
            Strategy::Always => return save.await,
            Strategy::Never => return Ok(()),
            Strategy::FirstOfInterval { length_ns } => ts_ns.div_euclid(length_ns),
        };
        let mut saved = self.saved.lock(originator).await;
        if !saved.contains(&interval) {
            save.await?;
            saved.truncate(INTERVALS_MAX - 1);
            saved.push_front(interval);
        }
        Ok(())
    }
}

impl Strategy {
    /// `None` for `ADVANCED`.
    fn read(settings: &mut Fields) -> Result<Option<Self>> {
        let names = ["ON_EVERY_MESSAGE", "DEDUPLICATE", "SKIP", "WEBSOCKETS_ONLY", "ADVANCED"];
        let strategy = match settings.choice("type", &names.map(|name| (name, name)))? {
            Some("ADVANCED") => None,
            Some("SKIP" | "WEBSOCKETS_ONLY") => Some(Self::Never),
            Some("DEDUPLICATE") => {
                let key = "deduplicationIntervalSecs";
                let seconds = settings.integer(key, 1..=INTERVAL_SECONDS_MAX)?;
                let seconds = seconds.ok_or_else(|| settings.invalid(key, "is required"))?;
                Some(Self::FirstOfInterval { length_ns: i64::from(seconds) * 1_000_000_000 })
            }
            _ => Some(Self::Always),
        };
        settings.ignore(&["deduplicationIntervalSecs"]);
        Ok(strategy)
    }

    fn advanced(settings: &mut Fields, key: &str) -> Result<Self> {
        let nested = |settings: &mut Fields, key| {
            settings.object(key, |nested| {
                Self::read(nested)?.ok_or_else(|| nested.invalid("type", "cannot be ADVANCED"))
            })
        };
        let strategy = nested(settings, key)?;
        let latest = if settings.has("latest") { nested(settings, "latest")? } else { strategy };
        settings.ignore(&["webSockets", "calculatedFields"]);
        if latest == strategy {
            return Ok(strategy);
        }
        if strategy == Self::Never {
            settings.warn("latest", "saves rows, because the latest values are read from the rows");
            return Ok(latest);
        }
        settings.warn("latest", "has no effect, because the latest values are read from the rows");
        Ok(strategy)
    }
}
