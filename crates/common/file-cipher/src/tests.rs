use std::fs::File;
use std::io::Seek;
use std::os::unix::fs::FileExt;

use proptest::prelude::*;
use rustix::fs::{MemfdFlags, memfd_create};

use crate::{EncryptedFile, FileKey};

#[derive(Clone, Debug)]
enum Step {
    Write(usize, Vec<u8>),
    Append(Vec<u8>),
    Truncate(usize),
    Read(usize, usize),
}

fn key() -> FileKey {
    FileKey::from_secret(std::array::from_fn(|index| index as u8))
}

fn empty_file(id: u64) -> EncryptedFile<File> {
    let file = File::from(memfd_create("test", MemfdFlags::CLOEXEC).unwrap());
    EncryptedFile { file, key: key(), id }
}

fn stored(file: &EncryptedFile<File>) -> Vec<u8> {
    let mut bytes = vec![0; file.file.metadata().unwrap().len() as usize];
    file.file.read_exact_at(&mut bytes, 0).unwrap();
    bytes
}

fn step() -> impl Strategy<Value = Step> {
    let number = || prop_oneof![4 => 0..70_usize, 1 => 0..2500_usize];
    let bytes = move || number().prop_flat_map(|count| prop::collection::vec(any::<u8>(), count));
    prop_oneof![
        (number(), bytes()).prop_map(|(offset, bytes)| Step::Write(offset, bytes)),
        bytes().prop_map(Step::Append),
        number().prop_map(Step::Truncate),
        (number(), number()).prop_map(|(offset, count)| Step::Read(offset, count)),
    ]
}

proptest! {
    #[test]
    fn it_behaves_like_a_plain_file(steps in prop::collection::vec(step(), 1..20)) {
        let (mut file, mut model) = (empty_file(7), Vec::new());
        for step in steps {
            match step {
                Step::Write(offset, bytes) => {
                    prop_assert_eq!(file.pwrite(&bytes, offset as u64), Ok(bytes.len()));
                    if !bytes.is_empty() {
                        model.resize(model.len().max(offset + bytes.len()), 0);
                        model[offset..][..bytes.len()].copy_from_slice(&bytes);
                    }
                }
                Step::Append(bytes) => {
                    prop_assert_eq!(file.write(&bytes, true), Ok(bytes.len()));
                    model.extend(bytes);
                    prop_assert_eq!(file.file.stream_position().unwrap(), model.len() as u64);
                }
                Step::Truncate(length) => {
                    file.ftruncate(length as u64).unwrap();
                    model.resize(length, 0);
                }
                Step::Read(offset, count) => {
                    let (mut read, rest) = (vec![1; count], model.get(offset..).unwrap_or_default());
                    let count = file.pread(&mut read, offset as u64).unwrap();
                    prop_assert_eq!(&read[..count], &rest[..rest.len().min(read.len())]);
                }
            }
            let mut whole = vec![1; model.len() + 1];
            prop_assert_eq!(file.pread(&mut whole, 0), Ok(model.len()));
            prop_assert_eq!(&whole[..model.len()], &model[..]);
        }
    }

    #[test]
    fn a_stream_can_be_cut_anywhere(offset in 0..5000_u64, cut in 0..3000_usize) {
        let (mut whole, mut parts) = ([0; 3000], [0; 3000]);
        key().apply_stream(1, offset, &mut whole);
        key().apply_stream(1, offset, &mut parts[..cut]);
        key().apply_stream(1, offset + cut as u64, &mut parts[cut..]);
        prop_assert_eq!(whole, parts);
    }
}

/// Unlogged tables outlive an upgrade, so the format is fixed. OpenSSL's `aes-256-xts` and `aes-256-ecb` give these values.
#[test]
fn the_ciphertext_is_xts_with_a_tail_in_counter_mode() {
    let file = empty_file(5);
    file.pwrite_all(&[b'a'; 36], 0).unwrap();
    let hexadecimal = String::from_iter(stored(&file).iter().map(|byte| format!("{byte:02x}")));
    assert_eq!(
        hexadecimal,
        "32c83582f7ea4be2714bffcde2f5d328f242a897add45620ae6283ccc8655c955926be50"
    );
}

#[test]
fn a_reader_never_sees_a_block_that_is_being_rewritten() {
    let file = empty_file(9);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..20_000).for_each(|_| assert_eq!(file.write(b"abc", true), Ok(3))));
        while !writer.is_finished() {
            let (mut read, length) = ([0; 48], file.file.metadata().unwrap().len());
            let count = file.pread(&mut read, length.saturating_sub(6) / 3 * 3).unwrap();
            assert_eq!(read[..count], b"abc".repeat(count / 3));
        }
    });
}

#[test]
fn a_key_survives_the_environment() {
    assert_eq!(FileKey::decode(&key().encode()).unwrap().encode(), key().encode());
    assert!(FileKey::decode("short").is_none());
    assert_ne!(FileKey::generate().encode(), FileKey::generate().encode());
}
