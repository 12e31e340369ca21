//! Decides where daemons run and which instance is the writer.
