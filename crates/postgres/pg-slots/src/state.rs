//! What PostgreSQL saves of a slot: `ReplicationSlotPersistentData` (slot.h), whose offsets are the same from 15 to 18.

use std::borrow::Cow;

use pg_version::Major;
use units::Lsn;
use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element};

use crate::version;

/// The size of the structure.
pub const STATE_BYTES: usize = 184;
/// `SLOT_MAGIC`.
const MAGIC: u32 = 0x0105_1CA1;
/// The magic, a checksum, a version and a length precede the state in its file.
const HEADER_BYTES: usize = 16;
const NAME_BYTES_MAX: usize = 63;

const DATABASE: usize = 64;
const PERSISTENCY: usize = 68;
const XMIN: usize = 72;
const RESTART_LSN: usize = 80;
const INVALIDATED: usize = 88;
const CONFIRMED_LSN: usize = 96;
const PLUGIN: usize = 113;

/// The bytes of the structure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct State(pub [u8; STATE_BYTES]);

impl State {
    /// The state in a file that PostgreSQL has just written.
    pub fn of_file(file: &[u8]) -> Option<State> {
        file.get(HEADER_BYTES..)?.try_into().ok().map(State)
    }

    /// The file `pg_replslot/NAME/state`.
    pub(crate) fn file(&self, major: Major) -> Vec<u8> {
        let [version, length] = [version::slot_file(major), STATE_BYTES as u32].map(u32::to_le_bytes);
        let checked = [&version[..], &length, &self.0].concat();
        let [magic, checksum] = [MAGIC, crc32c::crc32c(&checked)].map(u32::to_le_bytes);
        [&magic[..], &checksum, &checked].concat()
    }

    /// In a decoded state, it has only lowercase letters, digits and underscores.
    pub fn name(&self) -> Cow<'_, str> {
        self.text(0)
    }

    /// The name of the output plugin.
    pub fn plugin(&self) -> Cow<'_, str> {
        self.text(PLUGIN)
    }

    /// Only a logical slot belongs to a database.
    pub fn is_logical(&self) -> bool {
        self.field(DATABASE) != [0; 4]
    }

    /// Whether it outlives the server. It does not while it is being created.
    pub fn is_persistent(&self) -> bool {
        self.field(PERSISTENCY) == [0; 4]
    }

    /// Where decoding begins. A slot has no such position at first, and after its invalidation.
    pub fn restart_lsn(&self) -> Option<Lsn> {
        Some(self.lsn(RESTART_LSN)).filter(|lsn| *lsn != Lsn::ZERO)
    }

    /// The consumer has confirmed the commits below this position.
    pub fn confirmed_lsn(&self) -> Lsn {
        self.lsn(CONFIRMED_LSN)
    }

    /// The serialized snapshot with which decoding begins, relative to `pg_logical`. A new slot needs none.
    pub fn snapshot_path(&self) -> Option<String> {
        let lsn = self.restart_lsn()?.raw();
        Some(format!("snapshots/{:X}-{:X}.snap", lsn >> 32, lsn as u32))
    }

    /// Gives up the slot's WAL and row versions. PostgreSQL then refuses to decode from it.
    pub fn invalidate(&mut self) {
        self.0[XMIN..CONFIRMED_LSN].fill(0);
        // This is a nonzero `invalidated_at` in 15, and `RS_INVAL_WAL_REMOVED` later.
        self.0[INVALIDATED] = 1;
    }

    /// Raises the confirmed position to at least `lsn`.
    pub(crate) fn confirm(&mut self, lsn: Lsn) {
        let bytes = lsn.max(self.confirmed_lsn()).raw().to_le_bytes();
        self.0[CONFIRMED_LSN..][..8].copy_from_slice(&bytes);
    }

    fn field<const BYTES: usize>(&self, at: usize) -> [u8; BYTES] {
        std::array::from_fn(|index| self.0[at + index])
    }

    fn lsn(&self, at: usize) -> Lsn {
        Lsn::from_raw(u64::from_le_bytes(self.field(at)))
    }

    fn text(&self, at: usize) -> Cow<'_, str> {
        let mut parts = self.0[at..][..NAME_BYTES_MAX].split(|byte| *byte == 0);
        String::from_utf8_lossy(parts.next().unwrap_or_default())
    }
}

impl Element for State {
    fn write(&self, out: &mut Writer) {
        out.raw(&self.0);
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<State, CodecError> {
        let state = State(input.array(of)?);
        // The name becomes part of a path and of a catalog key.
        let name = state.name();
        let is_plain = !name.is_empty()
            && name
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
        (is_plain && state.is_logical())
            .then_some(state)
            .ok_or(CodecError::Malformed(of))
    }
}

#[cfg(test)]
impl State {
    pub(crate) fn example(name: &str, restart_lsn: u64, is_persistent: bool) -> State {
        let mut state = [0; STATE_BYTES];
        state[..name.len()].copy_from_slice(name.as_bytes());
        (state[DATABASE], state[PERSISTENCY]) = (5, u8::from(!is_persistent));
        state[RESTART_LSN..][..8].copy_from_slice(&restart_lsn.to_le_bytes());
        State(state)
    }
}
