//! SYSINFO, CREATEDB and the strength of passwords.

use model::Code;

use super::{Fixture, PASSWORD, log_in};

#[tokio::test]
async fn a_weak_password_needs_the_setting() {
    let f = Fixture::new().await;
    let statements = ["CREATE USER w PASS 'abcdefg1'", "ALTER USER u PASS 'abcdefgh'"];
    let with_other_faults =
        ["CREATE USER IF NOT EXISTS u PASS 'abcdefgh'", "ALTER USER nobody PASS 'abcdefgh'"];
    for sql in statements.into_iter().chain(with_other_faults) {
        assert_eq!(f.try_sql(&f.root, sql).await.unwrap_err().code(), Code::InvalidPasswordFormat, "{sql}");
    }
    f.sql("ALTER ALL DNODES 'enableStrongPassword' '0'").await;
    for sql in statements {
        f.sql(sql).await;
    }
}

#[tokio::test]
async fn sysinfo_hides_the_installation_from_open_sessions() {
    let f = Fixture::new().await;
    f.sql("GRANT READ ON d.* TO u").await;
    f.sql("CREATE VIEW nodes AS SELECT endpoint FROM information_schema.ins_dnodes").await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    let hidden = [
        "SHOW DNODES",
        "SHOW USERS",
        "SHOW VGROUPS",
        "SHOW VARIABLES",
        "SHOW VNODES ON DNODE 1",
        "SHOW TABLE DISTRIBUTED s",
        "SHOW DISK_INFO",
        "SELECT 1 FROM (SELECT * FROM information_schema.`INS_MNODES`)",
        "SELECT * FROM nodes",
    ];
    for sysinfo in [1, 0] {
        f.sql(&format!("ALTER USER u SYSINFO {sysinfo}")).await;
        for sql in hidden {
            let refusal = f.try_sql(&user, sql).await.err().map(|error| error.code());
            assert_eq!(refusal, (sysinfo == 0).then_some(Code::PermissionDenied), "{sql}");
        }
        assert_eq!(f.engine.statistics(Some(&user)).await.is_ok(), sysinfo == 1);
        assert_eq!(f.try_sql(&user, "SHOW STABLES").await.unwrap(), ["s"]);
    }
    let own = format!("ALTER USER u PASS '{PASSWORD}' SYSINFO 1");
    assert_eq!(f.try_sql(&user, &own).await.unwrap_err().code(), Code::NoPrivilege);
    assert_eq!(
        f.try_sql(&f.root, "ALTER USER root SYSINFO 0").await.unwrap_err().code(),
        Code::InvalidOperation
    );
}

#[tokio::test]
async fn createdb_lets_a_user_create_and_own_databases() {
    let f = Fixture::new().await;
    f.sql(&format!("CREATE USER maker PASS '{PASSWORD}' CREATEDB 1")).await;
    f.sql(&format!("CREATE USER IF NOT EXISTS maker PASS '{PASSWORD}' CREATEDB 0")).await;
    let user = log_in(&f.engine, "maker", PASSWORD).await;
    let refusal = async |sql| f.try_sql(&user, sql).await.err().map(|error| error.code());
    assert_eq!(refusal("CREATE DATABASE own VGROUPS 1").await, None);
    // The server's own databases begin with an underscore.
    assert_eq!(refusal("CREATE DATABASE _executor VGROUPS 1").await, Some(Code::NoPrivilege));
    assert_eq!(refusal("DROP DATABASE d").await, Some(Code::PermissionDenied));

    f.sql("ALTER USER maker CREATEDB 0").await;
    assert_eq!(refusal("CREATE DATABASE second VGROUPS 1").await, Some(Code::NoPrivilege));
    assert_eq!(refusal("CREATE TABLE own.t (ts TIMESTAMP, v INT)").await, None);
}
