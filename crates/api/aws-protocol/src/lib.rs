//! The wire protocols of the AWS APIs: shapes, encodings and Signature Version 4.
