/**
 * The checks of `muster doctor`: evaluates the facts that gather.ts has collected, and reports whether an
 * agent can run on the machine. Does no I/O.
 */
import { initPrograms } from "../linux/init-programs.ts";
import { formatBytes } from "../format/bytes.ts";
import { formatMissingCgroup } from "../format/resource-warnings.ts";
import { versionBelow } from "../model/program-version.ts";
import { appendCommand, loadModulesCommand, sysctlCommands, withCommands } from "./advice.ts";
import { causeOf, failed, install, ok, warning, type Finding } from "./finding.ts";
import type { DiskFacts, MachineFacts } from "./machine-facts.ts";
import {
  copyLinks,
  forwardFirewall,
  inboundFirewall,
  moduleAdvice,
  connectivity,
  packetFilter,
  tunnel,
} from "./network-findings.ts";
import type { Need } from "./packages.ts";

const kernelMin = [5, 10] as const;
/** conmon has `--full-attach` since 2.0.23, and the start gate needs the FIFO of runc 1.0. */
const versionsMin = { conmon: "2.0.23", runc: "1.0", nft: "0.9.8" } as const;
const capSysAdmin = 21n;
const capNetAdmin = 12n;
const namespacesNeeded = ["net", "mnt", "pid", "ipc", "uts"] as const;
const freeFailedBytes = 512 * 1024 ** 2;
const freeWarningBytes = 5 * 1024 ** 3;
const freeFilesWarning = 20_000;
const openFilesMin = 65_536;

export function examine(facts: MachineFacts): readonly Finding[] {
  return [
    permissions(facts),
    kernel(facts),
    namespaces(facts),
    userNamespaces(facts),
    seccomp(facts),
    appArmor(facts),
    overlay(facts),
    controlGroups(facts),
    runtime(facts),
    required(facts, "conmon", "conmon", "it is needed to monitor containers"),
    init(facts),
    required(facts, "ip", "ip", "it is needed to remove leftover interfaces"),
    packetFilter(facts),
    versions(facts),
    vethPair(facts),
    tunnel(facts),
    encryption(facts),
    ipv6(facts),
    forwarding(facts),
    forwardFirewall(facts),
    inboundFirewall(facts),
    port(facts),
    connectivity(facts),
    copyLinks(facts),
    diskType(facts.disk),
    diskSpace(facts.disk),
    time(facts),
    openFiles(facts),
  ];
}

function permissions({ userId, capabilities }: MachineFacts): Finding {
  if (userId !== 0)
    return failed("user", `user id ${userId}`, "run doctor and the agent as root, for example with sudo");
  const has = (bit: bigint): boolean => (capabilities & (1n << bit)) !== 0n;
  if (!has(capSysAdmin) || !has(capNetAdmin))
    return failed(
      "user",
      "root without CAP_SYS_ADMIN or CAP_NET_ADMIN",
      "run the agent on the machine itself or in a privileged container",
    );
  return ok("user", "root, with the required capabilities");
}

function kernel({ kernelRelease }: MachineFacts): Finding {
  const [major = 0, minor = 0] = kernelRelease.split(".").map((part) => Number.parseInt(part, 10));
  const [needMajor, needMinor] = kernelMin;
  if (major > needMajor || (major === needMajor && minor >= needMinor))
    return ok("kernel", `Linux ${kernelRelease}`);
  return failed(
    "kernel",
    `Linux ${kernelRelease}`,
    `${kernelMin.join(".")} or newer is needed: upgrade the system`,
  );
}

function namespaces(facts: MachineFacts): Finding {
  const missing = namespacesNeeded.filter((name) => !facts.namespaces.includes(name));
  if (missing.length === 0) return ok("namespaces", namespacesNeeded.join(", "));
  return failed(
    "namespaces",
    `the kernel lacks: ${missing.join(", ")}`,
    "use a kernel with CONFIG_NAMESPACES",
  );
}

