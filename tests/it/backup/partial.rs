//! A damaged database beside an intact one.

use model::Code;

use super::restored::{Backups, prepare, stored, write};
use crate::support::{Server, connect, query};

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_database_is_left_out_until_its_file_is_given_up() {
    let (server, backups) = (Server::start(), Backups::new());
    server.sql(
        "CREATE DATABASE bad VGROUPS 1; CREATE TABLE bad.t (ts TIMESTAMP, v INT); \
         INSERT INTO bad.t VALUES (now, 1); FLUSH DATABASE bad",
    );
    prepare(&server, "VGROUPS 1");
    let connection = connect(&server).await;
    write(&connection, 0..10).await;
    let path =
        std::fs::read_dir(server.data_dir().join("vnode/2/data")).unwrap().next().unwrap().unwrap().path();
    let discard = format!("DROP DAMAGED FILE '{}' ON VGROUP 2", path.file_name().unwrap().to_str().unwrap());
    assert_eq!(connection.sql(&discard).await.err().map(|error| error.code()), Some(Code::InvalidParameters));
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[10] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    assert_eq!(query(&connection, &format!("{discard} DRY RUN")).await.iter().count(), 1);

    let output = backups.try_take(&server);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("vgroup 2 of database bad"), "{error}");
    let restored_server = backups.restore_partial();
    let restored = connect(&restored_server).await;
    assert_eq!(stored(&restored).await, Vec::from_iter(0..10));
    let offline = restored.sql("SELECT * FROM bad.t").await.err().unwrap().to_string();
    assert!(offline.contains("DROP VGROUP id UNSAFE"), "{offline}");
    restored_server.sql("DROP VGROUP 2 UNSAFE; CREATE TABLE bad.t (ts TIMESTAMP, v INT)");

    assert_eq!(query(&connection, &discard).await.iter().count(), 1);
    assert_eq!(query(&connection, "SELECT * FROM bad.t").await.iter().count(), 0);
    backups.take(&server);
}
