/** Seeded rounds of overlapping faults. A seed fixes the kinds, times and targets, but not where a target runs. */
import { shuffled, type Rng } from "../../../src/core/rng.ts";
import { killProcess, parentOf } from "../../../src/lab/processes.ts";
import { defined } from "../../../src/model/assert.ts";
import type { Availability } from "../../../src/model/fleet/member.ts";
import { waitFor } from "../../wait-for.ts";
import { retried } from "../fleet.ts";
import type { IngressLab } from "../ingress-lab.ts";
import { currentMachines, labOf } from "../replicated-lab.ts";
import { agentsOn, members, untilAllAlive } from "./machines.ts";
import { blockRegistry, losePackets } from "./network-faults.ts";
import { fillDisk, hangDisk, slowDisk, snapshotDisk } from "./sick-disks.ts";
import type { Timeline } from "./timeline.ts";
import { replicated } from "./workloads.ts";

interface Victim {
  readonly machine: string;
  /** The other machines, in random order. */
  readonly others: readonly string[];
}

/** Injects a fault, and returns its repair. */
type Inject = (lab: IngressLab, victim: Victim, timeline: Timeline) => Promise<() => Promise<unknown>>;

const kinds = {
  "power cut": (lab, { machine }, timeline) => cutPower(lab, [machine], timeline),
  "killed agent": asOutage(async ({ fleet }, { machine }) => {
    await labOf(fleet).killAgent(machine);
    return () => labOf(fleet).startAgent(machine);
  }),
  "paused agent": asOutage(async ({ fleet }, { machine }) => {
    const pid = defined(agentsOn(fleet, machine)[0], `the agent of ${machine}`);
    // The parent is nsenter, which stops when its child does.
    const parent = defined(parentOf(pid), "the agent's parent");
    killProcess(pid, "SIGSTOP");
    return async () => [pid, parent].forEach((one) => killProcess(one, "SIGCONT"));
  }),
  "isolated machine": (lab, { machine, others }, timeline) => partition(lab, [machine], others, timeline),
  "isolated pair": (lab, { machine, others }, timeline) =>
    partition(lab, [machine, ...others.slice(0, 1)], others.slice(1), timeline),
  "broken link": (lab, { machine, others }, timeline) =>
    partition(lab, [machine], others.slice(0, 1), timeline),
  "lossy link": ({ fleet }, { machine }) => losePackets(fleet, machine),
  "killed containers": async ({ fleet }, { machine }) => {
    for (const pids of labOf(fleet).containersOf(machine).values()) for (const pid of pids) killProcess(pid);
    return async () => {};
  },
  "full disk": ({ fleet }, { machine }) => fillDisk(fleet, machine),
  "slow disk": ({ fleet }, { machine }) => slowDisk(fleet, machine),
  "hung disk": asOutage(({ fleet }, { machine }) => hangDisk(fleet, machine)),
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

/** Records the victim as down until the repair is complete. */
function asOutage(inject: Inject): Inject {
  return async (lab, victim, timeline) => {
    const end = timeline.beginOutage(victim.machine);
    const repair = await inject(lab, victim, timeline);
    return () => repair().then(end);
  };
}

async function cutPower(
  lab: IngressLab,
  machines: readonly string[],
  timeline: Timeline,
): ReturnType<Inject> {
  const outages = machines.map((machine) => ({ machine, end: timeline.beginOutage(machine) }));
  await labOf(lab.fleet).kill(...machines);
  return async () => {
    for (const { machine, end } of outages) await lab.start(machine).then(end);
  };
}

async function partition(
  { fleet }: IngressLab,
  side: readonly string[],
  rest: readonly string[],
  timeline: Timeline,
): ReturnType<Inject> {
  const links = side.flatMap((one) =>
    rest.map((other) => ({ one, other, end: timeline.beginOutage(one, other) })),
  );
  for (const { one, other } of links) await labOf(fleet).cut(one, other);
  return async () => {
    for (const { one, other, end } of links) await labOf(fleet).heal(one, other).then(end);
  };
}

/** A fault hits the machine that runs its target, or a random machine if that one already has a fault. */
const targets = [
  ...["db", "db", "sql", "sql", "app", "app", "queue", "backup"],
  ...["floating-ip", "vm", "gitops", "cron", "web", "home"],
];
const roundsPerBlackout = 12;
const roundsPerRegistryOutage = 3;
/** A disk is restored in rounds 2, 6, 10 and so on, none of which has a blackout. */
const roundsPerRestore = 4;
/** Muster does not promise to detect the restore of a snapshot that is only a few seconds of writes old. */
const minSnapshotAgeMs = 15_000;

interface Snapshot {
  readonly machine: string;
  readonly takenMs: number;
  readonly restore: () => Promise<void>;
}

export class Faults {
  /** The kind of each injected fault. */
  readonly injected: string[] = [];
  rounds = 0;
  readonly #lab: IngressLab;
  readonly #rng: Rng;
  readonly #timeline: Timeline;
  readonly #log: (line: string) => void;
  readonly #queue: (readonly [string, Inject])[] = [];

  constructor(lab: IngressLab, rng: Rng, timeline: Timeline, log: (line: string) => void) {
    this.#lab = lab;
    this.#rng = rng;
    this.#timeline = timeline;
    this.#log = log;
  }

  /** True once every kind of fault has occurred, apart from the blackout. */
  get hasEveryKind(): boolean {
    return [...Object.keys(kinds), "registry outage", "restored disk"].every((kind) =>
      this.injected.includes(kind),
    );
  }

  /**
   * Calls `release`, and then injects two or three faults on different machines, or cuts all power. Resolves when
   * all are repaired.
   */
  async round(release: () => Promise<void>): Promise<void> {
    this.rounds += 1;
    const snapshot = this.rounds % roundsPerRestore === 2 ? await this.#takeSnapshot() : undefined;
    await release();
    if (this.rounds % roundsPerRegistryOutage !== 0) return this.#breakMachines(snapshot);
    this.#log("registry outage for the whole round");
    const repair = await blockRegistry(this.#lab.fleet);
    this.injected.push("registry outage");
    await this.#breakMachines(snapshot).finally(repair);
  }

  async #breakMachines(snapshot: Snapshot | undefined): Promise<void> {
    if (this.rounds % roundsPerBlackout === 0) {
      const machines = shuffled(members, this.#rng);
      return this.#run("blackout", machines.join(), () => cutPower(this.#lab, machines, this.#timeline));
    }
    const taken = new Set(snapshot === undefined ? [] : [snapshot.machine]);
    const faults = Array.from({ length: 2 + this.#rng.int(2) - taken.size }, () => {
      const [kind, inject] = this.#nextKind();
      const victim = this.#nextVictim(targets, taken);
      taken.add(victim.machine);
      const place = /pair|broken link/.test(kind) ? `${victim.machine},${victim.others[0]}` : victim.machine;
      return this.#run(kind, place, () => inject(this.#lab, victim, this.#timeline));
    });
    if (snapshot !== undefined) faults.push(this.#restore(snapshot, Promise.allSettled(faults)));
    // A failed fault must not leave the others running during the cleanup.
    await Promise.allSettled(faults);
    await Promise.all(faults);
  }

  async #takeSnapshot(): Promise<Snapshot> {
    const { machine } = this.#nextVictim(["db", "sql", "app"], new Set());
    this.#log(`snapshot of the disk of ${machine}`);
    const end = this.#timeline.beginOutage(machine);
    const restore = await snapshotDisk(this.#lab.fleet, machine).finally(end);
    return { machine, takenMs: Date.now(), restore };
  }

  /**
   * Cuts a machine's power, and starts it with its snapshot. As docs/reference/guarantees.md requires, the machine
   * starts only when it can reach all others, and keeps its disk if that has a volume's only current copy.
   */
  async #restore({ machine, takenMs, restore }: Snapshot, otherRepairs: Promise<unknown>): Promise<void> {
    const { fleet } = this.#lab;
    const witness = defined(
      members.find((one) => one !== machine),
      "another machine",
    );
    // The disk gets writes that the snapshot lacks.
    await Bun.sleep(Math.max(0, takenMs + minSnapshotAgeMs - Date.now()));
    this.#log(`power cut ${machine} until the other faults end, for a restore (${this.#places()})`);
    const start = await cutPower(this.#lab, [machine], this.#timeline);
    await otherRepairs;
    const copies = await Promise.all(replicated.map((name) => currentMachines(fleet, witness, name)));
    const canRestore = copies.every((current) => current.some((one) => one !== machine));
    this.#log(
      canRestore
        ? `restored disk ${machine}`
        : `no restore, because ${machine} has a volume's only current copy`,
    );
    if (canRestore) await restore();
    this.injected.push(canRestore ? "restored disk" : "power cut");
    await start();
    await untilAllAlive(fleet);
  }

  #nextVictim(deployments: readonly string[], taken: ReadonlySet<string>): Victim {
    const target = defined(deployments[this.#rng.int(deployments.length)], "a target");
    const order = shuffled(members, this.#rng);
    const candidates = [...this.#lab.fleet.containers(target).map(({ machine }) => machine), ...order];
    const machine = defined(
      candidates.find((one) => !taken.has(one)),
      "a machine without a fault",
    );
    return { machine, others: order.filter((one) => one !== machine) };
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
    this.#log(`${kind} ${place} for ${Math.round(durationMs / 1_000)} s (${this.#places()})`);
    const repair = await inject();
    this.injected.push(kind);
    // The durations lie on both sides of the agent's grace period and of a lease.
    await Bun.sleep(durationMs);
    await repair();
  }

  #places(): string {
    const places = ["db", "sql", "app", "floating-ip"].map((name) => {
      const machines = new Set(this.#lab.fleet.containers(name).map(({ machine }) => machine));
      return `${name} on ${[...machines].join() || "none"}`;
    });
    return places.join(", ");
  }
}
