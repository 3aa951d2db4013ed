/** The notify add-on's copy of the fleet's state, built from watch events. No I/O. */
import { storeName, type EndedBackups, type StoresLine, type StoreView } from "../../model/storage/store.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { DeploymentName, NodeId } from "../../model/ids.ts";
import type { NodeView } from "../../model/views.ts";
import type { WatchedDeployment, WatchLine } from "../../model/watch/stream.ts";
import type { BackupStatus } from "../../client/queries/backup-status.ts";

/** Number of events to keep per deployment, which is enough for a node's death and all its consequences. */
export const eventsKept = 200;

export class FleetState {
  readonly machines = new Map<NodeId, NodeView>();
  readonly deployments = new Map<DeploymentName, WatchedDeployment>();
  /** Also has the namespaces that are not reported, because reported deployments may depend on them. */
  readonly unfiltered = {
    deployments: new Map<DeploymentName, WatchedDeployment>(),
    unsure: new Set<DeploymentName>(),
  };
  readonly histories = new Map<DeploymentName, HistoryEvent[]>();
  /**
   * The deployments whose state may be stale, because their leader has not confirmed that state. Undefined
   * until the initial sync is complete.
   */
  unsure: ReadonlySet<DeploymentName> | undefined;
  /** Undefined until the first poll. */
  stores: readonly StoreView[] | undefined;
  endedBackups: readonly EndedBackups[] = [];
  readonly stoppedBackups = new Map<DeploymentName, BackupStatus | undefined>();
  fleetSize: number | undefined;
  readonly #namespaces: readonly string[] | undefined;

  /** If `namespaces` is undefined, all namespaces are included. */
  constructor(namespaces?: readonly string[]) {
    this.#namespaces = namespaces;
  }

  /** A watch of a single namespace includes no other. */
  isWatched(name: DeploymentName): boolean {
    return this.#namespaces?.length !== 1 || this.isWanted(name);
  }

  apply(line: WatchLine | StoresLine): void {
    if ("synced" in line) {
      this.unfiltered.unsure = new Set(line.unsure);
      this.unsure = new Set(line.unsure.filter((name) => this.isWanted(name)));
    } else if ("stores" in line) {
      this.stores = line.stores.filter((store) => this.isWanted(storeName(store)));
      this.endedBackups = line.endedBackups?.filter(({ addOn }) => this.isWanted(storeName(addOn))) ?? [];
    } else if ("node" in line) {
      this.fleetSize = line.fleetSize;
      for (const { id, name } of this.machines.values()) if (name === line.node) this.machines.delete(id);
      if ("is" in line) this.machines.set(line.is.id, line.is);
    } else if ("deployment" in line) {
      for (const table of [
        this.unfiltered.deployments,
        ...(this.isWanted(line.deployment) ? [this.deployments] : []),
      ])
        if ("is" in line) table.set(line.deployment, line.is);
        else table.delete(line.deployment);
    } else if ("event" in line && this.isWanted(line.event)) {
      if ("gone" in line) this.histories.delete(line.event);
      if (!("is" in line)) return;
      const history = this.histories.get(line.event) ?? [];
      if (history.push(line.is) > eventsKept) history.shift();
      this.histories.set(line.event, history);
    }
  }

  isStoppedBackup(name: DeploymentName): boolean {
    const view = this.deployments.get(name);
    return view?.status === "active" && view.desired === 0 && view.labels["muster.program"] === "backup";
  }

  isWanted(name: DeploymentName): boolean {
    return this.#namespaces?.some((namespace) => name.startsWith(`${namespace}/`)) ?? true;
  }
}
