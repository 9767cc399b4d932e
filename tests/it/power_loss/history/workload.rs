//! The kinds of writes in a history. They are independent, so they can run one after another or at the same time.

use std::collections::BTreeSet;
use std::ops::Range;

use client::{Consumer, ConsumerSettings};
use tokio::time::{sleep, timeout};

use super::clients::{COMMAND_TOPIC, RETAINED_TOPIC, Sql, connect_valve};
use super::table::{CHILDREN, new_numbers, time_ms};
use super::{Clients, Ledger, Outcome, Table, ensure};
use crate::mqtt::Publish;
use crate::support::{PATIENCE, POLL_INTERVAL, Server};

/// Creates the database of all workloads.
pub async fn create_database(server: &Server, options: &str, ledger: &Ledger) {
    Sql::open(server).await.run(&format!("CREATE DATABASE d {options}")).await.unwrap();
    ledger.lock().note_definition("SHOW DATABASES", "d");
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// An INSERT and a DELETE, outside a block.
    Sql,
    /// Line protocol, which creates its tables.
    Lines,
    /// A consumer reads new rows and commits.
    Commits,
    /// A block of INSERTs, with COMMIT.
    CommittedInserts,
    /// A block that deletes rows of several vgroups, with COMMIT.
    CommittedDelete,
    /// A block that deletes flushed rows, with ROLLBACK.
    RolledBackDelete,
    /// An MQTT message that a mapping stores.
    MappedMessages,
    RetainedMessages,
    /// An MQTT message for a persistent session that is offline.
    Commands,
    /// A reading raises an alarm, which is then acknowledged.
    Alarms,
    /// A block that deletes flushed rows, and stays open. Its clients can run no other block.
    OpenDelete,
}

impl Workload {
    /// All but [`Self::OpenDelete`].
    pub const REPEATABLE: [Self; 10] = [
        Self::Sql,
        Self::Lines,
        Self::Commits,
        Self::CommittedInserts,
        Self::CommittedDelete,
        Self::RolledBackDelete,
        Self::MappedMessages,
        Self::RetainedMessages,
        Self::Commands,
        Self::Alarms,
    ];

    /// Those that depend only on the `WAL_LEVEL` of `d`, and cause no other sync once they have their tables.
    pub const PLAIN: [Self; 4] = [Self::Sql, Self::Lines, Self::Commits, Self::MappedMessages];

    /// Creates what the workload needs. Call it once for a data directory.
    pub async fn prepare(self, server: &Server, clients: &mut Clients, ledger: &Ledger) -> Outcome {
        let writer = Writer { clients, ledger };
        match self {
            Self::Sql => {
                writer.create_table(Table::INSERTED).await?;
                writer.define("ALTER TABLE d.inserted ADD COLUMN w INT", "DESCRIBE d.inserted", "w").await
            }
            Self::Lines | Self::RetainedMessages => Ok(()),
            Self::Commits => {
                writer.create_table(Table::CONSUMED).await?;
                writer.define("CREATE TOPIC t AS SELECT ts, v FROM d.consumed", "SHOW TOPICS", "t").await
            }
            Self::CommittedInserts => writer.create_table(Table::LOADED).await,
            Self::CommittedDelete => writer.create_table(Table::PURGED).await,
            Self::RolledBackDelete => writer.create_table(Table::RESTORED).await,
            Self::OpenDelete => writer.create_table(Table::ABANDONED).await,
            Self::MappedMessages => {
                let sql = "CREATE MQTT MAPPING sensors FOR 'sensors/+' INTO d.mapped TABLE 'mapped_${topic[1]}' \
                           TAGS (name = '${topic[1]}') COLUMNS (*)";
                writer.define(sql, "SHOW MQTT MAPPINGS", "sensors").await
            }
            Self::Commands => {
                let mut valve = connect_valve(server)?;
                let code = valve.subscribe(COMMAND_TOPIC, 1);
                ensure(code == 1, || format!("SUBACK {code:#04x}"))?;
                ledger.lock().commands = Some(BTreeSet::new());
                valve.disconnect();
                Ok(())
            }
            Self::Alarms => {
                writer.create_super_table("boilers").await?;
                writer.define("CREATE ALERT hot ON d.boilers WHEN v > 90", "SHOW ALERTS", "hot").await
            }
        }
    }

