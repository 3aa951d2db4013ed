/** Records the outages that the soak test injects, and where the replicated volumes are meanwhile. */
import type { Fleet } from "../fleet.ts";
import { recoveryMs, type Gap, type Outage, type Placement } from "./gaps.ts";
import { members } from "./machines.ts";

const pollMs = 2_000;

export class Timeline {
  readonly #fleet: Fleet;
  readonly #outages = new Set<Outage>();
  readonly #placements: ReadonlyMap<string, Placement[]>;

  /** `volumes` has the `namespace/name` of each deployment with a replicated volume. */
  constructor(fleet: Fleet, volumes: readonly string[]) {
    this.#fleet = fleet;
    this.#placements = new Map(volumes.map((name) => [name, []]));
  }

  /** Records that a machine is down from now on, or cannot reach `peer`. Returns a function that ends the outage. */
  beginOutage(machine: string, peer?: string): () => void {
    const outage = { machine, ...(peer === undefined ? {} : { peer }), fromMs: Date.now(), toMs: Infinity };
    this.#outages.add(outage);
    return () => {
      outage.toMs = Date.now();
    };
  }

  /** Queries the volumes' leaders through one machine after another, until the result is disposed. */
  async observe(): Promise<Disposable> {
    const names = new Map((await this.#fleet.nodes("n1")).map(({ id, name }) => [id, name]));
    let turn = 0;
    const poll = async (volume: string, placements: Placement[], witness: string): Promise<void> => {
      const [namespace = "", name = ""] = volume.split("/");
      const sentMs = Date.now();
      const view = await this.#fleet.client(witness).inspect({ namespace, name });
      const [slot] = view.copies ?? [];
      // A late response may describe any time since the request.
      if (Date.now() > sentMs + pollMs || view.freshness.source !== "steward") return;
      if (view.voters === undefined || slot === undefined || slot.isStale === true) return;
      placements.push({
        atMs: Date.now(),
        voters: view.voters.map((id) => names.get(id) ?? id),
        current: slot.copies.filter(({ state }) => state === "current").map(({ nodeName }) => nodeName),
      });
    };
    const timer = setInterval(() => {
      const down = [...this.#outages].filter(({ peer, toMs }) => peer === undefined && toMs === Infinity);
      const up = members.filter((one) => !down.some(({ machine }) => machine === one));
      const witness = up[turn++ % up.length];
      if (witness === undefined) return;
      // Without a response, the last placement stays in force.
      for (const [volume, placements] of this.#placements) poll(volume, placements, witness).catch(() => {});
    }, pollMs);
    return { [Symbol.dispose]: () => clearInterval(timer) };
  }

  /** Returns the time that a write to these volumes took after each had a quorum and a current copy again. */
  recoveryMs(gap: Gap, volumes: readonly string[]): number {
    const placements = volumes.map((volume) => {
      const observed = this.#placements.get(volume) ?? [];
      if (observed.length === 0) throw new Error(`no leader has reported the placement of ${volume}`);
      return observed;
    });
    return recoveryMs(gap, [...this.#outages], placements);
  }
}
