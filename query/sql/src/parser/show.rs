//! SHOW.

use model::Result;

use super::{NameKind, Parser};
use crate::ast::{ObjectName, Show, ShowTableKind, ShownTag, Statement};
use crate::lexer::TokenKind;

/// The forms without arguments. A form comes before any that is a prefix of it.
const FIXED: &[(&[&str], Show)] = &[
    (&["USER", "DATABASES"], Show::Databases { user: true, system: false }),
    (&["SYSTEM", "DATABASES"], Show::Databases { user: false, system: true }),
    (&["DATABASES"], Show::Databases { user: false, system: false }),
    (&["USER", "PRIVILEGES"], Show::UserPrivileges),
    (&["USERS", "FULL"], Show::SystemTable("ins_users_full")),
    (&["CLUSTER", "ALIVE"], Show::ClusterAlive),
    (&["CLUSTER", "MACHINES"], Show::SystemTable("ins_machines")),
    (&["GRANTS", "FULL"], Show::SystemTable("ins_grants_full")),
    (&["GRANTS", "LOGS"], Show::SystemTable("ins_grants_logs")),
    (&["LICENCES"], Show::SystemTable("ins_grants")),
    (&["ROLE", "PRIVILEGES"], Show::SystemTable("ins_role_privileges")),
    (&["TRANSACTIONS"], Show::SystemTable("perf_trans")),
    (&["CONNECTIONS"], Show::SystemTable("perf_connections")),
    (&["QUERIES"], Show::SystemTable("perf_queries")),
    (&["APPS"], Show::SystemTable("perf_apps")),
    (&["TOPICS"], Show::Topics),
    (&["KAFKA", "MAPPINGS"], Show::KafkaMappings),
    (&["DASHBOARDS"], Show::Dashboards),
    (&["CONSUMERS"], Show::Consumers),
    (&["USERS"], Show::Users),
    (&["TOKENS"], Show::Tokens),
    (&["COMPACTS"], Show::Compacts),
    (&["FUNCTIONS"], Show::Functions),
    (&["STREAMS"], Show::Streams { database: None }),
    (&["CLUSTER"], Show::SystemTable("ins_cluster")),
    (&["CLOCKS"], Show::SystemTable("ins_clocks")),
    (&["SCRUBS"], Show::SystemTable("ins_scrubs")),
    (&["DNODES"], Show::SystemTable("ins_dnodes")),
    (&["MNODES"], Show::SystemTable("ins_mnodes")),
    (&["VNODES"], Show::SystemTable("ins_vnodes")),
    (&["QNODES"], Show::SystemTable("ins_qnodes")),
    (&["SNODES"], Show::SystemTable("ins_snodes")),
    (&["BNODES"], Show::SystemTable("ins_bnodes")),
    (&["ANODES"], Show::SystemTable("ins_anodes")),
    (&["XNODES"], Show::SystemTable("ins_xnodes")),
    (&["ARBGROUPS"], Show::SystemTable("ins_arbgroups")),
    (&["GRANTS"], Show::SystemTable("ins_grants")),
    (&["ROLES"], Show::SystemTable("ins_roles")),
    (&["RSMAS"], Show::SystemTable("ins_rsmas")),
    (&["RETENTIONS"], Show::SystemTable("ins_retentions")),
    (&["SCANS"], Show::SystemTable("ins_scans")),
    (&["SSMIGRATES"], Show::SystemTable("ins_ssmigrates")),
    (&["TIERING"], Show::SystemTable("ins_tiering")),
    (&["MOUNTS"], Show::SystemTable("ins_mounts")),
    (&["ENCRYPTIONS"], Show::SystemTable("ins_encryptions")),
];

