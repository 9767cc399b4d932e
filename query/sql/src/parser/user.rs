//! CREATE USER and ALTER USER.

use model::{Code, Error, Result};

use super::{NameKind, Parser};
use crate::ast::Statement;
use crate::lexer::TokenKind;

/// Options of CREATE USER that are accepted only with the value that changes nothing.
const DEFAULTS: &[(&str, u64)] = &[("IS_IMPORT", 0), ("ENABLE", 1), ("CHANGEPASS", 2)];

/// Options of TDengine's users that Tidemark lacks.
#[rustfmt::skip]
const UNSUPPORTED: &[&str] = &[
    "ACCOUNT", "ALLOW_DATETIME", "ALLOW_TOKEN_NUM", "CALL_PER_SESSION", "CHANGEPASS", "CONNECT_IDLE_TIME", "CONNECT_TIME",
    "FAILED_LOGIN_ATTEMPTS", "HOST", "INACTIVE_ACCOUNT_TIME", "IS_IMPORT", "NOT_ALLOW_DATETIME", "NOT_ALLOW_HOST",
    "PASSWORD_GRACE_TIME", "PASSWORD_LIFE_TIME", "PASSWORD_LOCK_TIME", "PASSWORD_REUSE_MAX", "PASSWORD_REUSE_TIME",
    "SECURITY_LEVEL", "SESSION_PER_USER", "TOTPSEED", "VNODE_PER_CALL",
];
const OPTIONS: &str = "a user has the options PASS, SYSINFO and CREATEDB, and in ALTER USER also ENABLE";

const SPECIAL: &str = "!@#$%^&*()-_+=[]{}:;><?|~,.";

impl Parser<'_> {
    pub(super) fn create_user(&mut self) -> Result<Statement> {
        let if_not_exists = self.if_not_exists()?;
        let name = self.name(NameKind::User)?;
        self.expect_word("PASS")?;
        let password = self.password()?;
        let (mut sysinfo, mut createdb) = (true, false);
        loop {
            if self.take_word("SYSINFO") {
                sysinfo = self.flag_value("SYSINFO")?;
            } else if self.take_word("CREATEDB") {
                createdb = self.flag_value("CREATEDB")?;
            } else if let Some((option, default)) = DEFAULTS.iter().find(|(word, _)| self.at_word(word)) {
                let token = self.bump();
                if self.integer()? != *default {
                    return Err(self
                        .unsupported_at(format_args!("CREATE USER .. {option}"), token)
                        .hint(OPTIONS));
                }
            } else {
                self.refuse_user_option("CREATE")?;
                return Ok(Statement::CreateUser { if_not_exists, name, password, sysinfo, createdb });
            }
        }
    }

    pub(super) fn alter_user(&mut self) -> Result<Statement> {
        let name = self.name(NameKind::User)?;
        let (start, mut password) = (self.next, None);
        let (mut enable, mut sysinfo, mut createdb) = (None, None, None);
        loop {
            if self.take_word("PASS") {
                password = Some(self.password()?);
            } else if self.take_word("ENABLE") {
                enable = Some(self.enable_value()?);
            } else if self.take_word("SYSINFO") {
                sysinfo = Some(self.flag_value("SYSINFO")?);
            } else if self.take_word("CREATEDB") {
                createdb = Some(self.flag_value("CREATEDB")?);
            } else {
                break;
            }
        }
        self.refuse_user_option("ALTER")?;
        if self.next == start {
            return Err(self.unexpected());
        }
        Ok(Statement::AlterUser { name, password, enable, sysinfo, createdb })
    }

    pub(super) fn enable_value(&mut self) -> Result<bool> {
        self.flag_value("ENABLE")
    }

    fn flag_value(&mut self, option: &str) -> Result<bool> {
        let token = self.peek();
        match self.integer() {
            Ok(value @ 0..=1) => Ok(value == 1),
            _ => Err(self.unexpected_at(token).hint(format!("write {option} 0 or {option} 1"))),
        }
    }

    /// Fails at `[ADD | DROP] option`, for an option that Tidemark lacks.
    fn refuse_user_option(&self, verb: &str) -> Result<()> {
        let token = self.peek_at(usize::from(self.at_word("ADD") || self.at_word("DROP")));
        match UNSUPPORTED.iter().find(|option| self.is_word(token, option)) {
            Some(option) => Err(self.unsupported(format_args!("{verb} USER .. {option}")).hint(OPTIONS)),
            None => Ok(()),
        }
    }

    fn password(&mut self) -> Result<String> {
        if !self.at(TokenKind::Text) {
            return Err(self.unexpected());
        }
        let password = self.string()?;
        check_password(&password).map(|()| password)
    }
}

/// The rules on a new password: 8 to 255 letters, digits and special characters. The mnode checks its strength,
/// which depends on the setting `enableStrongPassword`.
fn check_password(password: &str) -> Result<()> {
    match password.chars().count() {
        0..8 => return Err(Error::of(Code::PasswordTooShort).hint("at least 8 characters")),
        8..=255 => {}
        _ => return Err(Error::of(Code::NameOrPasswordTooLong).hint("at most 255 characters")),
    }
    let special = |c: char| SPECIAL.contains(c);
    if password.chars().any(|c| !c.is_ascii_alphanumeric() && !special(c)) {
        let hint = format!("letters, digits and {SPECIAL} are allowed");
        return Err(Error::of(Code::InvalidPassword).hint(hint));
    }
    Ok(())
}
