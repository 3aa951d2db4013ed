import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { asCause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { applyCommand } from "./apply.ts";
import type { CohortCommand, LeaderChange, UserChange } from "./commands.ts";
import { bootstrapIndex } from "../../../model/cohort/cohort-record.ts";
import { initialCohortState } from "../bootstrap.ts";
import { decodeState, encodeState } from "../state-codec.ts";
import { brokenMax, historyMax, isOccupying, requestsMax, type CohortState } from "../state.ts";
import { singleContainer } from "../../../model/deployment/template.ts";

function specOf(replicas: number, image = "web:1"): DeploymentSpec {
  return {
    namespace: "shop",
    name: "web",
    replicas,
    template: singleContainer({ image }),
  };
}

function initialState(replicas: number): CohortState {
  return initialCohortState({
    group: "g",
    deployment: "d".repeat(32),
    epoch: 1,
    founder: "a",
    spec: specOf(replicas),
    templateHash: "web:1",
    voters: ["a"],
    requestId: "founding",
    atMs: 5,
  });
}

/** Test harness that applies changes in order and records the history lines. */
class Log {
  state: CohortState;
  lines: string[] = [];
  causes: string[] = [];
  constructor(state: CohortState) {
    this.state = state;
  }

  leader(...changes: LeaderChange[]): this {
    for (const change of changes) this.#apply({ ...change, atMs: 7, actor: "a", proposal: 0 });
    return this;
  }

  user(requestId: string, change: UserChange): this {
    this.#apply({ ...change, requestId, atMs: 7, actor: "user", proposal: 0 });
    return this;
  }

  #apply(command: CohortCommand): void {
    const { state, history } = applyCommand(this.state, command, this.state.index + 1);
    this.state = state;
    this.lines.push(...history.map((event) => event.kind));
    this.causes.push(...history.map((event) => event.cause));
  }

  stages(): string[] {
    return [...this.state.promises.values()].map(
      ({ id, replica, node, stage }) => `${id} ${replica}@${node} ${stage}`,
    );
  }

  response(requestId: string) {
    return defined(this.state.requests.get(requestId), "an answer");
  }
}

function award(...places: [replica: number, node: string][]): LeaderChange {
  const awards = places.map(([replica, node]) => ({ replica, node }));
  return { kind: "award", templateHash: "web:1", awards, reason: asCause("best offer") };
}

function report(
  node: string,
  promise: string,
  seq: number,
  phase: "starting" | "running" | "stopped",
): LeaderChange {
  const ready = phase === "running";
  const one = { promise, seq, phase, ready, restarts: 0, sinceMs: 9, containers: [] };
  return { kind: "report", batches: [{ node, reports: [one] }] };
}