function userNamespaces({ userNamespacesMax: max }: MachineFacts): Finding {
  if (max !== undefined && max > 0) return ok("user-namespaces", `enabled, up to ${max} namespaces`);
  return warning(
    "user-namespaces",
    max === undefined ? "not supported by the kernel" : "disabled",
    max === undefined
      ? "deployments with userNamespace: true need a kernel with CONFIG_USER_NS"
      : withCommands(
          "to allow deployments with userNamespace: true, run as root",
          sysctlCommands("user.max_user_namespaces=15000"),
        ),
  );
}

function seccomp({ hasSeccomp }: MachineFacts): Finding {
  if (hasSeccomp) return ok("seccomp", "supported by the kernel");
  return warning(
    "seccomp",
    "the kernel cannot filter system calls; containers are less confined",
    "use a kernel with CONFIG_SECCOMP_FILTER",
  );
}

function appArmor(facts: MachineFacts): Finding {
  if (!facts.hasAppArmor) return ok("apparmor", "not in use on this machine");
  if (facts.programs.has("apparmor_parser")) return ok("apparmor", "on; containers get a profile");
  return warning(
    "apparmor",
    "on, but apparmor_parser is not installed: containers run without a profile",
    install(facts, "apparmor"),
  );
}

function overlay(facts: MachineFacts): Finding {
  const { hasOverlay, disk } = facts;
  if (disk.overlay?.exitCode === 0) return ok("overlayfs", `test mount under ${disk.existing} succeeded`);
  if (!hasOverlay)
    return failed(
      "overlayfs",
      "the kernel has no overlay file system and no module for it",
      moduleAdvice(facts, ["overlay"]),
    );
  if (disk.overlay === undefined)
    return warning("overlayfs", "available, but not tested", "run doctor as root");
  if (/no space left|ENOSPC/i.test(disk.overlay.stderr))
    return warning(
      "overlayfs",
      "available, but the disk is too full to test it",
      "free up disk space, and run doctor again",
    );
  return failed(
    "overlayfs",
    `cannot be mounted under ${disk.existing}: ${causeOf(disk.overlay)}`,
    "put the data directory (--data-dir) on ext4, xfs or btrfs",
  );
}

function controlGroups({ cgroups, missingCgroupFeatures }: MachineFacts): Finding {
  if (cgroups === undefined)
    return failed(
      "cgroups",
      "none are mounted",
      withCommands("boot with systemd, or run as root", [
        `mount -t cgroup2 none /sys/fs/cgroup && ${appendCommand("/etc/fstab", ["", "none /sys/fs/cgroup cgroup2 nofail 0 0"])}`,
      ]),
    );
  const { version, controllers } = cgroups;
  // Without this controller, a container could open any device, so runc refuses to start one.
  if (version !== "v2" && !controllers.includes("devices"))
    return failed(
      "cgroups",
      `${version}, without the devices controller`,
      "boot a kernel with CONFIG_CGROUP_DEVICE, or with systemd.unified_cgroup_hierarchy=1",
    );
  const missing = missingCgroupFeatures.map((feature) => formatMissingCgroup("this machine", feature));
  if (missing.length === 0) return ok("cgroups", `${version}: ${controllers.join(", ")}`);
  return warning(
    "cgroups",
    `${version}: ${missing.map(({ what }) => what).join("; ")}`,
    missing.map(({ next }) => next).join("; "),
  );
}

function runtime(facts: MachineFacts): Finding {
  const { programs } = facts;
  const found = ["runc", "crun", "runsc"].flatMap((name) => programs.get(name) ?? []);
  // One runtime may be installed under two names.
  const names = [...new Set(found)].join("; ");
  if (programs.has("runc")) return ok("runtime", names);
  if (programs.has("crun")) return ok("runtime", `${names}; crun is used, because runc is not installed`);
  return failed("runtime", "neither runc nor crun is installed", install(facts, "runtime"));
}

function required(facts: MachineFacts, program: string, need: Need, why: string): Finding {
  const version = facts.programs.get(program);
  if (version !== undefined) return ok(program, version);
  return failed(program, `not installed; ${why}`, install(facts, need));
}

