//! The conditions of grants, and what the expressions of a restricted reader see.

use model::SqlDialect;
use model::grant::{Comparison, Constant, Operand, TagCondition};
use query::ast::Statement;
use query::engine::{Engine, EngineSettings, QueryRequest};
use query::parser::{ParseOptions, parse_with};
use query::plan::{Relations, Session, relations_named};
use query::source::{Relation, RelationKind, RestrictedSource};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::*;

const TEXTS: [&str; 12] = ["", "a", "A", "ab", "a_", "a%", "a\\b", "a\nb", "é", "7", "07", "true"];
const PATTERNS: [&str; 10] = ["%", "a%", "%b", "_", "a_b", "a\\_", "a\\b", "d1%", "%\\", ""];
/// The last two are no tags that a condition can read.
const TAGS: [&str; 6] = ["text", "small", "big", "flag", "real", "missing"];

fn child(name: String, tags: Vec<Value>) -> CreateTable {
    let kind = CreateTableKind::Child { stable: METER, tags };
    CreateTable { name, if_not_exists: false, kind, ttl_days: 0, comment: None }
}

fn pick<T: Clone>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices.choose(rng).unwrap().clone()
}

fn random_tags(rng: &mut ChaCha8Rng) -> Vec<Value> {
    let values = [
        Value::Text(pick(rng, &TEXTS).to_owned()),
        Value::Int(pick(rng, &[-128, -1, 0, 1, 7, 127])),
        Value::UInt(pick(rng, &[0, 7, u64::MAX])),
        Value::Bool(rng.random()),
        Value::Double(7.0),
    ];
    values.map(|value| if rng.random_ratio(1, 6) { Value::Null } else { value }).into()
}

fn constant(rng: &mut ChaCha8Rng) -> Constant {
    match rng.random_range(0..12) {
        0..=3 => Constant::Text(pick(rng, &TEXTS).to_owned()),
        4 => Constant::Text(pick(rng, &["d1", "d2", "-1", "+7", "1", "yes", "NULL", "300"]).to_owned()),
        5..=8 => Constant::Int(pick(rng, &[i64::MIN, -129, -1, 0, 1, 7, 127, 263])),
        9 => Constant::UInt(u64::MAX),
        10 => Constant::Bool(rng.random()),
        _ => Constant::CurrentUser,
    }
}

/// The leaves often read `usual`, because conditions on a single tag take another way.
fn condition(rng: &mut ChaCha8Rng, usual: &str, depth: u32) -> TagCondition {
    use Comparison::{Eq, Gt, GtEq, Lt, LtEq, NotEq};

    let operand = match rng.random_range(0..8) {
        0 => Operand::TableName,
        1 | 2 => Operand::Tag(pick(rng, &TAGS).to_owned()),
        _ => Operand::Tag(usual.to_owned()),
    };
    let terms = |rng: &mut ChaCha8Rng| {
        (0..rng.random_range(1..4)).map(|_| condition(rng, usual, depth - 1)).collect()
    };
    match rng.random_range(0..if depth == 0 { 5 } else { 10 }) {
        0..=2 => {
            let comparison = pick(rng, &[Eq, Eq, NotEq, Lt, LtEq, Gt, GtEq]);
            TagCondition::Compare { operand, comparison, value: constant(rng) }
        }
        3 => {
            TagCondition::In { operand, values: (0..rng.random_range(1..6)).map(|_| constant(rng)).collect() }
        }
        4 => TagCondition::Like { operand, pattern: pick(rng, &PATTERNS).to_owned() },
        5 | 6 => TagCondition::And { terms: terms(rng) },
        _ => TagCondition::Or { terms: terms(rng) },
    }
}

