//! The web console, in headless Chromium.

use std::path::Path;

use parking_lot::Mutex;

use crate::support::{Server, fetch, pytest_with};

/// A browser keeps two cores busy by itself.
static BROWSER: Mutex<()> = Mutex::new(());

fn browse(page: &str) {
    let chromium = fetch(&["debian", "chromium", "fonts-dejavu-core", "fonts-inter"]);
    let screenshots = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
    let variables = [
        ("TIDEMARK_TEST_CHROMIUM", chromium.as_os_str()),
        ("TIDEMARK_TEST_SCREENSHOTS", screenshots.as_os_str()),
    ];
    let _turn = BROWSER.lock();
    pytest_with(&Server::start(), &format!("console/test_{page}.py"), &variables);
}

#[test]
fn login_and_headers() {
    browse("access");
}

#[test]
fn overview() {
    browse("overview");
}

#[test]
fn query() {
    browse("query");
}

#[test]
fn chart() {
    browse("chart");
}

#[test]
fn topics() {
    browse("topics");
}

#[test]
fn integrations() {
    browse("integrations");
}

#[test]
fn rules_and_streams() {
    browse("rules");
}

#[test]
fn rejected_values() {
    browse("rejected");
}
