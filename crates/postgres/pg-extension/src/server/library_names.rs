//! The libraries whose backend-local state is known, and the operator's list of further ones.
//!
//! A library belongs here only after its static variables were examined. docs/reference/pooled-session-state.md has the result for each.

/// These keep nothing for a session but settings, or have state that `caches` resets or `libraries` watches.
///
/// `dblink` (connections), `refint` (plans with values in them) and `sepgsql` (the client's label) are absent on purpose.
const KNOWN: &str = "borealis plpgsql llvmjit dict_snowball libpqwalreceiver pgoutput pgaudit pg_logicalinspect pg_overexplain
    _int adminpack amcheck auth_delay auto_explain autoinc basebackup_to_shell basic_archive bloom btree_gin btree_gist citext cube
    dict_int dict_xsyn earthdistance file_fdw fuzzystrmatch hstore insert_username isn lo ltree moddatetime old_snapshot pageinspect
    passwordcheck pg_buffercache pg_freespacemap pg_prewarm pg_stat_statements pg_surgery pg_trgm pg_visibility pg_walinspect pgcrypto
    pgrowlocks pgstattuple pgxml postgres_fdw seg sslinfo tablefunc tcn test_decoding tsm_system_rows tsm_system_time unaccent uuid-ossp
    cyrillic_and_mic euc2004_sjis2004 euc_cn_and_mic euc_jp_and_sjis euc_kr_and_mic euc_tw_and_big5 latin2_and_win1250 latin_and_mic
    utf8_and_big5 utf8_and_cyrillic utf8_and_euc2004 utf8_and_euc_cn utf8_and_euc_jp utf8_and_euc_kr utf8_and_euc_tw utf8_and_gb18030
    utf8_and_gbk utf8_and_iso8859 utf8_and_iso8859_1 utf8_and_johab utf8_and_sjis utf8_and_sjis2004 utf8_and_uhc utf8_and_win";

/// The same holds for these, which are no part of PostgreSQL. `postgis_raster` is absent on purpose, because GDAL has state of its own.
const THIRD_PARTY: &str = "pg_cron postgis-3 vector";

/// The known libraries that read or write rows past the executor, or that send them to a file, a program or another server.
const UNCONTAINED: &str =
    "adminpack amcheck file_fdw lo pageinspect pg_logicalinspect pg_surgery pg_visibility pg_walinspect pgrowlocks
    pgstattuple postgres_fdw";

/// The name of a library, without its directory and suffix.
pub fn name_of(path: &str) -> &str {
    let file = path.rsplit('/').next().unwrap_or(path);
    file.strip_suffix(".so").unwrap_or(file)
}

/// Whether sessions may share a backend that has this library. `allowed` is the value of `borealis.poolable_libraries`.
pub fn is_poolable(name: &str, allowed: &str) -> bool {
    let allowed = allowed.split(',').map(|entry| name_of(entry.trim().trim_matches('"')));
    is_known(name)
        || THIRD_PARTY
            .split_whitespace()
            .chain(allowed)
            .any(|poolable| poolable == name)
}

/// Whether all of a library's code was examined, and not only its state.
pub fn is_known(name: &str) -> bool {
    KNOWN.split_whitespace().any(|known| known == name)
}

/// Whether a library is known to reach rows only through the executor, and to send them nowhere.
pub fn is_contained(name: &str) -> bool {
    is_known(name) && !UNCONTAINED.split_whitespace().any(|uncontained| uncontained == name)
}
