use futures::future::join_all;
use model::{Code, Result, TimeUnit};

use super::Fixture;

impl Fixture {
    pub(super) async fn lines(&self, text: &str) -> Result<u64> {
        self.engine.write_lines(&self.root, "d".into(), text.into(), TimeUnit::Millisecond).await
    }
}

#[tokio::test]
async fn known_series_need_no_lookup_and_a_dropped_table_is_retried_in_its_vgroup_only() {
    let db = Fixture::new().await;
    let text: String = (0..60).map(|host| format!("m,h={host} v=1 1\n")).collect();
    for _ in 0..3 {
        db.router.take_requests();
        assert_eq!(db.lines(&text).await.unwrap(), 60);
    }
    assert_eq!(db.router.take_requests(), [("begin_write", 3)]);

    let table = db.sql("SELECT tbname FROM m WHERE h = '7'").await;
    db.sql(&format!("DROP TABLE {}", table[0])).await;
    db.router.take_requests();
    assert_eq!(db.lines(&text).await.unwrap(), 60);
    assert_eq!(db.router.take_requests()[0], ("begin_write", 4));
    assert_eq!(db.sql("SELECT tbname FROM m WHERE h = '7'").await, table);

    db.sql("DROP STABLE m").await;
    assert_eq!(db.lines(&text).await.unwrap(), 60);
    assert_eq!(db.sql("SELECT DISTINCT h FROM m").await.len(), 60);
}

#[tokio::test]
async fn an_invalid_line_in_a_late_chunk_changes_nothing() {
    let db = Fixture::new().await;
    let text: String = (1..=20_000).map(|time| format!("m v={time}i {time}\n")).collect();
    for (last, code) in [
        ("m v=", Code::LineFormat),
        ("m v=1.5", Code::LineType),
        ("m v=1i -99999999999999", Code::TimestampOutOfRange),
    ] {
        let error = db.lines(&format!("{text}{last}")).await.unwrap_err();
        assert_eq!((error.code(), error.place().unwrap().line), (code, 20_001));
        assert_eq!(db.sql("SHOW STABLES").await, ["s"]);
    }
    db.router.take_requests();
    db.lines(&format!("{text}m v=0i,w=1 1")).await.unwrap();
    assert!(matches!(db.router.take_requests()[0], ("begin_write", 2..)), "expected several chunks");
    assert_eq!(db.sql("SELECT SUM(v) FROM m").await, ["200009999"]);
}

#[tokio::test]
async fn concurrent_schema_growth_fails_no_write() {
    let db = &Fixture::new().await;
    let writers = (0..8).map(|writer| async move {
        for round in 0..6 {
            let (id, text) = (writer * 6 + round, "x".repeat(1 << round));
            db.lines(&format!("m,t{id}={id},wide={text} f{id}={id}i,note=\"{text}\" 1")).await.unwrap();
        }
    });
    join_all(writers).await;
    for id in 0..48 {
        assert_eq!(db.sql(&format!("SELECT f{id} FROM m WHERE t{id} = '{id}'")).await, [id.to_string()]);
    }
}
