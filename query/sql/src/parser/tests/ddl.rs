use std::assert_matches;

use model::{
    CacheModel, ColumnStorage, Compression, DataType, DatabaseChange, DatabaseOptions, Level, Precision,
};

use super::*;
use crate::ast::{
    AlterTable, ColumnSpec, Compact, Show, ShowTableKind, TagLiteral, TimeText, TopicMeta, TopicSource,
};

fn options(sql: &str) -> DatabaseOptions {
    match parse(&format!("CREATE DATABASE d {sql}")) {
        Ok(Statement::CreateDatabase { options, .. }) => *options,
        other => panic!("{sql}: {other:?}"),
    }
}

fn option_error(sql: &str) -> String {
    let (code, message) = refused(&format!("CREATE DATABASE h1 {sql}"));
    assert_eq!(code, Code::InvalidDatabaseOption, "{sql}: {message}");
    message
}

#[test]
fn database_options() {
    assert_eq!(options(""), DatabaseOptions::default());
    let all = options(
        "VGROUPS 4 PRECISION 'us' REPLICA 3 BUFFER 64 PAGES 64 PAGESIZE 8 TSDB_PAGESIZE 16 CACHEMODEL 'both' \
         CACHESIZE 2 COMP 0 DURATION 12h KEEP 10,20,30 KEEP_TIME_OFFSET 3 MINROWS 10 MAXROWS 200 STT_TRIGGER 1 \
         SINGLE_STABLE 1 TABLE_PREFIX -3 TABLE_SUFFIX 4 WAL_LEVEL 2 WAL_FSYNC_PERIOD 0 WAL_RETENTION_PERIOD -1 \
         WAL_RETENTION_SIZE 100 WAL_ROLL_PERIOD 5 WAL_SEGMENT_SIZE 1024 DNODES '1' ENCRYPT_ALGORITHM 'none' \
         SS_CHUNKPAGES 131072 SS_KEEPLOCAL 525600m SS_COMPACT 1 COMPACT_INTERVAL 0d COMPACT_TIME_RANGE 0d,0d \
         COMPACT_TIME_OFFSET 0h SCHEMALESS 1 STRICT 'on'",
    );
    assert_eq!((all.vgroups, all.precision, all.replica, all.buffer_mib), (4, Precision::Us, 3, 64));
    assert_eq!((all.cache_model, all.duration_minutes), (CacheModel::Both, 720));
    assert_eq!(all.keep_minutes, [14_400, 28_800, 43_200]);
    assert_eq!((all.single_stable, all.table_prefix, all.table_suffix), (true, -3, 4));
    assert_eq!((all.wal.level, all.wal.fsync_period_ms, all.wal.retention_period_s), (2, 0, -1));
    assert_eq!(
        (all.wal.retention_size_kib, all.wal.roll_period_s, all.wal.segment_size_kib),
        (100, 5, 1_024)
    );
}

#[test]
fn what_show_create_database_prints_parses_back() {
    let text = "BUFFER 256 CACHESIZE 1 CACHEMODEL 'none' COMP 2 DURATION 10d WAL_FSYNC_PERIOD 0 MAXROWS 4096 MINROWS \
        100 STT_TRIGGER 2 KEEP 3650d,3650d,3650d PAGES 256 PAGESIZE 4 PRECISION 'ms' REPLICA 1 WAL_LEVEL 2 VGROUPS 2 \
        SINGLE_STABLE 0 TABLE_PREFIX 0 TABLE_SUFFIX 0 TSDB_PAGESIZE 4 WAL_RETENTION_PERIOD 3600 WAL_RETENTION_SIZE 0 \
        KEEP_TIME_OFFSET 0 ENCRYPT_ALGORITHM 'none' SS_CHUNKPAGES 131072 SS_KEEPLOCAL 525600m SS_COMPACT 1 \
        COMPACT_INTERVAL 0d COMPACT_TIME_RANGE 0d,0d COMPACT_TIME_OFFSET 0h";
    assert_eq!(options(text), DatabaseOptions::default());
}

