//! Delays every `fsync` and `fdatasync` of a program, and no other system call.
//!
//! A seccomp filter suspends the calling thread until a supervisor lets it continue. This also
//! works for Go programs, which bypass libc. `strace --seccomp-bpf` is no substitute: it stops a
//! thread at every system call until that thread's first sync.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::os::fd::{AsFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use libc::{seccomp_notif, seccomp_notif_resp, sock_filter};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

const NOTIF_RECV: Opcode = opcode::read_write::<seccomp_notif>(b'!', 0);
const NOTIF_SEND: Opcode = opcode::read_write::<seccomp_notif_resp>(b'!', 1);

/// Replaces this process with `program`, after starting its supervisor.
pub fn exec(delay_us: &str, program: &mut Command) -> io::Result<Infallible> {
    let mut supervisor = Command::new(std::env::current_exe()?);
    // Its own process group, so that it outlives the syncs of a shutdown after Ctrl-C.
    supervisor.args(["supervise", delay_us]).stdout(Stdio::null()).process_group(0);
    let (sender, receiver) = mpsc::sync_channel::<OwnedFd>(1);
    // This thread does not get the filter. A supervisor that inherited it would never see its last
    // user exit.
    let starter = std::thread::spawn(move || {
        supervisor.stdin(receiver.recv().map_err(io::Error::other)?).spawn().map(drop)
    });
    sender.send(install_filter()?).map_err(io::Error::other)?;
    starter.join().map_err(|_| io::Error::other("the supervisor did not start"))??;
    Err(program.exec())
}

/// Returns the descriptor that reports the syncs of this thread and its descendants.
fn install_filter() -> io::Result<OwnedFd> {
    let instruction = |code: u32, k: u32, jt: u8| sock_filter { code: code as u16, jt, jf: 0, k };
    let jump_if_equal = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;
    let mut filter = [
        // The number of the system call is at offset 0.
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        instruction(jump_if_equal, libc::SYS_fsync as u32, 2),
        instruction(jump_if_equal, libc::SYS_fdatasync as u32, 1),
        instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
        instruction(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0),
    ];
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
    // A signal must not restart the delay, and the filter must not turn on CPU mitigations.
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER
        | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
        | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    let mode = libc::SECCOMP_SET_MODE_FILTER;
    // SAFETY: the program and its instructions outlive the call, which copies them.
    match unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) } {
        // SAFETY: the call has returned a new descriptor.
        listener @ 0.. => Ok(unsafe { OwnedFd::from_raw_fd(listener as RawFd) }),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Lets each sync continue after `delay`, until the program has exited.
pub fn supervise(listener: &impl AsFd, delay: Duration) -> io::Result<()> {
    crate::router::prioritize()?;
    let mut polled = [PollFd::new(listener, PollFlags::IN)];
    // One entry for each suspended thread.
    let mut queue = VecDeque::<(Instant, u64)>::new();
    loop {
        let wait = queue.front().map(|(due, _)| due.saturating_duration_since(Instant::now()));
        match poll(&mut polled, wait.and_then(|wait| Timespec::try_from(wait).ok()).as_ref()) {
            Ok(_) if polled[0].revents().contains(PollFlags::HUP) => return Ok(()),
            Ok(0) | Err(Errno::INTR) => {}
            Ok(_) => queue.extend(receive(listener)?.map(|id| (Instant::now() + delay, id))),
            Err(error) => return Err(error.into()),
        }
        while let Some((_, id)) = queue.pop_front_if(|(due, _)| *due <= Instant::now()) {
            resume(listener, id)?;
        }
    }
}

/// Returns the id of a suspended sync, or `None` if its thread has been interrupted.
fn receive(listener: &impl AsFd) -> io::Result<Option<u64>> {
    // SAFETY: the structure holds only integers, and the kernel requires it to be zeroed.
    let mut call: seccomp_notif = unsafe { std::mem::zeroed() };
    // SAFETY: the opcode takes this structure.
    match unsafe { ioctl(listener, Updater::<NOTIF_RECV, _>::new(&mut call)) } {
        Ok(()) => Ok(Some(call.id)),
        Err(Errno::NOENT | Errno::INTR) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn resume(listener: &impl AsFd, id: u64) -> io::Result<()> {
    let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
    let mut response = seccomp_notif_resp { id, val: 0, error: 0, flags };
    // SAFETY: the opcode takes this structure.
    match unsafe { ioctl(listener, Updater::<NOTIF_SEND, _>::new(&mut response)) } {
        // The thread may have been killed.
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