#[tokio::test]
async fn the_index_finds_the_children_that_a_condition_matches() {
    let (dir, mut rng) = (tempfile::tempdir().unwrap(), ChaCha8Rng::seed_from_u64(1));
    let vnode = open(dir.path(), &clock()).await;
    let types =
        [DataType::Varchar(8), DataType::TinyInt, DataType::UBigInt, DataType::Bool, DataType::Double];
    let columns = vec![("ts".to_owned(), DataType::Timestamp), ("v".to_owned(), DataType::Int)];
    let schema =
        Arc::new(TableSchema::new(columns, TAGS.map(str::to_owned).into_iter().zip(types).collect()));
    let stable = StableInfo { schema: Arc::clone(&schema), ..meter() };
    vnode.apply_stable(StableDdl::Create(stable), Origin::Client).await.unwrap();
    let mut selective = 0;
    for round in 0..10 {
        let new = (0..6).map(|number| child(format!("d{}", 6 * round + number), random_tags(&mut rng)));
        vnode.create_tables(new.collect()).await.unwrap();
        let change = TableChange::SetTags(vec![("text".into(), random_tags(&mut rng).remove(0))]);
        vnode.alter_table("d1", change).await.unwrap();
        vnode
            .drop_tables(vec![DropTable { name: format!("d{}", 6 * round), if_exists: false }])
            .await
            .unwrap();
        let all = vnode.tables_from(TableUid::default(), usize::MAX);
        for _ in 0..300 {
            let usual = pick(&mut rng, &TAGS);
            let condition = condition(&mut rng, usual, 2);
            let matching = all.iter().filter(|table| {
                let model::TableKind::Child { tags, .. } = &table.kind else { unreachable!() };
                condition.matches(&schema, &table.name, tags)
            });
            let (uids, names): (Vec<_>, _) = matching.map(|table| (table.uid, table.name.clone())).unzip();
            selective += usize::from((1..all.len()).contains(&uids.len()));
            let request = MatchRequest { stable: METER, condition, with_names: true };
            let found = vnode.matching_children(&request).await.unwrap();
            assert_eq!(found, Matches { uids, names }, "{}", request.condition);
        }
    }
    assert!(selective > 400, "{selective}");

    let unknown =
        MatchRequest { stable: TableUid(99), condition: condition(&mut rng, "text", 1), with_names: true };
    assert_eq!(vnode.matching_children(&unknown).await.unwrap(), Matches::default());
    vnode.close().await.unwrap();
}

/// The number of rows of a query in standard SQL.
async fn count_rows(engine: &Engine, source: Arc<dyn VnodeSource>, sql: &str) -> Result<usize> {
    let options = ParseOptions { dialect: SqlDialect::Standard, ..ParseOptions::default() };
    let Statement::Query(query) = parse_with(sql, &options)? else { panic!("{sql}") };
    let kind = RelationKind::Stable(Arc::new(meter()));
    let relation = Relation { database: Arc::new(database(1)), kind, vnodes: vec![source] };
    let relations =
        Relations { known: vec![(relations_named(&query).remove(0), relation)], ..Relations::new() };
    let request = QueryRequest { query: *query, relations, session: Session::default(), bounds: None };
    Ok(engine.answer(request).await?.collect().await?.iter().map(RecordBatch::num_rows).sum())
}

#[tokio::test]
async fn a_cast_does_not_fail_on_the_name_tag_or_row_of_a_hidden_table() {
    // Few rows stay in the memtable's open blocks, which are read in another way.
    for count in [20, 200] {
        cast_beside_a_hidden_table(count).await;
    }
}

async fn cast_beside_a_hidden_table(count: usize) {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    // The hidden table lies between the others, in the same blocks, dictionaries and zone of the index.
    let names = ["1", "secret", "2"];
    let tables = names.map(|name| child(name.into(), vec![Value::Int(1), Value::Text(name.into())]));
    vnode.create_tables(tables.into()).await.unwrap();
    for name in names {
        let mut write = rows(&Vec::from_iter((0..).take(count).map(|tick| (name, tick, 1))), None);
        write.blocks[0].columns[2].1 = Arc::new(StringArray::from(vec![name; count]));
        vnode.write(write).await.unwrap();
    }
    let visible = Vec::from(["1", "2"].map(|name| vnode.table(name).unwrap().uid));
    let whole: Arc<dyn VnodeSource> = Arc::<Vnode>::clone(&vnode);
    let restricted = RestrictedSource::wrap(Arc::clone(&whole), visible.into());
    let engine = Engine::new(&EngineSettings { parallelism: 2, memory_bytes: 1 << 28 }).unwrap();
    for place in ["memory", "a file"] {
        for (template, expected) in [
            ("SELECT ts FROM meter WHERE #::int > 0", 2 * count),
            ("SELECT ts FROM meter WHERE (v = 1 OR zone = 7) AND #::int > 1", count),
            ("SELECT ts FROM meter WHERE tbname IN ('1', 'secret') AND #::int > 0", count),
            ("SELECT #::int, count(*) FROM meter GROUP BY 1", 2),
            ("SELECT max(#::int) FROM meter", 1),
            ("SELECT DISTINCT #::int FROM meter", 2),
            ("SELECT ts FROM meter ORDER BY #::int DESC LIMIT 3", 3),
        ] {
            for column in ["name", "note", "tbname"] {
                let sql = template.replace('#', column);
                // This also builds the tag index, and caches the plan.
                let error = count_rows(&engine, Arc::clone(&whole), &sql).await.unwrap_err();
                assert!(error.to_string().contains("secret"), "{sql} in {place}: {error}");
                let found = count_rows(&engine, Arc::clone(&restricted), &sql).await;
                assert_eq!(found.map_err(|error| error.to_string()), Ok(expected), "{sql} in {place}");
            }
        }
        vnode.flush().await.unwrap();
    }
    assert!(restricted.size(METER).is_none() && whole.size(METER).is_some());
    vnode.close().await.unwrap();
}
