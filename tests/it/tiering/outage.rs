//! What goes on while the cold store is unavailable, and what waits for it.

use std::fs;

use client::Code;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::rows::START_MS;
use super::site::{Site, failure, total};
use super::store::Store;
use crate::cluster::http::{get, post, status};
use crate::support::{number, query, wait_for};

/// A server with the empty database `d`.
async fn site() -> Site {
    let site = Site::empty(Store::directory(), &[], &[]).await;
    query(&site.db, "CREATE DATABASE d VGROUPS 1 DURATION 1d KEEP 36500 SS_KEEPLOCAL 1d").await;
    site
}

/// The status of a write of line protocol.
fn write(site: &Site, parameters: &str, lines: &str) -> u16 {
    status(&post(&site.server, &format!("/write?db=d&precision=ms{parameters}"), lines))
}

/// Old points, one a second. `RANDOM` in `fields` is a random number, because a stub has all of a file of a few KiB.
fn history(series: &str, fields: &str, count: i64) -> String {
    let mut random = StdRng::seed_from_u64(1);
    let mut fields = || fields.replace("RANDOM", &random.random::<f64>().to_string());
    String::from_iter((0..count).map(|n| format!("{series} {} {}\n", fields(), START_MS + n * 1_000)))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_column_widens_without_the_store_although_a_late_row_overlaps_its_files() {
    let site = site().await;
    assert_eq!(write(&site, "", &history("m,host=a", "w=1i,z=RANDOM", 3_000)), 204);
    query(&site.db, "SSMIGRATE DATABASE d").await;
    assert_eq!(total(&site.db, "remote_files").await, 1);
    site.store.set_mounted(false);
    assert_eq!(write(&site, "", &format!("m,host=a w=2i {}", START_MS + 500)), 204);
    assert_eq!(write(&site, "", "m,host=a w=0.5"), 204);
    assert_eq!(number(&site.db, "SELECT COUNT(*) FROM d.m WHERE _ts > NOW - 1h AND w = 0.5").await, 1);
}

/// Only the file can tell whether its one large integer is the row that was overwritten.
#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_needs_the_store_is_not_rejected_in_an_outage() {
    let site = site().await;
    assert_eq!(write(&site, "", &history("m,host=a", "w=1i,z=RANDOM", 3_000)), 204);
    assert_eq!(write(&site, "", &format!("m,host=a w={}i {START_MS}", i64::MAX)), 204);
    query(&site.db, "SSMIGRATE DATABASE d").await;
    assert_eq!(write(&site, "", &format!("m,host=a w=1i {START_MS}")), 204);
    site.store.set_mounted(false);
    let alter = "ALTER STABLE d.m MODIFY COLUMN w DOUBLE";
    assert_eq!(failure(&site.db, alter).await.code(), Code::ColdStoreUnavailable);
    // For some seconds, the server remembers a large integer that it has written.
    wait_for("the write is to be retried", || async { write(&site, "", "m,host=a w=0.5") == 503 }).await;

    let file = site.server.scratch().join("m.csv");
    fs::write(&file, format!("_ts,w,host\n{},0.5,a\n", START_MS - 1)).unwrap();
    let imported = format!("{:?}", site.server.run("import", &[file.to_str().unwrap(), "--into", "d.m"]));
    assert!(imported.contains("0x6f0d") && !imported.contains("cannot widen"), "{imported}");

    site.store.set_mounted(true);
    wait_for("the value is stored", || async { write(&site, "", "m,host=a w=0.5") == 204 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn influxql_shows_the_schema_and_reads_recent_points_without_the_store() {
    let site = site().await;
    // Few points have no block sums.
    let old = [("m,host=a", "x=RANDOM", 3_000), ("m,host=b", "x=1,y=1", 3), ("retired,host=c", "z=1", 3)];
    for (series, fields, count) in old {
        assert_eq!(write(&site, "", &history(series, fields, count)), 204);
    }
    assert_eq!(write(&site, "&rp=year", &history("m,host=a", "mean=1", 3)), 204);
    query(&site.db, "SSMIGRATE DATABASE d").await;
    assert_eq!(total(&site.db, "remote_files").await, 2);
    assert_eq!(write(&site, "", &format!("m,host=a x=2\nretired,host=c z=2 {}", START_MS + 500)), 204);
    assert_eq!(write(&site, "&rp=week", "m,host=a peak=1"), 204);
    let requests = total(&site.db, "requests").await;
    site.store.set_mounted(false);
    for (statement, expected) in [
        ("SHOW MEASUREMENTS", r#"[["m"],["retired"]]"#),
        ("SHOW SERIES", r#"[["m,host=a"],["m,host=b"],["retired,host=c"]]"#),
        ("SHOW TAG KEYS FROM retired", r#"[["host"]]"#),
        ("SHOW TAG VALUES FROM m WITH KEY = host", r#"[["host","a"],["host","b"]]"#),
        ("SHOW FIELD KEYS FROM m", r#"["x","float"],["y","float"]]"#),
        ("SHOW FIELD KEYS FROM retired", r#"[["z","float"]]"#),
        ("SHOW FIELD KEYS FROM week.m", r#"[["peak","float"]]"#),
        ("SHOW RETENTION POLICIES", r#"["year","#),
        ("SELECT * FROM m WHERE time > now() - 1h", r#"["time","host","x"]"#),
    ] {
        let encoded = statement.replace('=', "%3D").replace('>', "%3E").replace(' ', "+");
        let answer = get(&site.server, &format!("/query?db=d&q={encoded}"));
        assert!(answer.contains(expected), "{statement}: {answer}");
    }
    assert_eq!(total(&site.db, "requests").await, requests);
}
