//! A host: a network namespace whose only link is a TUN device.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::process::Command;

use rustix::fs::{Mode, OFlags};
use rustix::ioctl::{IntegerSetter, Opcode, Updater, ioctl, opcode};
use rustix::thread::{UnshareFlags, move_into_link_name_space, unshare_unsafe};

/// Host `n` has the address 10.77.0.n.
pub const SUBNET: [u8; 3] = [10, 77, 0];

const TUNSETIFF: Opcode = opcode::write::<i32>(b'T', 202);
/// `IFF_TUN | IFF_NO_PI | IFF_VNET_HDR`: IP packets behind a header that describes offloads.
const TUN_FLAGS: u16 = 0x5001;
pub const OFFLOAD_HEADER_BYTES: usize = 10;

const TUNSETOFFLOAD: Opcode = opcode::write::<u32>(b'T', 208);
/// `TUN_F_CSUM | TUN_F_TSO4 | TUN_F_USO4 | TUN_F_USO6`: checksums and segmentation are offloaded,
/// as with a real network card. Otherwise the router's cost per packet would bound bulk transfers.
const OFFLOADS: usize = 0x63;
/// `TUN_F_CSUM` alone, so that a faulty link loses and paces single packets, not batches.
const CHECKSUM_OFFLOAD: usize = 0x01;

/// `struct ifreq`, as `TUNSETIFF` uses it.
#[repr(C, align(8))]
struct InterfaceRequest {
    name: [u8; 16],
    flags: u16,
    padding: [u8; 22],
}

/// The namespace exists as long as this value or a process in it.
pub struct Host {
    namespace: File,
    address: Ipv4Addr,
}

impl Host {
    /// Creates a host and its device, and moves the calling thread into it.
    pub fn create(number: u8, has_faults: bool) -> io::Result<(Self, File)> {
        // SAFETY: only unsharing the file descriptor table is unsafe.
        unsafe { unshare_unsafe(UnshareFlags::NEWNET) }?;
        let namespace = File::open("/proc/thread-self/ns/net")?;
        let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let device = File::from(rustix::fs::open("/dev/net/tun", flags, Mode::empty())?);
        let name = *b"tun0\0\0\0\0\0\0\0\0\0\0\0\0";
        let mut request = InterfaceRequest { name, flags: TUN_FLAGS, padding: [0; 22] };
        // SAFETY: the request has the layout of the `struct ifreq` that this opcode takes.
        unsafe { ioctl(&device, Updater::<TUNSETIFF, _>::new(&mut request)) }?;
        let offloads = if has_faults { CHECKSUM_OFFLOAD } else { OFFLOADS };
        // SAFETY: this opcode takes its flags as an integer.
        unsafe { ioctl(&device, IntegerSetter::<TUNSETOFFLOAD>::new_usize(offloads)) }?;
        let address = Ipv4Addr::new(SUBNET[0], SUBNET[1], SUBNET[2], number);
        ip(&format!("address add {address}/24 dev tun0"))?;
        ip("link set tun0 up txqueuelen 10000")?;
        ip("link set lo up")?;
        Ok((Self { namespace, address }, device))
    }

    /// Returns the path that `nsenter --net` takes.
    pub fn namespace_path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.namespace.as_raw_fd())
    }

    /// Opens a socket on this host, and moves the calling thread into it.
    pub fn bind(&self) -> io::Result<UdpSocket> {
        move_into_link_name_space(self.namespace.as_fd(), None)?;
        UdpSocket::bind((self.address, 0))
    }
}

fn ip(arguments: &str) -> io::Result<()> {
    match Command::new("ip").args(arguments.split(' ')).status() {
        Ok(status) if status.success() => Ok(()),
        failed => Err(io::Error::other(format!("`ip {arguments}` failed: {failed:?}"))),
    }
}
