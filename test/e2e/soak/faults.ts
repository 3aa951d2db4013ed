/** Seeded rounds of overlapping faults. A seed fixes the kinds, times and targets, but not where a target runs. */
import { shuffled, type Rng } from "../../../src/core/rng.ts";
import { killProcess, parentOf } from "../../../src/lab/processes.ts";
import { defined } from "../../../src/model/assert.ts";
import type { Availability } from "../../../src/model/fleet/member.ts";
import { waitFor } from "../../wait-for.ts";
import { retried, type Fleet } from "../fleet.ts";
import type { IngressLab } from "../ingress-lab.ts";
import { labOf } from "../replicated-lab.ts";
import { agentsOn, members } from "./machines.ts";
import { fillDisk, hangDisk, slowDisk } from "./sick-disks.ts";

interface Victim {
  readonly machine: string;
  /** The other machines, in random order. */
  readonly others: readonly string[];
}

/** Injects a fault, and returns its repair. */
type Inject = (lab: IngressLab, victim: Victim) => Promise<() => Promise<unknown>>;

const kinds = {
  "power cut": (lab, { machine }) => cutPower(lab, [machine]),
  "killed agent": async ({ fleet }, { machine }) => {
    await labOf(fleet).killAgent(machine);
    return () => labOf(fleet).startAgent(machine);
  },
  "paused agent": async ({ fleet }, { machine }) => {
    const pid = defined(agentsOn(fleet, machine)[0], `the agent of ${machine}`);
    // The parent is nsenter, which stops when its child does.
    const parent = defined(parentOf(pid), "the agent's parent");
    killProcess(pid, "SIGSTOP");
    return async () => [pid, parent].forEach((one) => killProcess(one, "SIGCONT"));
  },
  "isolated machine": ({ fleet }, { machine, others }) => partition(fleet, [machine], others),
  "isolated pair": ({ fleet }, { machine, others }) =>
    partition(fleet, [machine, ...others.slice(0, 1)], others.slice(1)),
  "broken link": ({ fleet }, { machine, others }) => partition(fleet, [machine], others.slice(0, 1)),
  "killed containers": async ({ fleet }, { machine }) => {
    for (const pids of labOf(fleet).containersOf(machine).values()) for (const pid of pids) killProcess(pid);
    return async () => {};
  },
  "full disk": ({ fleet }, { machine }) => fillDisk(fleet, machine),
  "slow disk": ({ fleet }, { machine }) => slowDisk(fleet, machine),
  "hung disk": ({ fleet }, { machine }) => hangDisk(fleet, machine),
  drain: async ({ fleet }, { machine }) => {
    const set = (availability: Availability): Promise<unknown> =>
      waitFor(`${machine} is ${availability}`, () =>
        fleet
          .client(machine)
          .setAvailability(machine, availability)
          .then(() => true, retried),
      );
    await set("draining");
    return () => set("open");
  },
} satisfies Record<string, Inject>;

async function cutPower(lab: IngressLab, machines: readonly string[]): ReturnType<Inject> {
  await labOf(lab.fleet).kill(...machines);
  return async () => {
    for (const machine of machines) await lab.start(machine);
  };
}

async function partition(fleet: Fleet, side: readonly string[], rest: readonly string[]): ReturnType<Inject> {
  const setLinks = async (verb: "cut" | "heal"): Promise<void> => {
    for (const one of side) for (const other of rest) await labOf(fleet)[verb](one, other);
  };
  await setLinks("cut");
  return () => setLinks("heal");
}

/** A fault hits the machine that runs its target, or a random machine if that one already has a fault. */
const targets = [
  ...["db", "db", "sql", "sql", "app", "app", "queue", "backup"],
  ...["floating-ip", "vm", "gitops", "cron", "web", "home"],
];
const roundsPerBlackout = 12;

export class Faults {
  /** The kind of each injected fault. */
  readonly injected: string[] = [];
  rounds = 0;
  readonly #lab: IngressLab;
  readonly #rng: Rng;
  readonly #log: (line: string) => void;
  readonly #queue: (readonly [string, Inject])[] = [];

  constructor(lab: IngressLab, rng: Rng, log: (line: string) => void) {
    this.#lab = lab;
    this.#rng = rng;
    this.#log = log;
  }

  /** Injects two or three faults on different machines, or cuts all power. Resolves when all are repaired. */
  async round(): Promise<void> {
    const { fleet } = this.#lab;
    if (++this.rounds % roundsPerBlackout === 0) {
      const machines = shuffled(members, this.#rng);
      return this.#run("blackout", machines.join(), () => cutPower(this.#lab, machines));
    }
    const taken = new Set<string>();
    const faults = Array.from({ length: 2 + this.#rng.int(2) }, () => {
      const [kind, inject] = this.#nextKind();
      const target = defined(targets[this.#rng.int(targets.length)], "a target");
      const order = shuffled(members, this.#rng);
      const candidates = [...fleet.containers(target).map(({ machine }) => machine), ...order];
      const machine = defined(
        candidates.find((one) => !taken.has(one)),
        "a machine without a fault",
      );
      taken.add(machine);
      const others = order.filter((one) => one !== machine);
      const place = /pair|link/.test(kind) ? `${machine},${others[0]}` : machine;
      return this.#run(kind, place, () => inject(this.#lab, { machine, others }));
    });
    // A failed fault must not leave the others running during the cleanup.
    await Promise.allSettled(faults);
    await Promise.all(faults);
  }

  /** Draws without replacement, so that even a short run has every kind. Power cuts come twice as often. */
  #nextKind(): readonly [string, Inject] {
    if (this.#queue.length === 0)
      this.#queue.push(
        ...shuffled([...Object.entries(kinds), ["power cut", kinds["power cut"]] as const], this.#rng),
      );
    return defined(this.#queue.pop(), "a kind of fault");
  }

  async #run(kind: string, place: string, inject: () => ReturnType<Inject>): Promise<void> {
    const [delayMs, durationMs] = [this.#rng.int(15_000), 2_000 + this.#rng.int(38_000)];
    // A later fault meets the fleet's reaction to an earlier one.
    await Bun.sleep(delayMs);
    const places = ["db", "sql", "app", "floating-ip"].map((name) => {
      const machines = new Set(this.#lab.fleet.containers(name).map(({ machine }) => machine));
      return `${name} on ${[...machines].join() || "none"}`;
    });
    this.#log(`${kind} ${place} for ${Math.round(durationMs / 1_000)} s (${places.join(", ")})`);
    const repair = await inject();
    this.injected.push(kind);
    // The durations lie on both sides of the agent's grace period and of a lease.
    await Bun.sleep(durationMs);
    await repair();
  }
}
