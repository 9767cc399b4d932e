//! The numbered subscription scenarios. Each needs a test that names it in a comment, or a reason why not.

use std::collections::BTreeSet;

use crate::support::{repository, rust_files};

/// Folders in which tests of subscriptions stand.
const FOLDERS: [&str; 7] = ["tests/it", "mnode/src", "vnode/src", "wal/tests", "client/src", "src", "tools"];

/// Row, what it is about, and why it is not tested where it is not.
type Row = (u32, &'static str, Option<&'static str>);

#[rustfmt::skip]
const ROWS: [Row; 78] = [
    (1, "query topics survive restarts", None),
    (2, "conditions of stable topics", None),
    (3, "conditions that a stable topic cannot have", None),
    (4, "aggregates in query topics", None),
    (5, "topics on what is missing", None),
    (6, "the most topics", None),
    (7, "the most groups of a topic", None),
    (8, "rows of SHOW CONSUMERS and SHOW SUBSCRIPTIONS", None),
    (9, "10000 rows over 4 vgroups, in order", None),
    (10, "latest", None),
    (11, "no policy and no commit", None),
    (12, "parameters as shown", None),
    (13, "offsets and rows as shown", None),
    (14, "filter and functions", None),
    (15, "tbname as a column", None),
    (16, "a name in backticks, listed twice", None),
    (17, "unsubscribe and subscribe twice", None),
    (18, "another topic with the same handle", None),
    (19, "two topics over one table", None),
    (20, "two consumers of one group", None),
    (21, "two groups", None),
    (22, "a consumer joins", None),
    (23, "automatic commits, then new rows", None),
    (24, "no commit, all again", None),
    (25, "a commit for each message, then a kill", None),
    (26, "automatic commits of idle polls", None),
    (27, "seek", None),
    (28, "checks of seek and commit", None),
    (29, "position before anything", None),
    (30, "committed without a commit", None),
    (31, "commit of an offset", None),
    (32, "assignment after subscribe", None),
    (33, "a killed process", None),
    (34, "heartbeats without polls", None),
    (35, "range of session.timeout.ms", None),
    (36, "ranges of max.poll.interval.ms, fetch.max.wait.ms, min.poll.rows", None),
    (37, "subscribe again after a removal", None),
    (38, "DROP TOPIC with a consumer", None),
    (39, "DROP TOPIC while consumers close", None),
    (40, "DROP TOPIC FORCE", None),
    (41, "DROP CONSUMER GROUP", None),
    (42, "DROP DATABASE with a topic", None),
    (43, "retention period 0 and topics", None),
    (44, "ALTER of a super table with a query topic", None),
    (45, "ALTER of a normal table with a query topic", None),
    (46, "SELECT * and new columns", None),
    (47, "SELECT * WHERE tag, new children", None),
    (48, "SELECT * WHERE tag, changed tags", None),
    (49, "a tag of the filter is dropped", None),
    (50, "tags renamed, then RELOAD", None),
    (51, "a selected column is widened", None),
    (52, "RELOAD of an unknown topic", None),
    (53, "a table made again", None),
    (54, "SET TAG, then insert", None),
    (55, "compression and tag indexes", None),
    (56, "tables dropped while consuming", None),
    (57, "columns added between partial writes", None),
    (58, "DELETE while consuming", None),
    (59, "overwritten rows", None),
    (60, "mixed batches with NULLs", None),
    (61, "WITH META", None),
    (62, "WITH META in batches", None),
    (63, "WITH META of a stable with a condition", None),
    (64, "empty tag values in events", None),
    (65, "ONLY META", None),
    (66, "rare types", None),
    (67, "snapshot mode", None),
    (68, "a group behind retention", None),
    (69, "the server restarts", None),
    (70, "another leader", None),
    (71, "a vgroup is split", None),
    (72, "replay", None),
    (73, "topics that cannot be replayed", None),
    (74, "the right to subscribe", None),
    (75, "faults of the shell's subscribe", None),
    (76, "limits of the shell's subscribe", None),
    (77, "precisions", None),
    (78, "results of streams", None),
];

/// Stands above a test, and is followed by the rows that it covers.
const MARK: &str = "// Subscription scenarios: ";

fn covered_rows() -> BTreeSet<u32> {
    let files = FOLDERS.into_iter().flat_map(|folder| rust_files(&repository().join(folder)));
    let mut rows = BTreeSet::new();
    for file in files {
        let text = std::fs::read_to_string(file).unwrap();
        let lists = text.lines().filter_map(|line| line.trim().strip_prefix(MARK));
        rows.extend(lists.flat_map(|list| list.split(", ")).map(|number| number.parse::<u32>().unwrap()));
    }
    rows
}

#[test]
fn every_row_has_a_test_or_a_reason() {
    let mut covered = covered_rows();
    for (number, title, reason) in ROWS {
        assert_eq!(covered.remove(&number), reason.is_none(), "row {number}, {title}: {reason:?}");
    }
    assert!(covered.is_empty(), "unknown rows: {covered:?}");
}
