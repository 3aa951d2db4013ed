import { expect, test } from "bun:test";
import type { ContainerSpec } from "../../../../ports/container-runtime.ts";
import { ociMounts } from "./mounts.ts";
import { idRange } from "../security/id-ranges.ts";
import { ociConfig, type ConfigInput } from "./oci-config.ts";

const spec: ContainerSpec = {
  id: "web-0",
  labels: {},
  layers: ["/layers/1"],
  args: ["/bin/true"],
  env: [],
  workingDirectory: "",
  user: "",
  hostname: "web-0",
  cpuMillis: 0,
  memoryBytes: 0,
};

function config(changes: Partial<ContainerSpec>, others: Partial<ConfigInput> = {}): object {
  return ociConfig({
    spec: { ...spec, ...changes },
    mounts: changes.mounts ?? [],
    imageVolumes: [],
    root: "/containers/web-0/merged",
    user: { uid: 0, gid: 0, additionalGids: [] },
    cgroup: "/muster/1/web-0",
    capabilities: ["CAP_CHOWN"],
    rlimits: [],
    devices: [],
    pidsMax: 4_096,
    filesMax: 4_096,
    oomScoreAdj: 0,
    hasSwapLimit: true,
    missingCgroupFeatures: [],
    thermalCounters: ["/sys/devices/system/cpu/cpu0/thermal_throttle"],
    files: [],
    sandbox: undefined,
    idRange: undefined,
    canRecurseReadOnly: true,
    sharesKernel: true,
    appArmorProfile: undefined,
    ...others,
  });
}

test("limits set the CPU quota and shares, memory, pids, and swap if the kernel accounts for it", () => {
  const limits = { cpuMillis: 250, memoryBytes: 1_000_000, pids: 7 };
  expect(config(limits)).toMatchObject({
    linux: {
      resources: {
        cpu: { quota: 25_000, period: 100_000, shares: 256 },
        memory: { limit: 1_000_000, swap: 1_000_000 },
        pids: { limit: 7 },
      },
    },
  });
  expect(JSON.stringify(config(limits, { hasSwapLimit: false }))).not.toContain('"swap"');
});

test.each([
  ["memory", ["swap", "memory"]],
  ["cpu", ["shares", "quota", "period"]],
  ["cpu-quota", ["quota", "period"]],
  ["pids", ["pids"]],
] as const)("without the cgroup feature %s, only its limits are left out", (feature, absent) => {
  const limits = { cpuMillis: 250, memoryBytes: 1_000_000, pids: 7 };
  const text = JSON.stringify(config(limits, { missingCgroupFeatures: [feature] }));
  const keys = ["swap", "memory", "shares", "quota", "period", "pids"];
  expect(keys.filter((key) => !text.includes(`"${key}":`))).toEqual([...absent]);
});

test("CPU shares follow the reservation, and the quota follows the limit", () => {
  const cpuOf = (changes: Partial<ContainerSpec>): unknown =>
    Reflect.get(Object(Reflect.get(Object(Reflect.get(config(changes), "linux")), "resources")), "cpu");
  expect(cpuOf({ cpuMillis: 2_000, reservedCpuMillis: 250 })).toEqual({
    quota: 200_000,
    period: 100_000,
    shares: 256,
  });
  expect(cpuOf({ cpuMillis: 2_000, reservedCpuMillis: 0 })).toEqual({ quota: 200_000, period: 100_000 });
  expect(cpuOf({ reservedCpuMillis: 250 })).toEqual({ shares: 256 });
});

test("without limits, only the node's default pids limit is set", () => {
  const { linux } = { linux: undefined, ...config({}) };
  expect(linux).toMatchObject({ resources: { pids: { limit: 4_096 } } });
  expect(JSON.stringify(linux)).not.toContain('"memory":{');
  expect(JSON.stringify(linux)).not.toContain('"quota"');
});

