//! Kafka clients see the rows that are written after the upgrade, and none of an earlier release.

use std::time::Instant;

use super::fixture::{Fixture, ROUNDS, verify};
use crate::gateway::kafka_wire::raw::{In, Out, Raw};
use crate::support::{PATIENCE, Server};

const FETCH: i16 = 1;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const LEADER_NOT_AVAILABLE: i16 = 5;
const NOT_LEADER: i16 = 6;

/// The topic `split_*` has a retired parent and two children. Each has rows of format 9.
#[test]
fn rows_of_format_9_are_hidden_and_new_ones_are_read() {
    let mut server = Fixture::named("format-9").unpack();
    server.reconfigure(&["--held-clock", "--kafka", "127.0.0.1:0"], None);
    server.start_again();
    for round in ROUNDS {
        assert_eq!(values(&server, round), [[0; 0]; 3]);
        server.sql(&format!(
            "USE split_{round}; INSERT INTO d0 VALUES (NOW, 7); INSERT INTO d1 VALUES (NOW, 8)"
        ));
    }
    let before = ROUNDS.map(|round| values(&server, round));
    for partitions in &before {
        let mut all = partitions.concat();
        all.sort_unstable();
        assert!(partitions[0].is_empty() && all == [7, 8], "{partitions:?}");
    }
    server.kill();
    verify(&server).unwrap();
    server.start_again();
    assert_eq!(ROUNDS.map(|round| values(&server, round)), before);
}

/// The one-digit values of `v` in each partition.
fn values(server: &Server, round: &str) -> Vec<Vec<u8>> {
    let mut raw = Raw::login(server.listener("kafka").unwrap(), "root", "taosdata");
    let topic = format!("split_{round}");
    let of_partition = |partition| {
        let records = read(&mut raw, &topic, partition);
        records.windows(5).filter(|text| text.starts_with(b"\"v\":")).map(|text| text[4] - b'0').collect()
    };
    (0..3).map(of_partition).collect()
}

/// The record batches from offset 0 to the high watermark.
fn read(raw: &mut Raw, topic: &str, partition: i32) -> Vec<u8> {
    let (started, mut all, mut offset) = (Instant::now(), Vec::new(), 0);
    loop {
        assert!(started.elapsed() < PATIENCE, "{topic} partition={partition} offset={offset}");
        let limits = Out::new().i32(-1).i32(10).i32(1).i32(1 << 20).i8(0);
        let request = limits.i32(1).string(topic).i32(1).i32(partition).i64(offset).i32(1 << 20);
        let mut reply = raw.call(FETCH, 4, request);
        let _up_to_the_index = (reply.i32(), reply.i32(), reply.string(), reply.i32(), reply.i32());
        let (code, end, _stable, _aborted) = (reply.i16(), reply.i64(), reply.i64(), reply.i32());
        // The server lists the partitions just after it has started.
        if [UNKNOWN_TOPIC_OR_PARTITION, LEADER_NOT_AVAILABLE, NOT_LEADER].contains(&code) {
            continue;
        }
        assert_eq!(code, 0, "{topic} partition={partition} offset={offset}");
        let mut batches = In::new(reply.bytes());
        while !batches.is_empty() {
            let (base_offset, batch) = (batches.i64(), batches.bytes());
            let last_delta = i32::from_be_bytes(batch[11..15].try_into().unwrap());
            offset = base_offset + i64::from(last_delta) + 1;
            all.extend(batch);
        }
        if offset >= end {
            return all;
        }
    }
}
