use std::collections::BTreeMap;

use model::ServiceReader;

use super::*;
use crate::state::{AlertOffsets, ClusterCommand};

const FIRST: VgroupId = VgroupId(2);
const SECOND: VgroupId = VgroupId(3);

#[test]
fn an_integration_reads_from_its_creation_until_its_backlog_is_dropped() {
    let mut db = Fixture::new();
    let start = vec![StartOffset { topic: "t".into(), vgroup: FIRST, version: 7 }];
    db.create(ROOT, Integration { start, disabled_ms: Some(0), ..integration(1) }).unwrap();
    let topic = db.0.catalog.topic("t").unwrap().id;
    let reader = |start| [ServiceReader::Group { topic, group: id(1).group(), start: Version(start) }];
    assert_eq!(db.0.service_readers(FIRST), reader(7));
    assert_eq!(db.0.service_readers(SECOND), reader(0));
    db.change(ROOT, IntegrationChange::DropBacklog { id: id(1), revision: 1 }).unwrap();
    assert!(db.0.service_readers(FIRST).is_empty());
}

#[test]
fn an_alert_holds_everything_until_its_offsets_arrive_and_nothing_once_it_is_dropped() {
    let mut db = Fixture::new();
    db.finish(create_topic("_alert.a")).unwrap();
    let topic = db.0.catalog.topic("_alert.a").unwrap().id;
    let reader = |from| [ServiceReader::Alert { topic, from: Version(from) }];
    assert_eq!(db.0.service_readers(SECOND), reader(0));

    let by_vgroup = BTreeMap::from([(FIRST, Version(7))]);
    let store = Command::CheckpointAlerts { offsets: BTreeMap::from([(topic, AlertOffsets { by_vgroup })]) };
    db.run(store.clone()).unwrap();
    assert_eq!(db.0.service_readers(FIRST), reader(7));
    assert!(db.0.service_readers(SECOND).is_empty());

    // The children of a split are held before the alert has reached them.
    db.finish(Command::Cluster(ClusterCommand::Split { vgroup: FIRST })).unwrap();
    assert_eq!(db.0.service_readers(FIRST), reader(7));
    assert_eq!(db.0.service_readers(VgroupId(4)), reader(0));

    let mut restored = db.0.clone();
    restored.restore(&BTreeMap::new(), 0);
    assert_eq!(restored.service_readers(FIRST), reader(0));

    db.finish(drop_topic("_alert.a")).unwrap();
    assert!(db.0.service_readers(FIRST).is_empty());
    db.run(store).unwrap();
    assert!(db.0.alert_offsets.is_empty());
}