test("the defaults are secure, and the spec can override them", () => {
  expect(config({})).toMatchObject({
    root: { readonly: false },
    process: {
      noNewPrivileges: true,
      cwd: "/",
      capabilities: { bounding: ["CAP_CHOWN"] },
      rlimits: [{ type: "RLIMIT_NOFILE", soft: 1_024, hard: 4_096 }],
    },
    linux: {
      maskedPaths: expect.arrayContaining([
        ...["/proc/kcore", "/sys/firmware", "/sys/devices/system/cpu/cpu0/thermal_throttle"],
      ]),
      readonlyPaths: expect.arrayContaining(["/proc/sys"]),
      sysctl: { "net.ipv4.ip_unprivileged_port_start": "0" },
    },
  });
  expect(config({ readOnlyRoot: true, allowNewPrivileges: true })).toMatchObject({
    root: { readonly: true },
    process: { noNewPrivileges: false },
  });
});

test("a container joins its sandbox's namespaces and /dev/shm", () => {
  const sandbox = { ipcNamespace: "/s/ipc", sharedMemory: "/s/shm" };
  const made = config({ networkNamespace: "/run/netns/web-0" }, { sandbox });
  expect(made).toMatchObject({
    linux: {
      namespaces: expect.arrayContaining([
        { type: "ipc", path: "/s/ipc" },
        { type: "network", path: "/run/netns/web-0" },
        { type: "pid" },
        { type: "cgroup" },
      ]),
    },
    mounts: expect.arrayContaining([expect.objectContaining({ destination: "/dev/shm", source: "/s/shm" })]),
  });
});

test("a user namespace maps IDs, sets no sysctls and bind-mounts /sys", () => {
  const range = idRange(1_073_741_824);
  const made = () => config({ networkNamespace: "/run/netns/web-0" }, { idRange: range });
  expect(JSON.stringify(made())).not.toContain('"sysctl":');
  expect(made()).toMatchObject({
    linux: {
      uidMappings: [{ containerID: 0, hostID: 1_073_741_824, size: 65_536 }],
      maskedPaths: expect.arrayContaining(["/sys/class/net"]),
    },
    mounts: expect.arrayContaining([expect.objectContaining({ destination: "/sys", type: "bind" })]),
  });
});

test("a terminal gets a default TERM unless the environment sets one", () => {
  const environment = (env: readonly string[], terminal: boolean) =>
    config({ env, ...(terminal ? { terminal } : {}) });
  const withType = (type: string) => ({ process: { env: expect.arrayContaining([`TERM=${type}`]) } });
  expect(environment([], true)).toMatchObject(withType("xterm-256color"));
  expect(environment(["TERM=dumb"], true)).toMatchObject(withType("dumb"));
  expect(JSON.stringify(environment(["TERM=dumb"], true))).not.toContain("xterm");
  expect(JSON.stringify(environment([], false))).not.toContain("TERM=");
});

test("user mounts follow the system mounts, parents first, and replace a system mount at the same path", () => {
  const mounts = ociMounts({
    mounts: [
      { kind: "tmpfs", target: "/a/b/c", sizeBytes: 0 },
      { kind: "tmpfs", target: "/a", sizeBytes: 4_096 },
      { kind: "tmpfs", target: "/dev/shm", sizeBytes: 8_192 },
    ],
    imageVolumes: [
      { kind: "bind", source: "/containers/web-0/merged/var/x", target: "/var/x", readOnly: false },
    ],
    files: [{ path: "/etc/hosts", source: "/containers/web-0/hosts", isReadOnly: false }],
    sharedMemory: undefined,
    canRecurseReadOnly: true,
    sharesKernel: true,
    isNetworkForeign: false,
    isIpcForeign: false,
  });
  const targets = mounts.map(({ destination }) => destination);
  expect(targets.slice(-5)).toEqual(["/var/x", "/a", "/dev/shm", "/etc/hosts", "/a/b/c"]);
  expect(mounts.filter(({ destination }) => destination === "/dev/shm")).toEqual([
    expect.objectContaining({ options: expect.arrayContaining(["size=8192"]) }),
  ]);
});

test("a read-only bind mount is recursively read-only if the runtime and kernel support it", () => {
  const options = (canRecurseReadOnly: boolean) =>
    JSON.stringify(
      config(
        { mounts: [{ kind: "bind", source: "/", target: "/all", readOnly: true }] },
        { canRecurseReadOnly },
      ),
    );
  expect(options(true)).toContain('"ro","rro"');
  expect(options(false)).not.toContain('"rro"');
});
