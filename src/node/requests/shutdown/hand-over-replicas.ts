/** Follows the replicas that leave this node before a shutdown. The leaders move them, as in a drain. */
import { fleetOf, type KnownFleet } from "../../../core/cohort/fleet.ts";
import type { Members } from "../../../core/cohort/messages.ts";
import { leavesAtShutdown } from "../../../core/cohort/scheduling/misplaced.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { canOverlap } from "../../../model/deployment/template.ts";
import type { Shutdown } from "../../../model/fleet/maintenance.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { DeploymentView, ReplicaView } from "../../../model/views.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";
import type { DeploymentRequests } from "../deployments/deployment-requests.ts";
import { immovablePathsOf } from "../../../model/storage/replica-data.ts";

export interface ReplicaHandoverPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly peers: { readonly self: NodeId };
  readonly promiseTable: Pick<PromiseTableDriver, "entries">;
  readonly deployments: Pick<DeploymentRequests, "inspect">;
  readonly fleetSnapshot: () => Members;
}

/** `over` includes a replica that stays. `blocked` means that there is no leader, capacity or working successor. */
type Progress = "moving" | "syncing" | "blocked" | "over";

/** The total time that a replica may spend in each state. An election or an incremental resync takes only seconds. */
const patienceMs: Readonly<Record<Progress, number>> = {
  moving: Infinity,
  syncing: 10_000,
  blocked: 3_000,
  over: 0,
};
const pollIntervalMs = 250;

export class ReplicaHandover {
  readonly #ports: ReplicaHandoverPorts;
  readonly #shutdown: Shutdown;
  readonly #views = new Map<string, Promise<DeploymentView | undefined>>();

  constructor(ports: ReplicaHandoverPorts, shutdown: Shutdown) {
    this.#ports = ports;
    this.#shutdown = shutdown;
  }

  /** Returns this node's replicas whose templates allow a move. */
  movable(): readonly PromiseTerms[] {
    return this.#ports.promiseTable
      .entries()
      .map(({ terms }) => terms)
      .filter(
        ({ run, template }) =>
          run === undefined && template.csi === undefined && template.restart !== "never",
      )
      .filter(({ template }) => canOverlap(template) || template.copies !== undefined);
  }

  /** Waits until each replica has moved, or cannot move. */
  async wait(replicas: readonly PromiseTerms[], signal: AbortSignal): Promise<void> {
    await Promise.all(replicas.map((terms) => this.#waitFor(terms, signal)));
  }

  get #fleet(): KnownFleet {
    return fleetOf(this.#ports.fleetSnapshot());
  }

  async #waitFor(terms: PromiseTerms, signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.#ports;
    const leftMs = { ...patienceMs };
    let checkedAt = clock.now();
    while (!signal.aborted && this.#ports.fleetSnapshot().alive.some(({ isLeaving }) => isLeaving !== true)) {
      const view = await this.#view(terms);
      const progress = view === undefined ? "blocked" : this.#progress(terms, view);
      if (progress === "over") return;
      leftMs[progress] -= clock.now() - checkedAt;
      checkedAt = clock.now();
      if (leftMs[progress] <= 0)
        return logger.warn("no other node can take over a replica before the shutdown", {
          deployment: deploymentName(terms),
          replica: terms.replica,
        });
      await pause(clock, pollIntervalMs, signal);
    }
  }

  #progress({ id, replica }: PromiseTerms, view: DeploymentView): Progress {
    const own = view.replicas.find(({ promise }) => promise === id);
    const others = view.replicas.filter(({ node }) => node !== this.#ports.peers.self);
    const slot = view.copies?.find((one) => one.replica === replica);
    if (own?.phase === "releasing") return "moving";
    if (own?.phase === "completed" || own?.phase === "broken" || !this.#leaves(view)) return "over";
    if (view.spec.template.copies === undefined) {
      if (own === undefined) return "over";
      const isStuck = view.unplaced.length > 0 || others.some(isFailing);
      return isStuck && !others.some(isStarting) ? "blocked" : "moving";
    }
    if (own === undefined) {
      // The start of the new primary waits for its link to this node's copy.
      const next = others.find((one) => one.replica === replica && one.phase !== "broken");
      return next?.phase === "running"
        ? "over"
        : next !== undefined && isStarting(next)
          ? "moving"
          : "blocked";
    }
    const copy = this.#otherCopy(view, replica);
    if (copy === undefined) return "over";
    if (copy.state === "syncing") return "syncing";
    return slot?.problem === slot?.growthProblem ? "moving" : "blocked";
  }

  /** Returns the copy that could become the primary, now or after its resync. */
  #otherCopy({ copies = [] }: DeploymentView, replica: number) {
    const { alive } = this.#fleet;
    return copies
      .find((slot) => slot.replica === replica)
      ?.copies.find(
        ({ node, state }) => state !== "outdated" && alive.has(node) && alive.get(node)?.isLeaving !== true,
      );
  }

  #leaves(view: DeploymentView): boolean {
    const { id, spec, status } = view;
    return (
      status === "active" &&
      immovablePathsOf(view).length === 0 &&
      leavesAtShutdown({ deployment: id, spec }, { shutdown: this.#shutdown }, this.#fleet)
    );
  }

  /** Returns the leader's view, if a leader responds. The replicas of a deployment share one request. */
  #view({ deployment, namespace, name }: PromiseTerms): Promise<DeploymentView | undefined> {
    const view =
      this.#views.get(deployment) ??
      this.#ports.deployments
        .inspect({ namespace, name })
        .then((found) => (found.ok && found.value.freshness.source === "steward" ? found.value : undefined))
        .finally(() => this.#views.delete(deployment));
    this.#views.set(deployment, view);
    return view;
  }
}

function isFailing({ phase, ready, restarts }: ReplicaView): boolean {
  return phase === "backoff" || (!ready && restarts > 0 && phase !== "broken");
}

function isStarting(replica: ReplicaView): boolean {
  return (
    !replica.ready &&
    !isFailing(replica) &&
    ["awarded", "admitted", "starting", "running"].includes(replica.phase)
  );
}
