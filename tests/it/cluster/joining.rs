//! Forming a cluster, and the nodes that it refuses.

use client::Code;

use super::workload::Workload;
use super::{column, hosts, live_vgroups};
use crate::support::{Cluster, ClusterOptions, SECRET, Server, number, query, sql_refusal, wait_for};

const DNODES: &str = "SELECT id FROM information_schema.ins_dnodes";

async fn one_node() -> Cluster {
    Cluster::start_with(ClusterOptions { nodes: 1, proxies: false, ..ClusterOptions::default() }).await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_form_a_cluster_that_survives_a_restart() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(3).await;
    query(&connection, "CREATE DATABASE d VGROUPS 3 REPLICA 3").await;
    query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
    query(&connection, "INSERT INTO d.n VALUES (now, 7)").await;
    let cluster_id = number(&connection, "SHOW CLUSTER").await;

    // Each comes back with --join, the first while no other is running.
    (1..=3).for_each(|id| cluster.kill(id));
    [2, 1, 3].into_iter().for_each(|id| cluster.restart(id));
    cluster.await_healthy().await;
    for id in 1..=3 {
        let connection = cluster.connect_to(id).await;
        let endpoints =
            column::<String>(&connection, "SELECT endpoint FROM information_schema.ins_dnodes").await;
        assert_eq!(endpoints.join(","), cluster.endpoints());
        assert_eq!(column::<u32>(&connection, "SHOW MNODES").await, [1, 2, 3]);
        assert_eq!(
            column::<u32>(&connection, "SELECT vnodes FROM information_schema.ins_dnodes").await,
            [3; 3]
        );
        assert_eq!(number(&connection, "SHOW CLUSTER").await, cluster_id);
        assert_eq!(number(&connection, "SHOW CLUSTER ALIVE").await, 1);
        assert_eq!(column::<u32>(&connection, &format!("SHOW VNODES ON DNODE {id}")).await, [id; 3]);
        assert_eq!(number(&connection, "SELECT v FROM d.n").await, 7);
        for row in &query(&connection, "SHOW d.VGROUPS").await {
            let mut roles = [1, 2, 3].map(|k| row.by_name::<String>(&format!("v{k}_status")).unwrap());
            roles.sort();
            assert_eq!(roles, ["follower", "follower", "leader"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_first_node_rejoins_with_its_original_command_line() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(2).await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3").await;
    let cluster_id = number(&connection, "SHOW CLUSTER").await;
    cluster.node(1).await_log("this node has no --join");
    for seeds in [String::new(), cluster.endpoint(1)] {
        cluster.terminate(1);
        cluster.wipe(1);
        cluster.try_restart_joining(1, &seeds, Some(SECRET)).unwrap();
        assert_eq!(number(&cluster.connect_to(1).await, "SHOW CLUSTER").await, cluster_id, "--join {seeds}");
        cluster.await_healthy().await;
    }

    // With its peers silent, it starts a new cluster, and stops once they call.
    cluster.kill(1);
    cluster.wipe(1);
    [2, 3].into_iter().for_each(|id| cluster.pause(id));
    cluster.try_restart_joining(1, "", Some(SECRET)).unwrap();
    [2, 3].into_iter().for_each(|id| cluster.resume(id));
    let contested = "this node has a cluster of its own";
    wait_for("the node stops", || async { cluster.node(1).log().contains(contested) }).await;
    assert_eq!(cluster.node(1).log().matches("another cluster expects its dnode 1").count(), 1);
    cluster.kill(1);
    let refusal = cluster.try_restart_joining(1, "", Some(SECRET)).unwrap_err();
    assert!(refusal.contains(contested) && refusal.contains("CONTESTED"), "{refusal}");

    // An old peer that starts later is refused, and stops it too, even after a restart. The error names what was written.
    [2, 3].into_iter().for_each(|id| cluster.kill(id));
    cluster.wipe(1);
    cluster.try_restart_joining(1, "", Some(SECRET)).unwrap();
    cluster.node(1).sql("CREATE DATABASE meanwhile VGROUPS 1");
    cluster.terminate(1);
    cluster.try_restart_joining(1, "", Some(SECRET)).unwrap();
    let reports = cluster.node(1).log().matches(contested).count();
    let refusal = cluster.try_restart(2, Some(SECRET)).unwrap_err();
    assert!(refusal.contains("keep this directory"), "{refusal}");
    wait_for("the node stops again", || async { cluster.node(1).log().matches(contested).count() > reports })
        .await;
    cluster.kill(1);
    let refusal = cluster.try_restart_joining(1, "", Some(SECRET)).unwrap_err();
    assert!(refusal.contains("databases=meanwhile") && refusal.contains("tidemark replicate"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_that_started_with_data_only_reports_a_cluster_that_expects_its_address() {
    // A proxy needs --advertise, which a server without a secret refuses.
    let options = ClusterOptions { proxies: false, ..ClusterOptions::default() };
    let mut cluster = Cluster::start_with(options).await;
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.wipe(1);
    // Like a restored directory, it has data when it first starts with a secret, and no peers.
    cluster.try_restart_joining(1, "", None).unwrap();
    cluster.node(1).sql("CREATE DATABASE d VGROUPS 1");
    for starts in 1..=2 {
        cluster.terminate(1);
        cluster.try_restart_joining(1, "", Some(SECRET)).unwrap();
        let refusal = cluster.try_restart(2, Some(SECRET)).unwrap_err();
        assert!(refusal.contains("leave this node stopped"), "{refusal}");
        cluster.node(1).await_log("another cluster expects its dnode 1");
        cluster.node(1).sql(&format!("CREATE TABLE d.t{starts} (ts TIMESTAMP, v INT)"));
        assert!(!cluster.node(1).data_dir().join("CONTESTED").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_needs_the_same_secret_on_both_sides() {
    let cluster = one_node().await;
    let standalone = Server::start();
    for (seed, secret) in [
        (cluster.endpoint(1), Some("another secret, long enough")),
        (cluster.endpoint(1), Some("short")),
        (cluster.endpoint(1), None),
        (standalone.address().to_owned(), Some(SECRET)),
    ] {
        let error = Server::try_start(&["--join", &seed], secret).err().expect("the node is refused");
        assert!(error.to_lowercase().contains("secret"), "{secret:?}: {error}");
        assert!(!error.contains(SECRET), "{error}");
    }
    assert_eq!(column::<u32>(&cluster.connect().await, DNODES).await, [1]);
    assert!(!cluster.node(1).log().contains(SECRET));
}

#[test]
fn joining_an_http_port_names_the_right_flag() {
    let seed = Server::start();
    let error =
        Server::try_start(&["--join", seed.http_address()], Some(SECRET)).err().expect("it is refused");
    assert!(error.contains("does not speak gRPC") && error.contains("--grpc"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_of_another_cluster_is_refused_and_kept() {
    let cluster = one_node().await;
    for secret in [Some(SECRET), None] {
        let mut foreign = Server::try_start(&[], secret).unwrap();
        foreign.sql("CREATE DATABASE theirs VGROUPS 1");
        assert!(foreign.terminate().success());
        foreign.reconfigure(&["--join", &cluster.endpoint(1)], Some(SECRET));
        let error = foreign.try_start_again().expect_err("the node is refused");
        assert!(error.contains(&format!("{:#06x}", Code::ClusterMismatch.number())), "{secret:?}: {error}");
        foreign.reconfigure(&[], secret);
        foreign.start_again();
        assert!(foreign.sql("SHOW DATABASES").contains("theirs"));
    }
    assert_eq!(column::<u32>(&cluster.connect().await, DNODES).await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn three_replicas_need_three_dnodes() {
    let cluster = Cluster::start_with(ClusterOptions { nodes: 2, ..ClusterOptions::default() }).await;
    let connection = cluster.connect_to(2).await;
    assert_eq!(column::<u32>(&connection, "SHOW MNODES").await, [1]);
    query(&connection, "CREATE DATABASE d VGROUPS 2").await;
    for sql in ["CREATE DATABASE e REPLICA 3", "ALTER DATABASE d REPLICA 3"] {
        assert_eq!(sql_refusal(&connection, sql).await, Some(Code::NotEnoughDnodes), "{sql}");
    }
    assert_eq!(column::<String>(&connection, "SHOW USER DATABASES").await, ["d"]);
    assert_eq!(column::<u32>(&connection, "SELECT vnodes FROM information_schema.ins_dnodes").await, [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_replicate_over_tls() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(ClusterOptions::with_tls(dir.path())).await;
    let workload = Workload::start(&cluster, "VGROUPS 3 REPLICA 3").await;
    cluster.kill(1);
    workload.verify(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_grows_into_a_cluster_under_load() {
    // The directory is first used without a secret.
    let mut cluster = one_node().await;
    cluster.terminate(1);
    cluster.wipe(1);
    cluster.try_restart(1, None).unwrap();
    let workload = Workload::start(&cluster, "VGROUPS 2").await;
    query(&cluster.connect().await, "FLUSH DATABASE d").await;
    cluster.terminate(1);
    cluster.restart(1);
    workload.await_delivery().await;
    let failures = workload.failures();

    cluster.add_node();
    cluster.add_node();
    cluster.await_healthy().await;
    let connection = cluster.connect_to(2).await;
    query(&connection, "ALTER DATABASE d REPLICA 3").await;
    for vgroup in live_vgroups(&connection, "d").await {
        assert_eq!(hosts(&connection, vgroup).await, [1, 2, 3]);
    }
    cluster.await_healthy().await;
    workload.await_delivery().await;
    assert_eq!(workload.failures(), failures);

    // The new nodes alone have everything.
    let mut history = workload.stop().await;
    cluster.kill(1);
    history.contents.insert(2, super::workload::contents(&connection).await);
    assert_eq!(super::checker::check(&history), Ok(()));
}
