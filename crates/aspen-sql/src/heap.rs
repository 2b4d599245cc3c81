//! The limit on the memory of queries. SQLite has one only for the whole process, which would fail
//! flushes too, so its allocator counts what each query's thread takes. For any other thread, such
//! as the host application's, it only passes the calls on.
#![allow(unsafe_code, reason = "rusqlite has no interface for SQLite's allocator")]

use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};
use std::ptr;
use std::sync::{Arc, LazyLock, OnceLock};

use aspen_core::runtime::memory::{Budget, MemoryAccount, Permit};
use rusqlite::ffi::{self, sqlite3_mem_methods};

/// What a query's permit covers: a page cache and a sorter.
pub(crate) const PERMIT_BYTES: usize = 16 << 20;

/// More is reserved in steps of this size.
const STEP_BYTES: usize = 1 << 20;

/// What the queries of this process's own clients share. Those of remote clients use the node's
/// account.
static LOCAL_QUERIES: LazyLock<Budget> = LazyLock::new(|| Budget::new(256 << 20));

/// Runs when the program is loaded. The allocator can be set only before SQLite's first use, which
/// may be the host application's.
#[used]
#[cfg_attr(target_vendor = "apple", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_vendor = "apple"), unsafe(link_section = ".init_array"))]
static AT_LOAD: extern "C" fn() = wrap_allocator;

static PARENT: OnceLock<ParentAllocator> = OnceLock::new();

struct ParentAllocator {
    malloc: unsafe extern "C" fn(c_int) -> *mut c_void,
    free: unsafe extern "C" fn(*mut c_void),
    realloc: unsafe extern "C" fn(*mut c_void, c_int) -> *mut c_void,
    size: unsafe extern "C" fn(*mut c_void) -> c_int,
}

thread_local! {
    /// What the query on this thread can allocate without another step, if one is counted.
    static ROOM: Cell<Option<isize>> = const { Cell::new(None) };
    static HEAP: RefCell<Option<Permit>> = const { RefCell::new(None) };
}

/// Counts SQLite's allocations on this thread until it is dropped.
pub(crate) struct CountedHeap(Option<isize>, Option<Permit>);

impl CountedHeap {
    pub(crate) fn new(account: Option<&Arc<MemoryAccount>>) -> Self {
        let budget = account.map_or(&*LOCAL_QUERIES, |account| &account.held);
        let room = ROOM.replace(Some(PERMIT_BYTES.cast_signed()));
        Self(room, HEAP.replace(Some(budget.empty_permit())))
    }
}

impl Drop for CountedHeap {
    fn drop(&mut self) {
        ROOM.set(self.0);
        HEAP.set(self.1.take());
    }
}

/// Counts bytes towards the query on this thread, and returns whether they fit. Negative ones do.
pub(crate) fn charge(bytes: isize) -> bool {
    let Some(mut room) = ROOM.get() else { return true };
    while room < bytes {
        let has_grown = HEAP.with_borrow_mut(|heap| heap.as_mut()?.try_grow(STEP_BYTES, 0).ok());
        if has_grown.is_none() {
            return false;
        }
        room += STEP_BYTES.cast_signed();
        ROOM.set(Some(room));
    }
    ROOM.set(Some(room - bytes));
    true
}

extern "C" fn wrap_allocator() {
    // SAFETY: the struct consists of nullable pointers, and SQLite copies it. A SQLite that is in
    // use already refuses both calls.
    unsafe {
        let mut methods: sqlite3_mem_methods = std::mem::zeroed();
        ffi::sqlite3_config(ffi::SQLITE_CONFIG_GETMALLOC, &raw mut methods);
        let (Some(malloc), Some(free), Some(realloc), Some(size)) =
            (methods.xMalloc, methods.xFree, methods.xRealloc, methods.xSize)
        else {
            return;
        };
        methods.xMalloc = Some(counted_malloc);
        methods.xFree = Some(counted_free);
        methods.xRealloc = Some(counted_realloc);
        PARENT.get_or_init(|| ParentAllocator { malloc, free, realloc, size });
        ffi::sqlite3_config(ffi::SQLITE_CONFIG_MALLOC, &raw const methods);
    }
}

/// Runs an allocation of `bytes` that replaces one of `old_bytes`, if the query has room.
fn allocate(
    old_bytes: c_int,
    bytes: c_int,
    allocate: impl FnOnce() -> *mut c_void,
    size: impl FnOnce(*mut c_void) -> c_int,
) -> *mut c_void {
    if !charge((bytes - old_bytes) as isize) {
        return ptr::null_mut();
    }
    let block = allocate();
    if let Some(room) = ROOM.get() {
        // The parent may have rounded the size up, or failed.
        let taken = if block.is_null() { old_bytes } else { size(block) };
        ROOM.set(Some(room + (bytes - taken) as isize));
    }
    block
}

unsafe extern "C" fn counted_malloc(bytes: c_int) -> *mut c_void {
    let Some(parent) = PARENT.get() else { return ptr::null_mut() };
    // SAFETY: SQLite's argument is passed on, and the block is the parent's.
    unsafe { allocate(0, bytes, || (parent.malloc)(bytes), |block| (parent.size)(block)) }
}

unsafe extern "C" fn counted_realloc(old: *mut c_void, bytes: c_int) -> *mut c_void {
    let Some(parent) = PARENT.get() else { return ptr::null_mut() };
    // SAFETY: as in `counted_malloc`. SQLite never passes a null pointer.
    unsafe {
        let size = |block| (parent.size)(block);
        allocate(size(old), bytes, || (parent.realloc)(old, bytes), size)
    }
}

unsafe extern "C" fn counted_free(block: *mut c_void) {
    let Some(parent) = PARENT.get() else { return };
    // SAFETY: as in `counted_realloc`.
    unsafe {
        ROOM.set(ROOM.get().map(|room| room + (parent.size)(block) as isize));
        (parent.free)(block);
    }
}
