// A preloaded library that delays fsync and fdatasync while a file named after the process exists. See slow_sync.rs.

#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static const useconds_t SLOW_US = 200000;
static const useconds_t POLL_US = 20000;

static int is_set(const char *state) {
    const char *dir = getenv("SLOW_SYNC_DIR");
    char path[PATH_MAX];
    if (dir == NULL) return 0;
    snprintf(path, sizeof path, "%s/%d.%s", dir, (int)getpid(), state);
    return access(path, F_OK) == 0;
}

static int delayed(long call, int fd) {
    if (is_set("slow")) usleep(SLOW_US);
    while (is_set("hung")) usleep(POLL_US);
    return (int)syscall(call, fd);
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }

int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }
