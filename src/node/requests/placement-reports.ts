/** Reports this node's placement state, and collects the reports of the other nodes. */
import { wantedSlots } from "../../core/cohort/slots.ts";
import { isServing, type CohortState } from "../../core/cohort/state.ts";
import { freeOf, promisesMax } from "../../core/placement/promise-table.ts";
import { needsOfSpec } from "../../model/availability/fleet-load.ts";
import { desiredReplicas } from "../../model/deployment/replica-count.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import {
  templateNeeds,
  type NodePlacement,
  type PlacementView,
  type ReplicaNeeds,
} from "../../model/scheduling/node-placement.ts";
import type { Store } from "../../ports/store.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import { gather, type ListingPorts } from "../fleet/listings.ts";
import type { OwnRuntimes } from "../fleet/node-settings/own-runtimes.ts";
import type { AgentOptions } from "../options.ts";
import { wantedLeaseMs } from "../promises/leases/lease-duration.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";

export interface PlacementReportsPorts extends ListingPorts {
  readonly cohortMembers: Pick<CohortMembers, "all">;
  readonly promiseTable: Pick<PromiseTableDriver, "summary" | "get">;
  readonly store: Pick<Store, "availableBytes">;
  readonly runtimes: Pick<OwnRuntimes, "devices">;
}

/** `ps` waits this long for a node that has just failed. */
const reportTimeoutMs = 500;

/** Serves this node's report. Returns a function that queries the members of this node's view. */
export function servePlacement(
  ports: PlacementReportsPorts,
  options: AgentOptions,
): () => Promise<PlacementView> {
  const own = async (): Promise<NodePlacement> => ownPlacement(ports, options);
  ports.peers.handle(methods.placement, own);
  return async () => {
    const { rows, unreachable } = await gather(
      ports,
      { members: ports.discovery.sample() },
      {
        method: methods.placement,
        request: () => ({}),
        own,
        row: (_member, report) => report,
        timeoutMs: reportTimeoutMs,
      },
    );
    return { nodes: rows, unreachable };
  };
}

function ownPlacement(
  { cohortMembers, promiseTable, store, discovery, runtimes }: PlacementReportsPorts,
  options: AgentOptions,
): NodePlacement {
  const table = promiseTable.summary();
  const replicas = table.lines.flatMap(({ promise, holder, place, isBound, isGoing }) => {
    const terms = promiseTable.get(promise)?.terms;
    if (terms === undefined || isGoing === true) return [];
    return {
      deployment: holder,
      replica: terms.replica,
      ...templateNeeds({ template: terms.template, ...(place && { place }) }, terms.run !== undefined),
      ...omitUndefined({ isBound }),
    };
  });
  const led = cohortMembers
    .all()
    .flatMap(({ isCurrentLeader, state }) =>
      isCurrentLeader && state && desiredReplicas(state) > 0 ? state : [],
    );
  return {
    node: table.node,
    free: freeOf({ ...table, availableDiskBytes: store.availableBytes() }),
    freeSlots: table.hasDisk ? Math.max(0, (table.promisesMax ?? promisesMax) - table.lines.length) : 0,
    ...omitUndefined({ policy: table.policy }),
    ...(runtimes.devices.usable.length > 0 && { cdiDevices: runtimes.devices.usable }),
    recovers: options.recoverAfterMs !== undefined,
    keepsStandbyImages: options.standbyImages !== "off",
    sharesImages: options.layerSharing !== "off",
    leaseMs: wantedLeaseMs(discovery, options, []),
    replicas,
    nextRuns: led.filter(awaitsNextRun).map(({ spec }) => needsOfSpec(spec)),
    pending: led.flatMap(pendingReplicas),
  };
}

function awaitsNextRun({ spec, promises }: CohortState): boolean {
  return isScheduledJob(spec) && !promises.values().some((one) => isServing(one) && one.phase === "running");
}

function pendingReplicas(state: CohortState): readonly ReplicaNeeds[] {
  const { spec, promises } = state;
  if (spec.job !== undefined || needsOfSpec(spec).failover !== "secondary") return [];
  const placed = new Set(
    promises
      .values()
      .filter(isServing)
      .map(({ replica }) => replica),
  );
  return wantedSlots(state).flatMap((slot) => (placed.has(slot) ? [] : needsOfSpec(spec, slot)));
}
