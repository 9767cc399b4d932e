//! What a client is told about brokers and topics.

use super::raw::{In, Out, Raw};
use super::{
    FIND_COORDINATOR, METADATA, PASSWORD, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC, address, fetch, root,
    start,
};

const INVALID_TOPIC: i16 = 17;

#[derive(Debug, PartialEq)]
struct Metadata {
    /// Id and `HOST:PORT`.
    brokers: Vec<(i32, String)>,
    /// Name, error code and the leader of each partition.
    topics: Vec<(String, i16, Vec<i32>)>,
}

fn broker(reply: &mut In) -> (i32, String) {
    (reply.i32(), format!("{}:{}", reply.string(), reply.i32()))
}

/// Asks for all topics if `names` is empty.
fn metadata(raw: &mut Raw, version: i16, names: &[&str]) -> Metadata {
    let count = if names.is_empty() && version >= 1 { -1 } else { names.len().try_into().unwrap() };
    let request = names.iter().fold(Out::new().i32(count), |out, name| out.string(name));
    let mut reply = raw.call(METADATA, version, request.i8(1).i8(0).i8(0));
    let skip = |reply: &mut In, since, bytes| drop(reply.take(if version >= since { bytes } else { 0 }));
    skip(&mut reply, 3, 4);
    let brokers = reply.array(|reply| (broker(reply), skip(reply, 1, 2)).0);
    assert!(version < 2 || reply.string().starts_with("tidemark"));
    if version >= 1 {
        let controller = reply.i32();
        assert!(brokers.iter().any(|(id, _)| *id == controller));
    }
    let topics = reply.array(|reply| {
        let (code, name, ()) = (reply.i16(), reply.string(), skip(reply, 1, 1));
        let leaders = reply.array(|reply| {
            let (code, _index, leader, ()) = (reply.i16(), reply.i32(), reply.i32(), skip(reply, 7, 4));
            assert_eq!((code, reply.array(In::i32), reply.array(In::i32)), (0, vec![leader], vec![leader]));
            skip(reply, 5, 4);
            leader
        });
        skip(reply, 8, 4);
        (name, code, leaders)
    });
    skip(&mut reply, 8, 4);
    assert!(reply.is_empty());
    Metadata { brokers, topics }
}

fn coordinator(raw: &mut Raw) -> Result<(i32, String), i16> {
    let mut reply = raw.call(FIND_COORDINATOR, 0, Out::new().string("g"));
    match reply.i16() {
        0 => Ok(broker(&mut reply)),
        code => Err(code),
    }
}

#[test]
fn each_user_sees_what_she_may_read_or_write() {
    let server = start(&[]);
    server.sql(
        "CREATE DATABASE e VGROUPS 2; CREATE TOPIC hidden AS DATABASE e; CREATE TOPIC `a b` AS DATABASE d; \
         CREATE TOPIC events ONLY META AS DATABASE d; CREATE KAFKA MAPPING lines INTO DATABASE d FORMAT LINE",
    );
    let (mut root, mut ann) = (root(&server), Raw::login(address(&server), "ann", PASSWORD));
    let topic = |name: &str, partitions| (name.to_owned(), 0, vec![1; partitions]);
    for version in 0..=8 {
        let topics = vec![topic("p", 1), topic("hidden", 2), topic("lines", 1)];
        let brokers = vec![(1, address(&server).to_owned())];
        assert_eq!(metadata(&mut root, version, &[]), Metadata { brokers, topics });
    }
    assert_eq!(metadata(&mut ann, 8, &[]).topics, [topic("p", 1)]);
    for (name, for_root) in [
        ("missing", UNKNOWN_TOPIC),
        ("hidden", 0),
        ("lines", 0),
        ("a b", INVALID_TOPIC),
        ("events", INVALID_TOPIC),
    ] {
        assert_eq!(metadata(&mut root, 8, &[name]).topics[0].1, for_root, "{name}");
        assert_eq!(
            metadata(&mut ann, 8, &[name]).topics,
            [(name.to_owned(), TOPIC_AUTHORIZATION_FAILED, vec![])]
        );
        assert_eq!(fetch(&mut ann, name), Err(TOPIC_AUTHORIZATION_FAILED), "{name}");
    }

    server.sql("GRANT WRITE ON d.* TO ann");
    assert_eq!(metadata(&mut ann, 8, &[]).topics, [topic("p", 1), topic("lines", 1)]);
    // A mapping is an empty partition, at which `fetch` would wait.
    let no_wait = Out::new().i32(-1).i32(0).i32(1).i32(1 << 20).i8(0);
    ann.send(super::FETCH, 4, no_wait.i32(1).string("lines").i32(1).i32(0).i64(0).i32(1 << 20));
    assert_eq!(super::fetched(&mut ann), Ok(Vec::new()));
}

