use std::assert_matches;

use futures::future::join_all;
use ingest::points::{LinePrecision, Protocol};
use model::{Code, Origin, Result, TimeUnit};
use vnode::{DropTable, TableDdl};

use super::Fixture;
use crate::{SchemalessOutcome, SchemalessWrite};

impl Fixture {
    pub(super) async fn lines(&self, text: &str) -> Result<u64> {
        self.engine.write_lines(&self.root, "d".into(), text.into(), TimeUnit::Millisecond).await
    }

    pub(super) async fn partial_lines(&self, text: String) -> SchemalessOutcome {
        self.named_lines(text, None).await
    }

    pub(super) async fn named_lines(&self, text: String, table_name_key: Option<&str>) -> SchemalessOutcome {
        let write = SchemalessWrite {
            database: "d".into(),
            protocol: Protocol::Influx(LinePrecision::Given(TimeUnit::Millisecond)),
            body: text.into(),
            ttl_days: None,
            table_name_key: table_name_key.map(str::to_owned),
            partial: true,
        };
        self.engine.write_schemaless(&self.root, write).await.unwrap()
    }

    /// Drops a table without the engine, as another node or a TTL does.
    pub(super) async fn drop_in_vnode(&self, table: &str) {
        let vgroup = self.engine.cache.catalog().database("d").unwrap().info.vgroup_of(table).unwrap();
        let ddl = TableDdl::Drop(vec![DropTable { name: table.to_owned(), if_exists: false }]);
        self.engine.vnode(vgroup).unwrap().define(ddl, Origin::Client).await.unwrap();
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
        ("m v=t", Code::LineType),
        ("m v=1i -99999999999999", Code::TimestampOutOfRange),
    ] {
        let error = db.lines(&format!("{text}{last}")).await.unwrap_err();
        assert_eq!((error.code(), error.place().unwrap().line), (code, 20_001));
        assert_eq!(db.sql("SHOW STABLES").await, ["s"]);
    }
    db.router.take_requests();
    db.lines(&format!("{text}m v=0i,w=1 1")).await.unwrap();
    assert_matches!(db.router.take_requests()[0], ("begin_write", 2..), "expected several chunks");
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

#[tokio::test]
async fn a_request_of_several_chunks_makes_one_schema_change() {
    let db = Fixture::new().await;
    let version = || db.engine.cache.metadata().version().0;
    let before = version();
    db.lines("one v=1 1").await.unwrap();
    let (records, before) = (version() - before, version());

    let fields = (0..4_200).map(|n| format!("m f{n}=1 {}\n", n + 1));
    let measurements = (0..20).map(|n| format!("m{n} v=1 1\n"));
    db.router.take_requests();
    let outcome =
        db.partial_lines(fields.chain(measurements).chain(["one w=1 2".to_owned()]).collect()).await;
    assert_matches!(db.router.take_requests()[0], ("begin_write", 4..), "expected several chunks");
    assert_eq!((outcome.written, outcome.rejected, version() - before), (4_116, 105, records));
    let [first] = &outcome.errors[..] else { panic!("{outcome:?}") };
    assert_eq!((first.error.code(), first.text.as_str()), (Code::TooManyColumns, "m f4095=1 4096"));
    assert_eq!(db.sql("SELECT CAST(_ts AS BIGINT) FROM m WHERE f4094 = 1").await, ["4095"]);
}

#[tokio::test]
async fn a_refused_widening_costs_only_the_points_that_need_it() {
    let db = Fixture::new().await;
    db.sql("CREATE STABLE m (_ts TIMESTAMP, v BIGINT) TAGS (t NCHAR(8))").await;
    db.sql("INSERT INTO big USING m TAGS ('a') VALUES (1, 9007199254740993)").await;
    // The second line does not fit the DOUBLE that the first asks for.
    let outcome = db.partial_lines("m v=1.5 2\nm v=9007199254740995i,w=1 3".into()).await;
    assert_eq!((outcome.accepted, outcome.errors[0].text.as_str()), (1, "m v=1.5 2"));
    assert_eq!(db.sql("SELECT v FROM m ORDER BY _ts").await, ["9007199254740993", "9007199254740995"]);

    let text: String = (1..=20_000).map(|time| format!("n v=1 {time}\n")).collect();
    assert_eq!(db.lines(&format!("{text}m v=1.5 4")).await.unwrap_err().place().unwrap().line, 20_001);
    assert_eq!(db.sql("SHOW STABLES").await.len(), 2);
}

#[tokio::test]
async fn children_with_few_of_many_tags_read_back_and_take_later_changes() {
    let db = Fixture::new().await;
    let text: String = (0..100).map(|n| format!("m,a{n}=x,b{n}=y{n} v={n}i 1\n")).collect();
    assert_eq!(db.lines(&text).await.unwrap(), 100);
    db.sql("ALTER STABLE m DROP TAG a0").await;
    db.lines("m,b99=z,a1=x v=100i 1\nm v=101i 1").await.unwrap();
    assert_eq!(db.sql("SELECT b99 FROM m WHERE b99 IS NOT NULL ORDER BY v").await, ["y99", "z"]);
    assert_eq!(db.sql("SELECT v FROM m WHERE a1 = 'x' OR v > 100 ORDER BY v").await, ["1", "100", "101"]);
}

#[tokio::test]
async fn a_series_keeps_one_table_through_every_change_of_its_tags() {
    for (change, tags) in [
        ("ALTER STABLE m RENAME TAG h host", "host=a,k=1"),
        ("ALTER STABLE m DROP TAG k", "h=a"),
        ("ALTER TABLE # SET TAG h = 'b'", "h=b,k=1"),
        ("ALTER TABLE # SET TAG k = NULL", "h=a"),
        ("ALTER TABLE # SET TAG h = 'b' # SET TAG k = '2'", "h=b,k=2"),
        ("ALTER TABLE USING m SET TAG k = '2' WHERE h = 'a'", "h=a,k=2"),
    ] {
        let db = Fixture::new().await;
        db.lines("m,h=a,k=1 v=1i 1\nm,h=z,k=1 v=0i 1").await.unwrap();
        let table = db.sql("SELECT tbname FROM m WHERE v = 1").await.remove(0);
        db.sql(&change.replace('#', &table)).await;
        for v in 2..5 {
            db.lines(&format!("m,{tags} v={v}i 1")).await.unwrap();
            assert_eq!(db.sql("SELECT v FROM m WHERE v > 0").await, [v.to_string()], "{change}");
        }
        // Another series that gets the name of the table does not get these points.
        db.sql(&format!("DROP TABLE {table}")).await;
        db.lines("m,h=a,k=1 v=5i 1").await.unwrap();
        db.lines(&format!("m,{tags} v=6i 1")).await.unwrap();
        assert_eq!(db.sql("SELECT v FROM m WHERE v > 0 ORDER BY v").await, ["5", "6"], "{change}");
    }
}

#[tokio::test]
async fn points_find_the_one_child_with_their_tags_and_then_only_confirm_it() {
    let db = Fixture::new().await;
    db.sql("CREATE STABLE m (ts TIMESTAMP, v BIGINT) TAGS (id INT, ss_note INT)").await;
    db.sql("CREATE TABLE m_17_0 USING m TAGS (17, 1)").await;
    for _ in 0..2 {
        db.router.take_requests();
        db.partial_lines("m,id=17 v=1i 1".into()).await;
    }
    assert_eq!(db.router.take_requests(), [("begin_write", 1), ("lookup_tables", 1)]);
    assert_eq!(db.sql("SELECT tbname FROM m WHERE id = 17").await, ["m_17_0"]);
}

#[tokio::test]
async fn a_new_series_needs_other_vgroups_only_once_a_series_has_been_found_by_its_tags() {
    let db = Fixture::new().await;
    db.lines("m,h=first v=1i 1").await.unwrap();
    db.sql("CREATE TABLE named USING m TAGS ('named')").await;
    let layout = std::sync::Arc::clone(&db.engine.cache.catalog().database("d").unwrap().info);
    let offline = layout.vgroup_of("named");
    let mut written = 0;
    *db.router.unreachable.lock() = offline;
    for host in 0..20 {
        written += db.lines(&format!("m,h={host} v=1i 1")).await.unwrap_or(0);
    }
    assert!(written > 0);

    *db.router.unreachable.lock() = None;
    db.lines("m,h=named v=1i 1").await.unwrap();
    let db = db.restart().await;
    *db.router.unreachable.lock() = offline;
    for host in (20..40).map(|host| host.to_string()).chain(["named".to_owned()]) {
        assert!(db.lines(&format!("m,h={host} v=2i 2")).await.unwrap_err().may_retry());
    }
}

#[tokio::test]
async fn a_point_does_not_undo_set_tag_null() {
    for (key, first, earlier_change) in [
        (None, "m,h=a,j=0,k=1", None),
        (None, "m,h=a,j=0,k=1", Some("DROP TAG j")),
        (None, "m,h=a,j=0,k=1", Some("DROP TAG k")),
        (Some("h"), "m,h=a,j=0,k=1", None),
        (Some("h"), "m,h=a,j=0,k=1", Some("DROP TAG k")),
        (Some("h"), "m,h=a,j=0", None),
        (Some("h"), "m,h=z,k=2 v=0i 1\nm,h=a,j=0", None),
    ] {
        let (db, case) = (Fixture::new().await, format!("{key:?} {first} {earlier_change:?}"));
        db.named_lines(format!("{first} v=1i 1"), key).await;
        if let Some(change) = earlier_change {
            db.sql(&format!("ALTER STABLE m {change}")).await;
        }
        db.named_lines("m,h=a,j=0,k=1 v=2i 1".into(), key).await;
        assert_eq!(db.sql("SELECT v FROM m WHERE k = '1' AND j = '0'").await, ["2"], "{case}");

        let table = db.sql("SELECT tbname FROM m WHERE v = 2").await.remove(0);
        db.sql(&format!("ALTER TABLE {table} SET TAG k = NULL")).await;
        // Another order of the tags is not in the cache of series.
        db.named_lines("m,k=1,j=0,h=a v=3i 1".into(), key).await;
        assert_eq!(db.sql("SELECT v FROM m WHERE k IS NULL").await, ["3"], "{case}");
        if key.is_some() {
            db.named_lines("m,h=a,j=0,k=1,later=x v=4i 1".into(), key).await;
            assert_eq!(db.sql("SELECT v FROM m WHERE k IS NULL AND later = 'x'").await, ["4"], "{case}");
        }
    }
}

#[tokio::test]
async fn a_cached_series_notices_that_its_table_was_created_again_with_other_tags() {
    let db = Fixture::new().await;
    for line in ["m,n=o,a=0,b=0 v=0i 1", "m,n=x,a=1 v=1i 1", "m,n=x,a=1 v=1i 1"] {
        db.named_lines(line.into(), Some("n")).await;
    }
    db.drop_in_vnode("x").await;
    for line in ["m,n=x,b=2 v=2i 2", "m,n=x,a=1 v=3i 3"] {
        db.named_lines(line.into(), Some("n")).await;
    }
    assert_eq!(db.sql("SELECT v FROM m WHERE a = '1' AND b = '2' ORDER BY v").await, ["2", "3"]);
    for _ in 0..2 {
        db.router.take_requests();
        db.named_lines("m,n=x,a=1 v=4i 4".into(), Some("n")).await;
    }
    assert_eq!(db.router.take_requests(), [("begin_write", 1), ("lookup_tables", 1)]);

    // An import gives both devices the same name.
    db.sql("CREATE STABLE i (ts TIMESTAMP, v BIGINT) TAGS (k VARCHAR(8))").await;
    db.sql("CREATE TABLE i_a_b USING i TAGS ('a.b')").await;
    db.partial_lines("i,k=a.b v=1i 1".into()).await;
    db.drop_in_vnode("i_a_b").await;
    db.sql("INSERT INTO i_a_b USING i TAGS ('a_b') VALUES (1, 2)").await;
    db.partial_lines("i,k=a.b v=3i 1".into()).await;
    assert_eq!(db.sql("SELECT k FROM i ORDER BY v").await, ["a_b", "a.b"]);
}

#[tokio::test]
async fn a_cached_series_leaves_an_imported_child_whose_tags_have_changed() {
    let db = Fixture::new().await;
    db.sql("CREATE STABLE i (ts TIMESTAMP, v BIGINT) TAGS (k VARCHAR(8))").await;
    db.sql("CREATE TABLE i_north USING i TAGS ('north') i_east USING i TAGS ('east')").await;
    db.partial_lines("i,k=north v=1i 1\ni,k=east v=2i 1".into()).await;
    db.sql("ALTER TABLE i_north SET TAG k = 'south'").await;
    db.partial_lines("i,k=north v=3i 1".into()).await;
    assert_eq!(db.sql("SELECT k FROM i ORDER BY v").await, ["south", "east", "north"]);

    // Only the child's own vgroup is asked, and not those of the hashed names.
    for _ in 0..2 {
        db.router.take_requests();
        db.partial_lines("i,k=east v=4i 2".into()).await;
    }
    assert_eq!(db.router.take_requests(), [("begin_write", 1), ("lookup_tables", 1)]);
}

#[tokio::test]
async fn a_second_series_of_a_new_named_table_sets_its_tags_and_keeps_the_order_of_points() {
    let db = Fixture::new().await;
    let text = "m,n=x,a=1 v=1i 1\nm,n=x,a=9,b=2 v=2i 2\nm,n=x,a=1 v=3i 2\nm,n=x,c=3 v=4i 3";
    let outcome = db.named_lines(text.into(), Some("n")).await;
    assert_eq!((outcome.accepted, outcome.rejected), (4, 0));
    assert_eq!(
        db.sql("SELECT v FROM m WHERE a = '1' AND b = '2' AND c = '3' ORDER BY v").await,
        ["1", "3", "4"]
    );
}

#[tokio::test]
async fn concurrent_requests_that_create_one_named_table_both_set_their_tags() {
    let db = Fixture::new().await;
    db.named_lines("m,n=o,a=0,b=0 v=0i 1".into(), Some("n")).await;
    for table in 0..20 {
        let lines = [format!("m,n=x{table},a=1 v=1i 1"), format!("m,n=x{table},b=2 v=2i 2")];
        join_all(lines.map(|line| db.named_lines(line, Some("n")))).await;
    }
    assert_eq!(db.sql("SELECT COUNT(*) FROM m WHERE a = '1' AND b = '2'").await, ["40"]);
}

#[tokio::test]
async fn a_point_sets_a_null_tag_unless_it_was_renamed() {
    let db = Fixture::new().await;
    db.lines("m,h=a,k=1 v=1i 1").await.unwrap();
    db.sql("ALTER STABLE m DROP TAG k").await;
    db.lines("m,h=a,k=1 v=2i 1").await.unwrap();
    assert_eq!(db.sql("SELECT v FROM m WHERE k = '1'").await, ["2"]);
    db.sql("ALTER STABLE m RENAME TAG h host").await;
    db.lines("m,h=a,k=1 v=3i 1").await.unwrap();
    db.lines("m,host=a,k=1 v=4i 1").await.unwrap();
    assert_eq!(db.sql("SELECT v FROM m").await, ["4"]);
}
