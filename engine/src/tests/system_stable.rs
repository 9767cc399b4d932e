//! The owner of a database that the server needs.

use mnode::Database;
use model::Code;

use super::Fixture;
use crate::system_stable::check_database;

#[tokio::test]
async fn a_system_database_must_belong_to_a_super_user() {
    let f = Fixture::new().await;
    f.sql("CREATE DATABASE _executor VGROUPS 1 PRECISION 'ns'").await;
    let metadata = f.engine.metadata();
    let own = metadata.catalog().database("_executor").unwrap();
    check_database(&metadata, own).unwrap();

    let foreign =
        Database { creator: "u".into(), stables: mnode::Stables::default(), ..Database::clone(own) };
    let error = check_database(&metadata, &foreign).unwrap_err();
    assert_eq!(error.code(), Code::DatabaseExists);
    assert!(
        error.message().contains("owner u") && error.help().contains("DROP DATABASE _executor"),
        "{error}"
    );
}
