//! The stubs, objects and options that `generate-tiered.sh` has left in format 11 keep working.

use std::fs;

use super::fixture::{Fixture, ROUNDS, await_rows, rows, verify};
use crate::support::Server;

const ANSWERS: &str = "answers-tiered.txt";
const TIERING: &str = "FROM information_schema.ins_tiering";

#[test]
fn remote_files_of_format_11_are_read_swept_and_brought_back() {
    let fixture = Fixture::named("format-11");
    let mut server = Server::start();
    server.kill();
    fs::remove_dir_all(server.data_dir()).unwrap();
    fixture.extract("tiered.tar.gz", server.scratch());
    verify(&server).unwrap();
    let [config, cold] = ["tidemark.toml", "cold"].map(|name| server.scratch().join(name));
    let url = cold.display();
    fs::write(&config, format!("[tiering]\nurl = '{url}'\nsweep_period_ms = 200\nunused_ms = 0\n")).unwrap();
    server.reconfigure(&["--config", config.to_str().unwrap()], None);
    server.start_again();

    // The mnode's token is the store's, or the sweep would stop. It deletes only the two unused objects.
    server.sql("CONFIRM CLOCK");
    await_rows(
        &server,
        "",
        &format!("SELECT remote_files {TIERING} WHERE sweep_note LIKE '%in use: 4, unused: 0%'"),
        "4",
    );
    fixture.assert_answers_in(ANSWERS, &server, "sql");
    assert_eq!(rows(&server, "", &format!("SELECT lost_files {TIERING} WHERE downloaded_bytes > 0")), "0");

    for round in ROUNDS {
        rows(&server, round, "ALTER DATABASE tiered_@ SS_KEEPLOCAL 0; SSMIGRATE DATABASE tiered_@ TO LOCAL");
    }
    server.sql("ALTER DATABASE tiered_a SS_KEEPLOCAL 30d; ALTER DATABASE tiered_b SS_KEEPLOCAL 60d");
    server.kill();
    fs::remove_dir_all(cold).unwrap();
    verify(&server).unwrap();
    server.reconfigure(&[], None);
    server.start_again();
    fixture.assert_answers_in(ANSWERS, &server, "sql");
}
