//! What decoders of binary payloads need. Unless a comment says otherwise, the expected values are those of TBEL 1.2.4.

use model::Code;

use super::tests::{NUMBERS, assert_errors, assert_values, run_on};
use crate::script::Language;

/// Each row is a script, its result, and its result in a chain of release 0.4.0.
const CORRECTED: &[(&str, &str, &str)] = &[
    ("function f(b) { parseBytesToInt(b, 0, 2) / 10 } f(hexToBytes('0134'))", "30.8", "30"),
    ("parseBytesToInt(JSON.parse('[7]')) / 2", "3.5", "3"),
    ("function f(b) { b[0] / 2 } f(hexToBytes('73'))", "57", "57.5"),
    ("b = base64ToBytes('cw=='); m = {a: b[0]}; v = m.a; v /= 2; v", "57", "57.5"),
    ("function f(a) { var v = a & 255; v / 2 } f(7)", "3.5", "3"),
    ("function f(a) { var v = (byte) a; v / 2 } f(7)", "3", "3.5"),
    ("b = base64ToBytes('AAAA'); b.length / 2", "1", "1.5"),
    ("(msg.t > 1 ? msg.t : msg.t - 256) / 2", "12", "12.5"),
    ("Integer x = 7; x / msg.t", "0.28", "0"),
    ("parseHexToInt('07') / msg.t", "0", "0.28"),
    ("var x = 1.0; x = msg.ts; x / 1000", "1711846800.123", "1711846800"),
    ("'line_' + (msg.t / 5 + 1)", r#""line_6.0""#, r#""line_6""#),
    ("var a = 1; function f(p) { var a = 2; } f(0); a", "2", "1"),
];

#[test]
fn only_a_chain_of_the_previous_release_keeps_its_results() {
    for (script, current, legacy) in CORRECTED {
        let result = |language| run_on(NUMBERS, script, language).unwrap().to_string();
        assert_eq!([result(Language::Tbel), result(Language::LegacyTbel)], [*current, *legacy], "{script}");
    }
}

#[test]
fn a_chain_of_the_previous_release_refuses_what_that_release_cannot_run() {
    for script in [
        "msg instanceof java.util.Map",
        "var a = 1; if (true) { var a = 2; } a",
        "String.format('%d', 1)",
        "java.lang.Math.abs(1)",
    ] {
        run_on("{}", script, Language::Tbel).unwrap();
        let error = run_on("{}", script, Language::LegacyTbel).unwrap_err();
        assert!(
            error.code() == Code::ScriptSyntax && error.to_string().contains("import the chain again"),
            "{error}"
        );
    }
    for script in ["a = 1\nb = 2", "char c = 'a'"] {
        assert_eq!(run_on("{}", script, Language::LegacyTbel).unwrap_err().code(), Code::ScriptSyntax);
    }
    assert_eq!(run_on("{}", "var char = 3; (char) - 1", Language::LegacyTbel).unwrap(), 2);
}

#[test]
fn a_function_knows_only_declared_types() {
    assert_values(&[
        ("b = hexToBytes('0134'); parseBytesToInt(b, 0, 2) / 10", "30"),
        ("b = hexToBytes('0134'); function f(p) { parseBytesToInt(b, 0, 2) / 10 } f(0)", "30.8"),
        ("function f(a) { int x = a; var y = x; return [x / 2, y / 2, (a & 255) / 2]; } f(7)", "[3,3.5,3]"),
        ("function f(a) { var v = (short) a; return v / 10; } f(-25)", "-2"),
        (
            "function f(b) { parseBytesToInt(java.util.Arrays.copyOfRange(b, 0, 2)) / 10 } f(base64ToBytes('ATQ='))",
            "30",
        ),
        ("var x = 7; function f(p) { x / 2 } function g(p) { x = 9; return x / 2; } [f(0), g(0)]", "[3.5,4]"),
        ("(msg.t > 1 ? msg.t : (msg.t - 256)) / 2", "12.5"),
    ]);
}

#[test]
fn a_byte_is_an_ordinary_number_except_in_a_division() {
    let with_bytes = |body: &str| format!("var b = hexToBytes('75FE02'); var half = b[0] / 2; {body}");
    assert_values(&[
        (
            &with_bytes("[half, b[0] / b[2], b[0] / 2.0, (b[0] + 0) / 2, 234 / b[0], b[0] / 2L]"),
            "[58,58.5,58.5,58.5,2,58]",
        ),
        (&with_bytes("[b[1] & 255, b[1] << 8, b[1] * 2, b[0] % 10, b[0] + b[1]]"), "[254,-512,-4,7,115]"),
        (
            &with_bytes("[b[1] == -2, b[0] > b[1], b[2] < 3, '' + b[1], bytesToHex(b), b]"),
            r#"[true,true,true,"-2","75FE02",[117,-2,2]]"#,
        ),
        (&with_bytes("switch (b[2]) { case 2: return 'two'; } return 'other';"), r#""two""#),
        // Unlike in ThingsBoard, the type of a number does not matter here.
        (
            &with_bytes("[b.contains(2), b[b[2]], -b[1], Math.abs(b[1]), {2: 'x'}[b[2]]]"),
            r#"[true,2,2,2,"x"]"#,
        ),
    ]);
}

/// Unlike in ThingsBoard, because a table stores a device's `21` as a double.
#[test]
fn a_whole_double_of_the_message_is_written_as_an_integer() {
    assert_values(&[
        ("['' + msg.w, '' + (msg.w + 1), '' + msg.w / 3, '' + msg.w * 1.0]", r#"["21","22","7.0","21.0"]"#),
        ("m = {}; m[4 / 2] = 1; [m, m[2]]", r#"[{"2":1},1]"#),
    ]);
}

/// ThingsBoard writes `1.7118468E12`.
#[test]
fn a_large_whole_double_is_written_as_an_integer() {
    assert_values(&[(
        "['' + Math.floor(msg.ts / 60000) * 60000, '' + 9999999.0]",
        r#"["1711846800000","9999999.0"]"#,
    )]);
}

#[test]
fn a_repeated_var_is_the_same_variable() {
    assert_values(&[
        ("var a = 1; if (true) { var a = a + 1; } a", "2"),
        ("function f(p) { if (true) { var p = 2; } return p; } f(1)", "2"),
        ("var n = 0; for (var i = 0; i < 3; i++) { for (var i = 0; i < 2; i++) { n++; } } n", "2"),
        ("function f(p) { var a = 2; } var a = 1; f(0); a", "1"),
        ("var a = 1; function f(a) { var a = 2; } f(0); a", "1"),
        ("var n = 0; for (var i = 0; i < 3; i++) { f(0); n++; } return n; function f(p) { var i = 9; }", "3"),
        // ThingsBoard fails on this one.
        (
            "if (true) { var t = 1; } function g(p) { var t = 2; } function f(p) { var t = 7; g(0); t } f(0)",
            "7",
        ),
    ]);
}

/// ThingsBoard fails, or skips the rest up to the next `;`.
#[test]
fn a_semicolon_may_be_missing_before_a_line_that_starts_with_a_word() {
    assert_values(&[(
        "var m = {a: 1}\nm.b = msg.t\n  + 1\nif (true\nand true) { m.c = 3 }\nreturn\nm",
        r#"{"a":1,"b":26,"c":3}"#,
    )]);
}

#[test]
fn instanceof_tests_the_class_of_a_value() {
    let values = "['a', true, 1, 1L, msg.w, (byte) 1, (short) 1, [], {}, new Date(), null]";
    for (class, positions) in [
        ("String", "[0]"),
        ("java.lang.Boolean", "[1]"),
        ("Integer", "[2]"),
        ("Long", "[3]"),
        ("Double", "[4]"),
        ("Byte", "[5]"),
        ("Short", "[6]"),
        ("Number", "[2,3,4,5,6]"),
        ("java.util.ArrayList", "[7]"),
        ("java.util.Map", "[8]"),
        ("Date", "[9]"),
        ("Object", "[0,1,2,3,4,5,6,7,8,9]"),
    ] {
        let script = format!(
            "r = []; i = 0; foreach (x : {values}) {{ if (x instanceof {class}) {{ r.add(i) }} i++ }} r"
        );
        assert_values(&[(&script, positions)]);
    }
    assert_values(&[("msg.t + 1 instanceof Integer && !(msg instanceof String) == true", "true")]);
}

#[test]
fn formats_are_those_of_java() {
    for (arguments, expected) in [
        ("'%02x %X %d %o', b[0], b[0], b[0], b[0]", "fe FE -2 376"),
        ("'%x %x %#06x %%%02X', -1, -1L, 255, b[1] & 255", "ffffffff ffffffffffffffff 0x00ff %05"),
        (
            "'%,d|%+d|% d|%05d|%(d|%-4d|', msg.big, 5, 5, -42, -7, 1",
            "8,944,500,102,198,304,826|+5| 5|-0042|(7)|1   |",
        ),
        (
            "'%.2f|%8.3f|%08.2f|%.0f|%.1f|%f', 1.005, 2.5, -3.14159, 0.5, -0.04, 0.0",
            "1.01|   2.500|-0003.14|1|-0.0|0.000000",
        ),
        (
            "'%,.1f|%e|%.2E|%.1e|%f', 99999.95, 12345.678, 0.00012345, 9.96, 0.0 / 0",
            "100,000.0|1.234568e+04|1.23E-04|1.0e+01|NaN",
        ),
        ("'%3s|%-3s|%.2s|%S|%s|%s|%d', 'a', 'b', 'xyz', 'up', [1], 2.0, null", "  a|b  |xy|UP|[1]|2.0|null"),
        ("'%2$s %1$s %<s %s %b %b %c', 'a', 'b', null, 65", "b a a a true false A"),
        // Java refuses these types.
        ("'%d %.1f', msg.w, msg.t", "21 25.0"),
    ] {
        assert_values(&[(
            &format!("b = hexToBytes('FE05'); String.format({arguments})"),
            &format!("{expected:?}"),
        )]);
    }
    assert_errors(
        Code::ScriptSyntax,
        &[
            ("String.format('%tY', 1)", "column 15: the format %t is not supported"),
            ("String.format('100%')", "the format % is not supported"),
            ("String.format('%.2d', 1)", "the format %.2d is invalid"),
            ("String.format('%05s', 1)", "the format %05s is invalid"),
        ],
    );
    assert_errors(
        Code::ScriptFailed,
        &[
            ("String.format('%d', 2.5)", "%d needs an integer"),
            ("String.format('%f', 'a')", "%f needs a number"),
            ("String.format('%s %s', 1)", "%s has no argument"),
            ("String.format('%999999999d', 1)", "memory"),
        ],
    );
}

#[test]
fn bytes_bits_and_characters() {
    assert_values(&[
        ("bytesToHex(java.util.Arrays.copyOfRange(base64ToBytes('AQID'), 1, 5))", r#""02030000""#),
        ("[String.join(':', ['a', 'b']), String.join('-', 'a', 'b')]", r#"["a:b","a-b"]"#),
        (
            "[Integer.toString(-255, 16), Integer.toString(5), Integer.toHexString(-2), Integer.toBinaryString(5)]",
            r#"["-ff","5","fffffffe","101"]"#,
        ),
        (
            "[Long.toString(msg.big), Long.toHexString(-1L), Long.toBinaryString(2L)]",
            r#"["8944500102198304826","ffffffffffffffff","10"]"#,
        ),
        ("[parseByteToBinaryArray(200), parseByteToBinaryArray(6, 3, false)]", "[[1,1,0,0,1,0,0,0],[0,1,1]]"),
        (
            "b = parseByteToBinaryArray(200); [parseBinaryArrayToInt(b), parseBinaryArrayToInt(b, 1, 4)]",
            "[-56,9]",
        ),
        ("char c = 'abc'.charAt(1); [c, c == 'b', (int) c, '' + (char) 65]", r#"["b",true,98,"A"]"#),
    ]);
    assert_errors(
        Code::ScriptFailed,
        &[
            ("java.util.Arrays.copyOfRange([1], 2, 3)", "out of bounds"),
            ("java.util.Arrays.copyOfRange([1], 1, 0)", "reversed"),
            ("java.util.Arrays.copyOfRange([1], 0, Integer.MAX_VALUE)", "memory"),
            ("Integer.toHexString(1L << 40)", "does not fit 32 bits"),
        ],
    );
    assert_errors(
        Code::ScriptSyntax,
        &[("java.util.Arrays.sort([1])", "the function `Arrays.sort` is not supported")],
    );
}
