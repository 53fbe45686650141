/* A preload library for the broker under test: a file system that lacks something.
 *
 * SHIM_EXDEV   a deleted topic's folder cannot be renamed, as in a lower layer of overlayfs; each refusal is told on stderr
 * SHIM_ENOLCK  there are no locks, as on some network file systems
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <unistd.h>

int rename(const char *from, const char *to)
{
    if (getenv("SHIM_EXDEV") && strstr(to, ".deleted")) {
        fprintf(stderr, "not renamed: %s\n", from);
        errno = EXDEV;
        return -1;
    }
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int flock(int fd, int operation)
{
    if (getenv("SHIM_ENOLCK")) {
        errno = ENOLCK;
        return -1;
    }
    return (int)syscall(SYS_flock, fd, operation);
}
