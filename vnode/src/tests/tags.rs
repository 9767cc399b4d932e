//! Conditions on tags: what the index of tags finds is what a look at every child finds, whatever has changed.

use std::collections::BTreeMap;

use model::{ColumnDef, SchemaVersion};
use query::parser::parse_expr;
use query::plan::{Session, plan_delete};
use query::source::{Relation, RelationKind, TableFilter, TableListRequest};
use rand::seq::IndexedRandom as _;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::checkpoint::Snapshot;
use crate::record::SchemaChange;
use crate::scan::{Candidates, Directory};

/// `SEEDS=n` runs that many.
const SEEDS: u64 = 3;
const STEPS: usize = 60;

/// Conditions of every kind that the dialect has for tags; `grid` comes and goes.
const CONDITIONS: [&str; 16] = [
    "zone = 3",
    "zone IN (1, 4, 77)",
    "zone >= 2 AND zone < 5",
    "zone BETWEEN 1 AND 2 OR zone = 6",
    "zone <> 3",
    "zone IS NULL",
    "zone = 3 AND name = 'z3'",
    "name IN ('z1', 'z2', '') AND zone > 1",
    "name LIKE 'z%' AND zone + 1 = 4",
    "name > 'z3'",
    "name IS NOT NULL AND NOT zone = 2",
    "zone = 1 OR name = 'z2'",
    "zone = 2 AND tbname <> 'd4'",
    "tbname IN ('d1', 'd2', 'd30') AND zone = 1",
    "zone = 1 AND zone = 2",
    "zone * 2 = 4 AND char_length(name) = 2",
];

fn filter(stable: &Arc<StableInfo>, condition: &str) -> TableFilter {
    let kind = RelationKind::Stable(Arc::clone(stable));
    let relation = Relation { database: Arc::new(database(1)), kind, vnodes: vec![] };
    let plan = plan_delete(Some(&parse_expr(condition).unwrap()), &relation, &Session::default()).unwrap();
    plan.children.unwrap()
}

fn found(vnode: &Vnode, filter: TableFilter) -> BTreeMap<String, Vec<Value>> {
    let chunks = vnode.tables(TableListRequest { stable: METER, filter: Some(filter) }).unwrap();
    let tables: Vec<_> = chunks.flat_map(Result::unwrap).collect();
    assert!(tables.is_sorted_by_key(|table| table.uid));
    tables.iter().map(|table| (table.name.to_string(), table.tags.to_vec())).collect()
}

/// A request for all tags in reverse order, and then the name if `with_name` is set.
fn list_request(stable: &StableInfo, filter: Option<TableFilter>, with_name: bool) -> ScanRequest {
    use arrow_schema::{DataType as Arrow, Field, Schema};

    let tags = &stable.schema.tags;
    let columns =
        tags.iter().rev().map(|tag| ScanColumn::Tag(tag.id)).chain(with_name.then_some(ScanColumn::Tbname));
    let types = tags
        .iter()
        .rev()
        .map(|tag| tag.data_type.arrow(model::Precision::Ms))
        .chain(with_name.then_some(Arrow::Utf8));
    ScanRequest {
        relation: METER,
        child: None,
        columns: columns.collect(),
        schema: Arc::new(Schema::new(types.map(|of| Field::new("c", of, true)).collect::<Vec<_>>())),
        time: TimeRange::ALL,
        table_filter: filter,
        row_filters: Vec::new(),
        order: ScanOrder::Any,
        limit: None,
        top: None,
        as_of: None,
        bounds: None,
        memory: query::memory::QueryMemory::default(),
    }
}

