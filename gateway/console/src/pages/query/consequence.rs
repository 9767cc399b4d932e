//! Which statements ask first, and what they say.

use model::DatabaseChange;
use query::ast::{
    AlterIntegration, AlterQueue, AlterTable, ClusterStatement, DashboardStatement, DnodeName, DropMode,
    IntegrationStatement, KafkaStatement, MqttStatement, ObjectName, Right, RuleStatement, SetTags,
    SourceStatement, Statement, StreamStatement,
};

/// The most tables that one sentence names.
const NAMES_MAX: usize = 5;

/// What a statement destroys, as a sentence. `database` is the current one.
///
/// The matches name every variant, so that a new statement needs a decision here.
pub(super) fn of(statement: &Statement, database: Option<&str>) -> Option<String> {
    let full =
        |name: &ObjectName| ObjectName::new(name.database.as_deref().or(database), &*name.name).to_string();
    let views = if statement.cascades() { " Also drop the views that read it." } else { "" };
    Some(match statement {
        Statement::DropDatabase { name, .. } => {
            format!("Drop the database {name} with all its tables and rows.")
        }
        Statement::DropStable { name, .. } => {
            format!("Drop the super table {} with all its child tables and rows.{views}", full(name))
        }
        Statement::DropTables(tables) => {
            let mut names = Vec::from_iter(tables.iter().take(NAMES_MAX).map(|table| full(&table.name)));
            if tables.len() > NAMES_MAX {
                names.push(format!("and {} more", tables.len() - NAMES_MAX));
            }
            let noun = if tables.len() == 1 { "table" } else { "tables" };
            format!("Drop the {noun} {} with all rows.{views}", names.join(", "))
        }
        Statement::Delete { table, filter: None } => format!("Delete all rows of {}.", full(table)),
        Statement::Delete { table, .. } => format!("Delete the matching rows of {}.", full(table)),
        Statement::TrimDatabase(name) => format!("Delete the expired data of the database {name}."),
        Statement::TrimDatabaseWal(name) => {
            format!("Trim the WAL of the database {name}. Consumers cannot read what it removes.")
        }
        Statement::DropDamagedFile { file, is_dry_run: false, .. } => {
            format!("Give up the rows of the data file {file}.")
        }
        Statement::ConfirmClock(_) => {
            "Trust the clock after a jump. Data that has expired by this clock will be deleted.".to_owned()
        }
        Statement::AlterDatabase { name, changes } => return changes.iter().find_map(|c| of_option(name, c)),
        Statement::AlterTable { name, change, .. } => return of_table_change(&full(name), change),
        Statement::SetTags(change) => {
            let SetTags::Filtered { stable, filter, .. } = &**change else { return None };
            let which = if filter.is_some() { "the matching" } else { "all" };
            format!("Overwrite tags of {which} child tables of {}.", full(stable))
        }
        Statement::DropView { name, .. } => format!("Drop the view {}.{views}", full(name)),
        Statement::CreateView { or_replace: true, name, .. } => {
            format!("Replace the view {}, if it exists.", full(name))
        }
        Statement::DropTopic { name, .. } => {
            format!("Drop the topic {name} with its groups and their offsets.")
        }
        Statement::DropConsumerGroup { group, topic, .. } => {
            format!("Drop the consumer group {group} of the topic {topic} with its offsets.")
        }
        Statement::ReloadTopic(topic) => format!("Replace the query of the topic {}.", topic.name),
        Statement::DropUser { name, .. } => {
            format!("Drop the user {name} with their privileges, tokens and saved queries.")
        }
        Statement::AlterUser { name, enable: Some(false), .. } => {
            format!("Disable the user {name} and end their sessions.")
        }
        Statement::DropToken { name, .. } => format!("Drop the token {name}. Its clients lose access."),
        Statement::Grant { give: false, right: Right::Tables { is_public: true, .. }, .. } => {
            "Revoke a grant from PUBLIC. All users who read through it lose access.".to_owned()
        }
        Statement::Grant { give: false, user, .. } => format!("Revoke a privilege from the user {user}."),
        Statement::KillQuery(id) => format!("End the query {id}."),
        Statement::KillCompact(id) => format!("Stop the compaction {id}."),
        Statement::Dashboard(DashboardStatement::Drop { name, .. }) => format!("Drop the dashboard {name}."),
        Statement::Dashboard(DashboardStatement::Create { or_replace: true, name, .. }) => {
            format!("Replace the dashboard {name}, if it exists.")
        }
        Statement::Cluster(statement) => return of_cluster(statement),
        Statement::Integration(statement) => return of_integration(statement),
        Statement::Mqtt(statement) => return of_mqtt(statement),
        Statement::Kafka(statement) => return of_kafka(statement),
        Statement::Rules(statement) => return of_rules(statement),
        Statement::Stream(statement) => return of_stream(statement),
        Statement::CreateDatabase { .. }
        | Statement::Use(_)
        | Statement::SetDialect(_)
        | Statement::SetZone(_)
        | Statement::CreateIndex { .. }
        | Statement::DropIndex
        | Statement::FlushDatabase(_)
        | Statement::CheckDatabase(_)
        | Statement::Scrub { .. }
        | Statement::MigrateDatabase { .. }
        | Statement::DropDamagedFile { is_dry_run: true, .. }
        | Statement::Compact(_)
        | Statement::CreateStable { .. }
        | Statement::CreateTable { .. }
        | Statement::CreateChildren(_)
        | Statement::Describe(_)
        | Statement::Query(_)
        | Statement::Explain { .. }
        | Statement::CreateView { .. }
        | Statement::CreateTopic(_)
        | Statement::Dashboard(DashboardStatement::Create { .. })
        | Statement::Show(_)
        | Statement::CreateUser { .. }
        | Statement::AlterUser { .. }
        | Statement::CreateToken { .. }
        | Statement::AlterToken { .. }
        | Statement::Grant { .. }
        | Statement::ResetQueryCache
        | Statement::AlterConfig { .. } => return None,
    })
}

