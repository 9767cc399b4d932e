//! CHECK DATABASE, which compares the replicas of each vgroup by a digest of their rows.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, Int64Array, StringArray};
use futures::future::{BoxFuture, join_all};
use model::cold::ColdSort as _;
use model::{DataType, DnodeId, Error, Result, VgroupId};
use routing::ReplicaDigest;
use vnode::Digest;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::Session;

/// One row of the result.
struct Finding {
    vgroup: VgroupId,
    /// `None` if the vgroup as a whole could not be checked.
    dnode: Option<DnodeId>,
    status: Status,
    digest: Option<Digest>,
    note: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    /// The replica agrees with most of those that answered.
    Ok,
    Differs,
    Unchecked,
}

impl Status {
    const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Differs => "differs",
            Self::Unchecked => "unchecked",
        }
    }
}

impl Engine {
    /// A difference or an unreachable replica is a row of the result, not an error.
    pub(super) fn check_replicas<'a>(
        &'a self,
        session: &'a Session,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            // Every replica reads all of its rows.
            self.require_owner(session, name)?;
            let mut vgroups = self.cache.catalog().database(name)?.info.vgroups.clone();
            vgroups.cold_sort();
            // The checks run one at a time, but the waits for missing leaders must not add up.
            let vnodes = join_all(vgroups.iter().map(|&vgroup| self.vnode_with_leader(vgroup))).await;
            let remote_bytes = self.remote_bytes_of_replicas(&vgroups).await;
            if remote_bytes > 0 {
                tracing::info!(database = name, remote_bytes, "CHECK DATABASE downloads the remote files");
            }
            let mut findings = Vec::new();
            for (vgroup, vnode) in vgroups.into_iter().zip(vnodes) {
                let digests = match vnode {
                    Ok(vnode) => vnode.check().await,
                    Err(error) => Err(error),
                };
                match digests {
                    Ok(digests) => findings.extend(compare(vgroup, digests)),
                    Err(error) => findings.push(unchecked(vgroup, None, &error)),
                }
            }
            for finding in findings.iter().filter(|finding| finding.status == Status::Differs) {
                let (vgroup, dnode) = (finding.vgroup, finding.dnode.map(|dnode| dnode.0));
                tracing::error!(database = name, %vgroup, dnode, note = finding.note, "replica differs");
                metrics::counter!("tidemark_replica_mismatches_total").increment(1);
            }
            let result = outcome(&findings)?;
            if remote_bytes == 0 {
                return Ok(result);
            }
            Ok(result.with_rows_note(&format!(
                "each check downloads about {remote_bytes} bytes from the cold store"
            )))
        })
    }

    /// An estimate, which assumes that each replica has as many remote bytes as its leader.
    async fn remote_bytes_of_replicas(&self, vgroups: &[VgroupId]) -> u64 {
        let statuses = self.statuses(vgroups).await;
        let metadata = self.cache.metadata();
        let replicas =
            |vgroup| metadata.placement(vgroup).map_or(1, |placement| placement.replicas.len().max(1));
        let known = vgroups.iter().zip(statuses).filter_map(|(&vgroup, status)| Some((vgroup, status.ok()?)));
        known.map(|(vgroup, status)| status.counts.remote_bytes * replicas(vgroup) as u64).sum()
    }
}

/// Judges each replica by the digest that more than half of the answers have.
fn compare(vgroup: VgroupId, mut replicas: Vec<ReplicaDigest>) -> Vec<Finding> {
    replicas.cold_sort_by_key(|replica| replica.dnode);
    let answers = Vec::from_iter(
        replicas.iter().filter_map(|replica| Some((replica.dnode, *replica.digest.as_ref().ok()?))),
    );
    let holders = |digest: Digest| {
        Vec::from_iter(
            answers.iter().filter(|(_, other)| *other == digest).map(|(dnode, _)| dnode.to_string()),
        )
    };
    let majority =
        answers.iter().map(|&(_, digest)| digest).find(|&digest| 2 * holders(digest).len() > answers.len());
    let judge = |replica: &ReplicaDigest| {
        let digest = match &replica.digest {
            Ok(digest) => *digest,
            Err(error) => return unchecked(vgroup, Some(replica.dnode), error),
        };
        let (status, note) = match majority {
            Some(_) if replicas.len() == 1 => (Status::Ok, "it is the only replica".to_owned()),
            Some(_) if answers.len() == 1 => (Status::Unchecked, "no other replica answered".to_owned()),
            Some(majority) if majority == digest => (Status::Ok, String::new()),
            Some(majority) if majority.hash == digest.hash && majority.next_row != digest.next_row => {
                let (own, dnodes) = (digest.next_row, holders(majority).join(","));
                let note =
                    format!("has next_row={own}; dnodes={dnodes} agree on next_row={}", majority.next_row);
                (Status::Differs, note)
            }
            Some(majority) => {
                let (dnodes, Digest { tables, rows, .. }) = (holders(majority).join(","), majority);
                let own = digest.tables;
                (
                    Status::Differs,
                    format!("has tables={own}; dnodes={dnodes} agree on tables={tables} rows={rows}"),
                )
            }
            None => (Status::Differs, "no majority of the replicas agrees".to_owned()),
        };
        Finding { vgroup, dnode: Some(replica.dnode), status, digest: Some(digest), note }
    };
    replicas.iter().map(judge).collect()
}

