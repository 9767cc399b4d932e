//! Each row lands exactly once, whatever fails.

use std::sync::Arc;

use rustix::process::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::super::executors::{Executor, await_executors, without_executor};
use super::super::{Fixture, Session};
use super::{await_exactly, await_reason, create, split};
use crate::support::postgres::Postgres;
use crate::support::{connect, wait_for};

/// The packs are smaller than the WAL records. The table has no key that could hide a duplicate.
const KEYS: &str = "'table' = 'readings', 'createTable' = true, 'packMaxMessages' = 7";

/// What the proxy does to the next transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// The commit succeeds, and then the connection breaks.
    CutAfterCommit,
    /// The commit succeeds, and no reply comes.
    HangAfterCommit,
    /// The server waits for the data of a COPY.
    HangInCopy,
    /// A connection hangs until the fault changes.
    Hanging,
    /// The hanging connection breaks, and its reply is lost.
    CutHanging,
}

/// A loopback proxy in front of PostgreSQL.
struct Proxy {
    port: u16,
    fault: Arc<watch::Sender<Fault>>,
}

impl Proxy {
    async fn start(postgres: &Postgres) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Self {
            port: listener.local_addr().unwrap().port(),
            fault: Arc::new(watch::Sender::new(Fault::None)),
        };
        let (fault, target) = (Arc::clone(&proxy.fault), postgres.port());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, target, Arc::clone(&fault)));
            }
        });
        proxy
    }

    /// Writes rows, and returns when `fault` has hit their transaction.
    async fn hit(&self, fault: Fault, session: &Session, values: std::ops::Range<i64>) {
        self.fault.send_replace(fault);
        session.write(values).await;
        wait_for(&format!("{fault:?} has happened"), || async { *self.fault.borrow() != fault }).await;
    }
}

async fn forward(mut client: TcpStream, port: u16, fault: Arc<watch::Sender<Fault>>) -> std::io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    server.set_nodelay(true).and(client.set_nodelay(true))?;
    let (mut request, mut reply) = (vec![0; 65_536], vec![0; 65_536]);
    let claim =
        |armed, next| fault.send_if_modified(|now| *now == armed && std::mem::replace(now, next) == armed);
    loop {
        tokio::select! {
            read = client.read(&mut request) => match read? {
                0 => return Ok(()),
                length => server.write_all(&request[..length]).await?,
            },
            read = server.read(&mut reply) => {
                let reply = &reply[..read?];
                let has = |bytes: &[u8]| reply.windows(bytes.len()).any(|window| window == bytes);
                if reply.is_empty() || (has(b"COMMIT\0") && claim(Fault::CutAfterCommit, Fault::None)) {
                    return Ok(());
                }
                // The second is the start of a CopyInResponse.
                if (has(b"COMMIT\0") && claim(Fault::HangAfterCommit, Fault::Hanging))
                    || (has(b"G\0\0\0") && claim(Fault::HangInCopy, Fault::Hanging))
                {
                    let _ = fault.subscribe().wait_for(|now| *now != Fault::Hanging).await;
                    if *fault.borrow() == Fault::CutHanging {
                        return Ok(());
                    }
                }
                client.write_all(reply).await?;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn lost_replies_and_kills_of_postgresql_and_the_server() {
    let (mut fixture, mut postgres) = (Fixture::start().await, Postgres::stopped());
    let proxy = Proxy::start(&postgres).await;
    create(&fixture, "pg", "TOPIC readings", proxy.port, &format!("{KEYS}, 'retries' = 1")).await;
    fixture.write(0..100).await;
    await_reason(&fixture, "pg", &format!("127.0.0.1:{}", proxy.port)).await;
    postgres.start_again().await;
    await_exactly(&fixture, &postgres, 100).await;

    proxy.hit(Fault::CutAfterCommit, &fixture, 100..200).await;
    await_exactly(&fixture, &postgres, 200).await;

    for (fault, start) in [(Fault::HangAfterCommit, 200), (Fault::HangInCopy, 300)] {
        proxy.hit(fault, &fixture, start..start + 100).await;
        postgres.kill();
        proxy.fault.send_replace(Fault::CutHanging);
        fixture.await_shown("pg", "state", "Pending").await;
        fixture.await_shown("pg", "health", "degraded").await;
        postgres.start_again().await;
        await_exactly(&fixture, &postgres, start + 100).await;
    }

    proxy.hit(Fault::HangAfterCommit, &fixture, 400..500).await;
    fixture.server.kill_and_restart_on_the_same_port();
    fixture.session = Session(connect(&fixture.server).await);
    fixture.write(500..600).await;
    await_exactly(&fixture, &postgres, 600).await;

    // A timeout says nothing about the commit, so it gives up no row.
    fixture
        .run("ALTER INTEGRATION pg SET ('packProcessingTimeoutMs' = 1000, 'ackStrategy' = 'SKIP_ALL')")
        .await;
    fixture.write(600..700).await;
    await_exactly(&fixture, &postgres, 700).await;
    proxy.hit(Fault::HangAfterCommit, &fixture, 700..800).await;
    await_exactly(&fixture, &postgres, 800).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn a_killed_and_a_frozen_executor() {
    let (fixture, postgres) = (without_executor("").await, Postgres::start().await);
    let proxy = Proxy::start(&postgres).await;
    let killed = Executor::start(&fixture.server, "a", "");
    create(&fixture, "pg", "TOPIC readings", proxy.port, KEYS).await;
    proxy.hit(Fault::HangAfterCommit, &fixture, 0..100).await;
    drop(killed);
    let frozen = Executor::start(&fixture.server, "b", "");
    await_exactly(&fixture, &postgres, 100).await;

    // It freezes while it holds the lock.
    proxy.hit(Fault::HangInCopy, &fixture, 100..200).await;
    frozen.signal(Signal::STOP);
    let _successor = Executor::start(&fixture.server, "c", "");
    fixture.write(200..300).await;
    await_exactly(&fixture, &postgres, 300).await;

    proxy.fault.send_replace(Fault::None);
    frozen.signal(Signal::CONT);
    await_executors(&fixture, &["b", "c"]).await;
    fixture.write(300..400).await;
    await_exactly(&fixture, &postgres, 400).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn a_split_while_the_integration_is_spread() {
    let (fixture, postgres) = (without_executor("").await, Postgres::start().await);
    let proxy = Proxy::start(&postgres).await;
    let _executors = ["a", "b"].map(|id| Executor::start(&fixture.server, id, ""));
    create(&fixture, "pg", "TOPIC readings", proxy.port, &format!("{KEYS}, 'spread' = true")).await;
    fixture.write(0..100).await;
    await_exactly(&fixture, &postgres, 100).await;

    tokio::join!(split(&fixture), async {
        for start in (100..1000).step_by(100) {
            proxy.hit(Fault::CutAfterCommit, &fixture, start..start + 100).await;
        }
    });
    fixture.write(1000..1100).await;
    fixture.run("RESTART INTEGRATION pg").await;
    await_exactly(&fixture, &postgres, 1100).await;
    assert_eq!(
        postgres.rows("SELECT count(*) FROM tidemark_offsets").await,
        ["4"],
        "each child has a position"
    );
}