    /// Runs one round, with new rows or messages.
    pub async fn run(self, clients: &mut Clients, ledger: &Ledger) -> Outcome {
        let mut writer = Writer { clients, ledger };
        let round = async {
            match self {
                Self::Sql => writer.insert_and_delete().await,
                Self::Lines => writer.write_lines().await,
                Self::Commits => writer.consume().await,
                Self::CommittedInserts => writer.commit_inserts().await,
                Self::CommittedDelete => writer.commit_delete().await,
                Self::RolledBackDelete => {
                    writer.delete_flushed_rows(Table::RESTORED).await?;
                    writer.clients.run_on_postgres_port("ROLLBACK").await
                }
                Self::OpenDelete => writer.delete_flushed_rows(Table::ABANDONED).await,
                Self::MappedMessages => writer.publish_reading(),
                Self::RetainedMessages => writer.publish_retained(),
                Self::Commands => writer.publish_command(),
                Self::Alarms => writer.raise_and_acknowledge().await,
            }
        };
        let outcome =
            timeout(PATIENCE, round).await.unwrap_or_else(|_| Err("no end of the round".to_owned()));
        outcome.map_err(|error| format!("{self:?}: {error}"))
    }
}

/// Notes each acknowledgement as soon as it arrives.
struct Writer<'a> {
    clients: &'a mut Clients,
    ledger: &'a Ledger,
}

