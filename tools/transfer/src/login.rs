//! The flags with which a command logs in to a source and a target.

use clap::Args;
use client::ConnectionSettings;
use tool_common::connect::TlsArgs;

/// Credentials and TLS settings for both servers.
#[derive(Debug, Args)]
pub(crate) struct LoginArgs {
    /// User name for both servers
    #[arg(short = 'u', long, env = "TIDEMARK_USER", value_name = "USER", default_value = "root")]
    #[arg(hide_env_values = true)]
    user: String,
    /// Password for both servers [default: root's initial password]
    #[arg(short = 'p', long, env = "TIDEMARK_PASSWORD", value_name = "PASS", default_value = "taosdata")]
    #[arg(hide_env_values = true, hide_default_value = true)]
    password: String,
    /// User name for the target [default: --user]
    #[arg(long, value_name = "USER")]
    to_user: Option<String>,
    /// Password for the target [default: --password]
    #[arg(long, value_name = "PASS", hide_env_values = true)]
    to_password: Option<String>,
    /// API token for the source
    #[arg(long, env = "TIDEMARK_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// API token for the target
    #[arg(long, env = "TIDEMARK_TO_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    #[arg(conflicts_with = "to_user")]
    to_token: Option<String>,
    /// TLS settings for both servers
    #[command(flatten)]
    tls: TlsArgs,
    /// Use TLS for the target, with these CAs [default: --tls-ca]
    #[arg(long, value_name = "FILE")]
    to_tls_ca: Option<String>,
}

impl LoginArgs {
    pub(crate) fn source(&self, host: &str) -> ConnectionSettings {
        let mut settings = self.tls.settings(host);
        settings.user.clone_from(&self.user);
        settings.password.clone_from(&self.password);
        settings.token = self.token.as_deref().map(|token| token.trim().to_owned());
        settings
    }

    pub(crate) fn target(&self, host: &str) -> ConnectionSettings {
        let mut settings = self.tls.settings(host);
        if let Some(file) = &self.to_tls_ca {
            settings.tls_ca_file = Some(file.into());
        }
        settings.user.clone_from(self.to_user.as_ref().unwrap_or(&self.user));
        settings.password.clone_from(self.to_password.as_ref().unwrap_or(&self.password));
        settings.token = self.to_token.as_deref().map(|token| token.trim().to_owned());
        settings
    }
}
