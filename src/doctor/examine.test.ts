import { describe, expect, test } from "bun:test";
import { defined } from "../model/assert.ts";
import { examine } from "./examine.ts";
import type { Finding } from "./finding.ts";
import type { MachineFacts } from "./machine-facts.ts";
import { withoutAgent } from "./query-agent.ts";

const fine = { exitCode: 0, out: "", stderr: "" };
const gib = 1024 ** 3;

const healthy: MachineFacts = {
  userId: 0,
  capabilities: (1n << 40n) - 1n,
  kernelRelease: "6.1.0-32-arm64",
  osRelease: "ID=debian\n",
  namespaces: ["cgroup", "ipc", "mnt", "net", "pid", "user", "uts"],
  hasOverlay: true,
  hasIpv6: true,
  hasSeccomp: true,
  hasAppArmor: false,
  userNamespacesMax: 15_000,
  cgroups: { version: "v2", controllers: ["cpu", "io", "memory", "pids"] },
  missingCgroupFeatures: [],
  programs: new Map([
    ["runc", "runc version 1.1.5"],
    ["conmon", "conmon version 2.1.6"],
    ["catatonit", "tini version 0.1.7_catatonit"],
    ["nft", "nftables v1.0.6"],
    ["ip", "ip utility, iproute2-6.1.0"],
    ["wg", "wireguard-tools v1.0.20210914"],
  ]),
  packetFilter: fine,
  vethPair: fine,
  filterModulesLacking: [],
  vxlan: fine,
  wireguard: fine,
  tunnel: { port: 7441, uses: [], conflictingInterfaces: [] },
  closedPorts: [],
  firewall: { ufw: "off", ruleFiles: new Map(), hasSystemd: false },
  ...withoutAgent,
  brokenPrograms: new Map(),
  blockingChains: [],
  forwarding: { ipv4: true, ipv6: true },
  unroutedPackets: 0,
  port: 7440,
  portUses: [],
  disk: {
    path: "/var/lib/muster",
    existing: "/var/lib",
    type: 0xef53,
    freeBytes: 40 * gib,
    totalBytes: 100 * gib,
    freeFiles: 1_000_000,
    totalFiles: 2_000_000,
    overlay: fine,
  },
  time: "synchronized",
  openFilesMax: 1_048_576,
};

function found(check: string, change: Partial<MachineFacts>): Finding {
  const findings = examine({ ...healthy, ...change });
  return defined(
    findings.find((finding) => finding.check === check),
    `a finding about ${check}`,
  );
}

test("encryption is ok with wireguard-go on a kernel without WireGuard", () => {
  const wireguard = { exitCode: 2, out: "", stderr: "Error: Unknown device type.\n" };
  const programs = new Map([...healthy.programs, ["wireguard-go", "/usr/bin/wireguard-go"]]);
  expect(found("encryption", { wireguard, programs }).status).toBe("ok");
  expect(found("encryption", { wireguard }).detail).toContain("only with --encryption off");
});

test("a healthy machine gets no hints", () => {
  const findings = examine(healthy);
  expect(findings.filter(({ status }) => status !== "ok")).toEqual([]);
  expect(findings.filter(({ advice }) => advice !== undefined)).toEqual([]);
  expect(new Set(findings.map(({ check }) => check)).size).toBe(findings.length);
});

