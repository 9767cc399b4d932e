use model::{Code, DnodeId, VgroupId};

use super::{parse, refused};
use crate::ast::{ClusterStatement as Cluster, DnodeName, DropMode, Show, Statement};

fn cluster(sql: &str) -> Cluster {
    match parse(sql) {
        Ok(Statement::Cluster(statement)) => statement,
        other => panic!("{sql}: {other:?}"),
    }
}

#[test]
fn endpoints_get_a_port() {
    for (written, endpoint) in [
        ("'h:6130'", "h:6130"),
        ("\"h\"", "h:6030"),
        ("'h' PORT 7", "h:7"),
        ("node-2.example.org PORT 6130;", "node-2.example.org:6130"),
        ("127.0.0.1 port 6130", "127.0.0.1:6130"),
        ("localhost;", "localhost:6030"),
        ("'[::1]'", "[::1]:6030"),
        ("'[::1]:7'", "[::1]:7"),
    ] {
        assert_eq!(cluster(&format!("CREATE DNODE {written}")), Cluster::CreateDnode(endpoint.into()));
    }
}

#[test]
fn invalid_endpoints_are_refused() {
    for written in
        ["''", "':1'", "'h:'", "'h:0'", "'h:65536'", "'h:1' PORT 2", "'a b'", "'::1'", "'http://h:1'"]
    {
        assert_eq!(refused(&format!("CREATE DNODE {written}")).0, Code::InvalidParameters, "{written}");
    }
}

#[test]
fn every_statement_is_parsed() {
    let drop = |id, mode| Cluster::DropDnode(DnodeName::Id(DnodeId(id)), mode);
    let leaders = |vgroup, database: Option<&str>| Cluster::BalanceLeaders {
        vgroup,
        database: database.map(Into::into),
    };
    for (sql, statement) in [
        ("DROP DNODE 2", drop(2, DropMode::Drain)),
        ("drop dnode 2 force", drop(2, DropMode::Force)),
        ("DROP DNODE 4294967295 UNSAFE", drop(u32::MAX, DropMode::Unsafe)),
        ("DROP DNODE 'h' FORCE", Cluster::DropDnode(DnodeName::Endpoint("h:6030".into()), DropMode::Force)),
        ("drop vgroup 2 unsafe", Cluster::DropVgroup(model::VgroupId(2))),
        ("KILL TRANSACTION 2000000003", Cluster::KillTransaction(2_000_000_003)),
        ("CREATE MNODE ON DNODE 3", Cluster::CreateMnode(DnodeId(3))),
        ("DROP MNODE ON DNODE 3", Cluster::DropMnode(DnodeId(3))),
        ("REDISTRIBUTE VGROUP 5 DNODE 1", Cluster::Redistribute(VgroupId(5), vec![DnodeId(1)])),
        (
            "REDISTRIBUTE VGROUP 5 DNODE 4 DNODE 1 DNODE 2",
            Cluster::Redistribute(VgroupId(5), [4, 1, 2].map(DnodeId).into()),
        ),
        ("BALANCE VGROUP", Cluster::BalanceVgroups),
        ("BALANCE VGROUP LEADER", leaders(None, None)),
        ("BALANCE VGROUP LEADER ON 5", leaders(Some(VgroupId(5)), None)),
        ("BALANCE VGROUP LEADER DATABASE Power", leaders(None, Some("power"))),
        ("SPLIT VGROUP 5", Cluster::SplitVgroup(VgroupId(5))),
        ("SPLIT VGROUP 5 FORCE", Cluster::SplitVgroup(VgroupId(5))),
        ("finalize upgrade", Cluster::FinalizeUpgrade),
    ] {
        assert_eq!(cluster(sql), statement, "{sql}");
    }
}

#[test]
fn replicas_and_clocks_are_checked_without_new_reserved_words() {
    for (sql, statement) in [
        ("check database Power", Statement::CheckDatabase("power".into())),
        ("CHECK DATABASE check", Statement::CheckDatabase("check".into())),
        (
            "drop damaged file 'f' on vgroup 2 dry run",
            Statement::DropDamagedFile { file: "f".into(), vgroup: model::VgroupId(2), is_dry_run: true },
        ),
        ("CONFIRM CLOCK", Statement::ConfirmClock(None)),
        ("CONFIRM CLOCK ON DNODE 2", Statement::ConfirmClock(Some(DnodeId(2)))),
        ("SHOW CLOCKS", Statement::Show(Show::SystemTable("ins_clocks"))),
        ("SCRUB", Statement::Scrub { dnode: None, reads_objects: false }),
        ("scrub on dnode 2", Statement::Scrub { dnode: Some(DnodeId(2)), reads_objects: false }),
        ("SCRUB WITH OBJECTS ON DNODE 2", Statement::Scrub { dnode: Some(DnodeId(2)), reads_objects: true }),
        ("SCRUB ON DNODE 2 WITH OBJECTS", Statement::Scrub { dnode: Some(DnodeId(2)), reads_objects: true }),
        ("S3MIGRATE DATABASE d", Statement::MigrateDatabase { name: "d".into(), is_to_local: false }),
        ("ssmigrate database d to local", Statement::MigrateDatabase { name: "d".into(), is_to_local: true }),
        ("SHOW TIERING", Statement::Show(Show::SystemTable("ins_tiering"))),
        ("SHOW tiering.VGROUPS", Statement::Show(Show::Vgroups { database: Some("tiering".into()) })),
        ("CHECK DATABASE scrub", Statement::CheckDatabase("scrub".into())),
        ("SHOW SCRUBS", Statement::Show(Show::SystemTable("ins_scrubs"))),
        ("SHOW clocks.VGROUPS", Statement::Show(Show::Vgroups { database: Some("clocks".into()) })),
    ] {
        assert_eq!(parse(sql).unwrap(), statement, "{sql}");
    }
    parse("SELECT check, confirm, clock, finalize, upgrade FROM clocks").unwrap();
}

#[test]
fn malformed_statements_are_refused() {
    for (sql, code) in [
        ("CREATE DNODE", Code::IncompleteSql),
        ("DROP DNODE 2 FORCE UNSAFE", Code::Syntax),
        ("DROP DNODE -1", Code::Syntax),
        ("DROP DNODE 4294967296", Code::Syntax),
        ("CREATE MNODE 2", Code::Syntax),
        ("REDISTRIBUTE VGROUP 5", Code::IncompleteSql),
        ("REDISTRIBUTE VGROUP 5 DNODE 1 DNODE 2 DNODE 3 DNODE 4", Code::RedistributeDnodes),
        ("BALANCE VGROUP LEADER ON 5 DATABASE d", Code::Syntax),
        ("SPLIT VGROUP -1", Code::Syntax),
        ("CHECK TABLE t", Code::Syntax),
        ("CHECK DATABASE", Code::IncompleteSql),
        ("DROP VGROUP 2", Code::IncompleteSql),
        ("FINALIZE", Code::IncompleteSql),
        ("FINALIZE UPGRADE 11", Code::Syntax),
        ("CONFIRM CLOCK 2", Code::Syntax),
        ("CONFIRM CLOCK ON DNODE", Code::IncompleteSql),
    ] {
        assert_eq!(refused(sql).0, code, "{sql}");
    }
}
