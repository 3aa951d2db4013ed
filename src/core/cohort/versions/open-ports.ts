/** Records the TCP ports that all replicas of a version have opened, so that the next version can be required to open them. */
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { awardedHash } from "../../../model/deployment/spec-version.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { outdatedNodeNames } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import type { Draft } from "../log/draft.ts";
import { isRunning, type CohortState, type VersionPorts } from "../state.ts";
import { namedRoutes } from "./port-routes.ts";

export function openPortsOf({ openPorts }: CohortState, hash: string): readonly number[] {
  return openPorts?.find(({ templateHash }) => templateHash === hash)?.ports ?? [];
}

/** A replica with another image digest still belongs to the version that it was awarded. */
function versionOf({ templateHash }: { readonly templateHash: string }): string {
  return awardedHash(templateHash);
}

export class OpenPorts {
  /** The ports of each replica. A new leader asks all nodes, so it gets them again. */
  readonly #reported = new Map<PromiseId, readonly number[]>();

  observe({ promise, openPorts = [] }: InstanceReport): void {
    // A replica's list only grows, and reports may arrive out of order.
    if (openPorts.length >= (this.#reported.get(promise)?.length ?? 0))
      this.#reported.set(promise, openPorts);
  }

  /**
   * Returns the ports that all ready replicas of a version have opened, if the state has other ports. A version needs
   * all its replicas for that, because the last one left in an update may be the only one that listens on a port.
   */
  missing({ state, fleet }: LeaderStep): VersionPorts | undefined {
    for (const id of this.#reported.keys()) if (!state.promises.has(id)) this.#reported.delete(id);
    const versions = Map.groupBy(state.promises.values().filter(isRunning), versionOf);
    for (const [templateHash, replicas] of versions) {
      const lacksCapacity =
        versions.size === 1 && templateHash === state.templateHash && state.unplaced.key !== "";
      if (replicas.length < state.spec.replicas && !lacksCapacity) continue;
      const lists = replicas.map(({ id }) => this.#reported.get(id));
      if (lists.includes(undefined)) continue;
      const ports = (lists[0] ?? []).filter((port) => lists.every((list) => list?.includes(port)));
      const known = openPortsOf(state, templateHash);
      // `keepRoutes` needs an entry, even if the version's sockets are not visible.
      const isListed = state.openPorts?.some((one) => one.templateHash === templateHash) === true;
      const needsEntry = !isListed && namedRoutes(state.spec).length > 0;
      if (needsEntry || ports.length !== known.length || ports.some((port) => !known.includes(port)))
        return outdatedNodeNames(fleet, 7).length > 0 ? undefined : { templateHash, ports };
    }
    return undefined;
  }
}

export function applyOpenPorts(draft: Draft, opened: VersionPorts): void {
  const kept = new Set([draft, ...draft.promises.values(), ...(draft.rollout?.former ?? [])].map(versionOf));
  const known = draft.openPorts?.find(({ templateHash }) => templateHash === opened.templateHash);
  kept.delete(opened.templateHash);
  draft.openPorts = [
    ...(draft.openPorts ?? []).filter(({ templateHash }) => kept.has(templateHash)),
    { ...known, ...opened },
  ];
}