impl Writer<'_> {
    async fn define(&self, sql: &str, listing: &'static str, name: &str) -> Outcome {
        self.clients.sql.run(sql).await?;
        self.ledger.lock().note_definition(listing, name);
        Ok(())
    }

    async fn create_super_table(&self, name: &str) -> Outcome {
        let sql = format!("CREATE STABLE d.{name} (ts TIMESTAMP, v BIGINT) TAGS (k INT)");
        self.define(&sql, "SHOW d.STABLES", name).await
    }

    /// A super table gets its children too.
    async fn create_table(&self, table: Table) -> Outcome {
        let name = table.name;
        if !table.is_super {
            let sql = format!("CREATE TABLE d.{name} (ts TIMESTAMP, v BIGINT)");
            return self.define(&sql, "SHOW d.TABLES", name).await;
        }
        self.create_super_table(name).await?;
        let children = (0..CHILDREN).map(|k| format!("d.{} USING d.{name} TAGS ({k})", table.table_of(k)));
        self.clients.sql.run(&format!("CREATE TABLE {}", Vec::from_iter(children).join(" "))).await?;
        (0..CHILDREN).for_each(|k| self.ledger.lock().note_definition("SHOW d.TABLES", &table.table_of(k)));

        let sql = format!("SELECT vgroup_id FROM information_schema.ins_tables WHERE stable_name = '{name}'");
        let vgroups = self.clients.sql.values::<i64>(&sql).await?;
        ensure(vgroups.len() > 1, || format!("the children of {name} must be in several vgroups"))
    }

    async fn insert(&self, table: Table, count: i64) -> Outcome<Range<i64>> {
        let numbers = new_numbers(count);
        self.clients.sql.run(&table.insert_sql(numbers.clone())).await?;
        self.ledger.lock().note_rows(table, numbers.clone());
        Ok(numbers)
    }

    async fn insert_and_delete(&self) -> Outcome {
        let table = Table::INSERTED;
        let first = self.insert(table, 4).await?.start;
        let deleted = first..first + 2;
        self.ledger.lock().begin_deletion(table, deleted.clone());
        self.clients.sql.run(&table.delete_sql(deleted.clone())).await?;
        self.ledger.lock().note_deletion(table, deleted);
        Ok(())
    }

    async fn write_lines(&self) -> Outcome {
        let numbers = new_numbers(CHILDREN);
        let lines = numbers.clone().map(|n| format!("points,k={} v={n}i {}\n", n % CHILDREN, time_ms(n)));
        self.clients.write_lines(&String::from_iter(lines)).await?;
        self.ledger.lock().note_rows(Table::POINTS, numbers);
        Ok(())
    }

    async fn consume(&mut self) -> Outcome {
        let (group, consumer) = match self.clients.consumer.take() {
            Some(member) => member,
            None => self.join_new_group().await?,
        };
        let mut unread = BTreeSet::from_iter(self.insert(Table::CONSUMED, CHILDREN).await?);
        while !unread.is_empty() {
            let polled = consumer.poll(PATIENCE).await.map_err(|error| format!("poll: {error}"))?;
            let Some(message) = polled else { continue };
            consumer.commit_sync(&message).await.map_err(|error| format!("commit: {error}"))?;
            self.ledger.lock().offsets.insert((group.clone(), message.vgroup().into()), message.next());
            for row in message.rows() {
                unread.remove(&row.get::<i64>(1).unwrap());
            }
        }
        self.clients.consumer = Some((group, consumer));
        Ok(())
    }

    /// In an old group, the member from before a power loss would keep vgroups until its session timeout.
    async fn join_new_group(&self) -> Outcome<(String, Consumer)> {
        let group = format!("g{}", new_numbers(1).start);
        let mut settings = ConsumerSettings::new(group.as_str());
        for (key, value) in
            [("auto.offset.reset", "earliest"), ("enable.auto.commit", "false"), ("min.poll.rows", "1")]
        {
            settings.set(key, value).unwrap();
        }
        let consumer = self.clients.sql.0.consumer_with(settings).unwrap();
        consumer.subscribe(["t"]).await.map_err(|error| format!("subscribe: {error}"))?;
        Ok((group, consumer))
    }

    async fn commit_inserts(&self) -> Outcome {
        let numbers = new_numbers(CHILDREN);
        self.clients.run_on_postgres_port("BEGIN").await?;
        for number in numbers.clone() {
            self.clients.run_on_postgres_port(&Table::LOADED.insert_sql(number..number + 1)).await?;
        }
        self.clients.run_on_postgres_port("COMMIT").await?;
        self.ledger.lock().note_rows(Table::LOADED, numbers);
        Ok(())
    }

    async fn commit_delete(&self) -> Outcome {
        let table = Table::PURGED;
        let numbers = self.insert(table, 2 * CHILDREN).await?;
        self.delete_in_block(table, numbers.clone()).await?;
        self.ledger.lock().begin_deletion(table, numbers.clone());
        self.clients.run_on_postgres_port("COMMIT").await?;
        self.ledger.lock().note_deletion(table, numbers);
        Ok(())
    }

    async fn delete_flushed_rows(&self, table: Table) -> Outcome {
        let numbers = self.insert(table, 2 * CHILDREN).await?;
        self.clients.sql.run("FLUSH DATABASE d").await?;
        self.delete_in_block(table, numbers).await
    }

    /// Begins a block, and deletes the rows with two statements. The ledger still expects them.
    async fn delete_in_block(&self, table: Table, numbers: Range<i64>) -> Outcome {
        let middle = numbers.start.midpoint(numbers.end);
        self.ledger.lock().may_have_copies = true;
        self.clients.run_on_postgres_port("BEGIN").await?;
        for half in [numbers.start..middle, middle..numbers.end] {
            self.clients.run_on_postgres_port(&table.delete_sql(half)).await?;
            // The block does not sync its DELETE, but another client's write to the same vgroups does.
            self.insert(table, CHILDREN).await?;
        }
        let copies = self.clients.sql.saved_copies().await?;
        let is_listed = copies.iter().any(|copy| copy.starts_with(table.name));
        ensure(is_listed, || format!("the check would not see the copy of {}: {copies:?}", table.name))
    }

    fn publish_reading(&mut self) -> Outcome {
        let numbers = new_numbers(1);
        let number = numbers.start;
        let payload = format!(r#"{{"ts": {}, "v": {number}}}"#, time_ms(number));
        self.clients.publish(&Publish::new(&format!("sensors/{}", number % CHILDREN), payload))?;
        self.ledger.lock().note_rows(Table::MAPPED, numbers);
        Ok(())
    }

    fn publish_retained(&mut self) -> Outcome {
        let number = new_numbers(1).start;
        self.clients
            .publish(&Publish { retain: true, ..Publish::new(RETAINED_TOPIC, number.to_string()) })?;
        self.ledger.lock().retained = Some(number);
        Ok(())
    }

    fn publish_command(&mut self) -> Outcome {
        let number = new_numbers(1).start;
        self.clients.publish(&Publish::new(COMMAND_TOPIC, number.to_string()))?;
        self.ledger.lock().commands.as_mut().expect("the session has subscribed").insert(number);
        Ok(())
    }

    async fn raise_and_acknowledge(&self) -> Outcome {
        let (sql, boiler) = (&self.clients.sql, format!("boiler_{}", new_numbers(1).start));
        sql.run(&format!("INSERT INTO d.{boiler} USING d.boilers TAGS (0) VALUES (now, 100)")).await?;
        self.ledger.lock().alarms.insert(boiler.clone(), None);
        let id = loop {
            match sql.alarms().await?.into_iter().find(|alarm| alarm.originator == boiler) {
                Some(alarm) => break alarm.id,
                None => sleep(POLL_INTERVAL).await,
            }
        };
        sql.run(&format!("ACK ALARM '{id}'")).await?;
        self.ledger.lock().alarms.insert(boiler, Some(id));
        Ok(())
    }
}
