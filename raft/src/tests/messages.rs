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
    let (headers, payloads) = wire::encode_entries(&entries)?;
    wire::encode_with(&headers, &payloads)
}

fn decode(message: &[u8], prev_term: u64, term: u64) -> Result<Vec<Entry>> {
    let (headers, payload): (EntryHeaders, _) = wire::decode(message)?;
    wire::decode_entries(headers, payload, Some(log_id(Version(9), prev_term)), term)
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
    for message in [&b""[..], b"\xff\xff\xff", b"\x00\xff\xff\xff\xff\x0f", b"\x01\x02\x00\x01"] {
        assert!(cluster.nodes[&2].network.handle(DnodeId(1), message.into()).await.is_err());
    }
    cluster.write(1).await;
    cluster.converge().await;
}
