/**
 * The system calls allowed in every container, grouped by subject: those that Docker's default seccomp
 * profile allows without a capability. A runtime skips names that its libseccomp or the architecture lacks.
 */

const files = `
  access cachestat chdir chmod chown close close_range copy_file_range creat dup dup2 dup3 faccessat
  faccessat2 fadvise64 fallocate fchdir fchmod fchmodat fchmodat2 fchown fchownat fcntl fdatasync fgetxattr
  flistxattr flock fremovexattr fsetxattr fstat fstatfs fsync ftruncate futimesat getcwd getdents getdents64
  getxattr getxattrat ioctl lchown lgetxattr link linkat listmount listxattr listxattrat llistxattr
  lremovexattr lseek lsetxattr lstat mkdir mkdirat mknod mknodat name_to_handle_at newfstatat open openat
  openat2 pread64 preadv preadv2 pwrite64 pwritev pwritev2 read readahead readlink readlinkat readv
  removexattr removexattrat rename renameat renameat2 rmdir sendfile setxattr setxattrat splice stat statfs
  statmount statx symlink symlinkat sync sync_file_range syncfs tee truncate umask unlink unlinkat utime
  utimensat utimes vmsplice write writev`;

const polling = `
  epoll_create epoll_create1 epoll_ctl epoll_ctl_old epoll_pwait epoll_pwait2 epoll_wait epoll_wait_old
  fanotify_mark inotify_add_watch inotify_init inotify_init1 inotify_rm_watch io_cancel io_destroy
  io_getevents io_pgetevents io_setup io_submit poll ppoll pselect6 select`;

const network = `
  accept accept4 bind connect getpeername getsockname getsockopt listen recvfrom recvmmsg recvmsg sendmmsg
  sendmsg sendto setsockopt shutdown socketpair`;

const ipc = `
  eventfd eventfd2 futex futex_requeue futex_wait futex_waitv futex_wake get_robust_list mq_getsetattr
  mq_notify mq_open mq_timedreceive mq_timedsend mq_unlink msgctl msgget msgrcv msgsnd pipe pipe2 semctl
  semget semop semtimedop set_robust_list shmat shmctl shmdt shmget`;

const memory = `
  brk madvise map_shadow_stack membarrier memfd_create memfd_secret mincore mlock mlock2 mlockall mmap
  mprotect mremap mseal msync munlock munlockall munmap pkey_alloc pkey_free pkey_mprotect remap_file_pages`;

const processes = `
  execve execveat exit exit_group fork get_thread_area getcpu getpgid getpgrp getpid getppid getpriority
  getrandom getrlimit getrusage getsid gettid ioprio_get ioprio_set pidfd_open prctl prlimit64
  process_mrelease process_vm_readv process_vm_writev ptrace rseq sched_get_priority_max
  sched_get_priority_min sched_getaffinity sched_getattr sched_getparam sched_getscheduler
  sched_rr_get_interval sched_setaffinity sched_setattr sched_setparam sched_setscheduler sched_yield
  set_thread_area set_tid_address setpgid setpriority setrlimit setsid sysinfo uname uretprobe vfork wait4
  waitid`;

const identity = `
  capget capset getegid geteuid getgid getgroups getresgid getresuid getuid landlock_add_rule
  landlock_create_ruleset landlock_restrict_self seccomp setfsgid setfsuid setgid setgroups setregid
  setresgid setresuid setreuid setuid`;

const signals = `
  kill pause pidfd_send_signal restart_syscall rt_sigaction rt_sigpending rt_sigprocmask rt_sigqueueinfo
  rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_tgsigqueueinfo sigaltstack signalfd signalfd4 tgkill tkill`;

const time = `
  adjtimex alarm clock_adjtime clock_getres clock_gettime clock_nanosleep getitimer gettimeofday nanosleep
  setitimer time timer_create timer_delete timer_getoverrun timer_gettime timer_settime timerfd_create
  timerfd_gettime timerfd_settime times`;

const thirtyTwoBit = `
  _llseek _newselect chown32 clock_adjtime64 clock_getres_time64 clock_gettime64 clock_nanosleep_time64
  fadvise64_64 fchown32 fcntl64 fstat64 fstatat64 fstatfs64 ftruncate64 futex_time64 getegid32 geteuid32
  getgid32 getgroups32 getresgid32 getresuid32 getuid32 io_pgetevents_time64 ipc lchown32 lstat64 mmap2
  mq_timedreceive_time64 mq_timedsend_time64 ppoll_time64 pselect6_time64 recv recvmmsg_time64
  rt_sigtimedwait_time64 sched_rr_get_interval_time64 semtimedop_time64 send sendfile64 setfsgid32
  setfsuid32 setgid32 setgroups32 setregid32 setresgid32 setresuid32 setreuid32 setuid32 sigprocmask
  sigreturn socketcall stat64 statfs64 timer_gettime64 timer_settime64 timerfd_gettime64 timerfd_settime64
  truncate64 ugetrlimit utimensat_time64 waitpid`;

export const ordinaryCalls: readonly string[] = [
  files,
  polling,
  network,
  ipc,
  memory,
  processes,
  identity,
  signals,
  time,
  thirtyTwoBit,
].flatMap((names) => names.trim().split(/\s+/));
