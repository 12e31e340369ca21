//! Operations on database load and its cost.

mod cost;
mod load;

pub use cost::{ClusterCost, Cost, CostReport, GetCost, QueryCost, StorageType, Usage};
pub use load::{Dimension, GetLoad, GetQueryText, Load, LoadGroup, LoadOrder, QueryStatistics};

operations! {
    /// An operation on database load and its cost.
    InsightRequest {
        Query GetLoad -> Load;
        Query GetQueryText -> Option<String>;
        Query GetCost -> CostReport;
    }
}