#[test]
fn admin_requests_change_nothing() {
    let server = start(&["--kafka-advertise", "db1.example:19092"]);
    let mut raw = root(&server);
    assert_eq!(coordinator(&mut raw), Ok((1, "db1.example:19092".to_owned())));
    let mut transaction = raw.call(FIND_COORDINATOR, 2, Out::new().string("t").i8(1));
    assert_eq!((transaction.i32(), transaction.i16()), (0, 53));

    let new_topic = |out: Out, name| out.string(name).i32(1).i16(1).i32(0).i32(0);
    let mut created = raw.call(19, 0, ["new", "p"].into_iter().fold(Out::new().i32(2), new_topic).i32(0));
    assert_eq!(created.array(|topic| (topic.string(), topic.i16()).1), [44, 36]);
    let mut deleted = raw.call(20, 0, Out::new().i32(1).string("p").i32(0));
    assert_eq!(deleted.array(|topic| (topic.string(), topic.i16()).1), [73]);
    assert_eq!(metadata(&mut raw, 8, &[]).topics, [("p".to_owned(), 0, vec![1])]);

    let mut configs = raw.call(32, 0, Out::new().i32(1).i8(2).string("p").i32(1).string("retention.ms"));
    let head = Out::new().i32(0).i32(1).i16(0).i16(-1).i8(2).string("p").i32(1).0;
    assert_eq!(configs.take(head.len()), head);
    assert_eq!([configs.string(), configs.string()], ["retention.ms", "3600000"]);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_only_listener_of_a_cluster_serves_every_vgroup() {
    use crate::support::{Cluster, ClusterOptions, SECRET, Server};

    let options = ClusterOptions { nodes: 1, proxies: false, ..ClusterOptions::default() };
    let cluster = Cluster::start_with(options).await;
    let seed = cluster.node(1);
    seed.sql(
        "CREATE DATABASE d VGROUPS 1; CREATE TABLE d.t (ts TIMESTAMP, v INT); CREATE TOPIC p AS DATABASE d; \
         INSERT INTO d.t VALUES (now, 1)",
    );
    let args = ["--join", seed.address(), "--kafka", "127.0.0.1:0", "--kafka-advertise", "localhost"];
    let second = Server::try_start(&args, Some(SECRET)).unwrap();
    let mut raw = root(&second);
    let brokers = vec![(2, address(&second).replace("127.0.0.1", "localhost"))];
    assert_eq!(metadata(&mut raw, 8, &[]), Metadata { brokers, topics: vec![("p".to_owned(), 0, vec![2])] });
    assert!(!fetch(&mut raw, "p").unwrap().is_empty());
    assert_eq!(coordinator(&mut raw), Ok((2, address(&second).replace("127.0.0.1", "localhost"))));
    // Only the mnode's leader answers Heartbeat with UNKNOWN_MEMBER_ID.
    assert_eq!(raw.call(12, 0, Out::new().string("g").i32(1).string("m")).i16(), 25);
}
