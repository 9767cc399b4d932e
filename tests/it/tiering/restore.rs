//! Restores into the cold store of the original, which keeps running.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::Connection;

use super::rows::{self, DAY_MS, DAYS, START_MS, assert_only, assert_whole, files, stubs};
use super::site::{Site, assert_undamaged, await_sweep, scrub, total};
use super::store::{EAGER_SWEEPS, Store, entries, is_part, key_of};
use crate::streams::sorted_rows;
use crate::support::{Server, connect, query, tidemark, wait_for};

fn back_up(site: &Site) -> Output {
    site.server.run("backup", &[site.server.scratch().join("backups").to_str().unwrap()])
}

/// A stopped server without a data directory. It will use the store of `site`, and sweep eagerly.
fn empty_copy(site: &Site) -> Server {
    let mut copy = Server::start();
    copy.kill();
    fs::remove_dir_all(copy.data_dir()).unwrap();
    copy.set_variables(site.store.variables(EAGER_SWEEPS));
    copy
}

fn restore(site: &Site, copy: &Server) -> Command {
    let mut command = tidemark();
    command.arg("restore").arg(site.server.scratch().join("backups")).arg("--data-dir").arg(copy.data_dir());
    command.envs(site.store.variables(&[]));
    command
}

fn succeeded(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn failed(output: Output) -> String {
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

async fn store_id(db: &Connection) -> String {
    sorted_rows(db, "SELECT store_id FROM information_schema.ins_tiering").await.remove(0)
}

/// The sizes of the data files and stubs. All are listed before any is measured, so no two of them count that never
/// existed together.
fn data_sizes(dir: &Path) -> Vec<u64> {
    let vnodes = entries(&dir.join("vnode"));
    let paths: Vec<PathBuf> = vnodes.iter().flat_map(|vnode| entries(&vnode.join("data"))).collect();
    paths.iter().filter_map(|path| Some(path.metadata().ok()?.len())).collect()
}

/// Returns what the restore printed, and the most bytes that its data files were seen to take.
async fn watch(mut restore: Command, copy: &Server) -> (String, u64) {
    fs::create_dir(copy.data_dir()).unwrap();
    let mut child = restore.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut peak = 0;
    while child.try_wait().unwrap().is_none() {
        peak = data_sizes(&copy.data_dir().join(".restoring")).iter().sum::<u64>().max(peak);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    (succeeded(child.wait_with_output().unwrap()), peak)
}

pub async fn a_drill_needs_no_room_for_remote_files_and_keeps_to_its_prefix(store: Store) {
    let site = Site::moved(store, &[]).await;
    rows::create(&site.db, "e", "SS_KEEPLOCAL 1d").await;
    rows::create(&site.db, "hot", "").await;
    let file_bytes = data_sizes(&site.server.data_dir()).into_iter().max().unwrap();
    query(&site.db, "INSERT INTO d.c0 VALUES (now, 0, 'in a file')").await;
    for sql in ["SSMIGRATE DATABASE e", "FLUSH DATABASE d", "INSERT INTO d.c1 VALUES (now, 0, 'in the WAL')"]
    {
        query(&site.db, sql).await;
    }
    succeeded(back_up(&site));
    let (live_id, live_keys) = (store_id(&site.db).await, site.store.keys());
    assert!(live_keys.iter().all(|key| key.starts_with(&format!("{live_id}/"))), "{live_id} {live_keys:?}");

    // The files that were remote are so again, and the disk has held at most one of them.
    let mut copy = empty_copy(&site);
    let mut command = restore(&site, &copy);
    command.arg("--to-cold-store");
    let (report, peak) = watch(command, &copy).await;
    let local_bytes = data_sizes(&copy.data_dir()).iter().sum::<u64>();
    assert!(peak <= local_bytes + file_bytes, "peak={peak} local={local_bytes} file={file_bytes}");
    assert_eq!((files(&copy).len(), stubs(&copy).len()), (3 * DAYS, 2 * DAYS));
    succeeded(tidemark().arg("verify").arg(copy.data_dir()).output().unwrap());

    // The copy has the same rows, in objects of its own that its sweeps keep.
    copy.start_again();
    let db = connect(&copy).await;
    let prefix = format!("{}/", store_id(&db).await);
    assert!(report.contains(&format!("/{prefix}")), "{prefix} {report}");
    await_sweep(&db, "in use: 4, unused: 0").await;
    for database in ["d", "e", "hot"] {
        let sql = format!("SELECT tbname, * FROM {database}.m");
        assert!(sorted_rows(&db, &sql).await == sorted_rows(&site.db, &sql).await, "{database}");
    }
    scrub(&db, "SCRUB WITH OBJECTS").await;
    assert_undamaged(&db, &[&copy]).await;
    assert_eq!(total(&db, "uploaded_bytes").await, 0);

    // It deletes its own objects, and nothing outside its prefix has changed.
    query(&db, "DROP DATABASE d").await;
    query(&db, "DROP DATABASE e").await;
    let is_swept = || async { !site.store.parts().iter().any(|key| key.starts_with(&prefix)) };
    wait_for("the copy has deleted its objects", is_swept).await;
    assert_eq!(
        Vec::from_iter(site.store.keys().into_iter().filter(|key| !key.starts_with(&prefix))),
        live_keys
    );
    assert_whole(&site.db).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_in_a_directory_keeps_to_its_prefix() {
    a_drill_needs_no_room_for_remote_files_and_keeps_to_its_prefix(Store::directory()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_point_in_time_is_restored_into_the_store_of_a_configuration_file() {
    let site = Site::moved(Store::directory(), &[]).await;
    succeeded(back_up(&site));
    query(&site.db, &format!("DELETE FROM d.c0 WHERE ts < {}", START_MS + DAY_MS)).await;
    let until = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos().to_string();
    query(&site.db, "DROP TABLE d.c1").await;
    rows::create(&site.db, "later", "SS_KEEPLOCAL 1d").await;
    succeeded(back_up(&site));

    let mut copy = empty_copy(&site);
    let config = site.server.scratch().join("restore.toml");
    fs::write(&config, format!("[tiering]\nurl = '{}'\n", site.store.root().display())).unwrap();
    let mut command = restore(&site, &copy);
    command.env_remove("TIDEMARK_TIERING_URL").args(["--to-cold-store", "--until", until.as_str()]);
    assert!(failed(command.output().unwrap()).contains("--config"));
    succeeded(command.arg("--config").arg(config).output().unwrap());
    assert_eq!((stubs(&copy).len(), site.store.parts().len()), (DAYS, 2 * DAYS));
    copy.start_again();
    assert_only(&connect(&copy).await, |table, ts| table != 0 || ts >= START_MS + DAY_MS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_backup_is_restored_into_the_store() {
    let site = Site::empty(Store::directory(), &[], &[]).await;
    rows::create(&site.db, "lost", "SS_KEEPLOCAL 1d").await;
    query(&site.db, "SSMIGRATE DATABASE lost").await;
    site.store.remove(&site.store.parts()[0]);
    rows::create(&site.db, "d", "SS_KEEPLOCAL 1d").await;
    query(&site.db, "SSMIGRATE DATABASE d").await;
    assert!(failed(back_up(&site)).contains("database lost"));

    let mut copy = empty_copy(&site);
    succeeded(restore(&site, &copy).args(["--to-cold-store", "--allow-partial"]).output().unwrap());
    assert_eq!((files(&copy).len(), stubs(&copy).len()), (DAYS, DAYS));
    copy.start_again();
    assert_whole(&connect(&copy).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_fails_half_way_names_the_prefix_of_its_objects() {
    let site = Site::moved(Store::directory(), &[]).await;
    succeeded(back_up(&site));
    let (root, live_keys) = (site.store.root(), site.store.keys());
    let last_bytes = root.join(key_of(&stubs(&site.server)[DAYS - 1])).metadata().unwrap().len();
    let mut paths = vec![site.server.scratch().join("backups")];
    while let Some(path) = paths.pop() {
        paths.extend(entries(&path));
        if path.metadata().unwrap().len() == last_bytes {
            fs::remove_file(path).unwrap();
        }
    }

    let copy = empty_copy(&site);
    let error = failed(restore(&site, &copy).arg("--to-cold-store").output().unwrap());
    assert!(!copy.data_dir().exists());
    let named = error.split_once("has left objects below ").unwrap().1.split_once(';').unwrap().0;
    assert!(entries(Path::new(named)).iter().any(|path| is_part(path.to_str().unwrap())), "{error}");
    fs::remove_dir_all(named).unwrap();
    assert_eq!(site.store.keys(), live_keys);
}

#[tokio::test(flavor = "multi_thread")]
async fn files_stay_local_without_the_flag_or_if_they_are_small_and_the_prefix_is_named() {
    let site = Site::moved(Store::directory(), &[]).await;
    succeeded(back_up(&site));
    for (args, bytes_min) in [(&[][..], "1"), (&["--to-cold-store"][..], "1000000")] {
        let (mut copy, keys) = (empty_copy(&site), site.store.keys());
        let mut command = restore(&site, &copy);
        command.args(args).env("TIDEMARK_TIERING_FILE_BYTES_MIN", bytes_min);
        let report = succeeded(command.output().unwrap());
        assert_eq!((files(&copy).len(), stubs(&copy).len(), site.store.keys()), (DAYS, 0, keys));
        copy.start_again();
        let prefix = format!(" {}/ ", store_id(&connect(&copy).await).await);
        assert!(report.contains(&prefix), "{prefix} {report}");
    }
}
