use model::TableKind;

use super::*;

fn child(uid: u64, name: &str, created_at: u64) -> TableEntry {
    let tags: Arc<[Value]> = vec![Value::Int(0)].into();
    let info = TableInfo {
        uid: TableUid(uid),
        name: name.into(),
        kind: TableKind::Child { stable: TableUid(1), tags },
        create_time_ns: 0,
        created_at: Version(created_at),
        ttl_days: 0,
        comment: None,
    };
    TableEntry {
        info: Arc::new(info),
        tags_schema: SchemaVersion(1),
        since: Version(created_at),
        older: vec![],
        dropped_at: None,
    }
}

fn normal(uid: u64, name: &str) -> TableEntry {
    let mut entry = child(uid, name, 1);
    let schema = TableSchema::new(vec![("ts".into(), model::DataType::Timestamp)], vec![]);
    Arc::make_mut(&mut entry.info).kind = TableKind::Normal { schema: Arc::new(schema) };
    entry
}

fn tag_at(tables: &Tables, version: u64) -> Option<Value> {
    tables.entry(TableUid(10))?.tags_at(Version(version)).map(|tags| tags.values[0].clone())
}

#[test]
fn remembers_tags_by_version_and_forgets_them_with_the_log() {
    let mut tables = Tables::default();
    tables.put(child(10, "a", 5));
    for (version, tag) in [(7, 1), (9, 2)] {
        tables.set_tags(TableUid(10), vec![Value::Int(tag)].into(), SchemaVersion(1), Version(version));
    }
    let seen: Vec<_> = [4, 5, 6, 7, 8, 9, 99].map(|v| tag_at(&tables, v)).into();
    let int = |v| Some(Value::Int(v));
    assert_eq!(seen, [None, int(0), int(0), int(1), int(1), int(2), int(2)]);

    assert!(tables.prune(Version(6)).changed.is_empty(), "version 6 still needs the first tags");
    assert_eq!(tables.prune(Version(7)).changed, [TableUid(10)]);
    assert_eq!((tag_at(&tables, 7), tag_at(&tables, 8)), (int(1), int(1)));
    tables.prune(Version(9));
    assert_eq!(tag_at(&tables, 9), int(2));
    assert!(tables.with_history.is_empty());
}

#[test]
fn a_dropped_table_stays_known_until_the_log_has_gone_past_it() {
    let mut tables = Tables::default();
    tables.put(child(10, "a", 5));
    assert_eq!(tables.drop(TableUid(10), Version(8)), Some(TableUid(1)));
    assert_eq!((tables.find("a"), tables.exists(TableUid(10))), (None, false));
    tables.put(child(11, "a", 9));
    assert_eq!(tables.named("a").unwrap().info.uid, TableUid(11));
    assert!(tables.get(TableUid(10)).is_none() && tables.entry(TableUid(10)).is_some());
    assert!(tables.prune(Version(8)).gone.is_empty());
    assert_eq!(tables.prune(Version(9)).gone, [TableUid(10)]);
    assert_eq!((tables.len(), tables.child_count(TableUid(1))), (1, 1));
}

#[test]
fn loaded_tables_are_found_by_name_unless_they_were_dropped() {
    let is_dropped = |uid: u64| uid.is_multiple_of(3);
    for end in 10..25 {
        let mut loader = TablesLoader::new(0);
        for uid in 10..end {
            let dropped_at = is_dropped(uid).then_some(Version(9));
            loader.put(TableEntry { dropped_at, ..child(uid, &format!("t{uid}"), 5) });
        }
        let tables = loader.finish();
        for uid in 10..end {
            let found = tables.find(&format!("t{uid}")).map(|key| key.uid.0);
            assert_eq!(found, (!is_dropped(uid)).then_some(uid), "{uid} of {end}");
            assert!(tables.entry(TableUid(uid)).is_some());
        }
    }
}

/// What is read without the whole entry is what the entry says.
#[test]
fn names_and_super_tables_are_read_from_the_front() {
    let mut tables = Tables::default();
    for entry in [child(10, "a", 5), normal(11, "n"), child(u64::MAX, "née ☃", 6)] {
        let (uid, stable) = (entry.info.uid, entry.stable());
        let name = entry.info.name.clone();
        tables.put(entry);
        assert_eq!(tables.find(&name), Some(TableKey { uid, stable }));
        assert_eq!((tables.name(uid), tables.owner(uid)), (Some(name.as_str()), Some(stable.unwrap_or(uid))));
        let stored = Tables::unpack(&tables.packed(uid).unwrap()).unwrap();
        assert_eq!(stored.info, tables.get(uid).unwrap().info);
    }
    assert_eq!(tables.names().collect::<Vec<_>>(), ["a", "n", "née ☃"]);
    assert_eq!((tables.normal_count(), tables.normal().count()), (1, 1));
    assert!(tables.normal_schema(TableUid(11)).is_some() && tables.normal_schema(TableUid(10)).is_none());
}

#[test]
#[cfg_attr(debug_assertions, should_panic(expected = "a packed table decodes"))]
fn a_table_that_does_not_decode_is_an_internal_error() {
    let mut tables = Tables::default();
    tables.put(child(10, "a", 5));
    assert!(tables.get(TableUid(11)).is_none() && tables.check().is_ok(), "an unknown table is no error");
    tables.entries.packed.insert(TableUid(10), &[0xFF]);
    assert!(tables.name(TableUid(10)).is_none());
    assert_eq!(tables.check().unwrap_err().code(), model::Code::Internal);
}
