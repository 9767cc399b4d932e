//! What Tidemark does not run, and what to use instead.

use model::Error;

use super::ast::{Place, Refusal};
use super::lexer::Token;
use super::parser::{Parser, is_keyword};

/// Statements that are known by their first keywords. The rest of their text is skipped.
struct Family {
    starts: &'static [&'static str],
    what: &'static str,
    hint: &'static str,
}

/// The most keywords of a start.
const KEYWORDS_MAX: usize = 4;

const FAMILIES: [Family; 7] = [
    Family {
        starts: &["CREATE USER", "DROP USER", "SHOW USERS", "SHOW GRANTS", "SET PASSWORD", "GRANT", "REVOKE"],
        what: "users and privileges in InfluxQL",
        hint: "send CREATE USER, ALTER USER, GRANT or SHOW USERS as SQL to /rest/sql",
    },
    Family {
        starts: &["CREATE SUBSCRIPTION", "DROP SUBSCRIPTION", "SHOW SUBSCRIPTIONS"],
        what: "InfluxDB's subscriptions",
        hint: "use CREATE TOPIC in SQL, and read the topic with a consumer",
    },
    Family {
        starts: &["DROP SHARD", "SHOW SHARD", "SHOW SHARDS"],
        what: "InfluxDB's shards",
        hint: "use DELETE for a range of time, or SHOW VGROUPS in SQL",
    },
    Family {
        starts: &["SHOW QUERIES", "KILL"],
        what: "SHOW QUERIES and KILL QUERY in InfluxQL",
        hint: "send them as SQL to /rest/sql",
    },
    Family {
        starts: &["SHOW STATS", "SHOW DIAGNOSTICS"],
        what: "SHOW STATS and SHOW DIAGNOSTICS",
        hint: "read /metrics",
    },
    Family {
        starts: &["EXPLAIN"],
        what: "EXPLAIN in InfluxQL",
        hint: "use EXPLAIN on the same query in SQL",
    },
    Family {
        starts: &[
            "SHOW SERIES CARDINALITY",
            "SHOW SERIES EXACT",
            "SHOW MEASUREMENT CARDINALITY",
            "SHOW MEASUREMENT EXACT",
            "SHOW TAG KEY CARDINALITY",
            "SHOW TAG KEY EXACT",
            "SHOW FIELD KEY CARDINALITY",
            "SHOW FIELD KEY EXACT",
        ],
        what: "SHOW .. CARDINALITY, except of TAG VALUES",
        hint: "count the rows of the SHOW statement, or those of information_schema.ins_tables in SQL",
    },
];

impl Refusal {
    /// The error of the statement.
    pub fn error(&self) -> Error {
        Error::not_supported(self.what).at(self.place.into()).hint(self.hint)
    }
}

pub(super) const fn subquery_into(place: Place) -> Refusal {
    Refusal { what: "INTO in a subquery", hint: "move INTO to the outermost SELECT", place }
}

pub(super) const fn descending_show(place: Place) -> Refusal {
    Refusal { what: "SHOW with ORDER BY DESC", hint: "omit ORDER BY; the rows are sorted by name", place }
}

impl Parser<'_> {
    /// Skips the next statement if it is a refused one. Flux takes the rest of the text.
    pub(super) fn refused_statement(&mut self) -> Option<Refusal> {
        let place = self.place();
        if self.is_at_flux() {
            self.lexer.take_while(|_| true);
            self.advance();
            return Some(Refusal { what: "Flux", hint: "write the query in InfluxQL or SQL", place });
        }
        let keywords = self.next_keywords();
        let is_next = |start: &str| keywords.strip_prefix(start).is_some_and(|rest| rest.starts_with(' '));
        let family = FAMILIES.into_iter().find(|family| family.starts.iter().copied().any(is_next))?;
        self.skip_statement();
        Some(Refusal { what: family.what, hint: family.hint, place })
    }

    /// No statement of InfluxQL starts with these tokens.
    fn is_at_flux(&self) -> bool {
        match &self.token {
            Token::Fixed("FROM") => self.lexer.rest.trim_start().starts_with('('),
            Token::Name(name) if name == "import" || name == "buckets" => true,
            Token::Name(_) | Token::Fixed("/") => self.lexer.rest.contains("|>"),
            _ => false,
        }
    }

    /// The keywords that come next, each with a space after it.
    fn next_keywords(&self) -> String {
        let (mut lexer, mut keywords) = (self.start, String::new());
        for _ in 0..KEYWORDS_MAX {
            match lexer.token() {
                Token::Fixed(word) if is_keyword(word) => keywords.extend([word, " "]),
                _ => break,
            }
            lexer.skip_space();
        }
        keywords
    }

    fn skip_statement(&mut self) {
        let mut is_after_operand = false;
        while !matches!(self.token, Token::Fixed(";") | Token::End) {
            // A regular expression can contain a `;` or a quote.
            let is_regex = self.is_at("/") && !is_after_operand && self.lexer.regex().is_some();
            let token = self.advance();
            is_after_operand =
                is_regex || matches!(token, Token::Name(_) | Token::Literal(_) | Token::Fixed(")"));
        }
    }
}
