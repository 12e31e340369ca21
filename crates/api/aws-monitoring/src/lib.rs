//! Translates the CloudWatch, Performance Insights and SNS APIs to the typed operations.

pub mod cloudwatch;
pub mod performance_insights;
pub mod sns;
