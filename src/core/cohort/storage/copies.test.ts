import { describe, expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import type { CopiesRequest } from "../../../model/storage/replication.ts";
import { applyCommand } from "../log/apply.ts";
import type { LeaderChange, UserChange } from "../log/commands.ts";
import { decodeState, encodeState } from "../state-codec.ts";
import { Harness, specOf } from "../testing/harness.ts";
import { needsEntry, storageResponse } from "./slot-storage.ts";

const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;
const plain: DeploymentSpec = { ...specOf(1), template: singleContainer({ image: "web:1", mounts }) };
const replicated: DeploymentSpec = {
  ...plain,
  guarantee: "exclusive",
  storageBytes: 2 ** 35,
  syncEveryMs: 500,
  verifyEveryMs: 60_000,
  template: { ...plain.template, copies: 2 },
};
const generation = (number: number) => ({ lineage: "x", number });
const basis = generation(1);

/** Runs g/1 on b. With copies, c has the second current copy. */
class Cohort extends Harness {
  #requests = 0;

  constructor(spec = replicated) {
    super(["a", "b", "c"], spec, ["a", "b", "c"]);
    this.lead().offers({ a: 0, b: 1, c: 0 }).promiseAll().report("b", "g/1", 1, "running");
    if (spec.template.copies === undefined) return;
    this.feed({ kind: "lease-asked", request: 1, node: "b", promises: ["g/1"] });
    this.send({ kind: "begin", stored: generation(0) }).offers({ a: 0, c: 1 });
    this.send({ kind: "synced", basis, node: "c" });
  }

  get state() {
    return defined(this.machine.state, "a state");
  }

  get record() {
    return this.state.copies.get(0);
  }

  change(change: UserChange) {
    const requestId = `r${++this.#requests}`;
    return this.feed({ kind: "request", requestId, change }).state.requests.get(requestId);
  }

  declare(spec: DeploymentSpec, templateHash: string) {
    return this.change({ kind: "declare", spec, templateHash, createOnly: false });
  }

  send(request: CopiesRequest, node = "b", promise = "g/1"): this {
    this.change({ kind: "storage", node, promise, request });
    return this;
  }

  ready(node: string, replaces = "g/1"): this {
    const { templateHash } = this.state;
    return this.feed({ kind: "prepare-answer", node, replaces, templateHash, response: { kind: "ready" } });
  }

  refuse(node: string, promise: string): this {
    const refusal = { node, reason: "memory", detail: asCause("not enough memory") } as const;
    return this.feed({ kind: "award-answer", node, results: [{ promise, refusal }] });
  }

  /** Returns the state after an entry that the leader would not propose now. */
  after(change: LeaderChange) {
    return applyCommand(this.state, { ...change, atMs: 0, actor: "a", proposal: 0 }, 1_000).state;
  }
}

describe("the record", () => {
  test("survives a snapshot, and only a new problem makes a poll write", () => {
    const { state, record } = new Cohort();
    expect(record).toMatchObject({ generation: basis, stored: basis, current: ["b", "c"] });
    expect(decodeState(encodeState(state))).toEqual(state);
    const writes = (request: CopiesRequest) =>
      needsEntry(state, { kind: "storage", node: "b", promise: "g/1", request });
    expect([writes({ kind: "status" }), writes({ kind: "status", problem: "slow" })]).toEqual([false, true]);
  });

  test("ignores late, repeated and foreign requests", () => {
    const cohort = new Cohort().send({ kind: "begin", basis, stored: basis });
    const { record } = cohort;
    const next = generation(2);
    expect(record).toMatchObject({ generation: next, current: ["b"], outdated: [{ node: "c" }] });
    cohort
      .send({ kind: "synced", basis, node: "c" })
      .send({ kind: "synced", basis: next, node: "a" })
      .send({ kind: "begin", basis, stored: basis })
      .send({ kind: "begin", stored: basis })
      .send({ kind: "begin", basis: next, stored: generation(0) })
      .send({ kind: "begin", basis: next, stored: basis }, "c")
      .send({ kind: "exported", basis })
      .send({ kind: "redirect", node: "c" });
    cohort
      .members({ dead: ["b"] })
      .pass(15_000)
      .send({ kind: "synced", basis: next, node: "c" });
    expect(cohort.record).toBe(record);
  });

  test("keeps its last current copy unless a user names a fallback", () => {
    const cohort = new Cohort().send({ kind: "begin", basis, stored: basis });
    cohort.send({ kind: "unusable", basis: generation(2), cause: "I/O error" });
    const alive = ["a", "c"].map((id) => ({ id, name: id, free: { cpuMillis: 1, memoryBytes: 1 } }));
    cohort.feed({ kind: "members", alive, suspect: [], dead: [{ id: "b", name: "b", isForgotten: true }] });
    cohort.pass(60_000).change({ kind: "forget-data", node: "b" });
    expect([cohort.record?.current, cohort.places()]).toEqual([["b"], ["g/1 0@b broken"]]);
    cohort.change({ kind: "forget-data", node: "b", fallbacks: [{ replica: 0, node: "c" }] });
    cohort.send({ kind: "begin", basis: generation(2), stored: basis }, "c", "g/2");
    expect(cohort.record?.generation.lineage).not.toBe("x");
    expect(cohort.record).not.toHaveProperty("isForced");
  });
});

describe("a slot", () => {
  test("is never awarded to an outdated copy", () => {
    const cohort = new Cohort()
      .send({ kind: "begin", basis, stored: basis })
      .members({ dead: ["b"] })
      .pass(15_000);
    const awards = [{ replica: 0, node: "c" }];
    expect(
      cohort.after({ kind: "award", templateHash: "web:1", awards, reason: asCause("") }).promises.size,
    ).toBe(1);
  });

  test("goes to the primary, then to the secondary, and waits with both refusals", () => {
    const cohort = new Cohort().report("b", "g/1", 2, "stopped");
    expect(cohort.places()).toEqual(["g/2 0@b awarded"]);
    expect(cohort.refuse("b", "g/2").places()).toEqual(["g/3 0@c awarded"]);
    expect(cohort.state.unplaced.reasons).toEqual([]);
    expect(cohort.refuse("c", "g/3").state.unplaced.reasons.join()).toMatch(/node-b.*node-c/);
  });

  test("goes to the secondary when the primary's copy is unusable", () => {
    const cohort = new Cohort().send({ kind: "unusable", basis, cause: "I/O error" });
    expect(cohort.report("b", "g/1", 2, "stopped").places()).toEqual(["g/2 0@c awarded"]);
  });

  test("does not return to a failed node before the other copy's old refusal is checked", () => {
    const cohort = new Cohort().report("b", "g/1", 2, "stopped").refuse("b", "g/2").promiseAll();
    const request = { kind: "unusable", basis, cause: "hung", staysCurrent: true } as const;
    cohort.pass(60_000).send(request, "c", "g/3").report("c", "g/3", 2, "stopped");
    expect(cohort.places()).toEqual([]);
  });

  test("goes to the secondary in a swap or a move, although that node has failed before", () => {
    const cohort = new Cohort().report("b", "g/1", 2, "stopped").refuse("b", "g/2").promiseAll();
    const request = { kind: "unusable", basis, cause: "hung", staysCurrent: true } as const;
    cohort
      .pass(60_000)
      .send(request, "c", "g/3")
      .report("c", "g/3", 2, "stopped")
      .offers({ b: 1 })
      .promiseAll();
    expect([cohort.places(), cohort.record?.failedOn]).toEqual([["g/4 0@b promised"], "c"]);
    const { copies } = cohort.after({
      kind: "secondary",
      replica: 0,
      basis: "c",
      step: { kind: "swap", reason: asCause("") },
    });
    expect([copies.get(0)?.moveTo, copies.get(0)?.failedOn]).toEqual(["c", undefined]);
    cohort.change({ kind: "move-primary", replica: 0, to: "c" });
    expect([cohort.record?.moveTo, cohort.record?.failedOn]).toEqual(["c", undefined]);
  });

  test("is released for a swap only while both copies are current", () => {
    const cohort = new Cohort()
      .send({ kind: "begin", basis, stored: basis })
      .members({ leaving: ["b"] })
      .ready("c");
    const late = cohort.after({
      kind: "secondary",
      replica: 0,
      basis: "c",
      step: { kind: "swap", reason: asCause("") },
    });
    expect(late.promises.get("g/1")?.stage).toBe("promised");
    cohort.send({ kind: "synced", basis: generation(2), node: "c" }).ready("c");
    expect(cohort.places()).toEqual(["g/1 0@b releasing"]);
    cohort.report("b", "g/1", 2, "stopped").refuse("c", "g/2").promiseAll();
    cohort.ready("c", "g/3");
    expect(cohort.pass(60_000).places()).toEqual(["g/3 0@b promised"]);
  });
});

describe("a spec change", () => {
  test("adds copies to a running deployment, and a rollback restores the guarantee", () => {
    const cohort = new Cohort(plain);
    expect(cohort.declare(replicated, "v2")?.ok).toBe(true);
    expect(cohort.declare({ ...plain, guarantee: "exclusive" }, "web:1")?.ok).toBe(false);
    cohort.ready("b").report("b", "g/1", 2, "stopped");
    expect(cohort.takeEffects("award")).toMatchObject([{ to: "b", promises: [{ guarantee: "exclusive" }] }]);
    expect(cohort.after({ kind: "failed", templateHash: "v2", cause: asCause("") }).spec).toEqual(plain);
    cohort.change({ kind: "undo" });
    expect(cohort.state.spec).toEqual(plain);
    cohort.change({ kind: "undo", to: 2 });
    expect(cohort.state.spec).toEqual(replicated);
  });

  test("that removes copies still waits for the lease, and goes to a current copy", () => {
    const cohort = new Cohort();
    expect(cohort.declare(plain, "v2")?.ok).toBe(true);
    expect(
      cohort
        .members({ dead: ["b"] })
        .pass(10_000)
        .takeEffects("award"),
    ).toEqual([]);
    expect(cohort.pass(3_000).takeEffects("award")[0]).toMatchObject({
      to: "c",
      promises: [{ mustExport: true }],
    });
  });

  test("cannot shrink the storage, or give one volume two writers", () => {
    const cohort = new Cohort();
    expect(cohort.declare({ ...replicated, storageBytes: 2 ** 30 }, "web:1")).toMatchObject({
      error: { message: expect.stringContaining("cannot shrink") },
    });
    expect(cohort.change({ kind: "scale", replicas: 2 })?.ok).toBe(false);
    expect(cohort.declare({ ...replicated, storageBytes: 2 ** 36 }, "web:1")?.ok).toBe(true);
    expect(cohort.places()).toEqual(["g/1 0@b promised"]);
  });
});

describe("volume verify", () => {
  const verify = { kind: "verify-copies", replicas: [0] } as const;
  const keep = (node: string) => ({ kind: "keep-copy", replica: 0, node }) as const;
  const difference = { kind: "blocks", nodes: ["b", "c"], bytes: 4_096, files: [] } as const;
  const verified = (round: number) => ({ kind: "verified", basis, node: "c", round, difference }) as const;

  test("the primary receives verifyEvery", () => {
    const poll = { kind: "storage", node: "b", promise: "g/1", request: { kind: "status" } } as const;
    expect(storageResponse(new Cohort().state, poll).verifyEveryMs).toBe(60_000);
  });

  test("starts one round for repeated requests, and ignores a comparison that began earlier", () => {
    const cohort = new Cohort();
    expect([cohort.change(verify), cohort.change(verify)]).toMatchObject([
      { value: { changed: true } },
      { value: { changed: false } },
    ]);
    expect(cohort.send(verified(0)).record?.verification).toEqual({ round: 1, isRequested: true });
    expect(cohort.send(verified(1)).record?.difference).toEqual(difference);
  });

  test("changes nothing if one of the replicas cannot be verified", () => {
    const cohort = new Cohort();
    expect(cohort.change({ ...verify, replicas: [0, 1] })?.ok).toBe(false);
    expect(cohort.send({ kind: "begin", basis, stored: basis }).change(verify)?.ok).toBe(false);
    expect(cohort.record?.verification).toBeUndefined();
  });

  test("--keep on the primary clears the difference, and ignores a late result", () => {
    const cohort = new Cohort().send(verified(0));
    cohort.change(keep("b"));
    expect(cohort.send(verified(0)).send(verified(1)).record?.difference).toBeUndefined();
    expect(cohort.record).toMatchObject({ current: ["b"], secondary: "c", isForced: true });
    expect(cohort.places()).toEqual(["g/1 0@b promised"]);
  });

  test("--keep on the secondary moves the slot there, and the old primary cannot begin again", () => {
    const cohort = new Cohort();
    cohort.change(keep("c"));
    expect(cohort.send({ kind: "begin", basis, stored: basis }).places()).toEqual(["g/1 0@b releasing"]);
    expect(cohort.record).toMatchObject({ primary: "c", current: ["c"], secondary: "b", isForced: true });
    expect(cohort.report("b", "g/1", 2, "stopped").places()).toEqual(["g/2 0@c awarded"]);
  });

  test("--keep accepts an outdated copy only with mayLoseWrites, and clears the failure", () => {
    const cohort = new Cohort().send({ kind: "begin", basis, stored: basis });
    const { record } = cohort.send({ kind: "unusable", basis: generation(2), cause: "I/O error" });
    expect([cohort.change(keep("c"))?.ok, cohort.record]).toEqual([false, record]);
    cohort.change({ ...keep("c"), mayLoseWrites: true });
    expect([cohort.record?.current, cohort.record?.failure]).toEqual([["c"], undefined]);
  });
});

describe("an early break", () => {
  const fast: DeploymentSpec = { ...replicated, failover: "fast" };
  const entry = { kind: "break", promises: ["g/1"], reason: asCause("dead"), generation: basis } as const;

  test("is proposed when the node dies, and survives a snapshot", () => {
    const { state } = new Cohort(fast).members({ dead: ["b"] });
    expect(state.promises.get("g/1")).toMatchObject({ stage: "broken", isBrokenEarly: true });
    expect(decodeState(encodeState(state))).toEqual(state);
  });

  test("is void in a later generation, even if the other copy is current again", () => {
    const cohort = new Cohort(fast).send({ kind: "begin", basis, stored: basis });
    cohort.send({ kind: "synced", basis: generation(2), node: "c" });
    expect(cohort.after(entry).promises.get("g/1")?.stage).toBe("promised");
    expect(cohort.after({ ...entry, generation: generation(2) }).promises.get("g/1")?.stage).toBe("broken");
  });

  test("is void once the spec has lost failover: fast", () => {
    expect(new Cohort().after(entry).promises.get("g/1")?.stage).toBe("promised");
  });

  test("is not proposed for an old version with a network volume, and a rollback to it removes fast", () => {
    const remote = { type: "nfs", device: "nas:/media" } as const;
    const withRemote = [...mounts, { ...mounts[0], volume: "media", target: "/media", remote }];
    const old = {
      ...replicated,
      template: singleContainer({ image: "web:1", mounts: withRemote }, { copies: 2 }),
    };
    const cohort = new Cohort(old).pass(20_000);
    cohort.feed({ kind: "lease-asked", request: 2, node: "b", promises: ["g/1"] });
    expect(cohort.declare(fast, "h2")?.ok).toBe(true);
    expect(cohort.members({ dead: ["b"] }).state.promises.get("g/1")?.stage).toBe("promised");
    cohort.change({ kind: "undo" });
    expect(cohort.state.spec).toEqual(old);
  });

  test("is not proposed while the other copy is pending", () => {
    const cohort = new Cohort(fast).send({ kind: "begin", basis, stored: basis, keepsCurrent: true });
    expect(cohort.members({ dead: ["b"] }).state.promises.get("g/1")?.stage).toBe("promised");
  });
});

describe("a stored request", () => {
  test("`begin` without `keepsCurrent` makes the other copy outdated", () => {
    const begin = { kind: "begin", basis, stored: basis } as const;
    const requests = [begin, { ...begin, keepsCurrent: true } as const];
    expect(requests.map((one) => new Cohort().send(one).record?.current)).toEqual([["b"], ["b", "c"]]);
  });

  test("`unusable` without `staysCurrent` makes the primary's copy outdated", () => {
    const unusable = { kind: "unusable", basis, cause: "hung" } as const;
    const requests = [unusable, { ...unusable, staysCurrent: true } as const];
    expect(requests.map((one) => new Cohort().send(one).record?.current)).toEqual([["c"], ["b", "c"]]);
  });
});
