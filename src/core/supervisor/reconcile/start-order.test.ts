import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import type { Priority } from "../../../model/scheduling/place.ts";
import { containerLabels } from "../containers/container-ids.ts";
import { SupervisorMachine } from "../machine.ts";
import { supervisorDefaults } from "../options.ts";
import type { StepEffect, SupervisorInput } from "../protocol.ts";
import type { PromiseTableRecord } from "../promises/records.ts";
import { cohort } from "../testing/harness.ts";
import { simulatedTerms } from "../testing/simulated-terms.ts";
import { overdueAfterMs } from "./start-order.ts";

const { slowStepMs, stepsMax } = supervisorDefaults;
const redundant = { isRedundant: true } as const;

/** A supervisor that runs one start step at a time by default. A promise's ID is `deployment/slot`. */
class Node {
  readonly machine: SupervisorMachine;
  readonly disk = new Map<string, PromiseTableRecord>();
  readonly open = new Set<StepEffect>();
  readonly #started = new Map<string, StepEffect>();
  now = 0;

  constructor(records: readonly PromiseTableRecord[] = [], startsMax = 1) {
    this.machine = new SupervisorMachine({ ...supervisorDefaults, startsMax });
    this.feed({ kind: "start", records, containers: [], endpoints: [], wallMs: 0 });
  }

  feed(input: SupervisorInput): this {
    for (const effect of this.machine.step(input, this.now)) {
      if (effect.kind === "step") this.open.add(effect);
      if (effect.kind === "mounts")
        this.feed({ kind: "mount-step-done", promise: effect.terms.id, isPlain: true });
      if (effect.kind === "persist")
        for (const one of effect.records) if (one.kind === "promise") this.disk.set(one.terms.id, one);
    }
    return this;
  }

  admit(id: string, priority: Priority = "normal", more: Partial<PromiseTerms> = {}): this {
    const [deployment = "", slot] = id.split("/");
    const names = { deployment, group: deployment };
    const terms = [{ ...simulatedTerms(0, Number(slot), "always"), id, ...names, ...more }];
    return this.feed({
      kind: "admit",
      terms,
      cohort: { ...cohort, ...names, place: { priority } },
      wallMs: 0,
    });
  }

  /** Finishes all steps that do not hang, and returns the promises that have started. */
  settle(hangs: (effect: StepEffect) => boolean = () => false): string[] {
    const started: string[] = [];
    for (const effect of this.open) {
      if (hangs(effect)) continue;
      this.open.delete(effect);
      const { promise, step, container } = effect;
      if (step === "start") started.push(promise);
      if (step === "start") this.#started.set(promise, effect);
      const of = container && { container: container.template.name };
      this.feed({ kind: "step-done", promise, step, networkNamespace: "/netns", ...of });
    }
    return started;
  }

  crash(promise: string): this {
    const { terms, container } = this.#started.get(promise) ?? {};
    if (terms === undefined || container === undefined) throw new Error(`${promise} has not started`);
    const labels = containerLabels(terms, container.template.name, container.attempt);
    return this.feed({
      kind: "container-ended",
      status: { id: container.id, labels, phase: "exited", exitCode: 1 },
    });
  }

  /** Advances the time, and fires only the timers that the supervisor has set. */
  wait(ms: number): this {
    const end = this.now + ms;
    for (let at = this.machine.deadline(); at !== undefined && at <= end; at = this.machine.deadline()) {
      this.now = at;
      this.feed({ kind: "timeout" });
    }
    this.now = end;
    return this;
  }
}

test("among equal priorities, exclusive replicas and those with data start first", () => {
  const template = singleContainer({
    image: "db",
    mounts: [{ kind: "volume", volume: "data", target: "/data", readOnly: false }],
  });
  const node = new Node().admit("a/0").admit("b/0").admit("c/0", "high");
  node.admit("db/0", "normal", { template }).admit("once/0", "normal", { guarantee: "exclusive" });
  node.feed({ kind: "leased", promise: "once/0", requestedAt: 0, durationMs: 10_000 });
  expect(node.settle()).toEqual(["c/0", "db/0", "once/0", "a/0", "b/0"]);
});

test("services without a replica start first, and then higher priorities", () => {
  const node = new Node().admit("a/1", "normal", redundant).admit("b/1", "critical", redundant);
  expect(node.admit("c/0", "low").admit("d/0", "high").settle()).toEqual(["d/0", "c/0", "b/1", "a/1"]);
});

