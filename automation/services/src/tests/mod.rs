//! The services on the engine of a single node, without a socket.

mod alarm_history;
mod alarms;
mod alert_clauses;
mod alert_model;
mod alert_runs;
mod alert_statements;
mod bursts;
mod dead_letters;
mod fixture;
mod integrations;
mod kafka_producers;
mod mappings;
mod mqtt_catalog;
mod mqtt_gateway;
mod mqtt_large;
mod mqtt_store;
mod one_series;
mod policies;
mod query_alerts;
mod query_notes;
mod random;
mod rejected_values;
mod resends;
mod restricted_alarms;
mod restricted_statements;
mod rule_calls;
mod session_catalog;
mod session_queues;
mod source_lines;
mod source_packs;
mod source_power_loss;
mod source_statements;

use std::sync::Arc;

use fixture::{Fixture, PASSWORD, log_in};
use model::Zone;

#[tokio::test]
async fn dropping_the_services_releases_them_and_fails_their_statements() {
    let Fixture { engine, services, root, _node, _dir } = Fixture::new().await;
    let cx = engine.context(None, Zone::UTC);
    engine.execute(&root, &cx, "SHOW MQTT DEVICES").await.unwrap();

    drop(services);
    assert_eq!(Arc::strong_count(&engine), 1);
    // The guard of the rule state must not be skipped either.
    for sql in ["SHOW MQTT DEVICES", "DROP DATABASE d"] {
        assert_eq!(engine.execute(&root, &cx, sql).await.unwrap_err().code(), model::Code::ShuttingDown);
    }
}
