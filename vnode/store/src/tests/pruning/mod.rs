//! Scans that skip rows by statistics or by a bound, against scans that read everything.

mod filters;
mod round_trip;
mod top_n;

use std::ops::Range;

use arrow::compute::{cast, filter_record_batch};
use arrow_array::{BinaryArray, Decimal128Array, Int8Array, UInt32Array, UInt64Array};
use arrow_select::concat::concat_batches;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{self, BinaryExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use query::float_order::{self, Unify};
use query::source::RowFilter;
use rand::prelude::*;
use rand_chacha::ChaCha8Rng;

use super::*;

/// Ticks of a time bucket, enough for tables of several pages.
const BUCKET: i64 = 100_000;

type Expr = Arc<dyn PhysicalExpr>;

/// An empty store with a column of each kind of statistics.
fn fixture() -> Fixture {
    let dir = tempfile::tempdir().unwrap();
    let options = StoreOptions {
        dir: dir.path().to_owned(),
        precision: Precision::Ms,
        duration_ticks: BUCKET,
        levels: CompressionLevels::default(),
        memory: Arc::default(),
        cold: None,
    };
    let store = Store::new(options, Arc::new(StdDisk), Manifest::default()).unwrap();
    let mut catalogue = Catalogue::new();
    for (name, data_type) in [
        ("tiny", DataType::TinyInt),
        ("u32", DataType::UInt),
        ("u64", DataType::UBigInt),
        ("scaled", DataType::Double),
        ("scaled_nan", DataType::Double),
        ("plain", DataType::Double),
        ("plain_nan", DataType::Double),
        ("long_text", DataType::Varchar(200)),
        ("bytes", DataType::Varbinary(8)),
        ("d18", DataType::Decimal { precision: 18, scale: 2 }),
        ("d38", DataType::Decimal { precision: 38, scale: 2 }),
    ] {
        catalogue.add_column(name, data_type);
    }
    Fixture { dir, store, catalogue, version: 0 }
}

/// The values of a column, which mostly have the order of `levels`. Those are from -100 to 100.
fn values(name: &str, levels: &[Option<i32>], rng: &mut ChaCha8Rng) -> ArrayRef {
    macro_rules! build {
        ($array:ty, $value:expr) => {
            levels.iter().map(|level| level.map($value)).collect::<$array>()
        };
    }
    let mut doubles = |step: f64, rare: &[f64]| -> ArrayRef {
        Arc::new(build!(Float64Array, |n| match rng.random_ratio(1, 9_000) {
            true => *rare.choose(rng).unwrap(),
            false => f64::from(n) / step,
        }))
    };
    let decimals = |precision: u8, factor: i128| -> ArrayRef {
        let array = build!(Decimal128Array, |n| i128::from(n) * factor);
        Arc::new(array.with_precision_and_scale(precision, 2).unwrap())
    };
    let positive = |n: i32| (n + 100).cast_unsigned();
    match name {
        "f" => Arc::new(build!(Float32Array, |n| if n == -1 { -0.0 } else { n as f32 / 4.0 })),
        "i" => Arc::new(build!(Int32Array, |n| n)),
        "s" => {
            Arc::new(build!(StringArray, |n| format!("{}{:03}", ["a", "é"][usize::from(n > 0)], positive(n))))
        }
        "b" => Arc::new(build!(BooleanArray, |n| n > 0)),
        "tiny" => Arc::new(build!(Int8Array, |n| i8::try_from(n).unwrap())),
        "u32" => Arc::new(build!(UInt32Array, |n| positive(n) * 21_000_000)),
        "u64" => Arc::new(build!(UInt64Array, |n| u64::from(positive(n)) * 90_000_000_000_000_001)),
        "scaled" => doubles(10.0, &[1e9 / 3.0, -1e9 / 3.0, -0.0, f64::INFINITY]),
        "scaled_nan" => doubles(10.0, &[f64::NAN, -f64::NAN]),
        "plain" => doubles(std::f64::consts::PI, &[-0.0, f64::NEG_INFINITY]),
        "plain_nan" => doubles(std::f64::consts::PI, &[f64::NAN, -f64::NAN]),
        "long_text" => Arc::new(build!(StringArray, |n| format!("{}{:é>70}", positive(n) / 50, positive(n)))),
        "bytes" => Arc::new(build!(BinaryArray, |n| positive(n).to_le_bytes())),
        "d18" => decimals(18, 1_001),
        "d38" => decimals(38, 10i128.pow(30) + 1),
        _ => Arc::new(build!(Int32Array, |n| -n)),
    }
}

/// Writes `times`, in steps of 10 plus some jitter, to each table. `level` gets the number of the row in the write.
fn write(
    fixture: &mut Fixture,
    tables: Range<u64>,
    times: Range<i64>,
    rng: &mut ChaCha8Rng,
    mut level: impl FnMut(usize, &mut ChaCha8Rng) -> Option<i32>,
) {
    let (mut ticks, mut runs) = (Vec::new(), Vec::new());
    for table in tables {
        ticks.extend(times.clone().step_by(10).map(|time| time + i64::try_from(table % 7).unwrap()));
        runs.push(BlockRun { table: TableUid(table), end: u32::try_from(ticks.len()).unwrap() });
    }
    let levels: Vec<Option<i32>> = (0..ticks.len()).map(|row| level(row, rng)).collect();
    let schema = Arc::clone(&fixture.catalogue.schema);
    let mut columns: Vec<(ColumnId, ArrayRef)> =
        vec![(ColumnId::TIMESTAMP, Arc::new(TimestampMillisecondArray::from(ticks)))];
    columns
        .extend(schema.columns.iter().skip(1).map(|column| (column.id, values(&column.name, &levels, rng))));
    let version = fixture.next_version();
    let block = RowBlock { owner: OWNER, schema_version: schema.version, runs, columns, complete: true };
    fixture.store.apply(version, block).unwrap();
}

/// Levels that stay for some thousand rows: constant, noisy, with some NULLs, or all NULL.
fn stretches() -> impl FnMut(usize, &mut ChaCha8Rng) -> Option<i32> {
    let (mut base, mut noise, mut nulls) = (0, 0, 0.0);
    move |row, rng| {
        if row % 4_096 == 0 || rng.random_ratio(1, 10_000) {
            base = if rng.random_bool(0.2) { 0 } else { rng.random_range(-80..=80) };
            noise = *[0, 1, 20].choose(rng).unwrap();
            nulls = *[0.0, 0.0, 0.0, 0.0, 0.001, 0.5, 1.0].choose(rng).unwrap();
        }
        (!rng.random_bool(nulls)).then(|| base + rng.random_range(-noise..=noise))
    }
}

/// Calls `check` on a file, and again as it gains other files, a column, deletes, updates, memtables and new types.
fn in_every_layout(rng: &mut ChaCha8Rng, check: impl Fn(&Fixture, &mut ChaCha8Rng)) {
    let mut fixture = fixture();
    write(&mut fixture, 1..4, 0..BUCKET - 10, rng, stretches());
    write(&mut fixture, 4..100, 40_000..42_000, rng, stretches());
    fixture.flush();
    check(&fixture, rng);
    fixture.catalogue.add_column("added", DataType::Int);
    write(&mut fixture, 2..40, -3_000..0, rng, stretches());
    write(&mut fixture, 2..40, BUCKET..BUCKET + 3_000, rng, stretches());
    fixture.flush();
    fixture.delete(&[2, 6, 13], 41_000, BUCKET + 2_900);
    fixture.catalogue.gone.push(TableUid(20));
    check(&fixture, rng);
    for start in (BUCKET + 3_000..BUCKET + 6_000).step_by(100) {
        write(&mut fixture, 1..30, start..start + 100, rng, stretches());
    }
    check(&fixture, rng);
    write(&mut fixture, 3..6, 30_000..50_000, rng, stretches());
    fixture.flush();
    write(&mut fixture, 1..9, BUCKET + 2_000..BUCKET + 2_500, rng, stretches());
    check(&fixture, rng);
    let (double, text) = (DataType::Double, DataType::Varchar(41));
    for (name, to) in [
        ("i", double),
        ("tiny", DataType::BigInt),
        ("u32", DataType::BigInt),
        ("f", double),
        ("b", text),
        ("u64", text),
        ("scaled", text),
        ("d18", text),
        ("added", text),
    ] {
        let id = fixture.catalogue.id(name);
        fixture.catalogue.modify_column(id, to);
    }
    check(&fixture, rng);
}

/// Reads the table name, the timestamp, the tag and the columns with these names, in any order of rows.
fn plan(fixture: &Fixture, names: &[&str]) -> ScanPlan {
    let mut plan = ScanPlan { order: ScanOrder::Any, ..fixture.plan(&[]) };
    plan.columns.push(ScanColumn::Tag(plan.schema.tags[0].id));
    plan.columns.extend(names.iter().map(|name| ScanColumn::Column(fixture.catalogue.id(name))));
    plan.output = output_schema(&plan.schema, &plan.columns);
    plan
}

/// The output column of the first name in [`plan`].
const FIRST_NAMED: usize = 3;

/// A plan of two random columns, perhaps of some tables or times only.
fn random_plan(fixture: &Fixture, rng: &mut ChaCha8Rng) -> ScanPlan {
    let columns = fixture.catalogue.schema.columns[1..].sample(rng, 2);
    let mut plan = plan(fixture, &columns.map(|column| column.name.as_str()).collect::<Vec<_>>());
    if rng.random_bool(0.3) {
        let first = rng.random_range(-3_000..50_000);
        plan.time = TimeRange { first, last_inclusive: first + rng.random_range(0..BUCKET) };
    }
    match rng.random_range(0..6) {
        0 => plan.tables = fixture.listed(&[TableUid(rng.random_range(1..5))]),
        1 => {
            plan.tables = fixture.listed(&(1..100).filter(|_| rng.random()).map(TableUid).collect::<Vec<_>>())
        }
        _ => {}
    }
    plan
}

/// All rows of a scan, without dictionaries.
fn scan(fixture: &Fixture, plan: &ScanPlan) -> RecordBatch {
    let plain = output_schema(&plan.schema, &plan.columns);
    let mut fields: Vec<Field> = plain.fields().iter().map(|field| field.as_ref().clone()).collect();
    fields[0].set_data_type(Arrow::Utf8);
    let schema = Arc::new(Schema::new(fields));
    let unpack = |batch: &RecordBatch| {
        let columns = batch.columns().iter().zip(schema.fields());
        let columns = columns.map(|(column, field)| cast(column, field.data_type()).unwrap());
        RecordBatch::try_new(Arc::clone(&schema), columns.collect()).unwrap()
    };
    let batches: Vec<RecordBatch> =
        batches(&fixture.store.snapshot(), plan.clone()).iter().map(unpack).collect();
    concat_batches(&schema, &batches).unwrap()
}

/// The table and time of each row.
fn row_ids(batch: &RecordBatch) -> Vec<(&str, i64)> {
    let names = batch.column(0).as_string::<i32>().iter().flatten();
    names.zip(batch.column(1).as_primitive::<TimestampMillisecondType>().values().iter().copied()).collect()
}

/// A filter on the named columns of a [`plan`], which `predicate` numbers from 0.
fn row_filter(plan: &ScanPlan, predicate: Expr) -> RowFilter {
    let ids = plan.columns[FIRST_NAMED..].iter().map(|column| match column {
        ScanColumn::Column(id) => *id,
        other => panic!("{other:?} is no data column"),
    });
    let schema = output_schema(&plan.schema, &plan.columns[FIRST_NAMED..]);
    RowFilter { predicate, columns: ids.collect(), schema }
}

/// The rows of a [`scan`] that pass `filter`.
fn passing(all: &RecordBatch, filter: &RowFilter) -> RecordBatch {
    let named = RecordBatch::try_new(Arc::clone(&filter.schema), all.columns()[FIRST_NAMED..].to_vec());
    let mask = query::expr::evaluate(filter.predicate.as_ref(), &named.unwrap()).unwrap();
    filter_record_batch(all, mask.as_boolean()).unwrap()
}

fn column(at: usize) -> Expr {
    Arc::new(Column::new(&format!("c{at}"), at))
}

fn binary(left: Expr, op: Operator, right: Expr) -> Expr {
    Arc::new(BinaryExpr::new(left, op, right))
}

/// `expr`, or its key if it is a float, as the planner compares it.
fn compared(expr: Expr, data_type: &Arrow) -> Expr {
    if !data_type.is_floating() {
        return expr;
    }
    if let Some(literal) = expr.downcast_ref::<Literal>() {
        let key = float_order::keys(&literal.value().to_array().unwrap());
        return Arc::new(Literal::new(ScalarValue::try_from_array(&key, 0).unwrap()));
    }
    let (function, field) =
        (Arc::new(Unify::Key.into()), Arc::new(Field::new("key", data_type.clone(), true)));
    Arc::new(ScalarFunctionExpr::new("float_key", function, vec![expr], field, Arc::default()))
}

pub(super) fn comparison(left: Expr, op: Operator, right: Expr, data_type: &Arrow) -> Expr {
    binary(compared(left, data_type), op, compared(right, data_type))
}

/// A condition on the named columns, with constants from the rows of `all`.
fn random_condition(all: &RecordBatch, depth: usize, rng: &mut ChaCha8Rng) -> Expr {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    if depth > 0 && rng.random_bool(0.4) {
        let (left, right) = (random_condition(all, depth - 1, rng), random_condition(all, depth - 1, rng));
        return match *[And, Or, IsDistinctFrom, IsNotDistinctFrom, NotEq].choose(rng).unwrap() {
            op @ (And | Or) => binary(left, op, right),
            NotEq => expressions::not(left).unwrap(),
            op => binary(left, op, expressions::lit(rng.random::<bool>())),
        };
    }
    let at = rng.random_range(0..all.num_columns() - FIRST_NAMED);
    let (mut operand, mut array) = (column(at), Arc::clone(all.column(FIRST_NAMED + at)));
    let targets = match array.data_type() {
        own if own.is_integer() => {
            vec![Arrow::Float64, Arrow::Float32, Arrow::Decimal128(25, 1), Arrow::Int8]
        }
        Arrow::Float32 => vec![Arrow::Float64, Arrow::Int64],
        Arrow::Decimal128(18, _) => vec![Arrow::Decimal128(30, 5), Arrow::Decimal128(18, 0)],
        _ => Vec::new(),
    };
    if let Some(target) = targets.choose(rng).filter(|_| rng.random_bool(0.3)) {
        operand = Arc::new(expressions::TryCastExpr::new(operand, target.clone()));
        array = cast(&array, target).unwrap();
    }
    let constant = |rng: &mut ChaCha8Rng| -> Expr {
        let value = match array.data_type() {
            Arrow::Float64 if rng.random_bool(0.3) => ScalarValue::from(
                *[0.0, -0.0, f64::NAN, -f64::NAN, f64::INFINITY, 1e6, -1e6].choose(rng).unwrap(),
            ),
            _ => ScalarValue::try_from_array(&array, rng.random_range(0..array.len())).unwrap(),
        };
        Arc::new(Literal::new(value))
    };
    let op = *[Eq, NotEq, Lt, LtEq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom].choose(rng).unwrap();
    match rng.random_range(0..10) {
        0 => expressions::is_null(operand).unwrap(),
        1 => expressions::is_not_null(operand).unwrap(),
        2 | 3 => {
            let list =
                (0..rng.random_range(1..5)).map(|_| compared(constant(rng), array.data_type())).collect();
            let schema = Schema::new(all.schema().fields()[FIRST_NAMED..].to_vec());
            expressions::in_list(compared(operand, array.data_type()), list, &rng.random_bool(0.3), &schema)
                .unwrap()
        }
        4 => comparison(constant(rng), op, operand, array.data_type()),
        5 if *array.data_type() == Arrow::Boolean => operand,
        _ => comparison(operand, op, constant(rng), array.data_type()),
    }
}

/// One file of 30 tables with 4,000 rows each, whose levels rise by 5 from page to page, starting at -75.
fn rising() -> Fixture {
    let (mut fixture, rng) = (fixture(), &mut ChaCha8Rng::seed_from_u64(0));
    write(&mut fixture, 1..31, 0..40_000, rng, |row, _| {
        (row != 70_000).then(|| i32::try_from(row / 4_096 * 5 + row % 3).unwrap() - 75)
    });
    fixture.flush();
    fixture
}

/// The share of the blocks of the output column `at` that `plan` decodes, if it outputs no other column.
fn share_decoded(fixture: &Fixture, plan: &ScanPlan, at: usize) -> f64 {
    let mut plan = plan.clone();
    plan.columns = vec![plan.columns[at]];
    plan.output = output_schema(&plan.schema, &plan.columns);
    plan.top.iter_mut().for_each(|top| top.column = 0);
    let decoded = |plan: ScanPlan| {
        for file in fixture.store.files.iter() {
            let file = file.open().unwrap();
            file.cache.evict_file(file.number);
        }
        // Many rows are cached only at their second read.
        batches(&fixture.store.snapshot(), plan.clone());
        batches(&fixture.store.snapshot(), plan);
        fixture.store.options.memory.page_cache_bytes() as f64
    };
    decoded(plan.clone()) / decoded(ScanPlan { filters: Vec::new(), top: None, ..plan })
}
