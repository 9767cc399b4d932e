//! Each statement is interrupted before and after each of its vnode requests, and must finish after a restart.

use super::*;

impl Fixture {
    /// Stops without a checkpoint, with requests cut off wherever they are. The vnodes live on.
    pub(super) async fn crash_and_restart(&mut self) {
        let inner = &self.mnode.inner;
        inner.stop.send_replace(true);
        let driver = inner.driver.lock().take();
        driver.unwrap().await.unwrap();
        inner.group.close().await.unwrap();
        {
            let mut world = self.vnodes.0.lock();
            (world.steps_left, world.is_hanging) = (None, false);
            let metadata = self.mnode.watch_metadata().borrow().clone();
            for (vgroup, placement) in metadata.placements() {
                let mut voters = world.vgroups.get(&vgroup).into_iter().flat_map(|found| &found.voters);
                assert!(voters.all(|id| placement.is_hosted_on(*id)), "a voter would delete vgroup {vgroup}");
            }
        }
        self.mnode = open(self.dir.path(), &self.vnodes, raft::Replication::default()).await;
    }

    fn is_idle(&self) -> bool {
        self.mnode.pending_ddl(ROOT).is_empty() && self.mnode.inner.view(|view| view.leaving().is_empty())
    }
}

/// Runs `change` on two dnodes that have vgroups 2 and 3, one each.
async fn crash_at_each_step(change: ClusterChange, dead: Option<u32>, expected: &[(u32, u32)]) {
    let expected: BTreeMap<_, _> = expected.iter().map(|&(vgroup, dnode)| (vgroup, vec![dnode])).collect();
    for step in 0.. {
        let mut f = Fixture::new(2, 2, 1).await;
        dead.into_iter().for_each(|id| f.kill(id));
        f.vnodes.0.lock().steps_left = Some(step);
        let statement = f.spawn(change.clone());
        until("it hangs or ends", || {
            f.vnodes.0.lock().is_hanging || (statement.is_finished() && f.is_idle())
        })
        .await;
        let was_interrupted = f.vnodes.0.lock().is_hanging;
        f.crash_and_restart().await;
        until("the work is finished", || f.is_idle()).await;
        assert_eq!(f.layout(), expected, "step {step}");
        f.mnode.close().await.unwrap();
        if !was_interrupted {
            assert!(step >= 2);
            return statement.await.unwrap().unwrap();
        }
    }
}

#[tokio::test]
async fn a_move_resumes() {
    crash_at_each_step(redistribute(2, &[2]), None, &[(2, 2), (3, 2)]).await;
}

#[tokio::test]
async fn a_drain_resumes() {
    crash_at_each_step(drop_dnode(2, false, false), None, &[(2, 1), (3, 1)]).await;
}

#[tokio::test]
async fn a_split_resumes() {
    crash_at_each_step(ClusterChange::SplitVgroup(VgroupId(3)), None, &[(2, 1), (3, 2), (4, 2), (5, 2)])
        .await;
}

#[tokio::test]
async fn the_replacement_of_a_lost_vgroup_resumes() {
    crash_at_each_step(drop_dnode(2, true, true), Some(2), &[(2, 1), (4, 1)]).await;
}

#[tokio::test]
async fn a_leader_balance_resumes() {
    // Two transfers, with a step before and after each.
    for step in 0..4 {
        let mut f = Fixture::new(3, 3, 3).await;
        f.vnodes.0.lock().vgroups.values_mut().for_each(|vgroup| vgroup.voters.sort());
        f.vnodes.0.lock().steps_left = Some(step);
        let _statement = f.spawn(ClusterChange::BalanceLeaders { vgroup: None, database: Some("d".into()) });
        until("it hangs", || f.vnodes.0.lock().is_hanging).await;
        assert_eq!(f.mnode.pending_ddl(ROOT)[0].operation, "balance-leaders");
        f.crash_and_restart().await;
        until("the work is finished", || f.is_idle()).await;
        let leaders = Vec::from_iter(f.vnodes.0.lock().vgroups.values().map(|vgroup| vgroup.voters[0]));
        assert_eq!(set(&leaders).len(), 3, "step {step}");
        f.mnode.close().await.unwrap();
    }
}
