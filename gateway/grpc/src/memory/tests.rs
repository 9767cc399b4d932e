use std::sync::Arc;
use std::time::Duration;

use engine::ClientMemory;
use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tonic::transport::server::{Connected as _, TcpConnectInfo};

use super::CountedSocket;
use super::frames::{DATA, END_STREAM, HEADERS, PADDED, RST_STREAM, WINDOW_UPDATE};
use super::uploads::{UNRESERVED_BYTES_MAX, Uploads};

const MIB: usize = 1 << 20;
const WINDOW_BYTES: u32 = 4 << 20;
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Much longer than any eviction takes.
const LONG: Duration = Duration::from_mins(1);

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let [.., high, middle, low] = payload.len().to_be_bytes();
    [[high, middle, low, kind, flags].as_slice(), &stream.to_be_bytes(), payload].concat()
}

/// Its content would read as a huge length if the parser lost its place.
fn message(bytes: usize) -> Vec<u8> {
    [[0].as_slice(), &u32::try_from(bytes).unwrap().to_be_bytes(), &vec![0xff; bytes]].concat()
}

/// Begins a call with the first `sent` bytes of a message.
fn call(stream: u32, bytes: usize, sent: usize) -> Vec<u8> {
    [frame(HEADERS, 0, stream, b"head"), frame(DATA, 0, stream, &message(bytes)[..5 + sent])].concat()
}

/// Gives each large message a clone of `memory`.
fn grant_all(uploads: &mut Uploads<Arc<()>>, memory: &Arc<()>, sizes: &[usize]) {
    while let Some((stream, bytes)) = uploads.unreserved() {
        assert!(bytes > UNRESERVED_BYTES_MAX && sizes.contains(&bytes), "{bytes}");
        uploads.grant(stream, Arc::clone(memory));
    }
}

#[test]
fn exactly_the_unfinished_large_messages_hold_memory_however_the_bytes_are_cut() {
    let sizes = [0, 70_000, 3, UNRESERVED_BYTES_MAX, 100_000, 70_001];
    let body = sizes.map(message).concat();
    let is_unfinished = |sent: usize| {
        let mut end = 0;
        sizes.iter().any(|size| {
            end += 5 + size;
            *size > UNRESERVED_BYTES_MAX && (end - size..end).contains(&sent)
        })
    };
    for (frame_bytes, read_bytes) in [(7, 100), (1_001, 1), (16_384, 4_099), (70_007, MIB), (MIB, 11)] {
        let (mut uploads, memory) = (Uploads::new(WINDOW_BYTES), Arc::new(()));
        uploads.received(&[PREFACE, &frame(HEADERS, 0, 1, b""), &frame(HEADERS, 0, 3, b"head")].concat());
        let mut sent = 0;
        for data in body.chunks(frame_bytes) {
            let padded = [[2].as_slice(), data, &[0, 0]].concat();
            for bytes in
                [frame(DATA, 0, 1, data), frame(DATA, PADDED, 3, &padded)].concat().chunks(read_bytes)
            {
                uploads.received(bytes);
                grant_all(&mut uploads, &memory, &sizes);
            }
            sent += data.len();
            let expected = 2 * usize::from(is_unfinished(sent));
            assert_eq!(Arc::strong_count(&memory) - 1, expected, "frame_bytes={frame_bytes} sent={sent}");
        }
    }
}

#[test]
fn each_end_of_a_call_releases_its_memory_and_later_data_is_ignored() {
    let reset = frame(RST_STREAM, 0, 1, &[0; 4]);
    for (from_client, from_server) in [
        (reset.clone(), vec![]),
        (frame(DATA, END_STREAM, 1, b""), vec![]),
        (frame(HEADERS, END_STREAM, 1, b"trailers"), vec![]),
        (vec![], reset),
    ] {
        let (mut uploads, memory) = (Uploads::new(WINDOW_BYTES), Arc::new(()));
        uploads.received(&[PREFACE, &call(1, MIB, 10)].concat());
        grant_all(&mut uploads, &memory, &[MIB]);
        assert_eq!(Arc::strong_count(&memory), 2);
        uploads.received(&from_client);
        uploads.sent(&from_server);
        uploads.received(&frame(DATA, 0, 1, &[0xff; 100]));
        assert_eq!((Arc::strong_count(&memory), uploads.unreserved()), (1, None));
    }
}

struct Connection {
    server: CountedSocket<DuplexStream>,
    client: DuplexStream,
}

