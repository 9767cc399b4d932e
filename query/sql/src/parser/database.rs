//! CREATE DATABASE and ALTER DATABASE.

use model::{Code, DatabaseChange, DatabaseOptions, Error, Result, WalOptions};

use super::options::{DatabaseOption, OptionPlace};
use super::{NameKind, Parser, is_system_database};
use crate::ast::Statement;
use crate::lexer::{TokenKind, is_blank};

impl Parser<'_> {
    pub(super) fn create_database(&mut self) -> Result<Statement> {
        let if_not_exists = self.if_not_exists()?;
        let name = self.name(NameKind::Database)?;
        if is_system_database(&name) {
            let text = format!("Cannot create system database: `{name}`");
            return Err(Error::text(Code::InvalidOperation, text));
        }
        let mut options = Box::<DatabaseOptions>::default();
        let (mut commented_s, mut default_s, mut is_explicit) =
            (None, Some(WalOptions::UNREAD_PERIOD_S_NEW), false);
        loop {
            commented_s = self.commented_unread_period()?.or(commented_s);
            let Some(option) = self.database_option(OptionPlace::Create)? else { break };
            match option {
                DatabaseOption::Change(DatabaseChange::WalUnreadPeriodS(_)) => is_explicit = true,
                DatabaseOption::Change(
                    DatabaseChange::WalRetentionPeriodS(_) | DatabaseChange::WalRetentionSizeKib(_),
                ) => default_s = None,
                _ => {}
            }
            apply(&mut options, option);
        }
        if self.at(TokenKind::Word) {
            return Err(self.no_option(OptionPlace::Create));
        }
        options.check_keep()?;
        let implied_unread_period_s = commented_s.or(default_s).filter(|_| !is_explicit);
        Ok(Statement::CreateDatabase { if_not_exists, name, options, implied_unread_period_s })
    }

    /// The value in an executable comment directly after the last token taken.
    fn commented_unread_period(&self) -> Result<Option<i64>> {
        let rest = self.sql.get(self.source_from(0).len()..).unwrap_or_default();
        let Some((option, _)) = executable_comment(rest) else { return Ok(None) };
        let mut parser = Parser::new(option);
        let period_s = parser.unread_period(OptionPlace::Create)?;
        parser.end().map(|()| Some(period_s))
    }

    pub(super) fn alter_database(&mut self) -> Result<Statement> {
        let name = self.name(NameKind::Database)?;
        let mut changes = Vec::new();
        let mut any = false;
        while let Some(option) = self.database_option(OptionPlace::Alter)? {
            any = true;
            if let DatabaseOption::Change(change) = option {
                changes.push(change);
            }
        }
        if !any || self.at(TokenKind::Word) {
            return Err(self.no_option(OptionPlace::Alter));
        }
        let has_period = changes.iter().any(|change| matches!(change, DatabaseChange::WalFsyncPeriodMs(_)));
        if changes.contains(&DatabaseChange::WalLevel(2)) && !has_period {
            changes.push(DatabaseChange::WalFsyncPeriodMs(0));
        }
        Ok(Statement::AlterDatabase { name, changes })
    }
}

/// The option in the `/*! WAL_UNREAD_PERIOD n */` that `text` begins with, and the text after that comment.
///
/// SHOW CREATE DATABASE prints this form, so that servers without the option accept its statement. Any other comment has
/// no effect.
pub(super) fn executable_comment(text: &str) -> Option<(&str, &str)> {
    let (option, rest) = text.trim_start_matches(is_blank).strip_prefix("/*!")?.split_once("*/")?;
    option.split_whitespace().next()?.eq_ignore_ascii_case("WAL_UNREAD_PERIOD").then_some((option, rest))
}

fn apply(options: &mut DatabaseOptions, option: DatabaseOption) {
    match option {
        DatabaseOption::Change(change) => change.apply(options),
        DatabaseOption::Vgroups(n) => options.vgroups = n,
        DatabaseOption::Precision(precision) => options.precision = precision,
        DatabaseOption::PagesizeKib(n) => options.pagesize_kib = n,
        DatabaseOption::TsdbPagesizeKib(n) => options.tsdb_pagesize_kib = n,
        DatabaseOption::Comp(n) => options.comp = n,
        DatabaseOption::DurationMinutes(n) => options.duration_minutes = n,
        DatabaseOption::Maxrows(n) => options.maxrows = n,
        DatabaseOption::SingleStable(yes) => options.single_stable = yes,
        DatabaseOption::TablePrefix(n) => options.table_prefix = n,
        DatabaseOption::TableSuffix(n) => options.table_suffix = n,
        DatabaseOption::Ignored(_) => {}
    }
}
