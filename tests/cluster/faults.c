/* A preload library for a broker under test: its disk and its clock are in trouble while these files exist.
 *
 * $SHIM_DIR/full    segment files and the disk's probe cannot grow
 * $SHIM_DIR/slow    every sync, also of the metadata, begins as many milliseconds late as the file has bytes
 * $SHIM_DIR/ahead   the wall clock is a day ahead
 * $SHIM_DIR/behind  the wall clock is a day behind
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(name) *)dlsym(RTLD_NEXT, #name))

/* -1 if the file is not there. */
static off_t size_of(const char *name)
{
    char path[PATH_MAX];
    struct stat file;
    int before = errno;
    snprintf(path, sizeof path, "%s/%s", getenv("SHIM_DIR"), name);
    off_t size = stat(path, &file) == 0 ? file.st_size : -1;
    errno = before;
    return size;
}

static int is_full(int fd)
{
    char link[64], path[PATH_MAX] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (size_of("full") < 0 || readlink(link, path, sizeof path - 1) < 0)
        return 0;
    errno = ENOSPC;
    return strstr(path, "/logs/") && (strstr(path, ".log") || strstr(path, ".probe"));
}

static void linger(void)
{
    for (off_t ms = 0; ms < size_of("slow"); ms += 10)
        usleep(10000);
}

ssize_t pwrite64(int fd, const void *from, size_t n, off64_t at) { return is_full(fd) ? -1 : REAL(pwrite64)(fd, from, n, at); }

ssize_t pwritev64(int fd, const struct iovec *from, int n, off64_t at) { return is_full(fd) ? -1 : REAL(pwritev64)(fd, from, n, at); }

int fdatasync(int fd) { return linger(), REAL(fdatasync)(fd); }

int fsync(int fd) { return linger(), REAL(fsync)(fd); }

int clock_gettime(clockid_t clock, struct timespec *now)
{
    int failed = syscall(SYS_clock_gettime, clock, now);
    if (!failed && clock == CLOCK_REALTIME)
        now->tv_sec += 86400 * ((size_of("ahead") >= 0) - (size_of("behind") >= 0));
    return failed;
}
