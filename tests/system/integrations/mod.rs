//! Models, Lambda functions and S3 from SQL. Every service is a server of the test, on loopback.

mod aws_ml;
mod aws_s3;
mod gateway;
mod local_models;
