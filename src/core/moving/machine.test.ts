/** Checks M2 to M5 of docs/internals/protocols/moving.md, with a fault at each step on either node. */
import { expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import type { Move } from "../../model/storage/volume-move.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { stageOf } from "./departure.ts";
import { emptyMoveRecords, type MoveRecords } from "./move-records.ts";
import { MovingMachine } from "./machine.ts";
import type { MovingInput, NodeStatusOf, Step, StepResult } from "./protocol.ts";

const owner = { deployment: "db", namespace: "shop", name: "db" };
const move: Move = {
  ...{ id: "m", from: "source", to: "target" },
  cargo: { volumes: [{ owner, volume: "data" }], parties: [{ ...owner, slots: [0] }], epochs: [] },
};
const done: StepResult = { kind: "done" };

class Node {
  machine: MovingMachine;
  ledger: MoveRecords = emptyMoveRecords;
  /** Steps that have been started. */
  steps: Step[] = [];
  readonly #pair: Pair;

  constructor(pair: Pair) {
    this.#pair = pair;
    this.machine = new MovingMachine(() => pair.standing);
  }

  feed(input: MovingInput): void {
    for (const effect of this.machine.step(input, this.#pair.now))
      if (effect.kind === "persist") this.ledger = effect.ledger;
      else this.steps.push(effect.step);
  }

  restart(): void {
    this.machine = new MovingMachine(() => this.#pair.standing);
    this.steps = [];
    this.feed({ kind: "start", ledger: this.ledger });
  }

  mayRun(): boolean {
    return this.machine.held().size === 0 && !this.machine.forwardings.has("db#0");
  }
}

type Fault = (pair: Pair) => StepResult | void;

/** A source and a target with their disks, and a replica that writes on whichever node it may run. */
class Pair {
  now = 0;
  standing: ReturnType<NodeStatusOf> = "up";
  readonly source = new Node(this);
  readonly target = new Node(this);
  /** The number of rows in each copy. Undefined if that copy does not exist. */
  rows: { source?: number | undefined; incoming?: number | undefined; target?: number } = { source: 0 };
  written = 0;
  isWhole = false;
  passesMs: number[] = [];
  readonly performed: Step[] = [];

  begin(withinMs?: number): this {
    this.target.feed({ kind: "expect", move });
    this.source.feed({ kind: "depart", move, ...omitUndefined({ withinMs }) });
    return this;
  }

  /**
   * Runs the simulation. `fault` is injected once, before or after the given step's work, and its result
   * replaces the step's result.
   */
  run(at?: { readonly step: Step; readonly isAfter: boolean; readonly fault: Fault }, seconds = 60): this {
    for (const until = this.now + seconds * 1_000; this.now < until; this.now += 250)
      for (const node of [this.source, this.target]) {
        node.feed({ kind: "timeout" });
        this.#write();
        const step = node.steps.shift();
        if (step === undefined) continue;
        const { machine } = node;
        const strike = at?.step === step && !this.performed.includes(step) ? at : undefined;
        this.performed.push(step);
        const early = strike?.isAfter === false ? strike.fault(this) : undefined;
        const result = early ?? (machine === node.machine ? this.#perform(step) : done);
        const late = strike?.isAfter === true ? strike.fault(this) : undefined;
        if (machine === node.machine)
          node.feed({ kind: "stepped", id: move.id, step, result: late ?? result });
      }
    return this;
  }

  #write(): void {
    for (const place of ["source", "target"] as const) {
      if (this.rows[place] === undefined || !this[place].mayRun()) continue;
      expect(this.rows[place]).toBe(this.written);
      this.rows[place] = ++this.written;
    }
  }

  #perform(step: Step): StepResult {
    const { rows, source, target } = this;
    const arrival = () => target.machine.arrivals.get(move.id)?.step;
    switch (step) {
      case "pass":
      case "last-pass":
        if (arrival() !== "expect") return { kind: "failed", reason: "the stream has ended" };
        [rows.incoming, this.isWhole] = [rows.source, step === "last-pass"];
        return { kind: "passed", tookMs: this.passesMs.shift() ?? 10 };
      case "check":
        return { kind: "fit", cargo: move.cargo };
      case "decide":
        target.feed(this.isWhole ? { kind: "take", move } : { kind: "drop", id: move.id });
        if (arrival() === "install") return { kind: "failed", reason: "not yet" };
        return arrival() === "tell" || arrival() === "outlast"
          ? done
          : { kind: "refused", reason: "dropped" };
      case "set-aside":
        rows.source = undefined;
        return done;
      case "install":
        rows.target ??= defined(rows.incoming, "a copy");
        return done;
      case "drop":
        [rows.incoming, this.isWhole] = [undefined, false];
        return done;
      case "expect":
      case "outlast":
        return (source.machine.departures.get(move.id)?.step ?? "over") === "over"
          ? done
          : { kind: "wait", reason: "" };
      default:
        return done;
    }
  }

  get stage() {
    return stageOf(defined(this.source.machine.departures.get(move.id), "the move"));
  }
}

const faults: Readonly<Record<string, Fault>> = {
  "the step fails": () => ({ kind: "failed", reason: "no answer" }),
  "the source restarts": ({ source }) => source.restart(),
  "the target restarts": ({ target }) => target.restart(),
  "both restart": ({ source, target }) => [source, target].forEach((node) => node.restart()),
  "a user gives up": ({ source }) => source.feed({ kind: "cancel", id: move.id, reason: "asked" }),
  "the target gives up": ({ target }) => target.feed({ kind: "drop", id: move.id }),
};

test("after any fault at any step, exactly one node has all rows and no move state remains", () => {
  const steps = new Set(new Pair().begin().run().performed);
  expect(steps.size).toBe(12);
  for (const step of steps)
    for (const [name, fault] of Object.entries(faults))
      for (const isAfter of [false, true]) {
        const { rows, source, target, written } = new Pair().begin().run({ step, isAfter, fault }, 30);
        expect({
          ...{ step, name, isAfter },
          copies: [rows.source, rows.target].filter((one) => one !== undefined),
          runs: (rows.target === undefined ? source : target).mayRun(),
          left: [...source.ledger.departures, ...target.machine.arrivals.values()],
          forwardings: source.ledger.forwardings.length,
        }).toEqual({
          step,
          name,
          isAfter,
          copies: [written],
          runs: true,
          left: [],
          forwardings: rows.target === undefined ? 0 : 2,
        });
        expect([source, target].map(({ machine }) => machine.deadline())).toEqual([undefined, undefined]);
      }
});

test.each([
  [[1_999], undefined, 1, "moved"],
  [[9_000, 3_000, 1_000], undefined, 3, "moved"],
  [[9_000, 6_001], undefined, 2, "moved"],
  [[729_000, 243_000, 81_000, 27_000, 9_000, 3_000], undefined, 6, "moved"],
  [[90_000, 40_000, 39_000], 30_000, 3, "given-up"],
  [[1_500, 400], 500, 2, "moved"],
] as const)(
  "passes of %j ms with a limit of %p stop after %d passes in stage %s",
  (passesMs, withinMs, count, stage) => {
    const pair = new Pair();
    pair.passesMs = [...passesMs];
    const { performed } = pair.begin(withinMs).run();
    expect(performed.filter((step) => step === "pass").length).toBe(count);
    expect([pair.stage, performed.includes("stop")]).toEqual([stage, stage === "moved"]);
  },
);

test("a lost target aborts a move before the decision; after it, the source waits until the target is removed", () => {
  const lose: Fault = (pair) => {
    pair.standing = "away";
    pair.target.restart();
    return { kind: "failed", reason: "no answer" };
  };
  expect(new Pair().begin().run({ step: "last-pass", isAfter: false, fault: lose }).stage).toBe("given-up");
  const pair = new Pair().begin().run({ step: "decide", isAfter: false, fault: lose }, 2);
  pair.source.restart();
  expect([pair.stage, pair.source.mayRun()]).toEqual(["deciding", false]);
  pair.standing = "forgotten";
  pair.source.steps = [];
  expect([pair.run().stage, pair.source.mayRun(), pair.performed.includes("let-go")]).toEqual([
    "given-up",
    true,
    true,
  ]);
});

test("a volume is in one move at a time, and its forwarding is removed when it moves back", () => {
  const pair = new Pair().begin();
  const { source } = pair;
  const back = { ...move, id: "back", from: "target", to: "source" };
  source.feed({ kind: "depart", move: { ...move, id: "second" } });
  source.feed({ kind: "expect", move: back });
  expect([source.machine.departures.size, source.machine.arrivals.size]).toEqual([1, 0]);
  pair.run();
  source.feed({ kind: "expect", move: back });
  expect(source.ledger.forwardings.length).toBe(2);
  source.feed({ kind: "take", move: back });
  expect([source.ledger.forwardings, source.mayRun()]).toEqual([[], false]);
});

test("a new move replaces one that its source aborted without notifying the target", () => {
  const { target } = new Pair();
  const steps = () => Object.fromEntries([...target.machine.arrivals].map(([id, { step }]) => [id, step]));
  target.feed({ kind: "expect", move });
  target.feed({ kind: "expect", move });
  target.feed({ kind: "expect", move: { ...move, id: "other", from: "third" } });
  expect(steps()).toEqual({ m: "expect" });
  target.feed({ kind: "expect", move: { ...move, id: "second" } });
  expect(steps()).toEqual({ m: "drop", second: "expect" });
  // A copy that the target has accepted is kept.
  target.feed({ kind: "take", move: { ...move, id: "second" } });
  target.feed({ kind: "expect", move: { ...move, id: "late" } });
  expect(steps()).toEqual({ m: "drop", second: "install" });
});
