use super::{error, parse};
use crate::ast::{DashboardStatement, Show, Statement};

#[test]
fn dashboards_are_created_dropped_and_shown() {
    let create = |or_replace, if_not_exists, name: &str| {
        let (name, definition) = (name.into(), "{}".into());
        Statement::Dashboard(DashboardStatement::Create { or_replace, if_not_exists, name, definition })
    };
    for (sql, expected) in [
        ("CREATE DASHBOARD Home AS '{}'", create(false, false, "home")),
        ("create dashboard if not exists 'My home' as '{}';", create(false, true, "My home")),
        ("CREATE OR REPLACE DASHBOARD `Home` AS '{}'", create(true, false, "Home")),
        (
            "DROP DASHBOARD IF EXISTS 'a.b'",
            Statement::Dashboard(DashboardStatement::Drop { if_exists: true, name: "a.b".into() }),
        ),
        ("SHOW DASHBOARDS", Statement::Show(Show::Dashboards)),
        ("SHOW CREATE DASHBOARD 'Home'", Statement::Show(Show::CreateDashboard("Home".into()))),
    ] {
        assert_eq!(parse(sql).unwrap(), expected, "{sql}");
    }
    for sql in [
        "CREATE DASHBOARD d",
        "CREATE DASHBOARD d AS {}",
        "CREATE OR REPLACE DASHBOARD IF NOT EXISTS d AS '{}'",
    ] {
        assert!(error(sql).help().contains("name AS 'json'"), "{sql}");
    }
}

#[test]
fn dashboard_stays_a_name() {
    for sql in ["CREATE DATABASE dashboard", "SHOW dashboards.TABLES", "SELECT dashboard FROM dashboards"] {
        assert!(parse(sql).is_ok(), "{sql}");
    }
}
