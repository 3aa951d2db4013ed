/**
 * Compares this machine's wall clock with those of its neighbours on the ring, to which the directory already
 * has connections. While the clocks agree, a check is one call, to each neighbour in turn.
 */
import type { Instant } from "../../core/machine.ts";
import { formatAge } from "../../format/duration.ts";
import { nearestOnRing } from "../../model/fleet/ring.ts";
import type { NodeId } from "../../model/ids.ts";
import { clockErrorOf, type ClockError } from "../../model/usage/clock-error.ts";
import type { ResourceWarning } from "../../model/usage/warnings.ts";
import type { Clock } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Peers } from "../peers/peers.ts";

export interface ClockMonitorPorts {
  readonly clock: Clock;
  readonly discovery: Pick<Discovery, "sample">;
  readonly peers: Pick<Peers, "self" | "call">;
}

const intervalMs = 30_000;
/** For this long, an agent without live neighbours may still be finding its fleet. */
const joinMs = 60_000;
const yearMs = 365.25 * 86_400_000;
const neighboursMax = 4;
/** Also the largest error of a reading. */
const timeoutMs = 2_000;
/** A warning begins at the first difference, and ends below the second. */
const [beginsMs, endsMs] = [60_000, 30_000];

export class ClockMonitor {
  readonly #ports: ClockMonitorPorts;
  readonly #startedAt: Instant;
  #error: ClockError | undefined;
  #hasResult = false;
  #dueAt: Instant = -Infinity;
  #isChecking = false;
  #turn = 0;
  /** The wall clock minus the monotonic clock, at the last check. */
  #offsetMs = 0;

  constructor(ports: ClockMonitorPorts) {
    this.#ports = ports;
    this.#startedAt = ports.clock.now();
  }

  /** Returns the last result, or undefined before the first. Checks again in the background if that is due. */
  warnings(): readonly ResourceWarning[] | undefined {
    const { clock } = this.#ports;
    const offsetMs = clock.wallMs() - clock.now();
    const hasStepped = Math.abs(offsetMs - this.#offsetMs) >= endsMs;
    if (!this.#isChecking && (hasStepped || clock.now() >= this.#dueAt)) {
      this.#isChecking = true;
      this.#offsetMs = offsetMs;
      this.#dueAt = clock.now() + intervalMs - timeoutMs;
      void this.#check().finally(() => (this.#isChecking = false));
    }
    if (!this.#hasResult) return undefined;
    return this.#error === undefined ? [] : [warningOf(this.#error)];
  }

  async #check(): Promise<void> {
    const { clock, discovery, peers } = this.#ports;
    const alive = discovery.sample().filter(({ id, status }) => status === "alive" && id !== peers.self);
    const neighbours = nearestOnRing(peers.self, alive.map(({ id }) => id).toSorted(), neighboursMax);
    if (neighbours.length === 0) {
      this.#dueAt = -Infinity;
      if (clock.now() < this.#startedAt + joinMs) return;
    }
    const judge = async (nodes: readonly NodeId[]): Promise<ClockError | "unknown" | undefined> => {
      const offsets = (await Promise.all(nodes.map((node) => this.#offsetOf(node)))).flat();
      if (offsets.length === 0 && nodes.length > 0) return "unknown";
      const othersMs = offsets.map((offsetMs) => clock.now() + offsetMs);
      return clockErrorOf(clock.wallMs(), othersMs, this.#error === undefined ? beginsMs : endsMs);
    };
    const next = neighbours[this.#turn++ % neighbours.length];
    const isFine = this.#hasResult && this.#error === undefined;
    if (isFine && next !== undefined && (await judge([next])) === undefined) return;
    const error = await judge(neighbours);
    if (error === "unknown") return;
    this.#hasResult = true;
    // Each new amount is gossiped, and is a new notification.
    if (!isSimilar(error, this.#error)) this.#error = error;
  }

  /** Returns the node's wall clock minus this node's monotonic clock, or nothing without a timely response. */
  async #offsetOf(node: NodeId): Promise<readonly number[]> {
    const { clock, peers } = this.#ports;
    const sentAt = clock.now();
    const response = await peers.call(node, methods.clock, {}, timeoutMs).catch(() => undefined);
    const isTimely = response !== undefined && clock.now() - sentAt <= timeoutMs;
    return isTimely ? [response.wallMs - (sentAt + clock.now()) / 2] : [];
  }
}

function isSimilar(one: ClockError | undefined, other: ClockError | undefined): boolean {
  if (one === undefined || one.kind === "unset" || other?.kind !== one.kind) return false;
  return Math.abs(one.aheadMs - other.aheadMs) < Math.abs(other.aheadMs) / 10;
}

function warningOf(error: ClockError): ResourceWarning {
  if (error.kind === "unset") return { kind: "clock" };
  // `formatAge` rounds down, and a reading of one hour may be a millisecond short.
  const errorMs = Math.abs(error.aheadMs) + 500;
  const amount = errorMs < 2 * yearMs ? formatAge(errorMs) : `${Math.round(errorMs / yearMs)} years`;
  const subject = `${amount} ${error.aheadMs > 0 ? "ahead" : "behind"}`;
  return { kind: error.kind === "wrong" ? "clock" : "clock-mismatch", subject };
}
