//! The API process, which serves the AWS APIs and the console over HTTPS.

mod background;
