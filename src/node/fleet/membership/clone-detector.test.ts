import { expect, test } from "bun:test";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { TransportError } from "../../../ports/transport.ts";
import { encode } from "../../../wire/encoding/codec.ts";
import { CloneDetector } from "./clone-detector.ts";

const id = "a".repeat(32);

/** Creates one of two machines with the same identity, with an uptime of `upForMs`. */
function machine(address: string, upForMs: number, call: (payload: Uint8Array) => Uint8Array) {
  const output: string[] = [];
  let now = 0;
  const clock: Clock = { now: () => now, wallMs: () => now, at: () => () => {} };
  const say = (message: string): void => void output.push(message);
  const logger: Logger = { error: say, warn: say, info: say, debug: () => {}, child: () => logger };
  const cloneDetector = new CloneDetector(
    {
      clock,
      logger,
      transport: { call: async (_to, _method, payload) => call(payload) },
      cloneDetected: (of) => output.push(`copy of ${of}`),
    },
    { id, addresses: [address] },
  );
  cloneDetector.onOriginal(() => output.push("original"));
  now = upForMs;
  return { cloneDetector, said: output, wait: (ms: number) => (now += ms) };
}

test.each([
  ["the node that started later", 60_000, 5_000, "second"],
  ["the node that started later, whichever node checks", 5_000, 60_000, "first"],
  ["the node with the greater address if both started together", 5_000, 5_900, "second"],
] as const)("the copy is %s", async (_what, firstMs, secondMs, copy) => {
  const second = machine("b:1", secondMs, () => new Uint8Array());
  const first = machine("a:1", firstMs, (payload) => second.cloneDetector.respond(id, payload));
  await first.cloneDetector.check(["b:1"]);
  const [ended, stays] = copy === "first" ? [first, second] : [second, first];
  expect(ended.said).toEqual([`copy of ${copy === "first" ? "b:1" : "a:1"}`]);
  expect(stays.said).toEqual([expect.stringContaining("a clone of this machine"), "original"]);
});

test("nothing is reported when no other machine responds", async () => {
  const gone = machine("a:1", 1, () => {
    throw new TransportError("failed", { code: "unreachable", peer: id });
  });
  await gone.cloneDetector.check(["b:1"]);
  expect(gone.said).toEqual([]);
});

test("a request from a machine with a different identity is refused", () => {
  const { cloneDetector } = machine("a:1", 1, () => new Uint8Array());
  expect(() => cloneDetector.respond("b".repeat(32), new Uint8Array())).toThrow("this node's own identity");
});

test("the request and the response keep their wire names", () => {
  const { cloneDetector } = machine("a:1", 60_000, () => new Uint8Array());
  expect(cloneDetector.respond(id, encode({ address: "b:1", upForMs: 1 }))).toEqual(encode({ isCopy: true }));
});

test("delayed checks of the previous agent run stop no agent, but a later check of an original does", () => {
  const { cloneDetector, said, wait } = machine("a:1", 100, () => new Uint8Array());
  const receive = (upForMs: number) => cloneDetector.respond(id, encode({ address: "a:1", upForMs }));
  receive(5_000);
  receive(6_000);
  expect(said).toEqual([]);
  wait(1_000);
  receive(7_000);
  expect(said).toEqual(["copy of a:1"]);
});
