//! The two InfluxQL statements that writers send before they write.

use model::{Error, Result};
use query::ast::{Show, Statement};

use crate::agents::create_database;

/// InfluxQL's CREATE DATABASE gets `replica` as its REPLICA option.
pub(super) fn parse(text: &str, replica: u8) -> Result<Statement> {
    statement(text.trim().trim_end_matches(';').trim_end(), replica).unwrap_or_else(|| {
        Err(Error::not_supported("InfluxQL other than a single CREATE DATABASE name or SHOW DATABASES")
            .hint("send SQL to /rest/sql; its CREATE DATABASE sets retention with KEEP"))
    })
}

fn statement(text: &str, replica: u8) -> Option<Result<Statement>> {
    if let Some(what) = after_keyword(text, "SHOW") {
        let show = Show::Databases { user: true, system: false };
        return what.eq_ignore_ascii_case("DATABASES").then_some(Ok(Statement::Show(show)));
    }
    let name = identifier(after_keyword(after_keyword(text, "CREATE")?, "DATABASE")?)?;
    Some(create_database(name, replica))
}

fn after_keyword<'a>(text: &'a str, keyword: &str) -> Option<&'a str> {
    let (word, rest) = text.split_once(char::is_whitespace)?;
    word.eq_ignore_ascii_case(keyword).then(|| rest.trim_start())
}

/// The name, if `text` is exactly one identifier. It keeps its case, as in the `db` parameter.
fn identifier(text: &str) -> Option<String> {
    let Some(quoted) = text.strip_prefix('"') else {
        return text.chars().all(|c| c.is_alphanumeric() || c == '_').then(|| text.to_owned());
    };
    let (mut name, mut chars) = (String::new(), quoted.chars());
    loop {
        match chars.next().filter(|c| !c.is_control())? {
            '"' => return chars.next().is_none().then_some(name),
            '\\' => name.push(chars.next().filter(|c| matches!(c, '"' | '\\'))?),
            c => name.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};

    use super::*;

    #[test]
    fn fuzz_quoted_names_round_trip_and_mutations_do_not_panic() {
        let mut rng = StdRng::seed_from_u64(1);
        let alphabet: Vec<char> = "aB ;\"\\`ä\u{2003}".chars().collect();
        for _ in 0..std::env::var("FUZZ_CASES").map_or(2_000, |cases| cases.parse().unwrap()) {
            let name: String = (0..5).map(|_| alphabet[rng.random_range(0..alphabet.len())]).collect();
            let mut text = format!("create DATABASE \"{}\"", name.replace('\\', r"\\").replace('"', "\\\""));
            assert!(
                matches!(parse(&text, 1), Ok(Statement::CreateDatabase { name: read, .. }) if read == name),
                "{text}"
            );
            assert!(parse(&format!("{text}; DROP DATABASE d"), 1).is_err(), "{text}");
            text.insert_str(text.floor_char_boundary(rng.random_range(0..text.len())), &name);
            assert!(matches!(parse(&text, 1), Err(_) | Ok(Statement::CreateDatabase { .. })), "{text}");
        }
    }
}
