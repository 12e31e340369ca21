//! The state of the buffer pool. The library answers each connection with one report, and runs no SQL for it.

/// Where the library listens, in an instance's folder.
pub const SOCKET: &str = "sockets/memory";

/// A report. Its numbers have 32 bits, so none makes a size in bytes overflow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Report {
    /// All pages of the buffer pool.
    pub total_pages: u32,
    /// Those that hold data.
    pub data_pages: u32,
    /// Those that are unused. The remaining ones hold row locks and the adaptive hash index.
    pub free_pages: u32,
    /// The number of client sessions.
    pub sessions: u32,
}

impl Report {
    /// The bytes that are sent.
    pub fn encode(self) -> [[u8; 4]; 4] {
        [self.total_pages, self.data_pages, self.free_pages, self.sessions].map(u32::to_le_bytes)
    }

    /// Any bytes are a report.
    pub fn decode(words: [[u8; 4]; 4]) -> Report {
        let [total_pages, data_pages, free_pages, sessions] = words.map(u32::from_le_bytes);
        Report {
            total_pages,
            data_pages,
            free_pages,
            sessions,
        }
    }
}
