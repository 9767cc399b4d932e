use std::sync::Arc;

use arrow_array::{Float32Array, Int32Array, StringArray, TimestampMillisecondArray};
use model::Value;
use proptest::prelude::*;

use super::*;
use crate::record::NewTableKind;

fn lone_row() -> DataRecord {
    let rows = RowBlock {
        owner: TableUid(7),
        schema_version: SchemaVersion(1),
        runs: vec![BlockRun { table: TableUid::issued(2, 900_000).unwrap(), end: 1 }],
        columns: vec![
            (ColumnId(1), Arc::new(TimestampMillisecondArray::from(vec![1_700_000_000_000]))),
            (ColumnId(2), Arc::new(Float32Array::from(vec![10.5]))),
            (ColumnId(3), Arc::new(Int32Array::from(vec![219]))),
            (ColumnId(4), Arc::new(Float32Array::from(vec![0.31]))),
        ],
        complete: true,
    };
    let write = WriteRecord {
        received_ns: 1_700_000_000_000_000_123,
        affected_rows: 1,
        replicated: false,
        mark: 0,
        id: None,
        creates: vec![],
    };
    DataRecord {
        first_row: None,
        writes: vec![write],
        blocks: vec![SharedBlock { rows, shares: vec![Share { write: 0, end: 1 }], is_generated: false }],
    }
}

/// Columns of a write are views of the message that brought them, and each keeps all of it alive.
#[test]
fn room_is_made_for_the_rows_and_not_for_their_message() {
    let values = |first: i32| -> ArrayRef { Arc::new(Int32Array::from_iter_values(first..first + 10_000)) };
    let times: ArrayRef = Arc::new(TimestampMillisecondArray::from_iter_values(0..10_000));
    let mut message = Vec::new();
    frame::encode(&[times, values(1), values(2), values(3)], &mut message).unwrap();
    let columns = frame::decode(&Bytes::from(message), 0).unwrap().columns;
    let mut record = lone_row();
    let SharedBlock { rows, shares, .. } = &mut record.blocks[0];
    rows.columns = (1..).map(ColumnId).zip(columns).collect();
    let run = |end: u32| BlockRun { table: TableUid::issued(2, u64::from(end)).unwrap(), end };
    rows.runs = (1..=10_000).map(run).collect();
    shares[0].end = 10_000;
    let (room, bytes) = (record.size_hint(), record.encode().unwrap().len());
    assert!(bytes <= room && room < bytes + bytes / 8, "{room} for {bytes}");
}

fn several_writes() -> DataRecord {
    let mut record = DataRecord { first_row: Some(1 << 40), ..lone_row() };
    let create = NewTable {
        uid: TableUid::issued(2, 5).unwrap(),
        name: "d\"5".into(),
        kind: NewTableKind::Child {
            stable: TableUid(7),
            schema_version: SchemaVersion(3),
            tags: vec![Value::Null, Value::Text(String::new())].into(),
        },
        ttl_days: 0,
        comment: None,
    };
    let text: ArrayRef = Arc::new(StringArray::from(vec![Some("ü"), None, Some("")]));
    let rows = RowBlock {
        owner: TableUid(7),
        schema_version: SchemaVersion(3),
        runs: vec![
            BlockRun { table: TableUid::issued(2, 5).unwrap(), end: 1 },
            BlockRun { table: TableUid::issued(2, 2).unwrap(), end: 3 },
        ],
        columns: vec![
            (ColumnId(1), Arc::new(TimestampMillisecondArray::from(vec![5, 1, 2]))),
            (ColumnId(9), text),
            (ColumnId(4), Arc::new(Int32Array::from(vec![None, Some(1), None]))),
        ],
        complete: false,
    };
    record.writes.push(WriteRecord {
        received_ns: -5,
        affected_rows: 3,
        replicated: true,
        mark: 0,
        id: Some(WriteId { producer: u64::MAX, sequence: 300 }),
        creates: vec![create],
    });
    record.writes.push(WriteRecord { received_ns: 9, affected_rows: 2, ..WriteRecord::default() });
    let own =
        SharedBlock { rows: rows.clone(), shares: vec![Share { write: 1, end: 3 }], is_generated: true };
    let shared = SharedBlock {
        rows,
        shares: vec![Share { write: 1, end: 2 }, Share { write: 2, end: 3 }],
        is_generated: false,
    };
    record.blocks.extend([own, shared]);
    record
}

