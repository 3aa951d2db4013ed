/**
 * The seccomp filter for containers: an allowlist that matches Docker's default profile. Each granted
 * capability also allows its related system calls. Known calls that are not allowed fail with EPERM. Unknown
 * calls fail with ENOSYS, as on an older kernel, so that a newer C library falls back to an older call.
 */
import { ordinaryCalls } from "./allowed-syscalls.ts";

const allow = "SCMP_ACT_ALLOW";
const refuse = "SCMP_ACT_ERRNO";
const notPermitted = 1;
const notImplemented = 38;

/**
 * Denied regardless of capabilities. Obsolete calls are omitted, because each name slows down container
 * start.
 */
const refused = [
  ...["add_key", "keyctl", "request_key", "io_uring_enter", "io_uring_register", "io_uring_setup"],
  ...["kexec_file_load", "kexec_load", "migrate_pages", "move_pages", "pivot_root"],
  ...["swapoff", "swapon", "userfaultfd"],
];

/** Calls that are allowed if the container has any capability in `openedBy`. */
const gates: readonly { readonly openedBy: readonly string[]; readonly names: readonly string[] }[] = [
  {
    openedBy: ["CAP_SYS_ADMIN"],
    names: [
      ...[
        "fanotify_init",
        "fsconfig",
        "fsmount",
        "fsopen",
        "fspick",
        "lookup_dcookie",
        "mount",
        "mount_setattr",
      ],
      ...["move_mount", "open_tree", "quotactl", "quotactl_fd", "setdomainname", "sethostname", "setns"],
      ...["lsm_get_self_attr", "lsm_list_modules", "lsm_set_self_attr", "umount", "umount2", "unshare"],
    ],
  },
  { openedBy: ["CAP_SYS_ADMIN", "CAP_BPF"], names: ["bpf"] },
  { openedBy: ["CAP_SYS_ADMIN", "CAP_PERFMON"], names: ["perf_event_open"] },
  { openedBy: ["CAP_SYS_ADMIN", "CAP_SYSLOG"], names: ["syslog"] },
  { openedBy: ["CAP_DAC_READ_SEARCH"], names: ["open_by_handle_at"] },
  { openedBy: ["CAP_SYS_BOOT"], names: ["reboot"] },
  { openedBy: ["CAP_SYS_CHROOT"], names: ["chroot"] },
  { openedBy: ["CAP_SYS_MODULE"], names: ["delete_module", "finit_module", "init_module"] },
  {
    openedBy: ["CAP_SYS_NICE"],
    names: ["get_mempolicy", "mbind", "set_mempolicy", "set_mempolicy_home_node"],
  },
  { openedBy: ["CAP_SYS_PACCT"], names: ["acct"] },
  { openedBy: ["CAP_SYS_PTRACE"], names: ["kcmp", "pidfd_getfd", "process_madvise"] },
  { openedBy: ["CAP_SYS_RAWIO"], names: ["ioperm", "iopl"] },
  {
    openedBy: ["CAP_SYS_TIME"],
    names: ["clock_settime", "clock_settime64", "settimeofday", "stime"],
  },
  { openedBy: ["CAP_SYS_TTY_CONFIG"], names: ["vhangup"] },
];

const processors: Readonly<
  Record<string, { readonly architectures: readonly string[]; readonly calls: readonly string[] }>
> = {
  // The x32 ABI is omitted: distributions disable it, and each listed architecture costs libseccomp several
  // milliseconds per container start.
  x64: { architectures: ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86"], calls: ["arch_prctl", "modify_ldt"] },
  arm64: {
    architectures: ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
    calls: [
      "arm_fadvise64_64",
      "arm_sync_file_range",
      "breakpoint",
      "cacheflush",
      "set_tls",
      "sync_file_range2",
    ],
  },
};

/**
 * socket(2) is allowed for the address families up to 45, except obsolete ones such as AF_IPX, the kernel's crypto
 * API AF_ALG (38), and AF_VSOCK (40), which bypasses namespaces. Each family has a rule, because "not 40" could be
 * bypassed with a high bit: seccomp compares all 64 bits, but the kernel uses only the low 32.
 */
const refusedFamilies = new Set([3, 4, 5, 6, 11, 12, 19, 20, 23, 25, 34, 37, 38, 40]);
const families = [...Array(46).keys()].filter((family) => !refusedFamilies.has(family));
/** socketpair(2): AF_UNIX and AF_TIPC. Other families have no pairs, but would still load their module. */
const pairFamilies = [1, 30];
/** personality(2): PER_LINUX and PER_LINUX32, each also with UNAME26, and the value that only queries. */
const personalities = [0, 0x8, 0x2_0000, 0x2_0008, 0xffff_ffff];
/** clone(2): CLONE_NEWNS, NEWCGROUP, NEWUTS, NEWIPC, NEWUSER, NEWPID and NEWNET. */
const namespaceFlags = 0x7e02_0000;
const newUserNamespace = 0x1000_0000;

export interface SeccompRule {
  readonly names: readonly string[];
  readonly action: typeof allow | typeof refuse;
  readonly errnoRet?: number;
  readonly args?: readonly {
    readonly index: 0;
    readonly op: string;
    readonly value: number;
    readonly valueTwo?: number;
  }[];
}

export interface SeccompFilter {
  readonly defaultAction: typeof refuse;
  readonly defaultErrnoRet: number;
  readonly architectures: readonly string[];
  readonly syscalls: readonly SeccompRule[];
}

/** Returns a container's `linux.seccomp`, or undefined on an unsupported architecture. */
export function seccompFilter(
  architecture: string,
  capabilities: readonly string[],
): SeccompFilter | undefined {
  const processor = processors[architecture];
  if (processor === undefined) return undefined;
  const gated = (isOpen: boolean): readonly string[] =>
    gates
      .filter(({ openedBy }) => openedBy.some((one) => capabilities.includes(one)) === isOpen)
      .flatMap(({ names }) => names);
  return {
    defaultAction: refuse,
    defaultErrnoRet: notImplemented,
    architectures: processor.architectures,
    syscalls: [
      ...allowedFor("socket", families),
      ...allowedFor("socketpair", pairFamilies),
      ...allowedFor("personality", personalities),
      ...cloneRules(capabilities),
      { names: [...ordinaryCalls, ...processor.calls, ...gated(true)], action: allow },
      { names: [...refused, ...gated(false)], action: refuse, errnoRet: notPermitted },
    ],
  };
}

function cloneRules(capabilities: readonly string[]): readonly SeccompRule[] {
  if (capabilities.includes("CAP_SYS_ADMIN")) return [{ names: ["clone", "clone3"], action: allow }];
  // seccomp cannot inspect the flags of clone3, which are behind a pointer. clone3 therefore fails with
  // ENOSYS, so that C libraries fall back to clone.
  const masked = (value: number, valueTwo: number): NonNullable<SeccompRule["args"]> => [
    { index: 0, op: "SCMP_CMP_MASKED_EQ", value, valueTwo },
  ];
  return [
    { names: ["clone"], action: allow, args: masked(namespaceFlags, 0) },
    // Sandboxes such as Chromium's try to create a user namespace, and expect EPERM where that is not
    // allowed.
    {
      names: ["clone"],
      action: refuse,
      errnoRet: notPermitted,
      args: masked(newUserNamespace, newUserNamespace),
    },
  ];
}

function allowedFor(name: string, firstArguments: readonly number[]): readonly SeccompRule[] {
  return firstArguments.map((value) => ({
    names: [name],
    action: allow,
    args: [{ index: 0, op: "SCMP_CMP_EQ", value }],
  }));
}