function versions({ programs, brokenPrograms }: MachineFacts): Finding {
  const problems = new Map(
    [...brokenPrograms].map(([name, cause]) => [name, `${name} does not run: ${cause}`]),
  );
  for (const [name, minimum] of Object.entries(versionsMin)) {
    const version = versionBelow(programs.get(name) ?? "", minimum);
    if (version !== undefined) problems.set(name, `${name} ${version} is older than ${minimum}`);
  }
  if (problems.size === 0) return ok("versions", "the installed programs run, and are new enough");
  const needed = [programs.has("runc") ? "runc" : "crun", "conmon", "nft", "ip"];
  const judge = needed.some((name) => problems.has(name)) ? failed : warning;
  return judge(
    "versions",
    [...problems.values()].join("; "),
    `upgrade or reinstall ${[...problems.keys()].join(", ")}`,
  );
}

function init(facts: MachineFacts): Finding {
  const found = initPrograms.find((name) => facts.programs.has(name));
  if (found !== undefined) return ok("init", facts.programs.get(found) ?? found);
  return warning(
    "init",
    "neither catatonit nor tini is installed",
    `deployments with init: true cannot run here; ${install(facts, "catatonit")}`,
  );
}

function vethPair(facts: MachineFacts): Finding {
  if (facts.vethPair === undefined)
    return facts.userId === 0
      ? failed("interfaces", "unshare or ip is not installed", install(facts, "unshare", "ip"))
      : warning("interfaces", "not tested", "run doctor as root");
  if (facts.vethPair.exitCode === 0)
    return ok("interfaces", "created a test veth pair in a temporary network namespace");
  return failed(
    "interfaces",
    `cannot create a veth pair: ${causeOf(facts.vethPair)}`,
    moduleAdvice(facts, ["veth"]),
  );
}

function encryption(facts: MachineFacts): Finding {
  const { wireguard, programs, userId } = facts;
  const plain = "this machine can share a fleet only with --encryption off";
  if (wireguard === undefined && userId !== 0)
    return warning("encryption", "not tested", "run doctor as root");
  if (wireguard?.exitCode === 0)
    return programs.has("wg")
      ? ok("encryption", "WireGuard, in the kernel")
      : warning("encryption", `the program wg is not installed: ${plain}`, install(facts, "wg"));
  const missing = (["wg", "wireguard-go"] as const).filter((name) => !programs.has(name));
  if (missing.length === 0)
    return ok("encryption", "WireGuard through wireguard-go, which is slower than the kernel module");
  return warning(
    "encryption",
    `the kernel has no WireGuard: ${plain}`,
    `for slower encryption without the module, ${install(facts, ...missing)}; otherwise, ${moduleAdvice(facts, ["wireguard"])}`,
  );
}

function ipv6({ hasIpv6 }: MachineFacts): Finding {
  if (hasIpv6) return ok("ipv6", "in the kernel; the machine does not need an IPv6 address");
  return failed(
    "ipv6",
    "disabled in the kernel",
    withCommands("remove ipv6.disable=1 from the kernel's command line and reboot, or run as root", [
      loadModulesCommand(["ipv6"]),
    ]),
  );
}

function forwarding({ forwarding: { ipv4, ipv6: v6 }, unroutedPackets, userId }: MachineFacts): Finding {
  const check = "forwarding";
  const setting = "to route for a VPN or virtual machines, set routing: on in /etc/muster/muster.yaml";
  if (unroutedPackets === 0) return ok(check, `on, only for replicas and containers; ${setting}`);
  if (unroutedPackets !== undefined)
    return warning(
      check,
      `Muster has dropped ${unroutedPackets === 1 ? "a packet" : `${unroutedPackets} packets`} between this machine's networks`,
      `${setting}, and restart the agent`,
    );
  if (!ipv4 || !v6) return ok(check, `the agent will enable it only for replicas and containers; ${setting}`);
  return ok(check, userId === 0 ? "on, and Muster does not limit routing between networks" : "on");
}

