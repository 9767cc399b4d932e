use model::Code;
use model::DataType::{BigInt, Bool, Double, Float, Int, NChar, Timestamp, TinyInt, UBigInt, UInt, Varchar};

use super::*;
use crate::RejectedValue;

fn outcome(result: &Result<Admitted>) -> String {
    match result {
        Ok(Admitted::Stored { value, .. }) => shown(value),
        Ok(Admitted::Respelled { note, .. }) => note.message().to_owned(),
        Ok(Admitted::MissingMarker) => "skipped".to_owned(),
        Ok(Admitted::Dropped) => "dropped".to_owned(),
        Err(_) => "rejected".to_owned(),
    }
}

#[test]
fn the_first_value_chooses_a_type_that_keeps_it() {
    let (text, long_text) = (Some(NChar(16)), Some(NChar(32)));
    for (sent, data_type, stored) in [
        ("21.50", Some(Double), "21.5"),
        ("-9007199254740992", Some(Double), "-9007199254740992"),
        ("9007199254740993", Some(BigInt), "9007199254740993"),
        ("18446744073709551615", Some(UBigInt), "18446744073709551615"),
        ("18446744073709551617", long_text, "\"18446744073709551617\""),
        ("100000000000000000000", Some(Double), "100000000000000000000"),
        ("1e400", None, "rejected"),
        ("true", Some(Bool), "true"),
        ("\"26\"", Some(Double), "26"),
        ("\"-0.25\"", Some(Double), "-0.25"),
        ("\"0.30000000000000004\"", Some(Double), "0.30000000000000004"),
        ("\"0.30000000000000005\"", long_text, "\"0.30000000000000005\""),
        ("\"21.0\"", Some(Double), "21"),
        ("\"-21.50\"", Some(Double), "-21.5"),
        ("\"0.00\"", Some(Double), "0"),
        ("\"021.0\"", text, "\"021.0\""),
        ("\"1.2.0\"", text, "\"1.2.0\""),
        ("\"12e3\"", text, "\"12e3\""),
        ("\"007\"", text, "\"007\""),
        ("\"true\"", text, "\"true\""),
        ("\"8947000000000000001\"", long_text, "\"8947000000000000001\""),
        ("~ 21.50\n", Some(Double), "21.5"),
        ("~1.2e+04", Some(Double), "12000"),
        ("~12e3", text, "\"12e3\""),
        ("~18446744073709551615", Some(UBigInt), "18446744073709551615"),
        ("~false", Some(Bool), "false"),
        ("~NaN\n", None, "skipped"),
        ("\"Unavailable\"", None, "skipped"),
        ("\"n/a\"", None, "skipped"),
        ("~ N/A\n", None, "skipped"),
        ("\"--\"", None, "skipped"),
        ("\"none\"", text, "\"none\""),
        ("\"\"", None, "skipped"),
    ] {
        let mut table = Table::new(Style::Messages);
        let result = outcome(&table.write(&[datum(sent)])[0]);
        assert_eq!((table.type_of("v"), &*result), (data_type, stored), "{sent}");
    }
}

#[test]
fn a_stored_column_converts_widens_or_rejects() {
    let decimal = DataType::decimal(4, 2).unwrap();
    for (before, sent, after, stored) in [
        (Double, "\"unknown\"", Double, "NULL"),
        (Double, "\"n/a\"", Double, "NULL"),
        (Bool, "~nan", Bool, "NULL"),
        (Timestamp, "\"\"", Timestamp, "NULL"),
        (NChar(16), "\"unknown\"", NChar(16), "\"unknown\""),
        (Varchar(2), "1.50", Varchar(16), "\"1.50\""),
        (Double, "\"1.10\"", Double, "1.1"),
        (Double, "\"01.10\"", Double, "stored as 1.1"),
        (Int, "\"12e3\"", Int, "stored as 12000"),
        (Double, "~+007", Double, "7"),
        (Double, "~007", Double, "stored as 7"),
        (Double, "~12e3", Double, "stored as 12000"),
        (Double, "\"error\"", Double, "rejected"),
        (Double, "~inf", Double, "rejected"),
        (Double, "true", Double, "rejected"),
        (Bool, "1", Bool, "rejected"),
        (Double, "9007199254740993", Double, "rejected"),
        (Double, "12345678901234567891", Double, "rejected"),
        (Float, "16777217", Float, "rejected"),
        (Float, "1e39", Float, "rejected"),
        (Float, "3.14159265358979", Float, "3.1415927"),
        (Int, "25.0", Int, "25"),
        (Int, "25.5", Double, "25.5"),
        (TinyInt, "-128", TinyInt, "-128"),
        (TinyInt, "128", BigInt, "128"),
        (UInt, "4294967296", UBigInt, "4294967296"),
        (UInt, "-1", BigInt, "-1"),
        (BigInt, "9007199254740993.0", BigInt, "9007199254740993"),
        (BigInt, "9223372036854775808", BigInt, "rejected"),
        (UBigInt, "-1", UBigInt, "rejected"),
        (BigInt, "1e30", Double, "1000000000000000000000000000000"),
        (decimal, "\"1.10\"", decimal, "\"1.10\""),
        (decimal, "100", decimal, "rejected"),
    ] {
        let mut table = Table::with_column(Style::Messages, before);
        let result = outcome(&table.write(&[datum(sent)])[0]);
        assert_eq!((table.type_of("v").unwrap(), &*result), (after, stored), "{sent} in {before}");
    }
}

