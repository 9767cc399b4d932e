//! The previous release reads these headers.

use format_testing::frozen::Types;

use super::{OwnedRun, ReadHeader, RowBatchHeader, WriteHeader};

#[test]
fn headers_of_messages_with_rows_are_frozen() {
    Types::default()
        .postcard::<WriteHeader<OwnedRun>>("write")
        .postcard::<ReadHeader>("read of a topic")
        .postcard::<RowBatchHeader<Vec<u64>, Vec<i64>>>("read of rows")
        .assert_frozen("vnode-rows");
}