describe("requests", () => {
  test("the response to the create request is stored in the initial state", () => {
    expect(new Log(initialState(3)).response("founding")).toMatchObject({
      ok: true,
      value: { desired: 3, changed: true, epoch: 1, index: bootstrapIndex },
    });
  });

  test("H3: a request ID is applied once, even if it is reused for another change", () => {
    const log = new Log(initialState(3)).user("r", { kind: "scale", replicas: 5 });
    log.user("other", { kind: "scale", replicas: 2 }).user("r", { kind: "scale", replicas: 5 });
    expect(log.state.spec.replicas).toBe(2);
    expect(log.response("r")).toMatchObject({ ok: true, value: { desired: 5, index: 2 } });
  });

  test("a change based on an outdated spec is refused", () => {
    const basis = { templateHash: "web:1", replicas: 3 };
    const change = {
      kind: "declare",
      spec: specOf(3, "web:2"),
      templateHash: "web:2",
      createOnly: false,
    } as const;
    const log = new Log(initialState(3)).user("other", { kind: "scale", replicas: 2 });
    log.user("late", { ...change, basis });
    expect(log.response("late")).toMatchObject({ ok: false, error: { code: "changed" } });
    expect(log.state).toMatchObject({ templateHash: "web:1", spec: { replicas: 2 } });
    log.user("again", { ...change, basis: { ...basis, replicas: 2 } });
    expect(log.response("again")).toMatchObject({ ok: true, value: { changed: true } });
  });

  test("applying an unchanged spec changes nothing and adds no history", () => {
    const log = new Log(initialState(3)).user("r", {
      kind: "declare",
      spec: specOf(3),
      templateHash: "web:1",
      createOnly: false,
    });
    expect(log.response("r")).toMatchObject({ ok: true, value: { changed: false } });
    expect(log.lines).toEqual([]);
    expect(log.state.specVersion).toBe(1);
  });

  test("changing `allow` keeps the template, and a change based on the old list is refused", () => {
    const same = { kind: "declare", spec: specOf(2), templateHash: "web:1", createOnly: false } as const;
    const allow = ["blog/*", "crm/web"];
    const log = new Log(initialState(2)).leader(award([0, "a"], [1, "b"]));
    log.user("1", { ...same, spec: { ...specOf(2), allow } });
    expect(log.response("1")).toMatchObject({ ok: true, value: { changed: true } });
    expect(log.state).toMatchObject({ templateHash: "web:1", specVersion: 2, spec: { allow } });
    expect(log.state.promises.size).toBe(2);
    const basis = { templateHash: "web:1", replicas: 2 };
    expect(log.user("2", { ...same, basis }).response("2")).toMatchObject({ error: { code: "changed" } });
    log.user("3", { ...same, basis: { ...basis, allow } });
    expect(log.state.spec).toEqual(specOf(2));
    expect(log.causes.slice(-2)).toEqual(["2 replicas, allow blog/*, crm/web", "2 replicas, allow none"]);
  });

  test("changing `application` keeps the template", () => {
    const spec = { ...specOf(2), application: "shop" };
    const log = new Log(initialState(2)).user("1", {
      kind: "declare",
      spec,
      templateHash: "web:1",
      createOnly: false,
    });
    expect(log.response("1")).toMatchObject({ ok: true, value: { changed: true } });
    expect(log.state).toMatchObject({ templateHash: "web:1", spec });
    expect(log.causes).toEqual(["2 replicas, application shop"]);
  });

  test("changing `update` keeps the template", () => {
    const spec = { ...specOf(2), update: { parallel: 2, watchMs: 30_000 } };
    const log = new Log(initialState(2)).user("1", {
      kind: "declare",
      spec,
      templateHash: "web:1",
      createOnly: false,
    });
    expect(log.state).toMatchObject({ templateHash: "web:1", spec });
    expect(log.causes).toEqual(["2 replicas, update parallel 2, watch 30 s"]);
  });

  test("a restart makes every replica outdated, and applying the same spec again does not undo it", () => {
    const log = new Log(initialState(2)).user("1", { kind: "restart" });
    expect([log.state.templateHash, log.state.specVersion]).toEqual(["web:1+2", 2]);
    expect(log.causes).toEqual(["restart of 2 replicas of web:1"]);
    const same = { kind: "declare", spec: specOf(2), templateHash: "web:1", createOnly: false } as const;
    expect(log.user("2", same).state.requests.get("2")).toMatchObject({ value: { changed: false } });
    expect(log.user("3", { kind: "restart" }).state.templateHash).toBe("web:1+3");
    const other = { ...same, spec: specOf(2, "web:2"), templateHash: "web:2" };
    expect(log.user("4", other).state.templateHash).toBe("web:2");
    expect([...log.state.templates.keys()]).toEqual(["web:2"]);
  });

  test("refusals change nothing", () => {
    const log = new Log(initialState(3))
      .user("run", { kind: "declare", spec: specOf(9), templateHash: "web:1", createOnly: true })
      .user("many", { kind: "scale", replicas: 10_001 })
      .user("half", { kind: "scale", replicas: 0.5 })
      .user("alien", {
        kind: "declare",
        spec: { ...specOf(1), name: "db" },
        templateHash: "web:1",
        createOnly: false,
      });
    expect(log.response("run")).toMatchObject({ ok: false, error: { code: "already-exists" } });
    for (const id of ["many", "half", "alien"])
      expect(log.response(id)).toMatchObject({ ok: false, error: { code: "invalid-request" } });
    expect(log.state.spec).toEqual(specOf(3));
  });

  test("H7: deletion is final: it raises the cohort record's version, refuses new specs and completes when no replica is left", () => {
    const log = new Log(initialState(2)).leader(award([0, "a"], [1, "b"]));
    log.user("del", { kind: "delete" });
    expect(log.state).toMatchObject({ status: "deleting", charterVersion: 2 });
    log.user("again", { kind: "declare", spec: specOf(3), templateHash: "web:1", createOnly: false });
    expect(log.response("again")).toMatchObject({ ok: false, error: { code: "conflict" } });
    log.leader(award([0, "c"]), { kind: "release", promises: ["g/1", "g/2"], reason: asCause("deleted") });
    log.leader({ kind: "released", promises: ["g/1"], reason: asCause("gone") });
    expect(log.state.status).toBe("deleting");
    log.leader({ kind: "break", promises: ["g/2"], reason: asCause("node b is dead") });
    expect(log.state.status).toBe("deleted");
    expect(log.user("late", { kind: "delete" }).response("late")).toMatchObject({
      ok: false,
      error: { code: "not-found" },
    });
  });

  test("responses are kept only for the newest requests", () => {
    const log = new Log(initialState(3));
    for (let i = 0; i < requestsMax + 10; i++) log.user(`r${i}`, { kind: "scale", replicas: 3 });
    expect(log.state.requests.size).toBe(requestsMax);
    expect(log.state.requests.has("founding")).toBe(false);
    expect(log.state.requests.has(`r${requestsMax + 9}`)).toBe(true);
  });
});

