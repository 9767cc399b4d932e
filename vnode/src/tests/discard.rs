//! Giving up damaged data files.

use model::Code;
use store::bucket_in_name;

use super::cluster::Cluster;
use super::*;

async fn write_file(vnode: &Arc<Vnode>, written: &[(&str, i64, i32)]) {
    vnode.write(rows(written, Some(1))).await.unwrap();
    vnode.flush().await.unwrap();
}

async fn inspect(vnode: &Vnode) -> Vec<InspectedFile> {
    vnode.inspect_bucket(bucket_in_name(&vnode.data_files()[0].name).unwrap()).await.unwrap()
}

/// The table, the count and the times of what a file held.
fn lost(file: &InspectedFile) -> Vec<(&str, Option<u64>, i64, i64)> {
    let rows = file.lost.iter().flatten();
    Vec::from_iter(rows.map(|rows| {
        (rows.table.as_str(), rows.count, rows.time.first - START_MS, rows.time.last_inclusive - START_MS)
    }))
}

#[tokio::test]
async fn a_lone_replica_loses_only_the_file_even_if_it_crashes() {
    for (is_missing, crashes) in [(false, false), (false, true), (true, false), (true, true)] {
        let (dir, time) = (tempfile::tempdir().unwrap(), clock());
        let vnode = open(dir.path(), &time).await;
        with_meter(&vnode).await;
        write_file(&vnode, &[("a", 1, 1), ("a", 2, 1)]).await;
        write_file(&vnode, &[("a", 2, 2), ("a", 3, 2), ("b", 5, 2)]).await;
        let path = dir.path().join("data").join(&vnode.data_files()[1].name);
        vnode.close().await.unwrap();
        drop(vnode);
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[10] ^= 1;
        if is_missing { std::fs::remove_file(&path) } else { std::fs::write(&path, &bytes) }.unwrap();

        let mut vnode = open(dir.path(), &time).await;
        let files = inspect(&vnode).await;
        let expected = match is_missing {
            true => [("a", None, 2, 5), ("b", None, 2, 5)],
            false => [("a", Some(2), 2, 3), ("b", Some(1), 5, 5)],
        };
        assert_eq!(lost(&files[1]), expected);
        assert!(files[0].lost.is_none() && vnode.damage().is_some());
        assert_eq!((files[1].owner.as_str(), files[1].rows), ("meter", 3));
        assert_eq!(files[1].intact_rows, 1, "the older file has one row in its time range");

        vnode.write(rows(&[("b", 4, 3)], Some(1))).await.unwrap();
        assert_eq!(inspect(&vnode).await[1].intact_rows, 2, "rows in memory count too");
        let discard = Discard { owner: METER, file: files[1].file.clone(), deleted_tables: None };
        vnode.discard_files(discard.clone()).await.unwrap();
        if crashes {
            crash(vnode).await;
            vnode = open(dir.path(), &time).await;
        }
        assert_eq!(vnode.discard_files(discard).await.unwrap_err().code(), Code::Conflict);
        vnode.flush().await.unwrap();
        vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
        assert_eq!(scan(&vnode).await, [row("a", 1, 1), row("a", 2, 1), row("b", 4, 3)]);
        assert!(vnode.damage().is_none() && !path.exists());
        assert_eq!(
            std::fs::read(path.with_extension("parquet.discarded")).ok(),
            (!is_missing).then_some(bytes)
        );
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_restore_keeps_a_file_that_cannot_be_opened_only_if_asked() {
    for damage in ["missing", "length", "footer"] {
        let (dir, time) = (tempfile::tempdir().unwrap(), clock());
        let vnode = open(dir.path(), &time).await;
        with_meter(&vnode).await;
        write_file(&vnode, &[("a", 1, 1)]).await;
        write_file(&vnode, &[("a", 2, 2)]).await;
        vnode.write(rows(&[("a", 3, 3)], Some(1))).await.unwrap();
        let path = dir.path().join("data").join(&vnode.data_files()[1].name);
        crash(vnode).await;
        let mut bytes = std::fs::read(&path).unwrap();
        match damage {
            "length" => bytes.truncate(10),
            _ => *bytes.last_mut().unwrap() ^= 1,
        }
        if damage == "missing" { std::fs::remove_file(&path) } else { std::fs::write(&path, &bytes) }
            .unwrap();

        let disk: Arc<dyn wal::Disk> = Arc::new(wal::StdDisk);
        let request = |keeps_damaged_files| crate::VnodeRestore {
            vgroup: model::VgroupId(2),
            database: Arc::new(database(1)),
            source: raft::RestoreSource {
                dir: dir.path().to_owned(),
                later_logs: Vec::new(),
                until: None,
                now_ns: START_NS,
            },
            used_next: model::Version::ZERO,
            epoch: model::Epoch(9),
            keeps_damaged_files,
        };
        assert_eq!(crate::restore(&disk, &request(false)).unwrap_err().code(), Code::Damaged, "{damage}");
        crate::restore(&disk, &request(true)).unwrap();

        let vnode = open(dir.path(), &time).await;
        let file = inspect(&vnode).await.into_iter().find(|file| file.lost.is_some()).unwrap().file;
        vnode.discard_files(Discard { owner: METER, file, deleted_tables: None }).await.unwrap();
        assert_eq!(scan(&vnode).await, [row("a", 1, 1), row("a", 3, 3)], "{damage}");
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn replicas_with_different_files_lose_the_same_rows() {
    let cluster = Cluster::start(database(1)).await;
    let (leader_node, leader) = cluster.leader().await;
    write_file(&leader, &[("a", 1, 1), ("a", 2, 1)]).await;
    write_file(&leader, &[("a", 2, 2), ("a", 3, 2)]).await;
    leader.write(rows(&[("a", 4, 3), ("b", 2, 3)], Some(1))).await.unwrap();
    cluster.converge().await;
    cluster.other_than(leader_node).1.flush().await.unwrap();

    let InspectedFile { file, .. } = inspect(&leader).await.remove(1);
    let deleted_tables = Some(vec![leader.data_files()[1].first_table]);
    leader.discard_files(Discard { owner: METER, file, deleted_tables }).await.unwrap();
    cluster.converge().await;
    for vnode in cluster.vnodes.values() {
        assert_eq!(scan(vnode).await, [row("a", 1, 1), row("a", 4, 3), row("b", 2, 3)]);
    }
    assert_eq!(leader.data_files().len(), 1);
    cluster.stop().await;
}
