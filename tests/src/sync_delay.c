// Preloaded into a node, this delays each sync by the milliseconds in the file $SYNC_DELAY_FILE.
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static long delay_ms(void) {
    char text[32] = "";
    FILE *file = fopen(getenv("SYNC_DELAY_FILE"), "re");
    if (!file) return 0;
    long ms = fgets(text, sizeof text, file) ? atol(text) : 0;
    fclose(file);
    return ms;
}

// The file is read at every step, so that a test can release a sync that hangs.
static int delayed(long call, int fd) {
    for (long waited_ms = 0; waited_ms < delay_ms(); waited_ms += 100) usleep(100 * 1000);
    return syscall(call, fd);
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }
int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }
