//! Which bytes are read as which text, and which are refused.

use encoding_rs::{GB18030, WINDOWS_1250};

use super::testing::{check_plan, preview};
use crate::read::decoder::CHUNK_BYTES;

const CZECH: &str = "čas;spotřeba;místo\n2026-01-25 08:00;1,5;Třebíč\n2026-01-25 09:00;2,5;Plzeň\n";

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Returns what was said.
#[track_caller]
fn refused(content: &[u8], flags: &str, expected: &str) -> String {
    let found = preview(content, &format!("--on-error skip {flags}"), "");
    assert!(found.counts.is_none() && found.plan.is_empty() && found.said.contains(expected), "{found:?}");
    found.said
}

#[test]
fn a_legacy_encoding_must_be_named() {
    let (file, expected) = (WINDOWS_1250.encode(CZECH).0, preview(CZECH, "", ""));
    assert!(expected.columns.contains("spotřeba") && expected.rows.len() == 2, "{expected:?}");
    assert!(refused(&file, "", "line=1 is not valid UTF-8").contains("--encoding windows-1252"));
    for (flags, plan) in [
        ("--encoding windows-1250", ""),
        ("", "encoding = 'windows-1250'"),
        ("--encoding windows-1250", "encoding = 'UTF-8'"),
    ] {
        let found = preview(&file, flags, plan);
        assert_eq!((&found.columns, &found.rows), (&expected.columns, &expected.rows), "{}", found.said);
    }
    check_plan(&file, "--encoding windows-1250");
}

#[test]
fn the_advice_shows_what_its_encoding_gives() {
    let file = WINDOWS_1250.encode("ts;place\n2026-01-25;Plzeň\n").0;
    refused(&file, "", "--encoding windows-1252 if the line has \"Plzeò\"");
}

#[test]
fn no_encoding_is_advised_for_a_damaged_line_of_utf8() {
    for end in [&b"2026-01-25 10:00;1;\xf2\n"[..], b"2026-01-25 10:00;1;Plze\xc5"] {
        let said = refused(&[CZECH.as_bytes(), end].concat(), "", "line=4 is not valid UTF-8");
        assert!(said.contains("line 1 is UTF-8") && !said.contains("--encoding"), "{said}");
    }
}

#[test]
fn a_byte_order_mark_overrides_the_flag() {
    let (marked, expected) = (format!("\u{feff}{CZECH}"), preview(CZECH, "", "").rows);
    for file in [utf16(&marked), marked.into_bytes()] {
        assert_eq!(preview(&file, "--encoding windows-1252", "").rows, expected);
        let said = refused(&[&file[..], b"\xff"].concat(), "", "line=4 is not valid UTF-");
        assert!(!said.contains("--encoding"), "{said}");
    }
}

#[test]
fn utf16_without_a_mark_must_be_named() {
    let file = utf16("ts,v\n2026-01-25,1\n");
    refused(&file, "", "--encoding utf-16le");
    assert_eq!(preview(&file, "--encoding utf-16le", "").counts, Some([1, 0, 0]));
}

#[test]
fn a_late_invalid_byte_is_named_with_its_line_in_each_format() {
    const ROWS: u64 = 12_000;
    let json = r#"{"ts":TIME,"v":"TEXT"}"#;
    for (first, row, end, last) in [
        ("ts,v", "TIME,TEXT", "\r\n", ""),
        ("ts,v", "TIME,TEXT", "\r", ""),
        ("# log", json, "\n", ""),
        ("[{\"ts\":1769320000}", json, ",\n", "{\"ts\":1769320001}]"),
        ("{\"data\": [{\"ts\":1769320000}", json, ",\n", "{\"ts\":1769320001}]}"),
    ] {
        let row = |at: u64| {
            row.replace("TIME", &(1_769_328_000 + at).to_string())
                .replace("TEXT", if at < ROWS { "a" } else { "č" })
        };
        let text = format!("{first}{end}{}{end}{last}", Vec::from_iter((1..=ROWS).map(row)).join(end));
        let file = WINDOWS_1250.encode(&text).0;
        assert!(file.len() > CHUNK_BYTES);
        refused(&file, "", &format!("line={} is not valid UTF-8", ROWS + 1));
    }
    refused(b"# \xb0C\nts,v\n2026-01-25,1\n", "", "line=1 is not valid UTF-8");
    refused(b"100,NEM12\n200,\xb0\n", "", "line=2 is not valid UTF-8");
}

#[test]
fn no_byte_is_replaced() {
    let text = "ts,v\n2026-01-25,\u{fffd}\n";
    for (flags, file, invalid) in [
        ("--encoding utf-16le", utf16(text), &b"\x00\xd8a\x00"[..]),
        ("--encoding gb18030", GB18030.encode(text).0.into_owned(), &b"\xff"[..]),
    ] {
        assert_eq!(preview(&file, flags, "").counts, Some([1, 0, 0]), "the file itself may have U+FFFD");
        refused(&[&file[..], invalid].concat(), flags, "line=3 is not valid");
    }
}

#[test]
fn a_character_may_span_two_chunks() {
    let rows = (0..5_000).map(|at| format!("{},水水水水水水水水\n", 1_769_328_000 + at)).collect::<String>();
    assert!(rows.len() > CHUNK_BYTES);
    for name in ["v", "vv", "vvv"] {
        assert_eq!(preview(format!("ts,{name}\n{rows}"), "", "").counts, Some([5_000, 0, 0]));
    }
}
