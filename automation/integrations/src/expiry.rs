//! When the backlog of a disabled integration is deleted: by the cleanup, or earlier by WAL retention.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::{Backlog, UnreadHolds};
use model::alert::duration_text;
use model::integration::Integration;
use model::{DatabaseInfo, TopicId, WalHolder, WalOptions, quote_name};

use crate::service::Integrations;

impl Integrations {
    /// When a disabled integration's backlog becomes due for cleanup.
    pub(crate) fn cleanup_due_ms(&self, integration: &Integration) -> Option<i64> {
        let ttl_ms = i64::try_from(self.engine.limits().integrations.cleanup_ttl?.as_millis()).ok()?;
        integration.disabled_ms.filter(|_| has_waiting_backlog(integration))?.checked_add(ttl_ms)
    }

    /// What the vgroups keep for those of `integrations` that are disabled.
    pub(crate) async fn holds_of_disabled(&self, integrations: &[Arc<Integration>]) -> UnreadHolds {
        let mut vgroups = BTreeSet::new();
        for integration in integrations.iter().filter(|integration| has_waiting_backlog(integration)) {
            vgroups
                .extend(self.topics_of(integration).iter().flat_map(|(_, database)| database.log_vgroups()));
        }
        self.engine.unread_holds(vgroups).await
    }

    /// When a disabled integration loses its oldest message. Without one, the earliest time for the next message.
    pub(crate) fn backlog_expires_ms(
        &self,
        integration: &Integration,
        backlog: Option<Backlog>,
        holds: &UnreadHolds,
    ) -> Option<i64> {
        if !has_waiting_backlog(integration) {
            return None;
        }
        let age_ms = backlog.map_or(0, |backlog| i64::try_from(backlog.oldest_ms).unwrap_or(i64::MAX));
        let written_ms = self.engine.now_ms().saturating_sub(age_ms);
        let by_retention = self.topics_of(integration).into_iter().filter_map(|(topic, database)| {
            let holder = WalHolder::Group { topic, group: integration.id.group() };
            let listed_ns = holds.total(&holder, &database).and_then(|unread| unread.expires_ns);
            listed_ns.map(|time_ns| time_ns / 1_000_000).or_else(|| {
                let period_s = database.options.wal.unread_retention_s()?;
                Some(written_ms.saturating_add(period_s.saturating_mul(1_000)))
            })
        });
        by_retention.chain(self.cleanup_due_ms(integration)).min()
    }

    /// A note for each database that deletes unread messages before a disabled integration's week is over.
    pub(crate) fn early_expiry_notes(&self, integration: &Integration) -> Vec<String> {
        let cleanup_ttl = self.engine.limits().integrations.cleanup_ttl;
        let topics = self.topics_of(integration);
        let notes = topics.iter().filter_map(|(_, database)| {
            early_expiry_note(&integration.name, &database.name, &database.options.wal, cleanup_ttl)
        });
        Vec::from_iter(BTreeSet::from_iter(notes))
    }

    fn topics_of(&self, integration: &Integration) -> Vec<(TopicId, Arc<DatabaseInfo>)> {
        let metadata = self.engine.metadata();
        let catalog = metadata.catalog();
        let found = integration.topics.iter().filter_map(|name| {
            let topic = catalog.topic(name).ok()?;
            Some((topic.id, Arc::clone(&catalog.database_by_id(topic.database)?.info)))
        });
        found.collect()
    }
}

const fn has_waiting_backlog(integration: &Integration) -> bool {
    integration.disabled_ms.is_some() && !integration.is_backlog_dropped
}

fn early_expiry_note(
    name: &str,
    database: &str,
    wal: &WalOptions,
    cleanup_ttl: Option<Duration>,
) -> Option<String> {
    let week_s = WalOptions::UNREAD_PERIOD_S_NEW.unsigned_abs();
    let promised_s = cleanup_ttl.map_or(week_s, |ttl| ttl.as_secs().min(week_s));
    let period_s = wal.unread_retention_s()?.unsigned_abs();
    let period = if period_s == 0 { "0s".to_owned() } else { duration_text(period_s.saturating_mul(1_000)) };
    (period_s < promised_s).then(|| {
        format!(
            "integration {name} loses messages that wait for more than {period} in database {database}; to keep them, \
             run ALTER DATABASE {} WAL_UNREAD_PERIOD {promised_s}",
            quote_name(database)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_period_below_the_promised_one_gets_a_note() {
        let note = |retention_period_s, unread_period_s, ttl_s: Option<u64>| {
            let wal = WalOptions { retention_period_s, unread_period_s, ..WalOptions::default() };
            early_expiry_note("h", "d", &wal, ttl_s.map(Duration::from_secs))
        };
        let week = Some(604_800);
        let text = note(3_600, 0, week).unwrap();
        assert!(text.contains("more than 1h in database d") && text.ends_with("PERIOD 604800"), "{text}");
        assert!(note(2, 86_400, None).is_some_and(|text| text.contains("more than 1d")));
        for (retention_s, unread_s, ttl_s) in
            [(2, 604_800, week), (604_800, 0, None), (-1, 0, week), (2, -1, week), (3_600, 0, Some(60))]
        {
            assert_eq!(note(retention_s, unread_s, ttl_s), None);
        }
    }
}