describe("promises", () => {
  test("H1: an award for an occupied slot, an out-of-range slot or another template is ignored", () => {
    const log = new Log(initialState(2)).leader(
      award([0, "a"], [0, "b"], [2, "c"]),
      award([0, "c"], [1, "c"]),
    );
    log.leader({ ...award([1, "d"]), kind: "award", templateHash: "web:0", awards: [], reason: asCause("") });
    expect(log.stages()).toEqual(["g/1 0@a awarded", "g/2 1@c awarded"]);
  });

  test("H1: a slot is free once its promise is broken or gone, not while it is releasing", () => {
    const log = new Log(initialState(1)).leader(award([0, "a"]), {
      kind: "release",
      promises: ["g/1"],
      reason: asCause("update"),
    });
    expect(log.leader(award([0, "b"])).stages()).toEqual(["g/1 0@a releasing"]);
    log.leader({ kind: "break", promises: ["g/1"], reason: asCause("node a is dead") }, award([0, "b"]));
    expect(log.stages()).toEqual(["g/1 0@a broken", "g/2 0@b awarded"]);
  });

  test("H2: promise IDs increase and are never reused", () => {
    const log = new Log(initialState(1)).leader(award([0, "a"]), {
      kind: "answer",
      promised: [],
      refused: [{ promise: "g/1", refusal: { node: "a", reason: "memory", detail: asCause("full") } }],
    });
    expect(log.leader(award([0, "a"])).stages()).toEqual(["g/2 0@a awarded"]);
    expect(log.lines).toEqual(["awarded", "refused", "awarded"]);
  });

  test("a report confirms an unacknowledged award, and a later refusal is ignored", () => {
    const log = new Log(initialState(1)).leader(award([0, "a"]), report("a", "g/1", 1, "running"), {
      kind: "answer",
      promised: [],
      refused: [{ promise: "g/1", refusal: { node: "a", reason: "busy", detail: asCause("") } }],
    });
    expect(log.stages()).toEqual(["g/1 0@a promised"]);
    expect(log.lines).toEqual(["awarded", "promised", "running"]);
  });

  test("a report is applied only if it is newer and comes from the promise's node", () => {
    const log = new Log(initialState(1)).leader(
      award([0, "a"]),
      report("a", "g/1", 2, "running"),
      report("a", "g/1", 1, "starting"),
      report("b", "g/1", 3, "stopped"),
    );
    expect(log.state.promises.get("g/1")).toMatchObject({ phase: "running", seq: 2 });
  });

  test("the history line of a restart says how the previous run ended", () => {
    const phase = "running" as const;
    const main = {
      name: "main",
      isInit: false,
      phase,
      ready: true,
      restarts: 1,
      lastEnd: asCause("exited with 9"),
    };
    const log = new Log(initialState(1)).leader(award([0, "a"]), report("a", "g/1", 1, phase));
    const again = { promise: "g/1", seq: 2, phase, ready: true, restarts: 1, exitCode: 9, sinceMs: 9 };
    log.leader({ kind: "report", batches: [{ node: "a", reports: [{ ...again, containers: [main] }] }] });
    expect(log.causes.at(-1)).toBe("restart 1: exited with 9");
    const side = { ...main, name: "side", restarts: 2, lastEnd: asCause("killed: out of memory") };
    const third = { ...again, seq: 3, restarts: 3, containers: [main, side] };
    log.leader({ kind: "report", batches: [{ node: "a", reports: [third] }] });
    expect(log.causes.at(-1)).toBe("restart 3: side killed: out of memory");
  });

  test("an unexpected stop breaks the promise, and a requested stop releases it", () => {
    const asked = new Log(initialState(1)).leader(
      award([0, "a"]),
      { kind: "release", promises: ["g/1"], reason: asCause("scaled") },
      report("a", "g/1", 1, "stopped"),
    );
    expect(asked.lines).toEqual(["awarded", "releasing", "released"]);
    const unasked = new Log(initialState(1)).leader(award([0, "a"]), report("a", "g/1", 1, "stopped"));
    expect(unasked.lines).toEqual(["awarded", "promised", "broken"]);
    expect(unasked.stages()).toEqual([]);
  });

  test("scaling down first removes a replica that restarted recently", () => {
    const closedAfter = (sinceMs: number): readonly number[] => {
      const log = new Log(initialState(3)).leader(award([0, "a"], [1, "b"], [2, "c"]));
      const runs = { seq: 1, phase: "running" as const, ready: true, containers: [] };
      const reports = [1, 0, 0].map((restarts, slot) => ({
        ...runs,
        promise: `g/${slot + 1}`,
        restarts,
        sinceMs,
      }));
      const batches = reports.map((one, slot) => ({ node: "abc"[slot] ?? "", reports: [one] }));
      log.leader({ kind: "report", batches });
      log.user("s", { kind: "scale", replicas: 2, keepsRunning: true });
      return [...log.state.closed];
    };
    expect(closedAfter(5)).toEqual([0]);
    expect(closedAfter(-600_000)).toEqual([]);
  });

  test("templates stay as long as an occupied slot needs them", () => {
    const log = new Log(initialState(1)).leader(award([0, "a"]));
    log.user("r", { kind: "declare", spec: specOf(1, "web:2"), templateHash: "web:2", createOnly: false });
    expect([...log.state.templates.keys()]).toEqual(["web:2", "web:1"]);
    log.leader(
      { kind: "release", promises: ["g/1"], reason: asCause("update") },
      report("a", "g/1", 1, "stopped"),
    );
    expect([...log.state.templates.keys()]).toEqual(["web:2"]);
  });

  test("broken promises and history are bounded", () => {
    const log = new Log(initialState(1));
    for (let i = 1; i <= brokenMax + 5; i++)
      log.leader(award([0, "a"]), { kind: "break", promises: [`g/${i}`], reason: asCause("node a is dead") });
    expect(log.state.promises.size).toBe(brokenMax);
    expect(log.state.promises.has("g/5")).toBe(false);
    for (let i = 0; i < historyMax; i++) log.user(`s${i}`, { kind: "scale", replicas: i % 2 });
    expect(log.state.history.length).toBe(historyMax);
    expect(log.state.historyCount).toBeGreaterThan(historyMax);
  });
});

