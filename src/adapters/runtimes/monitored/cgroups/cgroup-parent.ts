/**
 * Chooses the parent cgroup for a node's containers: the one in the settings, or else `/muster/NODE`.
 *
 * Under systemd, the whole cgroup tree belongs to systemd (see its CGROUP_DELEGATION.md), so the default is a
 * delegated systemd scope instead. The agent's own service cgroup cannot be used: cgroup v2 forbids processes
 * in a cgroup whose children have controllers, so systemd could not restart the agent while containers run
 * (`status=219/CGROUP`, seen with systemd 252).
 */
import { existsSync } from "node:fs";
import { basename } from "node:path";
import { vacateCgroupRoot } from "../../../../linux/cgroup-root.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import type { Logger } from "../../../../ports/logger.ts";
import { readCgroupTree, removeNodeCgroup } from "./cgroups.ts";
import { canUseSystemd, groupOfUnit, SystemdScope, type SystemdOptions } from "./systemd-scope.ts";

export interface CgroupParentOptions extends SystemdOptions {
  /** The node's short ID. */
  readonly node: string;
  /** The parent cgroup from the settings, if any. */
  readonly chosen: string | undefined;
}

export interface CgroupParent {
  readonly group: string;
  /** The containers' scope, or its usual name if there is none. */
  readonly unit: string;
  /** Stops the systemd scope, if a scope exists and holds no containers. */
  close(): void;
}

export async function openCgroupParent(
  { log }: { readonly log: Logger },
  options: CgroupParentOptions,
): Promise<CgroupParent> {
  try {
    vacateCgroupRoot();
  } catch (error) {
    log.warn(
      "cannot empty this container's root cgroup, so replicas may fail; use a new privileged container",
      {
        reason: errorMessage(error),
      },
    );
  }
  // The path is appended to each hierarchy's mount point, so it must be absolute.
  const group = options.chosen?.replace(/^\/?/, "/") ?? defaultParent(options);
  const place = { group, unit: containersUnit(options.node), close: () => undefined };
  if (options.chosen !== undefined || !canUseSystemd(options)) return place;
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
 * Returns the parent cgroup used without systemd. Under systemd, it holds the containers that were created while
 * the node had no scope.
 */
function defaultParent({ node }: CgroupParentOptions): string {
  return `/muster/${node}`;
}

function containersUnit(node: string): string {
  return `muster-${node}.scope`;
}

export function helpersUnit(node: string): string {
  return `muster-helpers-${node}.scope`;
}

async function openScope(options: CgroupParentOptions): Promise<CgroupParent> {
  const tree = readCgroupTree();
  // At shutdown, systemd stops units in reverse start order. `Before=` makes the agent stop before the
  // containers, so that the agent does not restart them.
  const properties = ["Description=Containers of Muster", "Before=muster.service"];
  // Only a new scope accepts an order, so the scope that starts second declares the order of the two.
  const helpers = await groupOfUnit(helpersUnit(options.node), options);
  if (helpers !== undefined) properties.push(`After=${basename(helpers)}`);
  const scope = await SystemdScope.open(containersUnit(options.node), properties, options);
  const group = `${scope.group}/containers`;
  return {
    group,
    unit: scope.unit,
    close: () => {
      removeNodeCgroup(tree, defaultParent(options));
      if (!tree.mounts.some((mount) => existsSync(`${mount}${group}`))) scope.release();
    },
  };
}
