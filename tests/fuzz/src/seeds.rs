//! What mutations begin with: sound input for every target, made here from real values and from PostgreSQL's real log.

mod journal;
mod log;
mod messages;
mod pages;
mod values;

use pg_wal::resource_manager;

use crate::input::part;
use crate::store;

pub(crate) use log::WORKLOAD_START;
pub use pages::gather;

/// Sound input for the target of this name.
pub fn seeds(target: &str) -> Vec<Vec<u8>> {
    match target {
        "wal-stream" => vec![[&[0, 0, 200], &log::WORKLOAD[..20_000]].concat()],
        "wal-layout" => log::layouts(),
        "wal-record" => log::records_of_each_kind()
            .into_iter()
            .map(|record| record.bytes.to_vec())
            .collect(),
        "wal-marks" => vec![log::marks()],
        "redo-apply" => pages::of_each_kind(),
        "redo-heap" => pages::of_manager(resource_manager::HEAP),
        "redo-heap2" => pages::of_manager(resource_manager::HEAP2),
        "redo-btree" => pages::of_manager(resource_manager::BTREE),
        "redo-hash" => pages::of_manager(resource_manager::HASH),
        "redo-gin" => pages::of_manager(resource_manager::GIN),
        "redo-gist" => pages::of_manager(resource_manager::GIST),
        "redo-spgist" => pages::of_manager(resource_manager::SPGIST),
        "redo-brin" => pages::of_manager(resource_manager::BRIN),
        "redo-image" => pages::images(),
        "control-file" => vec![include_bytes!("control_file.bin").to_vec()],
        "wire-frames" => messages::all_frames(),
        "wire-messages" => messages::all_messages(),
        "wire-batch" => vec![
            unsealed(values::batch().bytes()),
            [
                &[2],
                &lz4_flex::block::compress_prepend_size(values::batch().bytes())[..],
            ]
            .concat(),
        ],
        "wire-broker" => messages::broker(),
        "scan-context" => crate::scan::context_seeds(),
        "scan-page" => crate::scan::page_seeds(),
        "scan-reply" => crate::scan::reply_seeds(),
        "segment-state" => vec![values::segment_state()],
        "key-envelope" => vec![crate::envelope::SEED.to_vec()],
        "volume-record" => vec![values::volume_descriptor()],
        "store-journal" => vec![journal::journal()],
        "store-layer" => vec![store::layer_with_image(), store::layer_with_index()],
        "store-lz4" => store::lz4_seeds(),
        "store-pieces" => vec![store::piece_list(1), store::piece_list(u32::MAX)],
        "store-manifest" => store::manifest_seeds(),
        "store-encrypted" => store::encrypted::seeds(&journal::empty_batch()),
        "archive-object" => crate::objects::seeds(),
        "archive-encrypted" => crate::objects::encrypted_seeds(),
        "innodb-redo" => crate::innodb::redo_seeds(),
        "innodb-tail" => vec![crate::innodb::tail_seed()],
        "mysql-log" => crate::mysql::log_seeds(),
        "mysql-redo" => crate::mysql::redo_seeds(),
        "mariadb-binlog" => vec![crate::innodb::binlog_seed()],
        "mariadb-messages" => vec![crate::innodb::messages_seed()],
        "audit-log" => crate::audit::seeds(),
        "replication-slots" => vec![crate::slots::seed()],
        "replication" => vec![messages::walsender()],
        "innodb-session" => crate::mysql_session::seeds(),
        "tls-records" => crate::tls::seeds(),
        "server-request" => crate::server_request::seeds(),
        "service-messages" => crate::services::seeds(),
        "region-messages" => crate::regions::seeds(),
        "imported-file" => crate::imported_file::seeds(),
        "data-directory" => crate::data_directory::seeds(),
        "sql-dump" => crate::dump::seeds(),
        "iam-token" => crate::iam_token::seeds(),
        "aws-request" => crate::aws::seeds(),
        other => unreachable!("there is no target {other}"),
    }
}

/// Without its checksum, which the targets put there.
fn unsealed(bytes: &[u8]) -> Vec<u8> {
    bytes[..bytes.len() - 4].to_vec()
}

#[cfg(test)]
mod tests {
    use super::seeds;
    use crate::store;

    /// The store's files are written by the targets themselves: if they did not fit the format, nothing would be fuzzed.
    #[test]
    fn the_seeds_of_the_store_are_read() {
        let batches = store::journal_opens(&seeds("store-journal")[0]);
        assert!(batches.is_some_and(|count| 1 < count), "{batches:?}");
        assert!(store::layer_gives_page(&seeds("store-layer")[0]));
        assert!(store::layer_gives_page(&seeds("store-layer")[1]));
        assert!(seeds("store-lz4").iter().all(|seed| store::lz4_gives_page(seed)));
        for mut seed in seeds("store-encrypted") {
            assert!(store::encrypted::gives_page(&seed), "part {}", seed[0]);
            seed.truncate(seed.len() - 1);
            // An unencrypted entry that cannot be decoded passes for a torn end.
            assert!(seed[0] == 6 || !store::encrypted::gives_page(&seed), "part {}", seed[0]);
        }
        assert!(store::pieces_give_page(&seeds("store-pieces")[0]));
        assert!(!store::pieces_give_page(&seeds("store-pieces")[1]));
    }
}
