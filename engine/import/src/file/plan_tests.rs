//! The text of a plan, and what its edits do. Each sample of `load`'s tests is also read back with its plan.

use super::testing::preview;

const FILE: &str = "Report\nDate;Time;site;PM2.5;code;Temp\n\
    25/01/2026;08:00;a;1,5;7;9,5 °C\n01/02/2026;09:00;b;2,5;8;10 °C\n";

#[test]
fn a_plan_states_what_was_detected() {
    let plan = preview(FILE, "", "").plan;
    let expected = [
        r#"encoding = "UTF-8""#,
        r#"delimiter = ";""#,
        "header-line = 2",
        r#"ts = ["Date", "Time"]"#,
        r#"date-order = "dmy""#,
        r#"tz = "Europe/Berlin""#,
        r#"decimal = ",""#,
        "null = []",
        "tags = []",
        "[columns]",
        r#"site = "VARCHAR""#,
        r#""PM2.5" = "DOUBLE""#,
        r#"code = "BIGINT""#,
        r#"Temp = { type = "DOUBLE", unit = "°C" }"#,
    ];
    assert_eq!(
        Vec::from_iter(plan.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))),
        expected
    );
}

#[test]
fn each_edit_takes_effect() {
    let plan = preview(FILE, "", "").plan;
    for (old, new, expected) in [
        ("Europe/Berlin", "-03:00", "2026-01-25T08:00-03:00|a|1.5|7|9.5"),
        (r#"["Date", "Time"]"#, r#""Date""#, "2026-01-25T00:00+01:00|08:00|a|"),
        ("dmy", "mdy", "line=3 column=Date value=25/01/2026 08:00 is not a valid TIMESTAMP"),
        (r#"decimal = ",""#, r#"decimal = ".""#, "value=1,5 is not a valid DOUBLE"),
        ("null = []", r#"null = ["7"]"#, "|a|1.5|NULL|9.5"),
        ("tags = []", r#"tags = ["code"]"#, "TAGS (`code` BIGINT)"),
        (r#"code = "BIGINT""#, r#"code = "varchar(3)""#, "`code` VARCHAR(3)"),
        (r#"code = "BIGINT""#, r#"code = "DECIMAL(5, 1)""#, "`code` DECIMAL(5,"),
        (r#"code = "BIGINT""#, r#"code = "skip""#, "|a|1.5|9.5"),
        (r#"code = "BIGINT""#, r#"code = { name = "status" }"#, "`status` BIGINT"),
        (r#"code = "BIGINT""#, r#"Date = { name = "ts" }"#, "(`ts` TIMESTAMP, `site`"),
        (r#"Temp = { type = "DOUBLE", unit = "°C" }"#, r#"Temp = "VARCHAR""#, "|7|9,5 °C"),
    ] {
        assert!(plan.contains(old), "{old}");
        let edited = preview(FILE, "", &plan.replace(old, new));
        assert!(format!("{edited:?}").contains(expected), "{new}: {edited:?}");
        if edited.counts.is_some() {
            assert_eq!(preview(FILE, "", &edited.plan).rows, edited.rows, "{new}");
        }
    }
}

#[test]
fn a_flag_overrides_the_plan() {
    let planned = preview(FILE, "--tz UTC --tags code", &preview(FILE, "", "").plan);
    assert_eq!(planned.rows[0], "2026-01-25T08:00Z|7|a|1.5|9.5");
}

#[test]
fn a_plan_turns_guesses_off() {
    let file = "ts,kind,v\n2026-01-01,in,1.5\n2026-01-01,out,2.5\n2026-01-02,in,3.5\n2026-01-02,out,4.5\n";
    assert!(preview(file, "", "").plan.contains(r#"tags = ["kind"]"#));
    assert!(preview(file, "", "tags = []").said.contains("--tags kind"));
    assert!(preview(file, "", "tags = []\ncolumns.kind.name = 'way'").said.contains("--tags kind"));

    let indexed = ",ts,v\n0,2026-01-01,1.5\n";
    assert!(preview(indexed, "", "").plan.contains(r#"column_1 = "skip""#));
    let kept = preview(indexed, "", "[columns]\ncolumn_1 = { name = \"row\" }");
    assert_eq!(kept.columns, "ts TIMESTAMP, row BIGINT, v DOUBLE");
}

#[test]
fn a_plan_settles_the_order_of_dates_for_later_files() {
    let file = "ts,v\n01/02/2026,1\n";
    assert!(preview(file, "", "").counts.is_none());
    assert_eq!(preview(file, "", "date-order = 'dmy'").rows, ["2026-02-01T00:00+01:00|1"]);
    assert_eq!(preview(file, "", "date-order = 'mdy'").rows, ["2026-01-02T00:00+01:00|1"]);
    let dotted = preview(file.replace('/', "."), "", "date-order = 'mdy'");
    assert!(dotted.said.contains("plan=p line=1 date-order: dates with dots"), "{dotted:?}");
}

#[test]
fn a_bad_plan_gets_its_line_and_a_remedy() {
    for (plan, place, remedy) in [
        ("\ntz = Europe/Berlin", "line=2 is not valid TOML", "straight quotes"),
        ("tz = 'UTC'\ntz = 'UTC'", "line=2 is not valid TOML: duplicate key", "--print-plan"),
        ("\n\nzone = 'UTC'", "line=3 zone: unknown key", "date-order, tz,"),
        ("tz = 'Mars'", "line=1 tz: `Mars` is not a time zone", "use a value such as UTC"),
        ("header-line = -1", "line=1 header-line: unexpected integer", "or 0 if"),
        ("tags = [1]", "line=1 tags: unexpected integer", "in quotes"),
        ("columns = 1", "line=1 columns: unexpected integer", "[columns]"),
        ("name = 'x'", "line=1 name: only a super table", "`tags`"),
        ("\nts = ['When']", "line=2 ts When", "the file has Date, Time"),
        ("[columns]\ncode = 'number'", "line=2 column code: `number` is not a type", "BIGINT"),
        ("[columns]\ncode = { kind = 'INT' }", "line=2 column code: unknown key kind", "type = "),
        ("[columns]\nPM2.5 = 'INT'", "line=2 column PM2: unknown key 5", "quote a name"),
        ("[columns]\ntz = 'UTC'", "line=2 column tz:", "above the line [columns]"),
        ("[columns]\ncod = 'INT'", "line=2 column cod is not in f", "site, PM2.5, code"),
        ("[columns]\nCode = 'INT'\ncode = 'INT'", "line=3 column code is listed twice", "remove one"),
        ("[columns]\nsite = { name = 'tbname' }", "line=2 column site cannot", "name = \"{site}\""),
    ] {
        let refused = preview(FILE, "", plan);
        let has_all = refused.said.contains(&format!("plan=p {place}")) && refused.said.contains(remedy);
        assert!(has_all && refused.counts.is_none(), "{plan}: {}", refused.said);
    }
}
