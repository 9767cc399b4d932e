//! Requests and responses between dnodes.

use std::assert_matches;

use super::*;

#[tokio::test]
async fn writes_and_reads_survive_encoding_and_malformed_ones_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    let mut request = rows(&[("a", 1, 10), ("a", 2, 11), ("b", 1, 12)], Some(3));
    request.blocks.extend(rows(&[("c", 5, 13)], Some(4)).blocks);
    (request.replicated, request.as_of_ns, request.new_children.ttl_days) = (true, Some(START_NS), 7);
    (request.mark, request.generated) = (9, vec![1]);
    request.fence = Some(crate::Fence::of_stream(2, 3));
    let write = request.encode(write_id(5)).unwrap();
    let (id, decoded) = WriteRequest::decode(write.clone()).unwrap();
    assert_eq!(id, write_id(5));
    assert_eq!(format!("{decoded:?}"), format!("{request:?}"));
    vnode.write(decoded).await.unwrap();

    let mut reader = subscribe(&vnode, OffsetReset::Earliest).await;
    let sent = reader.read(i64::MAX).unwrap();
    let read = sent.encode().unwrap();
    let (Read::Batch(sent), Read::Batch(received)) = (sent, Read::decode(read.clone()).unwrap()) else {
        panic!("no batch");
    };
    assert_eq!((received.rows(), received.range, &received.records), (4, sent.range, &sent.records));
    for (received, sent) in received.blocks.iter().zip(&sent.blocks) {
        assert_eq!((&received.tables, &received.schema), (&sent.tables, &sent.schema));
        assert_eq!(received.columns().unwrap(), sent.columns().unwrap());
    }
    let caught_up = Read::decode(reader.read(i64::MAX).unwrap().encode().unwrap());
    assert_matches!(caught_up, Ok(Read::CaughtUp(range)) if range == sent.range);

    let mut cut = sent.clone();
    let tables = &mut cut.blocks[0].tables;
    tables.names = "é".to_owned();
    tables.name_bytes.fill(0);
    tables.name_bytes[..2].fill(1);
    let refused = Read::decode(Read::Batch(cut).encode().unwrap());
    assert!(refused.is_err(), "a table name ends within a character");

    assert!((0..write.len()).all(|len| WriteRequest::decode(write.slice(..len)).is_err()));
    assert!((0..read.len()).all(|len| Read::decode(read.slice(..len)).is_err()));
    // A changed byte may give another valid message, but never a panic.
    let flipped = |bytes: &[u8], at: usize| {
        let mut bytes = bytes.to_vec();
        bytes[at] ^= 0xff;
        bytes::Bytes::from(bytes)
    };
    assert!((0..write.len()).filter(|at| WriteRequest::decode(flipped(&write, *at)).is_err()).count() > 0);
    assert!((0..read.len()).filter(|at| Read::decode(flipped(&read, *at)).is_err()).count() > 0);
    vnode.close().await.unwrap();
}
