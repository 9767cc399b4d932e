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
    refused(&store, "SELECT TIMETRUNCATE(NOW(), 1n)", Code::UnitInvalid);
}
