//! Completion for the shell's line editor.

use compute::function::{registered_names, standard_function_names};
use model::{SqlDialect, quote_name};
use rustyline::completion::{Completer, Pair};
use rustyline::{Context, Helper, Highlighter, Hinter, Validator};
use sql::parser::keywords::{Keyword, keywords, pseudo_columns};

/// A word that the name of an object follows, and a statement whose first column lists such names.
const OBJECTS: &[(&str, &str)] = &[
    ("ALERT", "SHOW ALERTS"),
    ("CHAIN", "SHOW RULE CHAINS"),
    ("DASHBOARD", "SHOW DASHBOARDS"),
    ("DEVICE", "SHOW MQTT DEVICES"),
    ("INTEGRATION", "SHOW INTEGRATIONS"),
    ("MAPPING", "SHOW KAFKA MAPPINGS"),
    ("MAPPING", "SHOW MQTT MAPPINGS"),
    ("NOTIFY", "SHOW INTEGRATIONS"),
    ("QUEUE", "SHOW QUEUES"),
    ("SOURCE", "SHOW SOURCES"),
    ("STREAM", "SHOW STREAMS"),
    ("TO", "SHOW USERS"),
    ("TOKEN", "SHOW TOKENS"),
    ("USER", "SHOW USERS"),
];

/// Commands of the shell itself, which need no terminator.
pub(super) fn is_command(line: &str) -> bool {
    matches!(line.trim().trim_end_matches(';'), "exit" | "quit" | "q" | "help" | "?" | "\\q" | "\\h" | "\\?")
}

/// The first column of a statement's result, or `None` if the statement fails.
pub(super) type Lookup = Box<dyn Fn(&str) -> Option<Vec<String>> + Send + Sync>;

/// What the line editor asks.
#[derive(Helper, Hinter, Highlighter, Validator)]
pub(super) struct SqlHelper {
    /// Databases, topics, and tables and columns of the current database, as last asked for.
    pub(super) names: Vec<String>,
    /// The earlier lines of the statement.
    pub(super) pending: String,
    pub(super) dialect: SqlDialect,
    pub(super) lookup: Lookup,
}

impl Completer for SqlHelper {
    type Candidate = Pair;

    fn complete(&self, line: &str, pos: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (before, after) = line.split_at_checked(pos).unwrap_or((line, ""));
        let (start, words) = self.candidates(before, after);
        Ok((start, words.into_iter().map(|word| Pair { display: word.clone(), replacement: word }).collect()))
    }
}

impl SqlHelper {
    /// Where the word before the cursor starts, and what it may become. Keywords and functions follow the case that was
    /// begun.
    fn candidates(&self, before: &str, after: &str) -> (usize, Vec<String>) {
        let is_quote = |c: char| c == '`' || (c == '"' && self.dialect == SqlDialect::Standard);
        let earlier = before.trim_end_matches(|c: char| c.is_alphanumeric() || c == '_' || is_quote(c));
        let word = before.strip_prefix(earlier).unwrap_or_default();
        let (bare, is_quoted) = (word.trim_start_matches(is_quote), word.starts_with(is_quote));
        let begins =
            |name: &str| name.get(..bare.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(bare));
        let statement = format!("{} {earlier}", self.pending);
        let statement = statement.rsplit(';').next().unwrap_or_default();
        let (mut names, mut words, keywords) = (self.objects(statement), Vec::new(), keywords(self.dialect));
        if let Some(tables) = earlier.strip_suffix('.').and_then(|text| self.tables(&last_name(text))) {
            names = tables;
        } else if !bare.is_empty() && !names.iter().any(|name| begins(name)) {
            names.extend(self.names.iter().cloned());
            names.extend(
                self.columns(&format!("{statement} {}", after.split(';').next().unwrap_or_default())),
            );
            if !is_quoted {
                words = self.words(&keywords);
                words.retain(|word| may_follow(statement.trim(), &word.to_ascii_uppercase(), &keywords));
            }
        }
        let written = |name: &String| match is_quoted || !is_plain(name, &keywords) {
            true if word.starts_with('`') => quote_name(name),
            true => self.dialect.quote_name(name),
            false => name.clone(),
        };
        let is_lower = bare.chars().all(|c| !c.is_uppercase());
        let cased = |word: &String| if is_lower { word.to_lowercase() } else { word.to_uppercase() };
        let mut found = Vec::from_iter(names.iter().filter(|name| begins(name)).map(written));
        found.extend(words.iter().filter(|word| begins(word)).map(cased));
        found.sort_unstable();
        found.dedup();
        (earlier.len(), found)
    }