impl Parser<'_> {
    pub(super) fn show(&mut self) -> Result<Statement> {
        self.bump();
        let show = self.show_what()?;
        let hint = "select from the table in information_schema instead";
        match show {
            Show::Streams { .. } => self.refuse_word("LIKE", "SHOW STREAMS LIKE", hint)?,
            Show::SystemTable("ins_xnodes") => self.refuse_word("WHERE", "SHOW XNODES WHERE", hint)?,
            _ => {}
        }
        Ok(Statement::Show(show))
    }

    fn show_what(&mut self) -> Result<Show> {
        if let Some(show) = self.show_rejected()? {
            return Ok(Show::Rejected(Box::new(show)));
        }
        if self.peek_at(1).kind == TokenKind::Dot {
            return self.show_in_database();
        }
        self.refuse_unsupported_show()?;
        if self.take_words(&["CLUSTER", "VARIABLES"])
            || self.take_words(&["LOCAL", "VARIABLES"])
            || self.take_word("VARIABLES")
        {
            return Ok(Show::Variables { like: self.like()? });
        }
        if self.take_word("SUBSCRIPTIONS") {
            return Ok(Show::Subscriptions { like: self.like()? });
        }
        if self.take_words(&["VNODES", "ON", "DNODE"]) {
            return Ok(Show::Vnodes { dnode: self.integer()? });
        }
        if let Some((_, show)) = FIXED.iter().find(|(words, _)| self.take_words(words)) {
            return Ok(show.clone());
        }
        if let Some(show) = self.show_rules()? {
            return Ok(Show::Rules(show));
        }
        if let Some(show) = self.show_integration()? {
            return Ok(Show::Integration(show));
        }
        if let Some(show) = self.show_mqtt()? {
            return Ok(Show::Mqtt(show));
        }
        if self.take_word("DNODE") {
            let dnode = self.integer()?;
            self.expect_word("VARIABLES")?;
            return Ok(Show::DnodeVariables { dnode, like: self.like()? });
        }
        if self.take_word("TRANSACTION") {
            return self.integer().map(Show::Transaction);
        }
        if self.take_word("INDEXES") {
            return self.table_behind_from().map(Show::Indexes);
        }
        if self.take_words(&["TABLE", "DISTRIBUTED"]) {
            return self.object_name(NameKind::Table).map(Show::TableDistributed);
        }
        if self.take_word("COMPACT") {
            return self.integer().map(Show::Compact);
        }
        if self.take_word("CREATE") {
            let show = self.show_create()?;
            return self.refuse_word("FULL", "SHOW CREATE .. FULL", "leave out FULL").map(|()| show);
        }
        if self.take_word("TAGS") {
            return self.table_behind_from().map(Show::Tags);
        }
        if self.take_words(&["TABLE", "TAGS"]) {
            return self.show_table_tags();
        }
        self.show_in_database()
    }

    /// `[NORMAL | CHILD | VIRTUAL] [db.]WHAT`.
    fn show_in_database(&mut self) -> Result<Show> {
        let kinds = [
            ("NORMAL", ShowTableKind::Normal),
            ("CHILD", ShowTableKind::Child),
            ("VIRTUAL", ShowTableKind::Virtual),
        ];
        let is_qualified = |parser: &Self| parser.peek_at(1).kind == TokenKind::Dot;
        let kind = kinds
            .into_iter()
            .find(|(word, _)| !is_qualified(self) && self.take_word(word))
            .map(|(_, kind)| kind);
        let mut database = None;
        if is_qualified(self) {
            database = Some(self.name(NameKind::Database)?);
            self.bump();
        }
        if kind.is_some() {
            self.refuse_word("STABLES", "SHOW STABLES of one kind", "use SHOW STABLES")?;
        }
        if (kind.is_some() && !self.at_word("VTABLES")) || self.at_word("TABLES") {
            self.expect_word("TABLES")?;
            return Ok(Show::Tables { kind, database, like: self.like()? });
        }
        if self.take_word("VTABLES") {
            return Ok(Show::Tables { kind: Some(ShowTableKind::Virtual), database, like: self.like()? });
        }
        if self.take_word("STABLES") {
            return Ok(Show::Stables { database, like: self.like()? });
        }
        if self.take_word("VIEWS") {
            return Ok(Show::Views { database, like: self.like()? });
        }
        let show = match self.text_of(self.peek()).to_ascii_uppercase().as_str() {
            "VGROUPS" => Show::Vgroups { database },
            "TSMAS" => Show::Tsmas { database },
            "STREAMS" => Show::Streams { database },
            "RSMAS" => Show::SystemTable("ins_rsmas"),
            "RETENTIONS" => Show::SystemTable("ins_retentions"),
            "ALIVE" => Show::Alive { database },
            "DISK_INFO" => Show::DiskInfo { database },
            _ => {
                // TDengine reads an unknown word as a database, and reports what follows it.
                if database.is_none() && self.at_name() {
                    self.bump();
                }
                let hint = "use SHOW DATABASES, TABLES, STABLES, VGROUPS, TOPICS and so on; name a database as in \
                     SHOW db.TABLES";
                return Err(self.unexpected().hint(hint));
            }
        };
        self.bump();
        Ok(show)
    }

    fn show_create(&mut self) -> Result<Show> {
        if self.take_word("DATABASE") {
            return self.name(NameKind::Database).map(Show::CreateDatabase);
        }
        if self.take_word("TABLE") {
            return self.object_name(NameKind::Table).map(Show::CreateTable);
        }
        if self.take_word("STABLE") {
            return self.object_name(NameKind::Table).map(Show::CreateStable);
        }
        if self.take_word("VIEW") {
            return self.object_name(NameKind::Table).map(Show::CreateView);
        }
        if self.take_words(&["MATERIALIZED", "VIEW"]) {
            return self.object_name(NameKind::Table).map(Show::CreateMaterializedView);
        }
        if self.take_word("STREAM") {
            return self.object_name(NameKind::Topic).map(Show::CreateStream);
        }
        if self.take_word("TOPIC") {
            return self.name(NameKind::Topic).map(Show::CreateTopic);
        }
        if self.take_word("DASHBOARD") {
            return self.name_or_string().map(Show::CreateDashboard);
        }
        Err(self.unexpected())
    }

    /// `TABLE TAGS [tag [AS alias], ..] FROM stable [FROM db]`.
    fn show_table_tags(&mut self) -> Result<Show> {
        let tag = |p: &mut Self| {
            let pseudo = ["TBNAME", "_TAGS"].into_iter().find(|word| p.take_word(word));
            let name = match pseudo {
                Some(word) => word.to_ascii_lowercase(),
                None => p.name(NameKind::Column)?,
            };
            Ok(ShownTag { name, is_pseudo: pseudo.is_some(), alias: p.item_alias()? })
        };
        let tags = if self.at_word("FROM") { Vec::new() } else { self.comma_separated(tag)? };
        Ok(Show::TableTags { tags, stable: self.table_behind_from()? })
    }

    /// `FROM table [FROM db]`.
    fn table_behind_from(&mut self) -> Result<ObjectName> {
        self.expect_word("FROM")?;
        let mut table = self.object_name(NameKind::Table)?;
        if table.database.is_none() && self.take_word("FROM") {
            table.database = Some(self.name(NameKind::Database)?);
        }
        Ok(table)
    }

    pub(super) fn like(&mut self) -> Result<Option<String>> {
        if self.take_word("LIKE") { self.string().map(Some) } else { Ok(None) }
    }
}