impl Connection {
    /// The server has read `first`.
    async fn open(memory: &ClientMemory, first: &[u8]) -> Self {
        let (server, client) = duplex(8 * MIB);
        let tcp = TcpConnectInfo { local_addr: None, remote_addr: None };
        let server = CountedSocket::new(server, tcp, memory.account("test"), WINDOW_BYTES);
        let mut connection = Self { server, client };
        assert!(connection.passes(&[PREFACE, first].concat()).await);
        connection
    }

    /// Whether the server reads all that has been sent, within a moment.
    async fn passes(&mut self, bytes: &[u8]) -> bool {
        self.client.write_all(bytes).await.unwrap();
        let mut buffer = Vec::with_capacity(8 * MIB);
        let read = tokio::time::timeout(Duration::from_millis(1), self.server.read_buf(&mut buffer)).await;
        // The next read reserves memory for what this one has begun.
        assert!(self.server.read_u8().now_or_never().is_none());
        read.map(Result::unwrap).is_ok()
    }

    async fn stays_open(&mut self) -> bool {
        tokio::time::timeout(LONG, self.server.read_u8()).await.is_err()
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_request_pauses_until_a_stalled_one_is_closed_with_a_reason() {
    let memory = ClientMemory::new(4 * MIB);
    let mut stalled = Connection::open(&memory, &call(1, 3 * MIB, 10)).await;
    assert!(stalled.stays_open().await, "the budget has room");
    let mut paused = Connection::open(&memory, &call(1, 2 * MIB, 0)).await;
    assert!(!paused.passes(&frame(DATA, 0, 1, &vec![0; 2 * MIB])).await);
    let mut small = Connection::open(&memory, &call(1, UNRESERVED_BYTES_MAX, 10)).await;
    assert!(small.passes(&frame(DATA, 0, 1, b"more")).await);
    assert_eq!((memory.used_bytes(), memory.waiters()), (3 * MIB, 1));

    assert!(!stalled.stays_open().await);
    drop(stalled.server);
    let mut last_words = Vec::new();
    stalled.client.read_to_end(&mut last_words).await.unwrap();
    assert_eq!(last_words, frame(7, 0, 0, &last_words[9..]));
    assert!(String::from_utf8_lossy(&last_words).contains("limit_bytes"));
    assert!(paused.passes(&[]).await && small.stays_open().await);
    assert_eq!((memory.used_bytes(), memory.waiters()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn half_read_requests_of_one_connection_do_not_wait_for_each_other() {
    let memory = ClientMemory::new(4 * MIB);
    let mut connection = Connection::open(&memory, &[1, 3, 5].map(|id| call(id, 3 * MIB, 0)).concat()).await;
    for stream in [5, 3, 1] {
        assert!(connection.passes(&frame(DATA, 0, stream, &vec![0; 3 * MIB])).await);
    }
    assert_eq!(memory.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_paused_connection_within_a_large_budget_is_not_closed() {
    let memory = ClientMemory::new(1_024 * MIB);
    let _others = memory.account("test").charge(800 * MIB);
    let begin = |id| [frame(HEADERS, 0, id, b"head"), frame(DATA, 0, id, &[0, 4, 0, 0, 0])].concat();
    let mut connection = Connection::open(&memory, &[1, 3, 5, 7].map(begin).concat()).await;
    assert_eq!((memory.used_bytes(), memory.waiters()), ((800 + 3 * 64) * MIB, 1));
    assert!(connection.stays_open().await);
}

#[tokio::test(start_paused = true)]
async fn a_pause_ends_for_another_node_and_for_a_refused_call() {
    let memory = ClientMemory::new(4 * MIB);
    let _others = memory.account("test").charge(4 * MIB);
    for is_peer in [true, false] {
        let mut connection = Connection::open(&memory, &call(1, MIB, 0)).await;
        assert!(!connection.passes(&frame(DATA, 0, 1, b"more")).await);
        if is_peer {
            connection.server.connect_info().mark_as_peer();
        } else {
            connection.server.write_all(&frame(RST_STREAM, 0, 1, &[0; 4])).await.unwrap();
        }
        assert!(connection.passes(&[]).await);
        assert_eq!((memory.used_bytes(), memory.waiters()), (4 * MIB, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_whose_window_is_full_is_not_closed() {
    let memory = ClientMemory::new(4 * MIB);
    let mut connection = Connection::open(&memory, &call(1, 5 * MIB, 4 * MIB - 5)).await;
    assert!(memory.is_scarce() && connection.stays_open().await);
    connection.server.write_all(&frame(WINDOW_UPDATE, 0, 1, &WINDOW_BYTES.to_be_bytes())).await.unwrap();
    assert!(!connection.stays_open().await);
}
