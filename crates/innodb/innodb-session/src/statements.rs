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
    /// Query attributes follow the parameters.
    has_attributes: bool,
}

impl Statement {
    /// A client that `has_names` sends the number of parameters and attributes, and a name after each type.
    fn place(&self, request: &[u8], has_names: bool) -> Option<Place> {
        let mut rest = request.get(FLAGS_AT + 5..).unwrap_or_default();
        let count = match has_names {
            true => packet::take_number(&mut rest).filter(|count| *count <= usize::from(u16::MAX))?,
            false => self.parameters_count.into(),
        };
        let after_nulls = (request.len() - rest.len()).max(FLAGS_AT + 5) + count.div_ceil(8);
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
            has_attributes: count != usize::from(self.parameters_count),
        })
    }

    /// Remembers the types in a request, and returns whether they have changed.
    pub(crate) fn note_types(&mut self, request: &[u8], has_names: bool) -> bool {
        let place = self.place(request, has_names).filter(|place| place.has_types);
        let Some(mut rest) = place.map(|place| &request[place.types_at..]) else {
            return false;
        };
        let mut types = Vec::with_capacity(self.types.len());
        for _ in 0..self.parameters_count {
            match rest.split_off(..2) {
                Some(one) if !has_names || packet::take_string(&mut rest).is_some() => types.extend_from_slice(one),
                _ => return false,
            }
        }
        let has_changed = types != self.types;
        if has_changed {
            (self.types, self.server_has_types) = (types, false);
        }
        has_changed
    }

    /// Adds the types to a request if the server lacks them. Returns `false` if they do not fit in the packet, or those of attributes are missing.
    pub(crate) fn supply_types(&mut self, request: &mut Vec<u8>, has_names: bool) -> bool {
        let Some(place) = self.place(request, has_names) else {
            return true;
        };
        if std::mem::replace(&mut self.server_has_types, true) || place.has_types || self.types.is_empty() {
            return true;
        }
        request[place.flag_at] |= place.flag;
        let types = self
            .types
            .chunks(2)
            .flat_map(|one| one.iter().copied().chain(has_names.then_some(0)));
        request.splice(place.types_at..place.types_at, types);
        let count = request.len() - HEADER_BYTES;
        packet::set_payload_bytes(request, count);
        count < PAYLOAD_BYTES_MAX && !place.has_attributes
    }
}