#[test]
fn the_unread_period_is_an_option_and_no_reserved_word() {
    for (sql, expected) in [
        ("WAL_LEVEL 2 WAL_SEGMENT_SIZE 1", Some(604_800)),
        ("WAL_RETENTION_PERIOD 3600", None),
        ("WAL_RETENTION_SIZE 0 VGROUPS 1", None),
        ("WAL_UNREAD_PERIOD 0", None),
        ("WAL_RETENTION_SIZE 0 /*! WAL_UNREAD_PERIOD 60 */", Some(60)),
        ("/*!wal_unread_period -1*/ WAL_RETENTION_SIZE 0", Some(-1)),
        ("/*! WAL_UNREAD_PERIOD 60 */ WAL_UNREAD_PERIOD 5", None),
        ("WAL_RETENTION_SIZE 0 /* WAL_UNREAD_PERIOD 60 */", None),
        ("WAL_RETENTION_SIZE 0 -- /*! WAL_UNREAD_PERIOD 60 */", None),
        ("WAL_RETENTION_SIZE 0 /*!40100 DEFAULT CHARACTER SET utf8 */", None),
    ] {
        let script = format!("CREATE DATABASE d {sql}\n; SHOW DATABASES");
        let statements = crate::parser::split_statements_in(&script, model::SqlDialect::Tdengine);
        assert_eq!(statements.len(), 2, "{sql}");
        for text in [statements[0], format!("CREATE DATABASE d {sql}").as_str()] {
            let Ok(Statement::CreateDatabase { implied_unread_period_s, .. }) = parse(text) else {
                panic!("{text}")
            };
            assert_eq!(implied_unread_period_s, expected, "{text}");
        }
    }
    assert!(option_error("/*! WAL_UNREAD_PERIOD -2 */").contains("walUnreadPeriod"));
    assert!(parse("CREATE DATABASE d /*! WAL_UNREAD_PERIOD 60 VGROUPS 1 */").is_err());
    assert_eq!(options("wal_unread_period -1").wal.unread_period_s, -1);
    assert_eq!(
        option_error("WAL_UNREAD_PERIOD 2147483648"),
        "Invalid option walUnreadPeriod: 2147483648, valid range: [-1, 2147483647]"
    );
    let changes = vec![DatabaseChange::WalUnreadPeriodS(60)];
    assert_eq!(
        parse("ALTER DATABASE wal_unread_period WAL_UNREAD_PERIOD 60").unwrap(),
        Statement::AlterDatabase { name: "wal_unread_period".into(), changes }
    );
}

#[test]
fn the_default_policy_is_text_that_keeps_its_case() {
    let name = r"It's \ 7d";
    let sql = format!("default_policy {}", model::quote_text(name));
    assert_eq!(options(&sql).default_policy.as_deref(), Some(name));
    assert_eq!(options("DEFAULT_POLICY 'autogen'"), DatabaseOptions::default());
    let changes = vec![DatabaseChange::DefaultPolicy("autogen".into())];
    assert_eq!(
        parse("ALTER DATABASE default_policy DEFAULT_POLICY 'autogen'").unwrap(),
        Statement::AlterDatabase { name: "default_policy".into(), changes }
    );
    let of_length = |bytes: usize| format!("DEFAULT_POLICY '{}'", "p".repeat(bytes));
    assert_eq!(options(&of_length(255)).default_policy_name().len(), 255);
    for bytes in [0, 256] {
        let expected = format!("Invalid option default_policy: {bytes} bytes, valid range: [1, 255]");
        assert_eq!(option_error(&of_length(bytes)), expected);
    }
}

#[test]
fn ss_keeplocal_takes_any_duration_and_tdengines_default_turns_nothing_on() {
    for (sql, expected) in [
        ("SS_KEEPLOCAL 30", Some(43_200)),
        ("s3_keeplocal 1m", Some(1)),
        ("SS_KEEPLOCAL 365d", Some(525_600)),
        ("SS_KEEPLOCAL 99999999999d", Some(u32::MAX)),
        ("SS_KEEPLOCAL 0", None),
        ("SS_KEEPLOCAL 525600m", None),
    ] {
        assert_eq!(options(sql).ss_keep_local_minutes, expected, "{sql}");
    }
    let changes = vec![DatabaseChange::SsKeepLocalMinutes(525_600)];
    assert_eq!(
        parse("ALTER DATABASE d SS_KEEPLOCAL 525600m").unwrap(),
        Statement::AlterDatabase { name: "d".into(), changes }
    );
}