fn of_option(database: &str, change: &DatabaseChange) -> Option<String> {
    match change {
        DatabaseChange::KeepMinutes(_) => {
            Some(format!("Change KEEP of the database {database}. Rows that are older will be deleted."))
        }
        DatabaseChange::WalRetentionPeriodS(_)
        | DatabaseChange::WalRetentionSizeKib(_)
        | DatabaseChange::WalUnreadPeriodS(_) => Some(format!(
            "Change the WAL retention of the database {database}. Consumers lose the messages beyond it."
        )),
        _ => None,
    }
}

fn of_table_change(table: &str, change: &AlterTable) -> Option<String> {
    match change {
        AlterTable::DropColumn(name) => Some(format!("Drop the column {name} of {table} with its values.")),
        AlterTable::DropTag(name) => Some(format!("Drop the tag {name} of {table} with its values.")),
        AlterTable::Options(options) if options.keep_minutes.is_some() => {
            Some(format!("Change KEEP of {table}. Rows that are older will be deleted."))
        }
        AlterTable::AddColumn(_)
        | AlterTable::AddColumns { .. }
        | AlterTable::ModifyColumn { .. }
        | AlterTable::ModifyStorage { .. }
        | AlterTable::RenameColumn { .. }
        | AlterTable::AddTag(_)
        | AlterTable::ModifyTag { .. }
        | AlterTable::RenameTag { .. }
        | AlterTable::SetTags(_)
        | AlterTable::Options(_) => None,
    }
}

fn of_cluster(statement: &ClusterStatement) -> Option<String> {
    match statement {
        ClusterStatement::DropDnode(dnode, mode) => {
            let dnode = match dnode {
                DnodeName::Id(id) => id.to_string(),
                DnodeName::Endpoint(endpoint) => endpoint.clone(),
            };
            let loss =
                if *mode == DropMode::Unsafe { ", and give up data that has no other replica" } else { "" };
            Some(format!("Remove dnode {dnode} from the cluster{loss}."))
        }
        ClusterStatement::DropMnode(dnode) => Some(format!("Remove the mnode on dnode {dnode}.")),
        ClusterStatement::SplitVgroup(id) => Some(format!("Split vgroup {id}. This cannot be undone.")),
        ClusterStatement::DropVgroup(id) => Some(format!("Give up the tables and rows of vgroup {id}.")),
        ClusterStatement::KillTransaction(id) => Some(format!("Cancel the transaction {id}.")),
        ClusterStatement::FinalizeUpgrade => {
            Some("Finalize the upgrade. No node can go back to the previous release afterwards.".to_owned())
        }
        ClusterStatement::CreateDnode(_)
        | ClusterStatement::CreateMnode(_)
        | ClusterStatement::Redistribute(..)
        | ClusterStatement::BalanceVgroups
        | ClusterStatement::BalanceLeaders { .. } => None,
    }
}

fn of_integration(statement: &IntegrationStatement) -> Option<String> {
    match statement {
        IntegrationStatement::Drop { name, .. } => {
            Some(format!("Drop the integration {name}. Its backlog is never delivered."))
        }
        IntegrationStatement::Skip { name, .. } => {
            Some(format!("Skip messages of the integration {name}. They are never delivered."))
        }
        IntegrationStatement::Alter { name, change: AlterIntegration::Source(_), .. } => Some(format!(
            "Replace the source of the integration {name}. Removed topics are no longer delivered."
        )),
        IntegrationStatement::Source(statement) => of_source(statement),
        IntegrationStatement::Create(_)
        | IntegrationStatement::RetryDeadLetters(_)
        | IntegrationStatement::SaveJson { .. }
        | IntegrationStatement::CheckJson(_)
        | IntegrationStatement::Alter { .. }
        | IntegrationStatement::Enable(_)
        | IntegrationStatement::Disable(_)
        | IntegrationStatement::Restart(_)
        | IntegrationStatement::Check(_) => None,
    }
}

