//! API tokens. The mnode sees only the hashes of their secrets.

use model::{Code, Error, Result, Version};
use serde::{Deserialize, Serialize};

use super::{Event, MnodeState};

const TOKENS_PER_USER_MAX: usize = 1_000;
const TTL_DAYS_MAX: u64 = 36_500;
const PROVIDER_BYTES_MAX: u64 = 63;
const EXTRA_INFO_BYTES_MAX: u64 = 1_023;
const DAY_NS: u64 = 86_400_000_000_000;

/// A credential that carries the privileges of its user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// Unique among the tokens of all users.
    pub name: String,
    /// The user it authenticates.
    pub user: String,
    /// SHA-256 of the secret, in hexadecimal.
    pub hash: String,
    /// Whether it is accepted.
    pub enable: bool,
    /// Free text.
    pub provider: String,
    /// Free text.
    pub extra_info: String,
    /// Nanoseconds since the epoch.
    pub create_time_ns: i64,
    /// The first instant at which it is refused.
    pub expire_time_ns: Option<i64>,
    /// Changes when an unusable token may become usable again, so that its old sessions stay closed.
    pub credential_version: Version,
}

/// CREATE TOKEN.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenSpec {
    /// See [`Token::name`].
    pub name: String,
    /// Succeed without a change if the user already has this token.
    pub if_not_exists: bool,
    /// See [`Token::user`].
    pub user: String,
    /// See [`Token::hash`].
    pub hash: String,
    /// By default a token is enabled and never expires.
    pub options: TokenOptions,
}

/// The options that a statement sets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenOptions {
    /// See [`Token::enable`].
    pub enable: Option<bool>,
    /// Counted from the statement. 0 means no expiry.
    pub ttl_days: Option<u64>,
    /// See [`Token::provider`].
    pub provider: Option<String>,
    /// See [`Token::extra_info`].
    pub extra_info: Option<String>,
}

impl Token {
    /// Whether its TTL has passed.
    #[must_use]
    pub fn is_expired(&self, now_ns: i64) -> bool {
        self.expire_time_ns.is_some_and(|expiry| expiry <= now_ns)
    }

    fn set(&mut self, options: &TokenOptions, time_ns: i64) {
        self.enable = options.enable.unwrap_or(self.enable);
        if let Some(days) = options.ttl_days {
            self.expire_time_ns = (days > 0).then(|| time_ns.saturating_add_unsigned(days * DAY_NS));
        }
        if let Some(provider) = &options.provider {
            self.provider.clone_from(provider);
        }
        if let Some(extra_info) = &options.extra_info {
            self.extra_info.clone_from(extra_info);
        }
    }
}

impl TokenOptions {
    pub(super) fn check(&self) -> Result<()> {
        let bytes = |text: &Option<String>| text.as_ref().map_or(0, String::len) as u64;
        for (option, value, max, unit) in [
            ("TTL", self.ttl_days.unwrap_or(0), TTL_DAYS_MAX, "days"),
            ("PROVIDER", bytes(&self.provider), PROVIDER_BYTES_MAX, "bytes"),
            ("EXTRA_INFO", bytes(&self.extra_info), EXTRA_INFO_BYTES_MAX, "bytes"),
        ] {
            if value > max {
                return Err(Error::with(Code::OutOfRange, format_args!("{option} of {value} {unit}"))
                    .hint(format!("at most {max} {unit}")));
            }
        }
        Ok(())
    }
}

impl MnodeState {
    /// The tokens of other users appear not to exist.
    pub(super) fn visible_token(&self, by: &str, name: &str) -> Result<&Token> {
        let token = self.tokens.get(name).filter(|token| self.privileges(by).sees_token(token));
        token.ok_or_else(|| Error::with(Code::TokenNotExist, name))
    }

    pub(super) fn check_create_token(&self, by: &str, spec: &TokenSpec) -> Result<()> {
        if by != spec.user {
            self.require_super(by)?;
        }
        self.user(&spec.user)?;
        spec.options.check()?;
        let owned = self.tokens.values().filter(|token| token.user == spec.user).count();
        match self.tokens.get(&spec.name) {
            Some(token) if spec.if_not_exists && token.user == spec.user => Ok(()),
            Some(_) => Err(Error::with(Code::TokenExists, &spec.name)),
            None if owned < TOKENS_PER_USER_MAX => Ok(()),
            None => {
                let text = format!("too many tokens: user={} max={TOKENS_PER_USER_MAX}", spec.user);
                Err(Error::text(Code::InvalidOperation, text).hint("drop unused and expired tokens"))
            }
        }
    }

    pub(super) fn apply_create_token(&mut self, spec: &TokenSpec, time_ns: i64) -> Vec<Event> {
        if self.tokens.contains_key(&spec.name) {
            return vec![Event::Unchanged];
        }
        let mut token = Token {
            name: spec.name.clone(),
            user: spec.user.clone(),
            hash: spec.hash.clone(),
            enable: true,
            provider: String::new(),
            extra_info: String::new(),
            create_time_ns: time_ns,
            expire_time_ns: None,
            credential_version: self.applied,
        };
        token.set(&spec.options, time_ns);
        self.tokens.insert(spec.name.clone(), token);
        vec![Event::Users]
    }

    pub(super) fn apply_alter_token(
        &mut self,
        name: &str,
        options: &TokenOptions,
        time_ns: i64,
    ) -> Vec<Event> {
        let Some(token) = self.tokens.get_mut(name) else { return Vec::new() };
        if !token.enable || token.is_expired(time_ns) {
            token.credential_version = self.applied;
        }
        token.set(options, time_ns);
        vec![Event::Users]
    }

    pub(super) fn apply_drop_token(&mut self, by: &str, name: &str) -> Vec<Event> {
        if self.visible_token(by, name).is_err() {
            return vec![Event::Unchanged];
        }
        self.tokens.remove(name);
        vec![Event::Users]
    }
}
