//! Every function in a plan can be encoded and rebuilt.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray};
use arrow::compute::cast;
use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType as Arrow, Field};
use compute::function::{decode_udaf, decode_udf, encode_udaf, encode_udf, registered_names};
use compute::source::{Relation, RelationKind, ScanRequest, TableChunks, TableListRequest, VnodeSource};
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use model::{
    Code, DataType, DatabaseId, DatabaseInfo, DatabaseOptions, Error, Precision, Result, TableInfo,
    TableKind, TableSchema, TableUid, Version, Zone,
};
use regex::Regex;
use sql::ast::{JSON_CONTAINS, JSON_MEMBER, Statement};

use crate::engine::{Engine, EngineSettings, block_on_collect};
use crate::plan::{Plan, Relations, Session, plan, relations_named};

/// Must call every registered function and produce every registered UDF.
const CORPUS: &[&str] = &[
    "SELECT acos(d), asin(d), atan(d), cos(d), sin(d), tan(d), exp(d), sqrt(d), degrees(d), radians(d) FROM t",
    "SELECT ln(d), log(d), log(d, i), pow(d, i), mod(i, 2), d / i, pi(), rand(7), abs(i), sign(d) FROM t",
    "SELECT ceil(d), floor(d), round(d, d), truncate(d, 1), trunc(i, -1), greatest(i, d), least(i, s) FROM t",
    "SELECT length(s), char_length(s), ascii(s), lower(s), upper(s), ltrim(s), rtrim(s), trim(s) FROM t",
    "SELECT concat(s, s), concat_ws('-', s, s), substr(s, 2), substring(s, 1, i), replace(s, '0', 'x') FROM t",
    "SELECT substring_index(s, '-', 1), repeat(s, 2), position('3' IN s), find_in_set('03', s, '-') FROM t",
    "SELECT char(i), from_base64(to_base64(s)), crc32(s), s + 1, s > i, CAST(s AS TIMESTAMP) FROM t",
    "SELECT s LIKE '2%[\"', s LIKE '2%', s NOT LIKE s, s MATCH '^[0-9]', CAST(s AS NCHAR(2)) LIKE '__' FROM t",
    "SELECT if(i > 3, s, d), ifnull(i, 0), nvl(d, i), nvl2(i, 1, 2), nullif(i, 3), coalesce(s, 'x') FROM t",
    "SELECT now(), today(), to_iso8601(ts), to_iso8601(ts, '+0800'), to_unixtimestamp(s), date(ts) FROM t",
    "SELECT to_char(ts, 'dd hh24 tzh'), to_timestamp(date(ts), 'yyyy-mm-dd'), timediff(ts, s, 1h) FROM t",
    "SELECT timetruncate(ts, 1d), timetruncate(ts, 1q), ts + 1n, ts + 1h, ts - i, week(ts, 1), weekofyear(ts) FROM t",
    "SELECT weekday(ts), dayofweek(ts) FROM t",
    "SELECT ts FROM t UNION ALL SELECT ts FROM micros ORDER BY ts",
    "SELECT database(), server_version(), client_version(), server_status(), current_user(), user(), timezone()",
    "SELECT j->'k', j->'k' = 'x', j->'k' > 1, j->'b' = true, j->'k' + 1 FROM t ORDER BY j->'k'",
    "SELECT count(*), sum(i), avg(d), spread(i), elapsed(ts, 1s), hyperloglog(d), percentile(d, 33.3) FROM t",
    "SELECT std(d), stddev(d), stddev_pop(d), stddev_samp(d), variance(d), var_pop(d), var_samp(d) FROM t",
    "SELECT CAST(d AS DECIMAL(9,2)) * i, round(CAST(s AS DECIMAL(30,4)), 1) + d FROM t",
    "SELECT first(i), last(s) FROM t",
    "SELECT min(d), last_row(i) FROM t",
    "SELECT max(d), s FROM t",
    "SELECT _wstart, _wend, count(*) FROM t INTERVAL(1n, 1d)",
    "SELECT _wstart, _wend, count(*) FROM t INTERVAL(2d, 1h) SLIDING(1d)",
];

