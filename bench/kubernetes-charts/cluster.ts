/** A lab as kubectl and Helm see it, through any machine that has power. */
import type { Pod } from "kubernetes-types/core/v1";
import type { Lab } from "../../src/lab/lab.ts";
import { defined } from "../../src/model/assert.ts";
import type { Fleet } from "../../test/e2e/fleet.ts";
import { labOf } from "../../test/e2e/replicated-lab.ts";
import { KubernetesApi } from "../../test/kubernetes-clients.ts";
import { notYet, waitFor } from "../../test/wait-for.ts";

export class Cluster {
  readonly fleet: Fleet;
  readonly lab: Lab;
  readonly #apis = new Map<string, KubernetesApi>();

  constructor(fleet: Fleet) {
    this.fleet = fleet;
    this.lab = labOf(fleet);
  }

  get machinesOn(): readonly string[] {
    return this.fleet.machines.filter((machine) => this.lab.isOn(machine));
  }

  get api(): KubernetesApi {
    const machine = defined(this.machinesOn[0], "a machine with power");
    const api = this.#apis.get(machine) ?? new KubernetesApi(this.lab.socketOf(machine));
    this.#apis.set(machine, api);
    return api;
  }

  muster(...args: readonly string[]): Promise<string> {
    return this.fleet.text(defined(this.machinesOn[0], "a machine with power"), ...args);
  }

  machineOf(workload: string): string {
    return defined(this.fleet.containers(workload)[0], `a container of ${workload}`).machine;
  }

  async pods(): Promise<readonly Pod[]> {
    return JSON.parse(await this.api.kubectl("get pods -o json")).items;
  }

  /** Runs a command in the client's pod on a machine that has power. */
  async inClient(...command: readonly string[]): Promise<string> {
    const { replica } = defined(this.fleet.containers("client")[0], "a running client");
    return this.muster("exec", `default/client/${replica}`, "--", ...command);
  }

  async get<T>(url: string): Promise<T> {
    return JSON.parse(await this.inClient("timeout", "20", "wget", "-qO-", url));
  }

  /** Syncs the files of a program that does not sync its own writes, and no other file of its machine. */
  async syncData(target: string, container: string): Promise<void> {
    await this.api.kubectl(`exec ${target} -c ${container} -- find /data -exec sync {} +`);
  }

  async close(): Promise<void> {
    for (const api of this.#apis.values()) await api.close();
  }
}

/** Repeats `check` until it does not throw. */
export async function eventually<T>(condition: string, check: () => Promise<T>): Promise<T> {
  const { value } = await waitFor(condition, () =>
    check().then(
      (result) => ({ value: result }),
      (error: unknown) => Bun.sleep(2_000).then(() => notYet(String(error))),
    ),
  );
  return value;
}
