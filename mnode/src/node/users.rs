//! Users: made, changed, authenticated.

use futures::future::BoxFuture;
use model::{Code, Error, Result};

use super::password::{DEFAULT_PASSWORD, check_password};
use super::{DdlOutcome, Inner, Mnode};
use crate::state::settings::STRONG_PASSWORD;
use crate::state::{Command, DocumentChange, KafkaChange, MqttChange, ROOT, TokenOptions, TokenSpec, User};

/// Users.
impl Mnode {
    /// CREATE USER.
    ///
    /// # Errors
    /// 0x2611, 0x2610, 0x2648, 0x0353 password; 0x0207, 0x2610 name; 0x0350 exists; 0x0303.
    #[inline(never)]
    pub fn create_user<'a>(
        &'a self,
        by: &'a str,
        name: &'a str,
        password: &'a str,
        sysinfo: bool,
        createdb: bool,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let make =
                |hash| Command::CreateUser { by: by.into(), name: name.into(), hash, sysinfo, createdb };
            let begin = async {
                self.inner.check_new_password(password)?;
                // Before the slow hash; checked again when it is applied.
                self.inner.check(&make(String::new())).await?;
                let hash = self.inner.hasher.hash(password).await?;
                self.inner.submit_as(self.change, make(hash)).await
            };
            self.inner.once(self.change, Box::pin(begin)).await.map(drop)
        })
    }

    /// ALTER USER: each part that is given. Everybody may change their own password.
    ///
    /// # Errors
    /// 0x0351 unknown; those of a password; 0x0200 restricting root; 0x0303.
    #[inline(never)]
    pub fn alter_user<'a>(
        &'a self,
        by: &'a str,
        name: &'a str,
        password: Option<&'a str>,
        enable: Option<bool>,
        sysinfo: Option<bool>,
        createdb: Option<bool>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let make = |hash| Command::AlterUser {
                by: by.into(),
                name: name.into(),
                hash,
                enable,
                sysinfo,
                createdb,
            };
            let begin = async {
                password.map_or(Ok(()), |password| self.inner.check_new_password(password))?;
                self.inner.check(&make(password.map(str::to_owned))).await?;
                let hash = match password {
                    Some(password) => Some(self.inner.hasher.hash(password).await?),
                    None => None,
                };
                self.inner.submit_as(self.change, make(hash)).await
            };
            self.inner.once(self.change, Box::pin(begin)).await.map(drop)
        })
    }

    /// DROP USER. What the user owned is root's.
    ///
    /// # Errors
    /// 0x0351 unknown; 0x0200 root; 0x0303.
    #[inline(never)]
    pub fn drop_user<'a>(
        &'a self,
        by: &'a str,
        name: &'a str,
        if_exists: bool,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        Box::pin(async move {
            self.submit(Command::DropUser { by: by.into(), name: name.into(), if_exists }).await
        })
    }

    /// CREATE TOKEN, for oneself or as a super user.
    ///
    /// # Errors
    /// [`Code::TokenExists`], [`Code::UserNotExist`], [`Code::OutOfRange`], [`Code::NoPrivilege`].
    #[inline(never)]
    pub fn create_token<'a>(&'a self, by: &'a str, spec: TokenSpec) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.submit(Command::CreateToken { by: by.into(), spec }).await.map(drop) })
    }

    /// ALTER TOKEN.
    ///
    /// # Errors
    /// [`Code::TokenNotExist`], [`Code::OutOfRange`].
    #[inline(never)]
    pub fn alter_token<'a>(
        &'a self,
        by: &'a str,
        name: &'a str,
        options: TokenOptions,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.submit(Command::AlterToken { by: by.into(), name: name.into(), options }).await.map(drop)
        })
    }

    /// DROP TOKEN.
    ///
    /// # Errors
    /// [`Code::TokenNotExist`].
    #[inline(never)]
    pub fn drop_token<'a>(
        &'a self,
        by: &'a str,
        name: &'a str,
        if_exists: bool,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.submit(Command::DropToken { by: by.into(), name: name.into(), if_exists }).await.map(drop)
        })
    }

    /// Changes MQTT devices, mappings or grants, as a super user.
    ///
    /// # Errors
    /// [`Code::MqttExists`], [`Code::MqttNotExist`], [`Code::MqttLimit`], [`Code::NoPrivilege`], or an unknown
    /// database or user.
    #[inline(never)]
    pub fn change_mqtt<'a>(&'a self, by: &'a str, change: MqttChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.submit(Command::Mqtt { by: by.into(), change }).await.map(drop) })
    }

    /// Changes a Kafka mapping or a dnode's Kafka address, as a super user.
    ///
    /// # Errors
    /// [`Code::KafkaMappingExists`], [`Code::KafkaMappingNotExist`], [`Code::KafkaMappingInvalid`], [`Code::TopicExists`],
    /// [`Code::NoPrivilege`], or an unknown database or dnode.
    #[inline(never)]
    pub fn change_kafka<'a>(&'a self, by: &'a str, change: KafkaChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.submit(Command::Kafka { by: by.into(), change }).await.map(drop) })
    }

    /// Changes a dashboard or a saved query.
    ///
    /// # Errors
    /// [`Code::DocumentExists`], [`Code::DocumentNotExist`], [`Code::DocumentChanged`], [`Code::NoPrivilege`], or
    /// [`Code::DocumentInvalid`] for a limit.
    #[inline(never)]
    pub fn change_document<'a>(&'a self, by: &'a str, change: DocumentChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.submit(Command::Document { by: by.into(), change }).await.map(drop) })
    }

    /// Checks a login. Slow on purpose (tens of milliseconds, off the async threads): keep the session.
    ///
    /// # Errors
    /// 0x0357 unknown user or wrong password, which an answer does not tell apart; 0x0315 disabled.
    #[inline(never)]
    pub fn authenticate<'a>(&'a self, name: &'a str, password: &'a str) -> BoxFuture<'a, Result<User>> {
        Box::pin(async move {
            let user = self.inner.read(|state| state.user(name).cloned().ok());
            let verified = self.inner.hasher.verify(password, user.as_ref().map(|u| u.hash.clone())).await?;
            let user = user.filter(|_| verified).ok_or_else(|| Error::of(Code::AuthFailure))?;
            if user.enable { Ok(user) } else { Err(Error::of(Code::UserDisabled)) }
        })
    }

    /// Whether `root` still has [`DEFAULT_PASSWORD`]: a listener beyond loopback is refused then. Slow like a login.
    ///
    /// # Errors
    /// Internal ones only.
    #[inline(never)]
    pub fn root_has_default_password(&self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let hash = self.inner.read(|state| state.user(ROOT).ok().map(|u| u.hash.clone()));
            self.inner.hasher.verify(DEFAULT_PASSWORD, hash).await
        })
    }
}

impl Inner {
    /// Comes before the checks of the user and the privileges, as the parser's checks of a password do.
    fn check_new_password(&self, password: &str) -> Result<()> {
        let strong = self.read(|state| state.setting(STRONG_PASSWORD)) != 0;
        check_password(password, strong)
    }
}
