//! The CPU share that belongs to a capacity.

use control_api::scaling::Acu;

/// The ratio of a general-purpose host, which has 4 GiB for each CPU.
const CPUS_PER_ACU_MIN: f64 = 0.5;

/// The CPUs of one ACU. An instance with all of its host's memory can use all of its CPUs.
pub fn cpus_per_acu(host_cpus: f64, host_memory: Acu) -> f64 {
    (host_cpus / f64::from(host_memory.max(Acu::MIN))).max(CPUS_PER_ACU_MIN)
}

/// The CPUs that a server with this capacity may use.
pub fn cpus_of(acu: Acu, host_cpus: f64, host_memory: Acu) -> f64 {
    (f64::from(acu) * cpus_per_acu(host_cpus, host_memory)).min(host_cpus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_follows_the_host_and_never_exceeds_it() {
        let cpus = |steps, host_cpus| cpus_of(Acu::from_steps(steps), host_cpus, Acu::from_steps(32));
        assert_eq!([cpus(1, 4.0), cpus(32, 4.0)], [0.25, 4.0]);
        assert_eq!([cpus(1, 64.0), cpus(32, 64.0)], [2.0, 64.0]);
    }
}
