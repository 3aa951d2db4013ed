import { expect, test } from "bun:test";
import { oneOffKeptMs } from "./one-off-expiry.ts";
import { Harness, running, specOf } from "../testing/harness.ts";

const plain = specOf(1);
const spec = { ...plain, template: { ...plain.template, restart: "never", oneOff: {} } } as const;
const statusOf = ({ machine }: Harness) => machine.state?.status;

test("a one-off that never started is deleted after an hour", () => {
  const harness = new Harness(["a"], spec).lead().offers({ a: 1 }).promiseAll();
  harness.report("a", "g/1", 1, "starting");
  expect(statusOf(harness.pass(oneOffKeptMs - 1_000))).toBe("active");
  expect(statusOf(harness.pass(2_000))).not.toBe("active");
});

test("a one-off stays while it runs, is not rescheduled when its machine dies, and is deleted an hour later", () => {
  const harness = running(spec).pass(2 * oneOffKeptMs);
  expect(statusOf(harness)).toBe("active");
  const places = harness.places();
  const dead = [...(harness.machine.state?.promises.values() ?? [])].map(({ node }) => node);
  harness.members({ dead }).pass(oneOffKeptMs - 1_000);
  expect([statusOf(harness), harness.places()]).toEqual(["active", places]);
  expect(statusOf(harness.pass(2_000))).not.toBe("active");
});
