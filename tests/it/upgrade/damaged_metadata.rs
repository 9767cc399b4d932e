//! In both encodings of metadata, `serve` and `verify` report the same damaged metadata, and no data file is deleted.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::fixture::{Fixture, verify};

const FIXTURES: [&str; 2] = ["format-1", "format-9"];
/// The vgroup of `trimmed_a`, whose log cannot rebuild its checkpoint.
const TRIMMED: &str = "vnode/4";

/// Flips a bit in every occurrence of `text`: free pages hold older copies.
fn flip(bytes: &[u8], text: &str) -> Vec<u8> {
    let bit = |at: usize| u8::from(bytes[at..].starts_with(text.as_bytes()));
    let flipped: Vec<_> = bytes.iter().enumerate().map(|(at, byte)| byte ^ bit(at)).collect();
    assert!(flipped != bytes, "{text} not found");
    flipped
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

#[test]
fn damaged_checkpoint_with_a_trimmed_log_takes_the_vgroup_offline() {
    for (turn, fixture) in FIXTURES.map(Fixture::named).iter().enumerate() {
        let mut server = fixture.unpack();
        let [path, data] = ["checkpoint.redb", "data"].map(|name| server.data_dir().join(TRIMMED).join(name));
        let (intact, before) = (fs::read(&path).unwrap(), files(&data));
        // An empty or missing file has no format, so each is tried with one fixture.
        let no_content = (turn == 0).then(Vec::new);
        for damaged in [Some(flip(&intact, "Rotterdam")), Some(flip(&intact, ".parquet")), no_content] {
            damaged.as_ref().map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
            server.start_again();
            let refusal = server.sql_error("SELECT * FROM trimmed_a.ports");
            server.kill();
            for report in [refusal, verify(&server).unwrap_err()] {
                assert!(report.contains("0x6f01") && report.contains(path.to_str().unwrap()), "{report}");
            }
            assert!(files(&data) == before && fs::read(&path).ok() == damaged);
        }
        fs::write(&path, intact).unwrap();
        server.start_again();
        assert!(
            server.sql("SELECT town, SUM(v) FROM trimmed_a.ports GROUP BY town").contains("Rotterdam,10")
        );
    }
}

#[test]
fn damaged_checkpoint_with_a_complete_log_is_rebuilt() {
    for fixture in FIXTURES.map(Fixture::named) {
        let mut server = fixture.unpack();
        for vgroup in [2, 3] {
            let path = server.data_dir().join(format!("vnode/{vgroup}/checkpoint.redb"));
            fs::write(&path, flip(&fs::read(&path).unwrap(), ".parquet")).unwrap();
            assert!(verify(&server).unwrap_err().contains(path.to_str().unwrap()));
        }
        server.start_again();
        fixture.assert_answers(&server, "sql");
        assert!(server.terminate().success());
        verify(&server).unwrap();
    }
}

#[test]
fn unusable_snapshot_and_unknown_vgroup_fail_serve_and_verify() {
    for fixture in FIXTURES.map(Fixture::named) {
        let mut server = fixture.unpack();
        let dir = server.data_dir();
        let mut assert_both_name = |path: &Path| {
            for report in [verify(&server).unwrap_err(), server.try_start_again().unwrap_err()] {
                assert!(report.contains(path.to_str().unwrap()), "{report}");
            }
        };
        let snapshot = dir.join("mnode/mnode.snapshot");
        let intact = fs::read(&snapshot).unwrap();
        fs::write(&snapshot, flip(&intact, "reader_a")).unwrap();
        assert_both_name(&snapshot);
        fs::write(&snapshot, intact).unwrap();

        let unknown = dir.join("vnode/99");
        fs::create_dir(&unknown).unwrap();
        assert_both_name(&unknown);
        fs::remove_dir(&unknown).unwrap();

        fs::remove_file(&snapshot).unwrap();
        let log = files(&dir.join("mnode/wal"));
        fs::remove_file(log.keys().find(|path| path.extension().is_some_and(|e| e == "log")).unwrap())
            .unwrap();
        assert_both_name(&snapshot);
    }
}
