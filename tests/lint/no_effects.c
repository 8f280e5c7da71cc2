/* Runs a program until its first effect: no_effects PROGRAM ARGUMENT...
 *
 * The program can read files and write to its standard streams. The kernel ends it with SIGSYS at
 * any other system call, so it cannot change a file, open a socket, start a process or wait. */
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define RETURN(action) BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_##action)
#define ALLOW(call) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_##call, 0, 1), RETURN(ALLOW)

/* clang-format off */
static const struct sock_filter rules[] = {
    LOAD(nr),
    ALLOW(execve), ALLOW(exit_group), ALLOW(brk), ALLOW(mmap), ALLOW(munmap), ALLOW(mremap),
    ALLOW(mprotect), ALLOW(madvise), ALLOW(futex), ALLOW(set_tid_address), ALLOW(set_robust_list),
    ALLOW(rseq), ALLOW(prlimit64), ALLOW(prctl), ALLOW(umask), ALLOW(sigaltstack),
    ALLOW(rt_sigaction), ALLOW(rt_sigprocmask), ALLOW(getrandom), ALLOW(clock_gettime),
    ALLOW(clock_getres), ALLOW(uname), ALLOW(sysinfo), ALLOW(sched_getaffinity), ALLOW(getpid),
    ALLOW(gettid), ALLOW(getuid), ALLOW(geteuid), ALLOW(getgid), ALLOW(getegid), ALLOW(getcwd),
    ALLOW(read), ALLOW(pread64), ALLOW(write), ALLOW(writev), ALLOW(lseek), ALLOW(close),
    ALLOW(fcntl), ALLOW(ioctl), ALLOW(fstat), ALLOW(newfstatat), ALLOW(statx), ALLOW(faccessat),
    ALLOW(readlinkat), ALLOW(getdents64), ALLOW(pipe2), ALLOW(eventfd2), ALLOW(epoll_create1),
    ALLOW(epoll_ctl),
#ifdef __x86_64__
    ALLOW(arch_prctl), ALLOW(access), ALLOW(readlink),
#endif
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_openat, 0, 3),
    LOAD(args[2]),
    BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, O_WRONLY | O_RDWR | O_CREAT | O_TRUNC, 1, 0),
    RETURN(ALLOW),
    RETURN(KILL_PROCESS),
};
/* clang-format on */

int main(int argc, char **argv) {
    const struct sock_fprog filter = {sizeof(rules) / sizeof(*rules), (struct sock_filter *) rules};

    if (argc > 1 && setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0}) == 0 &&
        prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
        prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0)
        execv(argv[1], argv + 1);
    perror("no_effects");
    return 127;
}
