//! `aws_s3` against a real S3 server. The scenarios share one cluster and one session, which must survive every error.

mod export;
mod faults;
mod import;
mod security;
mod site;

use anyhow::Result;

#[test]
fn tables_are_imported_from_s3_and_exported_to_it() -> Result<()> {
    let site = site::Site::start()?;
    import::every_overload_works(&site)?;
    import::files_are_read_as_people_save_them(&site)?;
    import::a_bad_file_names_its_line_and_leaves_no_row(&site)?;
    import::triggers_and_constraints_apply(&site)?;
    export::every_format_and_key_survives_a_round_trip(&site)?;
    export::files_end_between_rows(&site)?;
    export::a_reader_exports(&site)?;
    security::the_checks_of_copy_apply(&site)?;
    security::arguments_stay_in_their_place(&site)?;
    faults::an_unreliable_server_is_retried(&site)?;
    faults::an_interrupted_transfer_leaves_nothing(&site)?;
    security::no_log_has_a_credential(&site)
}
