//! Old data files in a cold store.
//!
//! `acceptance` has the cases that every store must pass. The other tests use a directory, which needs no foreign program.

mod acceptance;
mod backups;
mod cluster;
mod directory;
mod faults;
mod large_history;
mod outage;
mod ports;
mod proxy;
mod readers;
mod restore;
mod rows;
mod site;
mod store;

pub(crate) use self::store::Store;

/// Runs each case against moto and SeaweedFS. A case is in the module before `::`.
macro_rules! in_buckets {
    ($($module:ident :: $case:ident),+ $(,)?) => {$(
        mod $case {
            use super::{Store, $module};

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "real clients: needs Python and moto; run tests/clients/run"]
            async fn moto() {
                $module::$case(Store::moto()).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "extended suite: needs micromamba"]
            async fn extended_seaweedfs() {
                $module::$case(Store::seaweedfs()).await;
            }
        }
    )+};
}

/// Like `in_buckets`, for cases that take too long for CI.
macro_rules! slowly_in_buckets {
    ($($module:ident :: $case:ident),+ $(,)?) => {$(
        mod $case {
            use super::{Store, $module};

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "extended suite: three nodes, or 1 GiB of rows"]
            async fn extended_moto() {
                $module::$case(Store::moto()).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "extended suite: three nodes, or 1 GiB of rows; needs micromamba"]
            async fn extended_seaweedfs() {
                $module::$case(Store::seaweedfs()).await;
            }
        }
    )+};
}

in_buckets!(
    acceptance::answers_stay_the_same,
    acceptance::files_of_format_9_move_and_come_back,
    acceptance::startup_recent_rows_block_sums_and_splits_download_nothing,
    acceptance::an_hour_downloads_a_part_of_its_file_once,
    acceptance::sweeps_delete_unused_objects_unless_a_copy_has_swept,
    acceptance::a_backup_is_complete_and_downloads_a_file_once,
    faults::a_kill_at_each_step_loses_no_row_and_leaves_no_file,
    faults::a_hanging_store_holds_up_only_its_readers,
    faults::faults_of_the_store_damage_nothing,
    faults::moves_queries_and_backups_outlast_a_fault_in_fifty_requests,
    faults::no_output_shows_a_credential,
    restore::a_drill_needs_no_room_for_remote_files_and_keeps_to_its_prefix,
);

slowly_in_buckets!(
    acceptance::an_hour_downloads_under_2_percent_of_a_gibibyte,
    large_history::four_times_the_disk_is_backed_up_and_restored_through_faults,
    cluster::replicas_move_without_downloads_and_outlast_faults,
);

#[tokio::test(flavor = "multi_thread")]
async fn answers_stay_the_same_in_a_directory() {
    acceptance::answers_stay_the_same(Store::directory()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sweeps_delete_unused_files_of_a_directory_unless_a_copy_has_swept() {
    acceptance::sweeps_delete_unused_objects_unless_a_copy_has_swept(Store::directory()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_needs_no_cold_directory() {
    acceptance::a_backup_is_complete_and_downloads_a_file_once(Store::directory()).await;
}
