use cluster_records::layout::FORMAT_VERSION;

#[test]
fn no_format_changes_without_that_of_the_directory() {
    let formats = [
        FORMAT_VERSION,
        storage_node::FORMAT_VERSION,
        storage_node::STORE_VERSION,
        volume::descriptor::DESCRIPTOR_VERSION,
        u32::from(wire_format::BATCH_VERSION),
    ];
    assert_eq!(formats, [8, 1, 7, 2, 1], "raise the directory's version, too");
    assert_eq!(metadata_store::FORMAT_VERSION, 2, "raise the directory's version, too");
}
