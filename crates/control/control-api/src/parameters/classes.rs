//! Aurora's instance classes, and the memory of each.

use serde::Serialize;

/// Sizes with their memory in GiB.
type Sizes = &'static [(&'static str, u64)];

const BURSTABLE: Sizes = &[("small", 2), ("medium", 4), ("large", 8)];
const MEMORY_OPTIMIZED: Sizes = &[
    ("large", 16),
    ("xlarge", 32),
    ("2xlarge", 64),
    ("4xlarge", 128),
    ("8xlarge", 256),
    ("12xlarge", 384),
    ("16xlarge", 512),
    ("24xlarge", 768),
];
/// Families, their sizes, and a factor for the memory of these.
const FAMILIES: [(&[&str], Sizes, u64); 3] = [
    (&["t3", "t4g"], BURSTABLE, 1),
    (&["r5", "r6g", "r6i", "r7g", "r7i", "r8g"], MEMORY_OPTIMIZED, 1),
    (&["x2g"], MEMORY_OPTIMIZED, 2),
];

/// A named amount of memory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct InstanceClass {
    /// Such as `db.r6g.large`.
    pub name: String,
    /// The memory from which buffers and caches are sized, if the host has that much.
    pub memory_bytes: u64,
}

impl InstanceClass {
    /// Every class.
    pub fn all() -> impl Iterator<Item = InstanceClass> {
        FAMILIES.into_iter().flat_map(|(families, sizes, factor)| {
            families.iter().flat_map(move |family| {
                sizes.iter().map(move |(size, gibibytes)| InstanceClass {
                    name: format!("db.{family}.{size}"),
                    memory_bytes: (factor * gibibytes) << 30,
                })
            })
        })
    }

    /// The class of this name.
    pub fn named(name: &str) -> Option<InstanceClass> {
        InstanceClass::all().find(|class| class.name == name)
    }
}
