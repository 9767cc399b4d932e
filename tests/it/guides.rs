//! The commands and the links of the manual.

use crate::support::mosquitto::installation;
use crate::support::{Server, pytest, pytest_with};

#[test]
#[ignore = "real clients: needs Python, curl and Mosquitto; run tests/clients/run"]
fn commands_give_the_output_that_is_shown() {
    let variables = [("TIDEMARK_TEST_MOSQUITTO", installation().as_os_str())];
    pytest_with(&Server::start(), "guides/test_guides.py", &variables);
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn links_resolve_and_the_index_reaches_every_page() {
    pytest(&Server::start(), "guides/test_links.py");
}
