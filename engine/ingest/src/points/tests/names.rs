//! Measurements, tags and fields keep their names, and existing series keep their tables.

use super::*;

/// As an earlier release leaves the line `a.b,h=1 v=1`.
fn with_old_table() -> (Database, String) {
    let mut database = Database::new();
    let child = database.write("a_b,h=1 v=1 1").tables()[0].to_owned();
    database.stables.get_mut("a_b").unwrap().folds_names = true;
    (database, child)
}

#[test]
fn different_names_share_nothing() {
    let long = "x".repeat(200);
    let written = write(format!("a.b,h=1 v=1i 1\na_b,h=1 v=2i 1\n{long},{long}=1 {long}=3i 1"));
    let third = format!("{long}|{long}:1|_ts:1|{long}::field:3");
    assert_eq!(written.rows(), ["a.b|h:1|_ts:1|v:1", "a_b|h:1|_ts:1|v:2", &third]);
    assert_eq!(written.children.len(), 3);
    assert_eq!(write(format!("{} v=1", "x".repeat(513))).refusals(), [(Code::TableNameTooLong, 1, 1)]);
}

#[test]
fn a_suffix_does_not_change_the_child_table() {
    let written = write("m,status=ok,_ts=a,_value=b status=1i,_ts=2i 1");
    assert_eq!(written.rows(), ["m|status:ok|_ts::tag:a|_value::tag:b|_ts:1|status::field:1|_ts::field:2"]);
    let suffixed = write("m status=1i 1\nm,status=ok status=2i 1");
    assert_eq!(suffixed.rows()[1], "m|status::tag:ok|_ts:1|status:2");
    assert_eq!(suffixed.tables()[1], write("m,status=ok v=1").tables()[0]);
}

#[test]
fn an_old_table_receives_its_series_until_one_has_the_exact_name() {
    let (mut database, child) = with_old_table();
    for lookups in [2, 0] {
        let written = database.write("a_b,h=1 v=2 2\na.b,h=1 v=3 3");
        assert_eq!((written.tables(), written.lookups), (vec![child.as_str()], lookups));
    }
    let schema = TableSchema::clone(&database.stables["a_b"].info.schema);
    database.put("a.b", schema);
    let written = database.write("a_b,h=1 v=4 4\na.b,h=1 v=5 4");
    assert_eq!(written.rows(), ["a_b|h:1|_ts:4|v:4.0", "a.b|h:1|_ts:4|v:5.0"]);
}

#[test]
fn names_that_fold_to_one_table_change_it_together() {
    let (mut database, _) = with_old_table();
    let written = database.write("a_b,h=1 w=1i 2\na.b,h=1 w=1.5,x=t 3");
    assert_eq!(written.schema(), "v DOUBLE, w DOUBLE, x BOOL, h NCHAR(2)");
}

#[test]
fn retention_policies_keep_series_apart() {
    let mut database = Database::new();
    let mut write = |policy: &str, line: &str| {
        database.retention_policy = Some(policy.into());
        // The third write takes its series from the cache.
        let written = [0; 3].map(|_| database.write(line));
        (written[2].rows().remove(0), written[2].tables()[0].to_owned())
    };
    let plain = write("", "m,h=1 v=1i 1");
    assert_eq!(
        [write("autogen", "m,h=1 v=1i 1"), write("default", "m,h=1 v=1i 1")],
        [plain.clone(), plain.clone()]
    );
    let others =
        [write("week", "m,h=1 v=1i 1"), write("year", "m,h=1 v=1i 1"), write("", "m,h=1,_rp=week v=1i 1")];
    let rows = ["m|h:1|_rp:week|_ts:1|v:1", "m|h:1|_rp:year|_ts:1|v:1", "m|h:1|_rp::tag:week|_ts:1|v:1"];
    assert_eq!(others.clone().map(|(row, _)| row), rows);
    // The name is part of the stored format.
    assert_eq!(others[0].1, "t_02e2e9be73bd07e2dc90551b3f5257c4");
    assert_eq!(database.children.len(), 4);
}

