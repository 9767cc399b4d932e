//! The previous release opens these files, and compares its digest with ours.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use format_testing::frozen::assert_lines;
use model::Origin;
use parquet::file::metadata::ParquetMetaDataReader;
use query::source::TimeRange;
use redb::{Database, Key, ReadTransaction, ReadableDatabase as _, ReadableTable as _, TableHandle as _};

use super::{ABOUT, GROUPS, HEADER, SCHEMAS, STABLES, TABLES, TOPICS, Table};
use crate::checkpoint::{DATA_DIR, FILE};
use crate::record::{TopicKind, TopicMeta};
use crate::tests::{clock, database, generated, options, rows, send, with_meter, with_topic};
use crate::{ChangeAttempt, DeleteRequest, DeleteTarget, Vnode, WriteId};

/// The message under each key of the table `header`.
const HEADER_MESSAGES: [(&str, &str); 12] = [
    ("header", "vnode.Header"),
    ("keep", "vnode.KeepVersion"),
    ("rows", "vnode.RowNumbers"),
    ("split", "vnode.SplitState"),
    ("producers", "vnode.Producers"),
    ("changes", "vnode.ChangeIds"),
    ("generated", "vnode.GeneratedTimes"),
    ("fences", "vnode.Fences"),
    ("type_guards", "vnode.TypeGuards"),
    ("passed", "vnode.Passed"),
    ("tails", "vnode.Tails"),
    ("expired", "vnode.ExpiredRows"),
];

/// Uses only what the previous release has. Returns the digest.
async fn write_vnode(dir: &Path) -> String {
    let vnode = Vnode::open(options(dir, database(1)), Arc::new(wal::StdDisk), clock()).await.unwrap();
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::With).await;
    send(&vnode, 1, &rows(&[("a", 1, 1), ("b", 2, 2), ("b", 3, 3)], Some(1))).await.unwrap();
    let digest = vnode.digest(vnode.begin_check().await.unwrap()).await.unwrap();
    send(&vnode, 2, &generated("b", 0, &[4])).await.unwrap();
    vnode.flush().await.unwrap();
    let target = DeleteTarget::Table("a".into());
    let delete = DeleteRequest {
        target,
        range: TimeRange::ALL,
        origin: Origin::Client,
        fence: None,
        ack: crate::Ack::Durable,
    };
    let attempt = ChangeAttempt { id: WriteId { producer: 9, sequence: 1 }, number: 0 };
    vnode.delete_once(attempt, delete).await.unwrap();
    vnode.close().await.unwrap();
    format!("digest {:?}", postcard::to_vec(&digest).unwrap())
}

fn assert_no_newer_field(message: &str, bytes: &[u8]) {
    assert_eq!(stored_types::schema::newer_field(message, bytes).unwrap(), None);
}

fn check_table<K: Key + 'static>(transaction: &ReadTransaction, table: Table<K>, message: &str) {
    let table = transaction.open_table(table).unwrap();
    for entry in table.iter().unwrap() {
        assert_no_newer_field(message, entry.unwrap().1.value());
    }
}

/// Checks the keys and values of a checkpoint, and returns its tables.
fn check_checkpoint(file: &Path) -> Vec<String> {
    let database = Database::open(file).unwrap();
    let transaction = database.begin_read().unwrap();
    let (header, about) = (transaction.open_table(HEADER).unwrap(), transaction.open_table(ABOUT).unwrap());
    for entry in header.iter().unwrap() {
        let (key, value) = entry.unwrap();
        let known = HEADER_MESSAGES.iter().find(|(known, _)| *known == key.value());
        assert_no_newer_field(known.unwrap_or_else(|| panic!("{}", key.value())).1, value.value());
    }
    check_table(&transaction, TABLES, "vnode.TableEntry");
    check_table(&transaction, STABLES, "vnode.StableEntry");
    check_table(&transaction, SCHEMAS, "common.TableSchema");
    check_table(&transaction, GROUPS, "vnode.GroupState");
    check_table(&transaction, TOPICS, "vnode.TopicDefinition");
    let mut lines =
        Vec::from_iter(transaction.list_tables().unwrap().map(|table| format!("table {}", table.name())));
    for entry in about.iter().unwrap() {
        lines.push(format!("about {}", entry.unwrap().0.value()));
    }
    lines.push(format!("format {}", about.get("format").unwrap().unwrap().value()));
    lines
}

fn footer_keys(dir: &Path) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for entry in fs::read_dir(dir).unwrap() {
        let bytes = Bytes::from(fs::read(entry.unwrap().path()).unwrap());
        let metadata = ParquetMetaDataReader::new().parse_and_finish(&bytes).unwrap();
        let entries = metadata.file_metadata().key_value_metadata().unwrap();
        keys.extend(entries.iter().map(|entry| format!("footer key {}", entry.key)));
    }
    assert!(!keys.is_empty(), "no data file was written");
    keys
}

#[tokio::test]
async fn the_files_and_the_digest_of_a_vnode_are_frozen() {
    let (dir, copies) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let digest = write_vnode(dir.path()).await;
    let copy = copies.path().join(FILE);
    fs::copy(dir.path().join(FILE), &copy).unwrap();
    let lines = check_checkpoint(&copy).into_iter().chain(footer_keys(&dir.path().join(DATA_DIR)));
    assert_lines("vnode-files", lines.chain([digest]));
}
