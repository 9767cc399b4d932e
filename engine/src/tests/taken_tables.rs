//! New series of points take the tables that SQL or an import has made.

use futures::future::join_all;

use super::Fixture;

const HISTORY: &str = "INSERT INTO m_house USING m (meter) TAGS ('house') VALUES (1, 0)";

async fn with_history() -> Fixture {
    let db = Fixture::new().await;
    db.sql("CREATE STABLE m (ts TIMESTAMP, v BIGINT) TAGS (meter VARCHAR(16), host VARCHAR(16))").await;
    db.sql(HISTORY).await;
    db
}

/// The values in the table with the history.
async fn values(db: &Fixture) -> Vec<String> {
    db.sql("SELECT v FROM m_house ORDER BY v").await
}

#[tokio::test]
async fn the_first_series_with_further_tags_takes_the_table_and_keeps_it() {
    let db = with_history().await;
    db.lines("m,host=pi,meter=house v=1i 2").await.unwrap();
    assert_eq!(db.sql("SELECT host FROM m_house").await, ["pi", "pi"]);

    db.sql("ALTER TABLE m_house SET TAG host = NULL").await;
    let db = db.restart().await;
    db.lines("m,host=other,meter=house v=2i 3").await.unwrap();
    db.lines("m,meter=house,host=pi v=3i 4").await.unwrap();
    assert_eq!(values(&db).await, ["0", "1", "3"]);

    db.lines("m,meter=house,host=pi v=3i 4").await.unwrap();
    db.router.take_requests();
    db.lines("m,meter=house,host=pi v=3i 4").await.unwrap();
    assert_eq!(db.router.take_requests(), [("begin_write", 1), ("lookup_tables", 1)]);
}

#[tokio::test]
async fn a_series_takes_nothing_if_two_tables_fit_it() {
    let db = with_history().await;
    db.sql("CREATE TABLE m_pi USING m (host) TAGS ('pi')").await;
    db.lines("m,host=pi,meter=house v=1i 2").await.unwrap();
    assert_eq!(db.sql("SELECT TAGS tbname FROM m").await.len(), 3);
    assert_eq!(values(&db).await, ["0"]);
}

#[tokio::test]
async fn a_table_that_fits_two_series_of_a_request_is_not_taken() {
    // They fill more than a chunk.
    let others: String = (0..2_000).map(|meter| format!("m,meter={meter} v=9i 2\n")).collect();
    for (between, rival, expected) in [
        ("", "m,host=b,meter=house v=2i 3", &["0"][..]),
        (others.as_str(), "m,host=b,meter=house v=2i 3", &["0"][..]),
        ("", "m,meter=house v=2i 3", &["0", "2"][..]),
        ("", "m,meter=house,host=a v=2i 3", &["0", "1", "2"][..]),
    ] {
        let db = with_history().await;
        db.lines(&format!("m,host=a,meter=house v=1i 2\n{between}{rival}")).await.unwrap();
        assert_eq!(values(&db).await, expected, "{rival}");
    }
}

#[tokio::test]
async fn one_of_several_concurrent_series_gets_the_table() {
    let db = with_history().await;
    let lines = Vec::from_iter((1..=8).map(|v| format!("m,host=h{},meter=house v={v}i {}", v % 4, v + 1)));
    for written in join_all(lines.iter().map(|line| db.lines(line))).await {
        written.unwrap();
    }
    assert_eq!(db.sql("SELECT TAGS tbname FROM m").await.len(), 4);
    assert_eq!(values(&db).await.len(), 3);
    assert_eq!(db.sql("SELECT COUNT(*) FROM m WHERE v > 0 GROUP BY host").await, ["2"; 4]);
}

#[tokio::test]
async fn a_tag_that_a_grant_reads_stays_null() {
    let db = with_history().await;
    db.sql("CREATE USER ann PASS 'Secret-123'").await;
    db.sql("GRANT READ ON d.m WITH host = 'pi' TO ann").await;
    db.lines("m,host=pi,meter=house,room=hall v=1i 2").await.unwrap();
    let db = db.restart().await;
    db.lines("m,host=pi,meter=house,room=hall v=2i 3").await.unwrap();
    assert_eq!(
        db.sql("SELECT v FROM m WHERE host IS NULL AND room = 'hall' ORDER BY v").await,
        ["0", "1", "2"]
    );
}

#[tokio::test]
async fn no_table_is_taken_while_a_vgroup_may_have_another_that_fits() {
    let db = with_history().await;
    let layout = std::sync::Arc::clone(&db.engine.cache.catalog().database("d").unwrap().info);
    for &vgroup in layout.vgroups.iter().filter(|vgroup| Some(**vgroup) != layout.vgroup_of("m_house")) {
        *db.router.unreachable.lock() = Some(vgroup);
        assert!(db.lines("m,host=pi,meter=house v=1i 2").await.unwrap_err().may_retry());
    }
    *db.router.unreachable.lock() = None;
    db.lines("m,host=pi,meter=house v=1i 2").await.unwrap();
    assert_eq!(values(&db).await, ["0", "1"]);
}

#[tokio::test]
async fn names_match_in_any_case_unless_one_matches_exactly() {
    let db = Fixture::new().await;
    db.sql("CREATE STABLE e (`Time` TIMESTAMP, `kWh` BIGINT) TAGS (`Meter` VARCHAR(16))").await;
    db.sql("INSERT INTO e_house USING e TAGS ('house') VALUES (1, 0)").await;
    db.lines("e,host=pi,meter=house kwh=1i 2\ne,meter=House KWH=2i 2\ne,METER=House kWh=3i 3").await.unwrap();
    assert_eq!(db.sql("SELECT SUM(`kWh`) FROM e GROUP BY tbname ORDER BY 1").await, ["1", "5"]);

    // A point that has both spellings tells them apart, and each then matches exactly.
    db.lines("e,meter=barn kwh=7i,kWh=8i 2\ne,meter=barn kwh=9i 3").await.unwrap();
    assert_eq!(db.sql("SELECT kwh FROM e WHERE kwh IS NOT NULL ORDER BY 1").await, ["7", "9"]);

    db.lines("p t=1i 1").await.unwrap();
    db.lines("p T=2i 1").await.unwrap();
    assert_eq!(db.sql("SELECT t FROM p").await, ["1"]);
}
