/* For LD_PRELOAD: a process binds and connects to other ports than it names, and does not notice.
 * $MOVED_PORTS has pairs of the named and the real address, such as "127.0.0.1:7400=127.0.0.1:20001". Spaces
 * separate the pairs. */
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

enum side { NAMED, REAL };

/* Replaces a port on one side of a pair with that on the other side. */
static void translate(struct sockaddr_in *address, enum side from) {
    const char *rest = getenv("MOVED_PORTS");
    unsigned short pair[2];
    int length;
    while (rest && sscanf(rest, " 127.0.0.1:%hu=127.0.0.1:%hu%n", &pair[NAMED], &pair[REAL], &length) == 2) {
        if (address->sin_port == htons(pair[from])) {
            address->sin_port = htons(pair[!from]);
            return;
        }
        rest += length;
    }
}

static int call_moved(long call, int socket, const struct sockaddr *address, socklen_t length) {
    if (address->sa_family != AF_INET) return syscall(call, socket, address, length);
    struct sockaddr_in moved = *(const struct sockaddr_in *)address;
    translate(&moved, NAMED);
    return syscall(call, socket, &moved, sizeof moved);
}

int bind(int socket, const struct sockaddr *address, socklen_t length) {
    return call_moved(SYS_bind, socket, address, length);
}

int connect(int socket, const struct sockaddr *address, socklen_t length) {
    return call_moved(SYS_connect, socket, address, length);
}

int getsockname(int socket, struct sockaddr *address, socklen_t *length) {
    int result = syscall(SYS_getsockname, socket, address, length);
    if (!result && address->sa_family == AF_INET) translate((struct sockaddr_in *)address, REAL);
    return result;
}
