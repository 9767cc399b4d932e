//! Runs a history once, and records what a power loss just before each sync would leave.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::common::volume::Volume;
use crate::history::{Acknowledged, Clients, Ledger, Promise, Workload, create_database, violations};
use crate::image::Image;
use crate::support::Server;

/// If the server sends an answer before its sync has ended, the client gets this long to note it.
const SYNC_DURATION: Duration = Duration::from_millis(5);

/// A power loss at one moment of a history.
pub struct Cut {
    image: Image,
    pub acknowledged: Acknowledged,
}

impl Cut {
    /// Starts a server on the image, and returns the promises that it has broken.
    pub fn violations(&self) -> BTreeMap<Promise, String> {
        let dir = tempfile::tempdir().unwrap();
        let volume = self.image.restore(dir.path());
        Server::run(dir, &volume, async |server: &Server| violations(server, &self.acknowledged).await)
    }
}

/// Runs a round of each workload in turn. The cuts begin with the server's first start, and the last one follows the
/// last round. One that equals its predecessor is left out.
pub fn at_every_sync(database_options: &str, rounds: &[Workload]) -> Vec<Cut> {
    let dir = tempfile::tempdir().unwrap();
    let volume = Volume::new(dir.path().to_owned());
    let recorder = Recorder { volume: volume.clone(), ledger: Ledger::default(), cuts: Arc::default() };
    let observer = recorder.clone();
    volume.shadow.observe_syncs(Some(Box::new(move || {
        std::thread::sleep(SYNC_DURATION);
        observer.record();
    })));
    Server::run(dir, &volume, async |server: &Server| {
        let ledger = &recorder.ledger;
        create_database(server, database_options, ledger).await;
        let mut clients = Clients::open(server).await;
        for (index, workload) in rounds.iter().enumerate() {
            if !rounds[..index].contains(workload) {
                workload.prepare(server, &mut clients, ledger).await.unwrap();
            }
            workload.run(&mut clients, ledger).await.unwrap();
        }
        // Before the clients leave, which would roll an open block back.
        volume.shadow.observe_syncs(None);
        recorder.record();
    });
    std::mem::take(&mut *recorder.cuts.lock())
}

#[derive(Clone)]
struct Recorder {
    volume: Volume,
    ledger: Ledger,
    cuts: Arc<Mutex<Vec<Cut>>>,
}

impl Recorder {
    /// No sync takes effect while the observer runs, so the image and the ledger are of the same moment.
    fn record(&self) {
        let mut cuts = self.cuts.lock();
        let image = Image::take(&self.volume, cuts.last().map_or(&Image::default(), |last| &last.image));
        let acknowledged = self.ledger.lock().clone();
        if cuts.last().is_none_or(|last| last.image != image || last.acknowledged != acknowledged) {
            cuts.push(Cut { image, acknowledged });
        }
    }
}
