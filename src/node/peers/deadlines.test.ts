import { expect, test } from "bun:test";
import type * as v from "valibot";
import type { Clock } from "../../ports/clock.ts";
import { TransportError, type Transport, type Duplex } from "../../ports/transport.ts";
import { decode, encode } from "../../wire/encoding/codec.ts";
import { timingOf } from "../../wire/rpc/deadlines.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { mayBeApplied } from "./deadlines.ts";
import { Peers } from "./peers.ts";
import { execMethod } from "../../wire/rpc/streams.ts";

const method = methods.availability;
const request = { availability: "cordoned" } as const;
const timeoutMs = 1_000;

class ManualClock implements Clock {
  ms: number;
  constructor(ms: number) {
    this.ms = ms;
  }
  now = (): number => this.ms;
  wallMs = (): number => 0;
  at =
    (_when: number, _callback: () => void): (() => void) =>
    () => {};
}

/** Two nodes whose clocks have different origins. `deliver` stands for the network. */
class Pair {
  readonly callerClock = new ManualClock(5_000_000);
  readonly receiverClock = new ManualClock(70_000);
  readonly fleet = {
    peer: (id: string) => ({ id, addresses: [] }),
    leewayMs: () => 0,
  };
  readonly sent: { readonly name: string; readonly payload: Uint8Array }[] = [];
  applied = 0;
  beforeDelivery = (_name: string): void => {};
  beforeAction = (): void => {};
  deliver = (name: string, payload: Uint8Array): Promise<Uint8Array> =>
    this.receiver.receive("a", name, payload);
  readonly #calls: Pick<Transport, "call" | "open"> = {
    open: async (_to, name, header) => {
      this.beforeDelivery(name);
      const stream = { abort: () => {} } as Duplex;
      this.receiver.receiveStream("a", name, header, stream);
      return stream;
    },
    call: (_to, name, payload) => {
      this.sent.push({ name, payload });
      this.beforeDelivery(name);
      return this.deliver(name, payload);
    },
  };
  readonly #transport = this.#calls as Transport;
  readonly caller = new Peers(
    { transport: this.#transport, clock: this.callerClock, fleet: this.fleet },
    { self: "a" },
  );
  receiver = this.start(1);

  start(run: number): Peers {
    const peers = new Peers(
      { transport: this.#transport, clock: this.receiverClock, fleet: this.fleet },
      { self: "b", run },
    );
    peers.handle(methods.clock, () => ({ wallMs: 0 }));
    peers.handleStream(execMethod, () => (this.applied += 1));
    peers.handle(method, (_from, _request, deadline) => {
      this.beforeAction();
      deadline.check();
      this.applied += 1;
      return {};
    });
    return peers;
  }

  pass(ms: number, receiverRate = 1): void {
    this.callerClock.ms += ms;
    this.receiverClock.ms += ms * receiverRate;
  }

  send(leftMs?: number): Promise<"applied" | "dropped" | "unknown"> {
    return this.caller.call("b", method, request, timeoutMs, leftMs === undefined ? {} : { leftMs }).then(
      () => "applied",
      (error: unknown) => (mayBeApplied(error) ? "unknown" : "dropped"),
    );
  }

  get names(): readonly string[] {
    return this.sent.map(({ name }) => name);
  }
}

test("the receiver's clock is read only without a recent reading", async () => {
  const pair = new Pair();
  for (const idleMs of [0, 7_000, 7_000, 11_000]) {
    pair.pass(idleMs);
    expect(await pair.send()).toBe("applied");
  }
  const [clock, change] = [methods.clock.name, method.name];
  expect(pair.names).toEqual([clock, change, change, change, clock, change]);
});

test.each([0.9, 1, 1.1])(
  "a change that is delayed by its timeout is dropped at a clock rate of %p",
  async (rate) => {
    const pair = new Pair();
    await pair.send();
    pair.pass(7_000, rate);
    pair.beforeDelivery = () => pair.pass(timeoutMs + 1, rate);
    expect(await pair.send()).toBe("dropped");
    expect(pair.applied).toBe(1);
  },
);

test("a change that expires inside its handler is dropped", async () => {
  const pair = new Pair();
  pair.beforeAction = () => pair.pass(timeoutMs);
  expect(await pair.send()).toBe("dropped");
  expect(pair.applied).toBe(0);
});

test("a command starts only if its stream opens in time", async () => {
  const pair = new Pair();
  await pair.caller.open("b", execMethod, {}, timeoutMs);
  expect(pair.applied).toBe(1);
  pair.beforeDelivery = (name) => pair.pass(name === execMethod ? timeoutMs : 0);
  await pair.caller.open("b", execMethod, {}, timeoutMs);
  expect(pair.applied).toBe(1);
});

test("a caller that was paused while it read the clock sends no change", async () => {
  const pair = new Pair();
  pair.beforeDelivery = () => pair.pass(timeoutMs);
  expect(await pair.send()).toBe("dropped");
  expect(pair.names).toEqual([methods.clock.name]);
});

test("a forwarded change keeps the deadline of its first caller", async () => {
  const pair = new Pair();
  expect(await pair.send(0)).toBe("dropped");
  await pair.send(100);
  pair.pass(100);
  const { name, payload } = pair.sent.at(-1) ?? expect.unreachable();
  expect(decode(await pair.deliver(name, payload))).toMatchObject({ isExpired: true });
  expect(pair.applied).toBe(1);
});

test("a restarted receiver drops the changes for its earlier run, and accepts the next call", async () => {
  const pair = new Pair();
  await pair.send();
  const { name, payload } = pair.sent.at(-1) ?? expect.unreachable();
  pair.receiverClock.ms = 0;
  pair.receiver = pair.start(2);
  await pair.deliver(name, payload);
  expect(pair.applied).toBe(1);
  expect(await pair.send()).toBe("applied");
  expect(pair.applied).toBe(2);
});

test.each(["callerClock", "receiverClock"] as const)(
  "a change succeeds after only the %s ran for an hour",
  async (clock) => {
    const pair = new Pair();
    await pair.send();
    pair[clock].ms += 3_600_000;
    expect(await pair.send()).toBe("applied");
    expect(pair.applied).toBe(2);
  },
);

test.each([
  ["its receiver", "b", 0],
  ["only a relay", "relay", timeoutMs],
])(
  "a broken call waits for its deadline unless its receiver has exited: %s refuses",
  async (_who, peer, waitMs) => {
    const pair = new Pair();
    const { callerClock } = pair;
    await pair.send();
    const startedAt = callerClock.ms;
    callerClock.at = (when, callback) => {
      callerClock.ms = when;
      queueMicrotask(callback);
      return () => {};
    };
    pair.deliver = (name) =>
      Promise.reject(
        new TransportError("", { code: name === method.name ? "unreachable" : "refused", peer }),
      );
    expect(await pair.send()).toBe("unknown");
    expect(callerClock.ms - startedAt).toBe(waitMs);
  },
);

test("a receiver without clock readings gets no change", async () => {
  const pair = new Pair();
  pair.deliver = async () => encode({ wallMs: 0 });
  await pair.send();
  expect(pair.sent.map(({ name }) => name)).toEqual([methods.clock.name]);
});

test("a change without a deadline is refused, and its sender is asked to upgrade", async () => {
  const pair = new Pair();
  await expect(pair.deliver(method.name, encode(request))).rejects.toThrow("upgrade it");
  expect(pair.applied).toBe(0);
});

test("each method with a clock reading exchanges objects that tolerate the added fields", () => {
  const added = ["deadline", "clock", "isExpired"];
  const isOpen = (schema: v.GenericSchema): boolean =>
    "options" in schema && Array.isArray(schema.options)
      ? schema.options.every(isOpen)
      : schema.type === "object" &&
        "entries" in schema &&
        !added.some((name) => name in Object(schema.entries));
  const timed = Object.values(methods).filter(({ name }) => timingOf(name, {}) !== "none");
  expect(
    timed.filter((one) => !isOpen(one.request) || !isOpen(one.response)).map(({ name }) => name),
  ).toEqual([]);
});
