//! What is acknowledged survives a power loss at any sync.
//!
//! Clients run a `history` against a server in this process, over loopback and in real time. At every sync, `cut` keeps
//! an `image` of what is durable, with what has been acknowledged. A new server then starts on each image.
//!
//! `POWER_LOSS_LOG` filters the log of the servers, such as `info`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, reason = "a test")]
#![allow(clippy::disallowed_methods, reason = "the server and its clients run in real time")]

#[path = "../common/mod.rs"]
mod common;
mod cut;
#[allow(dead_code, reason = "only its node is used")]
#[path = "../../../../automation/services/src/tests/fixture.rs"]
mod fixture;
#[path = "../../../it/power_loss/history/mod.rs"]
mod history;
mod image;
mod mqtt;
mod support;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

// `fixture` imports these from the root of the crate that includes it.
use services::{MqttStoreSettings, PendingOutcomes, ServiceSettings, Services};

use crate::history::{Promise, Table, Workload};

/// The servers that run at a time.
const CHECKERS: usize = 3;

#[test]
fn what_was_acknowledged_survives_a_power_loss_at_every_sync() {
    install_log();
    // A first round creates tables, which syncs anyway. The second has only the write's own sync.
    let repeated = [Workload::RetainedMessages, Workload::Commands, Workload::OpenDelete];
    let rounds = [&Workload::REPEATABLE[..], &Workload::PLAIN[..], &repeated[..]].concat();
    let cuts = cut::at_every_sync("", &rounds);
    println!("{} images", cuts.len());
    assert!(cuts.len() > rounds.len(), "each round must sync");

    let next = AtomicUsize::new(0);
    let check_until_one_fails = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let cut = cuts.get(index)?;
            let broken = cut.violations();
            if !broken.is_empty() {
                next.store(cuts.len(), Ordering::Relaxed);
                return Some(format!("image {index}: {broken:#?}\nafter {:?}", cut.acknowledged));
            }
        }
    };
    let failures: Vec<String> = std::thread::scope(|scope| {
        let checkers = [(); CHECKERS].map(|()| scope.spawn(check_until_one_fails));
        checkers.into_iter().filter_map(|checker| checker.join().unwrap()).collect()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn the_check_finds_lost_rows_and_offsets_at_wal_level_1() {
    install_log();
    let tables = [Table::INSERTED, Table::POINTS, Table::CONSUMED, Table::MAPPED];
    let mut unbroken = BTreeSet::from_iter(tables.map(Promise::Rows).into_iter().chain([Promise::Offsets]));
    // The background sync does not hide a loss, because it has an image too, from just before it.
    let cuts = cut::at_every_sync("WAL_LEVEL 1", &Workload::PLAIN.repeat(3));
    // Of the images with the same acknowledgements, the first has the least.
    for same in cuts.chunk_by(|a, b| a.acknowledged == b.acknowledged).rev() {
        let broken = same[0].violations();
        unbroken.retain(|promise| !broken.contains_key(promise));
        if unbroken.is_empty() {
            return;
        }
    }
    panic!("no image breaks {unbroken:?}");
}

fn install_log() {
    if let Ok(filter) = std::env::var("POWER_LOSS_LOG") {
        // The other test may have installed it.
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).try_init();
    }
}
