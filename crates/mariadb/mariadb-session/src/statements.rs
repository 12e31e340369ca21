//! The parameter types in a request to execute a prepared statement. A client sends them only when they change.
//!
//! Source: sql_prepare.cc (`mysqld_stmt_execute`, `mysqld_stmt_bulk_execute`, `setup_conversion_functions`) of MariaDB 10.11.

use crate::packet::{self, HEADER_BYTES, PAYLOAD_BYTES_MAX, command};
use crate::profile::Statement;

/// The places of the statement's ID and of the flags in a packet.
pub(crate) const ID_AT: usize = HEADER_BYTES + 1;
pub(crate) const FLAGS_AT: usize = ID_AT + 4;
/// The ID that stands for the statement that was prepared last.
pub(crate) const LAST_PREPARED: u32 = u32::MAX;
/// `STMT_BULK_FLAG_CLIENT_SEND_TYPES`.
const BULK_HAS_TYPES: u8 = 128;

/// Where a request has its types, or would have them.
struct Place {
    flag_at: usize,
    flag: u8,
    types_at: usize,
    has_types: bool,
}

impl Statement {
    fn place(&self, request: &[u8]) -> Option<Place> {
        let after_nulls = FLAGS_AT + 5 + usize::from(self.parameters_count).div_ceil(8);
        let (flag_at, flag, mask, types_at) = match *request.get(HEADER_BYTES)? {
            command::EXECUTE => (after_nulls, 1, u8::MAX, after_nulls + 1),
            command::BULK_EXECUTE => (FLAGS_AT, BULK_HAS_TYPES, BULK_HAS_TYPES, FLAGS_AT + 2),
            _ => return None,
        };
        (self.parameters_count != 0 && types_at <= request.len()).then(|| Place {
            flag_at,
            flag,
            types_at,
            has_types: request[flag_at] & mask != 0,
        })
    }

    /// Remembers the types in a request, and returns whether they have changed.
    pub(crate) fn note_types(&mut self, request: &[u8]) -> bool {
        let place = self.place(request).filter(|place| place.has_types);
        let types = place.and_then(|place| request[place.types_at..].get(..2 * usize::from(self.parameters_count)));
        let Some(types) = types.filter(|types| *types != self.types) else {
            return false;
        };
        (self.types, self.server_has_types) = (types.to_vec(), false);
        true
    }

    /// Adds the types to a request if the server lacks them. Returns `false` if they do not fit in the packet.
    pub(crate) fn supply_types(&mut self, request: &mut Vec<u8>) -> bool {
        let Some(place) = self.place(request) else { return true };
        if std::mem::replace(&mut self.server_has_types, true) || place.has_types || self.types.is_empty() {
            return true;
        }
        request[place.flag_at] |= place.flag;
        request.splice(place.types_at..place.types_at, self.types.iter().copied());
        let count = request.len() - HEADER_BYTES;
        packet::set_payload_bytes(request, count);
        count < PAYLOAD_BYTES_MAX
    }
}
