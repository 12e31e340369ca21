//! The models for embeddings and sentiment that run on the database's own host.
