//! Streams files between the database server and registered buckets.
//!
//! Invariant: an export completes no file before the server has confirmed the end of its query.

pub(crate) mod decoder;
mod target;

use std::io::{self, Read};

use bytes::{Buf, Bytes};
use object_store::{Download, Patience, StoreError, Transfer, Trouble, Upload};
use service_messages::s3::{Next, Operation, Request};
use service_messages::{Class, Failure};

use crate::config::{EXPORT_FILES_MAX, S3_RETRY_TIMEOUT};
use crate::peer::{self, Peer};
use crate::registry::Bucket;
use decoder::FileDecoder;
use target::Target;

const PATIENCE: Patience = Patience {
    timeout: S3_RETRY_TIMEOUT,
    ..Patience::DAEMON
};

pub(crate) fn serve(peer: &mut Peer, buckets: &[Bucket], request: &Request) -> Result<(), Failure> {
    let (target, watched) = (Target::resolve(buckets, request)?, peer.clone());
    let is_cancelled = || watched.is_closed();
    let unless_cancelled = |failure| if is_cancelled() { peer::cancelled() } else { failure };
    let transfer = Transfer::new(&request.bucket, &target.access, PATIENCE, &is_cancelled).map_err(explain)?;
    match request.operation {
        Operation::Import { .. } => import(peer, Download::new(&transfer, target.key)).map_err(unless_cancelled),
        Operation::Export { .. } => {
            let mut uploads = Vec::new();
            let exported = export(peer, &transfer, &target, &mut uploads);
            exported.map_err(|failure| abort(uploads, unless_cancelled(failure)))
        }
    }
}

fn import(peer: &mut Peer, download: Download<'_>) -> Result<(), Failure> {
    let mut stored = StoredFile {
        download,
        unread: Bytes::new(),
    };
    let mut decoder = FileDecoder::new(&mut stored)?;
    peer.send(&decoder.encoding())?;
    while let piece @ [_, ..] = decoder.next_piece()?.as_slice() {
        peer.send_bytes(piece)?;
    }
    drop(decoder);
    peer.send_bytes(&[])?;
    peer.send(&stored.download.received_bytes())
}

struct StoredFile<'a> {
    download: Download<'a>,
    unread: Bytes,
}

impl Read for StoredFile<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() {
            self.unread = self.download.next_piece().map_err(explain).map_err(io::Error::other)?;
        }
        (&mut self.unread).reader().read(buffer)
    }
}

fn export<'a>(
    peer: &mut Peer,
    transfer: &'a Transfer<'a>,
    target: &Target,
    uploads: &mut Vec<Upload<'a>>,
) -> Result<(), Failure> {
    peer.send_bytes(&[])?;
    for index in 0..EXPORT_FILES_MAX {
        uploads.push(Upload::new(transfer, target.key_of_file(index + 1)?));
        while let piece @ [_, ..] = peer.receive_bytes()?.as_slice() {
            uploads[index].write(piece).map_err(explain)?;
        }
        match peer.receive()? {
            Next::File => uploads[index].seal().map_err(explain)?,
            Next::End => return complete(uploads).and_then(|()| peer.send_bytes(&[])),
        }
    }
    let message = format!("an export has at most {EXPORT_FILES_MAX} files");
    Err(Failure::new(Class::TooLarge, message).hint("Increase borealis.s3_export_file_size."))
}

/// The first file is completed last, so that a program that waits for it finds all the others.
fn complete(uploads: &mut [Upload<'_>]) -> Result<(), Failure> {
    for (completed_count, upload) in uploads.iter_mut().rev().enumerate() {
        upload.complete().map_err(|mut error| {
            if 0 < completed_count {
                error.what += &format!(", after {completed_count} other files of the export were written");
            }
            explain(error)
        })?;
    }
    Ok(())
}

/// The first abort that fails ends the cleanup, because each further one would delay the error by its retries.
fn abort(uploads: Vec<Upload<'_>>, mut failure: Failure) -> Failure {
    if let Err(error) = uploads.into_iter().try_for_each(Upload::abort) {
        failure.message += &format!("; an incomplete upload may remain ({error})");
        if failure.class == Class::Cancelled {
            // No client receives this error, so it takes a class whose message is logged.
            failure.class = Class::Unavailable;
        }
    }
    failure
}

/// The hints of `StoreError` are about backups.
fn explain(error: StoreError) -> Failure {
    let (class, hint) = match error.trouble {
        Trouble::Away => (
            Class::Unavailable,
            "Check that the S3 server is running, and that this host reaches it.",
        ),
        Trouble::Busy => (
            Class::Throttled,
            "The S3 server is overloaded or failing. Run the statement again later.",
        ),
        Trouble::Denied => (
            Class::Denied,
            "Check the credentials, their permissions and the file path.",
        ),
        Trouble::NoPlace => (
            Class::NotFound,
            "Check the bucket, the case-sensitive file path and any KMS key.",
        ),
        Trouble::Full => (Class::Failed, "Free space in the bucket."),
        Trouble::Access => (
            Class::Failed,
            "Check the file, and the options that `borealis bucket add` was given.",
        ),
    };
    Failure::new(class, error.what).hint(hint)
}