test("only one replica of a service starts early, also if the leader marks none as redundant", () => {
  const node = new Node().admit("a/0", "high").admit("a/1", "high").admit("a/2", "high").admit("b/0");
  expect(node.settle()).toEqual(["a/0", "b/0", "a/1", "a/2"]);
});

test("after a reboot, one replica of each service starts by priority", () => {
  const node = new Node().admit("a/1", "normal", redundant).admit("b/0");
  node.admit("c/1", "high", redundant).admit("c/2", "high", redundant).settle();
  expect(new Node([...node.disk.values()]).settle()).toEqual(["c/1", "b/0", "a/1", "c/2"]);
});

test("a crash loop of high priority starts last", () => {
  const node = new Node().admit("loop/0", "critical");
  node.settle();
  expect(node.admit("a/0").crash("loop/0").settle()).toEqual(["loop/0", "a/0"]);
  expect(node.admit("b/0", "low").crash("loop/0").wait(1_000).settle()).toEqual(["b/0", "loop/0"]);
});

test("a stream of urgent starts delays a replica only until it is overdue", () => {
  const node = new Node().admit("first/0").admit("low/0", "low");
  const started: string[] = [];
  while (!started.includes("low/0") && node.now < 2 * overdueAfterMs) {
    const id = `urgent${node.now}/0`;
    started.push(
      ...node.admit(id, "high").settle(({ promise, step }) => promise === id && step === "attach"),
    );
    node.wait(1_000);
  }
  expect(node.now).toBe(overdueAfterMs + 1_000);
});

test("a backlog of overdue replicas does not delay a service without a replica", () => {
  const node = new Node([], supervisorDefaults.startsMax);
  for (let slot = 0; slot < 40; slot++) node.admit(`bulk/${slot}`, "low", redundant);
  node.settle(({ step }) => step === "attach");
  node.wait(overdueAfterMs).admit("db/0");
  expect(node.settle().indexOf("db/0")).toBeWithin(0, 8);
});

test("a replica whose time limit is running does not wait for later replicas", () => {
  const plain = simulatedTerms(0, 0, "never").template;
  const containers = plain.containers.flatMap((one) => [one, { ...one, name: "second" }]);
  const node = new Node().admit("job/0", "low", { template: { ...plain, containers, timeLimitMs: 5_000 } });
  node.settle(({ step }) => step === "start");
  node.admit("a/0").settle(({ step }) => step === "start");
  expect(node.settle()).toEqual(["job/0", "job/0", "a/0"]);
});

test("a wait in the queue causes no report, unless the replica has run before or may run only once", () => {
  const node = new Node().admit("crashed/0");
  node.settle();
  const { template } = simulatedTerms(0, 0, "never");
  node.admit("slow/0").admit("queued/0").admit("once/0", "normal", { template });
  node.settle(({ step }) => step === "create");
  node.crash("crashed/0").wait(1_000);
  expect(node.machine.entries().map(({ report }) => report.seq)).toEqual([3, 2, 1, 2]);
});

test("a released replica leaves the queue without a step", () => {
  const node = new Node().admit("a/0").admit("b/0");
  node.settle(({ step }) => step === "create");
  node.feed({ kind: "release", promises: ["b/0"], reason: asCause("cancelled") });
  expect(node.machine.get("b/0")?.report.phase).toBe("stopped");
  expect(node.settle()).toEqual(["a/0"]);
});

test.each(["ensure-image", "attach", "create", "start"])(
  "20 replicas that hang in %s give way to another service",
  (name) => {
    const node = new Node();
    const hangs = ({ step, terms }: StepEffect): boolean => step === name && terms.deployment === "hung";
    for (let slot = 0; slot < 20; slot++) node.admit(`hung/${slot}`, "critical");
    expect(node.admit("a/1", "low", redundant).settle(hangs)).toEqual([]);
    expect(node.wait(slowStepMs).settle(hangs)).toEqual(["a/1"]);
  },
);

test("slow starts of many services do not pile up", () => {
  const node = new Node();
  for (let at = 0; at < 30; at++) node.admit(`s${at}/0`).settle(({ step }) => step === "attach");
  expect(node.wait(40 * slowStepMs).open.size).toBe(2 * stepsMax);
});