/// More of the corpus, with one query on each line.
const CORPUS_FILES: &[&str] = &[
    include_str!("corpus/scalars.sql"),
    include_str!("corpus/windows.sql"),
    include_str!("corpus/interp.sql"),
    include_str!("corpus/sequences.sql"),
    include_str!("corpus/aggregates.sql"),
    include_str!("corpus/joins.sql"),
    include_str!("corpus/over.sql"),
];

/// The columns of every table. Empty text stands for NULL.
pub(crate) const COLUMNS: [(&str, DataType, [&str; 3]); 5] = [
    ("ts", DataType::Timestamp, ["2024-03-30T23:30:00", "2024-03-31T22:30:00", "2024-04-02T01:00:00"]),
    ("i", DataType::BigInt, ["3", "65", ""]),
    ("d", DataType::Double, ["0.25", "", "-7.55"]),
    ("s", DataType::Varchar(20), ["2024-03-01", " aB ", ""]),
    ("j", DataType::Json, [r#"{"k":"x"}"#, r#"{"k":2,"b":true}"#, ""]),
];

#[derive(Debug)]
struct FixedRows;

impl VnodeSource for FixedRows {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        let columns = request.schema.fields().iter().map(|field| {
            let (.., values) = COLUMNS.iter().find(|(name, ..)| field.name().starts_with(name)).unwrap();
            array(values, field.data_type())
        });
        let batch = RecordBatch::try_new(Arc::clone(&request.schema), columns.collect()).unwrap();
        Ok(Box::pin(RecordBatchStreamAdapter::new(request.schema, futures::stream::iter([Ok(batch)]))))
    }

    fn tables(&self, _request: TableListRequest) -> Result<TableChunks> {
        Err(Error::internal("a normal table has no children"))
    }
}

fn array(values: &[&str], data_type: &Arrow) -> ArrayRef {
    let texts: StringArray = values.iter().map(|value| (!value.is_empty()).then_some(*value)).collect();
    cast(&texts, data_type).unwrap()
}

pub(crate) fn relation(name: &str) -> Relation {
    let precision = if name == "micros" { Precision::Us } else { Precision::Ms };
    let options = DatabaseOptions { precision, ..DatabaseOptions::default() };
    let database = DatabaseInfo {
        id: DatabaseId(1),
        name: "db".into(),
        options,
        vgroups: vec![],
        create_time_ns: 0,
        splits: model::Splits::default(),
    };
    let columns = COLUMNS.iter().map(|&(name, data_type, _)| (name.into(), data_type)).collect();
    let table = TableInfo {
        uid: TableUid(1),
        name: name.into(),
        kind: TableKind::Normal { schema: Arc::new(TableSchema::new(columns, vec![])) },
        create_time_ns: 0,
        created_at: Version(1),
        ttl_days: 0,
        comment: None,
    };
    Relation {
        database: Arc::new(database),
        kind: RelationKind::Normal(Arc::new(table)),
        vnodes: vec![Arc::new(FixedRows)],
    }
}

fn planned(sql: &str, zone: &str) -> Plan {
    let Statement::Query(query) = sql::parser::parse(sql).expect(sql) else { panic!("{sql}") };
    let mut relations = Relations::new();
    for name in relations_named(&query) {
        relations.insert(name.clone(), relation(&name.name));
    }
    plan(&query, &relations, &Session { zone: Zone::parse(zone).unwrap(), ..Session::default() }).expect(sql)
}

pub(crate) fn corpus() -> impl Iterator<Item = String> {
    // Too many conjuncts for the optimizer to see.
    let terms: Vec<_> = (10..310).map(|n| format!("i = {n}")).collect();
    CORPUS
        .iter()
        .copied()
        .chain(CORPUS_FILES.iter().flat_map(|file| file.lines()))
        .map(str::to_owned)
        .chain([format!("SELECT i FROM t WHERE NOT ({})", terms.join(" OR "))])
}

/// Payloads by function name.
#[derive(Default)]
struct Encoded {
    udfs: BTreeMap<String, Vec<u8>>,
    udafs: BTreeMap<String, Vec<u8>>,
}

impl Encoded {
    fn of(queries: impl IntoIterator<Item = String>, zone: &str) -> Self {
        let mut encoded = Self::default();
        for sql in queries {
            encoded.rebuild(planned(&sql, zone));
        }
        encoded
    }

    /// Replaces every function in `plan` with its decoded encoding.
    fn rebuild(&mut self, plan: Plan) -> Plan {
        let rebuilt = (*plan.logical).clone().rewrite_up(&mut |node| {
            node.rewrite_expressions(&mut |expr| expr.rewrite_up(&mut |expr| Ok(self.rebuild_call(expr))))
        });
        Plan { logical: sql::opaque::Opaque::new(rebuilt.unwrap().data), ..plan }
    }

    fn rebuild_call(&mut self, original: Expr) -> Transformed<Expr> {
        let mut expr = original.clone();
        match &mut expr {
            Expr::ScalarFunction(call) => {
                let bytes = encode_udf(&call.func).unwrap();
                call.func = decode_udf(call.func.name(), &bytes).unwrap();
                self.udfs.insert(call.func.name().to_owned(), bytes);
            }
            Expr::AggregateFunction(call) => {
                let bytes = encode_udaf(&call.func).unwrap();
                call.func = decode_udaf(call.func.name(), &bytes).unwrap();
                self.udafs.insert(call.func.name().to_owned(), bytes);
            }
            _ => return Transformed::no(expr),
        }
        assert!(HashSet::from([&original]).contains(&expr), "equality or hash changed: {expr}");
        Transformed::yes(expr)
    }
}

#[test]
fn corpus_covers_the_registry() {
    let (functions, udfs) = registered_names();
    let queries: Vec<_> = corpus().map(|sql| sql.to_lowercase()).collect();
    for name in functions {
        let calls = match name {
            JSON_MEMBER => vec![name.to_owned()],
            JSON_CONTAINS => vec![" contains ".to_owned()],
            _ => vec![format!(" {name}("), format!("({name}(")],
        };
        let is_called = queries.iter().any(|sql| calls.iter().any(|call| sql.contains(call)));
        assert!(is_called, "no query calls {name}");
    }
    let encoded = Encoded::of(corpus(), "UTC");
    for name in udfs {
        let mut seen = encoded.udfs.keys().chain(encoded.udafs.keys());
        assert!(seen.any(|seen| seen.split('[').next() == Some(name)), "no plan contains {name}");
    }
}

/// The type sweep of the dialect tests varies the arguments of each call in this file.
#[test]
fn type_sweep_covers_the_registry() {
    let calls = include_str!("corpus/calls.txt").lines();
    let swept = calls.map(|call| call.split_once('(').unwrap().0).chain([JSON_MEMBER, JSON_CONTAINS]);
    assert_eq!(swept.collect::<BTreeSet<_>>(), registered_names().0.into_iter().collect());
}

#[test]
fn rebuilt_functions_give_the_same_results() {
    let engine = Engine::new(&EngineSettings { parallelism: 1, memory_bytes: 1 << 28 }).unwrap();
    for zone in ["Europe/Berlin", "-03:30"] {
        for sql in corpus() {
            let plan = planned(&sql, zone);
            let expected = block_on_collect(&engine, &plan).expect(&sql);
            assert!(expected.iter().any(|batch| batch.num_rows() > 0), "{sql}");
            let rebuilt = Encoded::default().rebuild(plan);
            assert_eq!(block_on_collect(&engine, &rebuilt).expect(&sql), expected, "{zone}: {sql}");
        }
    }
}

#[test]
fn functions_with_different_parameters_are_not_equal() {
    let udf = |sql: &str, zone| {
        let (name, bytes) = Encoded::of([format!("SELECT {sql}")], zone).udfs.pop_first().unwrap();
        decode_udf(&name, &bytes).unwrap()
    };
    assert_eq!(udf("date(ts) FROM t", "UTC"), udf("date(ts) FROM t", "UTC"));
    assert_ne!(udf("date(ts) FROM t", "UTC"), udf("date(ts) FROM t", "Asia/Tokyo"));
    for (a, b) in [
        ("date(ts) FROM t", "date(ts) FROM micros"),
        ("s LIKE 'a' FROM t", "s LIKE 'b' FROM t"),
        ("s LIKE 'a' FROM t", "s MATCH 'a' FROM t"),
        ("CAST(s AS VARCHAR(1)) FROM t", "CAST(s AS VARCHAR(2)) FROM t"),
        ("abs(i) FROM t", "abs(d) FROM t"),
    ] {
        assert_ne!(udf(a, "UTC"), udf(b, "UTC"));
    }
}

#[test]
fn unknown_names_are_rejected() {
    for name in ["", "[", "no_such_function", "forecast", "pi"] {
        assert_eq!(decode_udf(name, b"null").unwrap_err().code(), Code::FunctionNotExist);
        assert_eq!(decode_udaf(name, b"null").unwrap_err().code(), Code::FunctionNotExist);
    }
    let foreign = datafusion::functions::core::arrow_typeof();
    assert_eq!(encode_udf(&foreign).unwrap_err().code(), Code::FunctionNotExist);
    let foreign = datafusion::functions_aggregate::array_agg::array_agg_udaf();
    assert_eq!(encode_udaf(&foreign).unwrap_err().code(), Code::FunctionNotExist);
}

#[test]
fn malformed_parameters_are_rejected() {
    let encoded = Encoded::of(corpus(), "Europe/Berlin");
    for (name, bytes) in &encoded.udfs {
        for end in 0..bytes.len() {
            assert_eq!(decode_udf(name, &bytes[..end]).unwrap_err().code(), Code::ParameterValue);
        }
    }
    for name in encoded.udafs.keys() {
        for bytes in [b"".as_slice(), b"\xff", b"{}", 101_f64.to_bits().to_string().as_bytes()] {
            assert_eq!(decode_udaf(name, bytes).unwrap_err().code(), Code::ParameterValue);
        }
    }
    for (valid, invalid) in
        [("Berlin", "Atlantis"), ("^[0-9]", "("), ("86400000", "-1"), (r#""Months":1"#, r#""Months":0"#)]
    {
        let (name, bytes) = encoded.udfs.iter().find(|(name, _)| name.contains(valid)).unwrap();
        let json = str::from_utf8(bytes).unwrap().replace(valid, invalid);
        assert_eq!(decode_udf(name, json.as_bytes()).unwrap_err().code(), Code::ParameterValue, "{json}");
    }
}

/// Calls `udf` with arguments of several types, most of them wrong. It must fail or return its declared type.
fn invoke_with_any_arguments(udf: &ScalarUDF) {
    for data_type in [Arrow::Int64, Arrow::Float64, Arrow::Utf8] {
        let result = udf.return_type(std::slice::from_ref(&data_type)).unwrap();
        for count in 0..3 {
            let output = udf.inner().invoke_with_args(ScalarFunctionArgs {
                args: vec![ColumnarValue::Array(array(&["-1", "1700000000000", ""], &data_type)); count],
                arg_fields: Vec::new(),
                number_rows: 3,
                return_field: Arc::new(Field::new("result", result.clone(), true)),
                config_options: Arc::default(),
            });
            assert!(output.ok().is_none_or(|output| output.data_type() == result), "{udf:?}");
        }
    }
}

#[test]
fn extreme_parameters_and_wrong_arguments_do_not_panic() {
    let number = Regex::new(r"\d+").unwrap();
    for (name, bytes) in Encoded::of(corpus(), "Europe/Berlin").udfs {
        invoke_with_any_arguments(&decode_udf(&name, &bytes).unwrap());
        let json = String::from_utf8(bytes).unwrap();
        for found in number.find_iter(&json) {
            for extreme in [0, -1, i64::MIN, i64::MAX] {
                let changed = format!("{}{extreme}{}", &json[..found.start()], &json[found.end()..]);
                if let Ok(udf) = decode_udf(&name, changed.as_bytes()) {
                    invoke_with_any_arguments(&udf);
                }
            }
        }
    }
}
