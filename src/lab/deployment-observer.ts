/** Observes one deployment in a lab, through both the responses of live nodes and the running processes. */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { DeploymentKey } from "../api/deployments.ts";
import { MusterClient } from "../client/muster-client.ts";
import { LabError } from "./errors.ts";
import type { Lab } from "./lab.ts";
import { isAlive } from "./processes.ts";
import { hasCode } from "../model/problems/problem.ts";
import { nodeRuntimes } from "../model/runtimes/runtime-table.ts";
import type { CohortView, DeploymentView, NodeView, ReplicaView } from "../model/views.ts";

/** A node that does not respond within this time is skipped. */
const requestTimeoutMs = 1_000;
/** The runtimes' directories in an agent's data directory. */
const runtimeRoots = ["containers", "processes", ...nodeRuntimes.map((name) => `runtimes/${name}`)];

export interface LiveContainer {
  readonly machine: string;
  readonly container: string;
  readonly replica: number;
  readonly pids: readonly number[];
}

/** Returns whether the cgroups of the deployment's sleeping replicas are empty. */
export function sleepsWithoutProcess({ spec }: DeploymentView): boolean {
  return spec.sleep?.mode === "stop" && ["process", "vm", "docker"].includes(spec.template.runtime ?? "");
}

/**
 * Returns whether a view still describes a killed VM. The next QEMU process exists long before its guest has
 * booted, so a process does not prove a recovery.
 */
export function showsKilledVm({ spec, replicas }: DeploymentView, killed: ReplicaView): boolean {
  if (spec.template.runtime !== "vm" || killed.sleep !== undefined) return false;
  const now = replicas.find(({ replica }) => replica === killed.replica);
  return now?.nodeName === killed.nodeName && now.restarts === killed.restarts;
}

export class DeploymentObserver {
  readonly #lab: Lab;
  readonly #key: DeploymentKey;

  constructor(lab: Lab, key: DeploymentKey) {
    this.#lab = lab;
    this.#key = key;
  }

  /** Returns the deployment's running containers on powered machines. */
  live(): readonly LiveContainer[] {
    // A container name consists of the deployment name, replica, promise hash, container index and attempt.
    const pattern = new RegExp(`^${this.#key.name}-(\\d+)-[0-9a-f]{16}-\\d+-\\d+$`);
    // A frozen process outlives the power cut of its machine until the lab thaws it.
    const powered = this.#lab.machines.filter(({ name }) => this.#lab.isOn(name));
    return powered.flatMap(({ name: machine }) =>
      [...this.#lab.containersOf(machine)].flatMap(([container, all]) => {
        const replica = pattern.exec(container)?.[1];
        const pids = all.filter(isAlive);
        return replica === undefined || pids.length === 0 || !this.#owns(machine, container)
          ? []
          : [{ machine, container, replica: Number(replica), pids }];
      }),
    );
  }

  /** Checks the container's label on the machine's disk, because a container's name lacks the namespace. */
  #owns(machine: string, container: string): boolean {
    const dataDirectory = dirname(this.#lab.socketOf(machine));
    const label = `"muster.deployment":"${this.#key.namespace}/${this.#key.name}"`;
    for (const root of runtimeRoots)
      try {
        return readFileSync(join(dataDirectory, root, "containers", container, "meta.json"), "utf8").includes(
          label,
        );
      } catch {
        // Another runtime has the container.
      }
    // A process without a bundle has leaked, and must count as surplus.
    return true;
  }

  processesOf({ replica, nodeName }: ReplicaView): readonly number[] {
    return this.live()
      .filter((one) => one.machine === nodeName && one.replica === replica)
      .flatMap(({ pids }) => pids);
  }

  /**
   * Returns why the deployment is not healthy, or undefined if its leader reports all replicas as running and
   * each replica has a process or sleeps without one on a powered machine.
   */
  missing(view: DeploymentView): string | undefined {
    if (view.freshness.source !== "steward")
      return "no leader responds, so the deployment's state may be out of date";
    const running = view.replicas.filter((replica) => replica.phase === "running");
    if (running.length < view.desired)
      return `${running.length} of ${view.desired} replicas are reported as running`;
    const exists = (replica: ReplicaView): boolean =>
      this.processesOf(replica).length > 0 ||
      (sleepsWithoutProcess(view) && replica.sleep === "asleep" && this.#lab.isOn(replica.nodeName));
    const slots = new Set(running.filter(exists).map(({ replica }) => replica));
    return slots.size < view.desired ? `${slots.size} of ${view.desired} replicas have a process` : undefined;
  }

  /** Returns a message if more containers run than desired. */
  surplus(view: DeploymentView): string | undefined {
    const live = this.live().length;
    return live > view.desired
      ? `${live} containers of ${view.name} are running, but ${view.desired} are desired`
      : undefined;
  }

  async mustSee(): Promise<DeploymentView> {
    const view = await this.deployment();
    if (view !== undefined) return view;
    throw this.#unknown();
  }

  /**
   * Rejects if a node reports that the deployment does not exist. A node that fails with any other error is
   * skipped.
   */
  async mustExist(): Promise<void> {
    const isMissing = await this.#query((client) =>
      client.inspect(this.#key).then(
        () => false,
        (error: unknown) => {
          if (hasCode(error, "not-found")) return true;
          throw error;
        },
      ),
    );
    if (isMissing === true) throw this.#unknown();
  }

  #unknown(): LabError {
    return new LabError(
      `no machine of the lab knows ${this.#key.namespace}/${this.#key.name}`,
      { code: "unsuitable", what: "deployment" },
      { next: "list the deployments with: muster lab exec n1 -- muster ps -A" },
    );
  }

  deployment(): Promise<DeploymentView | undefined> {
    return this.#query((client) => client.inspect(this.#key));
  }

  cohort(): Promise<CohortView | undefined> {
    return this.#query((client) => client.cohort(this.#key));
  }

  nodesSeenBy(machine: string): Promise<readonly NodeView[] | undefined> {
    return responseOrUndefined(new MusterClient(this.#lab.socketOf(machine)).nodes());
  }

  /** Returns the response of the first machine that provides one. */
  async #query<T>(request: (client: MusterClient) => Promise<T>): Promise<T | undefined> {
    for (const { name } of this.#lab.machines) {
      if (!this.#lab.isOn(name)) continue;
      const response = await responseOrUndefined(request(new MusterClient(this.#lab.socketOf(name))));
      if (response !== undefined) return response;
    }
    return undefined;
  }
}

/** Returns the response, or undefined on an error or timeout. */
async function responseOrUndefined<T>(pending: Promise<T>): Promise<T | undefined> {
  let timer: Timer | undefined;
  const late = new Promise<undefined>((resolve) => {
    timer = setTimeout(resolve, requestTimeoutMs, undefined);
  });
  try {
    return await Promise.race([pending.catch(() => undefined), late]);
  } finally {
    clearTimeout(timer);
  }
}
