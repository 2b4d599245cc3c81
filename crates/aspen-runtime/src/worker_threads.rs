//! Number of threads of a program's async runtime.

/// Returns the number of async worker threads to start: half the number of cores. Disks and state
/// machines have their own threads, and surplus workers mostly just wake each other.
pub fn worker_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2))
}
