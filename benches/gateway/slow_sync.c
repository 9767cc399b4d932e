// A preloaded library. While the file SWITCH exists, each fsync and fdatasync takes at least SYNC_NS. See disk.py.

#define _GNU_SOURCE
#include <errno.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const long SECOND_NS = 1000000000;

static int slowed(long call, int fd) {
    if (access(SWITCH, F_OK) != 0) return (int)syscall(call, fd);
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_nsec += SYNC_NS;
    end.tv_sec += end.tv_nsec / SECOND_NS;
    end.tv_nsec %= SECOND_NS;
    int result = (int)syscall(call, fd);
    // PostgreSQL's processes signal each other.
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) continue;
    return result;
}

int fsync(int fd) { return slowed(SYS_fsync, fd); }

int fdatasync(int fd) { return slowed(SYS_fdatasync, fd); }
