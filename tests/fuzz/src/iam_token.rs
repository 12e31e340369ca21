//! IAM authentication tokens. The seeds are valid tokens that botocore has generated.

use sigv4::token::{Target, UncheckedToken};

const SAMPLES: &str = include_str!("../../../crates/common/sigv4/samples/botocore-tokens.txt");

/// No input is valid for another host, port or user than botocore has signed.
pub(crate) fn verify(data: &[u8]) {
    if let Some(accepted) = target(&String::from_utf8_lossy(data)) {
        assert!(
            SAMPLES.lines().filter_map(target).any(|signed| signed == accepted),
            "{accepted:?}"
        );
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    SAMPLES.lines().map(Vec::from).collect()
}

fn target(text: &str) -> Option<Target> {
    UncheckedToken::parse(text)?.verify("secret", Default::default()).ok()
}
