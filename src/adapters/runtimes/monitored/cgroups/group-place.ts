/**
 * Where the containers of a node have their control groups: in the place that the settings name, else in `/muster/NODE`.
 *
 * On a machine that systemd runs all groups are systemd's, the root above all (its CGROUP_DELEGATION.md).
 * There the node asks it for a scope and has its groups in that.
 * The group of the agent's own service cannot hold them: version 2 has no processes in a group with controlled ones
 * below it, so that systemd could start no next agent while containers run (`status=219/CGROUP`, seen with 252).
 */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { runProgram } from "../../../../linux/run-program.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import type { Logger } from "../../../../ports/logger.ts";
import { sendSignal, SIGKILL } from "../processes.ts";
import { cgroupProcesses, readCgroupTree, removeNodeCgroup, type CgroupTree } from "./cgroups.ts";

export interface GroupPlaceOptions {
  /** Short id of the node. */
  readonly node: string;
  /** What the settings name. */
  readonly chosen: string | undefined;
  /** Is there while systemd runs the machine: sd_booted(3). */
  readonly systemdMark: string;
  readonly runProgram: string;
  readonly controlProgram: string;
}

export const groupPlaceDefaults = {
  systemdMark: "/run/systemd/system",
  runProgram: "systemd-run",
  controlProgram: "systemctl",
} as const;

export interface GroupPlace {
  readonly group: string;
  /** Gives the place back when no container has a group there. */
  close(): void;
}

export async function openGroupPlace(
  { log }: { readonly log: Logger },
  options: GroupPlaceOptions,
): Promise<GroupPlace> {
  const group = options.chosen ?? besideSystemd(options);
  const place = { group, close: () => undefined };
  if (options.chosen !== undefined || !existsSync(options.systemdMark) || process.getuid?.() !== 0)
    return place;
  try {
    return await openScope(options);
  } catch (error) {
    const reason = errorMessage(error);
    log.warn("systemd gives no scope for control groups; they are beside its own", { group, reason });
    return place;
  }
}

/** Without systemd. Containers of earlier releases are there with it, too. */
function besideSystemd({ node }: GroupPlaceOptions): string {
  return `/muster/${node}`;
}

/** The scope that an earlier agent of this node was given, or a new one. */
async function openScope(options: GroupPlaceOptions): Promise<GroupPlace> {
  const tree = readCgroupTree();
  const unit = `muster-${options.node}.scope`;
  const scope = (await groupOfUnit(unit, options)) || (await startScope(unit, tree, options));
  const group = `${scope}/containers`;
  return {
    group,
    close: () => {
      removeNodeCgroup(tree, besideSystemd(options));
      if (tree.mounts.some((mount) => existsSync(`${mount}${group}`))) return;
      for (const pid of cgroupProcesses(tree, keeperOf(scope))) sendSignal(pid, SIGKILL);
    },
  };
}

/** Of the process without which a scope would end with its last container. */
function keeperOf(scope: string): string {
  return `${scope}/keeper`;
}

/** Empty when there is no such unit. */
async function groupOfUnit(unit: string, { controlProgram }: GroupPlaceOptions): Promise<string> {
  const words = [controlProgram, "show", "--property=ControlGroup", "--value", unit];
  return (await runProgram(words)).stdout.trim();
}

async function startScope(
  unit: string,
  tree: CgroupTree,
  { runProgram }: GroupPlaceOptions,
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
      // When the machine goes off, units end in reverse: the agent first, so that it starts no container again.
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
  if (scope === undefined) throw new Error(`${runProgram}: ${detail.trim() || "it made no scope"}`);
  for (const mount of tree.mounts.filter((path) => existsSync(`${path}${scope}`))) {
    mkdirSync(`${mount}${keeperOf(scope)}`, { recursive: true });
    writeFileSync(`${mount}${keeperOf(scope)}/cgroup.procs`, String(child.pid));
  }
  return scope;
}

/** `groups` is a /proc/PID/cgroup. systemd has its units in a hierarchy of its own, or in that of version 2. */
function unitIn(groups: string): string | undefined {
  return (/^\d+:name=systemd:(\/.+)$/m.exec(groups) ?? /^0::(\/.+)$/m.exec(groups))?.[1];
}
