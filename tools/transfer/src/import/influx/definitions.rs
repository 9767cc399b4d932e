//! Has the server create the source's retention policies and continuous queries, and reports what is left to the user.

use import::{Reporter as _, excerpt};
use model::{Code, Result, RetentionPolicy};
use proto::influx::define_request::Definition;
use proto::influx::{self as wire, DefineRequest, DefineResponse, PolicyDefinition};
use tool_common::unix_time_ns;

use super::catalog::{Catalog, Policy};
use super::extras::Extras;
use super::job::Job;
use super::select::{Reader, Span};

const MINUTE_NS: u64 = 60_000_000_000;
/// A point that expires this soon may not last until the counts are compared.
const EXPIRY_MARGIN_NS: u64 = 60 * MINUTE_NS;

pub(super) struct Definitions {
    /// Without a definition.
    request: DefineRequest,
    extras: Extras,
    /// The statements that give policies their durations.
    alterations: Vec<String>,
}

impl Definitions {
    /// Creates the policies, and tells `job` how long they keep points.
    pub async fn with_policies(job: &mut Job<'_>, catalog: &Catalog, extras: Extras) -> Result<Self> {
        let policies = catalog.policies.iter().map(|policy| wire::Policy {
            name: policy.stored_name.clone(),
            source_name: policy.name.clone(),
            duration_ns: policy.duration_ns,
            shard_duration_ns: policy.shard_duration_ns,
        });
        let request = DefineRequest {
            database: job.database.to_owned(),
            source_database: job.source.address.database.clone(),
            policies: policies.collect(),
            definition: None,
        };
        let mut definitions = Self { request, extras, alterations: Vec::new() };
        for policy in &catalog.policies {
            definitions.add_policy(job, catalog, policy).await?;
        }
        Ok(definitions)
    }

    async fn add_policy(&mut self, job: &mut Job<'_>, catalog: &Catalog, policy: &Policy) -> Result<()> {
        let (name, stored) = (excerpt(&policy.name), &policy.stored_name);
        if *stored != policy.name {
            job.progress.note(&format!(
                "the retention policy {name} is stored as {stored}, because {name} means the default policy here: queries \
                 and writers must use the new name"
            ));
        }
        let definition = PolicyDefinition {
            name: stored.clone(),
            has_old_points: has_old_points(job, catalog, policy).await?,
            may_lengthen: !job.skips_errors,
        };
        let defined = self.define(job, Definition::Policy(definition)).await?;
        defined.notes.iter().for_each(|note| job.progress.note(note));
        self.alterations.extend(Some(defined.statement).filter(|text| !text.is_empty()));
        job.keep_minutes.insert(stored.clone(), defined.keep_minutes);
        Ok(())
    }

    /// Creates the continuous queries, and adds the closing notes.
    pub async fn finish(self, job: &Job<'_>, notes: &mut Vec<String>) -> Result<()> {
        let mut fills = Vec::new();
        for query in &self.extras.queries {
            let cause = match self.define(job, Definition::ContinuousQuery(query.text.clone())).await {
                Ok(defined) => {
                    notes.extend(defined.notes);
                    fills.extend(Some(defined.statement).filter(|text| !text.is_empty()));
                    continue;
                }
                Err(error) if error.may_retry() => return Err(error),
                Err(error) if error.code() == Code::DatabaseNotExist => {
                    format!("{}; import that database, and run this command again", error.message())
                }
                Err(error) => format!("{}; {}", error.message(), error.help()),
            };
            notes.push(format!("left behind: the continuous query {}: {cause}", excerpt(&query.name)));
        }
        notes.extend(self.extras.left_behind);
        for (purpose, statements) in [
            ("fill the intervals that continuous queries missed during the move", fills),
            (
                "give policies the durations of InfluxDB, and delete the points that are older",
                self.alterations,
            ),
        ] {
            if !statements.is_empty() {
                notes.push(format!("after the last copy, run this InfluxQL to {purpose}:"));
                notes.extend(statements.iter().map(|statement| format!("  {statement};")));
            }
        }
        Ok(())
    }

    async fn define(&self, job: &Job<'_>, definition: Definition) -> Result<DefineResponse> {
        job.connection
            .define_influx(DefineRequest { definition: Some(definition), ..self.request.clone() })
            .await
    }
}

/// InfluxDB deletes whole shards, so a policy that is full has points that are older than its duration.
async fn has_old_points(job: &Job<'_>, catalog: &Catalog, policy: &Policy) -> Result<bool> {
    if policy.duration_ns == 0 {
        return Ok(false);
    }
    let kept_ns = policy.duration_ns.unsigned_abs().max(RetentionPolicy::MINUTES_MIN * MINUTE_NS);
    let old = Span { last: unix_time_ns().saturating_sub_unsigned(kept_ns - EXPIRY_MARGIN_NS), ..Span::ALL };
    for part in catalog.parts.iter().filter(|part| part.policy.name == policy.name) {
        if Reader::new(job.source, part).first_time(old).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
