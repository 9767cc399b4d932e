//! Hashes, ciphers, masks, geometry and JSON, and the rules of scalar functions for NULL, lengths and formats.

use model::{Code, DataType};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::acceptance::{answer, refused};
use crate::oracle::rows;
use crate::store::{Layout, Store};

fn store() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE s (ts TIMESTAMP, i INT, v VARCHAR(8), n NCHAR(3), b VARBINARY(4), g GEOMETRY(64)) TAGS (j JSON)",
            r#"INSERT INTO a USING s TAGS ('{"k":"u","z":null}') VALUES (1, 256, 'abc', '日本語', '\x0A1B', 'POINT(1 1)')"#,
            "INSERT INTO b USING s TAGS (NULL) (ts) VALUES (2)",
        ],
    )
}

/// Checks expressions on the one row of the table `a`.
#[track_caller]
fn check<const N: usize>(cases: [(&str, Json); N]) {
    let store = store();
    for (expr, expected) in cases {
        answer(&store, &format!("SELECT {expr} FROM a"), json!([[expected]]));
    }
}

#[track_caller]
fn check_refused(code: Code, exprs: &[&str]) {
    let store = store();
    for expr in exprs {
        refused(&store, &format!("SELECT {expr} FROM a"), code);
    }
}

#[test]
fn digests_match_the_published_vectors() {
    check([
        ("MD5(v)", json!("900150983cd24fb0d6963f7d28e17f72")),
        ("MD5('')", json!("d41d8cd98f00b204e9800998ecf8427e")),
        ("SHA(v)", json!("a9993e364706816aba3e25717850c26c9cd0d89d")),
        ("SHA1(v) = SHA(v)", json!(true)),
        ("SHA2(v, 224)", json!("23097d223405d8228642a477bda255b32aadbce4bda0b3f7e36c9da7")),
        ("SHA2(v, i)", json!("ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad")),
        ("SUBSTR(SHA2(v, 384), -8)", json!("34c825a7")),
        ("SUBSTR(SHA2(v, 512), -8)", json!("a54ca49f")),
    ]);
    check_refused(Code::ParameterType, &["MD5(n)", "SHA(i)", "SHA2(v, '256')"]);
    check_refused(Code::ParameterValue, &["SHA2(v, 128)", "SHA2(v, CAST(i + 1 AS INT))"]);
}

/// The expected values come from `openssl enc`.
#[test]
fn ciphers_match_openssl() {
    let (store, text) = (store(), "hello world, 日本");
    for (cipher, key, encrypted) in [
        ("AES", "'key'", "XJZ+cWjxBAsJrNALkwM3kStAT8MOTUbHae5ykIlbdOM="),
        ("AES", "'key', '0123456789abcdef'", "QRNepMRPIMwW61XmeTRiaJxy2SFtDF9Qcc8uocEj2Vk="),
        ("SM4", "'key'", "6c+mKFiIuF5xgF/pHC+pLelpYuMDLu20jKBiJzxVTS0="),
        ("SM4", "'key', '0123456789abcdef'", "ENQ8ZNB3fR0a7Bn37gqs7LItgqcmjIPfCULQRiRABxo="),
    ] {
        let sql = format!("SELECT {cipher}_ENCRYPT('{text}', {key}), {cipher}_DECRYPT('{encrypted}', {key})");
        answer(&store, &sql, json!([[encrypted, text]]));
    }
}

#[test]
fn ciphers_take_keys_of_any_length_and_reject_bad_input() {
    check([
        ("AES_DECRYPT(AES_ENCRYPT(n, REPEAT(v, 20), ''), REPEAT(v, 20), '')", json!("日本語")),
        ("SM4_DECRYPT(SM4_ENCRYPT('', n, REPEAT(n, 9)), n, REPEAT(n, 9))", json!("")),
        ("AES_DECRYPT(AES_ENCRYPT(v, 'key'), 'other')", Json::Null),
        ("AES_DECRYPT('', 'key')", Json::Null),
        ("AES_DECRYPT('YWJj', 'key')", Json::Null),
        ("SM4_DECRYPT('not base64', 'key', v)", Json::Null),
        ("AES_ENCRYPT(v, SUBSTR(v, 9))", Json::Null),
    ]);
    check_refused(Code::ParameterValue, &["AES_ENCRYPT(v, '')"]);
}

#[test]
fn masks_count_characters() {
    check([
        ("MASK_FULL(v, 'hidden')", json!("hidden")),
        ("MASK_NONE(n)", json!("日本語")),
        ("MASK_PARTIAL('1234567', 1, 2, '*')", json!("*2345**")),
        ("MASK_PARTIAL(n, 0, 1, '#')", json!("日本#")),
        ("MASK_PARTIAL(v, 2, 9223372036854775807, '●')", json!("●●●")),
        ("MASK_PARTIAL(v, CAST(-i AS INT), 0, '*')", Json::Null),
    ]);
    check_refused(Code::ParameterRange, &["MASK_PARTIAL(v, -1, 0, '*')"]);
    check_refused(Code::ParameterValue, &["MASK_PARTIAL(v, 1, 1, '')", "MASK_PARTIAL(v, 1, 1, '**')"]);
}

