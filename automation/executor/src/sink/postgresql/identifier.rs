//! Names of tables and columns. They are the only user text that goes into SQL, and always quoted.

use std::borrow::Cow;

use super::position::hash;

/// PostgreSQL would silently truncate a longer name.
pub(super) const BYTES_MAX: usize = 63;

/// `name`, or if that is too long, its start and a hash of all of it. Users' tables have these names, so they must not change.
pub(super) fn shortened(name: &str) -> Cow<'_, str> {
    if name.len() <= BYTES_MAX {
        return name.into();
    }
    let hash = hash(name.as_bytes());
    let suffix = format!("_{:08x}", (hash ^ (hash >> 32)) & 0xffff_ffff);
    [start(name, BYTES_MAX - suffix.len()), &suffix].concat().into()
}

/// What PostgreSQL makes of `name` in a statement.
pub(super) fn truncated(name: &str) -> &str {
    start(name, BYTES_MAX)
}

fn start(name: &str, bytes_max: usize) -> &str {
    name.split_at(name.floor_char_boundary(bytes_max)).0
}

/// Quotes a name. The error continues a sentence that starts with its key.
pub(super) fn quote(name: &str) -> Result<String, &'static str> {
    if name.is_empty() || name.len() > BYTES_MAX || name.contains('\0') {
        return Err("must be a name of 1 to 63 bytes without NUL");
    }
    Ok(format!("\"{}\"", name.replace('"', "\"\"")))
}

/// Quotes `table` or `schema.table`.
pub(super) fn quote_table(name: &str) -> Result<String, &'static str> {
    match name.split_once('.') {
        None => quote(name),
        Some((_, table)) if table.contains('.') => Err("must be TABLE or SCHEMA.TABLE"),
        Some((schema, table)) => Ok(format!("{}.{}", quote(schema)?, quote(table)?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_stay_distinct_and_stable() {
        let name = "uplink_message.rx_metadata.1.packet_broker.forwarder_gateway_eui";
        assert_eq!(shortened(name), "uplink_message.rx_metadata.1.packet_broker.forwarder_g_a5736d7d");
        assert_eq!(shortened(truncated(name)), name[..63]);
        let [a, b] = ["a", "b"].map(|end| shortened(&format!("x{}{end}", "€".repeat(30))).into_owned());
        assert!(a != b && quote(&a).is_ok(), "{a} {b}");
    }

    #[test]
    fn a_name_cannot_leave_its_quotes() {
        assert_eq!(quote_table(r#"Plant.a"; --"#).unwrap(), r#""Plant"."a""; --""#);
        for name in ["", "a.", ".a", "a.b.c", "a\0", &"x".repeat(64)] {
            assert!(quote_table(name).is_err(), "{name}");
        }
    }
}
