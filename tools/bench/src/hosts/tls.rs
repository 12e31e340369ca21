//! Estimates the cost of TLS between hosts. It cannot be turned off, so the cipher is timed on as much traffic as a load has caused.

use std::time::Instant;

use anyhow::{Context, Result, anyhow};
use harness::hosts::Host;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use crate::machine::CpuTimes;

/// Runs a load, and describes the share of its CPU time that encryption takes.
pub fn estimate(hosts: &[Host], load: impl FnOnce() -> Result<()>) -> Result<String> {
    let before = (sent(hosts, "packets")?, sent(hosts, "bytes")?);
    let (cpu, began) = (CpuTimes::read()?, Instant::now());
    load()?;
    let cores = std::thread::available_parallelism()?.get() as f64;
    let busy_seconds = cpu.shares_since()?.0 * began.elapsed().as_secs_f64() * cores;
    let (packets, bytes) = (sent(hosts, "packets")? - before.0, sent(hosts, "bytes")? - before.1);
    let size = bytes.checked_div(packets).context("the hosts have sent nothing")?;
    let seconds = cipher_seconds(packets, size).map_err(|error| anyhow!("AES-256-GCM: {error}"))?;
    Ok(format!(
        "TLS between hosts cannot be turned off, so its cost is an estimate. While 8 clients committed, the hosts exchanged {packets} \
         packets of {size} bytes on average. Encrypting and decrypting as many records of that size with AES-256-GCM takes {:.2}% of \
         the CPU time that the machine used. This omits the framing and copying of records.",
        100.0 * seconds / busy_seconds
    ))
}

/// The packets or bytes that have passed the hosts' delay lines, which see exactly the traffic between hosts.
fn sent(hosts: &[Host], unit: &str) -> Result<u64> {
    let of_host = |host: &Host| {
        let links: serde_json::Value = serde_json::from_str(&host.shell("ip -json -statistics link show delay")?)?;
        links[0]["stats64"]["tx"][unit]
            .as_u64()
            .context("the counters of the delay line")
    };
    hosts.iter().map(of_host).sum()
}

fn cipher_seconds(records_count: u64, record_bytes: u64) -> Result<f64, ring::error::Unspecified> {
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[0; 32])?);
    let nonce = || Nonce::assume_unique_for_key([0; 12]);
    let began = Instant::now();
    for _ in 0..records_count {
        let mut record = vec![0; record_bytes as usize];
        key.seal_in_place_append_tag(nonce(), Aad::from([0; 5]), &mut record)?;
        key.open_in_place(nonce(), Aad::from([0; 5]), &mut record)?;
    }
    Ok(began.elapsed().as_secs_f64())
}