fn assert_same(one: &DataRecord, other: &DataRecord) {
    assert_eq!((one.first_row, &one.writes), (other.first_row, &other.writes));
    assert_eq!(one.blocks.len(), other.blocks.len());
    for (a, b) in one.blocks.iter().zip(&other.blocks) {
        assert_eq!(a.shares, b.shares);
        assert_same_rows(&a.rows, &b.rows);
    }
}

fn assert_same_rows(a: &RowBlock, b: &RowBlock) {
    assert_eq!((a.owner, a.schema_version, a.complete), (b.owner, b.schema_version, b.complete));
    assert_eq!(a.runs, b.runs);
    assert_eq!(a.columns, b.columns);
}

#[test]
fn comes_back_as_it_was() {
    for record in [DataRecord::default(), lone_row(), several_writes()] {
        let body = record.encode().unwrap();
        assert_same(&DataRecord::decode(&body).unwrap(), &record);
        let rows: usize = record.blocks.iter().map(|block| block.rows.rows()).sum();
        assert_eq!(DataHeader::decode(&body).unwrap().rows(), rows as u64);
    }
}

#[test]
fn golden_bytes_of_a_write_with_an_id() {
    let id = Some(WriteId { producer: 0x0807_0605_0403_0201, sequence: 300 });
    let mut bytes = Vec::new();
    WriteRecord { received_ns: 9, affected_rows: 3, id, ..WriteRecord::default() }.put(&mut bytes).unwrap();
    assert_eq!(bytes, [9, 0, 0, 0, 0, 0, 0, 0, 3, 2, 1, 2, 3, 4, 5, 6, 7, 8, 0xac, 2, 0]);
}

#[test]
fn golden_bytes_of_a_write_with_a_mark() {
    let write = WriteRecord { received_ns: 9, affected_rows: 3, mark: 300, ..WriteRecord::default() };
    let mut bytes = Vec::new();
    write.put(&mut bytes).unwrap();
    assert_eq!(bytes, [9, 0, 0, 0, 0, 0, 0, 0, 3, 4, 0xac, 2, 0]);
    assert_eq!(WriteRecord::decode(&mut Cursor::new(&Bytes::from(bytes))).unwrap(), write);
}

#[test]
fn a_lone_row_stays_small() {
    let body = DataRecord { first_row: Some(u64::MAX), ..lone_row() }.encode().unwrap();
    assert!(64 + body.len() <= 192, "header and body take {} bytes", 64 + body.len());
    assert!(wal::record_bytes(body.len()) <= 192, "{}", wal::record_bytes(body.len()));
}

/// The descriptor of a lone row after its format byte, with the number of blocks where the format has it.
fn lone_row_descriptor(format: u8) -> Vec<u8> {
    let mut expected = vec![format, 1];
    expected.extend_from_slice(&1_700_000_000_000_000_123_i64.to_le_bytes());
    expected.extend_from_slice(&[1, 0, 0, 1]); // affected rows, flags, no tables made, one block
    expected.extend_from_slice(&[7, 1, 1]); // owner, schema version, complete
    expected.extend_from_slice(&[4, 2, 2, 2, 2]); // columns 1, 2, 3, 4
    expected.extend_from_slice(&[1, 0xc0, 0xee, 0xed, 0x80, 0x80, 0x80, 0x01, 1]); // one run of one row
    expected.extend_from_slice(&44_u32.to_le_bytes());
    expected
}

#[test]
fn bytes_on_disk_stay() {
    let mut numbered = lone_row_descriptor(3);
    numbered.splice(1..1, [0xac, 2]);
    for (first_row, expected) in [(None, lone_row_descriptor(2)), (Some(300), numbered)] {
        let body = DataRecord { first_row, ..lone_row() }.encode().unwrap();
        assert_eq!(body[..expected.len()], expected[..]);
        assert_eq!(body.len(), 64 + 44);
        assert_eq!(DataHeader::decode(&body).unwrap().first_row, first_row);
    }
}

