//! Runs TDengine's Rust connector against the Tidemark binary that the first argument names.

use std::process::Stdio;
use std::time::Duration;

use taos::*;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

type Outcome = std::result::Result<(), Box<dyn std::error::Error>>;
type Row = (i64, Option<i32>, Option<String>);

const ROWS: i32 = 10_000;

#[tokio::main]
async fn main() -> Outcome {
    let binary = std::env::args().nth(1).ok_or("name the tidemark binary")?;
    let dir = tempfile::tempdir()?;
    let mut server = Command::new(binary)
        .args(["serve", "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data-dir"])
        .arg(dir.path())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(server.stdout.take().ok_or("no stdout")?).lines();
    let ready = lines.next_line().await?.unwrap_or_default();
    let http =
        ready.split(' ').find_map(|field| field.strip_prefix("http=")).ok_or("the server did not start")?;
    tokio::time::timeout(Duration::from_mins(2), run(&format!("ws://root:taosdata@{http}"))).await??;
    println!("ok: prepared statement, query, subscription");
    Ok(())
}

async fn run(dsn: &str) -> Outcome {
    let taos = TaosBuilder::from_dsn(dsn)?.build().await?;
    taos.exec_many([
        "CREATE DATABASE db KEEP 36500 VGROUPS 1",
        "USE db",
        "CREATE TOPIC changes WITH META AS DATABASE db",
        "CREATE STABLE st (ts TIMESTAMP, n INT, s NCHAR(16)) TAGS (t INT)",
    ])
    .await?;
    let row = |n: i32| (i64::from(n), (n % 3 > 0).then_some(n), (n % 5 > 0).then(|| format!("涛{n}")));
    let rows: Vec<Row> = (0..ROWS).map(row).collect();
    insert(&taos, &rows).await?;
    query(&taos, &rows).await?;
    consume(dsn, &rows).await
}

async fn insert(taos: &Taos, rows: &[Row]) -> Outcome {
    let mut statement = Stmt::init(taos).await?;
    statement.prepare("INSERT INTO ? USING st TAGS (?) VALUES (?, ?, ?)").await?;
    statement.set_tbname_tags("d1", &[Value::Int(1)]).await?;
    let columns = [
        ColumnView::from_millis_timestamp(rows.iter().map(|row| row.0).collect()),
        ColumnView::from_ints(rows.iter().map(|row| row.1).collect()),
        ColumnView::from_nchar::<&str, _, _, _>(Vec::from_iter(rows.iter().map(|row| row.2.as_deref()))),
    ];
    assert_eq!(statement.bind(&columns).await?.add_batch().await?.execute().await?, rows.len());
    Ok(())
}

async fn query(taos: &Taos, expected: &[Row]) -> Outcome {
    let rows: Vec<Row> = taos.query("SELECT * FROM d1").await?.deserialize().try_collect().await?;
    assert!(rows == expected, "the query returned other rows");
    let error = taos.exec("SELEKT").await.expect_err("a syntax error");
    assert_eq!(i32::from(error.code()), 0x2600);
    Ok(())
}

async fn consume(dsn: &str, expected: &[Row]) -> Outcome {
    let mut consumer =
        TmqBuilder::from_dsn(format!("{dsn}?group.id=g&auto.offset.reset=earliest"))?.build().await?;
    consumer.subscribe(["changes"]).await?;
    let (mut rows, mut events) = (Vec::<Row>::new(), Vec::new());
    let mut stream = consumer.stream();
    while let Some((offset, mut message)) = stream.try_next().await? {
        if let Some(meta) = message.meta() {
            events.extend(meta.as_json_meta().await?.into_iter().map(|event| event.to_string()));
        }
        if let Some(data) = message.data() {
            while let Some(block) = data.fetch_raw_block().await? {
                assert_eq!(block.table_name(), Some("d1"));
                for row in block.deserialize() {
                    rows.push(row?);
                }
            }
        }
        consumer.commit(offset).await?;
    }
    drop(stream);
    assert!(rows == expected, "the topic delivered other rows");
    assert!(
        matches!(&events[..], [stable, child] if stable.contains("`st`") && child.contains("`d1`")),
        "{events:?}"
    );
    consumer.unsubscribe().await;
    Ok(())
}