function port({ port: number, portUses, agentPid }: MachineFacts): Finding {
  const taken = portUses.find(({ holders }) => !holders.some(({ pid }) => pid === agentPid));
  if (portUses.length === 0) return ok("port", `${number} is free, TCP and UDP`);
  if (taken === undefined) return ok("port", `${number} is used by the agent (pid ${agentPid})`);
  const who = taken.holders.map(({ name, pid }) => `${name} (pid ${pid})`).join(", ");
  return failed(
    "port",
    `${number}/${taken.protocol} is taken by ${who === "" ? "another program" : who}`,
    "stop that program, or give the agent another port with --listen",
  );
}

interface FileSystem {
  readonly name: string;
  readonly problem?: string;
}

/** File systems by their statfs(2) magic number. */
const fileSystems: ReadonlyMap<number, FileSystem> = new Map([
  [0xef53, { name: "ext4" }],
  [0x5846_5342, { name: "xfs" }],
  [0x9123_683e, { name: "btrfs" }],
  [0xf2f5_2010, { name: "f2fs" }],
  [0x2fc1_2fc1, { name: "zfs" }],
  [0x0102_1994, { name: "tmpfs", problem: "it is in memory, so promises and images are lost on reboot" }],
  [0x794c_7630, { name: "overlay", problem: "an overlay cannot be stacked on another overlay" }],
  [0x6969, { name: "nfs", problem: "locks and overlays do not work on it" }],
  [0xff53_4d42, { name: "cifs", problem: "it does not preserve file owners or modes" }],
  [0x4d44, { name: "vfat", problem: "it does not preserve file owners or modes" }],
  [0x6573_5546, { name: "fuse", problem: "overlay support depends on the FUSE driver" }],
]);

function diskType({ path, existing, type, overlay: tried }: DiskFacts): Finding {
  const system = fileSystems.get(type);
  const name = system?.name ?? `a file system of type 0x${type.toString(16)}`;
  const where = path === existing ? path : `${path} (to be created in ${existing})`;
  if (system?.problem === undefined) return ok("file-system", `${name} at ${where}`);
  const judge = type === 0x0102_1994 || tried?.exitCode === 0 ? warning : failed;
  return judge(
    "file-system",
    `${name} at ${where}: ${system.problem}`,
    "choose a --data-dir on ext4, xfs or btrfs",
  );
}

function diskSpace({ existing, freeBytes, totalBytes, freeFiles, totalFiles }: DiskFacts): Finding {
  const space = `${formatBytes(freeBytes)} of ${formatBytes(totalBytes)} free at ${existing}`;
  const advice = "free up disk space, or choose a --data-dir on another disk";
  if (freeBytes < freeFailedBytes) return failed("disk", space, advice);
  if (freeBytes < freeWarningBytes)
    return warning("disk", `${space}, which is enough for only a few images`, advice);
  // Some file systems, such as btrfs, report no inode count.
  if (totalFiles > 0 && freeFiles < freeFilesWarning)
    return warning("disk", `${space}, but only ${freeFiles} free inodes`, advice);
  return ok("disk", space);
}

function time(facts: MachineFacts): Finding {
  if (facts.time === "synchronized") return ok("time", "synchronized");
  if (facts.time === "kept")
    return ok("time", "a time daemon is running, but its synchronization status is unknown");
  return warning(
    "time",
    "no time daemon synchronizes this machine's clock; schedules, tokens and invites need the correct time",
    `start the installed time daemon; if there is none: ${install(facts, "time")}`,
  );
}

function openFiles({ openFilesMax }: MachineFacts): Finding {
  if (openFilesMax >= openFilesMin) return ok("open-files", `at most ${openFilesMax}`);
  return warning(
    "open-files",
    `at most ${openFilesMax} per process, which may be too few for an agent`,
    `run the agent as a service (muster install), which sets LimitNOFILE, or add ulimit -n ${openFilesMin} to the script that starts it`,
  );
}