describe("leaders, voters and scheduling failures", () => {
  test("H4: a leader entry with an older term changes nothing", () => {
    const log = new Log(initialState(1)).leader(
      { kind: "steward", node: "b", term: 4 },
      { kind: "steward", node: "a", term: 3 },
    );
    expect(log.state).toMatchObject({ steward: "b", stewardTerm: 4 });
    expect(log.lines).toEqual(["steward"]);
  });

  test("a voter change raises the cohort record's version and adds history lines", () => {
    const log = new Log(initialState(1)).leader({ kind: "voters-changed", voters: ["b", "c", "d"] });
    expect(log.state).toMatchObject({ voters: ["b", "c", "d"], charterVersion: 2 });
    expect(log.lines).toEqual(["voter-added", "voter-added", "voter-added", "voter-removed"]);
  });

  test("identical scheduling failures add one history line", () => {
    const full: LeaderChange = {
      kind: "unplaceable",
      key: "memory:2",
      reasons: [asCause("2 nodes: not enough memory")],
    };
    const log = new Log(initialState(1)).leader(full, full, { kind: "placeable" }, { kind: "placeable" });
    expect(log.lines).toEqual(["unplaceable", "placeable"]);
  });
});

const nodes = fc.constantFrom("a", "b", "c");
const ids = fc.array(
  fc.integer({ min: 1, max: 12 }).map((n) => `g/${n}`),
  { maxLength: 4 },
);
const hashes = fc.constantFrom("web:1", "web:2");
const replicas = fc.nat(4);
const phases = fc.constantFrom(
  "admitted",
  "starting",
  "running",
  "backoff",
  "completed",
  "stopping",
  "stopped",
);
const stamps = fc.record({ atMs: fc.nat(99), actor: nodes, proposal: fc.nat(9) });
const requestId = fc.nat(20).map((n) => `r${n}`);
const reason = fc.constant("because").map(asCause);
const changes = fc.oneof(
  fc.record({
    kind: fc.constant("award" as const),
    templateHash: hashes,
    awards: fc.array(fc.record({ replica: replicas, node: nodes }), { maxLength: 4 }),
    reason,
  }),
  fc.record({
    kind: fc.constant("answer" as const),
    promised: ids,
    refused: fc.array(
      fc.record({
        promise: fc.integer({ min: 1, max: 12 }).map((n) => `g/${n}`),
        refusal: fc.record({ node: nodes, reason: fc.constant("busy" as const), detail: reason }),
      }),
      { maxLength: 2 },
    ),
  }),
  fc.record({
    kind: fc.constant("report" as const),
    batches: fc.array(
      fc.record({
        node: nodes,
        reports: fc.array(
          fc.record({
            promise: fc.integer({ min: 1, max: 12 }).map((n) => `g/${n}`),
            seq: fc.nat(9),
            phase: phases,
            ready: fc.boolean(),
            containers: fc.constant([]),
            restarts: fc.nat(2),
            sinceMs: fc.nat(99),
          }),
          { maxLength: 3 },
        ),
      }),
      { maxLength: 3 },
    ),
  }),
  fc.record({
    kind: fc.constantFrom("break" as const, "release" as const, "released" as const),
    promises: ids,
    reason,
  }),
  fc.record({ kind: fc.constant("steward" as const), node: nodes, term: fc.nat(9) }),
  fc.record({
    kind: fc.constant("voters-changed" as const),
    voters: fc.uniqueArray(nodes, { minLength: 1 }),
  }),
  fc.record({ kind: fc.constant("unplaceable" as const), key: reason, reasons: fc.array(reason) }),
  fc.record({ kind: fc.constant("placeable" as const) }),
  fc.record({ kind: fc.constant("scale" as const), requestId, replicas: fc.nat(5) }),
  fc.record({ kind: fc.constant("delete" as const), requestId: fc.constant("only") }),
  fc.tuple(requestId, fc.nat(5), hashes, fc.boolean()).map(([id, count, templateHash, createOnly]) => ({
    kind: "declare" as const,
    requestId: id,
    spec: specOf(count, templateHash),
    templateHash,
    createOnly,
  })),
);
const logs = fc.array(
  fc.tuple(changes, stamps).map(([change, stamp]): CohortCommand => ({ ...change, ...stamp })),
  { maxLength: 60 },
);

