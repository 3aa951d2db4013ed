/**
 * An operator's confirmation that the lost machines are off. Every reachable node stores it, and the first node
 * that sees one of those machines alive ends it for all of them. The end is stored too, under a higher serial
 * number, so that a node that was away drops its copy. docs/internals/protocols/witnesses.md has the rules.
 */
import type { NodeId } from "../../../model/ids.ts";
import { confirmationSchema, type Confirmation } from "../../../wire/membership/confirmation.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { Peers } from "../../peers/peers.ts";
import { queryTimeoutMs } from "../../peers/query-members.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { Membership } from "../membership/membership.ts";

export interface OffNodesPorts extends PersistedRecordPorts {
  readonly peers: Peers;
  readonly discovery: Pick<Discovery, "isOff" | "query" | "sample" | "serve">;
  readonly membership: Pick<Membership, "isSettled" | "listen" | "record">;
  readonly keyring: Pick<Keyring, "isForgotten">;
}

type Machines = Confirmation["off"];

/** The first protocol version with confirmations. */
const since = 7;
/** A node with a confirmation compares it with one member at this interval, in case a message was lost. */
const compareMs = 10_000;
const settlePollMs = 200;
/** The number of members with which a restarted agent compares its confirmation. */
const comparedAtStart = 8;
const none: Machines = [];

export class OffNodes {
  readonly #ports: OffNodesPorts;
  readonly #record: PersistedRecord<Confirmation>;
  readonly #listeners: (() => void)[] = [];
  #held: Confirmation = { serial: 0, off: none };
  #ids: ReadonlySet<NodeId> = new Set();
  #isUnchecked = false;
  #comparisons = 0;
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: OffNodesPorts) {
    this.#ports = ports;
    const subject = "confirmation that lost machines are off";
    this.#record = new PersistedRecord(ports, { key: "off-nodes", schema: confirmationSchema, subject });
    ports.discovery.isOff = (id) => this.has(id);
    ports.discovery.serve(methods.offNodes, ({ newer }) => newer !== undefined);
    ports.peers.handle(methods.offNodes, async (_from, theirs) => {
      await this.#adopt(theirs);
      return isNewer(this.#held, theirs) ? { newer: this.#held } : {};
    });
    ports.membership.listen((event) => {
      if (this.#ids.size === 0 || !("member" in event)) return;
      if (this.#ids.has(event.member.id)) this.#endIfReturned();
      else if (event.kind === "member-joined") void this.#compareWith(event.member.id);
    });
  }

  /** Call before the node responds to others. */
  async load(): Promise<void> {
    const stored = await this.#record.read();
    if (stored === undefined) return;
    this.#isUnchecked = stored.off.length > 0;
    this.#hold(stored);
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel();
    this.#record.close();
  }

  /** Calls the listener when `all` changes. */
  listen(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** The machines that are confirmed to be off. The array is replaced on each change. */
  get all(): Machines {
    return this.#isUnchecked ? none : this.#held.off;
  }

  /** True until a restarted agent has asked the other members whether its confirmation has ended. */
  get isUnchecked(): boolean {
    return this.#isUnchecked;
  }

  /** Returns whether an operator has confirmed that the machine is off. */
  has(id: NodeId): boolean {
    return !this.#isUnchecked && this.#ids.has(id);
  }

  /**
   * Stores a confirmation for `machines` on every reachable node. Returns false if a node has a newer record, or
   * sees one of the machines alive.
   */
  async confirm(machines: Machines): Promise<boolean> {
    const wanted = { serial: this.#held.serial + 1, off: machines };
    this.#isUnchecked = false;
    await this.#adopt(wanted);
    await this.#broadcast();
    return this.#held === wanted;
  }

  async #adopt(other: Confirmation): Promise<void> {
    if (!isNewer(other, this.#held)) return;
    this.#hold(other);
    this.#endIfReturned();
    await this.#record.save(this.#held).catch(() => this.#record.saveInBackground(() => this.#held));
  }

  #hold(confirmation: Confirmation): void {
    this.#held = confirmation;
    this.#ids = new Set(confirmation.off.map(({ id }) => id));
    this.#compareIn(this.#isUnchecked ? settlePollMs : compareMs);
    if (!this.#isUnchecked) for (const listener of this.#listeners) listener();
  }

  #endIfReturned(): void {
    const { membership, peers, logger } = this.#ports;
    const back = this.#held.off.find(
      ({ id }) => id === peers.self || membership.record(id)?.status === "alive",
    );
    if (back === undefined) return;
    logger.info("a machine has returned, so no machine counts as off any more", { member: back.name });
    this.#isUnchecked = false;
    this.#hold({ serial: this.#held.serial + 1, off: none });
    this.#record.saveInBackground(() => this.#held);
    void this.#broadcast();
  }

  /** A node that the query misses catches up in a comparison. */
  async #broadcast(): Promise<void> {
    const query = this.#ports.discovery.query(methods.offNodes, this.#held, { statuses: ["alive"] });
    for (const { response } of (await query.catch(() => undefined))?.rows ?? [])
      if (response.newer !== undefined) await this.#adopt(response.newer);
  }

  #compareIn(delayMs: number): void {
    const { clock, keyring } = this.#ports;
    this.#cancel();
    if (this.#isClosed) return;
    if (this.#isUnchecked || this.#held.off.some(({ id }) => !keyring.isForgotten(id)))
      this.#cancel = clock.at(clock.now() + delayMs, () => void this.#compare());
  }

  async #compare(): Promise<void> {
    const { discovery, membership, peers } = this.#ports;
    if (!membership.isSettled) return this.#compareIn(settlePollMs);
    const others = discovery
      .sample()
      .filter(
        ({ id, status, meta }) =>
          id !== peers.self && status === "alive" && meta.protocolVersions[1] >= since,
      );
    const first = this.#isUnchecked ? 0 : this.#comparisons++ % others.length;
    const asked = others.slice(first, first + (this.#isUnchecked ? comparedAtStart : 1));
    await Promise.all(asked.map(({ id }) => this.#compareWith(id)));
    if (!this.#isUnchecked) return this.#compareIn(compareMs);
    this.#isUnchecked = false;
    this.#hold(this.#held);
  }

  async #compareWith(id: NodeId): Promise<void> {
    const call = this.#ports.peers.call(id, methods.offNodes, this.#held, queryTimeoutMs);
    const newer = (await call.catch(() => undefined))?.newer;
    if (newer !== undefined) await this.#adopt(newer);
  }
}

/** At the same serial number, the record with fewer machines wins, so an end beats a confirmation. */
function isNewer(a: Confirmation, b: Confirmation): boolean {
  const order = a.serial - b.serial || b.off.length - a.off.length;
  return order === 0 ? JSON.stringify(a.off) > JSON.stringify(b.off) : order > 0;
}
