//! TDengine's REST API.

use crate::support::{Server, pytest};

#[test]
fn requests_and_responses() {
    pytest(&Server::start(), "test_rest.py");
}
