//! CREATE TOKEN and ALTER TOKEN.

use model::Result;

use super::{NameKind, Parser};
use crate::ast::{Statement, TokenOptions};

impl Parser<'_> {
    pub(super) fn create_token(&mut self) -> Result<Statement> {
        let if_not_exists = self.if_not_exists()?;
        let name = self.name(NameKind::Token)?;
        if !self.take_words(&["FROM", "USER"]) {
            return Err(self.unexpected().hint("write CREATE TOKEN name FROM USER user"));
        }
        let user = self.name(NameKind::User)?;
        Ok(Statement::CreateToken { if_not_exists, name, user, options: self.token_options()? })
    }

    pub(super) fn alter_token(&mut self) -> Result<Statement> {
        let name = self.name(NameKind::Token)?;
        let options = self.token_options()?;
        if options == TokenOptions::default() {
            return Err(self.unexpected().hint("set ENABLE, TTL, PROVIDER or EXTRA_INFO"));
        }
        Ok(Statement::AlterToken { name, options })
    }

    fn token_options(&mut self) -> Result<TokenOptions> {
        let mut options = TokenOptions::default();
        loop {
            let option = self.peek();
            let is_repeated = if self.take_word("ENABLE") {
                options.enable.replace(self.enable_value()?).is_some()
            } else if self.take_word("TTL") {
                let days =
                    self.integer().map_err(|e| e.hint("write a number of days, or 0 for no expiry"))?;
                options.ttl_days.replace(days).is_some()
            } else if self.take_word("PROVIDER") {
                options.provider.replace(self.string()?).is_some()
            } else if self.take_word("EXTRA_INFO") {
                options.extra_info.replace(self.string()?).is_some()
            } else {
                return Ok(options);
            };
            if is_repeated {
                return Err(self.unexpected_at(option).hint("give each option once"));
            }
        }
    }
}
