//! Which parts of the server a process runs.

use clap::ValueEnum;
use model::{Code, Error, Result};
use serde::Deserialize;

/// A name in `--roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Every role
    All,
    /// Store metadata; runs together with vnode and gateway
    Mnode,
    /// Store data
    Vnode,
    /// Serve clients
    Gateway,
    /// Run integrations; a process with only this role needs --join and the cluster secret
    Executor,
}

/// The supported combinations of roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roles {
    /// A dnode with an embedded executor.
    All,
    /// Stores data and serves clients, but runs no integrations.
    Dnode,
    /// Only runs integrations.
    Executor,
}

const HINT: &str = "use all, or mnode,vnode,gateway, or executor";

impl Role {
    pub(super) fn parse_all<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<Vec<Self>> {
        let unknown =
            |name| Error::with(Code::InvalidConfig, format!("roles has unknown role={name}")).hint(HINT);
        names.into_iter().map(|name| Self::from_str(name.trim(), false).map_err(|_| unknown(name))).collect()
    }
}

impl Roles {
    pub(super) fn of(roles: &[Role]) -> Result<Self> {
        let has = |role| roles.contains(&role) || roles.contains(&Role::All);
        match ([Role::Mnode, Role::Vnode, Role::Gateway].map(has), has(Role::Executor)) {
            ([true, true, true], true) => Ok(Self::All),
            ([true, true, true], false) => Ok(Self::Dnode),
            ([false, false, false], true) => Ok(Self::Executor),
            ([false, false, false], false) => {
                Err(Error::with(Code::InvalidConfig, "roles is empty").hint(HINT))
            }
            _ => {
                Err(Error::with(Code::InvalidConfig, "the roles mnode, vnode and gateway only run together")
                    .hint(HINT))
            }
        }
    }

    pub(super) const fn names(self) -> &'static [&'static str] {
        match self {
            Self::All => &["all"],
            Self::Dnode => &["mnode", "vnode", "gateway"],
            Self::Executor => &["executor"],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_executor_can_be_separated() {
        let roles = |text: &str| Roles::of(&Role::parse_all(text.split_terminator(',')).ok()?).ok();
        assert_eq!(roles("executor, gateway,mnode,vnode"), Some(Roles::All));
        for supported in [Roles::All, Roles::Dnode, Roles::Executor] {
            assert_eq!(roles(&supported.names().join(",")), Some(supported));
        }
        for refused in ["", "mnode", "gateway,executor", "all,worker"] {
            assert_eq!(roles(refused), None, "{refused}");
        }
    }
}