fn set_policy(database: &mut Database, name: &str, days: u64) {
    let duration_ns = Some(days * 86_400_000_000_000);
    let policy = model::RetentionPolicy { duration_ns, ..model::RetentionPolicy::new(name) };
    model::DatabaseChange::SetPolicy(policy).apply(&mut database.options);
}

#[test]
fn a_point_is_refused_only_by_the_duration_of_its_own_policy() {
    const DAY_MS: i64 = 86_400_000;
    let mut database = Database { now_ms: 100 * DAY_MS, ..Database::new() };
    set_policy(&mut database, "autogen", 10);
    set_policy(&mut database, "short", 2);
    set_policy(&mut database, "long", 0);
    let lines = [1, 5, 50].map(|days| format!("m v=1 {}", (100 - days) * DAY_MS)).join("\n");
    let refused = |database: &mut Database, policy: &str| {
        database.retention_policy = Some(policy.into());
        // The first write creates the tables, and the third takes its series from the cache.
        let [first, _, third] = [0; 3].map(|_| database.write(&lines));
        assert_eq!((first.errors.len(), first.rows().len()), (third.errors.len(), 3 - third.errors.len()));
        third.errors.len()
    };
    assert_eq!(["short", "", "long", "unstored"].map(|policy| refused(&mut database, policy)), [2, 1, 0, 0]);
    model::DatabaseChange::UsePolicy("short".into()).apply(&mut database.options);
    assert_eq!(["", "autogen"].map(|policy| refused(&mut database, policy)), [2, 1]);
}

#[test]
fn an_old_table_ignores_a_policy_until_it_is_stored() {
    let mut database = Database::new();
    database.write("m,h=1 v=1 1");
    database.stables.get_mut("m").unwrap().folds_names = true;
    database.retention_policy = Some("week".into());
    assert_eq!(database.write("m,h=1 v=2 2").rows(), ["m|h:1|_ts:2|v:2.0"]);
    set_policy(&mut database, "week", 7);
    assert_eq!(database.write("m,h=1 v=3 3").rows(), ["m|h:1|_rp:week|_ts:3|v:3.0"]);
}

#[test]
fn only_the_current_name_of_the_default_policy_is_not_stored() {
    let mut database = Database::new();
    let mut write = |default: Option<&str>, policy: &str| {
        database.options.default_policy = default.map(str::to_owned);
        database.retention_policy = Some(policy.into());
        // The third write takes its series from the cache, which outlives a change of the name.
        [0; 3].map(|_| database.write("m,h=1 v=1i 1"))[2].tables()[0].to_owned()
    };
    let (plain, year) = (write(None, "autogen"), write(None, "year"));
    assert_ne!(plain, year);
    for policy in ["", "year"] {
        assert_eq!(write(Some("year"), policy), plain, "{policy}");
    }
    let autogen = write(Some("year"), "autogen");
    assert!(autogen != plain && autogen != year);
    assert!(![&plain, &year, &autogen].contains(&&write(Some("year"), "default")));
    assert_eq!([write(None, "autogen"), write(None, "year")], [plain, year]);
}

#[test]
fn an_old_table_ignores_the_retention_policy_until_it_has_the_tag() {
    let (mut database, child) = with_old_table();
    database.retention_policy = Some("week".into());
    assert_eq!(database.write("a.b,h=1 v=2 2").tables(), [&child]);
    let tags = vec![NeededColumn::new("_rp", DataType::NChar(8))];
    database.extend(NeededTable { name: "a_b".into(), is_new: false, columns: Vec::new(), tags });
    assert_eq!(database.write("a.b,h=1 v=3 3").rows(), ["a_b|h:1|_rp:week|_ts:3|v:3.0"]);
}

