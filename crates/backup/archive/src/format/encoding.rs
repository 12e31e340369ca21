//! The bytes of an archive's objects. Whatever names no key is encoded as in version 1.

use encryption::KeyId;
use units::Lsn;
use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element, layout};

use super::{Cut, Cuts, Encrypted, Increment, Manifest, ObjectName, Plan, Settings, Shape, Share, Snapshot};
use crate::envelope::Object;
use crate::keys;
use crate::parts::{Head, Parts};

/// The flags of a reference to an object.
const HAS_HEAD: u8 = 1;
const IS_ENCRYPTED: u8 = 2;

layout! { struct Cut { position, at_us } }
layout! { struct Shape { engine, group_blocks, stripe_blocks, has_tails, groups_count } if Shape::is_sound }
layout! {
    struct Increment {
        number, level, volume, shape, path, after, through, lowest, earliest_us, begins_us, until_us, cuts, settings,
        data
    } if Increment::is_sound
}
layout! { struct Plan { shape, path, cut, epoch_max, settings, data } if Plan::is_sound }
layout! { struct Settings { files } }

/// Each number is what it adds to the one before, modulo 2^64: a clock may go back.
impl Element for Cuts {
    fn write(&self, out: &mut Writer) {
        let mut before = (0, 0);
        out.list(&self.0, |(end, at_us), out| {
            out.varint(end.raw().wrapping_sub(before.0));
            out.varint(at_us.wrapping_sub(before.1));
            before = (end.raw(), *at_us);
        });
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Cuts, CodecError> {
        let (mut end, mut at_us) = (0u64, 0u64);
        let cuts = input.list(of, |input| {
            end = end.wrapping_add(input.varint(of)?);
            at_us = at_us.wrapping_add(input.varint(of)?);
            Ok((Lsn::from_raw(end), at_us))
        });
        cuts.map(Cuts)
    }
}

impl Element for ObjectName {
    fn write(&self, out: &mut Writer) {
        [self.manifest, self.random, self.bytes]
            .iter()
            .for_each(|number| number.write(out));
        self.digest.write(out);
        out.u8(self.head.map_or(0, |_| HAS_HEAD) | self.encrypted.map_or(0, |_| IS_ENCRYPTED));
        self.head.iter().for_each(|head| head.write(out));
        self.encrypted.iter().for_each(|encrypted| encrypted.write(out));
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<ObjectName, CodecError> {
        let (manifest, random, bytes) = (u64::read(input, of)?, u64::read(input, of)?, u64::read(input, of)?);
        let (digest, flags) = (Element::read(input, of)?, input.u8(of)?);
        if flags & !(HAS_HEAD | IS_ENCRYPTED) != 0 {
            return Err(CodecError::Malformed(of));
        }
        Ok(ObjectName {
            manifest,
            random,
            bytes,
            digest,
            head: (flags & HAS_HEAD != 0).then(|| Head::read(input, of)).transpose()?,
            encrypted: (flags & IS_ENCRYPTED != 0)
                .then(|| Encrypted::read(input, of))
                .transpose()?,
        })
    }
}

impl Element for Encrypted {
    fn write(&self, out: &mut Writer) {
        out.raw(&self.key.bytes());
        out.varint(self.identity);
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Encrypted, CodecError> {
        Ok(Encrypted {
            key: KeyId::from_bytes(input.array(of)?),
            identity: input.varint(of)?,
        })
    }
}

/// Its keys are at the end of the manifest.
impl Element for Snapshot {
    fn write(&self, out: &mut Writer) {
        self.name.write(out);
        self.at_us.write(out);
        self.bytes.write(out);
        self.plan.write(out);
    }

    fn read(input: &mut Reader, _: &'static str) -> Result<Snapshot, CodecError> {
        Ok(Snapshot {
            name: Element::read(input, "name")?,
            at_us: Element::read(input, "time")?,
            bytes: Element::read(input, "bytes")?,
            plan: Element::read(input, "plan")?,
            keys: [None].into(),
        })
    }
}

impl Element for Manifest {
    fn write(&self, out: &mut Writer) {
        self.number.write(out);
        self.token.write(out);
        self.is_of_copies.write(out);
        self.first.write(out);
        self.increments.write(out);
        self.snapshots.write(out);
        if self.names_keys() {
            self.checkpoint.write(out);
            self.envelopes.write(out);
            self.is_reencrypted.write(out);
            for snapshot in &self.snapshots {
                out.list(&Vec::from_iter(snapshot.keys.clone()), keys::write_name);
            }
        }
    }

    fn read(input: &mut Reader, _: &'static str) -> Result<Manifest, CodecError> {
        let mut manifest = Manifest {
            number: Element::read(input, "number")?,
            token: Element::read(input, "token")?,
            is_of_copies: Element::read(input, "is_of_copies")?,
            first: Element::read(input, "first")?,
            increments: Element::read(input, "increments")?,
            snapshots: Element::read(input, "snapshots")?,
            ..Manifest::default()
        };
        let is_extended = 0 < input.remaining();
        if is_extended {
            manifest.checkpoint = Element::read(input, "checkpoint")?;
            manifest.envelopes = Element::read(input, "envelopes")?;
            manifest.is_reencrypted = Element::read(input, "is_reencrypted")?;
            for snapshot in &mut manifest.snapshots {
                snapshot.keys = input.list("keys", keys::read_name)?.into_iter().collect();
            }
        }
        let is_sound = manifest.is_sound() && is_extended == manifest.names_keys();
        is_sound.then_some(manifest).ok_or(CodecError::Malformed("Manifest"))
    }
}

impl Element for Share {
    fn write(&self, out: &mut Writer) {
        self.plan.write(out);
        self.links.write(out);
        if self.names_keys() {
            self.envelopes.write(out);
        }
    }

    fn read(input: &mut Reader, _: &'static str) -> Result<Share, CodecError> {
        let mut share = Share {
            plan: Element::read(input, "plan")?,
            links: Element::read(input, "links")?,
            envelopes: Vec::new(),
        };
        if share.names_keys() {
            share.envelopes = Element::read(input, "envelopes")?;
        }
        share.is_sound().then_some(share).ok_or(CodecError::Malformed("Share"))
    }
}

impl Object for Manifest {
    const KIND: u8 = 1;

    fn names_keys(&self) -> bool {
        !self.envelopes.is_empty()
    }
}

impl Object for Parts {
    const KIND: u8 = 2;
}

impl Object for Cuts {
    const KIND: u8 = 3;
}

impl Object for Settings {
    const KIND: u8 = 4;
}

impl Object for Plan {
    const KIND: u8 = 5;

    fn names_keys(&self) -> bool {
        self.objects().any(|name| name.encrypted.is_some())
    }
}

impl Object for Share {
    const KIND: u8 = 6;

    fn names_keys(&self) -> bool {
        self.plan.names_keys()
    }
}
