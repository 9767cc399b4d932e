//! How far rows without timestamps may take their table ahead of the clock.

use std::time::Duration;

use model::{Clock as _, DatabaseInfo};
use row_writer::RowWriter;
use tokio::time::timeout;

use super::Fixture;
use crate::MqttStoreSettings;

/// Whether two more minutes of rows pass within `seconds`. If they are held back, they wait for a minute.
async fn passes(writer: &RowWriter, database: &DatabaseInfo, table: &str, seconds: u64) -> bool {
    let burst = async {
        for _ in 0..2 {
            writer.pace(database, table, 60_000).await.unwrap();
        }
    };
    timeout(Duration::from_secs(seconds), burst).await.is_ok()
}

#[tokio::test]
async fn a_burst_waits_only_if_its_table_is_an_hour_ahead_or_has_a_stream() {
    let f = Fixture::new().await;
    let writer = RowWriter::new(f.engine.clone(), MqttStoreSettings::default().ingest(f.engine.time_zone()));
    let database = f.engine.cache().catalog().database("d").unwrap().info.clone();
    assert!(passes(&writer, &database, "a", 45).await);

    // As if another node had written these rows, or this one before a restart.
    let as_of_ns = f.engine.clock().now_ns();
    let request = vnode::TimesRequest { table: "b".into(), as_of_ns, ticks: vec![0; 3_800_000] };
    let leader = f.engine.vnode(database.vgroup_of("b").unwrap()).unwrap();
    leader.reserve_times(vec![request]).await.unwrap();
    assert!(!passes(&writer, &database, "b", 1).await);
    assert!(passes(&writer, &database, "a", 45).await);

    f.sql("CREATE STREAM counts INTO counts AS SELECT _wstart, COUNT(*) AS n FROM s INTERVAL(1m)").await;
    assert!(!passes(&writer, &database, "c", 1).await);
}