/// Checks that listing the tables as plain columns or dictionaries gives the same names and tags.
fn compare_batches(vnode: &Vnode, stable: &StableInfo, filter: Option<TableFilter>) {
    use arrow_schema::{DataType as Arrow, Field, FieldRef, Schema};

    for (with_name, is_encoded) in [(true, false), (false, false), (false, true)] {
        let mut request = list_request(stable, filter.clone(), with_name);
        if is_encoded {
            let encoded =
                |of: &FieldRef| Field::new_dictionary("c", Arrow::Int32, of.data_type().clone(), true);
            let fields: Vec<Field> = request.schema.fields().iter().map(encoded).collect();
            request.schema = Arc::new(Schema::new(fields));
        }
        let Some(batches) = vnode.table_batches(&request).unwrap() else { return assert!(filter.is_some()) };
        let ids: Vec<_> = stable.schema.tags.iter().map(|tag| tag.id).collect();
        let tables = vnode.tables(TableListRequest { stable: METER, filter: filter.clone() }).unwrap();
        let expected = tables.map(|tables| {
            query::operator::table_batch(&tables.unwrap(), &ids, &request.columns, &request.schema).unwrap()
        });
        assert_eq!(batches.map(Result::unwrap).collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }
}

/// Drops the tag if the super table has it, and adds it otherwise.
async fn toggle_tag(vnode: &Vnode, name: &str, data_type: DataType) {
    let mut stable = StableInfo::clone(&vnode.stable(METER).unwrap());
    let schema = Arc::make_mut(&mut stable.schema);
    schema.version = SchemaVersion(schema.version.0 + 1);
    let change = if schema.tag(name).is_some() {
        schema.tags.retain(|tag| tag.name != name);
        SchemaChange::DropTag { name: name.into() }
    } else {
        let tag = ColumnDef::tag(schema.next_column_id, name, data_type);
        schema.append(tag.clone(), true);
        SchemaChange::AddTag { tag }
    };
    vnode.apply_stable(StableDdl::Alter { stable, change }, Origin::Client).await.unwrap();
}

async fn run(seed: u64) {
    let mut chance = ChaCha8Rng::seed_from_u64(seed);
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let mut vnode = open(dir.path(), &time).await;
    with_meter(&vnode).await;
    let mut next = 0;
    for step in 0..STEPS {
        let stable = vnode.stable(METER).unwrap();
        let name = format!("d{}", chance.random_range(0..=next));
        match chance.random_range(0..12) {
            0..=3 => {
                let new = (0..chance.random_range(1..9)).map(|_| {
                    next += 1;
                    let zone = chance.random_range(0..7);
                    let tags = stable.schema.tags.iter().map(|tag| match tag.data_type {
                        _ if chance.random_ratio(1, 9) => Value::Null,
                        DataType::Int => Value::Int(zone),
                        _ => Value::Text(format!("z{zone}")),
                    });
                    let kind = CreateTableKind::Child { stable: METER, tags: tags.collect() };
                    CreateTable {
                        name: format!("d{next}"),
                        if_not_exists: false,
                        kind,
                        ttl_days: 0,
                        comment: (zone == 3).then(|| "a comment".to_owned()),
                    }
                });
                vnode.create_tables(new.collect()).await.unwrap();
            }
            4..=6 if vnode.table(&name).is_some() => {
                let tag = stable.schema.tags.choose(&mut chance).unwrap();
                let zone = chance.random_range(0..7);
                let value = match tag.data_type {
                    DataType::Int => Value::Int(zone),
                    _ => Value::Text(format!("z{zone}")),
                };
                vnode
                    .alter_table(&name, TableChange::SetTags(vec![(tag.name.clone(), value)]))
                    .await
                    .unwrap();
            }
            7 => {
                vnode.drop_tables(vec![DropTable { name, if_exists: true }]).await.unwrap();
            }
            8 if chance.random_ratio(2, 3) => toggle_tag(&vnode, "grid", DataType::Int).await,
            // The first tag is created again as the last, so the others move.
            8 => {
                let first = &stable.schema.tags[0];
                toggle_tag(&vnode, &first.name, first.data_type).await;
                toggle_tag(&vnode, &first.name, first.data_type).await;
            }
            9 => vnode.flush().await.unwrap(),
            10 => {
                crash(vnode).await;
                vnode = open(dir.path(), &time).await;
            }
            _ => {}
        }
        let stable = vnode.stable(METER).unwrap();
        let mut conditions: Vec<_> = CONDITIONS.sample(&mut chance, 4).copied().collect();
        if stable.schema.tag("grid").is_some() {
            conditions.extend(["grid = 3", "grid IS NULL AND zone < 3"]);
        }
        compare_batches(&vnode, &stable, None);
        for condition in conditions {
            let filter = filter(&stable, condition);
            compare_batches(&vnode, &stable, Some(filter.clone()));
            let every = TableFilter { tags: vec![], tags_suffice: false, names: None, ..filter.clone() };
            let expected = found(&vnode, every);
            assert_eq!(found(&vnode, filter), expected, "seed {seed} step {step}: {condition}");
        }
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_index_finds_what_a_look_at_every_child_finds() {
    for seed in 0..std::env::var("SEEDS").map_or(SEEDS, |text| text.parse().unwrap()) {
        run(seed).await;
    }
}

/// Children 1 to 40, of which every fourth is in zone 1.
async fn with_children(vnode: &Vnode) {
    with_meter(vnode).await;
    let child = |number: i64| CreateTable {
        name: format!("d{number}"),
        if_not_exists: false,
        kind: CreateTableKind::Child { stable: METER, tags: tags(number % 4) },
        ttl_days: 0,
        comment: None,
    };
    vnode.create_tables((1..=40).map(child).collect()).await.unwrap();
}

#[tokio::test]
async fn a_condition_is_asked_once_for_each_value() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_children(&vnode).await;
    let filter = filter(&meter().into(), "zone = 1 AND name = 'z1'");
    assert_eq!(filter.tags.len(), 2);
    // Nothing but the index can find them: the condition itself lets all pass.
    let indexed = TableFilter { predicate: None, ..filter.clone() };
    let found = found(&vnode, indexed);
    assert_eq!(found.len(), 10);
    assert!(found.values().all(|found| *found == tags(1)));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_scan_sees_the_tags_of_the_moment_it_began() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_children(&vnode).await;
    let filter = filter(&meter().into(), "zone = 1");
    let candidates = {
        let state = vnode.replica.state.read();
        let directory = Directory::new(&vnode.replica.state, &state, METER);
        Candidates::of(directory, &state, METER, Some(&filter)).unwrap()
    };
    for change in ["d1", "d2"] {
        let zone = if change == "d1" { 2 } else { 1 };
        vnode
            .alter_table(change, TableChange::SetTags(vec![("zone".into(), Value::Int(zone))]))
            .await
            .unwrap();
    }
    vnode.drop_tables(vec![DropTable { name: "d5".into(), if_exists: false }]).await.unwrap();
    let passing = candidates.passing(Some(filter)).flat_map(Result::unwrap);
    let names: Vec<_> = passing.map(|table| table.name.to_string()).collect();
    assert_eq!(names.len(), 10, "{names:?}");
    assert!(names.starts_with(&["d1".to_owned(), "d5".to_owned()]));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn tags_that_zones_keep_do_not_change_an_earlier_scan() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_children(&vnode).await;
    let request = list_request(&meter(), None, false);
    let list = || vnode.table_batches(&request).unwrap().unwrap().map(Result::unwrap);
    let (before, earlier) = (list().collect::<Vec<_>>(), list());
    vnode.alter_table("d3", TableChange::SetTags(vec![("zone".into(), Value::Int(9))])).await.unwrap();
    vnode.drop_tables(vec![DropTable { name: "d12".into(), if_exists: false }]).await.unwrap();
    compare_batches(&vnode, &meter(), None);
    assert_ne!(list().collect::<Vec<_>>(), before);
    assert_eq!(earlier.collect::<Vec<_>>(), before);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_frozen_scan_keeps_its_rows_and_tags() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_children(&vnode).await;
    send(&vnode, 1, &rows(&[("d1", 1, 1), ("d2", 1, 2), ("d5", 1, 5), ("d37", 1, 37)], None)).await.unwrap();
    let ids: Vec<_> = meter().schema.tags.iter().map(|tag| tag.id).collect();
    let in_zone = filter(&meter().into(), "zone = 1");
    // The zone takes the place of the value.
    let mut request = ScanRequest { table_filter: Some(in_zone.clone()), ..request_all() };
    request.columns[2] = ScanColumn::Tag(ids[0]);
    let mut frozen = Vec::new();
    for sources in
        [vec![Arc::<Vnode>::clone(&vnode) as Arc<dyn VnodeSource>], crate::scan::split(&vnode.planner, 2)]
    {
        assert!(sources[0].frozen(request.clone(), &ids[1..]).unwrap().is_none());
        frozen.push(Vec::from_iter(
            sources.iter().map(|source| source.frozen(request.clone(), &ids).unwrap().unwrap()),
        ));
    }

    vnode.alter_table("d1", TableChange::SetTags(vec![("zone".into(), Value::Int(9))])).await.unwrap();
    vnode.drop_tables(vec![DropTable { name: "d37".into(), if_exists: false }]).await.unwrap();
    send(&vnode, 2, &rows(&[("d1", 2, 1)], None)).await.unwrap();
    let names = Some(vec!["d1".to_owned(), "d2".to_owned(), "d37".to_owned()]);
    request.table_filter = Some(TableFilter { names, ..in_zone });
    for sources in frozen {
        let (mut batches, mut tables) = (Vec::<RecordBatch>::new(), 0);
        for source in sources {
            batches.extend(source.scan(request.clone()).unwrap().try_collect::<Vec<_>>().await.unwrap());
            let chunks = source.tables(TableListRequest { stable: METER, filter: None }).unwrap();
            tables += chunks.flat_map(Result::unwrap).count();
        }
        let mut read = named_rows(&batches);
        read.sort();
        assert_eq!((read, tables), (vec![row("d1", 1, 1), row("d37", 1, 1)], 10));
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_checkpoint_stores_the_tables_that_changed() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_children(&vnode).await;
    let stored = || {
        let mut state = vnode.replica.state.write();
        let dirty = state.take_dirty();
        let tables = Snapshot::of(&state, &dirty).tables;
        state.still_dirty(dirty);
        tables.held.iter_from(TableUid(0)).count()
    };
    assert_eq!(stored(), 40);
    vnode.flush().await.unwrap();
    assert_eq!(stored(), 0);
    vnode.alter_table("d7", TableChange::SetTags(vec![("zone".into(), Value::Int(9))])).await.unwrap();
    assert_eq!(stored(), 1);
    vnode.close().await.unwrap();
}
