/**
 * Tracking of whether this machine is new to the fleet. A new machine may not have received all directory
 * records yet, so its response that a deployment does not exist proves nothing. A machine stops being new
 * once a majority of the older fleet members has been healthy for `catchUpMs`, or all older members have
 * left.
 */
import * as v from "valibot";
import type { Instant } from "../../../core/machine.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

export interface NewcomerPorts extends PersistedRecordPorts {
  /** All other members, including those that have left. */
  readonly others: () => readonly MemberRecord[];
}

const pollIntervalMs = 1_000;
/** Time allowed for the directory records to arrive. Their senders retry every second. */
const catchUpMs = 10_000;

export class Newcomer {
  readonly #ports: NewcomerPorts;
  /** A flag in the local database that exists for as long as the machine is new. */
  readonly #record: PersistedRecord<1>;
  #isNew = false;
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
  }

  get isNew(): boolean {
    return this.#isNew;
  }

  /** `isFirst` is true on the machine's first start in the fleet. */
  async start(isFirst: boolean): Promise<void> {
    const isNoted = (await this.#record.read()) !== undefined;
    this.#isNew = isFirst || isNoted;
    if (isFirst) this.#record.saveInBackground(() => 1);
    if (this.#isNew) this.#watch();
  }

  close(): void {
    this.#cancel();
    this.#record.close();
  }

  #watch(): void {
    const { clock, others } = this.#ports;
    const now = clock.now();
    const met = others();
    const olderMembers = met.filter(({ status, meta }) => status !== "left" && meta.isNew !== true);
    const healthy = olderMembers.filter(
      ({ status, meta: { condition } }) =>
        status === "alive" && condition !== "stalled" && condition !== "lost",
    );
    const hasHealthyMajority =
      healthy.length > olderMembers.length / 2 || (olderMembers.length === 0 && met.length > 0);
    this.#since = hasHealthyMajority ? (this.#since ?? now) : undefined;
    this.#isNew = this.#since === undefined || now - this.#since < catchUpMs;
    if (this.#isNew) this.#cancel = clock.at(now + pollIntervalMs, () => this.#watch());
    else this.#record.saveInBackground(() => undefined);
  }
}
