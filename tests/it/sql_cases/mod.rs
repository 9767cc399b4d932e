//! SQL with known answers, on a real server: the dialect's acceptance cases, cases from the field and the examples of
//! the reference.

mod acceptance;
mod examples;
mod functions;
mod nulls_and_text;
mod script;
mod time_zones;
mod windows;

use crate::support::{Server, pytest};

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn time_zones_and_unicode_in_each_protocol() {
    pytest(&Server::start(), "test_field_cases.py");
}
