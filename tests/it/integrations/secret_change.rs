//! The cluster secret changes while rows are written, and a separate executor delivers them.

use std::cell::Cell;
use std::ffi::OsString;
use std::time::Duration;

use rustix::process::Signal;

use super::Session;
use super::executors::Executor;
use super::receiver::Receiver;
use crate::mqtt::metric;
use crate::support::{Cluster, ClusterOptions, SECRET as OLD, Server, number, wait_for};

const NEW: &str = "the new secret of the test cluster";

#[tokio::test(flavor = "multi_thread")]
async fn no_call_is_refused_while_the_secret_changes() {
    // The processes share the files, but each reads them only when it starts or reloads.
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| dir.path().join(name).display().to_string());
    let save = |secret: &str, second_secret: &str| {
        std::fs::write(&first, secret).unwrap();
        std::fs::write(&second, second_secret).unwrap();
    };
    save(OLD, "");
    let variables = [("TIDEMARK_CLUSTER_SECRET", ""), ("TIDEMARK_CLUSTER_SECRET_FILE", first.as_str())];
    let cluster = Cluster::start_with(ClusterOptions {
        args: ["--roles", "mnode,vnode,gateway", "--cluster-second-secret-file", &second]
            .map(str::to_owned)
            .into(),
        variables: variables.map(|(name, value)| (name, OsString::from(value))).into(),
        proxies: false,
        ..ClusterOptions::default()
    })
    .await;
    let executor = Executor::join(&cluster.endpoints(), "a", "", &variables);
    let (session, receiver) = (Session(cluster.connect().await), Receiver::start());
    session.prepare("VGROUPS 3 REPLICA 3").await;
    session.create("hook", &receiver, "").await;

    let (written, is_done) = (Cell::new(0_i64), Cell::new(false));
    let writing = async {
        while !is_done.get() {
            session.write(written.get()..written.get() + 10).await;
            written.set(written.get() + 10);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let total = |series: &str| (1..=3).map(|id| metric(cluster.node(id), series)).sum::<f64>();
    let await_second_secret_calls = async |caller: &str| {
        let series = format!(r#"second_secret_calls_total{{caller="{caller}"}}"#);
        wait_for(&series, || async { total(&series) > 0.0 }).await;
    };
    let reload_each = async |ids: &[u32]| {
        for &id in ids {
            cluster.node(id).reload().unwrap();
            receiver.await_values(0..written.get() + 20).await;
        }
    };
    let changing = async {
        save(OLD, NEW);
        reload_each(&[1, 2, 3]).await;

        save(NEW, OLD);
        executor.signal(Signal::HUP);
        await_second_secret_calls("executor").await;
        reload_each(&[1]).await;
        await_second_secret_calls("dnode").await;
        reload_each(&[2, 3]).await;

        save(NEW, "");
        reload_each(&[1, 2, 3]).await;
        is_done.set(true);
    };
    tokio::join!(writing, changing);
    receiver.await_values(0..written.get()).await;
    assert_eq!(number(&session.0, "SELECT COUNT(*) FROM d.m").await, written.get());
    assert_eq!(["peer_refused_total", "auth_failures_total"].map(total), [0.0; 2]);

    let log = Server::try_start(&["--join", &cluster.endpoint(1)], Some(OLD)).err().expect("it is refused");
    assert!(log.contains("wrong cluster secret"), "{log}");

    // A file that is cut off is still long enough.
    let warning = "other nodes may refuse it";
    assert!(!cluster.node(3).log().contains(warning));
    save(&NEW[..20], "");
    cluster.node(3).reload().unwrap();
    cluster.node(3).await_log(warning);
}
