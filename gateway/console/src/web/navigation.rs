//! Where a user starts, and the pages that have something for her.

use super::Operator;
use crate::internal;
use crate::ui::Section;

/// The privileges that decide it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Navigation {
    pub is_super: bool,
    sees_system: bool,
    /// Whether she can write to a database, or create one.
    writes: bool,
    /// Whether she can create integrations, sources and chains, or owns some.
    pub integrates: bool,
    sees_streams: bool,
    /// Whether she has READ or WRITE on a whole database, or can create one. Grants on tables and tags do not count.
    pub has_database: bool,
    sees_topics: bool,
}

impl Navigation {
    pub fn of(operator: &Operator) -> Self {
        let (metadata, user) = (operator.engine.metadata(), &operator.session.user);
        let privileges = metadata.privileges(user);
        let owns = |owner: &str| privileges.require_owner(owner).is_ok();
        let writes = metadata.user(user).is_some_and(|user| user.createdb)
            || metadata
                .catalog()
                .databases()
                .any(|it| !internal::is_database(&it.info.name) && privileges.access(it).write);
        let integrates = privileges.may_create_integrations()
            || metadata.integrations().any(|integration| owns(&integration.owner))
            || metadata.rules().chains.iter().any(|chain| owns(&chain.owner));
        let sees_streams = metadata.streams().any(|stream| privileges.sees_stream(stream));
        let catalog = metadata.catalog();
        let has_database = writes || catalog.databases().any(|it| privileges.access(it).any());
        let sees_topics = catalog.topics().any(|topic| privileges.sees_topic(topic));
        Self {
            is_super: privileges.is_super(),
            sees_system: privileges.sees_system(),
            writes,
            integrates,
            sees_streams,
            has_database,
            sees_topics,
        }
    }

    /// Whether she starts at her dashboard, instead of at [`Self::home`].
    pub const fn only_reads(self) -> bool {
        !(self.is_super || self.writes || self.integrates)
    }

    /// The first page after the login.
    pub const fn home(self) -> Section {
        if self.sees_system && (self.writes || self.integrates) {
            Section::Overview
        } else {
            Section::Dashboards
        }
    }

    /// The page to which each entry leads, and its label.
    pub fn entries(self) -> Vec<(Section, &'static str)> {
        let entries = [
            (self.sees_system, Section::Overview, "Overview"),
            (true, Section::Dashboards, "Dashboards"),
            (true, Section::Query, "Query"),
            (true, Section::Devices, "Devices"),
            (self.has_database || self.sees_topics, Section::Topics, "Topics"),
            (self.integrates, Section::Integrations, "Integrations"),
            (self.has_database, Section::Alerts, "Alerts"),
            (!self.has_database, Section::Alarms, "Alarms"),
            (self.writes || self.sees_streams, Section::Streams, "Streams"),
            (self.integrates, Section::Rules, "Rules"),
        ];
        entries.into_iter().filter(|entry| entry.0).map(|(_, section, label)| (section, label)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_customer_is_offered_only_what_her_grants_cover() {
        let labels = Vec::from_iter(Navigation::default().entries().into_iter().map(|entry| entry.1));
        assert_eq!(labels, ["Dashboards", "Query", "Devices", "Alarms"]);
    }

    #[test]
    fn a_reader_starts_at_the_dashboards_and_is_offered_no_refusal() {
        let reader = Navigation { has_database: true, ..Navigation::default() };
        let sections = Vec::from_iter(reader.entries().into_iter().map(|entry| entry.0));
        assert_eq!(
            sections,
            [Section::Dashboards, Section::Query, Section::Devices, Section::Topics, Section::Alerts]
        );
        let home = |sees_system, writes| Navigation { sees_system, writes, ..reader }.home();
        assert_eq!([home(false, false), home(true, false), home(false, true)], [Section::Dashboards; 3]);
        assert_eq!(home(true, true), Section::Overview);
    }
}
