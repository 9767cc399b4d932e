//! Backups that lack a vgroup.

use model::backup::{Database, Group};

use super::*;

const FILES: [&str; 3] = ["mnode/wal", "vnode/2/data", "vnode/3/data"];

/// Database `a` has vgroup 2, and `b` has 3.
fn server(taken_ns: i64, damaged: Option<&'static str>) -> Server {
    let mut server = Server::new(taken_ns, &FILES.map(|path| (path, path.as_bytes())));
    server.listing.groups = Vec::from_iter((1..=3).map(|id| Group { id, ..Group::default() }));
    let database = |name: &str, vgroup| Database { name: name.to_owned(), vgroups: vec![vgroup] };
    server.listing.databases = vec![database("a", 2), database("b", 3)];
    Server { damaged, ..server }
}

#[tokio::test]
async fn a_damaged_vgroup_is_left_out_and_named() {
    let repository = repository(bucket());
    let created = back_up(&repository, &server(10, Some(FILES[1]))).await.unwrap();
    let listing = created.backup.listing();
    assert_eq!(Vec::from_iter(listing.missing.iter().map(ToString::to_string)), ["vgroup 2 of database a"]);
    assert!(listing.group(2).is_none() && listing.has_database("b") && !listing.has_database("a"));
    assert_eq!(created.written_bytes, created.backup.bytes());
    let restored = restore(&repository, created.backup.id()).await.unwrap();
    assert_eq!(Vec::from_iter(restored.keys().map(String::as_str)), [FILES[0], FILES[2]]);

    // The metadata is never left out, and nothing is for a server that does not allow it.
    let mut strict = server(20, Some(FILES[1]));
    strict.listing.databases.clear();
    for failing in [server(20, Some(FILES[0])), strict] {
        assert_eq!(back_up(&repository, &failing).await.unwrap_err().code(), Code::Damaged);
    }
}

#[tokio::test]
async fn a_lost_object_costs_only_its_vgroup_and_an_outage_fails_the_backup() {
    let repository = repository(bucket());
    let failing = |taken_ns, code| Server { fault: Some(code), ..server(taken_ns, Some(FILES[1])) };
    let created = back_up(&repository, &failing(10, Code::ColdObjectLost)).await.unwrap();
    assert_eq!(Vec::from_iter(created.backup.listing().missing.iter().map(|missing| missing.vgroup)), [2]);
    let outage = back_up(&repository, &failing(20, Code::ColdStoreUnavailable)).await.unwrap_err();
    assert_eq!(outage.code(), Code::ColdStoreUnavailable);
}

#[tokio::test]
async fn only_a_partial_manifest_has_the_format_that_older_releases_refuse() {
    let repository = repository(bucket());
    for (taken_ns, damaged, parts) in [
        (10, None, [r#""format":1,"content""#, r#""databases":[{"name":"a","vgroups":[2]},"#]),
        (
            20,
            Some(FILES[1]),
            [r#""format":2,"content""#, r#""missing":[{"vgroup":2,"database":"a","reason":"#],
        ),
    ] {
        let id = back_up(&repository, &server(taken_ns, damaged)).await.unwrap().backup.id();
        let bytes = repository.store.get(&id.path(), 1 << 20).await.unwrap().unwrap();
        let text = String::from_utf8_lossy(&bytes);
        assert!(parts.iter().all(|part| text.contains(*part)), "{text}");
    }
}

#[tokio::test]
async fn pruning_keeps_the_last_backup_of_what_is_missing() {
    let repository = repository(bucket());
    let (a, b) = (Some(FILES[1]), Some(FILES[2]));
    let rounds: [(_, &[i64]); 6] =
        [(None, &[1]), (None, &[2]), (a, &[2, 3]), (a, &[2, 4]), (b, &[4, 5]), (None, &[6])];
    for (taken_ns, (damaged, kept)) in (1..).zip(rounds) {
        back_up(&repository, &server(taken_ns, damaged)).await.unwrap();
        repository.prune(ONE).await.unwrap();
        let ids = repository.ids().await.unwrap();
        assert_eq!(Vec::from_iter(ids.iter().map(|id| id.taken_ns)), kept);
        for id in ids {
            restore(&repository, id).await.unwrap();
        }
    }
}
