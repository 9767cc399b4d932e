//! The list of statements, and all statements but SELECT.

use model::Result;

use super::ast::{
    Deletion, KeyFilter, Literal, Measurement, Order, Page, Place, Policy, Show, Statement, Subject,
};
use super::lexer::Token;
use super::parser::{Parser, error};
use super::refusal;

impl Parser<'_> {
    pub(super) fn statements(&mut self) -> Result<Vec<Statement>> {
        let mut statements = Vec::new();
        loop {
            while self.take(";") {}
            if self.token == Token::End {
                return Ok(statements);
            }
            let statement = self.statement()?;
            statements.push(self.refusal.take().map_or(statement, Statement::Refused));
            if self.token != Token::End {
                self.expect(";")?;
            }
        }
    }

    fn statement(&mut self) -> Result<Statement> {
        let place = self.place();
        if let Some(refusal) = self.refused_statement() {
            Ok(Statement::Refused(refusal))
        } else if self.is_at("SELECT") {
            self.select_statement()
        } else if self.take("SHOW") {
            self.show(place)
        } else if self.take("CREATE") {
            self.create()
        } else if self.take("ALTER") {
            self.alter()
        } else if self.take("DROP") {
            self.drop_statement()
        } else if self.take("DELETE") {
            self.deletion().map(Statement::Delete)
        } else {
            Err(self
                .unexpected("SELECT, DELETE, SHOW, CREATE, DROP, EXPLAIN, GRANT, REVOKE, ALTER, SET, KILL"))
        }
    }

    fn show(&mut self, place: Place) -> Result<Statement> {
        if self.take("DATABASES") {
            return Ok(Statement::ShowDatabases);
        }
        if self.take("CONTINUOUS") {
            return self.show_continuous();
        }
        if self.take("RETENTION") {
            self.expect("POLICIES")?;
            return Ok(Statement::ShowRetentionPolicies { database: self.on()? });
        }
        let mut subject = self.subject()?;
        let counts = matches!(subject, Subject::TagValues(_)) && self.cardinality()?;
        let database = self.on()?;
        let from =
            if subject == Subject::Measurements { self.measurement_filter()? } else { self.sources()? };
        if let Subject::TagValues(keys) = &mut subject {
            *keys = self.key_filter()?;
        }
        let condition =
            if subject == Subject::FieldKeys { None } else { self.after("WHERE", Self::expression)? };
        if self.after("ORDER", Self::order)? == Some(Order::Descending) {
            self.refusal = Some(refusal::descending_show(place));
        }
        let rows = self.page("LIMIT", "OFFSET")?;
        let series =
            if subject == Subject::TagKeys { self.page("SLIMIT", "SOFFSET")? } else { Page::default() };
        Ok(Statement::Show(Box::new(Show {
            subject,
            counts,
            database,
            from,
            condition,
            rows,
            series,
            place,
        })))
    }

    /// The keys of TAG VALUES come later in the text, and are still empty.
    fn subject(&mut self) -> Result<Subject> {
        if self.take("MEASUREMENTS") {
            Ok(Subject::Measurements)
        } else if self.take("SERIES") {
            Ok(Subject::Series)
        } else if self.take("FIELD") {
            self.expect("KEYS").map(|()| Subject::FieldKeys)
        } else if !self.take("TAG") {
            Err(self.unexpected("CONTINUOUS, DATABASES, FIELD, MEASUREMENTS, RETENTION, SERIES, TAG"))
        } else if self.take("KEYS") {
            Ok(Subject::TagKeys)
        } else if self.take("VALUES") {
            Ok(Subject::TagValues(KeyFilter::In(Vec::new())))
        } else {
            Err(self.unexpected("KEYS, VALUES"))
        }
    }

    /// `[[EXACT] CARDINALITY]`.
    fn cardinality(&mut self) -> Result<bool> {
        if self.take("EXACT") {
            self.expect("CARDINALITY").map(|()| true)
        } else {
            Ok(self.take("CARDINALITY"))
        }
    }

    fn on(&mut self) -> Result<Option<String>> {
        Ok(self.after("ON", Self::database_name)?.filter(|name| !name.is_empty()))
    }

    /// `[FROM measurement, ..]`.
    fn sources(&mut self) -> Result<Vec<Measurement>> {
        if self.take("FROM") { self.list(Self::measurement) } else { Ok(Vec::new()) }
    }

    fn measurement_filter(&mut self) -> Result<Vec<Measurement>> {
        if !self.take("WITH") {
            return Ok(Vec::new());
        }
        self.expect("MEASUREMENT")?;
        // Either operator takes a name or a regular expression.
        if !(self.take("=") || self.take("=~")) {
            return Err(self.unexpected("=, =~"));
        }
        Ok(vec![self.measurement()?])
    }

    fn key_filter(&mut self) -> Result<KeyFilter> {
        self.expect("WITH")?;
        self.expect("KEY")?;
        let negated = self.is_at("!~");
        if self.take("IN") {
            self.expect("(")?;
            let keys = self.list(Self::name)?;
            self.expect(")").map(|()| KeyFilter::In(keys))
        } else if self.take("=") {
            Ok(KeyFilter::In(vec![self.name()?]))
        } else if self.take("!=") {
            self.name().map(KeyFilter::NotEqual)
        } else if self.take("=~") || self.take("!~") {
            Ok(KeyFilter::Matches { regex: self.regex()?, negated })
        } else {
            Err(self.unexpected("IN, =, =~"))
        }
    }

    fn create(&mut self) -> Result<Statement> {
        if self.take("DATABASE") {
            let (name, mut policy) = (self.database_name()?, Policy::default());
            if self.take("WITH") {
                self.policy_options(&mut policy, "DURATION, NAME, REPLICATION, SHARD")?;
            }
            return Ok(Statement::CreateDatabase { name, policy });
        }
        if self.take("CONTINUOUS") {
            return Ok(Statement::CreateContinuousQuery(Box::new(self.continuous_query()?)));
        }
        if !self.is_at("RETENTION") {
            return Err(self.unexpected("CONTINUOUS, DATABASE, RETENTION"));
        }
        let (database, policy) = self.retention_policy()?;
        match (policy.duration_ns, policy.replication) {
            (None, _) => Err(self.unexpected("DURATION")),
            (_, None) => Err(self.unexpected("REPLICATION")),
            _ => Ok(Statement::CreateRetentionPolicy { database, policy }),
        }
    }

    fn alter(&mut self) -> Result<Statement> {
        let (database, policy) = self.retention_policy()?;
        Ok(Statement::AlterRetentionPolicy { database, policy })
    }

    /// `RETENTION POLICY name ON database options`.
    fn retention_policy(&mut self) -> Result<(String, Policy)> {
        self.expect("RETENTION")?;
        self.expect("POLICY")?;
        let name = if self.take("DEFAULT") { "default".to_owned() } else { self.name()? };
        self.expect("ON")?;
        let (database, mut policy) =
            (self.database_name()?, Policy { name: Some(name), ..Policy::default() });
        self.policy_options(&mut policy, "DURATION, REPLICATION, SHARD, DEFAULT")?;
        Ok((database, policy))
    }

    /// Reads at least one of the options that `allowed` lists, in any order.
    fn policy_options(&mut self, policy: &mut Policy, allowed: &str) -> Result<()> {
        let mut seen = Vec::new();
        while let Some(option) = allowed.split(", ").find(|option| self.is_at(option)) {
            if seen.contains(&option) {
                let problem = format!("found duplicate {option} option");
                return Err(error(problem, self.place(), "give each option once"));
            }
            seen.push(option);
            self.advance();
            match option {
                "DURATION" => policy.duration_ns = Some(self.policy_duration()?),
                "REPLICATION" => policy.replication = Some(self.replication()?),
                "NAME" => policy.name = Some(self.name()?),
                "DEFAULT" => policy.default = true,
                _ => {
                    self.expect("DURATION")?;
                    policy.shard_duration_ns = Some(self.policy_duration()?);
                }
            }
        }
        if seen.is_empty() { Err(self.unexpected(allowed)) } else { Ok(()) }
    }

    fn policy_duration(&mut self) -> Result<i64> {
        let duration_ns = match self.token {
            Token::Fixed("INF") => 0,
            Token::Literal(Literal::Duration(duration_ns)) if duration_ns >= 0 => duration_ns,
            _ => return Err(self.unexpected("duration")),
        };
        self.advance();
        Ok(duration_ns)
    }

    fn replication(&mut self) -> Result<u32> {
        let (place, count) = (self.place(), self.count()?);
        i32::try_from(count).ok().filter(|count| *count > 0).map(i32::unsigned_abs).ok_or_else(|| {
            error(
                format!("invalid value {count}: must be 1 <= n <= {}", i32::MAX),
                place,
                "use REPLICATION 1",
            )
        })
    }

    fn drop_statement(&mut self) -> Result<Statement> {
        if self.take("DATABASE") {
            Ok(Statement::DropDatabase { name: self.database_name()? })
        } else if self.take("MEASUREMENT") {
            Ok(Statement::DropMeasurement { name: self.name()? })
        } else if self.take("SERIES") {
            self.deletion().map(Statement::DropSeries)
        } else if self.take("RETENTION") {
            self.expect("POLICY")?;
            self.name_on_database().map(|(name, database)| Statement::DropRetentionPolicy { database, name })
        } else if self.take("CONTINUOUS") {
            self.expect("QUERY")?;
            self.name_on_database().map(|(name, database)| Statement::DropContinuousQuery { database, name })
        } else {
            Err(self.unexpected("CONTINUOUS, DATABASE, MEASUREMENT, RETENTION, SERIES"))
        }
    }

    fn deletion(&mut self) -> Result<Deletion> {
        let from = self.sources()?;
        for Measurement { database, policy, place, .. } in &from {
            let problem = match (database, policy) {
                (None, None) => continue,
                (_, Some(_)) => "retention policy not supported",
                (Some(_), None) => "database not supported",
            };
            return Err(error(problem, *place, "name only the measurement, and give the database in db"));
        }
        let condition = self.after("WHERE", Self::expression)?;
        if from.is_empty() && condition.is_none() {
            return Err(self.unexpected("FROM, WHERE"));
        }
        Ok(Deletion { from, condition })
    }
}