describe("arbitrary logs", () => {
  test("H1, H2: no slot is promised twice, no ID is reused, applying is deterministic, and the codec is lossless", async () => {
    await fc.assert(
      fc.property(logs, (log) => {
        let state = initialState(3);
        let clone = initialState(3);
        const awarded = new Set<string>();
        log.forEach((command, position) => {
          const index = position + 2;
          const applied = applyCommand(state, command, index);
          clone = applyCommand(
            decodeState(structuredClone(encodeState(clone))),
            structuredClone(command),
            index,
          ).state;
          state = applied.state;
          expect(encodeState(clone)).toEqual(encodeState(state));
          expect(applyCommand(state, command, index)).toEqual({ state, history: [] });
          const slots = [...state.promises.values()].filter(isOccupying).map((promise) => promise.replica);
          expect(new Set(slots).size).toBe(slots.length);
          for (const event of applied.history) {
            if (event.kind !== "awarded") continue;
            const id = defined(event.promise, "the promise of an award");
            expect(awarded.has(id)).toBe(false);
            awarded.add(id);
          }
          for (const promise of state.promises.values())
            if (isOccupying(promise)) expect(state.templates.has(promise.templateHash)).toBe(true);
        });
      }),
      { numRuns: 400 },
    );
  });

  test("the encoded state survives a JSON round trip", async () => {
    await fc.assert(
      fc.property(logs, (log) => {
        const state = log.reduce(
          (before, command, i) => applyCommand(before, command, i + 2).state,
          initialState(3),
        );
        expect(JSON.parse(JSON.stringify(encodeState(state)))).toEqual(encodeState(state));
      }),
      { numRuns: 100 },
    );
  });
});
