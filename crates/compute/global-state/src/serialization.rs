//! The JSON forms of the types of `units`.

/// An epoch is a number.
pub(crate) mod epoch {
    use serde::{Deserialize, Deserializer, Serializer};
    use units::Epoch;

    pub(crate) fn serialize<S: Serializer>(value: &Epoch, output: S) -> Result<S::Ok, S::Error> {
        output.serialize_u64(value.raw())
    }

    pub(crate) fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<Epoch, D::Error> {
        u64::deserialize(input).map(Epoch::from_raw)
    }
}

/// LSNs and identities are strings.
pub(crate) mod text {
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<T: Display, S: Serializer>(value: &T, output: S) -> Result<S::Ok, S::Error> {
        output.collect_str(value)
    }

    pub(crate) fn deserialize<'a, T: FromStr<Err: Display>, D: Deserializer<'a>>(input: D) -> Result<T, D::Error> {
        String::deserialize(input)?.parse().map_err(serde::de::Error::custom)
    }
}
