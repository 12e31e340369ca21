//! What the services of the API process share: the action table and the typed operations.