fn unchecked(vgroup: VgroupId, dnode: Option<DnodeId>, error: &Error) -> Finding {
    Finding { vgroup, dnode, status: Status::Unchecked, digest: None, note: error.to_string() }
}

fn outcome(findings: &[Finding]) -> Result<Outcome> {
    let id = |of: fn(&Finding) -> Option<u32>| -> ArrayRef {
        Arc::new(Int32Array::from_iter(findings.iter().map(|finding| i32::try_from(of(finding)?).ok())))
    };
    let number = |of: fn(Digest) -> u64| -> ArrayRef {
        Arc::new(Int64Array::from_iter(
            findings.iter().map(|finding| i64::try_from(of(finding.digest?)).ok()),
        ))
    };
    let text = |of: fn(&Finding) -> Option<String>| -> ArrayRef {
        Arc::new(StringArray::from_iter(findings.iter().map(of)))
    };
    Outcome::rows([
        ("vgroup_id", DataType::Int, id(|finding| Some(finding.vgroup.0))),
        ("dnode_id", DataType::Int, id(|finding| Some(finding.dnode?.0))),
        ("status", DataType::Varchar(16), text(|finding| Some(finding.status.name().to_owned()))),
        ("version", DataType::BigInt, number(|digest| digest.version.0)),
        ("row_count", DataType::BigInt, number(|digest| digest.rows)),
        ("digest", DataType::Varchar(16), text(|finding| Some(format!("{:016x}", finding.digest?.hash)))),
        ("note", DataType::Varchar(u16::MAX), text(|finding| Some(finding.note.clone()))),
    ])
}

#[cfg(test)]
mod tests {
    use model::{Code, Version};

    use super::Status::{Differs, Ok as Agrees, Unchecked};
    use super::*;

    /// The replicas answer in descending order of their dnodes. `None` is one that cannot be reached.
    fn findings(hashes: &[Option<u64>]) -> Vec<Finding> {
        let replica = |(dnode, hash): (u32, &Option<u64>)| {
            let digest =
                hash.map(|hash| Digest { version: Version(9), tables: 1, rows: 30, hash, next_row: 30 });
            ReplicaDigest {
                dnode: DnodeId(dnode),
                digest: digest.ok_or_else(|| Error::of(Code::DnodeOffline)),
            }
        };
        let mut replicas = Vec::from_iter((1..).zip(hashes).map(replica));
        replicas.reverse();
        compare(VgroupId(2), replicas)
    }

    #[test]
    fn a_replica_differs_unless_most_answers_agree_with_it() {
        for (hashes, expected) in [
            (&[Some(7), Some(7), Some(7)][..], &[Agrees, Agrees, Agrees][..]),
            (&[Some(8), Some(7), Some(7)], &[Differs, Agrees, Agrees]),
            (&[Some(7), Some(8), Some(9)], &[Differs, Differs, Differs]),
            (&[Some(7), None, Some(7)], &[Agrees, Unchecked, Agrees]),
            (&[Some(7), Some(8), None], &[Differs, Differs, Unchecked]),
            (&[Some(7), None, None], &[Unchecked, Unchecked, Unchecked]),
            (&[None, None, None], &[Unchecked, Unchecked, Unchecked]),
            (&[Some(7)], &[Agrees]),
        ] {
            let statuses = Vec::from_iter(findings(hashes).iter().map(|finding| finding.status));
            assert_eq!(statuses, expected, "{hashes:?}");
        }
    }

    #[test]
    fn notes_say_what_a_replica_was_compared_with() {
        assert_eq!(
            findings(&[Some(8), Some(7), Some(7)])[0].note,
            "has tables=1; dnodes=2,3 agree on tables=1 rows=30"
        );
        let lone = findings(&[Some(7), None, None]);
        assert_eq!(lone[0].note, "no other replica answered");
        assert!(lone[1].note.contains("Dnode is offline"), "{}", lone[1].note);
    }
}
