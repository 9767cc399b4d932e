//! `/ready` on a single node.

use crate::integrations::rest::http;
use crate::support::Server;

#[test]
fn a_node_is_ready_while_any_vgroup_serves() {
    let mut server = Server::start();
    let get = |server: &Server, path: &str| http(server.http_address(), "", &format!("GET {path}"), "");
    let ready = (200, r#"{"status":"ready"}"#.to_owned());
    assert_eq!(get(&server, "/ready"), ready);
    server.sql("CREATE DATABASE secret VGROUPS 2");
    let mut lose = |vgroup: u32| {
        assert!(server.terminate().success());
        std::fs::remove_dir_all(server.data_dir().join(format!("vnode/{vgroup}"))).unwrap();
        server.start_again();
        get(&server, "/ready")
    };
    assert_eq!(lose(2), ready);

    let (status, body) = lose(3);
    assert!(status == 503 && body.contains("no vgroup is available") && !body.contains("secret"), "{body}");
    assert_eq!(["/ping", "/health", "/-/ping"].map(|path| get(&server, path).0), [204, 200, 200]);
    assert!(get(&server, "/metrics").1.contains("\ntidemark_ready 0\n"));
}
