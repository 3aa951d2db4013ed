import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { leaseMs } from "../../../model/cohort/lease.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { supervisorDefaults } from "../options.ts";
import { cohort, Harness } from "../testing/harness.ts";
import { containerOf, replicaOf, simulatedTerms } from "../testing/simulated-terms.ts";

const promise = "g/1";
const { abortIoAfterMs, abortUnmountAfterMs, startsMax } = supervisorDefaults;
const done = { kind: "mount-step-done", promise } as const;
const failed = { kind: "mount-step-failed", promise, message: "no copy", isMachineFault: false } as const;
const exclusive = { guarantee: "exclusive" } as const;
const leased = { kind: "leased", promise, requestedAt: 0, durationMs: leaseMs } as const;

function template(more: Partial<ReplicaTemplate> = {}): ReplicaTemplate {
  const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;
  return replicaOf([containerOf("db", { mounts })], more);
}

function running(more: Partial<ReplicaTemplate> = {}, terms: Partial<typeof exclusive> = {}): Harness {
  const node = new Harness(template(more), terms).feed(leased).settle().feed(done).settle();
  expect(node.requested).toEqual(["ensure-image db", "attach", "mount", "create db", "start db"]);
  return node;
}

test("an exclusive replica mounts only with its lease, and cancels the mount when the lease expires", () => {
  const node = new Harness(template(), exclusive).settle();
  expect(node.requested).toEqual(["ensure-image db", "attach"]);
  expect(node.feed(leased).requested).toEqual(["mount"]);
  expect(node.at(60_000).feed(failed).feed(done).requested).toEqual(["cancel", "unmount"]);
});

test("plain volumes cost no commit and no unmount", () => {
  const node = new Harness(template())
    .settle()
    .feed({ ...done, isPlain: true })
    .settle();
  const without = new Harness(replicaOf([containerOf("db")])).settle();
  for (const one of [node, without]) one.release().settle().ended("db", 0).settle();
  expect([node.report.phase, node.commits]).toEqual(["stopped", without.commits]);
});

test("a slow mount is reported, and a release cancels it", () => {
  const node = new Harness(template()).settle().at(3_000);
  expect<unknown>(node.report.message).toBe("waiting for its volumes to be mounted");
  expect(node.release().feed(failed).settle().requested.slice(3)).toEqual(["detach", "cancel", "unmount"]);
  expect(node.report.phase).toBe("stopping");
  expect(node.feed(done).report.phase).toBe("stopped");
});

test("a mount that keeps failing shows its message without further commits, until it succeeds", () => {
  const node = new Harness(template()).settle().feed(failed);
  const { commits } = node;
  for (let retry = 1; retry < 10; retry++) node.at(retry * 5_000).feed(failed);
  expect(node.report).toMatchObject({ phase: "backoff", message: "cannot mount the volumes: no copy" });
  expect(node.commits).toBe(commits);
  const { phase, message } = node.at(50_000).feed(done).settle().report;
  expect([phase, message]).toEqual(["running", undefined]);
});

test("the node gives the promise back after three mounts that fail because of the machine", () => {
  const node = new Harness(template()).settle();
  for (const now of [0, 1_000, 3_000]) node.at(now).feed({ ...failed, isMachineFault: true });
  expect(node.settle().feed(done).report).toMatchObject({
    phase: "stopped",
    message: expect.stringContaining("no copy"),
  });
});

test("a new agent adopts a mount without a lease, and its failures leave the container running", () => {
  const node = running({}, exclusive);
  node.restart([node.observed("db", "running")]);
  for (const now of [0, 1_000, 3_000]) node.at(now).feed({ ...failed, isMachineFault: true });
  expect(node.requested).toEqual(["mount", "mount", "mount"]);
  expect(node.report).toMatchObject({ phase: "running", ready: true });
});

test("a stopped promise never unmounts again, even if new agents find a leftover of it", () => {
  const node = running().release().settle().ended("db", 0).settle().feed(done);
  expect(node.requested).toContain("unmount");
  for (let restart = 0; restart < 2; restart++)
    expect(node.restart([node.observed("db", "exited")]).report.phase).toBe("stopped");
  expect(node.settle().requested).not.toContain("unmount");
});

test("a container restarts on the same mount, and a reboot mounts again", () => {
  const node = running();
  expect(node.ended("db", 1).settle().requested).toEqual(["create db", "start db"]);
  expect(node.restart([], false).settle().requested).toEqual(["ensure-image db", "attach", "mount"]);
});

test("a completed replica unmounts and keeps its container for the logs", () => {
  expect(running({ restart: "never" }).ended("db", 0).feed(done).requested).toEqual(["unmount"]);
});

test("a halt is complete only after the unmount", () => {
  const node = running().feed({ kind: "halt" }).settle().ended("db", 0);
  expect([node.requested, node.machine.isHalted()]).toEqual([["stop db", "unmount"], false]);
  expect(node.feed(done).machine.isHalted()).toBe(true);
});

test("a broken mount kills the container, which starts again on a new mount", () => {
  const node = running()
    .feed({ kind: "mount-broken", promise, cause: asCause("the disk failed") })
    .settle()
    .ended("db", 137);
  expect(node.feed(done).feed(done).settle().requested).toEqual([
    "kill db",
    "unmount",
    "mount",
    "create db",
    "start db",
  ]);
  expect<unknown>(node.report.containers[0]?.lastEnd).toBe("the disk failed");
});

test("a mount that breaks whenever it is made is retried with a delay", () => {
  const node = new Harness(template()).settle();
  node
    .feed({ kind: "mount-broken", promise, cause: asCause("the disk failed") })
    .feed(done)
    .feed(done);
  expect(node.requested.slice(2)).toEqual(["mount", "cancel", "unmount"]);
  expect<unknown>(node.report.message).toBe("cannot mount the volumes: the disk failed");
  expect(node.at(1_000).requested).toEqual(["mount"]);
});

test("I/O is aborted only when a killed container has waited for long, even if its removal hangs", () => {
  const node = running({ stopTimeoutMs: 0 }).release().settle();
  expect(node.at(abortIoAfterMs - 1).requested).toEqual(["kill db", "remove db"]);
  expect(node.machine.deadline()).toBe(abortIoAfterMs);
  expect(node.at(abortIoAfterMs).settle().requested).toEqual(["abort-io", "detach", "unmount"]);
});

test("I/O is aborted after the lease guard's kill, even if the stop step hangs", () => {
  const node = running({}, exclusive).at(60_000);
  expect(node.at(60_000 + abortIoAfterMs).requested).toEqual(["stop db", "abort-io"]);
});

test("I/O is aborted when an unmount hangs", () => {
  const node = running({ restart: "never" }).ended("db", 0);
  expect(node.at(abortUnmountAfterMs - 1).requested).toEqual(["unmount"]);
  expect(node.at(abortUnmountAfterMs).requested).toEqual(["abort-io"]);
});

test("creates that hang on mounted volumes do not delay another deployment", () => {
  const node = running();
  for (let replica = 2; replica <= startsMax + 2; replica++) {
    const isLast = replica === startsMax + 2;
    const terms = { ...simulatedTerms(replica, replica, template()), deployment: isLast ? "other" : "d" };
    const step = { kind: "step-done", promise: terms.id, networkNamespace: "/netns" } as const;
    node.feed({ kind: "admit", terms: [terms], cohort, wallMs: 0 });
    node.feed({ ...step, step: "ensure-image", container: "db" }).feed({ ...step, step: "attach" });
    expect(node.feed({ ...done, promise: terms.id, isPlain: isLast }).requested).toContain("create db");
  }
});
