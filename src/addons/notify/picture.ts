/** The fleet as the lines of `watch` have told it. Pure. */
import type { HistoryEvent } from "../../model/event.ts";
import type { DeploymentName, NodeId } from "../../model/ids.ts";
import type { NodeView } from "../../model/views.ts";
import type { WatchedDeployment, WatchLine } from "../../model/watch.ts";

/** Of each history: enough for a death with all that follows it. */
export const linesKept = 200;

export class Picture {
  readonly machines = new Map<NodeId, NodeView>();
  readonly deployments = new Map<DeploymentName, WatchedDeployment>();
  readonly histories = new Map<DeploymentName, HistoryEvent[]>();
  /** No steward speaks for these. Undefined until all has been told once. */
  unsure: ReadonlySet<DeploymentName> | undefined;
  readonly #namespaces: readonly string[] | undefined;

  /** Undefined: all namespaces. */
  constructor(namespaces?: readonly string[]) {
    this.#namespaces = namespaces;
  }

  hear(line: WatchLine): void {
    if ("synced" in line) this.unsure = new Set(line.unsure.filter((name) => this.#isWanted(name)));
    else if ("node" in line) {
      if ("is" in line) this.machines.set(line.is.id, line.is);
      else
        for (const { id, name } of this.machines.values()) if (name === line.node) this.machines.delete(id);
    } else if ("deployment" in line && this.#isWanted(line.deployment)) {
      if ("is" in line) this.deployments.set(line.deployment, line.is);
      else this.deployments.delete(line.deployment);
    } else if ("event" in line && this.#isWanted(line.event)) {
      if ("gone" in line) this.histories.delete(line.event);
      if (!("is" in line)) return;
      const history = this.histories.get(line.event) ?? [];
      if (history.push(line.is) > linesKept) history.shift();
      this.histories.set(line.event, history);
    }
  }

  #isWanted(name: DeploymentName): boolean {
    return this.#namespaces?.some((namespace) => name.startsWith(`${namespace}/`)) ?? true;
  }
}
