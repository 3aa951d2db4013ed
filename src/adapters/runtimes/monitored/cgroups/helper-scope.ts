/**
 * The systemd scope of a node's helper processes. A helper starts in the agent's cgroup, and would end with the login
 * session or the service that started the agent. The containers' scope is no place for it either: a volume must stop
 * after its container, and a memory limit for the containers must not kill the guard.
 */
import { errorMessage } from "../../../../model/error-message.ts";
import type { Logger } from "../../../../ports/logger.ts";
import { helpersUnit } from "./cgroup-parent.ts";
import { cgroupProcesses, readCgroupTree } from "./cgroups.ts";
import { allProcesses, isHelper, type HelperMarks } from "./helper-processes.ts";
import { canUseSystemd, systemdGroupOf, SystemdScope, type SystemdOptions } from "./systemd-scope.ts";

export interface HelperScopeOptions extends SystemdOptions, HelperMarks {
  /** The node's short ID. */
  readonly node: string;
  readonly containersUnit: string;
}

export interface HelperScope {
  readonly units: { readonly helpers: string; readonly containers: string };
  /** Collects the remaining helpers. The scope then ends with the last of them. */
  close(): Promise<void>;
}

/** Helpers are collected in the background, because a move between cgroups would delay each container's start. */
const collectEveryMs = 2_000;
const helpersGroup = "helpers";

/** Returns undefined without systemd, or if systemd fails. */
export async function openHelperScope(
  { log }: { readonly log: Logger },
  options: HelperScopeOptions,
): Promise<HelperScope | undefined> {
  if (!canUseSystemd(options)) return undefined;
  let hasWarned = false;
  const warn = (error: unknown): undefined => {
    if (!hasWarned)
      log.warn("cannot use a systemd scope for helper processes; a shutdown will not be graceful", {
        reason: errorMessage(error),
      });
    hasWarned = true;
  };
  const properties = [
    "Description=Helper processes of Muster",
    // Units stop in reverse order: the containers, the helpers, and then the network and the file systems.
    `Before=${options.containersUnit} muster.service`,
    "After=network.target local-fs.target remote-fs.target",
    // After SIGTERM, qemu-storage-daemon would wait for its lost link.
    "KillSignal=SIGKILL",
  ];
  const scope = await SystemdScope.open(helpersUnit(options.node), properties, options).catch(warn);
  if (scope === undefined) return undefined;
  const tree = readCgroupTree();
  const collect = async (candidates: () => readonly number[]): Promise<void> => {
    for (const pid of candidates())
      if (isHelper(pid, options) && systemdGroupOf(tree, pid) !== `${scope.group}/${helpersGroup}`)
        await scope.move(pid, helpersGroup).catch(warn);
  };
  const ownGroup = systemdGroupOf(tree, process.pid) ?? "/";
  // An agent leaves a login session, and its children follow. A service must remain able to stop its agent.
  const isInSession = ownGroup.endsWith(".scope");
  if (isInSession) await scope.move(process.pid, helpersGroup).catch(warn);
  await collect(allProcesses).catch(warn);
  const collectNew = () => collect(() => cgroupProcesses(tree, ownGroup)).catch(warn);
  const timer = isInSession ? undefined : setInterval(() => void collectNew(), collectEveryMs).unref();
  return {
    units: { helpers: scope.unit, containers: options.containersUnit },
    close: async () => {
      clearInterval(timer);
      await collectNew();
      scope.release();
    },
  };
}
