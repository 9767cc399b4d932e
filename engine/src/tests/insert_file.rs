//! `INSERT .. FILE` from a file on the server.

use std::os::unix::fs::symlink;

use model::Code;

use super::{Fixture, PASSWORD, log_in};
use crate::SqlSettings;

async fn reading_from(dir: &std::path::Path) -> Fixture {
    Fixture::with_settings(SqlSettings { insert_file_dir: Some(dir.to_owned()), ..SqlSettings::default() })
        .await
}

#[tokio::test]
async fn a_file_is_written_in_chunks_and_errors_name_its_line() {
    let dir = tempfile::tempdir().unwrap();
    let f = reading_from(dir.path()).await;
    f.sql("CREATE TABLE n (ts TIMESTAMP, t NCHAR(20))").await;
    // Some reads end inside a character.
    let rows = String::from_iter((1..=20_000).map(|row| format!("{row}, '€€€€€€€€€€'\r\n")));
    std::fs::write(dir.path().join("big.csv"), format!("\u{feff}{rows}")).unwrap();
    std::fs::write(dir.path().join("small.csv"), "1,5\n2,6").unwrap();
    let small = dir.path().join("small.csv");
    f.sql(&format!(
        "INSERT INTO n FILE './big.csv' c USING s TAGS (1) FILE '{}' c VALUES (3, 7);",
        small.display()
    ))
    .await;
    assert_eq!(f.sql("SELECT COUNT(*) FROM n WHERE t = '€€€€€€€€€€'").await, ["20000"]);
    assert_eq!(f.sql("SELECT v FROM c").await, ["5", "6", "7"]);

    for (bytes, code) in
        [(&b"4,1\n\n5,x\n"[..], Code::InsertSyntax), (b"4,1\n\n5,\xff\n6,1\n", Code::InvalidEncoding)]
    {
        std::fs::write(&small, bytes).unwrap();
        let error = f.try_sql(&f.root, "INSERT INTO c FILE 'small.csv'").await.unwrap_err();
        assert!(error.code() == code && error.message().contains("file=small.csv line=3"), "{error}");
    }
}

#[tokio::test]
async fn only_regular_files_in_the_allowed_directory_are_read() {
    let root = tempfile::tempdir().unwrap();
    let (allowed, secret) = (root.path().join("in"), root.path().join("in.csv"));
    std::fs::create_dir_all(allowed.join("sub")).unwrap();
    for file in [&secret, &allowed.join("sub/a.csv")] {
        std::fs::write(file, "1,5\n").unwrap();
    }
    symlink(&secret, allowed.join("link.csv")).unwrap();
    symlink(root.path(), allowed.join("up")).unwrap();
    let insert = |path: &str| format!("INSERT INTO c USING s TAGS (1) FILE '{path}'");

    let closed = Fixture::new().await;
    let error = closed.try_sql(&closed.root, &insert(secret.to_str().unwrap())).await.unwrap_err();
    assert!(error.code() == Code::NotSupported && error.help().contains("insert_file_dir"), "{error}");

    let f = reading_from(&allowed).await;
    for (path, code) in [
        (secret.to_str().unwrap(), Code::NoPrivilege),
        (&format!("{}/../in.csv", allowed.display()), Code::NoPrivilege),
        ("../in.csv", Code::NoPrivilege),
        ("../missing.csv", Code::NoPrivilege),
        ("link.csv", Code::InvalidParameters),
        ("up/in.csv", Code::InvalidParameters),
        ("sub", Code::InvalidParameters),
        ("", Code::InvalidParameters),
    ] {
        assert_eq!(f.try_sql(&f.root, &insert(path)).await.unwrap_err().code(), code, "{path}");
    }
    let user = log_in(&f.engine, "u", PASSWORD).await;
    assert_eq!(f.try_sql(&user, &insert("missing.csv")).await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(f.sql("SELECT COUNT(*) FROM s").await, ["0"]);
    f.sql(&insert("sub/a.csv")).await;
    assert_eq!(f.sql("SELECT v FROM s").await, ["5"]);
}
