/* For LD_PRELOAD: holds RocksDB's compactions for as long as the file $HOLD_COMPACTIONS_FILE exists. Flushes continue. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_compaction_output(int file) {
    char thread[16] = "", link[32], path[4096] = "";
    prctl(PR_GET_NAME, thread);
    if (strncmp(thread, "rocksdb:low", strlen("rocksdb:low"))) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, ".sst");
}

int fdatasync(int file) {
    const char *hold = getenv("HOLD_COMPACTIONS_FILE");
    if (hold && is_compaction_output(file)) {
        while (access(hold, F_OK) == 0) usleep(10000);
    }
    return syscall(SYS_fdatasync, file);
}
