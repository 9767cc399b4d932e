use std::time::Duration;

use model::{SqlDialect, Zone};
use proptest::prelude::*;

use super::*;
use crate::tokens::split_first;

/// The user `ann`, who can use the databases `plant` and `lab`, and has logged in to the first.
fn control() -> Control {
    Control::new(Login {
        user: "ann".into(),
        is_superuser: false,
        database: Some("plant".into()),
        zone: Zone::UTC,
        can_use: Box::new(|name| matches!(name, "plant" | "lab")),
    })
}

impl Control {
    /// Runs a script as a connection does. Returns the tags, and the SQLSTATE of notices and of the error that ends it.
    fn script(&mut self, mut script: &str) -> String {
        let mut output = Vec::new();
        while let Some((sql, rest)) = split_first(script, self.settings.dialect()) {
            let result = self.statement(sql);
            let fields = self.take_notices().into_iter().flat_map(|notice| notice.fields());
            output.extend(fields.filter(|(field, _)| *field == b'C').map(|(_, state)| format!("!{state}")));
            script = if result.is_ok() { rest } else { "" };
            output.push(result.unwrap_or_else(|error| {
                self.fail();
                error.state().to_owned()
            }));
        }
        self.end_implicit();
        output.join(",")
    }

    fn statement(&mut self, sql: &str) -> PgResult<String> {
        let statement = Statement::parse(sql, self.settings.dialect())?;
        self.admit(&statement)?;
        Ok(match statement {
            Statement::Command(command) => match (self.execute(&command)?, command) {
                (Reply::Done(tag), _) => tag,
                (_, Command::Show(name)) => self.settings.get(settings::spelled(&name))?.to_owned(),
                _ => "ok".into(),
            },
            Statement::Sql(verb) if verb.writes => self.begin_write(&verb.words).map(|()| verb.tag(1))?,
            _ => "ok".into(),
        })
    }

    fn expect(&mut self, steps: &[(&str, &str, u8)]) {
        for (script, output, status) in steps {
            assert_eq!(
                (self.script(script).as_str(), char::from(self.status())),
                (*output, char::from(*status)),
                "{script}"
            );
        }
    }
}

#[test]
fn a_failed_block_takes_only_its_end() {
    control().expect(&[
        ("COMMIT; ABORT", "!25P01,COMMIT,!25P01,ROLLBACK", b'I'),
        ("SAVEPOINT a", "25P01", b'I'),
        ("START TRANSACTION; BEGIN", "START TRANSACTION,!25001,BEGIN", b'T'),
        ("SAVEPOINT a; SAVEPOINT b; DISCARD ALL", "SAVEPOINT,SAVEPOINT,25001", b'E'),
        ("SELECT 1", "25P02", b'E'),
        ("RELEASE a", "25P02", b'E'),
        ("-- ping", "", b'E'),
        ("ROLLBACK TO a; ROLLBACK TO a", "ROLLBACK,ROLLBACK", b'T'),
        ("RELEASE b", "3B001", b'E'),
        ("END", "ROLLBACK", b'I'),
        ("COMMIT AND CHAIN", "25P01", b'I'),
    ]);
}

#[test]
fn a_rollback_warns_once_of_each_write() {
    control().expect(&[
        ("INSERT; BEGIN; SELECT 1; ROLLBACK", "INSERT 0 1,BEGIN,ok,ROLLBACK", b'I'),
        ("BEGIN; INSERT; COMMIT; BEGIN; ROLLBACK", "BEGIN,INSERT 0 1,COMMIT,BEGIN,ROLLBACK", b'I'),
        ("BEGIN; DELETE; SAVEPOINT a; ROLLBACK TO a", "BEGIN,DELETE 1,SAVEPOINT,ROLLBACK", b'T'),
        ("DROP TABLE t; ROLLBACK TO a; ROLLBACK TO a", "DROP TABLE,!01000,ROLLBACK,ROLLBACK", b'T'),
        ("SET nothing = 1", "42704", b'E'),
        ("COMMIT", "!01000,ROLLBACK", b'I'),
        ("SET client_min_messages = error; COMMIT", "SET,COMMIT", b'I'),
        ("BEGIN; INSERT; ROLLBACK", "BEGIN,INSERT 0 1,!01000,ROLLBACK", b'I'),
    ]);
}

