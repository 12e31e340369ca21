//! Translates the CloudWatch, Performance Insights and SNS APIs to the typed operations.
