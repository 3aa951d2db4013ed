/** The translation of a bundle's OCI config into Docker's container config, so that both confine alike. */
import { readFileSync, realpathSync } from "node:fs";
import * as v from "valibot";
import { devicePartsOf } from "../../../model/container/device.ts";
import { isWithin } from "../../../model/container/tree-path.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import type { NewContainer } from "../monitored/container-kind.ts";
import { badSpec } from "../monitored/runtime-failure.ts";
import type { OciMount } from "../oci/config/mounts.ts";
import { isMountTree } from "../oci/mounts/staging.ts";
import { hangingTargetsOf } from "../monitored/bundle/hanging-mounts.ts";

const texts = v.array(v.string());
const numbers = v.optional(v.record(v.string(), v.number()), {});

export const processSchema = v.object({
  terminal: v.boolean(),
  user: v.object({ uid: v.number(), gid: v.number(), additionalGids: v.array(v.number()) }),
  args: texts,
  env: texts,
  cwd: v.string(),
  capabilities: v.object({ bounding: texts }),
  rlimits: v.array(v.object({ type: v.string(), soft: v.number(), hard: v.number() })),
  noNewPrivileges: v.boolean(),
  apparmorProfile: v.optional(v.string(), "unconfined"),
  oomScoreAdj: v.number(),
});

const configSchema = v.object({
  root: v.object({ readonly: v.boolean() }),
  process: processSchema,
  mounts: v.array(
    v.object({ destination: v.string(), type: v.string(), source: v.string(), options: texts }),
  ),
  linux: v.object({
    namespaces: v.array(v.object({ type: v.string(), path: v.optional(v.string()) })),
    resources: v.object({ pids: numbers, cpu: numbers, memory: numbers }),
    sysctl: v.record(v.string(), v.string()),
    maskedPaths: v.optional(texts),
    readonlyPaths: v.optional(texts),
    seccomp: v.optional(v.looseObject({ syscalls: v.array(v.looseObject({ names: texts })) })),
  }),
});

export type BundleConfig = v.InferOutput<typeof configSchema>;

export function readConfig(path: string): BundleConfig {
  return v.parse(configSchema, JSON.parse(readFileSync(path, "utf8")));
}

export interface DockerSettings {
  readonly image: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly cgroupParent: string;
}

interface ContainerSettings extends DockerSettings {
  /** Docker's ID of the helper container. */
  readonly helper: string;
  readonly apiVersion: number;
  readonly logBytes: number;
}

/** The API version of Docker 25, from which a read-only bind mount includes its submounts. */
const recursiveReadOnlySince = 44;
const newCapabilitiesSince = 42;
const notImplemented = 38;

/** Returns the body of the create request. Explicit settings override the defaults in daemon.json. */
export function containerConfig(
  { spec }: NewContainer,
  { root, process, mounts, linux }: BundleConfig,
  settings: ContainerSettings,
): object {
  const { cpu, memory, pids } = linux.resources;
  const mode = (type: string, own: string): string =>
    linux.namespaces.some((one) => one.type === type) ? own : "host";
  const binds = mounts.filter(({ type }) => type === "bind");
  const problem = binds
    .map((mount) => bindProblem(mount, spec, settings.apiVersion))
    .find((one) => one !== undefined);
  if (problem !== undefined) throw badSpec(spec.id, problem);
  const limit = (value: number): number => (Number.isSafeInteger(value) ? value : -1);
  return {
    Image: settings.image,
    Labels: settings.labels,
    Cmd: process.args,
    Env: process.env,
    WorkingDir: process.cwd,
    User: `${process.user.uid}:${process.user.gid}`,
    Tty: process.terminal,
    OpenStdin: spec.stdin === true,
    StdinOnce: spec.hasOneCaller === true,
    // A container that joins the helper's network gets the helper's host name.
    Hostname: mode("network", "") === "host" ? spec.hostname : "",
    HostConfig: {
      // Another default could weaken the confinement. NVIDIA's runtime adds the devices that a variable names.
      Runtime: "runc",
      NetworkMode: mode("network", `container:${settings.helper}`),
      IpcMode: mode("ipc", `container:${settings.helper}`),
      PidMode: mode("pid", ""),
      CgroupnsMode: "private",
      UsernsMode: "host",
      Init: false,
      CgroupParent: settings.cgroupParent,
      LogConfig: {
        Type: "local",
        Config: {
          "max-size": String(settings.logBytes),
          "max-file": "2",
          compress: "false",
          mode: "blocking",
        },
      },
      ReadonlyRootfs: root.readonly,
      Mounts: binds.map(bindMount),
      Tmpfs: Object.fromEntries(
        mounts
          .filter(({ type, destination }) => type === "tmpfs" && destination !== "/dev")
          .map(({ destination, options }) => [destination, options.join()]),
      ),
      Devices: spec.devices?.map(devicePartsOf).map(({ source, target, access }) => ({
        PathOnHost: source,
        PathInContainer: target,
        CgroupPermissions: access,
      })),
      Privileged: spec.privileged === true,
      CapDrop: ["ALL"],
      CapAdd: addedCapabilities(spec, process.capabilities.bounding, settings.apiVersion),
      GroupAdd: process.user.additionalGids.map(String),
      SecurityOpt: [
        `no-new-privileges=${process.noNewPrivileges}`,
        `seccomp=${seccompProfile(linux.seccomp)}`,
        `apparmor=${process.apparmorProfile}`,
        // Muster's volumes and files have no SELinux labels for containers.
        "label=disable",
      ],
      MaskedPaths: linux.maskedPaths,
      ReadonlyPaths: linux.readonlyPaths,
      Sysctls: linux.sysctl,
      Ulimits: process.rlimits.map(({ type, soft, hard }) => ({
        Name: type.replace("RLIMIT_", "").toLowerCase(),
        Soft: limit(soft),
        Hard: limit(hard),
      })),
      OomScoreAdj: process.oomScoreAdj,
      PidsLimit: pids["limit"],
      Memory: memory["limit"],
      MemorySwap: memory["swap"],
      CpuShares: cpu["shares"],
      CpuQuota: cpu["quota"],
      CpuPeriod: cpu["period"],
    },
  };
}