#[test]
fn read_only_transactions_refuse_writes() {
    control().expect(&[
        ("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY NOT DEFERRABLE", "BEGIN", b'T'),
        ("RESET ALL; SHOW TRANSACTION ISOLATION LEVEL; SHOW STABLES", "RESET,repeatable read,ok", b'T'),
        ("COMMIT AND CHAIN; INSERT", "COMMIT,25006", b'E'),
        ("ROLLBACK; INSERT; SHOW transaction_isolation", "ROLLBACK,INSERT 0 1,read committed", b'I'),
        ("SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY; CREATE TABLE t", "SET,25006", b'I'),
        (
            "BEGIN; SET TRANSACTION READ WRITE; INSERT; COMMIT; DELETE",
            "BEGIN,SET,INSERT 0 1,COMMIT,25006",
            b'I',
        ),
        ("DISCARD ALL; DELETE", "ok,DELETE 1", b'I'),
    ]);
}

#[test]
fn settings_follow_their_transaction() {
    control().expect(&[
        ("SET a.b = 1; BEGIN; SET a.b = 2; ROLLBACK; SHOW a.b", "SET,BEGIN,SET,ROLLBACK,1", b'I'),
        ("BEGIN; SET a.b = 2; SET LOCAL a.b = 3; SHOW a.b; END; SHOW A.B", "BEGIN,SET,SET,3,COMMIT,2", b'I'),
        (
            "BEGIN; SAVEPOINT s; SET a.b = 4; ROLLBACK TO s; END; SHOW a.b",
            "BEGIN,SAVEPOINT,SET,ROLLBACK,COMMIT,2",
            b'I',
        ),
        ("SET LOCAL a.b = 5; SHOW a.b", "!25P01,SET,5", b'I'),
        ("SHOW a.b; SHOW a.c", "2,42704", b'I'),
    ]);
}

#[test]
fn values_are_shown_as_postgresql_spells_them() {
    for (set, name, shown) in [
        ("TIME ZONE 'europe/berlin'", "TIME ZONE", "Europe/Berlin"),
        ("statement_timeout TO 1500", "statement_timeout", "1500ms"),
        ("SESSION statement_timeout = '1.5 min'", "statement_timeout", "90s"),
        ("search_path = 'a, b', \"C\", D", "search_path", "\"a, b\", \"C\", d"),
        ("SCHEMA 'lab'", "search_path", "lab"),
        ("datestyle = iso, dmy", "\"DateStyle\"", "ISO, DMY"),
        ("NAMES 'utf-8'", "client_encoding", "UTF8"),
        ("extra_float_digits = -3", "extra_float_digits", "-3"),
        ("standard_conforming_strings = true", "standard_conforming_strings", "on"),
        ("jit = 1", "jit", "on"),
        ("application_name = E'it\\'s'", "application_name", "it's"),
        ("ROLE ann", "role", "ann"),
        ("ROLE NONE", "role", "none"),
        ("SESSION AUTHORIZATION DEFAULT", "SESSION AUTHORIZATION", "ann"),
    ] {
        assert_eq!(control().script(&format!("SET {set}; SHOW {name}")), format!("SET,{shown}"), "{set}");
    }
}

#[test]
fn values_that_would_be_ignored_or_misread_are_refused() {
    for (set, state) in [
        ("TIME ZONE 'Mars'", "22023"),
        ("TIME ZONE 'NaN'", "22023"),
        ("TIME ZONE 1e9", "22023"),
        ("statement_timeout = -1", "22023"),
        ("statement_timeout = '5 weeks'", "22023"),
        ("statement_timeout = '1e99'", "22023"),
        ("extra_float_digits = 4", "22023"),
        ("sql_dialect = mysql", "22023"),
        ("server_version = 1", "55P02"),
        ("client_encoding = LATIN1", "0A000"),
        ("standard_conforming_strings = off", "0A000"),
        ("DateStyle = German", "0A000"),
        ("ROLE root", "42501"),
        ("SESSION AUTHORIZATION root", "42501"),
        (&format!("a.b = '{}'", "x".repeat(20_000)), "54000"),
    ] {
        assert_eq!(control().script(&format!("SET {set}")), state, "{set:.40}");
    }
}

