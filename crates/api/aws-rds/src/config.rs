//! The limits of DB proxies, which share one record in the metadata store.

/// The DB proxies of a directory.
pub const PROXIES_MAX: usize = 20;
/// The endpoints of one DB proxy, in addition to its default endpoint.
pub const PROXY_ENDPOINTS_MAX: usize = 20;
/// The parameter `Auth` of one DB proxy, as JSON.
pub const PROXY_AUTH_BYTES_MAX: usize = 16 << 10;
