//! What all operations have in common.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A request, with the type of its result.
pub trait Operation: Sized {
    /// The enum of its area's requests.
    type Area: From<Self>;
    /// What it returns.
    type Output: Serialize + DeserializeOwned;
}

/// Whether an operation changes anything.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// It only reads.
    Query,
    /// It changes something. It has a dry run, takes an idempotency key, and appears in the event log.
    Change,
    /// A change that is recorded step by step, and that the agent completes if its caller dies.
    Job,
}

/// The result of a dry run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// What the request would do, as a phrase in the imperative: "remove reader-1".
    pub action: String,
    /// A sentence that says what would be lost or interrupted. A front end asks for confirmation if there is one.
    pub consequence: Option<String>,
}

impl Plan {
    /// A plan that needs no confirmation.
    pub fn new(action: impl Into<String>) -> Plan {
        Plan {
            action: action.into(),
            consequence: None,
        }
    }

    /// The same plan, which needs confirmation for this reason.
    #[must_use]
    pub fn with_consequence(self, consequence: impl Into<String>) -> Plan {
        let consequence = Some(consequence.into());
        Plan { consequence, ..self }
    }
}

/// Declares the operations of one area as `Effect Request -> Result;`, and the enum of their requests.
macro_rules! operations {
    ($(#[$doc:meta])* $area:ident { $($effect:ident $request:ident -> $output:ty;)* }) => {
        $(#[$doc])*
        #[derive(Clone, serde::Serialize, serde::Deserialize)]
        pub enum $area {
            $(
                #[doc = concat!("See [`", stringify!($request), "`].")]
                $request(Box<$request>),
            )*
        }

        impl $area {
            /// The operation's name and its effect.
            pub fn describe(&self) -> (&'static str, $crate::operation::Effect) {
                match *self {
                    $($area::$request(_) => (stringify!($request), $crate::operation::Effect::$effect),)*
                }
            }
        }

        $(
            impl $crate::operation::Operation for $request {
                type Area = $area;
                type Output = $output;
            }

            impl From<$request> for $area {
                fn from(request: $request) -> $area {
                    $area::$request(Box::new(request))
                }
            }
        )*
    };
}
