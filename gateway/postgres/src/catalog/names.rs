//! Quotes and reads names and literals by PostgreSQL's rules.

/// The keywords that restrict names, by their category in `pg_get_keywords`.
pub(super) const KEYWORDS: [(&str, &str); 3] = [
    (
        "R",
        "all analyse analyze and any array as asc asymmetric both case cast check collate column constraint create \
         current_catalog current_date current_role current_time current_timestamp current_user default deferrable \
         desc distinct do else end except false fetch for foreign from grant group having in initially intersect \
         into lateral leading limit localtime localtimestamp not null offset on only or order placing primary \
         references returning select session_user some symmetric table then to trailing true union unique user \
         using variadic when where window with",
    ),
    (
        "T",
        "authorization binary collation concurrently cross current_schema freeze full ilike inner is isnull join \
         left like natural notnull outer overlaps right similar tablesample verbose",
    ),
    (
        "C",
        "between bigint bit boolean char character coalesce dec decimal exists extract float greatest grouping \
         inout int integer interval least national nchar none normalize nullif numeric out overlay position \
         precision real row setof smallint substring time timestamp treat trim values varchar xmlattributes \
         xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable",
    ),
];

/// The name, in double quotes if it needs them.
pub(crate) fn quote_ident(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && !KEYWORDS.iter().any(|(_, words)| words.split(' ').any(|word| word == name));
    if is_plain { name.to_owned() } else { quoted(name) }
}

/// The name in double quotes.
pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The text as a string of standard SQL, in which a backslash escapes nothing.
pub(super) fn quote_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The parts of a qualified name, without quotes or else in lower case. `None` if it is malformed.
pub(super) fn parse_ident(text: &str) -> Option<Vec<String>> {
    let mut parts = Vec::new();
    let mut rest = text.trim();
    loop {
        let mut part = String::new();
        if rest.starts_with('"') {
            while let Some(quoted) = rest.strip_prefix('"') {
                let (piece, after) = quoted.split_once('"')?;
                part.extend([piece, if after.starts_with('"') { "\"" } else { "" }]);
                rest = after;
            }
        } else {
            let (plain, after) = rest.split_at(rest.find(['.', '"', ' ']).unwrap_or(rest.len()));
            (part, rest) = (plain.to_ascii_lowercase(), after);
        }
        if part.is_empty() {
            return None;
        }
        parts.push(part);
        if rest.is_empty() {
            return Some(parts);
        }
        rest = rest.trim_start().strip_prefix('.')?.trim_start();
    }
}

/// The table names that `text` may stand for: as it is, as a qualified name, or as a pattern without wildcards.
pub(super) fn table_names_in(text: &str) -> impl Iterator<Item = String> {
    let pattern = text.strip_prefix("^(").and_then(|inner| inner.strip_suffix(")$")).unwrap_or(text);
    let last_part = parse_ident(text).and_then(|mut parts| parts.pop());
    [text.to_owned(), pattern.replace('\\', "")].into_iter().chain(last_part)
}
