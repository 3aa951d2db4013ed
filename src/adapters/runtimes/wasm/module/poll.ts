/** WASI preview 1's `poll_oneoff`. Files and the standard streams always count as ready. */

/** The call's arguments. All but `count` are addresses. */
type PollArguments = Readonly<Record<"subscriptions" | "events" | "count" | "written", number>>;

const subscriptionBytes = 48;
const eventBytes = 32;
const clockEvent = 0;
const absoluteFlag = 1;
const invalidArgument = 28;

/** Waits for the earliest subscription, and returns an errno. `nowNs` reads a WASI clock. */
export function pollOnce(
  view: DataView,
  { subscriptions, events, count, written }: PollArguments,
  nowNs: (clock: number) => bigint,
): number {
  if (count <= 0) return invalidArgument;
  const timerMs = (at: number): number => {
    const isAbsolute = (view.getUint16(at + 40, true) & absoluteFlag) !== 0;
    const startNs = isAbsolute ? nowNs(view.getUint32(at + 16, true)) : 0n;
    return Math.max(0, Number(view.getBigUint64(at + 24, true) - startNs) / 1e6);
  };
  const all = Array.from({ length: count }, (_, index) => {
    const at = subscriptions + index * subscriptionBytes;
    const type = view.getUint8(at + 8);
    return { userData: view.getBigUint64(at, true), type, waitMs: type === clockEvent ? timerMs(at) : 0 };
  });
  const waitMs = Math.min(...all.map((one) => one.waitMs));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, waitMs);
  const ready = all.filter((one) => one.waitMs === waitMs);
  for (const [index, { userData, type }] of ready.entries()) {
    const at = events + index * eventBytes;
    new Uint8Array(view.buffer, at, eventBytes).fill(0);
    view.setBigUint64(at, userData, true);
    view.setUint8(at + 10, type);
  }
  view.setUint32(written, ready.length, true);
  return 0;
}
