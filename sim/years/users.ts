/** Users who create, change and delete objects, and compare what they read with the model. */
import type { DeploymentKey } from "../../src/api/deployments.ts";
import type { SimulatedNode } from "../world/world.ts";
import { absent, Expected } from "./expected.ts";
import type { Fleet, Response } from "./fleet.ts";
import { document, exclusive, ordinary, store, type Kind } from "./kinds.ts";
import { minute } from "./time.ts";
import { isExempt } from "../checkers/exemptions.ts";

/** A `reused` name is deleted and created again, a `fresh` one is used once, and a `permanent` one is never deleted. */
type Use = "reused" | "fresh" | "permanent";

/** A name that users reuse, with the model of its object. */
export class Subject {
  readonly kind: Kind;
  readonly key: DeploymentKey;
  readonly expected = new Expected();
  readonly use: Use;
  /** Set after a violation, which would otherwise be reported at every later check. */
  isBroken = false;

  constructor(kind: Kind, name: string, use: Use = "reused", namespace = "default") {
    this.use = use;
    this.kind = kind;
    this.key = { namespace, name };
  }

  get path(): string {
    return `${this.key.namespace}/${this.key.name}`;
  }

  get label(): string {
    return `${this.kind.noun} ${this.path}`;
  }

  get exists(): boolean {
    return this.expected.acknowledged !== absent;
  }
}

export interface UsersOptions {
  readonly pool: readonly Subject[];
  /** The most objects with fresh names that exist at once. */
  readonly freshMax: number;
}

export class Users {
  subjects: readonly Subject[];
  readonly #fleet: Fleet;
  readonly #options: UsersOptions;
  #values = 0;

  constructor(fleet: Fleet, options: UsersOptions) {
    this.#fleet = fleet;
    this.#options = options;
    this.subjects = options.pool;
  }

  get intact(): readonly Subject[] {
    return this.subjects.filter(({ isBroken }) => !isBroken);
  }

  nextValue(): string {
    return `v${++this.#values}`;
  }