describe("hints for a machine that lacks something", () => {
  const without = (...names: readonly string[]) =>
    new Map([...healthy.programs].filter(([name]) => !names.includes(name)));
  const { disk } = healthy;
  const noRoom = { exitCode: 1, out: "", stderr: "ENOSPC: no space left on device, mkdir\n" };
  const nftRefusal = (error: string) => ({
    exitCode: 1,
    out: "",
    stderr: `/dev/stdin:8:1-6: Error: ${error}\nfib daddr type local dnat ip to\n~~~~        ^^^^^\n`,
  });
  const refusal = { exitCode: 1, out: "", stderr: "first line\nmount: wrong fs type\n" };
  const silentNeighbour: MachineFacts["network"] = {
    ...{ node: "1", nodeName: "n1", encryption: "none", mtuBytes: 1_430 },
    ...{ problems: [], repairs: [], heldPorts: [] },
    silent: [{ node: "3", nodeName: "n3", address: "10.0.0.3", port: 7_441, isHeard: true }],
  };
  const cases: readonly [string, string, Partial<MachineFacts>, Finding["status"], string][] = [
    ["a kernel without VXLAN", "tunnel", { vxlan: refusal }, "warning", "modprobe -a vxlan"],
    [
      "another process on the tunnel's port",
      "tunnel",
      {
        tunnel: {
          port: 7441,
          uses: [{ protocol: "udp", holders: [{ name: "nc", pid: 9 }] }],
          conflictingInterfaces: ["cilium_vxlan"],
        },
      },
      "warning",
      "another port",
    ],
    [
      "nftables without a required module",
      "nftables",
      { packetFilter: refusal, filterModulesLacking: ["nft_numgen"] },
      "failed",
      "modprobe -a nft_numgen",
    ],
    [
      "a firewall that blocks incoming traffic",
      "arrivals",
      {
        closedPorts: [
          { protocol: "udp", port: 7441, use: "replicas", chains: ["inet wall in", "ip filter INPUT"] },
        ],
      },
      "warning",
      "nft 'insert rule inet wall in udp dport 7441 accept'\niptables -w -I INPUT -p udp --dport 7441 -j ACCEPT",
    ],
    [
      "ufw",
      "arrivals",
      {
        firewall: { ...healthy.firewall, ufw: "on" },
        closedPorts: [{ protocol: "udp", port: 7441, use: "replicas", chains: ["ip filter INPUT"] }],
      },
      "warning",
      "ufw allow 7441/udp",
    ],
    ["an unresponsive machine", "machines", { network: silentNeighbour }, "warning", "muster net trace"],
    ["a user other than root", "user", { userId: 1000 }, "failed", "sudo"],
    ["root in an unprivileged container", "user", { capabilities: 0xa80425fbn }, "failed", "privileged"],
    ["an old kernel", "kernel", { kernelRelease: "4.18.0-553.el8" }, "failed", "5.10"],
    ["a kernel just below the minimum version", "kernel", { kernelRelease: "5.9.16" }, "failed", "5.10"],
    [
      "a Raspberry Pi without the memory cgroup",
      "cgroups",
      { missingCgroupFeatures: ["memory"] },
      "warning",
      "cgroup_enable=memory",
    ],
    ["no CPU quota", "cgroups", { missingCgroupFeatures: ["cpu-quota"] }, "warning", "CONFIG_CFS_BANDWIDTH"],
    [
      "cgroup v1 without the devices controller",
      "cgroups",
      { cgroups: { version: "v1", controllers: ["cpu", "memory", "pids"] } },
      "failed",
      "CONFIG_CGROUP_DEVICE",
    ],
    ["no cgroups", "cgroups", { cgroups: undefined }, "failed", "/etc/fstab"],
    ["no runc", "runtime", { programs: without("runc") }, "failed", "apt-get install --no-remove runc"],
    ["no conmon", "conmon", { programs: without("conmon") }, "failed", "apt-get install --no-remove conmon"],
    [
      "no catatonit",
      "init",
      { programs: without("catatonit") },
      "warning",
      "apt-get install --no-remove catatonit",
    ],
    [
      "no wg",
      "encryption",
      { programs: without("wg") },
      "warning",
      "apt-get install --no-remove wireguard-tools",
    ],
    [
      "no WireGuard",
      "encryption",
      { wireguard: refusal },
      "warning",
      "apt-get install --no-remove wireguard-go; otherwise",
    ],
    ["no nft", "nftables", { programs: without("nft") }, "failed", "apt-get install --no-remove nftables"],
    ["a kernel without nftables", "nftables", { packetFilter: refusal }, "failed", "modprobe"],
    [
      "a kernel without NAT",
      "nftables",
      { packetFilter: nftRefusal("Could not process rule: No such file or directory") },
      "failed",
      "modprobe",
    ],
    [
      "a kernel without nf_tables",
      "nftables",
      { packetFilter: { ...fine, exitCode: 1, stderr: "netlink: Error: cache initialization failed: x\n" } },
      "failed",
      "modprobe",
    ],
    [
      "an nft that is too old",
      "nftables",
      { packetFilter: nftRefusal("datatype mismatch") },
      "failed",
      "0.9.8",
    ],
    [
      "a kernel without veth",
      "interfaces",
      { vethPair: refusal },
      "failed",
      "'veth' >> /etc/modules-load.d/",
    ],
    [
      "an old conmon",
      "versions",
      { programs: new Map([["conmon", "conmon version 2.0.9"]]) },
      "failed",
      "conmon",
    ],
    [
      "a runc that does not run",
      "versions",
      { brokenPrograms: new Map([["runc", "no libseccomp"]]) },
      "failed",
      "runc",
    ],
    [
      "an optional program that does not run",
      "versions",
      { brokenPrograms: new Map([["runsc", "killed"]]) },
      "warning",
      "runsc",
    ],
    [
      "a blocked copy link",
      "copy-links",
      { copyLinks: [{ from: "n1", to: "n2", usesOverlay: true, passes: false }] },
      "warning",
      "receiving machine",
    ],
    ["no IPv6", "ipv6", { hasIpv6: false }, "failed", "ipv6.disable"],
    [
      "a ufw policy that blocks forwarding",
      "firewall",
      { blockingChains: ["ip filter FORWARD"], firewall: { ...healthy.firewall, ufw: "on" } },
      "warning",
      "ufw route allow in on mstr-+",
    ],
    [
      "an ip6tables chain that blocks forwarding",
      "firewall",
      { blockingChains: ["ip6 filter FORWARD"] },
      "warning",
      "ip6tables -w -I FORWARD",
    ],
    [
      "an nftables chain that blocks forwarding",
      "firewall",
      { blockingChains: ["inet a f"] },
      "warning",
      "nft 'insert rule inet a f iifname",
    ],
    [
      "no overlayfs",
      "overlayfs",
      { hasOverlay: false, disk: { ...disk, overlay: refusal } },
      "failed",
      "'overlay' >> /etc/modules-load.d/",
    ],
    [
      "a file system that does not support overlayfs",
      "overlayfs",
      { disk: { ...disk, overlay: refusal } },
      "failed",
      "ext4",
    ],
    [
      "a disk too full for the overlayfs check",
      "overlayfs",
      { disk: { ...disk, overlay: noRoom } },
      "warning",
      "free up disk space",
    ],
    ["an NFS mount", "file-system", { disk: { ...disk, type: 0x6969, overlay: refusal } }, "failed", "ext4"],
    ["a tmpfs mount", "file-system", { disk: { ...disk, type: 0x0102_1994 } }, "warning", "ext4"],
    [
      "a disk too full for the overlayfs check",
      "disk",
      { disk: { ...disk, freeBytes: 1024 ** 2 } },
      "failed",
      "free up disk space",
    ],
    [
      "a nearly full disk",
      "disk",
      { disk: { ...disk, freeBytes: 2 * gib } },
      "warning",
      "free up disk space",
    ],
    [
      "a disk with few free inodes",
      "disk",
      { disk: { ...disk, freeFiles: 10 } },
      "warning",
      "free up disk space",
    ],
    ["an unsynchronized clock", "time", { time: "alone" }, "warning", "systemd-timesyncd"],
    ["no user namespaces allowed", "user-namespaces", { userNamespacesMax: 0 }, "warning", "/etc/sysctl.d/"],
    ["no user namespaces", "user-namespaces", { userNamespacesMax: undefined }, "warning", "userNamespace"],
    ["no seccomp", "seccomp", { hasSeccomp: false }, "warning", "CONFIG_SECCOMP"],
    ["AppArmor without its tools", "apparmor", { hasAppArmor: true }, "warning", "--no-remove apparmor"],
    ["a low limit on open files", "open-files", { openFilesMax: 1024 }, "warning", "LimitNOFILE"],
  ];
  for (const [name, check, change, status, advice] of cases)
    test(name, () => {
      const finding = found(check, change);
      expect(finding.status).toBe(status);
      expect(finding.advice).toContain(advice);
    });

  test("a failed probe is reported by its error line, or else by its last line", () => {
    expect(found("nftables", { packetFilter: nftRefusal("datatype mismatch: x") }).detail).toEndWith(
      "rules for published ports: datatype mismatch: x",
    );
    expect(found("overlayfs", { disk: { ...disk, overlay: refusal } }).detail).toEndWith(
      "mount: wrong fs type",
    );
  });
});