#[test]
fn typed_values_follow_the_same_rules() {
    for (before, sent, after, stored) in [
        (BigInt, "2", BigInt, "2"),
        (BigInt, "2.5", Double, "2.5"),
        (BigInt, "9007199254740993", Double, "9007199254740992"),
        (BigInt, "5u", BigInt, "5"),
        (TinyInt, "300i", BigInt, "300"),
        (UBigInt, "-1i", UBigInt, "rejected"),
        (Double, "7i", Double, "7"),
        (Double, "9007199254740993i", Double, "rejected"),
        (Double, "0.1f32", Double, "0.1"),
        (Float, "21.3", Float, "21.3"),
        (Float, "3.14159265358979", Float, "rejected"),
        (Int, "\"NaN\"", Int, "NULL"),
        (Double, "\"12\"", Double, "rejected"),
        (Double, "true", Double, "rejected"),
        (Varchar(8), "\"nan\"", Varchar(8), "\"nan\""),
        (Varchar(2), "1.50f32", Varchar(8), "\"1.50\""),
        (NChar(8), "true", NChar(8), "\"true\""),
        (NChar(2), "\"æø\"", NChar(2), "\"æø\""),
    ] {
        let mut table = Table::with_column(Style::Points, before);
        let result = table.write_typed(&[scalar(sent)]).remove(0);
        let result = result.map_or("rejected".to_owned(), |value| shown(&value.unwrap()));
        assert_eq!((table.type_of("v").unwrap(), &*result), (after, stored), "{sent} in {before}");
    }
}

#[test]
fn a_typed_missing_marker_waits_for_its_column_but_a_tag_does_not() {
    let mut table = Table::new(Style::Points);
    assert_eq!(table.write_typed(&[scalar("\"unknown\"")]).remove(0).unwrap(), None);
    assert!(table.stored.is_none());
    let stored = table.write_typed(&["\"unknown\"", "\"on\""].map(scalar)).remove(0).unwrap();
    assert_eq!(stored, Some(Value::Text("unknown".into())));
    let tag =
        table.request(|needed| needed.admit_scalar(Role::Tag, "job", &mut Scalar::nchar("nan".into()), 0));
    assert_eq!(table.schema().tags[tag.unwrap().unwrap()].name, "job");
}

#[test]
fn a_string_gives_a_text_tag_even_if_it_spells_a_number() {
    let mut table = Table::with_column(Style::Messages, Int);
    let reading = table.reading;
    for (name, sent, stored) in [
        ("model", r#""300""#, r#""300""#),
        ("model", r#""EM300-TH""#, r#""EM300-TH""#),
        ("board", r#""1.5""#, r#""1.5""#),
        ("board", "2", r#""2""#),
        ("floor", "3", "3"),
        ("floor", r#""4""#, "4"),
    ] {
        let admitted = table.request(|needed| needed.admit(Role::Tag, name, &datum(sent), 0, &reading));
        assert_eq!(outcome(&admitted), stored, "{name} = {sent}");
    }
}

#[test]
fn settings_restrict_conversions() {
    let mut table = Table::with_column(Style::Messages, Int);
    table.reading.type_cast = false;
    table.rules.auto_columns = false;
    let results = table.write(&["\"26\"", "\"nan\"", "1.5", "~26"].map(datum));
    assert_eq!(Vec::from_iter(results.iter().map(outcome)), ["rejected", "NULL", "rejected", "26"]);
    assert_eq!(results[2].as_ref().unwrap_err().help(), "run ALTER STABLE `m` MODIFY COLUMN `v` DOUBLE");
    assert_eq!(outcome(&table.needed().admit(Role::Field, "w", &datum("1"), 0, &table.reading)), "dropped");

    let mut table = Table::new(Style::Messages);
    table.reading.max_string_bytes = 3;
    let results = table.write(&["\"abc\"", "\"abcd\""].map(datum));
    assert_eq!(outcome(&results[0]), "\"abc\"");
    assert_eq!(results[1].as_ref().unwrap_err().code(), Code::ValueTooLong);
}

#[test]
fn a_rejected_value_is_cut_between_characters() {
    let long = "€".repeat(RejectedValue::VALUE_BYTES_MAX);
    let rejected = RejectedValue::missing_marker(&long, &long);
    assert_eq!((rejected.key.len(), str::from_utf8(&rejected.value).unwrap().len()), (510, 4_095));
    assert_eq!(RejectedValue::of_scalar("v", &scalar("1.50f32"), rejected.reason).value, b"1.50");
}

#[test]
fn only_the_keys_of_versions_need_trailing_zeros() {
    use crate::convert::loose::names_version;
    assert!(["fw", "swVersion", "Firmware", "app.ver", "hw_revision"].into_iter().all(names_version));
    assert!(!["v", "temp", "lever", "conversion_rate"].into_iter().any(names_version));
}
