/** Records the TCP ports that each version has opened, so that the next version can be required to open them. */
import { openPortsMax, type InstanceReport } from "../../../model/cohort/promise.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { outdatedNodeNames } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import type { Draft } from "../log/draft.ts";
import type { CohortState, VersionPorts } from "../state.ts";

export function openPortsOf({ openPorts }: CohortState, hash: string): readonly number[] {
  return openPorts?.find(({ templateHash }) => templateHash === hash)?.ports ?? [];
}

export class OpenPorts {
  /** The reported ports that may be missing from the log. A new leader asks all nodes, so it gets them again. */
  readonly #reported = new Map<PromiseId, readonly number[]>();

  observe({ promise, openPorts }: InstanceReport): void {
    if (openPorts !== undefined) this.#reported.set(promise, openPorts);
  }

  /** Returns all ports of a version for which the state lacks some. */
  missing({ state, fleet }: LeaderStep): VersionPorts | undefined {
    for (const [id, reported] of this.#reported) {
      const templateHash = state.promises.get(id)?.templateHash;
      const known = openPortsOf(state, templateHash ?? "");
      const ports = [...new Set([...known, ...reported])].slice(0, openPortsMax);
      if (templateHash === undefined || ports.length === known.length) this.#reported.delete(id);
      else return outdatedNodeNames(fleet, 7).length > 0 ? undefined : { templateHash, ports };
    }
    return undefined;
  }
}

export function applyOpenPorts(draft: Draft, opened: VersionPorts): void {
  const kept = new Set(
    [draft, ...draft.promises.values(), ...(draft.rollout?.former ?? [])].map((one) => one.templateHash),
  );
  kept.delete(opened.templateHash);
  draft.openPorts = [...(draft.openPorts ?? []).filter(({ templateHash }) => kept.has(templateHash)), opened];
}