#[test]
fn database_option_ranges() {
    for (sql, message) in [
        ("BUFFER 2", "Invalid option buffer: 2, valid range: [3, 16384]"),
        ("CACHESIZE 0", "Invalid option cacheSize: 0, valid range: [1, 65536]"),
        ("CACHEMODEL 'x'", "Invalid option cacheModel: x"),
        ("COMP 3", "Invalid option compression: 3, valid range: [0, 2]"),
        ("DURATION 30m", "Invalid option daysPerFile: 30, valid range: [60, 5256000]"),
        ("MAXROWS 1", "Invalid option maxRowsPerBlock: 1, valid range: [200, 10000000]"),
        ("MINROWS 1", "Invalid option minRowsPerBlock: 1, valid range: [10, 1000000]"),
        ("STT_TRIGGER 0", "Invalid option sstTrigger: 0, valid range: [1, 16]"),
        ("WAL_LEVEL 3", "Invalid option walLevel: 3, only 0, 1, 2 allowed"),
        ("VGROUPS 1025", "Invalid option vgroups: 1025, valid range: [1, 1024]"),
        ("VGROUPS 0", "Invalid option vgroups: 0, valid range: [1, 1024]"),
        ("PAGES 10", "Invalid option pages: 10, valid range: [64, 2147483646]"),
        ("KEEP_TIME_OFFSET 24", "Invalid option keep_time_offset: 24 valid range: [0, 23]"),
        ("TABLE_PREFIX 192", "Invalid option table_prefix: 192 valid range: [-191, 191]"),
        ("SINGLE_STABLE 2", "Invalid option singleStable: 2, only 1, 0 allowed"),
        ("KEEP 0", "Invalid option keep: 0, 0, 0 valid range: [1440m, 525600000m]"),
        ("KEEP 20", "Invalid duration value, should be keep2 >= keep1 >= keep0 >= 3 * duration"),
        ("KEEP 200,100", "Invalid duration value, should be keep2 >= keep1 >= keep0 >= 3 * duration"),
    ] {
        assert_eq!(option_error(sql), message, "{sql}");
    }
    assert!(option_error("PRECISION 'ns' KEEP 200000").contains("valid range: [1440m, 153475200m]"));
    assert_eq!(unsupported("CREATE DATABASE d WAL_LEVEL 0"), "WAL_LEVEL 0");
    assert_eq!(refused("CREATE DATABASE d WAL_ROLL_PERIOD -1").1, "syntax error near \"-1\"");
    assert_eq!(
        refused("CREATE DATABASE information_schema"),
        (Code::InvalidOperation, "Cannot create system database: `information_schema`".into())
    );
}

#[test]
fn alter_database() {
    let Ok(Statement::AlterDatabase { changes, .. }) =
        parse("ALTER DATABASE g KEEP 36500 WAL_RETENTION_PERIOD 10")
    else {
        panic!()
    };
    assert_eq!(
        changes,
        [DatabaseChange::KeepMinutes([52_560_000; 3]), DatabaseChange::WalRetentionPeriodS(10)]
    );
    let Ok(Statement::AlterDatabase { changes, .. }) =
        parse("ALTER DATABASE g WAL_RETENTION_PERIOD -2 WAL_RETENTION_SIZE -7")
    else {
        panic!()
    };
    let without_limit = [DatabaseChange::WalRetentionPeriodS(-1), DatabaseChange::WalRetentionSizeKib(-1)];
    assert_eq!(changes, without_limit);
    let at_creation = option_error("WAL_RETENTION_PERIOD -2");
    assert_eq!(at_creation, "Invalid option walRetentionPeriod: -2, valid range: [-1, 2147483647]");
    let Ok(Statement::AlterDatabase { changes, .. }) =
        parse("ALTER DATABASE g WAL_ROLL_PERIOD 5 WAL_SEGMENT_SIZE 1024")
    else {
        panic!()
    };
    assert_eq!(changes, [DatabaseChange::WalRollPeriodS(5), DatabaseChange::WalSegmentSizeKib(1_024)]);
    assert_eq!(parse("TRIM DATABASE g WAL").unwrap(), Statement::TrimDatabaseWal("g".into()));
    assert_eq!(refused("TRIM TABLE g").1, "syntax error near \"table g\"");
    assert_eq!(refused("ALTER DATABASE g PRECISION 'us'").1, "syntax error near \"precision 'us'\"");
    assert_eq!(refused("ALTER DATABASE g CACHESIZE 0").0, Code::InvalidDatabaseOption);
    assert_eq!(refused("ALTER DATABASE g").0, Code::IncompleteSql);
}

#[test]
fn create_tables() {
    let Ok(Statement::CreateStable { columns, tags, options, if_not_exists, .. }) = parse(
        "CREATE TABLE IF NOT EXISTS db.m (ts TIMESTAMP, v INT UNSIGNED ENCODE 'simple8b' LEVEL 'h', s BINARY(16)) \
         TAGS (site NCHAR(12), no INT) COMMENT 'c' SMA(v)",
    ) else {
        panic!()
    };
    assert!(if_not_exists);
    let types: Vec<_> = columns.iter().chain(&tags).map(|c| c.data_type).collect();
    assert_eq!(
        types,
        [DataType::Timestamp, DataType::UInt, DataType::Varchar(16), DataType::NChar(12), DataType::Int]
    );
    assert_eq!(
        (columns[1].encoding, columns[1].level),
        (Some(model::Encoding::Simple8b), Some(model::Level::High))
    );
    assert_eq!(options.comment.as_deref(), Some("c"));
    let Ok(Statement::CreateTable { columns, options, .. }) =
        parse("CREATE TABLE `Q` (`Ts` TIMESTAMP, text INT, rows BIGINT) TTL 7")
    else {
        panic!()
    };
    assert_eq!(columns.iter().map(|c| c.name.as_str()).collect::<Vec<_>>(), ["Ts", "text", "rows"]);
    assert_eq!(options.ttl_days, Some(7));
}

