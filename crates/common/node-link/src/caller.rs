//! Who connects to storage nodes, and how it finds them.
//!
//! What is recorded of a volume names each copy's node together with the address that it had then. Ports change hands, and a
//! copied directory has others than its original has: a link asks for the node by its name, each time anew.

use std::fmt;
use std::sync::Arc;

use crate::credentials::Credentials;

/// Who a caller is, and where it looks nodes up.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Who it is.
    pub credentials: Credentials,
    /// Where nodes listen.
    pub addresses: Addresses,
}

type Find = dyn Fn(&str) -> Option<String> + Send + Sync;

/// Where storage nodes listen now, by their names.
#[derive(Clone, Default)]
pub struct Addresses {
    find: Option<Arc<Find>>,
}

impl Addresses {
    /// `find` knows the address of a node by its name. It is asked before every connection.
    pub fn known_to(find: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> Addresses {
        Addresses {
            find: Some(Arc::new(find)),
        }
    }

    /// The address of a node: what is known now wins over what was recorded once.
    pub fn of(&self, node: &str, recorded: &str) -> String {
        let known = self.find.as_ref().and_then(|find| find(node));
        known.unwrap_or_else(|| recorded.to_owned())
    }
}

impl fmt::Debug for Addresses {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if self.find.is_some() {
            "known by name"
        } else {
            "as recorded"
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_known_now_wins_over_what_was_recorded() {
        let recorded = "127.0.0.1:1";
        assert_eq!(Addresses::default().of("storage-1", recorded), recorded);
        let moved = Addresses::known_to(|node| (node == "storage-1").then(|| "127.0.0.1:2".to_owned()));
        assert_eq!(moved.of("storage-1", recorded), "127.0.0.1:2");
        assert_eq!(moved.of("storage-2", recorded), recorded);
    }
}