#[test]
fn patterns_find_the_first_matching_item() {
    check([
        ("LIKE_IN_SET('B%', 'ab,bc,bd')", json!(2)),
        ("LIKE_IN_SET('b', 'ab,bc')", json!(0)),
        ("LIKE_IN_SET('_', n, '本')", json!(1)),
        ("REGEXP_IN_SET('[0-9]$', 'a--1b--c2', '--')", json!(3)),
        ("REGEXP_IN_SET(v, 'ABC,xabcx')", json!(2)),
        (r"'a\nb' MATCH 'a.b'", json!(true)),
    ]);
    check_refused(Code::RegexSyntax, &["REGEXP_IN_SET('(', v)", "REGEXP_IN_SET(CONCAT(v, '('), v)"]);
    check_refused(Code::ParameterValue, &["LIKE_IN_SET(v, v, '')", "REGEXP_IN_SET(v, v, NULL)"]);
}

const SQUARE: &str = "POLYGON((0 0,4 0,4 4,0 4,0 0))";

/// INTERSECTS, EQUALS, TOUCHES, COVERS, CONTAINS and CONTAINSPROPERLY of the columns `a` and `b`.
const PREDICATES: &str = "ST_Intersects(a, b), ST_Equals(a, b), ST_Touches(a, b), ST_Covers(a, b), \
                          ST_Contains(a, b), ST_ContainsProperly(a, b)";

fn relate(pairs: &[(&str, &str)]) -> Vec<Vec<Json>> {
    let values: String = pairs.iter().zip(1..).map(|((a, b), ts)| format!("({ts}, '{a}', '{b}')")).collect();
    let create = "CREATE TABLE p (ts TIMESTAMP, a GEOMETRY(512), b GEOMETRY(512))";
    let store = Store::with("UTC", &[create, &format!("INSERT INTO p VALUES {values}")]);
    rows(&store.query_anew(&format!("SELECT {PREDICATES} FROM p ORDER BY ts")).unwrap())
}

#[test]
fn spatial_predicates_follow_ogc() {
    let cases = [
        (SQUARE, "POINT(1 1)", "TFFTTT"),
        (SQUARE, "POINT(4 2)", "TFTTFF"),
        (SQUARE, "POINT(5 5)", "FFFFFF"),
        (SQUARE, "POINT EMPTY", "FFFFFF"),
        (SQUARE, "LINESTRING(0 0,2 2)", "TFFTTF"),
        (SQUARE, "POLYGON((4 4,4 0,0 0,0 4,4 4))", "TTFTTF"),
        (SQUARE, "POLYGON((4 0,8 0,8 4,4 0))", "TFTFFF"),
        ("POLYGON((0 0,4 0,4 4,0 4,0 0),(1 1,3 1,3 3,1 3,1 1))", "POINT(2 2)", "FFFFFF"),
        ("LINESTRING(0 0,2 2)", "LINESTRING(2 2,1 1,0 0)", "TTFTTF"),
        ("MULTIPOINT((1 1),(2 2))", "POINT Z(2 2 7)", "TFFTTT"),
    ];
    for ((a, b, expected), row) in cases.iter().zip(relate(&cases.map(|(a, b, _)| (a, b)))) {
        assert_eq!(row, expected.chars().map(|c| json!(c == 'T')).collect::<Vec<_>>(), "{a} {b}");
    }
}

#[test]
fn predicates_of_invalid_geometries_are_null() {
    let invalid = [
        "LINESTRING(1 1)",
        "LINESTRING(1 1,1 1)",
        "POLYGON((0 0,1 0,0 0))",
        "POLYGON((0 0,1 1,2 2,0 0))",
        "POLYGON((0 0,4 0,4 4,0 4))",
        "POLYGON((0 0,4 4,4 0,0 4,0 0))",
        "POLYGON((0 0,4 0,4 4,0 0),(7 7,8 7,8 8,7 7))",
        "MULTIPOLYGON(((0 0,4 0,4 4,0 0)),((1 0,5 0,5 4,1 0)))",
        "POINT(1e308 0)",
    ];
    for (shape, row) in invalid.iter().zip(relate(&invalid.map(|shape| (SQUARE, shape)))) {
        assert!(row.iter().all(Json::is_null), "{shape}");
    }
}