#[test]
fn create_table_rules() {
    let many = format!(
        "CREATE TABLE q (ts TIMESTAMP{})",
        (0..4_096).map(|i| format!(",c{i} INT")).collect::<String>()
    );
    let many_tags = (0..1_025).map(|i| format!("g{i} INT")).collect::<Vec<_>>().join(",");
    let many_tags = format!("CREATE STABLE q (ts TIMESTAMP,v INT) TAGS({many_tags})");
    for (sql, code) in [
        ("CREATE TABLE q1(i INT,ts TIMESTAMP)", Code::FirstColumn),
        ("CREATE TABLE q2(ts TIMESTAMP)", Code::ColumnCount),
        ("CREATE TABLE q3(ts TIMESTAMP,j JSON)", Code::OnlyTagJson),
        ("CREATE STABLE q4(ts TIMESTAMP,v INT) TAGS(j JSON,k INT)", Code::JsonTagOnly),
        ("CREATE TABLE q5(ts TIMESTAMP,v INT,V INT)", Code::DuplicateColumn),
        ("CREATE STABLE q (ts TIMESTAMP,v INT) TAGS(v INT)", Code::DuplicateColumn),
        ("CREATE TABLE q (ts TIMESTAMP,v VARCHAR(65518))", Code::ColumnLength),
        ("CREATE TABLE q (ts TIMESTAMP,v VARCHAR(0))", Code::ColumnLength),
        ("CREATE TABLE q (ts TIMESTAMP,v NCHAR(16380))", Code::ColumnLength),
        ("CREATE STABLE q (ts TIMESTAMP,v INT) TAGS(g VARCHAR(16383))", Code::ColumnLength),
        ("CREATE STABLE q (ts TIMESTAMP,v INT) TAGS(g NCHAR(16380))", Code::ColumnLength),
        ("ALTER STABLE m ADD COLUMN y VARCHAR(70000)", Code::ColumnLength),
        (many.as_str(), Code::TooManyColumns),
        (many_tags.as_str(), Code::TagCount),
        ("CREATE STABLE q (ts TIMESTAMP,v INT) TAGS(g INT) TTL 10", Code::InvalidTableOption),
        ("CREATE TABLE q (ts TIMESTAMP,v INT COMPRESS 'foo')", Code::InvalidCompression),
        ("CREATE TABLE q (ts TIMESTAMP,v INT ENCODE 'foo')", Code::InvalidEncoding),
        ("CREATE TABLE information_schema.q (ts TIMESTAMP,v INT)", Code::InvalidOperation),
        ("ALTER STABLE m ADD COLUMN j JSON", Code::OnlyTagJson),
        ("ALTER STABLE m ADD TAG j JSON", Code::JsonTagOnly),
        ("CREATE TABLE q (ts TIMESTAMP,v INT ENCODE 'delta-i')", Code::InvalidEncoding),
        ("CREATE TABLE q (ts TIMESTAMP,v INT COMPRESS 'tsz')", Code::InvalidCompression),
        ("CREATE TABLE q (ts TIMESTAMP,v VARBINARY(0))", Code::ColumnLength),
        ("ALTER STABLE m RENAME COLUMN i j", Code::InvalidAlter),
        ("CREATE TABLE q (ts TIMESTAMP PRIMARY KEY,v INT)", Code::KeyPosition),
        ("CREATE TABLE q (ts TIMESTAMP,w INT,v INT PRIMARY KEY)", Code::KeyPosition),
        ("CREATE TABLE q (ts TIMESTAMP,w INT COMPOSITE KEY,v INT PRIMARY KEY)", Code::KeyPosition),
        ("CREATE TABLE q (ts TIMESTAMP,v NCHAR(4) PRIMARY KEY)", Code::KeyType),
        ("CREATE STABLE q (ts TIMESTAMP,v SMALLINT COMPOSITE KEY) TAGS(g INT)", Code::KeyType),
        ("ALTER STABLE m ADD COLUMN k INT PRIMARY KEY", Code::KeyChange),
    ] {
        assert_eq!(refused(sql).0, code, "{sql}");
    }
    for (sql, near) in [
        ("CREATE TABLE q (ts TIMESTAMP,v VARCHAR(-1))", "-1))"),
        ("CREATE TABLE q (ts TIMESTAMP,v INT(4))", "(4))"),
        ("CREATE TABLE q (ts TIMESTAMP NOT NULL,v INT)", "not null,v int)"),
        ("CREATE TABLE q (ts TIMESTAMP,v FOO)", "foo)"),
        ("CREATE TABLE q (ts TIMESTAMP,values INT)", "values int)"),
    ] {
        assert_eq!(refused(sql), (Code::Syntax, format!("syntax error near \"{near}\"")), "{sql}");
    }
    assert_eq!(unsupported("CREATE TABLE USING m (tbname, g) FILE 'x.csv'"), "CREATE TABLE USING .. FILE");
}

