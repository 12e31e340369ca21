//! Samples the load of database servers by wait event, query, user and host.
