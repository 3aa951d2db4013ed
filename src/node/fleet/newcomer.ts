/**
 * A machine that has just joined has yet to be told what there is. Until then it cannot say that something does not exist: whoever knows may
 * be lost before it has told. It is told once most of those that were there before have been at work beside it for a while, or once those
 * have all left.
 */
import * as v from "valibot";
import type { Instant } from "../../core/machine.ts";
import type { MemberRecord } from "../../model/member.ts";
import { Remembered, type RememberedPorts } from "../turn/remembered.ts";

export interface NewcomerPorts extends RememberedPorts {
  /** Also those that have left. */
  readonly others: () => readonly MemberRecord[];
}

const lookMs = 1_000;
/** Guardians that lack something are asked every second. */
const toldMs = 10_000;

export class Newcomer {
  readonly #ports: NewcomerPorts;
  /** There for as long as the machine is new. */
  readonly #record: Remembered<1>;
  #isNew = false;
  /** It has been beside them since. */
  #since: Instant | undefined;
  #cancel = (): void => {};

  constructor(ports: NewcomerPorts) {
    this.#ports = ports;
    this.#record = new Remembered(ports, {
      key: "newcomer",
      schema: v.literal(1),
      subject: "that it is new in the fleet",
    });
  }

  get isNew(): boolean {
    return this.#isNew;
  }

  /** `isFirst`: this is its first start in the fleet. */
  async start(isFirst: boolean): Promise<void> {
    const isNoted = (await this.#record.read()) !== undefined;
    this.#isNew = isFirst || isNoted;
    if (isFirst) this.#record.note(() => 1);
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
    const elders = met.filter(({ status, meta }) => status !== "left" && meta.isNew !== true);
    const atWork = elders.filter(
      ({ status, meta: { condition } }) =>
        status === "alive" && condition !== "stalled" && condition !== "lost",
    );
    const isBeside = atWork.length > elders.length / 2 || (elders.length === 0 && met.length > 0);
    this.#since = isBeside ? (this.#since ?? now) : undefined;
    this.#isNew = this.#since === undefined || now - this.#since < toldMs;
    if (this.#isNew) this.#cancel = clock.at(now + lookMs, () => this.#watch());
    else this.#record.note(() => undefined);
  }
}
