use model::{Code, Result};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde_json::Value;

use super::library::definitions;
use crate::script::{Language, Script, Signature};
use crate::script_settings::ScriptSettings;
use crate::testing::message;

fn compile(source: &str, language: Language) -> Result<Script> {
    Script::compile(source, language, Signature::Message, &ScriptSettings::default())
}

fn run(source: &str, language: Language) -> Result<Value> {
    run_on(r#"{"t":25,"list":[3,1,2],"map":{"b":2,"a":1},"keys":"k","nothing":null}"#, source, language)
}

pub(super) fn run_on(data: &str, source: &str, language: Language) -> Result<Value> {
    let mut input = message(data);
    input.metadata.set("limit", "20");
    input.metadata.set("ts", "1711846800123");
    compile(source, language)?.call(&input)
}

/// Each row is a TBEL script, and a JavaScript expression with the same value.
#[track_caller]
fn assert_twins(rows: &[(&str, &str)]) {
    let wrong = Vec::from_iter(rows.iter().filter_map(|(tbel, js)| {
        let expected = run(&format!("return {js};"), Language::JavaScript).unwrap();
        let found = run(tbel, Language::Tbel);
        (found.as_ref().ok() != Some(&expected))
            .then(|| format!("{tbel}\n  gave {found:?}\n  not {expected}"))
    }));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

pub(super) const NUMBERS: &str = r#"{"ts":1711846800123,"t":25,"d":2.5,"w":21.0,"e":3e9,"big":8944500102198304826,
    "huge":12345678901234567891,"in":{"a\"b":[0,[-1711846800123]]},"twice":{"x":1e10},"twice":7}"#;

/// Each row is a TBEL script that gets [`NUMBERS`], and the JSON of its result.
#[track_caller]
pub(super) fn assert_values(rows: &[(&str, &str)]) {
    let wrong = Vec::from_iter(rows.iter().filter_map(|(tbel, expected)| {
        let found = run_on(NUMBERS, tbel, Language::Tbel).map(|value| value.to_string());
        (found.as_deref().ok() != Some(*expected))
            .then(|| format!("{tbel}\n  gave {found:?}\n  not {expected}"))
    }));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[track_caller]
pub(super) fn assert_errors(code: Code, rows: &[(&str, &str)]) {
    let wrong = Vec::from_iter(rows.iter().filter_map(|(tbel, expected)| match run(tbel, Language::Tbel) {
        Err(error) if error.code() == code && error.message().contains(expected) => None,
        other => Some(format!("{tbel:.80}\n  gave {other:?}\n  not {expected}")),
    }));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn loops() {
    assert_twins(&[
        ("var s = 0; foreach (x : msg.list) { s += x; } return s;", "msg.list.reduce((a, b) => a + b)"),
        ("r = []; foreach (e : msg.map) { r.add([e.key, e.value]); } r", "Object.entries(msg.map)"),
        (
            "r = []; for (e : msg.map.entrySet()) { r.add([e.getKey(), e.getValue()]) } r",
            "Object.entries(msg.map)",
        ),
        ("r = []; foreach (int n : 2) { r.add(n) } foreach (c : 'ab') { r.add(c) } r", "[1, 2, 'a', 'b']"),
        ("var x = 9; foreach (x : [1]) { } x", "9"),
        (
            "s = 0; for (int i = 0, j = 1; i < 9; i++) { if (i == 1) continue; if (i > 3) break; s += i * j } s",
            "5",
        ),
        ("s = 0; for (var i = 0; i < 2; i++) { s++ } for (var i = 0; i < 2; i++) { s++ } s", "4"),
        ("i = 0; while (i < 3) { i++ } until (i == 5) { ++i } do { i-- } while (i > 9); i", "4"),
        (
            "r = ''; switch (metadata.limit) { case 20: r += 'a'; case 1: { r += 'b'; } break; default: r = 'c' } r",
            "'ab'",
        ),
    ]);
}

#[test]
fn null_safe_access() {
    assert_twins(&[
        ("msg.?map.a", "msg?.map.a"),
        ("[msg.?none.a.b, msg.none.?a, msg.none.?size(), msg.?list.size()]", "[null, null, null, 3]"),
        ("msg.?none.a > 10", "false"),
    ]);
}

#[test]
fn declarations_and_functions() {
    assert_twins(&[
        (
            "int i = 7 / 2; String s = 5; double d = '1.5'; boolean b = 'true'; [i, s, d, b]",
            "[3, '5', 1.5, true]",
        ),
        ("int i = 1; i = 2.9; i += 0.5; [i, (int) -2.7, (byte) 200, (long) 1e10]", "[2, -2, -56, 1e10]"),
        ("var a, b = 2; [a, b]", "[null, 2]"),
        ("var n = 1; function f() { n++; var m = 5; } var m = 1; f(); [n, m]", "[2, 1]"),
        ("return f(5); def f(n) { n < 2 ? 1 : n * f(n - 1) }", "120"),
        ("var class = 1, $get = 2, globalThis = 3; class + $get + globalThis", "6"),
    ]);
}

#[test]
fn implicit_return() {
    assert_twins(&[
        ("msg.t > 20", "msg.t > 20"),
        ("/* a */ msg.t; // b", "msg.t"),
        ("if (msg.t > 30) { 'hot' } else if (msg.t > 20) { 'warm' } else { 'cold' }", "'warm'"),
        ("if (false) { 1 }", "null"),
        ("{msg: 1, 'a b': [2], 3: ['k': 4]}", "{msg: 1, 'a b': [2], 3: {k: 4}}"),
    ]);
}

#[test]
fn operators_follow_mvel() {
    assert_twins(&[
        (
            "[msg.none < 1, msg.none >= 0, msg.none == null, 0 == null, '' == 0]",
            "[false, false, true, false, false]",
        ),
        (
            "[msg.t > metadata.limit, '9' > '10', metadata.limit == 20, 'true' == true]",
            "[true, true, true, true]",
        ),
        ("[[1, {a: 2}] == [1, {a: 2}], {a: 1} != {a: 2}, '1' == '1.0']", "[true, true, false]"),
        (
            "[1 + 2 * 3, 7 / 2, 7 % 4, 2 ** 3 ** 2, '6' * 2, - -1, 010, 0x1F, 1.5f]",
            "[7, 3.5, 3, 64, 12, 1, 8, 31, 1.5]",
        ),
        (
            "['a' + 1 + null, '' + [1, {a: 2}], [1] + [2], metadata.limit + 1]",
            "['a1null', '[1, {a=2}]', [1, 2], '201']",
        ),
        (
            "[6 & 3, 6 | 1, 6 ^ 2, ~5, 1 << 31, 1L << 40, -8 >> 1, -1 >>> 28]",
            "[2, 7, 4, -6, -(2**31), 2**40, -4, 15]",
        ),
        ("[-1 & 0xFFFFFFFF, 0x100000000 >> 4]", "[2**32 - 1, 2**28]"),
        (
            "[msg.list contains 2, 'abc' contains 'd', 'ab' ~= 'a.', true and !false or false]",
            "[true, false, true, true]",
        ),
        ("msg.t += 1; msg.list[0]++; [msg.t--, msg['t'], msg.list[0]]", "[26, 25, 4]"),
        (r#"'\u00e9\n"\\\'😀'"#, r#"'é\n"\\\'😀'"#),
    ]);
}

/// The expected values are those of TBEL 1.2.4.
#[test]
fn the_types_of_the_operands_decide_a_division() {
    assert_values(&[
        (
            "[msg.ts / 1000, msg.ts / 60000 * 60000, (msg.ts / 3600000) % 24 == 1]",
            "[1711846800,1711846800000,true]",
        ),
        (
            "[msg.ts / 1000.0, msg.ts / 1000L, msg.ts / (120 / 2)]",
            "[1711846800.123,1711846800.123,28530780002.05]",
        ),
        (
            "[msg.ts / 1000 / 60, (msg.ts - 1711846700000) / 1000, -msg.ts / 1000]",
            "[28530780,100,-1711846800]",
        ),
        (
            "[msg.t / 2, msg.t / 2L, 7 / 2, msg.w / 2, msg.e / 2048, msg.t * 1000000000 / 7]",
            "[12.5,12,3.5,10.5,1464843.75,3571428571]",
        ),
        (
            "[7L / msg.w * 3, metadata.ts / 1000, metadata.limit / 3, metadata.limit / 8.0]",
            "[1,1711846800,6,2.5]",
        ),
        ("function f(a, b) { a / b } x = msg.ts; x /= 1000; [f(7, 2), f(7L, 2), x]", "[3.5,3,1711846800]"),
        (
            "[Math.round(msg.d * 100.3) / 100, Math.round(msg.d * 100.3) / 100.0, Math.floor(msg.t) / 2]",
            "[2,2.51,12.5]",
        ),
        (
            "[new Date(msg.ts).getTime() / 1000, parseLong('7') / 2, (double) msg.ts / 1000]",
            "[1711846800,3,1711846800.123]",
        ),
        ("var x = 7; [x / 2, (x + 2) / 2, x / msg.t, x / 2.0, (msg.t & 255) / 2]", "[3,4,0.28,3.5,12]"),
        (
            "int x = 7; int y = 2; l = [1, 2, 3]; [x / 2, x / y, msg.t / l.size(), parseInt('7') / 2]",
            "[3,3.5,8,3]",
        ),
        (
            "m = JSON.parse('[1711846800123, 1000.0]'); [m[0] / 1000, m[0] / m[1]]",
            "[1711846800,1711846800.123]",
        ),
        ("[msg['in']['a\"b'][1][0] / 1000, msg.twice / 2]", "[-1711846800,3.5]"),
    ]);
    let whole_message = run_on("1711846800123", "msg / 1000", Language::Tbel);
    assert_eq!(whole_message.unwrap(), 1_711_846_800);
}

/// By the source of TBEL, two integers of one type are divided as doubles.
#[test]
fn a_division_at_the_ends_of_a_type_gives_no_other_number() {
    assert_values(&[
        ("[msg.t / 0, -msg.ts / 0L, 0 / 0, 2.5 % 0, null]", r#"["Infinity","-Infinity","NaN","NaN",null]"#),
        ("JSON.stringify([msg.t / 0, Math.sqrt(-1)])", r#""[\"Infinity\",\"NaN\"]""#),
        ("[msg.big / 1, msg.big / -1]", "[8944500102198304826,-8944500102198304826]"),
        ("[msg.big / 1L == (double) msg.big, msg.huge / -1]", "[true,-12345678901234567891]"),
        ("int x = Integer.MIN_VALUE; x / -1", "2147483648"),
    ]);
    assert_errors(
        Code::ScriptFailed,
        &[
            ("Long.MIN_VALUE / -1", "does not fit a long"),
            ("long x = Long.MIN_VALUE; x / -1L", "does not fit a long"),
            ("1 / '1e-30'", "does not fit a long"),
            ("int x = 7; x / 0", "division by zero"),
            ("'2.5' / 0", "division by zero"),
            ("7 % 0", "Error: division by zero"),
        ],
    );
}

#[test]
fn longs_keep_all_their_digits() {
    assert_values(&[
        (
            "[msg.big, msg.huge, '' + msg.big]",
            r#"[8944500102198304826,12345678901234567891,"8944500102198304826"]"#,
        ),
        (
            "[msg.big + 1L, msg.big % 10L, msg.big & 255, msg.big >> 8]",
            "[8944500102198304827,6,58,34939453524212128]",
        ),
        (
            "[msg.big == 8944500102198304827L, msg.big > 8944500102198304825L, msg.ts == metadata.ts]",
            "[false,true,true]",
        ),
        ("[msg.ts * 1000000, (1L << 60) | 1]", "[1711846800123000000,1152921504606846977]"),
        (
            "[parseLong('9007199254740993'), parseBytesToLong(hexToBytes('7000000000000001')) & 1]",
            "[9007199254740993,1]",
        ),
        (
            "[longToHex(0x7FFFFFFFFFFFFFFFL), JSON.stringify([msg.big])]",
            r#"["7FFFFFFFFFFFFFFF","[8944500102198304826]"]"#,
        ),
        (
            "[msg.e, msg.w, '' + msg.w / 3, msg.ts.intValue(), msg.e.intValue()]",
            r#"[3000000000.0,21,"7.0",-1845150981,2147483647]"#,
        ),
    ]);
}

#[test]
fn a_getter_can_be_written_as_a_member() {
    assert_twins(&[
        (
            "m = msg.map; [m.keys, m.values, m.keySet, m.size, m.empty, m.length]",
            "[['b', 'a'], [2, 1], ['b', 'a'], 2, false, null]",
        ),
        ("r = []; foreach (e : msg.map.entrySet) { r.add(e.key) } r", "['b', 'a']"),
        ("[' a '.trim, msg.keys.toUpperCase, msg.t.toString, new Date(5).time]", "['a', 'K', '25', 5]"),
    ]);
}

#[test]
fn regular_expressions_are_those_of_java() {
    assert_twins(&[
        (
            "['AB' ~= '(?i)ab', 'aB'.matches('a(?i)b'), 'AB'.matches('a(?i)b'), 'aB'.matches('((?i)a)b')]",
            "[true, true, false, false]",
        ),
        ("['É'.matches('(?i)é'), 'É'.matches('(?iu)é'), 'X'.matches('(?i)[^a-z]')]", "[false, true, false]"),
        (
            r"['a\nb'.matches('a.b'), 'a\nb'.matches('(?s)a.b'), 'a\nb'.replaceAll('(?m)^', '>')]",
            r"[false, true, '>a\n>b']",
        ),
        (
            r"['a'.matches('\\p{Alpha}'), 'é'.matches('\\p{L}'), 'a.'.split('\\Q.\\E'), 'ab'.matches('(?x) a b # c')]",
            "[true, true, ['a'], true]",
        ),
        (
            r"['a\n'.replaceAll('a$', 'b'), '\u00a0'.matches('\\s'), 'a-]'.matches('[\\w-]+]')]",
            r"['b\n', false, true]",
        ),
    ]);
}

#[test]
fn dates_are_written_and_read_in_a_named_zone() {
    let noon = |call: &str| format!("new Date('2026-01-01T12:00:00Z').{call}");
    assert_twins(&[
        (&noon("toLocaleTimeString('en-GB', 'America/Sao_Paulo')"), "'09:00:00'"),
        (&noon("toLocaleString('en-US', 'America/New_York')"), "'1/1/26, 7:00:00 AM'"),
        (&noon("toLocaleString('uk-UA', 'GMT+13')"), "'02.01.26, 01:00:00'"),
        (
            &noon(r#"toLocaleDateString('en-US', '{"timeZone": "UTC", "dateStyle": "full"}')"#),
            "'Thursday, January 1, 2026'",
        ),
        (
            &noon(
                r#"toLocaleString('th', JSON.stringify({timeZone: 'Asia/Kolkata', pattern: "yyyy-MM-dd'T'HH:mm:ss.SSSXXX"}))"#,
            ),
            "'2026-01-01T17:30:00.000+05:30'",
        ),
        ("new Date(2026, 7, 1, 12, 0, 'Europe/Berlin')", "'2026-07-01T10:00:00Z'"),
        ("new Date(2026, 3, 29, 2, 30, 'Europe/Berlin')", "'2026-03-29T01:30:00Z'"),
        (
            "new Date('02:15:30 PM, Sun 10/09/2022', 'hh:mm:ss a, EEE M/d/uuuu', 'en-US', 'America/New_York')",
            "'2022-10-09T18:15:30Z'",
        ),
        ("new Date('20260101 1200+02', 'yyyyMMdd HHmmX')", "'2026-01-01T10:00:00Z'"),
        ("d = new Date('2026-01-31T00:00:00Z'); d.addMonths(1); d.addHours(-1); d", "'2026-02-27T23:00:00Z'"),
    ]);
    assert_errors(
        Code::ScriptFailed,
        &[
            (&noon("toLocaleString('en-US', 'Mars/Olympus')"), "unknown time zone Mars/Olympus"),
            (&noon("toLocaleString('en-US', '+03:00')"), "GMT+03:00"),
            (&noon("toLocaleString('th', 'UTC')"), "give a pattern"),
            (&noon(r#"toLocaleString('de', '{"pattern": "MMMM"}')"#), "no words for the month"),
            (&noon(r#"toLocaleString('en', '{"pattern": "z"}')"#), "letter z"),
            ("new Date(2026, 2, 30, 'UTC')", "no such date"),
            ("new Date('1.2.2026', 'd.M.y')", "time of day"),
        ],
    );
}

#[test]
fn map_methods() {
    assert_twins(&[
        ("m = msg.map; [m.put('a', 5), m.get('a'), m.remove('b'), m.get('b'), m]", "[1, 5, 2, null, {a: 5}]"),
        (
            "m = {a: 1}; m.putIfAbsent('a', 2); m.putIfAbsent('b', 2); m.putAll({c: 3}); m",
            "{a: 1, b: 2, c: 3}",
        ),
        (
            "m = {a: 1}; [m.replace('a', 2), m.replace('a', 9, 3), m.replace('b', 1), m]",
            "[1, false, null, {a: 2}]",
        ),
        ("m = msg.map; [m.keys(), m.values(), m.size(), m.isEmpty()]", "[['b', 'a'], [2, 1], 2, false]"),
        (
            "m = {b: 1, a: 10, c: 9}; m.sortByKey(); k = m.keys(); m.sortByValue(false); k + m.keys()",
            "[...'abcacb']",
        ),
        (
            "[msg.keys, msg.keys().size(), msg.containsKey('nothing'), msg.containsKey('t')]",
            "['k', 4, false, true]",
        ),
        ("m = {a: 1, b: null}; m.a = null; m.toUnmodifiable()", "{}"),
        ("m = {}; m.__proto__ = {a: 1}; [m.a, m.constructor, m.size()]", "[null, null, 1]"),
    ]);
}

#[test]
fn list_and_string_methods() {
    assert_twins(&[
        ("l = msg.list; [l.length(), l.size(), l.length, 'ab'.length()]", "[3, 3, 3, 2]"),
        ("l = ['a']; l.add('b'); l.add(0, 'c'); l.addAll(['d']); l.set(1, 'e'); l", "[...'cebd']"),
        (
            "l = [5, 'a', 0]; [l.remove(0), l.remove('a'), l.remove('z'), l.get(0), l.isEmpty()]",
            "[5, true, false, 0, false]",
        ),
        (
            "l = [10, 9, 1]; l.sort(); [l.toSorted(false), l, l.contains(9), l.indexOf(10)]",
            "[[10, 9, 1], [1, 9, 10], true, 2]",
        ),
        (
            "l = [1, 2, 3]; [l.slice(1), l.join('-'), l.join(), l.toReversed(), l.fill(0, 2)]",
            "[[2, 3], '1-2-3', '1,2,3', [3, 2, 1], [1, 2, 0]]",
        ),
        (
            r"['a.b.'.replace('.', '$'), 'a1b22'.replaceAll('\\d+', '<$0>'), 'a,b,,'.split(',')]",
            "['a$b$', 'a<1>b<22>', ['a', 'b']]",
        ),
        (
            "[' Ab '.trim().toUpperCase(), 'abc'.substring(1), 'ab'.equals('ab'), msg.t.toString()]",
            "['AB', 'bc', true, '25']",
        ),
    ]);
}

#[test]
fn helper_functions() {
    assert_twins(&[
        (
            "[btoa('é'), atob('w6k='), base64ToHex('Af8='), hexToBase64('01ff')]",
            "['w6k=', 'é', '01FF', 'Af8=']",
        ),
        (
            "[parseInt('12'), parseInt('0x1F'), parseInt('101', 2), parseInt(''), parseLong('-5')]",
            "[12, 31, 5, null, -5]",
        ),
        ("[parseFloat('1.1'), parseFloat('0x41200000'), parseDouble('1e3')]", "[1.1, 10, 1000]"),
        (
            "[parseHexToInt('BBAA'), parseHexToInt('AABB', false), parseLittleEndianHexToInt('0x0100')]",
            "[48042, 48042, 1]",
        ),
        (
            "b = hexToBytes('AABBCCDD'); [b[0], parseBytesToInt(b, 0, 3), \
             parseBytesToInt(b, 0, 3, false), parseBytesToInt(b)]",
            "[-86, 0xaabbcc, 0xccbbaa, 0xaabbccdd | 0]",
        ),
        (
            "[parseBytesToFloat([0x41, 0x20, 0, 0]), bytesToHex([-69, 1]), printUnsignedBytes([-1])]",
            "[10, 'BB01', [255]]",
        ),
        (
            "[stringToBytes('é'), bytesToString([-61, -87, 255]), decodeToString([72])]",
            r"[[-61, -87], 'é\ufffd', 'H']",
        ),
        ("decodeToJson(stringToBytes('{\"a\":[1]}'))", "{a: [1]}"),
        (
            "[toFixed(1.005, 2), toFixed(-0.345, 2), toInt(2.5), toInt(-2.5), isNaN(0 / 0)]",
            "[1.01, -0.35, 3, -3, true]",
        ),
        ("[intToHex(255), intToHex(-2), intToHex(0x1234, false, true)]", "['FF', 'FFFE', '0x3412']"),
        (
            "m = {a: {b: 1, c: [2]}, x: 3}; [toFlatMap(m), toFlatMap(m, ['x'], false)]",
            "[{'a.b': 1, 'a.c.0': 2, x: 3}, {b: 1, 'c.0': 2}]",
        ),
        ("[padStart('1', 3, '0'), padEnd('1', 2, '*')]", "['001', '1*']"),
        (
            "p = '[[0,0],[0,2],[2,2],[2,0]]'; [isInsidePolygon(1, 1, p), isInsidePolygon(3, 1, p)]",
            "[true, false]",
        ),
        (
            "c = JSON.stringify({latitude: 0, longitude: 0, radius: 200}); \
             [isInsideCircle(0, 0.001, c), isInsideCircle(0, 0.002, c)]",
            "[true, false]",
        ),
        (
            "[Math.max(1, 2), Math.round(Math.PI), Integer.parseInt('-7'), JSON.parse('[1]')]",
            "[2, 3, -7, [1]]",
        ),
        (
            "d = new Date(0); [d.getUTCMonth(), d, new Date().getTime() > 0]",
            "[1, '1970-01-01T00:00:00Z', true]",
        ),
    ]);
}

#[test]
fn failures_at_run_time_name_the_line() {
    assert_errors(
        Code::ScriptFailed,
        &[
            ("\n\nraiseError('too hot');", "line 3: Error: too hot"),
            ("var a = 1;\nif (msg.t) { 1 }", "line 2: Error: expected a boolean, found number"),
            ("msg.none.a", "cannot read a of null"),
            ("msg.list[3]", "out of bounds"),
            ("'a'.substring(0, 2)", "out of bounds"),
            ("msg.none * 2", "expected a number"),
            ("'a' > 1", "cannot compare"),
            ("msg.t.size()", "number has no method size"),
            ("msg.toUnmodifiable().put('a', 1)", "TypeError"),
            ("parseInt('12x')", "Error"),
            ("parseHexToInt('FFFFFFFF')", "does not fit"),
            ("Long.MAX_VALUE * 2", "does not fit a long"),
            ("7L / 0", "division by zero"),
            ("isInsidePolygon(1, 1, 'x')", "perimeter"),
            ("'a'.matches('a+' + '+')", "only Java"),
            ("t = 'abc'; while (true) { t += t }", "memory"),
        ],
    );
}

#[test]
fn untranslatable_scripts_are_refused_with_line_and_column() {
    assert_errors(
        Code::ScriptSyntax,
        &[
            ("a = 1;\n  #x", "line 2, column 3: `#` is not supported"),
            ("a = new java.util.ArrayList();", "line 1, column 5: `new`"),
            ("import java.util.*;", "line 1, column 1: `import` is not supported"),
            ("if (isdef a) { 1 }", "column 5: `isdef` is not supported"),
            ("int[] a = [1];", "a typed array is not supported"),
            ("msg instanceof java.util.Set", "column 16: `instanceof java.util.Set` is not supported"),
            ("msg.getClass()", "column 5: the method `getClass` is not supported"),
            ("System.exit(0)", "the function `System.exit` is not supported"),
            ("eval('1')", "the function `eval` is not supported"),
            ("toFixed(1)", "number of arguments"),
            ("msg.get(1, 2)", "number of arguments"),
            ("globalThis", "unknown variable `globalThis`"),
            ("a = 1\n 2", "line 2, column 2: expected `;`"),
            ("a = 1 b = 2", "line 1, column 7: expected `;`"),
            ("'abc", "not closed"),
            ("1B", "this form of number"),
            ("1 & 0xFFFFFFFFFFFFFFFFL", "column 5: this form of number"),
            ("\nmsg.keys ~= 'a++'", "line 2, column 13: the regular expression has a possessive quantifier"),
            ("'a'.split('(')", "line 1, column 11: invalid regular expression"),
            ("1 = 2", "can be assigned"),
            ("\nbreak;", "line 2"),
            (&"(".repeat(40_000), "nested more than"),
            (&"!".repeat(40_000), "nested more than"),
            (&"if (true) ".repeat(4_000), "nested more than"),
            (&"1 + ".repeat(10_000), "levels of operators"),
            (&format!("msg{}", ".a".repeat(20_000)), "levels of operators"),
        ],
    );
    assert_twins(&[(&format!("{}1", "1 + ".repeat(140)), "141")]);
}

#[test]
fn the_manual_lists_every_function_and_method() {
    let manual = include_str!("../../../../../docs/rule-scripts.md");
    let words = Vec::from_iter(manual.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let sources = [
        include_str!("helpers.js"),
        include_str!("java.js"),
        include_str!("methods.js"),
        include_str!("dates.js"),
    ];
    let names = sources.into_iter().flat_map(definitions);
    let missing = names.flat_map(|(name, _)| name.split('.')).filter(|name| !words.contains(name));
    assert_eq!(Vec::from_iter(missing), [""; 0]);
}

const PIECES: &[&str] = &[
    "msg",
    "a",
    "1",
    "0x",
    "1e",
    "'é'",
    "'",
    "\\",
    "(",
    ")",
    "[",
    "]",
    "{",
    "}",
    ".",
    ".?",
    ",",
    ";",
    ":",
    "?",
    "=",
    "+=",
    "++",
    "-",
    "&&",
    "if",
    "else",
    "for",
    "var",
    "int",
    "def",
    "switch",
    "case",
    "size",
    "new",
    "instanceof",
    "java.util.",
    "Map",
    "/*",
    "é",
    " ",
    " ",
    "\n",
];

proptest! {
    #![proptest_config(Config { cases: 5_000, rng_seed: RngSeed::Fixed(19), ..Config::default() })]

    #[test]
    fn any_text_is_translated_or_refused(pieces in prop::collection::vec(prop::sample::select(PIECES), 0..12)) {
        if let Err(error) = super::translate(&pieces.concat(), Signature::Message.parameters(), super::Dialect::Current) {
            prop_assert!(error.message().contains("column"));
        }
    }
}
