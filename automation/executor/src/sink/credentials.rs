//! The `credentials` object of a sink's configuration.

use model::Result;
use model::fields::Fields;

use super::tls::TlsOptions;

const KEY_PASSWORD: &str = "privateKeyPassword";
const LOGIN_BYTES_MAX: usize = 2048;

/// How a sink authenticates itself and the server. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct Credentials {
    pub login: Option<Login>,
    pub tls: TlsOptions,
}

/// What the sink's own protocol sends to authenticate.
#[derive(Clone)]
pub(crate) enum Login {
    Basic { username: String, password: String },
    Bearer { token: String },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Type {
    Anonymous,
    Basic,
    Bearer,
    Certificate,
}

impl Credentials {
    /// Every type accepts `caCert`, so that a password can be sent to a server with a private CA.
    pub(super) fn parse(fields: &mut Fields) -> Result<Self> {
        Self::parse_with(fields, KEY_PASSWORD, &[Type::Certificate], None)
    }

    /// For a server that can ask for both a password and a client certificate: `basic` takes the certificate too.
    /// `default_user` makes the user name optional.
    pub(super) fn parse_for_broker(fields: &mut Fields, default_user: Option<&str>) -> Result<Self> {
        Self::parse_with(fields, KEY_PASSWORD, &[Type::Certificate, Type::Basic], default_user)
    }

    /// The form of a rule node, in which the key's password may be called `password`.
    pub(crate) fn parse_for_node(fields: &mut Fields) -> Result<Self> {
        fields.ignore(&["caCertFileName", "certFileName", "privateKeyFileName"]);
        let password_key = if fields.has(KEY_PASSWORD) { KEY_PASSWORD } else { "password" };
        Self::parse_with(fields, password_key, &[Type::Certificate], None)
    }

    fn parse_with(
        fields: &mut Fields,
        password_key: &str,
        with_certificate: &[Type],
        default_user: Option<&str>,
    ) -> Result<Self> {
        let types = [
            ("anonymous", Type::Anonymous),
            ("basic", Type::Basic),
            ("bearer", Type::Bearer),
            ("cert.PEM", Type::Certificate),
        ];
        let kind = fields.choice("type", &types)?;
        let has_certificate = kind.is_some_and(|kind| with_certificate.contains(&kind));
        let tls = TlsOptions::parse(fields, has_certificate.then_some(password_key))?;
        let login = match kind {
            None if !fields.is_empty() => {
                return Err(fields
                    .invalid("type", "is required")
                    .hint("set it to basic, bearer or cert.PEM"));
            }
            None | Some(Type::Anonymous | Type::Certificate) => None,
            Some(Type::Basic) => Some(Login::Basic {
                username: match default_user {
                    Some(name) => fields.text("username")?.unwrap_or_else(|| name.to_owned()),
                    None => fields.required_text("username")?,
                },
                password: fields.text("password")?.unwrap_or_default(),
            }),
            Some(Type::Bearer) => Some(Login::Bearer { token: fields.required_text("token")? }),
        };
        Ok(Self { login, tls })
    }
}

/// For a protocol without tokens. `fields` is the object that holds `credentials`.
pub(super) fn user_and_password(fields: &Fields, login: Login) -> Result<(String, String)> {
    let Login::Basic { username, password } = login else {
        return Err(fields
            .invalid("credentials.type", "cannot be bearer for this sink")
            .hint("use basic, with the token as the password"));
    };
    for (key, text) in [("credentials.username", &username), ("credentials.password", &password)] {
        if text.len() > LOGIN_BYTES_MAX || text.contains('\0') {
            return Err(
                fields.invalid(key, format_args!("must have at most {LOGIN_BYTES_MAX} bytes and no NUL"))
            );
        }
    }
    Ok((username, password))
}
