//! Storage nodes, zones, repair and rebalancing.

mod acknowledgements;
mod bounded;
mod bulk_writes;
mod fleet;
mod freed_space;
mod full_disk;
mod groups;
mod losses;
mod rebalancing;
mod rescue;
mod scrub;
mod storage_nodes;
mod stranded_node;
mod tail_segments;
