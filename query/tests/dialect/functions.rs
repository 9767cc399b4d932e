//! Scalar functions on unusual input.

use model::Code;
use serde_json::json;

use crate::acceptance::{answer, refused};
use crate::store::Store;

#[test]
fn base64_round_trips() {
    let store = Store::with("UTC", &[]);
    for (text, encoded) in
        [("", ""), ("a", "YQ=="), ("ab", "YWI="), ("???>>>", "Pz8/Pj4+"), ("日本", "5pel5pys")]
    {
        answer(
            &store,
            &format!("SELECT TO_BASE64('{text}'), FROM_BASE64('{encoded}')"),
            json!([[encoded, text]]),
        );
    }
    answer(&store, "SELECT FROM_BASE64('YR=='), FROM_BASE64('YWJ=')", json!([["a", "ab"]]));
}

#[test]
fn invalid_base64_is_null() {
    let store = Store::with("UTC", &[]);
    let padding = ["Y", "YQ", "YQ=", "Y===", "====", "YWJj====", "YQ==YQ==", "YQ=a"];
    let symbols = ["YQ==\n", "YW I", "    YQ==", "Pz8_", "éé"];
    let not_utf8 = "/w==";
    for text in padding.into_iter().chain(symbols).chain([not_utf8]) {
        answer(&store, &format!("SELECT FROM_BASE64('{text}')"), json!([[null]]));
    }
}

#[test]
fn crc32_matches_the_standard_check_value() {
    let sql = "SELECT CRC32('123456789'), CRC32(123456789), CRC32(''), CRC32(NULL)";
    answer(&Store::with("UTC", &[]), sql, json!([[0xCBF4_3926_u32, 0xCBF4_3926_u32, 0, null]]));
}

#[test]
fn months_are_not_numbers() {
    let store = Store::with("UTC", &[]);
    answer(&store, "SELECT GREATEST(1s, 1m)", json!([[60_000]]));
    refused(&store, "SELECT GREATEST(1s, 1n)", Code::WrongValueType);
    refused(&store, "SELECT TIMETRUNCATE(NOW(), 2n)", Code::UnitInvalid);
}

#[test]
fn times_are_truncated_to_months_quarters_and_years_in_any_zone() {
    let store = Store::with("Europe/Berlin", &[]);
    for (arguments, start) in [
        ("'2026-03-31 23:59:59.999', 1n", "2026-03-01T00:00:00.000+0100"),
        ("'2026-04-01 00:00:00', 1n", "2026-04-01T00:00:00.000+0200"),
        ("'2026-04-01 00:00:00', 1n, 0", "2026-03-01T01:00:00.000+0100"),
        ("'2026-06-30 12:00:00', 1q", "2026-04-01T00:00:00.000+0200"),
        ("'2026-08-15', 1y", "2026-01-01T00:00:00.000+0100"),
        ("'1969-11-15', 1q", "1969-10-01T00:00:00.000+0100"),
        ("'2026-07-01 03:00:00', 1n, 'America/New_York'", "2026-06-01T06:00:00.000+0200"),
        ("'2026-07-01 03:00:00', 1d, 'America/New_York'", "2026-06-30T06:00:00.000+0200"),
        // As in POSIX, this is east of UTC.
        ("'2026-07-01 12:00:00', 1d, '-08:00'", "2026-06-30T18:00:00.000+0200"),
    ] {
        answer(&store, &format!("SELECT TO_ISO8601(TIMETRUNCATE({arguments}))"), json!([[start]]));
    }
    refused(&store, "SELECT TIMETRUNCATE(NOW(), 1d, 'Mars/Olympus')", Code::InvalidZone);
}

#[test]
fn to_iso8601_takes_the_name_of_a_zone() {
    let store = Store::with("UTC", &[]);
    let sql = "SELECT TO_ISO8601(1768478400000, 'America/New_York'), TO_ISO8601(1784116800000, 'America/New_York'), \
               TO_ISO8601(0, 'UTC+8')";
    let texts =
        ["2026-01-15T07:00:00.000-0500", "2026-07-15T08:00:00.000-0400", "1970-01-01T08:00:00.000+0800"];
    answer(&store, sql, json!([texts]));
}