/// A small grid makes most shapes collinear, repeated or self-intersecting.
#[test]
fn predicates_of_random_shapes_are_consistent() {
    let mut random = StdRng::seed_from_u64(20);
    let mut shape = || {
        let count = random.random_range(1..6);
        let mut point = || format!("{} {}", random.random_range(0..4), random.random_range(0..4));
        let points: Vec<_> = (0..count).map(|_| point()).collect();
        match random.random_range(0..4) {
            0 => format!("POINT({})", points[0]),
            1 => format!("LINESTRING({})", points.join(",")),
            _ => format!("POLYGON(({},{}))", points.join(","), points[0]),
        }
    };
    let shapes: Vec<_> = (0..300).map(|_| (shape(), shape())).collect();
    let pairs: Vec<_> = shapes.iter().map(|(a, b)| (a.as_str(), b.as_str())).collect();
    for (pair, row) in pairs.iter().zip(relate(&pairs)) {
        let [intersects, equals, touches, covers, contains, properly] =
            [0, 1, 2, 3, 4, 5].map(|at| row[at] == true);
        let implications =
            [(properly, contains), (equals, contains), (contains, covers), (covers, intersects)];
        assert!(implications.iter().all(|(a, b)| a <= b) && !(touches && contains), "{pair:?}: {row:?}");
    }
}

#[test]
fn geometry_converts_from_and_to_text() {
    check([
        ("ST_AsText(g)", json!("POINT(1 1)")),
        ("ST_AsText(ST_GeomFromText('linestring (0.5 0, 1 -2)'))", json!("LINESTRING(0.5 0,1 -2)")),
        ("ST_GeomFromText('POINT(1 1)') = g", json!(true)),
    ]);
    check_refused(Code::ParameterValue, &["ST_GeomFromText(v)", "ST_GeomFromText('null')"]);
    check_refused(Code::ParameterType, &["ST_AsText(b)", "ST_Equals(g, 'POINT(1 1)')"]);
    check_refused(Code::NotSupported, &["ST_Equals(g, ST_GeomFromText('GEOMETRYCOLLECTION(POINT(1 1))'))"]);
}

#[test]
fn conditions_run_on_other_nodes() {
    let mut store = store();
    store.distribute(Layout::Remote);
    let fence = format!("ST_Contains(ST_GeomFromText('{SQUARE}'), g)");
    for condition in
        [&fence, "j CONTAINS 'k'", "MD5(v) LIKE '9%'", "LIKE_IN_SET('a%', v) = 1", "LENGTH(n) = 9"]
    {
        answer(&store, &format!("SELECT ts FROM s WHERE {condition}"), json!([[1]]));
    }
}