#[test]
fn a_chosen_table_name_keeps_its_dots_unless_an_old_table_has_the_series() {
    let mut database = Database { table_name_key: Some("id".into()), ..Database::new() };
    assert_eq!(database.write("m,id=d_1 v=1 1\nother,id=d_3 v=1 1").tables(), ["d_1", "d_3"]);
    assert_eq!(database.write("other,id=d.3 v=1 1").tables(), ["d.3"]);
    database.stables.get_mut("m").unwrap().folds_names = true;
    database.children.remove("d.3");
    for _ in 0..3 {
        assert_eq!(
            database.write("m,id=d.1 v=1\nm,id=d.2 v=1\nm,id=d.3 v=1").tables(),
            ["d_1", "d.2", "d.3"]
        );
    }
    assert_eq!(database.write("m,id=d_2 v=1\nm,id=d.2 v=1").tables(), ["d_2", "d.2"]);
}

#[test]
fn a_series_goes_to_the_imported_child_with_its_tags() {
    let mut database = Database::new();
    let columns = vec![("time".to_owned(), DataType::Timestamp), ("v".to_owned(), DataType::Double)];
    let tags = ["site", "host"].map(|name| (name.to_owned(), DataType::Varchar(16)));
    database.put("m", TableSchema::new(columns, tags.into()));
    database.table_name_key = Some("name".into());
    database.write("m,name=m_a_b_1_2,site=a_b,host=1.2 v=1 1");
    database.write("m,name=m_c_,site=c v=1 1");
    database.write("m,name=m__ v=1 1");
    database.table_name_key = None;
    assert_eq!(database.write("m,host=1.2,site=a_b v=2 2").tables(), ["m_a_b_1_2"]);
    assert_eq!(database.write("m,site=c v=2 2").tables(), ["m_c_"]);
    assert_eq!(database.write("m v=2 2").tables(), ["m__"]);
    // An import would give this series the same name.
    assert!(database.write("m,host=b_1.2,site=a v=3 3").tables()[0].starts_with("t_"));
}

#[test]
fn other_writers_can_name_a_series_as_points_do() {
    for (line, host) in [("m,a=1,h=x v=1 1", "x"), (r"m,a=1,h=x\,y\=z v=1 1", "x,y=z"), ("m,a=1 v=1 1", "")] {
        let name = series_table_name("m", &[("h::tag", &Value::Text(host.into())), ("a", &Value::Int(1))]);
        assert_eq!(write(line).tables(), [name.as_str()]);
    }
}

#[test]
fn a_float_tag_is_spelled_as_points_spell_it() {
    let name = series_table_name("m", &[("depth", &Value::Double(1.5))]);
    assert_eq!(write("m,depth=1.5 v=1 1").tables(), [name.as_str()]);
}

#[test]
fn a_number_tag_takes_text_and_its_spellings_are_one_series() {
    for (data_type, spellings, misfits) in [
        (DataType::Int, ["3", "03", "3.0"], ["x", "1.5", "3000000000"]),
        (DataType::UBigInt, ["3", "+3", "3e0"], ["-1", "3u", "nan"]),
        (DataType::Float, ["0.1", "0.10", ".1"], ["x", "1e99", "0.123456789012"]),
        (DataType::Bool, ["true", "T", "1"], ["x", "2", "yes"]),
    ] {
        let mut database = Database::new();
        let columns = vec![("_ts".to_owned(), DataType::Timestamp), ("v".to_owned(), DataType::Double)];
        database.put("m", TableSchema::new(columns, vec![("t".to_owned(), data_type)]));
        let influx = Protocol::Influx(LinePrecision::Given(TimeUnit::Millisecond));
        let mut write =
            |protocol, text| database.write_as(protocol, format!("m,t={text} v=1 1").as_bytes()).unwrap();
        assert_eq!(write(LINE, spellings[0]).errors.len(), 1, "TDengine refuses it");
        for text in spellings {
            assert_eq!(write(influx, text).rows().len(), 1, "{text}");
        }
        for text in misfits {
            assert_eq!(write(influx, text).errors.len(), 1, "{text}");
        }
        assert_eq!(database.children.len(), 1, "{data_type}");
    }
}
