//! The members of a real mnode group follow the state.

use raft::{Network, Replication};

use super::*;
use crate::node::failover_tests::{Wire, Wires};
use crate::state::ClusterCommand;

struct Nodes {
    mnodes: BTreeMap<u32, Mnode>,
    vnodes: Arc<FakeVnodes>,
    wires: Arc<Wires>,
    dir: TempDir,
}

impl Nodes {
    async fn new(count: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut nodes = Self { mnodes: BTreeMap::new(), vnodes: Arc::default(), wires: Arc::default(), dir };
        nodes.start(1).await;
        nodes.mnodes[&1].init_cluster(7, "n1").await.unwrap();
        for id in 2..=count {
            nodes.join(id).await;
        }
        nodes
    }

    async fn start(&mut self, id: u32) {
        let dnode = DnodeId(id);
        let network = Network::start(dnode, Arc::new(Wire(dnode, Arc::clone(&self.wires))), id.into());
        network.set_peers((1..=4).filter(|peer| *peer != id).map(DnodeId).collect());
        self.wires.networks.lock().insert(dnode, Arc::clone(&network));
        let replication = Replication { network: Some(network), initial_voters: ids(&[1]) };
        self.mnodes.insert(id, open(&self.dir.path().join(id.to_string()), &self.vnodes, replication).await);
    }

    async fn join(&mut self, id: u32) {
        self.set_online(id, false);
        assert_eq!(self.leader().await.register_dnode(None, &format!("n{id}")).await.unwrap(), DnodeId(id));
        self.start(id).await;
        self.set_online(id, true);
    }

    fn set_online(&self, id: u32, is_online: bool) {
        for dead in [&mut self.vnodes.0.lock().offline, &mut *self.wires.isolated.lock()] {
            if is_online {
                dead.remove(&DnodeId(id))
            } else {
                dead.insert(DnodeId(id))
            };
        }
    }

    fn find_leader(&self) -> Option<&Mnode> {
        let mut online =
            self.mnodes.iter().filter(|(id, _)| !self.wires.isolated.lock().contains(&DnodeId(**id)));
        online.find(|(_, mnode)| mnode.inner.lead().is_ok()).map(|(_, mnode)| mnode)
    }

    async fn leader(&self) -> &Mnode {
        until("a leader", || self.find_leader().is_some()).await;
        self.find_leader().unwrap()
    }

    /// Follows redirects, as the engine does.
    async fn run(&self, change: ClusterChange) -> Result<(), Code> {
        for _ in 0..10 {
            match self.leader().await.change_cluster(ROOT, change.clone()).await.map_err(|error| error.code())
            {
                Err(Code::NotLeader) => {}
                outcome => return outcome,
            }
        }
        Err(Code::NotLeader)
    }

    async fn await_members(&self, voters: &[u32], learners: &[u32]) {
        let matches =
            |status: &raft::Status| status.voters == ids(voters) && status.learners == ids(learners);
        let what = format!("voters {voters:?} and learners {learners:?}");
        until(&what, || self.find_leader().is_some_and(|leader| matches(&leader.status().borrow()))).await;
    }
}

#[tokio::test]
async fn three_online_dnodes_become_mnodes_and_statements_change_them() {
    let mut nodes = Nodes::new(2).await;
    nodes.await_members(&[1], &[2]).await;
    nodes.set_online(2, false);
    nodes.join(3).await;
    nodes.await_members(&[1], &[2, 3]).await;
    assert_eq!(nodes.run(ClusterChange::CreateMnode(DnodeId(2))).await, Err(Code::DnodeOffline));
    nodes.set_online(2, true);
    nodes.await_members(&[1, 2, 3], &[]).await;
    nodes.join(4).await;
    nodes.await_members(&[1, 2, 3], &[4]).await;

    // The leader demotes itself, and the next one leaves the choice of a successor to the operator.
    nodes.run(ClusterChange::DropMnode(DnodeId(1))).await.unwrap();
    nodes.await_members(&[2, 3], &[1, 4]).await;
    nodes.run(ClusterChange::CreateMnode(DnodeId(4))).await.unwrap();
    nodes.await_members(&[2, 3, 4], &[1]).await;

    // A dead mnode is replaced, and the other two cannot be dropped before that.
    nodes.set_online(4, false);
    assert_eq!(nodes.run(ClusterChange::DropMnode(DnodeId(2))).await, Err(Code::DnodeOffline));
    nodes.run(drop_dnode(4, true, false)).await.unwrap();
    nodes.await_members(&[1, 2, 3], &[]).await;
}

