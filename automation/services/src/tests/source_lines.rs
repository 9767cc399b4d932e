//! The packs of sources with `FORMAT LINE`.

use model::Code;

use super::Fixture;
use super::source_packs::{KAFKA, MQTT, marks, messages, refusal};

const LINES: &str = "INTO DATABASE d FORMAT LINE";

#[tokio::test]
async fn lines_become_rows_and_a_message_is_refused_only_if_all_its_lines_are() {
    let f = Fixture::for_sources().await;
    let reader = f.source("l", MQTT, LINES).await;
    let pack = [
        ("a/1", "\u{feff}cpu,host=a v=1 1700000000000000000\n# note"),
        ("a/2", "\ncpu,host=a note=\"open"),
        ("a/3", "cpu,host=a v=9,note=x\" 1700000001"),
        ("a/4", "cpu,host=a v=\ncpu,host=b v=2,note=\"two\nlines\" 1700000002000"),
        ("a/5", ""),
        ("a/6", "cpu"),
        ("a/7", "cpu,host=a v=3 1700000003"),
    ];
    let outcomes = f.send_pack(&reader, &pack).await;
    assert_eq!(marks(&outcomes), "+--++-+");
    let error = refusal(&outcomes[1]);
    assert_eq!((error.code(), error.place().map(|place| place.line)), (Code::LineFormat, Some(2)));
    let rows = f.joined_rows("SELECT CAST(_ts AS BIGINT), host, v, note FROM cpu ORDER BY _ts").await;
    assert_eq!(rows, ["1700000000000|a|1.0|", "1700000002000|b|2.0|two\nlines", "1700000003000|a|3.0|"]);
    let logged = f.rejected_rows().await;
    assert_eq!(logged.len(), 4, "{logged:?}");
    assert!(logged.contains(&"source|d||root||l|a/6||cpu".to_owned()), "{logged:?}");

    let seconds = f.source("s", KAFKA, &format!("{LINES} WITH ('timeUnit' = 's')")).await;
    assert_eq!(marks(&f.send_pack(&seconds, &[("k.in", "far v=1 6000000000")]).await), "+");
    assert_eq!(f.sql("SELECT CAST(_ts AS BIGINT) FROM far").await, ["6000000000000"]);
}

#[tokio::test]
async fn lines_without_a_timestamp_overwrite_nothing_and_keep_their_order() {
    let f = Fixture::for_sources().await;
    let reader = f.source("l", MQTT, LINES).await;
    // The tags come in two orders, and the columns change from line to line.
    let line = |value: u32| match value % 3 {
        0 => ("a/x", format!("p,a=1,b=2 v={value}i")),
        _ => ("a/x", format!("p,b=2,a=1 v={value}i,w=1")),
    };
    for first in [0, 100] {
        let outcomes = f.ingest(reader.pack(messages((first..first + 100).map(line)))).await.unwrap();
        assert_eq!(marks(&outcomes), "+".repeat(100));
    }
    let values = f.sql("SELECT v FROM p ORDER BY _ts").await;
    assert_eq!(values, Vec::from_iter((0..200).map(|value| value.to_string())));
}

#[tokio::test]
async fn a_pack_of_several_chunks_has_the_outcome_of_each_message() {
    let f = Fixture::for_sources().await;
    let reader = f.source("l", KAFKA, LINES).await;
    // The column `late` makes the writer read a later chunk again.
    let payload = |number: u64| match number {
        _ if number % 1_000 == 999 => "p v=\np v=".to_owned(),
        7_000 => "p late=1 1600000000000\np v=".to_owned(),
        _ => format!("p v=1 {0}\np,k=b v=1 {0}", 1_700_000_000_000 + number),
    };
    let all = messages((0..8_000).map(|number| ("k.in", payload(number))));
    assert_eq!(marks(&f.ingest(reader.pack(all)).await.unwrap()), format!("{}-", "+".repeat(999)).repeat(8));
    assert_eq!(f.sql("SELECT COUNT(*) FROM p").await, [(2 * 7_991 + 1).to_string()]);
}
