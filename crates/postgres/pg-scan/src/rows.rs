//! The rows of one page that passed a scan, as offsets of their projected datums.
//!
//! A packed row is its offset number in two bytes, followed by its stored datums without padding. If the number's
//! highest bit is set, each field is preceded by a tag, and only those that are tagged as stored have a datum.
//!
//! Invariant: every [`Field::At`] is aligned, and its datum lies wholly within the page.

use wire_format::CodecError;

use crate::datum::Layout;
use crate::page::{AlignedPage, ITEMS_MAX, PAGE_HEADER_BYTES, Page};
use crate::program::{Output, Program};

/// These two stand in the place of an offset, since no datum lies in the page's header. They are also the tags.
pub(crate) const NULL: u16 = 0;
pub(crate) const MISSING: u16 = 1;
const STORED: u16 = 2;
const HAS_TAGS: u16 = 0x8000;

/// One column of one row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Field {
    /// NULL.
    Null,
    /// The row is older than the column, so the catalog has its value (`getmissingattr`).
    Missing,
    /// The offset of the stored datum in the page.
    At(u16),
}

/// The rows of one page.
#[derive(Clone, Debug)]
pub struct Rows {
    layouts: Vec<Layout>,
    items: Vec<u16>,
    /// The fields of the first row, then those of the second, and so on.
    offsets: Vec<u16>,
}

impl Rows {
    /// No rows, with the projection of a program that the evaluator accepts.
    pub fn new(program: &Program) -> Rows {
        let projection = match &program.output {
            Output::Rows(projection) => projection.as_slice(),
            Output::Groups { .. } => &[],
        };
        let columns = projection
            .iter()
            .filter_map(|index| program.columns.get(usize::from(index.0)));
        Rows {
            layouts: columns.map(Layout::of).collect(),
            items: Vec::new(),
            offsets: Vec::new(),
        }
    }

    /// The number of rows.
    #[inline]
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether no row passed.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// The row's offset number in its heap page.
    #[inline]
    pub fn item(&self, row: usize) -> u16 {
        self.items[row]
    }

    /// The row's field at this position of the projection.
    #[inline]
    pub fn field(&self, row: usize, position: usize) -> Field {
        match self.offsets_of(row)[position] {
            NULL => Field::Null,
            MISSING => Field::Missing,
            offset => Field::At(offset),
        }
    }

    /// Appends the rows to `packed`. `page` must be the page that they were found in. The caller records the length.
    pub fn pack(&self, page: &Page, packed: &mut Vec<u8>) {
        for (row, &item) in self.items.iter().enumerate() {
            let offsets = self.offsets_of(row);
            let has_tags = offsets.iter().any(|&offset| offset < STORED);
            packed.extend_from_slice(&(item | if has_tags { HAS_TAGS } else { 0 }).to_le_bytes());
            for (&offset, layout) in offsets.iter().zip(&self.layouts) {
                if has_tags {
                    packed.push(offset.min(STORED) as u8);
                }
                if STORED <= offset {
                    let datum = layout.datum(&page[usize::from(offset)..]);
                    packed.extend_from_slice(datum.expect("a field lies within its page"));
                }
            }
        }
    }

    /// Copies the rows' datums to the same places in another page.
    #[inline]
    pub fn copy_datums(&self, page: &Page, copy: &mut Page) {
        /// With more, it is faster to copy the page as a whole.
        const FIELDS_MAX: usize = 32;
        if FIELDS_MAX < self.offsets.len() {
            return copy.copy_from_slice(page);
        }
        for (&offset, layout) in self
            .offsets
            .iter()
            .zip(self.layouts.iter().cycle())
            .filter(|(offset, _)| STORED <= **offset)
        {
            let datum = layout
                .datum(&page[usize::from(offset)..])
                .expect("a field lies within its page");
            copy[usize::from(offset)..][..datum.len()].copy_from_slice(datum);
        }
    }

    /// Replaces the rows with those of one call of [`Rows::pack`], and lays out their datums in `page`.
    pub fn unpack(&mut self, mut packed: &[u8], page: &mut AlignedPage) -> Result<(), CodecError> {
        self.clear();
        let mut end = PAGE_HEADER_BYTES as u16;
        while !packed.is_empty() {
            if self.unpack_row(&mut packed, &mut page.0, &mut end).is_none() {
                self.clear();
                return Err(CodecError::Malformed("row"));
            }
        }
        Ok(())
    }

    pub(crate) fn clear(&mut self) {
        self.items.clear();
        self.offsets.clear();
    }

    /// Replaces the rows with these positions of `items` and of each projected column's offsets.
    pub(crate) fn select<'a>(&mut self, selection: &[u16], items: &[u16], columns: impl Iterator<Item = &'a [u16]>) {
        let width = self.layouts.len();
        self.clear();
        self.items.extend(selection.iter().map(|&row| items[usize::from(row)]));
        self.offsets.resize(selection.len() * width, NULL);
        for (position, column) in columns.enumerate() {
            for (fields, &row) in self.offsets.chunks_exact_mut(width).zip(selection) {
                fields[position] = column[usize::from(row)];
            }
        }
    }

    #[inline]
    fn offsets_of(&self, row: usize) -> &[u16] {
        &self.offsets[row * self.layouts.len()..][..self.layouts.len()]
    }

    fn unpack_row(&mut self, packed: &mut &[u8], page: &mut Page, end: &mut u16) -> Option<()> {
        let head = u16::from_le_bytes(*packed.split_off(..2)?.first_chunk()?);
        let item = head & !HAS_TAGS;
        if self.len() == ITEMS_MAX || !(1..=ITEMS_MAX).contains(&usize::from(item)) {
            return None;
        }
        self.items.push(item);
        for layout in &self.layouts {
            let tag = if head & HAS_TAGS == 0 {
                STORED
            } else {
                u16::from(*packed.split_off_first()?)
            };
            self.offsets.push(match tag {
                NULL | MISSING => tag,
                STORED => {
                    let datum = packed.split_off(..layout.datum(packed)?.len())?;
                    let start = layout.start(*end, *datum.first()?);
                    page.get_mut(usize::from(start)..)?
                        .get_mut(..datum.len())?
                        .copy_from_slice(datum);
                    *end = start + datum.len() as u16;
                    start
                }
                _ => return None,
            });
        }
        Some(())
    }
}