describe("the agent's port", () => {
  const use = { protocol: "tcp" as const, holders: [{ name: "nginx", pid: 71 }] };

  test("fails the check and names the process if another program holds it", () => {
    const finding = found("port", { portUses: [use] });
    expect(finding.status).toBe("failed");
    expect(finding.detail).toBe("7440/tcp is taken by nginx (pid 71)");
  });

  test("passes the check if the running agent holds it", () => {
    expect(found("port", { portUses: [use], agentPid: 71 })).toMatchObject({ status: "ok" });
  });
});

test("crun is accepted when runc is missing", () => {
  const programs = new Map([...healthy.programs, ["crun", "crun version 1.8.1"] as const]);
  programs.delete("runc");
  expect(found("runtime", { programs })).toMatchObject({
    status: "ok",
    detail: "crun version 1.8.1; crun is used, because runc is not installed",
  });
});

test("checks that need root are reported as warnings for other users", () => {
  const findings = examine({
    ...healthy,
    userId: 1000,
    packetFilter: undefined,
    vethPair: undefined,
    disk: { ...healthy.disk, overlay: undefined },
  });
  const status = Object.fromEntries(findings.map((finding) => [finding.check, finding.status]));
  expect(status).toMatchObject({ nftables: "warning", interfaces: "warning", overlayfs: "warning" });
});

test("the forwarding check names the setting routing, and warns once the guard has dropped packets", () => {
  const found = (change: Partial<MachineFacts>) =>
    examine({ ...healthy, ...change }).find(({ check }) => check === "forwarding");
  const setting = expect.stringContaining("routing: on");
  expect(found({ unroutedPackets: 0 })).toMatchObject({ status: "ok", detail: setting });
  expect(found({ unroutedPackets: 3 })).toMatchObject({ status: "warning", advice: setting });
  expect(found({ unroutedPackets: undefined })?.detail).toContain("does not limit routing");
  const off = { unroutedPackets: undefined, forwarding: { ipv4: false, ipv6: false } };
  expect(found(off)).toMatchObject({ status: "ok", detail: setting });
});
