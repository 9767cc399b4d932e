//! Turns a table of settings into code.

/// Declares a struct with the settings in force, and a struct with the settings that one source gives.
///
/// A row is `key: Type = default, kind;`, and its doc comment is the help of its flag. `Type as Written` names the type
/// that the sources give, if the [`Kind`](super::kind::Kind) has to parse it. The key `a_b` has the variable
/// `TIDEMARK_A_B` and the flag `--a-b`.
///
/// A nested table is `[key]: Layer => Config, from_environment;`. Its keys have no flags.
macro_rules! settings {
    (@written $value:ty) => { $value };
    (@written $value:ty, $written:ty) => { $written };
    (
        $(#[$config_attribute:meta])* struct $config:ident;
        $(#[$layer_attribute:meta])* struct $layer:ident;
        prefix = $prefix:literal;
        $($(#[doc = $help:literal])* $key:ident: $value:ty $(as $written:ty)? = $default:expr, $kind:expr;)+
        $([$table:ident]: $table_layer:ty => $table_config:ty, $table_from_environment:path;)*
    ) => {
        #[derive(Clone, Debug)]
        $(#[$config_attribute])*
        pub struct $config {
            $($(#[doc = $help])* pub $key: super::setting::Setting<$value>,)+
            $(pub $table: $table_config,)*
        }

        impl $config {
            pub(super) fn defaults() -> model::Result<Self> {
                Ok(Self {
                    $($key: super::setting::Setting::by_default($default),)+
                    $($table: <$table_config>::defaults()?,)*
                })
            }

            /// Overrides the settings that `layer` has.
            pub(super) fn apply(&mut self, origin: super::setting::Origin, layer: $layer) -> model::Result<()> {
                $(if let Some(written) = layer.$key {
                    let value = $kind.parse(concat!($prefix, stringify!($key)), written)?;
                    self.$key = super::setting::Setting { value, origin };
                })+
                $(self.$table.apply(origin, layer.$table)?;)*
                Ok(())
            }

            /// A line of TOML for each setting, without those of nested tables.
            pub(super) fn lines(&self) -> Vec<String> {
                vec![$($kind.line(concat!($prefix, stringify!($key)), &self.$key)),+]
            }
        }

        #[derive(Clone, Default, serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        $(#[$layer_attribute])*
        pub struct $layer {
            $(pub $key: Option<settings!(@written $value $(, $written)?)>,)+
            $(#[serde(default)] pub $table: $table_layer,)*
        }

        #[allow(dead_code, reason = "nested tables have no flags")]
        impl $layer {
            /// The layer of the environment; `lookup` answers for a variable.
            ///
            /// # Errors
            /// [`model::Code::InvalidConfig`] naming the variable.
            pub fn from_environment(lookup: impl Fn(&str) -> Option<String>) -> model::Result<Self> {
                Ok(Self {
                    $($key: $kind.read_variable(concat!($prefix, stringify!($key)), &lookup)?,)+
                    $($table: $table_from_environment(&lookup)?,)*
                })
            }

            /// The flags, in the order of the rows.
            pub fn flags() -> Vec<clap::Arg> {
                let flags = [$(super::kind::Kind::<_, $value>::into_flag($kind, stringify!($key), &[$($help),*])),+];
                flags.into_iter().flatten().collect()
            }

            /// The layer of a command line that has [`Self::flags`].
            pub fn from_flags(matches: &clap::ArgMatches) -> Self {
                Self {
                    $($key: $kind.read_flag(stringify!($key), matches),)+
                    $($table: Default::default(),)*
                }
            }
        }
    };
}

pub(super) use settings;
