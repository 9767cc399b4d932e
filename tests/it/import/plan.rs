//! `--print-plan` and `--plan`.

use super::{Fixture, import};

const FILE: &str = "Zeit;Raum;Temp;Status\n25.01.2026 08:00;a;9,5 °C;7\n25.01.2026 09:00;b;10,5 °C;8\n";

#[test]
fn an_edited_plan_loads_this_file_and_the_next() {
    let fixture = Fixture::new();
    let plan = fixture.print_plan("d.rooms", FILE, &[]).expect("a plan");
    fixture.server.sql_error("DESCRIBE d.rooms");

    let edited = plan
        .replace("tags = []", "tags = [\"Raum\"]")
        .replace("tz = \"UTC\"", "tz = \"+01:00\"")
        .replace("Status = \"BIGINT\"", "Status = { name = \"code\", type = \"VARCHAR\" }");
    // PowerShell redirects output as UTF-16.
    let saved = format!("\u{feff}{}", edited.replace('\n', "\r\n"));
    let path = fixture.save_plan(Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes)));
    let rows = ["rooms_a,2026-01-25T07:00:00.000Z,9.5,7", "rooms_b,2026-01-25T08:00:00.000Z,10.5,8"];
    fixture.load_into("d.rooms", FILE, &["--plan", &path]).has("tbname, `Zeit`, `Temp`, code", &rows);

    let next = "Zeit;Status;Raum;Temp\n26.01.2026 08:00;a very long status indeed;a;1 °C\n";
    let codes = ["7", "8", "a very long status indeed"];
    fixture.load_into("d.rooms", next, &["--plan", &path]).has("code", &codes);
}

#[test]
fn an_existing_table_keeps_its_types() {
    let fixture = Fixture::new();
    let table = fixture.create("(ts TIMESTAMP, raum VARCHAR(8), temp VARCHAR(16), status INT)");
    let path = fixture.save_plan("[columns]\nStatus = 'DOUBLE'");
    fixture
        .load_into(&table, FILE, &["--plan", &path])
        .has("temp, status", &["\"9,5 °C\",7", "\"10,5 °C\",8"])
        .says(&["the table keeps status INT"]);
    let numeric = fixture.create("(ts TIMESTAMP, raum VARCHAR(8), temp DOUBLE, status INT)");
    fixture.load_into(&numeric, FILE, &[]).has("temp", &["9.5", "10.5"]);
}

#[test]
fn a_plan_that_does_not_apply_is_refused() {
    let fixture = Fixture::new();
    let path = fixture.save_plan("\ntz = 'Mars'");
    fixture.load(FILE, &["--plan", &path]).is_refused(&["line=2 tz: `Mars` is not a time zone"]);
    fixture.load(FILE, &["--plan", &fixture.save_plan("")]).is_refused(&["plan.toml is empty"]);
    fixture.load(FILE, &["--plan", "missing.toml"]).is_refused(&["cannot read: path=missing.toml"]);
    let (status, stderr) = import(&fixture.server, "points", "m v=1\n", &["--into", "d", "--print-plan"]);
    assert!(status == 2 && stderr.contains("--into DB.TABLE"), "{stderr}");
}
