/**
 * Gathers facts about this machine. Changes nothing, because all probes run in temporary namespaces or
 * directories.
 */
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { release } from "node:os";
import { hasUnifiedRoot } from "../linux/cgroup-root.ts";
import { initPrograms } from "../linux/init-programs.ts";
import { inspectDisk } from "./disk.ts";
import { causeOf } from "./finding.ts";
import { findPortUses, gatherNetwork, type NetworkOptions } from "./gather-network.ts";
import type { MachineFacts } from "./machine-facts.ts";
import { cannotRunCode, tryProgram } from "./try-program.ts";

export interface GatherOptions extends NetworkOptions {
  readonly port: number;
  readonly missingCgroupFeatures: MachineFacts["missingCgroupFeatures"];
}

const versioned = [
  ...["runc", "crun", "runsc", "conmon", "nft", "ip"],
  ...["wg", "wireguard-go", "apparmor_parser"],
  ...initPrograms,
];
export async function gatherFacts(options: GatherOptions): Promise<MachineFacts> {
  const isRoot = process.getuid?.() === 0;
  const [programs, network, portUses, disk, time] = await Promise.all([
    programVersions(),
    gatherNetwork(options),
    findPortUses(options.port),
    inspectDisk(options.dataDirectory, isRoot),
    timeSyncStatus(),
  ]);
  return {
    userId: process.getuid?.() ?? -1,
    capabilities: BigInt(`0x${fieldOf(text("/proc/self/status"), "CapEff") || "0"}`),
    kernelRelease: release(),
    osRelease: text("/etc/os-release"),
    namespaces: readdirSync("/proc/self/ns"),
    hasOverlay: hasFileSystem("overlay"),
    hasIpv6: existsSync("/proc/sys/net/ipv6/conf/all/forwarding"),
    hasSeccomp: fieldOf(text("/proc/self/status"), "Seccomp") !== "",
    hasAppArmor: text("/sys/module/apparmor/parameters/enabled").startsWith("Y"),
    userNamespacesMax: existsSync("/proc/self/ns/user")
      ? Number(text("/proc/sys/user/max_user_namespaces").trim() || "0")
      : undefined,
    cgroups: controlGroups(text("/proc/self/mounts"), text("/sys/fs/cgroup/cgroup.controllers")),
    missingCgroupFeatures: options.missingCgroupFeatures,
    ...programs,
    ...network,
    ...options.agent,
    forwarding: {
      ipv4: text("/proc/sys/net/ipv4/ip_forward").trim() === "1",
      ipv6: text("/proc/sys/net/ipv6/conf/all/forwarding").trim() === "1",
    },
    port: options.port,
    portUses,
    disk,
    time,
    openFilesMax: Number(/^Max open files\s+\S+\s+(\d+)/m.exec(text("/proc/self/limits"))?.[1] ?? 0),
  };
}

/** Parses /proc/self/mounts and the root `cgroup.controllers` file of cgroup v2. */
export function controlGroups(mounts: string, rootControllers: string): MachineFacts["cgroups"] {
  const fields = mounts.split("\n").map((line) => line.split(" "));
  const v1 = fields.flatMap(([, , type, options = ""]) => (type === "cgroup" ? options.split(",") : []));
  const hasV2 = fields.some(([, , type]) => type === "cgroup2");
  if (v1.length > 0 && !hasUnifiedRoot(mounts))
    return { version: hasV2 ? "hybrid" : "v1", controllers: v1.filter(isController) };
  if (!hasV2) return undefined;
  return { version: "v2", controllers: rootControllers.trim().split(/\s+/).filter(isController) };
}

const controllerNames: ReadonlySet<string> = new Set([
  "cpu",
  "cpuset",
  "memory",
  "pids",
  "io",
  "blkio",
  "devices",
  "freezer",
]);

function isController(name: string): boolean {
  return controllerNames.has(name);
}

async function programVersions(): Promise<Pick<MachineFacts, "programs" | "brokenPrograms">> {
  const programs = new Map<string, string>();
  const brokenPrograms = new Map<string, string>();
  for (const name of versioned) {
    const result = await tryProgram([name, name === "ip" ? "-V" : "--version"]);
    if (result === undefined) continue;
    programs.set(name, result.out.split("\n")[0]?.trim() || `${name}, unknown version`);
    // A lower code may only mean that the program lacks the option, as BusyBox's `ip` does.
    if (result.exitCode >= cannotRunCode) brokenPrograms.set(name, causeOf(result));
  }
  return { programs, brokenPrograms };
}

/** Returns whether the file system is loaded, or available as a module that loads on first use. */
function hasFileSystem(name: string): boolean {
  if (new RegExp(`\\b${name}$`, "m").test(text("/proc/filesystems"))) return true;
  const modules = `/lib/modules/${release()}`;
  return ["modules.dep", "modules.builtin"].some((file) =>
    text(`${modules}/${file}`).includes(`/${name}.ko`),
  );
}

const clockPrograms = ["chronyd", "ntpd", "ntpsec", "systemd-timesyn", "openntpd"];

async function timeSyncStatus(): Promise<MachineFacts["time"]> {
  const result = await tryProgram(["timedatectl", "show", "--property", "NTPSynchronized", "--value"]);
  if (result?.out.trim() === "yes") return "synchronized";
  if (existsSync("/run/systemd/timesync/synchronized")) return "synchronized";
  const names = readdirSync("/proc")
    .filter((pid) => /^\d+$/.test(pid))
    .map((pid) => text(`/proc/${pid}/comm`).trim());
  return names.some((name) => clockPrograms.includes(name)) ? "kept" : "alone";
}

function fieldOf(status: string, name: string): string {
  return new RegExp(`^${name}:\\s*(\\S+)`, "m").exec(status)?.[1] ?? "";
}

/** Returns the file's content, or an empty string if it is missing or unreadable. */
function text(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
