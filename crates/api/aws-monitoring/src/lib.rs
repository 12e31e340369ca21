//! Translates the CloudWatch, Performance Insights and SNS APIs to the typed operations.
//!
//! It also keeps the IAM roles and log groups that configurations create for monitoring. Those are records without an effect.

pub mod cloudwatch;
pub mod log_groups;
pub mod performance_insights;
pub mod roles;
pub mod sns;