    /// The keywords, functions and pseudo columns of the SQL mode, and the shell's commands.
    fn words(&self, keywords: &[Keyword]) -> Vec<String> {
        let mut words = match self.dialect {
            SqlDialect::Tdengine => registered_names().0.into_iter().map(str::to_owned).collect(),
            SqlDialect::Standard => standard_function_names(),
        };
        let others = keywords.iter().map(|keyword| keyword.word).chain(pseudo_columns(self.dialect));
        words.extend(others.chain(["exit", "help"]).map(str::to_owned));
        words
    }

    /// The names of the kind of object that follows the start of a statement.
    fn objects(&self, start: &str) -> Vec<String> {
        let is = |word: Option<&str>, keyword: &str| word.is_some_and(|it| it.eq_ignore_ascii_case(keyword));
        let mut last =
            start.split_whitespace().rev().skip_while(|it| is(Some(*it), "IF") || is(Some(*it), "EXISTS"));
        let last = match last.next() {
            last if is(last, "FROM") && is(start.split_whitespace().next(), "REVOKE") => Some("USER"),
            last => last,
        };
        let lists = OBJECTS.iter().filter(|(keyword, _)| is(last, keyword));
        lists.filter_map(|(_, sql)| (self.lookup)(sql)).flatten().collect()
    }

    /// The tables and views of a database, or `None` if there is no such database.
    fn tables(&self, database: &str) -> Option<Vec<String>> {
        let database = (!database.is_empty()).then(|| quote_name(database))?;
        let list = |kind: &str| (self.lookup)(&format!("SHOW {database}.{kind}"));
        Some(
            list("STABLES")?
                .into_iter()
                .chain(["VIEWS", "TABLES"].into_iter().filter_map(list).flatten())
                .collect(),
        )
    }

    /// The columns and tags of the tables that a statement names.
    fn columns(&self, statement: &str) -> Vec<String> {
        let words =
            Vec::from_iter(statement.split([' ', '\t', '\n', '(', ')', ',']).filter(|it| !it.is_empty()));
        let names_table = |word: &str| {
            ["FROM", "JOIN", "INTO", "TABLE", "STABLE"].iter().any(|it| it.eq_ignore_ascii_case(word))
        };
        let tables = words.iter().zip(words.iter().skip(1)).filter(|(word, _)| names_table(word));
        let describe = |(_, table): (_, &&str)| {
            let parts = Vec::from_iter(table.split('.').map(|part| quote_name(&last_name(part))));
            (self.lookup)(&format!("DESCRIBE {}", parts.join(".")))
        };
        tables.filter_map(describe).flatten().collect()
    }
}

/// Whether `word` is offered after `start`. SHOW takes the plural of a kind of object, and other statements the singular.
fn may_follow(start: &str, word: &str, keywords: &[Keyword]) -> bool {
    let is_keyword = |word: &str| keywords.iter().any(|keyword| keyword.word == word);
    match start.to_ascii_uppercase().as_str() {
        "SHOW" => word != "DATA" && !is_keyword(&format!("{word}S")),
        "CREATE" | "ALTER" | "DROP" => word != "DATA" && !word.strip_suffix('S').is_some_and(is_keyword),
        _ => true,
    }
}

/// The name that ends the text, as the server has it: as it is in quotes, else in lower case.
fn last_name(text: &str) -> String {
    for quote in ['`', '"'] {
        if let Some(quoted) = text.strip_suffix(quote) {
            return quoted.rsplit_once(quote).map_or_else(String::new, |(_, name)| name.to_owned());
        }
    }
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    let start = text.char_indices().rev().take_while(|(_, c)| is_part(*c)).last().map(|(at, _)| at);
    start.and_then(|start| text.get(start..)).unwrap_or_default().to_lowercase()
}

