//! The state of the buffer pool, and a few counters. The library answers each connection with one report, and runs no SQL for it.

/// Where the library listens, in an instance's folder.
pub const SOCKET: &str = "sockets/memory";

/// An encoded report.
pub type Words = [[u8; 8]; 6];

/// A report. Its numbers of pages have 32 bits, so none makes a size in bytes overflow.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Report {
    /// All pages of the buffer pool.
    pub total_pages: u32,
    /// Those that hold data.
    pub data_pages: u32,
    /// Those that are unused. The remaining ones hold row locks and the adaptive hash index.
    pub free_pages: u32,
    /// The number of client sessions.
    pub sessions: u32,
    /// The commits that have released their locks before they were durable.
    pub early_commits_count: u64,
    /// The times that a session has waited for such a commit of another one.
    pub early_waits_count: u64,
}

impl Report {
    /// The bytes that are sent.
    pub fn encode(self) -> Words {
        [
            self.total_pages.into(),
            self.data_pages.into(),
            self.free_pages.into(),
            self.sessions.into(),
            self.early_commits_count,
            self.early_waits_count,
        ]
        .map(u64::to_le_bytes)
    }

    /// Any bytes are a report.
    pub fn decode(words: Words) -> Report {
        let [narrow @ .., early_commits_count, early_waits_count] = words.map(u64::from_le_bytes);
        let [total_pages, data_pages, free_pages, sessions] = narrow.map(|word| word as u32);
        Report {
            total_pages,
            data_pages,
            free_pages,
            sessions,
            early_commits_count,
            early_waits_count,
        }
    }
}
