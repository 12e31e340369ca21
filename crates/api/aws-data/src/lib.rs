//! The RDS Data API, which runs SQL over HTTP.
