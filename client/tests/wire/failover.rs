//! Several fake nodes that share one disk: which one gets a request, and what is sent again.

use std::sync::mpsc::{SyncSender, sync_channel};

use proto::v1::execute_response::Part;
use proto::v1::sql_server::Sql;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

/// How a statement fails.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// With this error, which does not say whether it was executed.
    Fails(Code),
    /// The node is stopping and has not executed it.
    Refused,
    /// After so many messages of the result.
    BreaksAfter(usize),
}

#[tonic::async_trait]
impl Sql for Fake {
    type ExecuteStream = Answers<v1::ExecuteResponse>;

    /// A SELECT returns two batches with the node's id.
    async fn execute(&self, r: Request<v1::ExecuteRequest>) -> Result<Response<Self::ExecuteStream>, Status> {
        self.check(&r)?;
        let mut parts = vec![Part::Header(v1::ResultHeader::default())];
        if r.get_ref().sql.starts_with("SELECT") {
            let columns = vec![v1::ResultColumn { name: "v".into(), r#type: 4, length: 4, precision: 0 }];
            let mut frame = Vec::new();
            proto::frame::encode(
                &[Arc::new(Int32Array::from(vec![self.dnode.cast_signed()])) as ArrayRef],
                &mut frame,
            )
            .unwrap();
            let batch = Part::Batch(v1::ResultBatch { frame: frame.into() });
            parts = vec![Part::Header(v1::ResultHeader { columns }), batch.clone(), batch];
        }
        parts.push(Part::End(v1::ResultEnd::default()));
        let mut disk = self.disk.lock();
        disk.statements.push(self.dnode);
        match disk.faults.pop_front() {
            Some(Fault::Fails(code)) => return Err(refusal(code)),
            Some(Fault::Refused) => {
                return Err(proto::status::not_executed(&client::Error::of(Code::ShuttingDown)));
            }
            Some(Fault::BreaksAfter(messages)) => parts.truncate(messages),
            None => {}
        }
        Ok(Response::new(
            futures::stream::iter(parts).map(|part| Ok(v1::ExecuteResponse { part: Some(part) })).boxed(),
        ))
    }

    async fn prepare(&self, _: Request<v1::PrepareRequest>) -> Result<Response<v1::PrepareResponse>, Status> {
        Err(Status::unimplemented("not faked"))
    }

    async fn complete(
        &self,
        _: Request<v1::CompleteRequest>,
    ) -> Result<Response<v1::CompleteResponse>, Status> {
        Err(Status::unimplemented("not faked"))
    }

    async fn describe_layout(
        &self,
        _: Request<v1::DescribeLayoutRequest>,
    ) -> Result<Response<v1::DescribeLayoutResponse>, Status> {
        Err(Status::unimplemented("not faked"))
    }
}

/// Dnodes 1 to 3. Each accepts only its own sessions.
struct Nodes {
    disk: Arc<Mutex<Disk>>,
    addresses: Vec<String>,
    runs: BTreeMap<u32, Run>,
}

impl Nodes {
    async fn start() -> Self {
        let (disk, mut runs) = (Arc::default(), BTreeMap::new());
        for dnode in 1..=3 {
            runs.insert(dnode, Run::start_dnode(&disk, ANY, &format!("token{dnode}"), dnode).await);
        }
        Self { disk, addresses: runs.values().map(|run| run.address.to_string()).collect(), runs }
    }

    /// With the addresses of the first `listed` nodes.
    fn options(&self, listed: usize) -> ConnectionSettings {
        ConnectionSettings::new(self.addresses[..listed].join(","))
    }

    async fn connect(&self, listed: usize) -> Connection {
        Connection::open(self.options(listed)).await.unwrap()
    }

    /// Returns when all its sockets are closed.
    async fn kill(&mut self, dnode: u32) {
        let runtime = self.runs.remove(&dnode).unwrap().runtime.take();
        tokio::task::spawn_blocking(|| drop(runtime)).await.unwrap();
    }

    /// Blocks the node's only thread until the result is dropped. Its sockets stay open, as after SIGSTOP.
    async fn freeze(&self, dnode: u32) -> SyncSender<()> {
        let ((thaw, thawed), (freeze, frozen)) = (sync_channel(0), tokio::sync::oneshot::channel());
        self.runs[&dnode].runtime.as_ref().unwrap().spawn(async move {
            freeze.send(()).unwrap();
            let _ = thawed.recv();
        });
        frozen.await.unwrap();
        thaw
    }

    /// Reports `dnode` as the leader of all vgroups, at the address of node `at`.
    fn lead(&self, dnode: u32, at: usize) {
        let leader =
            |vgroup| v1::Leader { vgroup, cluster: CLUSTER, dnode, endpoint: self.addresses[at - 1].clone() };
        self.disk.lock().leaders = [2, 3, 4].map(leader).to_vec();
    }

    /// The dnodes that `sql` reached under `faults`, and its result.
    async fn run(&self, sql: &str, faults: &[Fault]) -> (Vec<u32>, client::Result<Vec<i32>>) {
        self.disk.lock().faults = faults.iter().copied().collect();
        let values = values(&self.connect(3).await, sql).await;
        (std::mem::take(&mut self.disk.lock().statements), values)
    }

    /// Writes increasing values until `dnode` applies one.
    async fn write_until_at(&self, writer: &client::Writer, value: &mut i32, dnode: u32) {
        let arrives = async {
            loop {
                write(writer, value).await;
                if self.disk.lock().applied.last() == Some(&(dnode, *value)) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(PATIENCE, arrives).await.expect("a write reaches the dnode");
    }
}

async fn values(connection: &Connection, sql: &str) -> client::Result<Vec<i32>> {
    connection.sql(sql).await?.rows().await?.iter().map(|row| row.get(0)).collect()
}

/// Overwrites one row with the next value.
async fn write(writer: &client::Writer, value: &mut i32) {
    *value += 1;
    let mut batch = writer.batch().unwrap();
    let table = batch.table("a").unwrap();
    batch.push(table, &[Value::Timestamp(1), Value::Int((*value).into())]).unwrap();
    writer.write(batch).await.unwrap();
    assert_eq!(tokio::time::timeout(PATIENCE, writer.flush()).await.unwrap().unwrap(), 1);
}

#[tokio::test]
async fn connecting_skips_dead_and_frozen_nodes_but_not_a_wrong_password() {
    let mut nodes = Nodes::start().await;
    let mut wrong = nodes.options(3);
    wrong.password = "x".into();
    assert_eq!(Connection::open(wrong).await.unwrap_err().code(), Code::AuthFailure);
    assert_eq!(nodes.disk.lock().logins, 1);

    nodes.kill(1).await;
    let frozen = nodes.freeze(2).await;
    assert_eq!(values(&nodes.connect(3).await, "SELECT").await.unwrap(), [3, 3]);

    drop(frozen);
    nodes.kill(2).await;
    let error = Connection::open(nodes.options(2)).await.unwrap_err();
    assert_eq!(error.code(), Code::Unreachable);
    assert!(nodes.addresses[..2].iter().all(|address| error.message().contains(address)), "{error}");
}

#[tokio::test]
async fn a_statement_is_repeated_only_if_that_is_safe() {
    let nodes = Nodes::start().await;
    let (reached, result) = nodes.run("INSERT", &[Fault::Refused, Fault::Fails(Code::NotLeader)]).await;
    assert_eq!((reached, result.unwrap()), (vec![1, 2, 3], vec![]));
    for code in [Code::Unreachable, Code::ShuttingDown, Code::OutcomeUnknown] {
        let (reached, result) = nodes.run("INSERT", &[Fault::Fails(code)]).await;
        let error = result.unwrap_err();
        assert_eq!((reached, error.code()), (vec![1], code));
        assert!(error.may_retry() && error.help().contains("have been"), "{error}");
        let (reached, result) = nodes.run("SELECT", &[Fault::Fails(code)]).await;
        assert_eq!((reached, result.unwrap()), (vec![1, 2], vec![2, 2]));
    }
    let (reached, result) = nodes.run("SELECT", &[Fault::Fails(Code::Syntax)]).await;
    assert_eq!((reached, result.unwrap_err().code()), (vec![1], Code::Syntax));
}

#[tokio::test]
async fn a_query_runs_again_until_a_row_has_been_returned() {
    let nodes = Nodes::start().await;
    let (reached, result) = nodes.run("SELECT", &[Fault::BreaksAfter(1), Fault::BreaksAfter(2)]).await;
    assert_eq!((reached.len(), result.unwrap().len()), (3, 2), "collected rows are discarded");

    nodes.disk.lock().faults = [Fault::BreaksAfter(1), Fault::BreaksAfter(2)].into();
    let mut result = nodes.connect(3).await.sql("SELECT").await.unwrap();
    assert!(result.next_batch().await.unwrap().is_some());
    assert_eq!(result.next_batch().await.unwrap_err().code(), Code::Unreachable);
    assert_eq!(nodes.disk.lock().statements.len(), 2);
}

#[tokio::test]
async fn a_request_that_goaway_declines_goes_to_the_next_node() {
    for _ in 0..50 {
        if let Some(statements) = insert_declined_by_goaway().await {
            return assert_eq!(statements, [2]);
        }
    }
    panic!("the request never reached the node that declines it");
}

/// The nodes that ran the statement. `None` if the client did not reconnect to the killed node, which is a race.
async fn insert_declined_by_goaway() -> Option<Vec<u32>> {
    const HEADERS: u8 = 1;
    const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    /// No stream was accepted, and there is no error.
    const GOAWAY: [u8; 17] = [0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let mut nodes = Nodes::start().await;
    let connection = nodes.connect(2).await;
    nodes.kill(1).await;
    let listener = tokio::net::TcpListener::bind(&nodes.addresses[0]).await.unwrap();
    let is_declined = std::cell::Cell::new(false);
    let decline = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        socket.read_exact(&mut [0; 24]).await.unwrap();
        socket.write_all(&SETTINGS).await.unwrap();
        let mut head = [0; 9];
        while head[3] != HEADERS {
            socket.read_exact(&mut head).await.unwrap();
            socket
                .read_exact(&mut vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))])
                .await
                .unwrap();
        }
        socket.write_all(&GOAWAY).await.unwrap();
        is_declined.set(true);
        std::future::pending::<()>().await;
    };
    let result = tokio::select! {
        result = values(&connection, "INSERT") => result,
        () = decline => unreachable!(),
    };
    is_declined.get().then(|| {
        result.unwrap();
        nodes.disk.lock().statements.clone()
    })
}

#[tokio::test]
async fn calls_leave_a_frozen_node() {
    let nodes = Nodes::start().await;
    let connection = nodes.connect(2).await;
    let _frozen = nodes.freeze(1).await;
    let (insert, select) = tokio::join!(values(&connection, "INSERT"), values(&connection, "SELECT"));
    assert_eq!(select.unwrap(), [2, 2]);
    let error = insert.unwrap_err();
    assert!(
        error.message().contains("does not respond") && error.help().contains("may or may not"),
        "{error}"
    );
    values(&connection, "INSERT").await.unwrap();
    assert_eq!(nodes.disk.lock().statements, [2, 2]);
}

#[tokio::test]
async fn a_writer_follows_the_leader_and_keeps_its_order() {
    let mut nodes = Nodes::start().await;
    // Listed, but advertised at an address that leads elsewhere.
    nodes.lead(2, 3);
    let writer = nodes.connect(2).await.writer("d", "st").await.unwrap();
    let mut value = 0;
    nodes.write_until_at(&writer, &mut value, 2).await;
    // Known only from an answer, and only by its advertised address.
    nodes.lead(3, 3);
    nodes.write_until_at(&writer, &mut value, 3).await;
    let frozen = nodes.freeze(3).await;
    nodes.write_until_at(&writer, &mut value, 1).await;
    nodes.kill(1).await;
    nodes.write_until_at(&writer, &mut value, 2).await;
    let applied: Vec<_> = nodes.disk.lock().applied.iter().map(|(_, value)| *value).collect();
    assert_eq!(applied, Vec::from_iter(1..=value));
    drop(frozen);
}

#[tokio::test]
async fn a_writer_logs_in_only_where_it_should() {
    let nodes = Nodes::start().await;
    // With one address, a leader is ignored. With several, the advertised address must lead to that dnode.
    for (listed, leader) in [(1, 3), (2, 9)] {
        nodes.lead(leader, 3);
        let writer = nodes.connect(listed).await.writer("d", "st").await.unwrap();
        for _ in 0..20 {
            write(&writer, &mut 0).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    let disk = nodes.disk.lock();
    assert_eq!((disk.logins, &disk.applied), (2, &vec![(1, 1); 40]));
}

#[tokio::test]
async fn a_consumer_keeps_its_id_and_position_at_other_nodes() {
    let mut nodes = Nodes::start().await;
    let mut config = ConsumerSettings::new("g");
    config.enable_auto_commit = false;
    let consumer = nodes.connect(3).await.consumer_with(config).unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    nodes.disk.lock().versions = 1;
    assert_eq!(next(&consumer).await, 1);

    nodes.disk.lock().isolated = Some(1);
    let moved = async {
        while consumer.membership().connections < 2 {
            assert!(consumer.poll(Duration::from_millis(20)).await.unwrap().is_none());
        }
    };
    tokio::time::timeout(PATIENCE, moved).await.expect("the consumer leaves the isolated node");
    nodes.disk.lock().isolated = None;
    let frozen = (nodes.freeze(2).await, nodes.freeze(3).await);
    nodes.disk.lock().versions = 2;
    assert_eq!(next(&consumer).await, 2);

    drop(frozen);
    nodes.kill(1).await;
    nodes.disk.lock().versions = 3;
    assert_eq!(next(&consumer).await, 3);
    consumer.commit_all_sync().await.unwrap();
    let disk = nodes.disk.lock();
    assert_eq!((disk.committed, &disk.members), (Some(4), &vec![consumer.id()]));
}

#[tokio::test]
async fn an_old_node_is_refused_after_a_failover_too() {
    let mut nodes = Nodes::start().await;
    let connection = nodes.connect(2).await;
    nodes.disk.lock().release = Some("0.4.0");
    nodes.kill(1).await;
    assert_eq!(values(&connection, "SELECT 1").await.unwrap_err().code(), Code::NotSupported);
    assert!(nodes.disk.lock().statements.is_empty());
}
