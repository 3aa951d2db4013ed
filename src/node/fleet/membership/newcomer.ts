/**
 * Tracking of whether this machine is new to the fleet. A new machine may not have received all directory
 * records yet, so its response that a deployment does not exist proves nothing. A machine stops being new
 * once it has reached a quorum of its witnesses and healthy older members for `catchUpMs`, or all older members
 * have left. Invited machines that have reached only each other stay new.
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
  readonly viewSize: number | undefined;
}

const pollIntervalMs = 1_000;
/** Time allowed for the directory records to arrive. Their senders retry every second. */
const catchUpMs = 10_000;
/** The pause after a check that found no quorum doubles up to this time. */
export const refusedPauseMsMax = 8_000;

export class Newcomer {
  readonly #ports: NewcomerPorts;
  /** A flag in the local database that exists for as long as the machine is new. */
  readonly #record: PersistedRecord<1>;
  /** The flag for `expectsOlderMembers`. */
  readonly #invited: PersistedRecord<1>;
  /** The entries of `remembered` that came from peers. */
  readonly #cachedByPeers: NodeId[] = [];
  #hasQuorum = async (): Promise<boolean> => true;
  #refusedPauseMs = pollIntervalMs;
  #isClosed = false;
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

  /** True if this new machine knows none of its fleet's older members, and so knows nothing about the fleet. */
  get isCutOff(): boolean {
    return this.#expectsOlderMembers && !this.#ports.others().some(isOlder);
  }

  get isNew(): boolean {
    return this.#isNew;
  }

  /** `isFirst` is true on the machine's first start in the fleet, and `isInvited` if a member has just admitted it. */
  async start(isFirst: boolean, isInvited: boolean): Promise<void> {
    const isNoted = (await this.#record.read()) !== undefined;
    this.#isNew = isFirst || isNoted;
    if (isFirst) this.#record.saveInBackground(() => 1);
    if (isFirst && isInvited) this.#expectOlderMembers(true);
    else if (isNoted) this.#expectsOlderMembers = (await this.#invited.read()) !== undefined;
    if (this.#isNew) void this.#watch();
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

  /** Registers the check for a quorum, which runs at the start and at the end of `catchUpMs`. */
  admitOnlyIf(hasQuorum: () => Promise<boolean>): void {
    this.#hasQuorum = hasQuorum;
  }

  close(): void {
    this.#isClosed = true;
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
    // When many machines join at once, they push the older members out of a partial view.
    const isViewFull = others.length >= (this.#ports.viewSize ?? Infinity);
    if (this.#older === undefined && (hasLeft || isForgotten || isViewFull)) this.#expectOlderMembers(false);
  }

  async #watch(): Promise<void> {
    const { clock, neighbours } = this.#ports;
    const now = clock.now();
    this.#trackOlderMembers();
    const met = neighbours();
    // The check for a quorum covers the dead, because only the witness lists show which of them still count.
    const olderMembers = met.filter((member) => isOlder(member) && member.status !== "dead");
    const healthy = olderMembers.filter(
      ({ status, meta: { condition } }) =>
        status === "alive" && condition !== "stalled" && condition !== "lost",
    );
    const hasHealthyMajority =
      healthy.length > olderMembers.length / 2 || (!met.some(isOlder) && met.length > 0 && !this.isCutOff);
    const isCheckDue = hasHealthyMajority && (this.#since === undefined || now - this.#since >= catchUpMs);
    const isRefused = isCheckDue && !(await this.#hasQuorum());
    if (this.#isClosed) return;
    const pauseMs = isRefused ? this.#refusedPauseMs : pollIntervalMs;
    this.#refusedPauseMs = isRefused ? Math.min(2 * pauseMs, refusedPauseMsMax) : pollIntervalMs;
    this.#since = hasHealthyMajority && !isRefused ? (this.#since ?? now) : undefined;
    this.#isNew = this.#since === undefined || now - this.#since < catchUpMs;
    if (this.#isNew) this.#cancel = clock.at(now + pauseMs, () => void this.#watch());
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