/** Docker 20.10 refuses the capabilities of Linux 5.8 and later, so "all capabilities" must omit them. */
function addedCapabilities(
  { privileged, capabilities }: ContainerSpec,
  granted: readonly string[],
  apiVersion: number,
): readonly string[] {
  const wantsAll = privileged === true || capabilities?.add.includes("ALL") === true;
  if (!wantsAll || apiVersion >= newCapabilitiesSince) return granted;
  return granted.filter((name) => !["CAP_PERFMON", "CAP_BPF", "CAP_CHECKPOINT_RESTORE"].includes(name));
}

function bindMount({ source, destination, options }: OciMount): object {
  return {
    Type: "bind",
    Source: source,
    Target: destination,
    // An assembled tree is already read-only, and Docker would extend the flag to the writable mounts in it.
    ReadOnly: options.includes("ro") && !isMountTree(source),
    BindOptions: { Propagation: options.find((option) => option === "rshared" || option === "rslave") },
  };
}

function bindProblem(
  { source, destination, options }: OciMount,
  spec: NewContainer["spec"],
  apiVersion: number,
): string | undefined {
  // Docker would resolve these paths in a directory that other containers can change (oci/mounts/nested.ts).
  if (destination === "/etc")
    return "Docker mounts its own files in /etc, so /etc cannot be a mount: mount a path below it, or use another runtime";
  if (
    spec.mounts?.some((one) => one.kind === "bind" && one.isUntrusted === true && one.target === destination)
  )
    return `Docker cannot mount ${destination} with nosuid and nodev: use another runtime`;
  if (
    apiVersion < recursiveReadOnlySince &&
    options.includes("rro") &&
    hasWritableSubmount(hangingTargetsOf(spec).includes(destination) ? source : realpathSync(source))
  )
    return `Docker before version 25 cannot make the mounts below ${source} read-only: upgrade Docker, or use another runtime`;
  return undefined;
}

function hasWritableSubmount(path: string): boolean {
  const escaped = path.replaceAll(
    /[ \t\n\\]/g,
    (one) => `\\${one.charCodeAt(0).toString(8).padStart(3, "0")}`,
  );
  return readFileSync("/proc/self/mounts", "utf8")
    .split("\n")
    .some((line) => {
      const [, point = "", , options = ""] = line.split(" ");
      return options.startsWith("rw") && point !== escaped && isWithin(point, escaped);
    });
}

/** Docker 20.10 ignores `defaultErrnoRet`, but C libraries fall back from clone3 only after ENOSYS. */
function seccompProfile(filter: BundleConfig["linux"]["seccomp"]): string {
  if (filter === undefined) return "unconfined";
  const hasRule = filter.syscalls.some(({ names }) => names.includes("clone3"));
  const rule = { names: ["clone3"], action: "SCMP_ACT_ERRNO", errnoRet: notImplemented };
  return JSON.stringify({ ...filter, syscalls: hasRule ? filter.syscalls : [...filter.syscalls, rule] });
}
