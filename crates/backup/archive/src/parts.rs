//! The objects that hold versions. Each begins with a head that names all its blocks, so that a volume can begin without them.

use bytes::Bytes;
use units::GroupId;
use wire_format::codec::{Reader, Writer};
use wire_format::message::{VersionCursor, Versions};
use wire_format::versions::{Origin, Outline, Run};
use wire_format::{CodecError, Element, layout};

use crate::envelope::{self, CHECKSUM_BYTES, Object};

/// One answer of a storage node. The parts of a group from an empty cursor to one without a next are a pass.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    /// Whose versions they are.
    pub group: GroupId,
    /// Where they begin.
    pub from: VersionCursor,
    /// Where the next part does.
    pub next: Option<VersionCursor>,
    /// What the blocks are.
    pub runs: Vec<Run>,
    /// The blocks, as layers have them.
    pub content: Bytes,
}

/// Some megabytes of versions.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Parts {
    /// In the order in which they were fetched.
    pub parts: Vec<Part>,
}

/// What an object of [`Parts`] has before its first block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head {
    /// Its length.
    pub bytes: u64,
    /// Its CRC-32C.
    pub checksum: u32,
}

layout! { struct Head { bytes, checksum } if Head::is_sound }

impl Head {
    fn is_sound(&self) -> bool {
        0 < self.bytes
    }
}

impl Part {
    /// As a storage node takes it.
    pub fn versions(&self) -> Versions {
        Versions {
            runs: self.runs.clone(),
            content: self.content.clone(),
            next: self.next.clone(),
            through: Default::default(),
            floor: Default::default(),
            splits: Vec::new(),
            bytes_expected: 0,
        }
    }

    /// The content of each block, in the order of the runs.
    pub fn blocks(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.content[..];
        let blocks = self.runs.iter().flat_map(|run| &run.blocks);
        blocks.map(move |block| rest.split_off(..block.bytes as usize).unwrap_or_default())
    }

    /// Bytes of its blocks.
    fn bytes(&self) -> u64 {
        self.runs.iter().map(Run::bytes).sum()
    }

    fn write_head(&self, out: &mut Writer) {
        self.group.write(out);
        self.from.write(out);
        self.next.write(out);
        self.runs.write(out);
    }

    /// One without content.
    fn read_head(input: &mut Reader) -> Result<Part, CodecError> {
        Ok(Part {
            group: Element::read(input, "group")?,
            from: Element::read(input, "cursor")?,
            next: Element::read(input, "next cursor")?,
            runs: Element::read(input, "runs")?,
            content: Bytes::new(),
        })
    }
}

impl Parts {
    /// The head of `encoded`, which are these.
    pub(crate) fn head(&self, encoded: &[u8]) -> Head {
        let blocks: usize = self.parts.iter().map(|part| part.content.len()).sum();
        let head = &encoded[..encoded.len() - CHECKSUM_BYTES - blocks];
        Head {
            bytes: head.len() as u64,
            checksum: crc32c::crc32c(head),
        }
    }

    /// The parts that a head names, each with its group. `object` is where the head begins.
    pub fn outlines(head: Bytes, object: Origin) -> Result<Vec<(GroupId, Outline)>, CodecError> {
        let blocks = Origin {
            offset: head.len() as u64,
            ..object
        };
        Parts::outlines_of_entries(envelope::body(head, Parts::KIND, None)?.1, blocks)
    }

    /// The same for the entries of a head, whose first block is at `blocks`.
    pub(crate) fn outlines_of_entries(
        mut input: Reader,
        blocks: Origin,
    ) -> Result<Vec<(GroupId, Outline)>, CodecError> {
        let (Parts { parts }, mut offset) = (Parts::read_entries(&mut input)?, blocks.offset);
        input.finish()?;
        let outline = |part: Part| {
            let origin = Origin { offset, ..blocks };
            offset = offset.saturating_add(part.bytes());
            let Part { from, next, runs, .. } = part;
            (
                part.group,
                Outline {
                    from,
                    next,
                    runs,
                    origin,
                },
            )
        };
        Ok(parts.into_iter().map(outline).collect())
    }

    pub(crate) fn write_entries(&self, out: &mut Writer) {
        out.list(&self.parts, Part::write_head);
    }

    /// The parts without their content.
    pub(crate) fn read_entries(input: &mut Reader) -> Result<Parts, CodecError> {
        input.list("parts", Part::read_head).map(|parts| Parts { parts })
    }

    pub(crate) fn with_blocks(mut self, input: &mut Reader) -> Result<Parts, CodecError> {
        for part in &mut self.parts {
            part.content = input.take(usize::try_from(part.bytes()).unwrap_or(usize::MAX), "blocks")?;
        }
        Ok(self)
    }
}

impl Element for Parts {
    fn write(&self, out: &mut Writer) {
        self.write_entries(out);
        self.parts.iter().for_each(|part| out.raw(&part.content));
    }

    fn read(input: &mut Reader, _: &'static str) -> Result<Parts, CodecError> {
        Parts::read_entries(input)?.with_blocks(input)
    }
}

#[cfg(test)]
mod tests {
    use wire_format::versions::BlockName;

    use super::*;

    #[test]
    fn a_head_tells_where_the_blocks_of_each_part_lie() {
        let part = |(group, content): (u32, &'static str)| {
            let block = |bytes| BlockName {
                first_key: Bytes::from("key"),
                bytes,
                checksum: group,
            };
            let run = |bytes| Run {
                blocks: vec![block(bytes)],
                ..Run::default()
            };
            Part {
                group: GroupId::from_raw(group),
                from: VersionCursor::default(),
                next: None,
                runs: vec![run(1), run(content.len() as u32 - 1)],
                content: content.into(),
            }
        };
        let parts = [(3, "first"), (0, "the second"), (7, "last")].map(part).to_vec();
        let parts = Parts { parts };
        let encoded = parts.encode();
        assert_eq!(Parts::decode(encoded.clone()).as_ref(), Ok(&parts));
        let object = Origin {
            archive: 1,
            list: 2,
            random: 3,
            offset: 0,
        };
        let outlines = Parts::outlines(encoded.slice(..parts.head(&encoded).bytes as usize), object).unwrap();
        assert_eq!(outlines.len(), 3);
        for ((group, outline), part) in outlines.iter().zip(&parts.parts) {
            assert_eq!((group, &outline.runs), (&part.group, &part.runs));
            assert!(encoded[outline.origin.offset as usize..].starts_with(&part.content));
        }
    }
}
