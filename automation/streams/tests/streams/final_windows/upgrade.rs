//! A stream of release 0.4.0, which has stored no horizons.

use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use stored_types::pb::mnode as pb;
use streams::StreamSupervisor;

use super::{DAILY, Fixture, Meters, SHARED};

impl Meters {
    /// Restarts without the horizons, and without the fields of the stream that release 0.4.0 did not store.
    async fn restart_without_horizons(self) -> Self {
        self.f.sql("DROP DATABASE _executor").await;
        let dir = self.f.close().await;
        edit_stream(&dir.path().join("mnode/mnode.snapshot"), |stream| {
            stream.keep_changed_ns = 0;
            let progress = stream.progress.as_mut().unwrap();
            (progress.hold, progress.final_until) = (None, None);
        });
        let f = Fixture::open(dir, Arc::new(wal::StdDisk), |_| {}).await;
        f.engine.clock().end_grace();
        Self { f, start_ms: self.start_ms }
    }
}

/// Changes `st` in a snapshot of the mnode, which has a magic number, a format and a checksum before its body.
fn edit_stream(snapshot: &Path, edit: impl FnOnce(&mut pb::Stream)) {
    let bytes = std::fs::read(snapshot).unwrap();
    let (magic, format) = (&bytes[..8], &bytes[8..12]);
    let mut stored = pb::Snapshot::decode(&bytes[16..]).unwrap();
    edit(stored.state.as_mut().unwrap().streams.as_mut().unwrap().by_name.get_mut("st").unwrap());
    let body = stored.encode_to_vec();
    let checksum = crc32fast::hash(&[format, body.as_slice()].concat()).to_le_bytes();
    std::fs::write(snapshot, [magic, format, checksum.as_slice(), body.as_slice()].concat()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_stream_stores_its_first_horizons_and_rewrites_no_result() {
    for window in [DAILY, SHARED, "PARTITION BY tbname, k SESSION(ts, 13h)"] {
        let m = Meters::new().await;
        m.create("", "INCREASE(v)", window).await;
        m.write("a", &[(-20, 6, 100), (-20, 9, 101), (-3, 6, 150), (-3, 9, 151), (-2, 6, 155)]).await;
        m.run().await;
        // In that release, expiry waited for no stream.
        m.expire_paused(-5).await;
        m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
        assert_eq!(m.run().await, "1:1 1:50 2:4", "{window}");

        let m = m.restart_without_horizons().await;
        assert_eq!(m.f.engine.metadata().stream("st").unwrap().keep_changed_ns, 0);
        assert_eq!(m.status("final_until").await, "", "{window}");
        let (changes, mut supervisor) =
            (m.status("final_changes").await, StreamSupervisor::start(&m.f.engine));
        m.f.await_rows("SELECT COUNT(final_until) FROM information_schema.ins_streams", &["1"]).await;
        supervisor.stop().await;
        assert_eq!([m.run().await, m.status("final_changes").await], ["1:1 1:50 2:4", &changes], "{window}");
        m.expire("STABLE raw.m", -1).await;
        m.write("a", &[(0, 0, 160)]).await;
        assert_eq!(m.run().await, "1:1 1:50 2:4 2:5", "{window}");
    }
}