#[test]
fn composite_keys() {
    for (column, data_type) in [
        ("k INT PRIMARY KEY", DataType::Int),
        ("k VARCHAR(8) composite key ENCODE 'disabled' LEVEL 'h'", DataType::Varchar(8)),
        ("k BIGINT UNSIGNED COMPRESS 'lz4' PRIMARY KEY", DataType::UBigInt),
    ] {
        let sql = format!("CREATE TABLE q (ts TIMESTAMP, {column}, key_ INT)");
        let Ok(Statement::CreateTable { columns, .. }) = parse(&sql) else { panic!("{sql}") };
        let keys: Vec<_> = columns.iter().map(|column| (column.data_type, column.is_key)).collect();
        assert_eq!(keys, [(DataType::Timestamp, false), (data_type, true), (DataType::Int, false)], "{sql}");
    }
}

fn tag(text: &str, quoted: bool) -> TagLiteral {
    TagLiteral { text: text.into(), quoted, hex: false }
}

#[test]
fn create_children() {
    let Ok(Statement::CreateChildren(children)) = parse(
        "CREATE TABLE a USING m TAGS('nor''th', -1, NULL) IF NOT EXISTS d.b USING d.m (no, t) TAGS(0x1F, now() + 1d) TTL 3",
    ) else {
        panic!()
    };
    assert_eq!(children[0].values, [tag("nor'th", true), tag("-1", false), tag("NULL", false)]);
    assert_eq!(children[0].tag_names, None);
    let second = &children[1];
    assert!(second.if_not_exists);
    assert_eq!(second.stable.database.as_deref(), Some("d"));
    assert_eq!(second.tag_names.as_deref(), Some(["no".to_owned(), "t".to_owned()].as_slice()));
    assert_eq!(second.values, [tag("0x1F", false), tag("now() + 1d", false)]);
    assert_eq!(second.options.ttl_days, Some(3));
    assert_eq!(refused("CREATE TABLE e USING ms (t1) TAGS(1+1)").1, "syntax error near \"1)\"");
    assert_eq!(refused("CREATE TABLE e USING ms TAGS()").1, "syntax error near \")\"");
}

#[test]
fn alter_and_drop_tables() {
    let change = |sql: &str| match parse(sql) {
        Ok(Statement::AlterTable { change, stable, .. }) => (stable, change),
        other => panic!("{sql}: {other:?}"),
    };
    let int = |name: &str| ColumnSpec {
        name: name.into(),
        data_type: DataType::Int,
        encoding: None,
        compression: None,
        level: None,
        is_key: false,
    };
    assert_eq!(change("ALTER STABLE m ADD COLUMN x INT"), (true, AlterTable::AddColumn(int("x"))));
    assert_eq!(change("ALTER TABLE m ADD TAG x INT"), (false, AlterTable::AddTag(int("x"))));
    assert_eq!(change("ALTER TABLE m DROP TAG x").1, AlterTable::DropTag("x".into()));
    assert_eq!(
        change("ALTER TABLE m MODIFY COLUMN v VARCHAR(20)").1,
        AlterTable::ModifyColumn { name: "v".into(), data_type: DataType::Varchar(20) }
    );
    let storage =
        ColumnStorage { compression: Some(Compression::Zlib), level: Some(Level::High), encoding: None };
    assert_eq!(
        change("ALTER TABLE m MODIFY COLUMN v COMPRESS 'zlib' LEVEL 'h'").1,
        AlterTable::ModifyStorage { name: "v".into(), storage }
    );
    assert_eq!(
        change("ALTER TABLE c SET TAG t1=1, `T 2` = 'x'").1,
        AlterTable::SetTags(vec![("t1".into(), tag("1", false)), ("T 2".into(), tag("x", true))])
    );
    let AlterTable::SetTags(tags) = change(r"ALTER TABLE c SET TAG b = '\x0A', s = 'x0A'").1 else {
        panic!()
    };
    assert_eq!([tags[0].1.hex, tags[1].1.hex], [true, false]);
    assert_eq!([tags[0].1.text.as_str(), tags[1].1.text.as_str()], ["x0A", "x0A"]);
    assert_matches!(change("ALTER TABLE c COMMENT 'x' TTL 5").1, AlterTable::Options(o) if o.ttl_days == Some(5));
    let Ok(Statement::DropTables(tables)) = parse("DROP TABLE a, IF EXISTS d.b") else { panic!() };
    assert_eq!(tables.iter().map(|t| t.if_exists).collect::<Vec<_>>(), [false, true]);
    assert_matches!(parse("DROP STABLE IF EXISTS m"), Ok(Statement::DropStable { if_exists: true, .. }));
}