#[test]
fn json_keys_and_literals() {
    check([
        ("j CONTAINS 'z'", json!(true)),
        ("j->'k' = j->'k'", json!(true)),
        ("j->'k' <> j->'z'", json!(false)),
        ("j CONTAINS 'K'", json!(false)),
        (r#"TO_JSON('{"b": 1e3, "a": "x", "b": 2}')"#, json!(r#"{"a":"x","b":1000}"#)),
        ("TO_JSON('{}')", Json::Null),
    ]);
    let mut typed = store();
    typed.run(r#"INSERT INTO c USING s TAGS ('{"k":"u","m":9,"n":10}') (ts) VALUES (3)"#).unwrap();
    let sql = "SELECT j->'m' < j->'n', j->'m' < j->'k', j->'m' <> j->'k' FROM c";
    answer(&typed, sql, json!([[true, false, false]]));
    answer(&store(), "SELECT ts FROM s WHERE NOT j CONTAINS 'k'", json!([[2]]));
    check_refused(Code::InvalidOperation, &["v CONTAINS 'k'", "j->'k' CONTAINS 'k'"]);
    check_refused(Code::JsonMisplaced, &["j = 'x'"]);
    check_refused(Code::ParameterType, &["TO_JSON(v)", "TO_JSON(1)"]);
    check_refused(Code::ParameterValue, &["TO_JSON('[1]')", "TO_JSON('{')"]);
}

#[test]
fn null_literals_give_null() {
    let unary =
        "LENGTH CHAR_LENGTH ASCII TRIM MD5 SHA1 MASK_NONE TO_JSON ST_AsText ST_GeomFromText TO_BASE64 DATE";
    let others = [
        "SHA2(v, NULL)",
        "AES_ENCRYPT(v, NULL)",
        "SM4_DECRYPT(NULL, v)",
        "MASK_FULL(NULL, v)",
        "MASK_PARTIAL(v, NULL, 1, '*')",
        "LIKE_IN_SET(NULL, v)",
        "ST_Covers(g, NULL)",
    ];
    let store = store();
    for call in unary.split(' ').map(|name| format!("{name}(NULL)")).chain(others.map(str::to_owned)) {
        answer(&store, &format!("SELECT {call} FROM a"), json!([[null]]));
    }
    check([("RAND(NULL) < 1", json!(true)), ("TIMEDIFF(5, 2, NULL)", json!(3))]);
    check_refused(Code::ParameterType, &["UPPER(NULL)", "RTRIM(NULL)", "TO_ISO8601(NULL)"]);
}

#[test]
fn lengths_and_casts() {
    check([
        ("LENGTH(n)", json!(9)),
        ("LENGTH(b)", json!(2)),
        ("LENGTH(CAST(n AS VARCHAR))", json!(9)),
        ("CRC32(n) = CRC32('日本語')", json!(true)),
        ("LENGTH(REPEAT(v, 21845))", json!(65_535)),
        ("REPEAT('', 9223372036854775807)", json!("")),
        ("CAST(REPEAT('ab', i) AS VARCHAR(3))", json!("aba")),
        ("CAST(REPLACE('aa', 'a', v) AS VARCHAR(4))", json!("abca")),
        ("CAST(CONCAT_WS('--', 'a', 'b', 'c') AS VARCHAR(5))", json!("a--b-")),
        ("CAST(v AS VARBINARY(2))", json!(r"\x6162")),
        (r"CAST('\\x41' AS VARBINARY)", json!(r"\x5C783431")),
        ("CAST('24-01-01' AS TIMESTAMP)", json!(-61_409_836_800_000_i64)),
        ("3.25e38 & 1", json!(0)),
        ("-5.9 | 0", json!(-5)),
    ]);
    check_refused(Code::ParameterType, &["CAST(n AS VARBINARY)", "CAST(b AS VARBINARY)"]);
    check_refused(Code::ValueTooLong, &["REPEAT(v, 21846)", "REPEAT(n, 9223372036854775807)"]);
    check_refused(Code::InvalidOperation, &["b + 1", "b & 1"]);
    assert_eq!(store().query("SELECT MD5(v) FROM a").unwrap().columns[0].data_type, DataType::Varchar(32));
    let decoded = store().query("SELECT FROM_BASE64(n) FROM a").unwrap();
    assert_eq!(decoded.columns[0].data_type, DataType::NChar(3));
}

#[test]
fn time_formats_are_lenient() {
    let store = store();
    for (text, format, expected) in [
        ("2024/03/05", "yyyy-mm-dd", "2024-03-05 00:00"),
        ("2024-03-05 10", "yyyy.mm.dd hh24", "2024-03-05 10:00"),
        ("2024年3月5日", "yyyy年mm月dd日", "2024-03-05 00:00"),
        ("05/03/1984", "dd/mm/yy", "1984-03-05 00:00"),
        ("240305", "yymmdd", "2024-03-05 00:00"),
        ("999", "yyy", "2999-01-01 00:00"),
        ("075", "yyy", "2075-01-01 00:00"),
        ("4-03-05", "y-mm-dd", "2024-03-05 00:00"),
        ("2024-03-05 23:15", "yyyy-mm-ddThh24:mi", "2024-03-05 23:15"),
        ("2024-March-30 12:05 am", "yyyy-Month-dd hh:mi am", "2024-03-30 00:05"),
        ("2024-02-30 12:05", "yyyy-mm-dd hh:mi", "2024-03-01 00:05"),
    ] {
        let sql = format!("SELECT TO_CHAR(TO_TIMESTAMP('{text}', '{format}'), 'yyyy-mm-dd hh24:mi')");
        answer(&store, &sql, json!([[expected]]));
    }
    check([(r#"TO_CHAR(ts, '"d\\"d"dd')"#, json!("d\"d01"))]);
    check([("TO_TIMESTAMP('1970-01-01 00:00:01+08', 'yyyy-mm-dd hh24:mi:ss.ms')", json!(1000))]);
    check_refused(Code::ParameterType, &["TIMETRUNCATE(ts, 1)", "TIMEDIFF(ts, ts, 1000)"]);
}

#[test]
fn to_iso8601_names_the_instant_in_local_mean_time() {
    check([
        ("TO_ISO8601(ts, 'Africa/Monrovia')", json!("1969-12-31T23:16:00.001-0044")),
        ("TO_ISO8601(2640000, 'Africa/Monrovia')", json!("1970-01-01T00:00:00.000-0044")),
    ]);
}

#[test]
fn to_iso8601_reads_integers_as_milliseconds() {
    let setup = [
        "CREATE DATABASE u PRECISION 'us'",
        "CREATE TABLE u.t (ts TIMESTAMP, i BIGINT)",
        "INSERT INTO u.t VALUES (1, 1)",
    ];
    answer(
        &Store::with("UTC", &setup),
        "SELECT TO_ISO8601(i, 'Z') FROM u.t",
        json!([["1970-01-01T00:00:00.001Z"]]),
    );
}
