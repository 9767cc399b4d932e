//! Stores ThingsBoard's `ACTIVITY_EVENT` and `INACTIVITY_EVENT` in the queue Main, and finds them there after a restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::rules::{EntityType, MAIN, Message, Metadata, Originator, Queued, Route, Uuid};
use model::{Clock as _, Result};
use serde_json::json;
use system_logs::read_queued;

use super::activity::{Activity, ActivityChange, StoredAlarm};
use super::definition::Definition;
use super::machine::Table;
use crate::service::RuleState;

const ACTIVITY: &str = "ACTIVITY_EVENT";
const INACTIVITY: &str = "INACTIVITY_EVENT";
/// The metadata that tells an alert's events from those of others.
const ALERT_ID_KEY: &str = "tm_alert_id";
/// The log is read from this long before the checkpoint, because the clocks of nodes differ.
const CLOCK_MARGIN_NS: i64 = 60_000_000_000;
/// The events that are written together.
const BATCH_MAX: usize = 512;

impl RuleState {
    /// Sends the events that a crash has left missing. The checkpoint from `settled_ns` has `tables`.
    pub(super) async fn recover_activity(
        &self,
        definition: &Definition,
        tables: &[Table],
        alarms: &BTreeMap<String, StoredAlarm>,
        settled_ns: i64,
    ) -> Result<Activity> {
        let (doubtful, mut logged) = (Activity::doubtful(tables, alarms), BTreeMap::new());
        if !doubtful.is_empty() {
            let database = &definition.topic.database_name;
            let keys = Vec::from_iter(doubtful.iter().map(|table| device(database, table, "").id()));
            let (alert, since_ns) =
                (definition.alert.id.to_string(), settled_ns.saturating_sub(CLOCK_MARGIN_NS));
            let (_, log) = self.logs.ensure_queue_log(MAIN).await?;
            read_queued(&self.engine, &log, &keys, since_ns, &mut |Queued { message, route }| {
                // A copy that a chain has queued has a route.
                if route == Route::default()
                    && message.metadata.get(ALERT_ID_KEY) == Some(alert.as_str())
                    && doubtful.contains(&message.originator.name)
                {
                    logged.insert(message.originator.name.clone(), &*message.kind == ACTIVITY);
                }
            })
            .await?;
        }
        let (activity, missing) = Activity::recover(tables, alarms, &logged);
        self.send_activity(definition, &missing).await?;
        Ok(activity)
    }

    /// Returns once the events are stored.
    pub(super) async fn send_activity(
        &self,
        definition: &Definition,
        changes: &[ActivityChange],
    ) -> Result<()> {
        let catalog = self.engine.cache().catalog();
        let database = catalog.database_by_id(definition.topic.database);
        let stable = database.and_then(|found| found.stable_by_uid(definition.relation));
        let stable = stable.map_or("", |stable| stable.name.as_str());
        for chunk in changes.chunks(BATCH_MAX) {
            let now_ns = self.engine.clock().now_ns();
            let events = Vec::from_iter(chunk.iter().map(|change| event(definition, stable, change, now_ns)));
            Box::pin(self.enqueue(MAIN, events)).await?;
        }
        Ok(())
    }
}

/// A table as the originator of an alarm or a message.
pub(super) fn device(database: &str, table: &str, stable: &str) -> Arc<Originator> {
    let (database, name, stable) = (database.to_owned(), table.to_owned(), stable.to_owned());
    Arc::new(Originator { entity: EntityType::Device, database, name, stable })
}

fn event(definition: &Definition, stable: &str, change: &ActivityChange, now_ns: i64) -> Queued {
    let (database, alert) = (definition.topic.database_name.as_str(), definition.alert.id.to_string());
    // An alert knows nothing about connections. ThingsBoard has 0 for a device that has had none.
    let data = json!({
        "active": change.is_active,
        "lastConnectTime": 0,
        "lastActivityTime": change.row_ms,
        "lastDisconnectTime": 0,
        "lastInactivityAlarmTime": change.inactive_ms,
        "inactivityTimeout": definition.alert.duration_ms,
    });
    let metadata = Metadata::from_iter([
        ("deviceName", change.table.as_str()),
        ("deviceType", stable),
        ("scope", "SERVER_SCOPE"),
        ("db", database),
        ("tm_alert", definition.name.as_str()),
        (ALERT_ID_KEY, alert.as_str()),
    ]);
    let mut random = [0; 10];
    rand::fill(&mut random);
    let message = Message {
        id: Uuid::at(now_ns, random),
        ts_ns: now_ns,
        kind: Arc::from(if change.is_active { ACTIVITY } else { INACTIVITY }),
        originator: device(database, &change.table, stable),
        data: data.to_string().into(),
        metadata,
        is_stored: false,
    };
    Queued { message, route: Route::default() }
}