/// Whether a name reads as itself without quotes: others would be folded or not be names at all.
fn is_plain(name: &str, keywords: &[Keyword]) -> bool {
    let starts = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_');
    let keyword = keywords.iter().any(|it| it.is_in_queries && it.word.eq_ignore_ascii_case(name));
    starts && !keyword && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn helper(dialect: SqlDialect) -> SqlHelper {
        let lookup = |sql: &str| {
            let names: &[&str] = match sql {
                "SHOW `power`.STABLES" => &["meters"],
                "SHOW `power`.TABLES" => &["D1", "d2"],
                "SHOW `power`.VIEWS" => &["north"],
                "SHOW `Odd one`.STABLES" => &["selected"],
                "SHOW STREAMS" => &["hourly", "power.daily"],
                "SHOW USERS" => &["ann"],
                "DESCRIBE `power`.`tariff`" => &["ts", "price"],
                _ => return None,
            };
            Some(names.iter().map(|name| (*name).to_owned()).collect())
        };
        let names = ["meters", "Meters2", "power", "table"].map(str::to_owned).to_vec();
        SqlHelper { names, pending: String::new(), dialect, lookup: Box::new(lookup) }
    }

    fn candidates(before: &str) -> Vec<String> {
        helper(SqlDialect::Tdengine).candidates(before, "").1
    }

    #[test]
    fn names_and_keywords_complete() {
        let expected = (14, vec!["`Meters2`".into(), "meters".into()]);
        assert_eq!(helper(SqlDialect::Tdengine).candidates("select * from mete", ""), expected);
        assert_eq!([candidates("SEL"), candidates("sel")], [["SELECT"], ["select"]]);
        assert_eq!(candidates("select `M"), ["`Meters2`", "`meters`"]);
        assert_eq!(candidates("tabl").first().unwrap(), "`table`");
        assert_eq!(candidates("select m.mete"), ["`Meters2`", "meters"], "m is no database");
        assert_eq!(candidates("select "), [""; 0]);
        assert_eq!(candidates("SHOW ALER"), ["ALERTS"]);
        assert_eq!([candidates("show data"), candidates("create data")], [["databases"], ["database"]]);
        assert_eq!(candidates("SELECT INCR"), ["INCREASE"]);
        assert_eq!(
            helper(SqlDialect::Standard).candidates("from \"Mete", "").1,
            ["\"Meters2\"", "\"meters\""]
        );
    }

    #[test]
    fn every_keyword_and_function_of_a_mode_completes() {
        let in_dialect = Vec::from_iter(registered_names().0.into_iter().map(str::to_owned));
        for (dialect, mut words) in
            [(SqlDialect::Tdengine, in_dialect), (SqlDialect::Standard, standard_function_names())]
        {
            words.retain(|name| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'));
            words.extend(keywords(dialect).iter().map(|keyword| keyword.word.to_owned()));
            let helper = helper(dialect);
            let offered = Vec::from_iter(
                ('a'..='z').chain(['_']).flat_map(|it| helper.candidates(&it.to_string(), "").1),
            );
            words.retain(|word| !offered.contains(&word.to_lowercase()));
            assert_eq!(words, [""; 0], "{dialect}");
        }
    }

    #[test]
    fn behind_a_database_its_tables_complete() {
        assert_eq!(candidates("select * from power."), ["`D1`", "d2", "meters", "north"]);
        assert_eq!(candidates("select * from POWER.me"), ["meters"], "names fold as SQL folds them");
        assert_eq!(candidates("select * from `Odd one`.sel"), ["selected"], "no keyword");
        assert_eq!(candidates("select * from `power`.`d"), ["`D1`", "`d2`"]);
        assert_eq!([candidates("select 1."), candidates(".")], [[""; 0]; 2]);
    }

    #[test]
    fn behind_its_kind_an_object_completes() {
        for (_, sql) in OBJECTS {
            sql::parser::parse(sql).unwrap();
        }
        assert_eq!(candidates("pause stream "), ["`power.daily`", "hourly"]);
        assert_eq!(candidates("select 1; DROP STREAM IF EXISTS h"), ["hourly"]);
        assert_eq!(candidates("DROP STREAM IF EXIS"), ["EXISTS"]);
        assert_eq!(candidates("revoke read on power.* from a"), ["ann"]);
    }

    #[test]
    fn the_columns_of_a_statements_table_complete() {
        let mut helper = helper(SqlDialect::Tdengine);
        assert_eq!(helper.candidates("select pric", " from power.tariff;").1, ["price"]);
        assert_eq!(helper.candidates("select * from power.tariff; select pric", "").1, [""; 0]);
        helper.pending = "select * from power.tariff".to_owned();
        assert_eq!(helper.candidates("where pric", "").1, ["price"]);
    }

    #[test]
    fn the_shells_own_commands_need_no_terminator() {
        for command in ["exit", " quit; ", "help", "help;", "?", "\\?", "\\h"] {
            assert!(is_command(command), "{command}");
        }
        assert!(!is_command("select 1"));
    }
}
