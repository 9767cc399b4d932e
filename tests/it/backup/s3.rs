//! Backups in S3, against servers that the tests start on loopback.

use std::process::{Command, Output};

use super::repository::{MORE, SETUP, assert_failed, succeeded, sum_after_restore};
use crate::support::s3::{S3, isolate};
use crate::support::{ReservedPort, Server, tidemark};

const DEST: &str = "s3://backups/site one/db";

impl S3 {
    fn command(&self, args: &[&str]) -> Command {
        let mut command = tidemark();
        isolate(&mut command, self.address()).args(args);
        command
    }

    fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }
}

fn back_up_prune_restore_and_damage(s3: &S3) {
    s3.python("s3.create_bucket(Bucket='backups')");
    let mut server = Server::start();
    server.sql(SETUP);
    let host = server.address().to_owned();
    assert_failed(s3.run(&["backup", "s3://missing/db", "-h", &host]), "0x6f00", "s3://missing/db");

    succeeded(s3.run(&["backup", DEST, "-h", &host]));
    server.sql(MORE);
    assert!(
        succeeded(s3.run(&["backup", DEST, "-h", &host, "--keep", "1"])).contains("removed 1 old backup,")
    );
    assert_failed(s3.run(&["backup", "s3://backups", "-h", &host]), "0x6f79", "site one");
    assert_eq!(sum_after_restore(&mut server, |dir| s3.run(&["restore", DEST, "--data-dir", dir])), "6");

    // The flag overrides the variable.
    let endpoint = format!("http://{}", s3.address());
    let mut verify = s3.command(&["backup", DEST, "--verify", "--s3-endpoint", &endpoint]);
    assert!(succeeded(verify.env("AWS_ENDPOINT_URL", "none").output().unwrap()).ends_with(" ok\n"));

    let damaged = s3.python(
        "o = s3.list_objects_v2(Bucket='backups', Prefix='site one/db/objects/')['Contents'][0]\n\
         s3.put_object(Bucket='backups', Key=o['Key'], Body=b'x' * o['Size'])\n\
         print(o['Key'], end='')",
    );
    let target = server.scratch().join("restored");
    let refused = s3.run(&["restore", DEST, "--data-dir", target.to_str().unwrap()]);
    assert_failed(refused, "0x6f78", &format!("s3://backups/{damaged}"));
    assert!(!target.exists());
}

#[test]
#[ignore = "real clients: needs Python and moto; run tests/clients/run"]
fn backups_work_in_moto() {
    back_up_prune_restore_and_damage(&S3::moto());
}

#[test]
#[ignore = "extended suite: needs micromamba"]
fn extended_backups_work_in_seaweedfs() {
    let s3 = S3::seaweedfs();
    back_up_prune_restore_and_damage(&s3);
    let refused =
        s3.command(&["backup", DEST, "--list"]).env("AWS_SECRET_ACCESS_KEY", "wrong").output().unwrap();
    assert_failed(refused, "0x6f00", "403");
}

#[test]
fn missing_credentials_are_reported_without_a_request() {
    let port = ReservedPort::new();
    let mut command = tidemark();
    isolate(&mut command, port.address).env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
    assert_failed(command.args(["backup", DEST, "--list"]).output().unwrap(), "0x6f79", "no S3 credentials");
}