  /** Changes or deletes one object on the main side. */
  async work(): Promise<void> {
    const fleet = this.#fleet;
    const pool = this.intact.filter(({ use }) => use !== "fresh");
    const fresh = this.intact.filter(({ use, exists }) => use === "fresh" && exists);
    if (pool.length > 0 && !fleet.oneIn(4)) {
      const subject = fleet.pick(pool);
      if (subject.use === "reused" && subject.exists && !fleet.oneIn(3)) await this.#delete(subject);
      else await this.change(subject, this.nextValue());
    } else if (fresh.length >= this.#options.freshMax) await this.#delete(fleet.pick(fresh));
    else await this.change(this.#fresh(fleet.pick([ordinary, exclusive, store, document])), this.nextValue());
  }

  /** Creates the same exclusive deployment on both sides of a partition, and changes another object on the smaller. */
  async workOnBothSides(): Promise<void> {
    const fleet = this.#fleet;
    const cutOff = fleet.cutOff.filter(({ agent }) => agent !== undefined);
    if (cutOff.length === 0) return;
    const unused = this.intact.find(
      ({ kind, exists, use }) => kind === exclusive && !exists && use === "reused",
    );
    const subject = unused ?? this.#fresh(exclusive);
    for (const side of fleet.oneIn(2) ? [cutOff, fleet.mainSide] : [fleet.mainSide, cutOff])
      await this.#send(subject, this.nextValue(), fleet.pick(side));
    const others = this.intact.filter(({ kind, use }) => kind.volume === undefined && use !== "permanent");
    const deletes = !fleet.evictsTombstones && fleet.oneIn(2);
    await this.#send(fleet.pick(others), deletes ? absent : this.nextValue(), fleet.pick(cutOff));
  }

  /** Writes a value, or deletes the object. A whole fleet must accept the request. */
  async change(subject: Subject, value: string): Promise<void> {
    const fleet = this.#fleet;
    // The write would hide a loss.
    if ((await this.verify(subject, [fleet.pick(fleet.mainSide)])) === undefined && subject.isBroken) return;
    subject.isBroken = !(await fleet.eventually(async () => {
      const response = await this.#send(subject, value, fleet.pick(fleet.mainSide));
      if (response.ok || !fleet.isWhole || (value === absent && response.error.code === "not-found")) return;
      return `Y4: a whole fleet refuses to make ${subject.label} ${value}: ${response.error.message}`;
    }));
  }

  /** Waits until the nodes agree on an allowed value, and returns it. Only a whole fleet must respond. */
  async verify(subject: Subject, nodes: readonly SimulatedNode[]): Promise<string | undefined> {
    const fleet = this.#fleet;
    let agreed: string | undefined;
    subject.isBroken = !(await fleet.eventually(async () => {
      agreed = undefined;
      for (const node of nodes) {
        const read = await fleet.ask(node, subject.kind.read(subject.key));
        if (!read.ok && read.error.code !== "not-found")
          return fleet.isWhole
            ? `Y4: ${node.name} cannot read ${subject.label}: ${read.error.message}`
            : undefined;
        const found = read.ok ? read.value : absent;
        const problem = subject.expected.problemWith(found, `${subject.label} on ${node.name}`);
        if (problem !== undefined) return (await this.#mayBeStale(subject, node)) ? undefined : problem;
        if (found !== (agreed ??= found)) return `Y3: ${subject.label} is both ${agreed} and ${found}`;
      }
      return undefined;
    }));
    return subject.isBroken ? undefined : agreed;
  }

  /** Drops the deleted objects with fresh names. If one of them returns, the listings show it. */
  dropDeleted(): void {
    this.subjects = this.subjects.filter(
      ({ use, exists, isBroken }) => use !== "fresh" || exists || isBroken,
    );
  }

  /**
   * A machine that misses a deletion and the eviction of its tombstone brings the object back, which is a documented
   * limit. Users therefore create such an object again before the machine returns, and the new object must win.
   */
  async #delete(subject: Subject): Promise<void> {
    const fleet = this.#fleet;
    if (!isExempt("no deletion that a machine misses for good", fleet.evictsTombstones && !fleet.isWhole))
      return this.change(subject, absent);
    const { mainSide, members } = fleet;
    // Only a quorum of witnesses creates a name above the evicted epochs.
    if (mainSide.length < Math.max(2, members.length - 1)) return;
    await this.change(subject, absent);
    const others = this.intact.filter(
      ({ kind, exists }) => exists && (kind === ordinary || kind === document),
    );
    for (const other of others) await this.change(other, absent);
    await fleet.world.run(2_000);
    // Until the members of the deleted cohort are gone, their nodes may refuse the name.
    fleet.world.skip(2 * minute);
    await fleet.world.run(12_000);
    for (const one of [...others, subject]) await this.change(one, this.nextValue());
  }

  /** Whether the node has responded to a read without a quorum, which a whole fleet must have. */
  async #mayBeStale({ kind, key }: Subject, node: SimulatedNode): Promise<boolean> {
    if (kind.needsQuorum === undefined || this.#fleet.isWhole) return false;
    const response = await this.#fleet.ask(node, kind.needsQuorum(key));
    return !response.ok && response.error.code === "no-quorum";
  }

  async #send(subject: Subject, value: string, node: SimulatedNode): Promise<Response> {
    const fleet = this.#fleet;
    const { kind, key, expected } = subject;
    fleet.world.trace(`user on ${node.name}: make ${subject.label} ${value}`);
    const response = await fleet.ask(node, value === absent ? kind.remove(key) : kind.write(key, value));
    fleet.world.trace(`user on ${node.name}: ${response.ok ? "done" : response.error.message}`);
    if (!response.ok && response.error.isOutcomeUnknown !== true) return response;
    if (fleet.cutOff.includes(node)) expected.allowFromOtherSide(value);
    else if (response.ok) expected.acknowledge(value);
    else expected.allow(value);
    if (response.ok) fleet.acknowledged += 1;
    return response;
  }

  #fresh(kind: Kind): Subject {
    const name = `fresh-${this.nextValue()}`;
    const subject = new Subject(kind, name, "fresh", kind === ordinary ? name : "default");
    this.subjects = [...this.subjects, subject];
    return subject;
  }
}