#[test]
fn shares_on_disk_stay() {
    let body = several_writes().encode().unwrap();
    // The last block: complete is off, shares follow; then two runs, of 1 and 2 rows.
    let runs = [2, 0x8a, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01, 1, 5, 2];
    let shares = [2, 1, 2, 1, 1]; // two: of write 1 two rows, of the write after it one
    let both: Vec<u8> = runs.into_iter().chain(shares).collect();
    assert!(body.windows(both.len()).any(|bytes| bytes == both), "{body:?}");
}

/// Format 1 had the blocks of a write behind it. With one write it differs in the format byte alone.
#[test]
fn the_first_format_is_read() {
    let mut body = lone_row().encode().unwrap().to_vec();
    body[0] = 1;
    assert_eq!(body[..lone_row_descriptor(1).len()], lone_row_descriptor(1)[..]);
    assert_same(&DataRecord::decode(&body.into()).unwrap(), &lone_row());

    // Two writes: the descriptor of the first, of the second, their frames.
    let one = lone_row().encode().unwrap();
    let mut body = lone_row_descriptor(1);
    let second = body[2..].to_vec();
    body[1] = 2;
    body.extend_from_slice(&second);
    for _ in 0..2 {
        body.resize(body.len().next_multiple_of(64), 0);
        body.extend_from_slice(&one[64..]);
    }
    let read = DataRecord::decode(&body.into()).unwrap();
    assert_eq!(read.writes, [lone_row().writes, lone_row().writes].concat());
    assert_eq!(read.blocks.len(), 2);
    for (write, block) in (0..).zip(&read.blocks) {
        assert_eq!(block.shares, [Share { write, end: 1 }]);
        assert_same_rows(&block.rows, &lone_row().blocks[0].rows);
    }
}

#[test]
fn a_write_is_found_in_a_shared_block() {
    let record = several_writes();
    let body = record.encode().unwrap();
    let header = DataHeader::decode(&body).unwrap();
    let rows = |writes| {
        let blocks =
            header.blocks.iter().filter_map(|block| block.of_writes(std::ops::Range::clone(&writes)));
        blocks.map(|block| block.rows(&body).unwrap()).collect::<Vec<_>>()
    };
    for (all, block) in rows(0..3).iter().zip(&record.blocks) {
        assert_same_rows(all, &block.rows);
    }
    // Of the three rows the second write has the last, which is the second of its table.
    let [last] = &rows(2..3)[..] else { panic!("one block") };
    let whole = &record.blocks[2].rows;
    assert_eq!(last.runs, [BlockRun { table: whole.runs[1].table, end: 1 }]);
    assert_eq!(*last.columns[1].1, *whole.columns[1].1.slice(2, 1));
    let [own, first] = &rows(1..2)[..] else { panic!("two blocks") };
    assert_same_rows(own, whole);
    assert_eq!(first.runs, [BlockRun { end: 1, ..whole.runs[0] }, BlockRun { end: 2, ..whole.runs[1] }]);
    assert!(rows(3..9).is_empty());
}

#[test]
fn rows_are_not_copied() {
    let body = several_writes().encode().unwrap();
    let range = body.as_ptr_range();
    let record = DataRecord::decode(&body).unwrap();
    for (_, column) in record.blocks.iter().flat_map(|block| &block.rows.columns) {
        for buffer in column.to_data().buffers() {
            assert!(range.contains(&buffer.as_ptr()));
        }
    }
}

proptest! {
    #[test]
    fn never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let _ = DataRecord::decode(&Bytes::from(bytes));
    }

    #[test]
    fn never_panics_on_what_was_nearly_a_record(at in 0_usize..400, byte: u8, cut in 0_usize..600) {
        let mut body = several_writes().encode().unwrap().to_vec();
        if let Some(place) = body.get_mut(at) {
            *place = byte;
        }
        body.truncate(cut.max(10));
        let _ = DataRecord::decode(&Bytes::from(body));
    }
}
