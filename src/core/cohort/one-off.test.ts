import { expect, test } from "bun:test";
import { oneOffKeptMs } from "./one-off.ts";
import { Bench, running, specOf } from "./testing/bench.ts";

const plain = specOf(1);
const spec = { ...plain, template: { ...plain.template, restart: "never", oneOff: {} } } as const;
const statusOf = ({ machine }: Bench) => machine.state?.status;

test("a one-off that never started is deleted after an hour", () => {
  const bench = new Bench(["a"], spec).lead().offers({ a: 1 }).promiseAll();
  bench.report("a", "g/1", 1, "starting");
  expect(statusOf(bench.pass(oneOffKeptMs - 1_000))).toBe("active");
  expect(statusOf(bench.pass(2_000))).not.toBe("active");
});

test("a one-off stays while it runs, is not rescheduled when its machine dies, and is deleted an hour later", () => {
  const bench = running(spec).pass(2 * oneOffKeptMs);
  expect(statusOf(bench)).toBe("active");
  const places = bench.places();
  const dead = [...(bench.machine.state?.promises.values() ?? [])].map(({ node }) => node);
  bench.members({ dead }).pass(oneOffKeptMs - 1_000);
  expect([statusOf(bench), bench.places()]).toEqual(["active", places]);
  expect(statusOf(bench.pass(2_000))).not.toBe("active");
});
