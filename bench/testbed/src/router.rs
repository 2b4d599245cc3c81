//! Forwards IPv4 packets between the hosts through their uplinks, and after a fixed delay.
//!
//! It runs in user space because many virtual machines' kernels lack netem.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Read, Write};
use std::num::NonZeroU64;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use crate::host::{OFFLOAD_HEADER_BYTES, SUBNET};
use crate::link::{LinkFaults, Uplink};

/// With offloads, several segments travel as one packet.
const PACKET_BYTES_MAX: usize = OFFLOAD_HEADER_BYTES + 64 * 1024;
/// Further packets are dropped, as by a real router.
const QUEUE_PACKETS_MAX: usize = 65_536;
/// A real network does not slow down when the hosts are busy.
const PRIORITY: i32 = -20;

struct Packet<'a> {
    due: Instant,
    destination: &'a File,
    bytes: Vec<u8>,
}

/// Makes the calling thread wake up on time.
pub fn prioritize() -> io::Result<()> {
    if let Err(error) = rustix::process::setpriority_process(None, PRIORITY) {
        eprintln!("cannot raise the testbed's priority, so load adds to the delay: {error}");
    }
    Ok(rustix::thread::set_current_timer_slack(NonZeroU64::new(1))?)
}

/// Routes until a device fails. `devices[n - 1]` belongs to host `n`.
pub fn run(
    devices: &[File],
    delay: Duration,
    faults: &OnceLock<LinkFaults>,
) -> io::Result<Infallible> {
    prioritize()?;
    let mut polled: Vec<_> = devices.iter().map(|it| PollFd::new(it, PollFlags::IN)).collect();
    let mut queue = VecDeque::<Packet<'_>>::new();
    let mut links: Vec<_> = (0..devices.len()).map(Uplink::new).collect();
    let mut buffer = [0; PACKET_BYTES_MAX];
    loop {
        let wait = queue.front().map(|next| next.due.saturating_duration_since(Instant::now()));
        match poll(&mut polled, wait.and_then(|wait| Timespec::try_from(wait).ok()).as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let faults = faults.get().copied().unwrap_or_default();
        let hosts = devices.iter().zip(&mut links).zip(&polled);
        for ((mut device, link), _) in hosts.filter(|(_, polled)| !polled.revents().is_empty()) {
            while let Ok(len) = device.read(&mut buffer) {
                let destination = destination(&buffer[..len], devices);
                if let Some(destination) = destination.filter(|_| queue.len() < QUEUE_PACKETS_MAX)
                    && let Some(sent) =
                        link.send(len - OFFLOAD_HEADER_BYTES, Instant::now(), faults)
                {
                    let (due, bytes) = (sent + delay, buffer[..len].to_vec());
                    let place = queue.partition_point(|queued| queued.due <= due);
                    queue.insert(place, Packet { due, destination, bytes });
                }
            }
        }
        while let Some(mut packet) = queue.pop_front_if(|next| next.due <= Instant::now()) {
            packet.destination.write_all(&packet.bytes)?;
        }
    }
}

fn destination<'a>(packet: &[u8], devices: &'a [File]) -> Option<&'a File> {
    let packet = packet.get(OFFLOAD_HEADER_BYTES..)?;
    let (host, subnet) = packet.get(16..20)?.split_last()?;
    let is_routed = packet[0] >> 4 == 4 && subnet == SUBNET;
    devices.get(usize::from(*host).checked_sub(1)?).filter(|_| is_routed)
}