#[tokio::test]
async fn the_only_mnode_hands_over_its_role_and_replicas_when_it_is_dropped() {
    let nodes = Nodes::new(2).await;
    nodes.leader().await.create_database(ROOT, database_spec("d", 2, 1)).await.unwrap();
    nodes.run(drop_dnode(1, false, false)).await.unwrap();
    nodes.await_members(&[2], &[]).await;
    assert!(nodes.vnodes.0.lock().vgroups.values().all(|vgroup| vgroup.voters == ids(&[2])));
}

#[tokio::test]
async fn a_dnode_that_joins_replaces_a_lost_mnode() {
    let mut nodes = Nodes::new(3).await;
    nodes.await_members(&[1, 2, 3], &[]).await;
    nodes.set_online(3, false);
    nodes.run(drop_dnode(3, true, false)).await.unwrap();
    nodes.await_members(&[1, 2], &[]).await;
    nodes.join(4).await;
    nodes.await_members(&[1, 2, 4], &[]).await;

    // A script that adds the mnode itself still works.
    assert_eq!(nodes.run(ClusterChange::CreateMnode(DnodeId(4))).await, Ok(()));
    assert_eq!(nodes.run(ClusterChange::CreateMnode(DnodeId(2))).await, Err(Code::MnodeExists));
}

#[tokio::test]
async fn a_leaving_mnode_votes_until_its_successor_can() {
    let mut nodes = Nodes::new(3).await;
    nodes.await_members(&[1, 2, 3], &[]).await;
    nodes.join(4).await;
    nodes.await_members(&[1, 2, 3], &[4]).await;

    // DROP DNODE has chosen a successor whose failure was not detected yet.
    nodes.set_online(4, false);
    let leader = &nodes.leader().await.inner;
    let drain =
        ClusterCommand::DrainDnode { dnode: DnodeId(3), successor: Some(DnodeId(4)), lost: BTreeMap::new() };
    leader.submit_cluster(drain).await.unwrap();
    assert_eq!(leader.view(|view| view.next_voters(&ids(&[1, 2, 3]))), ids(&[1, 2, 3]));
    let causes = leader.waiting_causes();
    assert!(causes.values().any(|cause| cause.contains("offline: dnode=4")), "{causes:?}");

    nodes.set_online(4, true);
    nodes.await_members(&[1, 2, 4], &[]).await;
}

#[tokio::test]
async fn finalization_is_void_once_another_leader_may_have_let_a_node_join() {
    let mut nodes = Nodes::new(3).await;
    nodes.await_members(&[1, 2, 3], &[]).await;
    let first = nodes.leader().await.clone();
    let (first_id, running) = (first.status().borrow().leader, first.clone());
    nodes.vnodes.0.lock().hold_raised = true;
    let statement =
        tokio::spawn(async move { running.change_cluster(ROOT, ClusterChange::FinalizeUpgrade).await });
    until("all have raised their format", || nodes.vnodes.0.lock().raised.len() == 3).await;

    // An old node joins at another leader, and the first one leads again before it hears the replies.
    first.transfer_leader(None).await.unwrap();
    until("it has stepped down", || first.inner.lead().is_err()).await;
    nodes.vnodes.0.lock().old.insert(DnodeId(4));
    nodes.join(4).await;
    nodes.await_members(&[1, 2, 3], &[4]).await;
    nodes.leader().await.transfer_leader(first_id).await.unwrap();
    until("it leads again", || first.inner.lead().is_ok()).await;
    nodes.vnodes.0.lock().hold_raised = false;
    statement.await.unwrap().unwrap_err();
    assert_eq!(nodes.run(ClusterChange::FinalizeUpgrade).await, Err(Code::UpgradeNotFinalized));

    nodes.vnodes.0.lock().old.clear();
    nodes.run(ClusterChange::FinalizeUpgrade).await.unwrap();
    assert_eq!(nodes.vnodes.0.lock().raised.len(), 4);
    let is_raised = |mnode: &Mnode| mnode.inner.options.level.get() == model::ClusterLevel::NEWEST;
    until("every replica has the level", || nodes.mnodes.values().all(is_raised)).await;
}
