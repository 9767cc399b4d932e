//! The web console, in headless Chromium.

use std::ffi::OsStr;
use std::path::Path;

use crate::support::mosquitto::Mosquitto;
use crate::support::{Server, pytest_in_browser};

fn browse(page: &str) {
    browse_with(page, &[]);
}

fn browse_with(page: &str, more: &[(&str, &OsStr)]) {
    let screenshots = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
    let variables = [("TIDEMARK_TEST_SCREENSHOTS", screenshots.as_os_str())];
    pytest_in_browser(&Server::start(), &format!("console/test_{page}.py"), &[&variables[..], more].concat());
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn login_and_headers() {
    browse("access");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn overview() {
    browse("overview");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn query() {
    browse("query");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn editor_and_upload() {
    browse("editor");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn chart() {
    browse("chart");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn topics() {
    browse("topics");
}

#[test]
#[ignore = "real clients: needs Python, Chromium and Mosquitto; run tests/clients/run"]
fn integrations_and_sources() {
    let broker = Mosquitto::start();
    browse_with("integrations", &[("TIDEMARK_TEST_BROKER_PORT", OsStr::new(&broker.port().to_string()))]);
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn dashboards() {
    browse("dashboards");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn consumption_dashboards() {
    browse("consumption");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn alerts_and_alarms() {
    browse("alerts");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn rules_and_streams() {
    browse("rules");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn devices_and_mappings() {
    let server = Server::start_with(&["--mqtt", "127.0.0.1:0"]);
    let screenshots = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
    let variables = [
        ("TIDEMARK_TEST_SCREENSHOTS", screenshots.as_os_str()),
        ("TIDEMARK_TEST_MQTT", OsStr::new(server.mqtt_address())),
    ];
    pytest_in_browser(&server, "console/test_devices.py", &variables);
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn series() {
    browse("series");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn rejected_values() {
    browse("rejected");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn chain_editor() {
    browse("chain_editor");
}

#[test]
#[ignore = "real clients: needs Python and Chromium; run tests/clients/run"]
fn layout() {
    browse("layout");
}