#[test]
fn topics() {
    let topic = |sql: &str| match parse(sql) {
        Ok(Statement::CreateTopic(topic)) => topic,
        other => panic!("{sql}: {other:?}"),
    };
    let query = topic(" CREATE TOPIC IF NOT EXISTS `A:b` AS SELECT ts, v FROM m WHERE v > 1 ;");
    assert_eq!((query.name.as_str(), query.if_not_exists), ("A:b", true));
    assert_eq!(query.sql, "CREATE TOPIC IF NOT EXISTS `A:b` AS SELECT ts, v FROM m WHERE v > 1");
    assert_eq!(topic("CREATE TOPIC p WITH META AS DATABASE d").meta, TopicMeta::With);
    let stable = topic("CREATE TOPIC p ONLY META AS STABLE d.m WHERE g = 1");
    assert_matches!(stable.source, TopicSource::Stable { filter: Some(_), .. });
    topic("create topic e1 as select now() as n2, c1 from m where ts > now - 1d");
    for (query, what) in [
        ("select avg(c1) from m", "the function avg"),
        ("select abs(last(c1)) from m", "the function last"),
        ("select distinct c1 from m", "DISTINCT"),
        ("select c1 from m group by c1", "GROUP BY"),
        ("select c1 from m partition by c1", "PARTITION BY"),
        ("select c1 from m order by ts", "ORDER BY"),
        ("select c1 from m limit 1", "LIMIT"),
        ("select _wstart from m interval(1s)", "INTERVAL"),
        ("select * from (select ts, c1 from m)", "a subquery"),
        ("select c1 from m where c1 > (select avg(c1) from n)", "a subquery"),
        ("select c1 from m where c1 in (select c1 from n)", "a subquery"),
        ("select c1 from m where exists (select c1 from n)", "a subquery"),
        ("select c1 from m where c1 > all (select c1 from n)", "a subquery"),
        ("select (select 1), c1 from m", "a subquery"),
        ("select a.c1 from a, b where a.ts = b.ts", "a join"),
        ("select 1 union select 2", "UNION"),
        ("(select c1 from m)", "a query in parentheses"),
        ("select server_version()", "a SELECT without FROM"),
    ] {
        let message = format!("Invalid topic query: {what} is not allowed");
        assert_eq!(
            refused(&format!("create topic e1 as {query}")),
            (Code::InvalidTopicQuery, message),
            "{query}"
        );
    }
    for (sql, code) in [
        ("create topic e1 as select ts from m where count(c1)>1", Code::NoAggregation),
        ("create topic e1 as stable m where count(g)>1", Code::NoAggregation),
        ("create topic e1 as select _wstart,avg(c1) from m interval(1s) fill(null)", Code::FillRange),
        ("create topic e1 as select interp(c1) from m", Code::InterpClause),
        ("create topic e1 as select c1 from m having c1 > 1", Code::NotGroupBy),
    ] {
        assert_eq!(refused(sql).0, code, "{sql}");
    }
    for (sql, near) in [
        ("create topic e1 with meta as select * from m", "select * from m"),
        ("create topic as select * from m", "as select * from m"),
        ("create topic e1 as database er where g=1", "where g=1"),
        ("drop topic tq, ts", ", ts"),
    ] {
        assert_eq!(refused(sql).1, format!("syntax error near \"{near}\""), "{sql}");
    }
    assert_matches!(
        parse("DROP TOPIC IF EXISTS FORCE p"),
        Ok(Statement::DropTopic { if_exists: true, force: true, .. })
    );
    assert_matches!(
        parse("DROP CONSUMER GROUP FORCE g ON p"),
        Ok(Statement::DropConsumerGroup { force: true, .. })
    );
}

#[test]
fn users() {
    assert_eq!(
        parse("CREATE USER u PASS 'Abcdef12' SYSINFO 1 CREATEDB 0").unwrap(),
        Statement::CreateUser {
            if_not_exists: false,
            name: "u".into(),
            password: "Abcdef12".into(),
            sysinfo: true,
            createdb: false
        }
    );
    assert_eq!(unsupported("CREATE USER u PASS 'Abcdef12' ENABLE 0"), "CREATE USER .. ENABLE");
    assert_eq!(
        parse("ALTER USER u CREATEDB 1 SYSINFO 0").unwrap(),
        Statement::AlterUser {
            name: "u".into(),
            password: None,
            enable: None,
            sysinfo: Some(false),
            createdb: Some(true)
        }
    );
    assert_eq!(refused("ALTER USER u SYSINFO 2").0, Code::Syntax);
    assert_eq!(refused("ALTER USER u").0, Code::IncompleteSql);
    assert!(parse("ALTER USER u PASS 'Abcdef1!'").is_ok());
    for (password, code) in [
        ("", Code::PasswordTooShort),
        ("Abc1!", Code::PasswordTooShort),
        ("Abcdef 1", Code::InvalidPassword),
        ("Abcdéf12", Code::InvalidPassword),
    ] {
        assert_eq!(refused(&format!("CREATE USER u PASS '{password}'")).0, code, "{password}");
    }
    let long = format!("Aa1{}", "x".repeat(253));
    assert_eq!(refused(&format!("CREATE USER u PASS '{long}'")).0, Code::NameOrPasswordTooLong);
    assert_eq!(
        refused(&format!("CREATE USER {} PASS 'Abcdef12'", "u".repeat(24))).0,
        Code::NameOrPasswordTooLong
    );
}