fn of_source(statement: &SourceStatement) -> Option<String> {
    match statement {
        SourceStatement::Drop { name, .. } => {
            Some(format!("Drop the source {name} with its dead letters. It stores no more messages."))
        }
        SourceStatement::Create(_)
        | SourceStatement::SaveJson { .. }
        | SourceStatement::CheckJson(_)
        | SourceStatement::Alter { .. }
        | SourceStatement::Enable(_)
        | SourceStatement::Disable(_)
        | SourceStatement::Restart(_)
        | SourceStatement::Check(_) => None,
    }
}

fn of_kafka(statement: &KafkaStatement) -> Option<String> {
    match statement {
        KafkaStatement::DropMapping { name, .. } => {
            Some(format!("Drop the Kafka mapping {name}. Its producers can no longer write."))
        }
        KafkaStatement::CreateMapping { .. } => None,
    }
}

fn of_mqtt(statement: &MqttStatement) -> Option<String> {
    match statement {
        MqttStatement::DropDevice { name, .. } => {
            Some(format!("Drop the MQTT device {name}. It loses access."))
        }
        MqttStatement::DropMapping { name, .. } => {
            Some(format!("Drop the MQTT mapping {name}. It stores no more messages."))
        }
        MqttStatement::DropSession { client_id, .. } => Some(format!(
            "Drop the MQTT session {client_id}. Its subscriptions and queued messages are lost."
        )),
        MqttStatement::Grant { give: false, name, .. } => {
            Some(format!("Revoke an MQTT privilege from {name}."))
        }
        MqttStatement::CreateDevice(_)
        | MqttStatement::SetToken { .. }
        | MqttStatement::SetGateway { .. }
        | MqttStatement::CreateMapping(_)
        | MqttStatement::Grant { .. } => None,
    }
}

fn of_rules(statement: &RuleStatement) -> Option<String> {
    match statement {
        RuleStatement::DropQueue { name, .. } => {
            Some(format!("Drop the queue {name}. Its backlog is never processed."))
        }
        RuleStatement::AlterQueue { name, change: AlterQueue::Unbind(topic) } => {
            Some(format!("Unbind the topic {topic} from the queue {name}. Its backlog is never processed."))
        }
        RuleStatement::AlterQueue { name, change: AlterQueue::Skip { .. } } => {
            Some(format!("Skip messages of the queue {name}. They are never processed."))
        }
        RuleStatement::DropChain { name, .. } => Some(format!("Drop the rule chain {name}.")),
        RuleStatement::CreateChain { or_replace: true, name, .. } => Some(match name {
            Some(name) => format!("Replace the rule chain {name}, if it exists."),
            None => "Replace the rule chains that the file names, if they exist.".to_owned(),
        }),
        RuleStatement::DropAlert { name, .. } => {
            Some(format!("Drop the alert {name}. Its active alarms are cleared."))
        }
        RuleStatement::CreateAlert(alert) => {
            alert.or_replace.then(|| format!("Replace the alert {}, if it exists.", alert.name))
        }
        RuleStatement::ClearAlarm(id) => Some(format!("Clear the alarm {id}. This cannot be undone.")),
        RuleStatement::CreateQueue { .. }
        | RuleStatement::AlterQueue { .. }
        | RuleStatement::CreateChain { .. }
        | RuleStatement::RetryDeadLetters { .. }
        | RuleStatement::SetRoot { .. }
        | RuleStatement::HoldAlert { .. }
        | RuleStatement::ResumeAlert { .. }
        | RuleStatement::AckAlarm(_) => None,
    }
}

fn of_stream(statement: &StreamStatement) -> Option<String> {
    match statement {
        StreamStatement::Drop { name, .. } => {
            Some(format!("Drop the stream {name}. Its target is no longer updated."))
        }
        StreamStatement::Resume { name, ignore_untreated: true, .. } => {
            Some(format!("Resume the stream {name} and skip the changes that it has not processed."))
        }
        StreamStatement::DropView { name, .. } => {
            Some(format!("Drop the materialized view {name} with all its results."))
        }
        StreamStatement::CreateView(view) => view.or_replace.then(|| {
            format!(
                "Replace the query of the materialized view {}, if it exists, and recompute its results.",
                view.name
            )
        }),
        StreamStatement::Create(_)
        | StreamStatement::Pause { .. }
        | StreamStatement::Resume { .. }
        | StreamStatement::RefreshView { .. } => None,
    }
}
