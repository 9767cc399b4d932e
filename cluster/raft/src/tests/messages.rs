//! Encoding and validation of messages.

use bytes::Bytes;
use model::{DnodeId, Result};
use wal::{Kind, SchemaBlock, SchemaKey, Version};

use super::cluster::Cluster;
use crate::Committed;
use crate::entry::{Entry, Schemas};
use crate::types::log_id;
use crate::wire::{self, EntryHeaders};

/// Three entries after version 9. Entry `n` names schemas 0 to `n`.
fn message() -> Result<Bytes> {
    let block = |owner| SchemaBlock { key: SchemaKey { owner, version: 1 }, bytes: "schema".into() };
    let entry = |n: u8| {
        let (version, body) = (Version(10 + u64::from(n)), vec![n; 33].into());
        let schemas = Schemas { list: (0..=u64::from(n)).map(block).collect(), len: usize::from(n) + 1 };
        Entry::of_record(
            2 + u64::from(n),
            Committed { version, time_ns: 5, kind: Kind::Data, body },
            n,
            schemas,
        )
    };
    let entries = (0..3).map(entry).collect::<Result<Vec<_>>>()?;
    Ok(encode(&entries)?.concat().into())
}

fn encode(entries: &[Entry]) -> Result<Vec<Bytes>> {
    let (headers, payloads) = wire::encode_entries(entries)?;
    wire::encode_request(&headers, &payloads)
}

fn decode(message: &[u8], prev_term: u64, term: u64) -> Result<Vec<Entry>> {
    decode_parts(vec![Bytes::copy_from_slice(message)], prev_term, term)
}

fn decode_parts(parts: Vec<Bytes>, prev_term: u64, term: u64) -> Result<Vec<Entry>> {
    let (headers, payload): (EntryHeaders, _) = wire::decode_request(parts)?;
    wire::decode_entries(headers, payload, Some(log_id(Version(9), prev_term)), term)
}

#[test]
fn large_bodies_are_sent_without_a_copy_and_may_arrive_in_any_parts() -> Result<()> {
    let body = |len: usize| Bytes::from_iter((0..=250_u8).cycle().skip(len % 7).take(len));
    let bodies = [5, 40_000, 50_001, 0, 9].map(body);
    let entry = |(version, body): (u64, &Bytes)| {
        let record =
            Committed { version: Version(version), time_ns: 5, kind: Kind::Data, body: body.clone() };
        Entry::of_record(1, record, 0, Schemas::default())
    };
    let sent = encode(&(10..).zip(&bodies).map(entry).collect::<Result<Vec<_>>>()?)?;
    assert_eq!(sent.len(), 4);
    assert_eq!((sent[1].as_ptr(), sent[2].as_ptr()), (bodies[1].as_ptr(), bodies[2].as_ptr()));
    for part_len in [1, 3, 16_384, 1 << 20] {
        let whole = sent.concat();
        let parts = whole.chunks(part_len).flat_map(|part| [Bytes::new(), Bytes::copy_from_slice(part)]);
        let entries = decode_parts(parts.collect(), 1, 1)?;
        assert_eq!(Vec::from_iter(entries.into_iter().map(|entry| entry.record.unwrap().body)), bodies);
    }
    Ok(())
}

#[test]
fn received_entries_are_aligned_and_know_their_schemas_without_the_earlier_ones() -> Result<()> {
    let entries = decode(&message()?, 1, 4)?;
    for (n, entry) in (0_u8..).zip(&entries) {
        let body = &entry.record.as_ref().unwrap().body;
        assert_eq!((&body[..], body.as_ptr().addr() % 64), (&[n; 33][..], 0));
        assert_eq!((entry.version(), entry.flags()), (Version(10 + u64::from(n)), n));
        assert_eq!(entry.schemas_after(None).len(), usize::from(n) + 1);
    }
    assert_eq!(entries[2].schemas_after(Some(&entries[1])).len(), 1);
    Ok(())
}

#[test]
fn truncated_entries_and_impossible_terms_are_refused() -> Result<()> {
    let message = message()?;
    assert!((0..message.len()).all(|len| decode(&message[..len], 1, 4).is_err()));
    assert!(decode(&[&message[..], &[0]].concat(), 1, 4).is_err());
    assert!(decode(&message, 3, 4).is_err(), "an entry is older than the one before it");
    assert!(decode(&message, 1, 3).is_err(), "an entry is newer than the leader");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_malformed_message_leaves_the_group_working() {
    let cluster = Cluster::of_three().await;
    for header in [&b""[..], b"\xff\xff\xff", b"\x00\xff\xff\xff\xff\x0f", b"\x01\x02\x00\x01"] {
        let len = Bytes::from(vec![u8::try_from(header.len()).unwrap(), 0, 0, 0]);
        for message in [vec![header.into()], vec![len, header.into()]] {
            assert!(cluster.nodes[&2].network.handle(DnodeId(1), message).await.is_err());
        }
    }
    cluster.write(1).await;
    cluster.converge().await;
}
