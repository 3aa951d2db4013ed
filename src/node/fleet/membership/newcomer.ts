/**
 * Tracking of whether this machine is new to the fleet. A new machine may not have received all directory
 * records yet, so its response that a deployment does not exist proves nothing. A machine stops being new
 * once a majority of the older fleet members has been healthy for `catchUpMs`, or all older members have
 * left. Invited machines that have reached only each other stay new, until the older members would be forgotten.
 */
import * as v from "valibot";
import type { Instant } from "../../../core/machine.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

export interface NewcomerPorts extends PersistedRecordPorts {
  /** The other members that send this node directory records, including those that have left. */
  readonly neighbours: () => readonly MemberRecord[];
  /** All other members in the view. */
  readonly others: () => readonly MemberRecord[];
  /** The members that count although gossip has not mentioned them. */
  readonly remembered: Map<NodeId, MemberRecord>;
  readonly forgetAfterMs: number;
  readonly viewSize: number | undefined;
}

const pollIntervalMs = 1_000;
/** Time allowed for the directory records to arrive. Their senders retry every second. */
const catchUpMs = 10_000;

export class Newcomer {
  readonly #ports: NewcomerPorts;
  /** A flag in the local database that exists for as long as the machine is new. */
  readonly #record: PersistedRecord<1>;
  /** The flag for `expectsOlderMembers`. */
  readonly #invited: PersistedRecord<1>;
  /** The entries of `remembered` that came from peers. */
  readonly #cachedByPeers: NodeId[] = [];
  #startedAt: Instant = 0;
  #isNew = false;
  #expectsOlderMembers = false;
  /** An older member from the previous poll. */
  #older: NodeId | undefined;
  /** The time since which a majority of the older members has been healthy. */
  #since: Instant | undefined;
  #cancel = (): void => {};

  constructor(ports: NewcomerPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "newcomer",
      schema: v.literal(1),
      subject: "new-member flag",
    });
    this.#invited = new PersistedRecord(ports, {
      key: "invited",
      schema: v.literal(1),
      subject: "invited-member flag",
    });
  }

  /** True if this new machine was admitted to an existing fleet, and has not seen the older members go. */
  get expectsOlderMembers(): boolean {
    return this.#expectsOlderMembers;
  }

  get isNew(): boolean {
    return this.#isNew;
  }

  /** `isFirst` is true on the machine's first start in the fleet, and `isInvited` if a member has just admitted it. */
  async start(isFirst: boolean, isInvited: boolean): Promise<void> {
    this.#startedAt = this.#ports.clock.now();
    const isNoted = (await this.#record.read()) !== undefined;
    this.#isNew = isFirst || isNoted;
    if (isFirst) this.#record.saveInBackground(() => 1);
    if (isFirst && isInvited) this.#expectOlderMembers(true);
    else if (isNoted) this.#expectsOlderMembers = (await this.#invited.read()) !== undefined;
    if (this.#isNew) this.#watch();
  }

  /**
   * Counts the members that a restarted peer knows only from its cache, so that a new machine does not take one
   * side of a partition for the whole fleet. The entries may be stale, so they stay out of gossip and off the
   * disk, and count only while this machine is new.
   */
  addCached(members: readonly MemberRecord[]): void {
    if (!this.#isNew) return;
    const { remembered } = this.#ports;
    for (const member of members.filter(({ id }) => !remembered.has(id))) {
      remembered.set(member.id, member);
      this.#cachedByPeers.push(member.id);
    }
  }

  close(): void {
    this.#cancel();
    this.#record.close();
    this.#invited.close();
  }

  #expectOlderMembers(areExpected: boolean): void {
    if (areExpected !== this.#expectsOlderMembers)
      this.#invited.saveInBackground(() => (areExpected ? 1 : undefined));
    this.#expectsOlderMembers = areExpected;
  }

  /** Stops expecting older members once their absence no longer suggests a partition. */
  #trackOlderMembers(): void {
    const others = this.#ports.others();
    const hasLeft = others.some(({ status, meta }) => status === "left" && meta.isNew !== true);
    // A member's first gossip lacks `isNew`, so a member that turns out to be new does not count as gone.
    const isForgotten = this.#older !== undefined && !others.some(({ id }) => id === this.#older);
    this.#older = others.find(isOlder)?.id;
    const hasExpired = this.#ports.clock.now() - this.#startedAt > this.#ports.forgetAfterMs;
    // When many machines join at once, they push the older members out of a partial view.
    const isViewFull = others.length >= (this.#ports.viewSize ?? Infinity);
    if (this.#older === undefined && (hasLeft || isForgotten || hasExpired || isViewFull))
      this.#expectOlderMembers(false);
  }

  #watch(): void {
    const { clock, neighbours } = this.#ports;
    const now = clock.now();
    this.#trackOlderMembers();
    const isCutOff = this.#expectsOlderMembers && this.#older === undefined;
    const met = neighbours();
    const olderMembers = met.filter(isOlder);
    const healthy = olderMembers.filter(
      ({ status, meta: { condition } }) =>
        status === "alive" && condition !== "stalled" && condition !== "lost",
    );
    const hasHealthyMajority =
      healthy.length > olderMembers.length / 2 || (olderMembers.length === 0 && met.length > 0 && !isCutOff);
    this.#since = hasHealthyMajority ? (this.#since ?? now) : undefined;
    this.#isNew = this.#since === undefined || now - this.#since < catchUpMs;
    if (this.#isNew) this.#cancel = clock.at(now + pollIntervalMs, () => this.#watch());
    else {
      this.#record.saveInBackground(() => undefined);
      this.#expectOlderMembers(false);
      for (const id of this.#cachedByPeers.splice(0)) this.#ports.remembered.delete(id);
    }
  }
}

function isOlder({ status, meta }: MemberRecord): boolean {
  return status !== "left" && meta.isNew !== true;
}
