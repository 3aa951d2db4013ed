/**
 * A snapshot of everything that an agent creates on a lab machine, as the kernel lists it, for comparing
 * before and after.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Fleet } from "./fleet.ts";

export interface MachineState {
  readonly cgroups: readonly string[];
  readonly mounts: readonly string[];
  readonly links: readonly string[];
  readonly addresses: readonly string[];
  readonly routes: readonly string[];
  /** Network namespace and container files in the data directory. */
  readonly files: readonly string[];
  readonly rules: readonly string[];
  readonly programs: readonly string[];
}

const filesOfContainers = [
  ...["containers/containers", "containers/exits", "containers/runtime", "containers/sandboxes"],
  ...["network/endpoints", "network/netns"],
];

/** Takes the snapshot. It excludes the agent's own process, log and store. */
export async function stateOf(fleet: Fleet, machine: string): Promise<MachineState> {
  const dataDirectory = fleet.dataDirectory(machine);
  const on = (...words: readonly string[]): Promise<string> => fleet.lab("exec", machine, "--", ...words);
  const mounts = await on("cat", "/proc/mounts");
  return {
    cgroups: cgroupsBelow(`muster-${fleet.name}/${machine}`),
    mounts: lines(mounts).filter((line) => line.includes(dataDirectory)),
    links: lines(await on("ip", "-o", "link")).map((line) => line.split(": ")[1]?.split("@")[0] ?? line),
    // Link-local addresses are skipped. They derive from a random MAC address and change on every boot.
    addresses: lines(await on("ip", "-o", "address", "show", "scope", "global")).map((line) =>
      line.split(/\s+/).slice(1, 4).join(" "),
    ),
    routes: [...lines(await on("ip", "-4", "route")), ...lines(await on("ip", "-6", "route"))],
    files: filesOfContainers.flatMap((name) =>
      namesIn(join(dataDirectory, name)).map((file) => `${name}/${file}`),
    ),
    rules: lines(await on("nft", "list", "ruleset")),
    programs: lines(await on("ps", "-eo", "comm=,args="))
      // One stage of runc is named exe. So are the agent's own children, which exit on their own and are
      // skipped.
      .filter((line) => /^(conmon|runc|exe|sleep|sh)/.test(line) && !/ internal-\w+/.test(line))
      .map((line) => line.split(" ", 1)[0] ?? ""),
  };
}

function lines(text: string): readonly string[] {
  return text
    .split("\n")
    .map((line) => line.trimEnd())
    .filter((line) => line !== "")
    .toSorted();
}

function namesIn(path: string): readonly string[] {
  try {
    return readdirSync(path).toSorted();
  } catch {
    // The directory does not exist yet.
    return [];
  }
}

/** Returns the cgroups below `group` in every hierarchy. */
function cgroupsBelow(group: string): readonly string[] {
  const top = "/sys/fs/cgroup";
  const trees = ["", ...namesIn(top)].map((tree) => join(top, tree, group));
  return [...new Set(trees)].flatMap((path) => groupsIn(path)).toSorted();
}

function groupsIn(path: string): readonly string[] {
  try {
    readFileSync(join(path, "cgroup.procs"));
  } catch {
    return [];
  }
  const below = readdirSync(path, { withFileTypes: true }).filter((entry) => entry.isDirectory());
  return below.flatMap(({ name }) => [join(path, name), ...groupsIn(join(path, name))]);
}