#[test]
fn shows() {
    let name = |name: &str| ObjectName::new(None, name);
    for (sql, expected) in [
        ("SHOW DATABASES", Show::Databases { user: false, system: false }),
        ("SHOW USER DATABASES", Show::Databases { user: true, system: false }),
        ("SHOW g.STABLES LIKE 'm_'", Show::Stables { database: Some("g".into()), like: Some("m_".into()) }),
        ("SHOW TABLES", Show::Tables { kind: None, database: None, like: None }),
        (
            "SHOW CHILD g.TABLES",
            Show::Tables { kind: Some(ShowTableKind::Child), database: Some("g".into()), like: None },
        ),
        ("SHOW CREATE STABLE m", Show::CreateStable(name("m"))),
        ("SHOW CREATE DATABASE d", Show::CreateDatabase("d".into())),
        ("SHOW CREATE STREAM x", Show::CreateStream(name("x"))),
        ("SHOW CREATE TOPIC p", Show::CreateTopic("p".into())),
        ("SHOW TAGS FROM c FROM d", Show::Tags(ObjectName::new(Some("d"), "c"))),
        ("SHOW TABLE TAGS FROM s", Show::TableTags { tags: vec![], stable: name("s") }),
        (
            "SHOW TABLE TAGS tbname, g AS x FROM s FROM d",
            Show::TableTags {
                tags: vec![
                    crate::ast::ShownTag { name: "tbname".into(), is_pseudo: true, alias: None },
                    crate::ast::ShownTag { name: "g".into(), is_pseudo: false, alias: Some("x".into()) },
                ],
                stable: ObjectName::new(Some("d"), "s"),
            },
        ),
        ("SHOW d.VGROUPS", Show::Vgroups { database: Some("d".into()) }),
        ("SHOW SUBSCRIPTIONS", Show::Subscriptions { like: None }),
        ("SHOW SUBSCRIPTIONS LIKE 'a%'", Show::Subscriptions { like: Some("a%".into()) }),
        ("SHOW CLUSTER VARIABLES LIKE 'x%'", Show::Variables { like: Some("x%".into()) }),
    ] {
        assert_eq!(parse(sql).unwrap(), Statement::Show(expected), "{sql}");
    }
    assert_eq!(unsupported("SHOW SCORES"), "SHOW SCORES");
    assert_eq!(refused("SHOW TOPICS LIKE 't%'").1, "syntax error near \"like 't%'\"");
}

#[test]
fn storage() {
    let compact = |database: Option<&str>, vgroups: Option<Vec<u64>>, start, end| {
        Statement::Compact(Compact { database: database.map(str::to_owned), vgroups, start, end })
    };
    let time = |text: &str, quoted| Some(TimeText { text: text.to_owned(), quoted });
    for (sql, expected) in [
        ("COMPACT DATABASE D", compact(Some("d"), None, None, None)),
        (
            "COMPACT DATABASE d START WITH '2024-01-01' END WITH 1704153600000",
            compact(Some("d"), None, time("2024-01-01", true), time("1704153600000", false)),
        ),
        (
            "COMPACT d.VGROUPS IN (2, 3) END WITH TIMESTAMP '2024-01-01'",
            compact(Some("d"), Some(vec![2, 3]), None, time("2024-01-01", true)),
        ),
        ("COMPACT VGROUPS IN (4);", compact(None, Some(vec![4]), None, None)),
        ("TRIM DATABASE d", Statement::TrimDatabase("d".into())),
        ("TRIM DATABASE d BWLIMIT 5", Statement::TrimDatabase("d".into())),
        ("KILL COMPACT 7", Statement::KillCompact(7)),
        ("KILL QUERY '1:7'", Statement::KillQuery("1:7".into())),
        ("SHOW COMPACTS", Statement::Show(Show::Compacts)),
        ("SHOW COMPACT 7", Statement::Show(Show::Compact(7))),
    ] {
        assert_eq!(parse(sql).unwrap(), expected, "{sql}");
    }
    for sql in [
        "COMPACT TABLE t",
        "COMPACT VGROUPS IN ()",
        "COMPACT DATABASE d START",
        "TRIM TABLE t",
        "KILL COMPACT x",
    ] {
        assert_matches!(refused(sql).0, Code::Syntax | Code::IncompleteSql, "{sql}");
    }
}

