//! Whether work that can wait would take a CPU from other work.

use std::sync::LazyLock;

/// Whether as many other threads want to run just now as there are CPUs; also if that cannot be told.
pub fn is_every_processor_taken() -> bool {
    static PROCESSORS_COUNT: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(0, usize::from));
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    running_count(&load).is_none_or(|running| *PROCESSORS_COUNT < running)
}

/// The threads that run or want to, with the one that asks.
fn running_count(load: &str) -> Option<usize> {
    load.split([' ', '/']).nth(3)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::running_count;

    #[test]
    fn the_running_threads_stand_behind_the_averages() {
        assert_eq!(running_count("0.52 1.58 12.59 3/411 28601\n"), Some(3));
        assert_eq!(running_count(""), None);
    }
}
