/**
 * Chooses the parent cgroup for a node's containers: the one in the settings, or else `/muster/NODE`.
 *
 * Under systemd, the whole cgroup tree belongs to systemd (see its CGROUP_DELEGATION.md), so the default is a
 * delegated systemd scope instead. The agent's own service cgroup cannot be used: cgroup v2 forbids processes
 * in a cgroup whose children have controllers, so systemd could not restart the agent while containers run
 * (`status=219/CGROUP`, seen with systemd 252).
 */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { runProgram } from "../../../../linux/run-program.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import type { Logger } from "../../../../ports/logger.ts";
import { sendSignal, SIGKILL } from "../../../../linux/processes.ts";
import { cgroupProcesses, readCgroupTree, removeNodeCgroup, type CgroupTree } from "./cgroups.ts";

export interface CgroupParentOptions {
  /** The node's short ID. */
  readonly node: string;
  /** The parent cgroup from the settings, if any. */
  readonly chosen: string | undefined;
  /** A path that exists if the machine runs systemd; see sd_booted(3). */
  readonly systemdMark: string;
  readonly runProgram: string;
  readonly controlProgram: string;
}

export const cgroupParentDefaults = {
  systemdMark: "/run/systemd/system",
  runProgram: "systemd-run",
  controlProgram: "systemctl",
} as const;

export interface CgroupParent {
  readonly group: string;
  /** Stops the systemd scope, if a scope exists and holds no containers. */
  close(): void;
}

export async function openCgroupParent(
  { log }: { readonly log: Logger },
  options: CgroupParentOptions,
): Promise<CgroupParent> {
  // The path is appended to each hierarchy's mount point, so it must be absolute.
  const group = options.chosen?.replace(/^\/?/, "/") ?? defaultParent(options);
  const place = { group, close: () => undefined };
  if (options.chosen !== undefined || !existsSync(options.systemdMark) || process.getuid?.() !== 0)
    return place;
  try {
    return await openScope(options);
  } catch (error) {
    const reason = errorMessage(error);
    log.warn("cannot create a systemd scope for containers; using a cgroup that systemd does not manage", {
      group,
      reason,
    });
    return place;
  }
}

/**
 * Returns the parent cgroup used without systemd. Containers created by earlier Muster releases are in this
 * cgroup even under systemd.
 */
function defaultParent({ node }: CgroupParentOptions): string {
  return `/muster/${node}`;
}

/** Reuses the scope of this node's previous agent, or starts a new one. */
async function openScope(options: CgroupParentOptions): Promise<CgroupParent> {
  const tree = readCgroupTree();
  const unit = `muster-${options.node}.scope`;
  const scope = (await groupOfUnit(unit, options)) || (await startScope(unit, tree, options));
  const group = `${scope}/containers`;
  return {
    group,
    close: () => {
      removeNodeCgroup(tree, defaultParent(options));
      if (tree.mounts.some((mount) => existsSync(`${mount}${group}`))) return;
      for (const pid of cgroupProcesses(tree, placeholderCgroupOf(scope))) sendSignal(pid, SIGKILL);
    },
  };
}

/** Returns the cgroup of the placeholder process that keeps the scope alive while it has no containers. */
function placeholderCgroupOf(scope: string): string {
  return `${scope}/keeper`;
}

/** Returns a systemd unit's cgroup, or an empty string if the unit does not exist. */
async function groupOfUnit(unit: string, { controlProgram }: CgroupParentOptions): Promise<string> {
  const argv = [controlProgram, "show", "--property=ControlGroup", "--value", unit];
  return (await runProgram(argv)).stdout.trim();
}

async function startScope(
  unit: string,
  tree: CgroupTree,
  { runProgram }: CgroupParentOptions,
): Promise<string> {
  const child = Bun.spawn(
    [
      ...[
        runProgram,
        "--scope",
        "--quiet",
        "--collect",
        `--unit=${unit}`,
        "--description=Containers of Muster",
      ],
      // At shutdown, systemd stops units in reverse start order. `Before=` makes the agent stop before the
      // containers, so that the agent does not restart them.
      ...["--property=Delegate=yes", "--property=Before=muster.service"],
      ...["sh", "-c", "cat /proc/self/cgroup; exec sleep 2147483647 >/dev/null 2>&1"],
    ],
    { cwd: "/", stdin: "ignore", stdout: "pipe", stderr: "pipe", detached: true },
  );
  child.unref();
  const [groups, detail] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
  ]);
  const scope = unitIn(groups);
  if (scope === undefined) throw new Error(`${runProgram}: ${detail.trim() || "no scope was created"}`);
  for (const mount of tree.mounts.filter((path) => existsSync(`${path}${scope}`))) {
    mkdirSync(`${mount}${placeholderCgroupOf(scope)}`, { recursive: true });
    writeFileSync(`${mount}${placeholderCgroupOf(scope)}/cgroup.procs`, String(child.pid));
  }
  return scope;
}

/**
 * Returns the systemd unit's cgroup from the text of /proc/PID/cgroup: the `name=systemd` hierarchy, or else
 * the v2 one.
 */
function unitIn(groups: string): string | undefined {
  return (/^\d+:name=systemd:(\/.+)$/m.exec(groups) ?? /^0::(\/.+)$/m.exec(groups))?.[1];
}