#[test]
fn statements_that_are_not_built() {
    for (sql, construct) in [
        ("ALTER MATERIALIZED VIEW v RENAME TO w", "ALTER MATERIALIZED VIEW"),
        ("RECALCULATE STREAM d.s FROM 1 TO 2", "RECALCULATE STREAM"),
        ("CREATE QNODE ON DNODE 1", "CREATE QNODE"),
        ("GRANT ALTER ON d.* TO u", "GRANT ALTER"),
        ("GRANT ALL ON d.t TO u", "WRITE on a single table or with a condition"),
        ("KILL CONNECTION 1", "KILL CONNECTION"),
        ("MERGE VGROUP 2 3", "MERGE VGROUP"),
        ("ALTER LOCAL 'debugFlag' '131'", "ALTER LOCAL"),
    ] {
        assert_eq!(unsupported(sql), construct, "{sql}");
    }
    assert_eq!(refused("KILL CONSUMER 1").0, Code::Syntax);
    assert_eq!(
        parse("ALTER ALL DNODES 'mqRebalanceInterval' '5'").unwrap(),
        Statement::AlterConfig { name: "mqRebalanceInterval".into(), value: "5".into() }
    );
    assert_eq!(parse("RESET QUERY CACHE;").unwrap(), Statement::ResetQueryCache);
}

#[test]
fn a_reloaded_topic_has_another_query() {
    let sql = "RELOAD TOPIC IF EXISTS p AS SELECT ts FROM m";
    let Ok(Statement::ReloadTopic(topic)) = parse(sql) else { panic!("{sql}") };
    assert_eq!((topic.if_exists, topic.name.as_str(), topic.sql.as_str()), (true, "p", sql));
    for sql in ["RELOAD TOPIC p AS DATABASE d", "RELOAD TOPIC p AS STABLE s", "RELOAD TOPIC p", "RELOAD p"] {
        assert_matches!(refused(sql).0, Code::Syntax | Code::IncompleteSql, "{sql}");
    }
    assert_eq!(refused("RELOAD TOPIC p AS SELECT COUNT(*) FROM m").0, Code::InvalidTopicQuery);
}

#[test]
fn a_topic_has_no_window_of_any_kind() {
    for (window, name) in [
        ("INTERVAL(1s)", "INTERVAL"),
        ("SESSION(ts, 1s)", "SESSION"),
        ("STATE_WINDOW(CASE WHEN v > 1 THEN 1 ELSE 0 END) TRUE_FOR(2s)", "STATE_WINDOW"),
        ("EVENT_WINDOW START WITH v > 0 END WITH v < 0", "EVENT_WINDOW"),
        ("COUNT_WINDOW(3, 1, v)", "COUNT_WINDOW"),
    ] {
        let text = format!("Invalid topic query: {name} is not allowed");
        let sql = format!("CREATE TOPIC p AS SELECT v FROM t {window}");
        assert_eq!(refused(&sql), (Code::InvalidTopicQuery, text), "{sql}");
    }
    // What is wrong with the window itself comes first.
    assert_eq!(refused("CREATE TOPIC p AS SELECT v FROM t SESSION ts").0, Code::Syntax);
    assert_eq!(unsupported("CREATE TOPIC p AS SELECT v FROM t ANOMALY_WINDOW(v)"), "ANOMALY_WINDOW");
}

#[test]
fn a_name_is_never_empty() {
    let text = "Invalid identifier name: ` as select 1";
    assert_eq!(refused("CREATE TOPIC `` as select 1"), (Code::InvalidIdentifier, text.into()));
    assert_eq!(refused("USE ``").0, Code::InvalidIdentifier);
}

#[test]
fn keep_is_an_option_of_every_kind_of_table() {
    let minutes = |sql: &str| match parse(sql).unwrap() {
        Statement::CreateStable { options, .. }
        | Statement::CreateTable { options, .. }
        | Statement::AlterTable { change: AlterTable::Options(options), .. } => vec![options.keep_minutes],
        Statement::CreateChildren(children) => {
            children.iter().map(|child| child.options.keep_minutes).collect()
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(minutes("CREATE STABLE q (ts TIMESTAMP, v INT) TAGS (g INT) KEEP 10d"), [Some(14_400)]);
    assert_eq!(minutes("CREATE TABLE q (ts TIMESTAMP, v INT) COMMENT 'x' KEEP 2"), [Some(2_880)]);
    assert_eq!(minutes("ALTER STABLE q KEEP 36h"), [Some(2_160)]);
    assert_eq!(minutes("ALTER TABLE q KEEP 0"), [Some(0)]);
    let children = "CREATE TABLE a USING m TAGS (1) b USING m TAGS (2) KEEP 1500m d.c USING m TAGS (3)";
    assert_eq!(minutes(children), [None, Some(1_500), None]);
    for sql in [
        "ALTER STABLE q KEEP",
        "ALTER STABLE q KEEP 1w",
        "ALTER STABLE q KEEP 1d, 2d",
        "ALTER TABLE q KEEP -1",
    ] {
        assert!(parse(sql).is_err(), "{sql}");
    }
}
