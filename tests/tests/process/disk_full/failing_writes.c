// Preloaded into a node, this fails the writes to its states with the error number in the file
// $WRITE_ERROR_FILE, for as long as that file exists.
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int error_for(int fd) {
    char link[32], path[4096] = "", text[16] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) < 0 || !strstr(path, "/state-")) return 0;
    FILE *file = fopen(getenv("WRITE_ERROR_FILE"), "re");
    if (!file) return 0;
    int error = fgets(text, sizeof text, file) ? atoi(text) : 0;
    fclose(file);
    return error;
}

ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t offset) {
    int error = error_for(fd);
    if (!error) return syscall(SYS_pwrite64, fd, bytes, count, offset);
    errno = error;
    return -1;
}

ssize_t pwrite(int fd, const void *bytes, size_t count, off_t offset) {
    return pwrite64(fd, bytes, count, offset);
}