#[test]
fn numbers_are_east_of_utc_and_offsets_west() {
    for (value, minutes_east, shown) in [
        ("2", 120, "<+02>-02"),
        ("-3.5", -210, "<-03:30>+03:30"),
        ("INTERVAL '+05:30' HOUR TO MINUTE", 330, "<+05:30>-05:30"),
        ("'+02:00'", -120, "+02:00"),
        ("'gmt-02:00'", 120, "GMT-02:00"),
        ("LOCAL", 0, "UTC"),
    ] {
        let mut control = control();
        assert_eq!(control.script(&format!("SET TIME ZONE {value}; SHOW timezone")), format!("SET,{shown}"));
        assert_eq!(control.settings.style().zone, Zone::Fixed(minutes_east * 60), "{value}");
    }
}

#[test]
fn the_first_database_in_search_path_is_current() {
    for (path, database) in [
        ("lab, plant", Some("lab")),
        ("hidden, pg_catalog, LAB", Some("lab")),
        ("$user, public, lab", Some("plant")),
        ("\"$user\",my-db ", Some("my-db")),
        ("", None),
    ] {
        let mut settings = control().settings;
        settings.set("search_path", Some(path), false).unwrap();
        assert_eq!(settings.database(), database, "{path}");
    }
}

#[test]
fn reset_returns_to_the_startup_values_and_changes_are_reported_once() {
    let mut control = control();
    for (name, value) in
        [("timezone", "Asia/Tokyo"), ("statement_timeout", "2s"), ("client_encoding", "WIN1252")]
    {
        control.set_at_startup(name, value).unwrap();
    }
    assert_eq!(control.take_notices().len(), 1);
    let reported = control.settings.take_changed();
    assert!(reported.len() == 13 && reported.contains(&("client_encoding", "UTF8".into())));

    control.script(
        "SET TIMEZONE 'UTC'; SET statement_timeout = 0; SET search_path = lab; SET sql_dialect = tdengine",
    );
    assert_eq!(control.settings.take_changed(), [("TimeZone", "UTC".into())]);
    assert_eq!(control.settings.take_changed(), []);
    assert_eq!(
        (control.settings.statement_timeout(), control.settings.dialect()),
        (None, SqlDialect::Tdengine)
    );

    control.script("RESET statement_timeout");
    assert_eq!(control.settings.statement_timeout(), Some(Duration::from_secs(2)));
    control.script("RESET ALL");
    assert_eq!(control.settings.take_changed(), [("TimeZone", "Asia/Tokyo".into())]);
    assert_eq!(
        (control.settings.database(), control.settings.dialect()),
        (Some("plant"), SqlDialect::Standard)
    );
}

#[test]
fn only_the_latest_savepoints_are_kept() {
    let mut control = control();
    control.script(&format!("BEGIN; SAVEPOINT first; {}", "SAVEPOINT s;".repeat(SAVEPOINTS_MAX)));
    assert_eq!(control.script("ROLLBACK TO s; ROLLBACK TO first"), "ROLLBACK,3B001");
}

const WORDS: &str = "SET SHOW RESET BEGIN ROLLBACK SAVEPOINT RELEASE DECLARE FETCH CURSOR FOR LOCAL TO = , ; ; . - ' \" $$ \
                     E'\\ /* é 1e400 0 ALL TIME ZONE INTERVAL search_path statement_timeout sql_dialect tdengine '<é>é'";

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn a_rollback_recovers_from_any_script(
        words in prop::collection::vec(prop::sample::select(Vec::from_iter(WORDS.split(' '))), 0..12),
    ) {
        let mut control = control();
        control.script(&words.join(" "));
        control.script("ROLLBACK");
        prop_assert_eq!(control.script("DISCARD ALL; SHOW search_path"), "ok,plant");
    }
}
