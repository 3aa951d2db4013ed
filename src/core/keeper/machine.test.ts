import { describe, expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import type { CohortRef, PromiseTerms } from "../../model/promise.ts";
import { containerIdOf, containerLabels, endpointIdOf } from "./container-ids.ts";
import { SupervisorMachine } from "./machine.ts";
import type {
  PromiseTableRecord,
  SupervisorEffect,
  SupervisorInput,
  ObservedContainer,
  ObservedEndpoint,
  StepFailure,
  StepName,
} from "./messages.ts";
import { supervisorDefaults } from "./options.ts";
import { simulatedTerms } from "./testing/simulated-terms.ts";

const cohort: CohortRef = { group: "g", deployment: "d", epoch: 1, term: 1, voters: ["n1"] };
const web = simulatedTerms(1, 0, "always");

/** Drives a supervisor with a fake clock. `effects` holds the effects of the last input. */
class Bench {
  readonly machine = new SupervisorMachine(supervisorDefaults);
  readonly disk = new Map<string, PromiseTableRecord>();
  now = 0;
  effects: readonly SupervisorEffect[] = [];

  constructor(
    found: {
      records?: PromiseTableRecord[];
      containers?: ObservedContainer[];
      endpoints?: ObservedEndpoint[];
      wallMs?: number;
    } = {},
  ) {
    this.feed({ kind: "start", records: [], containers: [], endpoints: [], wallMs: 1_000_000, ...found });
  }

  feed(input: SupervisorInput): this {
    this.effects = this.machine.step(input, this.now);
    for (const effect of this.effects) {
      if (effect.kind !== "persist") continue;
      for (const record of effect.records)
        this.disk.set(record.kind === "promise" ? record.terms.id : record.promise, record);
      for (const promise of effect.removed) this.disk.delete(promise);
    }
    return this;
  }

  admit(...terms: PromiseTerms[]): this {
    return this.feed({ kind: "admit", terms, cohort, wallMs: 1_000_000 + this.now });
  }

  release(promise = web.id): this {
    return this.feed({ kind: "release", promises: [promise], reason: "scaled down", cohort });
  }

  done(step: StepName, promise = web.id, container = "main"): this {
    return this.feed({
      kind: "step-done",
      promise,
      step,
      ...(step === "attach" || step === "detach" ? {} : { container }),
      networkNamespace: "/netns/1",
      imageDigest: "sha256:1",
    });
  }

  fail(step: StepName, error: Partial<StepFailure> = {}): this {
    const failure = {
      code: "failed",
      message: "no luck",
      permanent: false,
      owner: "spec" as const,
      ...error,
    };
    const isNetwork = step === "attach" || step === "detach";
    const container = isNetwork ? {} : { container: "main" };
    return this.feed({ kind: "step-failed", promise: web.id, step, ...container, error: failure });
  }

  ended(attempt: number, exitCode: number, terms = web): this {
    return this.feed({ kind: "container-ended", status: container(attempt, "exited", { exitCode }, terms) });
  }

  at(now: number): this {
    this.now = now;
    return this.feed({ kind: "timeout" });
  }

  /** Completes all steps until the container is running. */
  up(): this {
    return this.done("ensure-image").done("attach").done("create").done("start");
  }

  get steps(): string[] {
    return this.effects.flatMap((effect) =>
      effect.kind === "step" ? [`${effect.step} ${effect.container?.attempt ?? ""}`.trim()] : [],
    );
  }

  get reports(): string[] {
    return this.effects.flatMap((effect) =>
      effect.kind === "report"
        ? [`${effect.report.phase} ${effect.report.restarts} ${effect.report.message ?? ""}`.trim()]
        : [],
    );
  }

  get kinds(): string[] {
    return this.effects.flatMap((effect) => (effect.kind === "event" ? [] : [effect.kind]));
  }
}

function container(
  attempt: number,
  phase: ObservedContainer["phase"],
  end: { exitCode?: number } = {},
  terms = web,
): ObservedContainer {
  return {
    id: containerIdOf(terms, 0, attempt),
    labels: containerLabels(terms, "main", attempt),
    phase,
    ...end,
  };
}

const endpoint = { id: endpointIdOf(web), networkNamespace: "/netns/1" };

describe("starting", () => {
  test("runs the steps in order, after the promise is persisted", () => {
    const bench = new Bench().admit(web);
    expect(bench.kinds[0]).toBe("persist");
    expect(bench.kinds.toSorted()).toEqual(["admission", "persist", "step"]);
    expect(bench.steps).toEqual(["ensure-image 0"]);
    expect(bench.done("ensure-image").steps).toEqual(["attach"]);
    expect(bench.done("attach").steps).toEqual(["create 0"]);
    expect(bench.done("create").steps).toEqual(["start 0"]);
    bench.done("start");
    expect(bench.kinds).toEqual(["persist", "report"]);
    expect(bench.reports).toEqual(["running 0"]);
  });

  test("a duplicate award gets a second response but starts only once", () => {
    const bench = new Bench().admit(web).admit(web);
    expect(bench.kinds).toEqual(["persist", "admission"]);
    expect(bench.machine.entries().length).toBe(1);
  });

  test("a slow start is reported", () => {
    const bench = new Bench().admit(web);
    expect(bench.machine.deadline()).toBe(250);
    expect(bench.at(249).reports).toEqual([]);
    expect(bench.at(250).reports).toEqual(["starting 0"]);
  });

  test("concurrent pulls, starts and stops are limited, and the oldest promise goes first", () => {
    const many = Array.from({ length: 20 }, (_, i) => simulatedTerms(i, i, "always"));
    const bench = new Bench().admit(...many);
    expect(bench.steps.length).toBe(supervisorDefaults.stepsMax);
    bench.done("ensure-image", "g/0");
    // The finished pull frees capacity for another pull, and its promise continues in the start lane.
    expect(bench.steps).toEqual(["attach", "ensure-image 0"]);
    bench.feed({ kind: "stop-all", reason: "leaving" });
    expect(bench.kinds.filter((kind) => kind === "abort").length).toBe(supervisorDefaults.stepsMax);
  });

  test("a slot's next promise waits until the previous one has stopped", () => {
    const next = simulatedTerms(2, 0, "always");
    const bench = new Bench().admit(web).up().release();
    bench.admit(next);
    expect(bench.steps).toEqual([]);
    expect(bench.reports).toEqual([
      `admitted 0 waiting for the previous replica (${web.id}) to stop on this node`,
    ]);
    bench.done("stop").ended(0, 143).done("remove");
    expect(bench.steps).toEqual(["detach"]);
    bench.done("detach");
    expect(bench.steps).toEqual(["ensure-image 0"]);
  });
});

test("an address that an endpoint gets later is reported, and reported again on request", () => {
  const bench = new Bench().admit(web).up();
  const reports = () => bench.effects.flatMap((effect) => (effect.kind === "report" ? [effect.report] : []));
  const before = defined(bench.machine.get(web.id), "its entry").report.seq;
  while (!bench.kinds.includes("observe")) bench.at(defined(bench.machine.deadline(), "a deadline"));
  const { observation } = defined(
    bench.effects.find((effect) => effect.kind === "observe"),
    "an observation",
  );
  const network = { ipv4: "10.208.4.2" };
  const endpoints = [{ ...endpoint, network }];
  bench.feed({ kind: "observed", observation, containers: [container(0, "running")], endpoints });
  expect(reports()).toMatchObject([{ phase: "running", seq: before + 1, network }]);
  bench.feed({ kind: "inquired", group: "g", isAnew: true });
  expect(reports()).toMatchObject([{ phase: "running", seq: before + 2, network }]);
});

test("host ports that the node chose are reported, also after an agent restart", () => {
  const chosenPorts = [{ container: 80, protocol: "tcp", published: 20_123 }] as const;
  const bench = new Bench().admit(web).done("ensure-image");
  bench.feed({
    kind: "step-done",
    promise: web.id,
    step: "attach",
    networkNamespace: "/netns/1",
    chosenPorts,
  });
  bench.done("create").done("start");
  const said = ({ effects }: Bench) =>
    effects.flatMap((effect) => (effect.kind === "report" ? [effect.report] : []));
  expect(said(bench)).toMatchObject([{ phase: "running", chosenPorts }]);
  const moved = [{ ...chosenPorts[0], published: 20_124 }];
  const next = new Bench({
    records: [...bench.disk.values()],
    containers: [container(0, "running")],
    endpoints: [{ ...endpoint, chosenPorts: moved }],
  });
  expect(said(next)).toMatchObject([{ phase: "running", chosenPorts: moved }]);
});

describe("restarts", () => {
  /** Makes the running attempt exit, and returns the delay until the next one starts. */
  const delayAfterEnd = (bench: Bench, attempt: number): number => {
    const before = bench.now;
    bench.ended(attempt, 1);
    while (bench.steps.length === 0) bench.at(defined(bench.machine.deadline(), "a deadline"));
    expect(bench.steps).toEqual([`create ${attempt + 1}`]);
    bench.done("create").done("start");
    return bench.now - before;
  };

  test("the first is immediate, then the backoff doubles from 1 s to 60 s", () => {
    const bench = new Bench().admit(web).up();
    const delays = Array.from({ length: 9 }, (_, attempt) => delayAfterEnd(bench, attempt) / 1_000);
    expect(delays).toEqual([0, 1, 2, 4, 8, 16, 32, 60, 60]);
  });

  test("a long run resets the backoff", () => {
    const bench = new Bench().admit(web).up();
    delayAfterEnd(bench, 0);
    expect(delayAfterEnd(bench, 1)).toBe(1_000);
    bench.now += 60_000;
    expect(delayAfterEnd(bench, 2)).toBe(0);
  });

  test("the first restart produces one report, which has the exit code", () => {
    const bench = new Bench().admit(web).up();
    expect(bench.ended(0, 3).reports).toEqual([]);
    bench.done("create").done("start");
    expect(bench.reports).toEqual(["running 1"]);
    expect(bench.machine.get(web.id)?.report.exitCode).toBe(3);
  });

  test("a replica completes under `never`, and under `on-failure` after exit code 0", () => {
    for (const [policy, exitCode] of [
      ["never", 1],
      ["never", 0],
      ["on-failure", 0],
    ] as const) {
      const terms = simulatedTerms(1, 0, policy);
      const bench = new Bench().admit(terms).up().ended(0, exitCode, terms);
      expect(bench.steps).toEqual([]);
      expect(bench.reports).toEqual([`completed 0 exited with ${exitCode}`]);
    }
    const failing = new Bench()
      .admit(simulatedTerms(1, 0, "on-failure"))
      .up()
      .ended(0, 1);
    expect(failing.steps).toEqual(["create 1"]);
  });

  test("the previous container is kept until its replacement is created", () => {
    const bench = new Bench().admit(web).up().ended(0, 1);
    const replaced = (): string | undefined =>
      bench.effects.find((effect) => effect.kind === "step")?.container?.replaces;
    expect(replaced()).toBe(container(0, "exited").id);
    // The previous container is still listed, because only it has logs.
    expect(bench.machine.get(web.id)?.containers[0]?.id).toBe(container(0, "exited").id);
    bench.fail("create").at(1_000);
    expect(bench.steps).toEqual(["remove 1"]);
    expect(bench.done("remove").steps).toEqual(["create 2"]);
    expect(replaced()).toBe(container(0, "exited").id);
    bench.fail("create").release();
    expect(bench.steps).toEqual(["remove 2"]);
    expect(bench.done("remove").steps).toEqual(["remove 0"]);
    expect(bench.done("remove").steps).toEqual(["detach"]);
  });

  test("an exit counts once, even if it is reported twice or before the start completes", () => {
    const bench = new Bench().admit(web).done("ensure-image").done("attach").done("create");
    expect(bench.ended(0, 1).steps).toEqual([]);
    expect(bench.done("start").steps).toEqual(["create 1"]);
    expect(bench.ended(0, 1).steps).toEqual([]);
    bench.done("create").done("start");
    expect(bench.reports).toEqual(["running 1"]);
  });
});

describe("failures", () => {
  test("are retried with backoff, and the report has the reason", () => {
    const bench = new Bench().admit(web).fail("ensure-image", { message: "no route" });
    expect(bench.reports).toEqual(["backoff 0 cannot get the image: no route"]);
    expect(bench.at(999).steps).toEqual([]);
    expect(bench.at(1_000).steps).toEqual(["ensure-image 0"]);
    bench.fail("ensure-image");
    expect(bench.at(2_999).steps).toEqual([]);
    expect(bench.at(3_000).steps.length).toBe(1);
  });

  test("that are permanent are retried after a long delay", () => {
    const bench = new Bench().admit(web).fail("ensure-image", { permanent: true });
    expect(bench.at(29_999).steps).toEqual([]);
    expect(bench.at(30_000).steps.length).toBe(1);
  });

  test("caused by the machine return the promise after a few attempts, with the reason", () => {
    const bench = new Bench().admit(web).done("ensure-image").done("attach");
    const error = { owner: "machine", message: "no space left on device" } as const;
    for (const tries of [1, 2]) {
      bench.fail("create", error);
      expect(bench.machine.get(web.id)?.desired).toBe("running");
      bench.at(bench.now + 1_000 * tries).done("remove");
    }
    bench.fail("create", error).done("remove").done("detach");
    const reason = "this machine cannot run it: no space left on device";
    expect(bench.machine.get(web.id)).toMatchObject({ report: { phase: "stopped", message: reason } });
    expect(bench.machine.released().has(web.id)).toBe(true);
  });

  test("remove a possibly half-created container, and its id is not reused", () => {
    const bench = new Bench().admit(web).done("ensure-image").done("attach").fail("create");
    expect(bench.at(1_000).steps).toEqual(["remove 0"]);
    expect(bench.done("remove").steps).toEqual(["create 1"]);
  });

  test("recreate a container that has disappeared", () => {
    const bench = new Bench().admit(web).up();
    bench.at(defined(bench.machine.deadline(), "the next resend or observation"));
    while (!bench.kinds.includes("observe")) bench.at(defined(bench.machine.deadline(), "a deadline"));
    const observe = defined(
      bench.effects.find((effect) => effect.kind === "observe"),
      "an observation",
    );
    bench.feed({ kind: "observed", observation: observe.observation, containers: [] });
    expect(bench.steps).toEqual(["create 1"]);
  });
});

describe("release", () => {
  test("stops, waits, kills, removes and detaches, then drops the promise after the ack", () => {
    const bench = new Bench().admit(web).up().release();
    expect(bench.steps).toEqual(["stop 0"]);
    expect(bench.reports).toEqual(["stopping 0"]);
    bench.done("stop");
    expect(bench.at(999).steps).toEqual([]);
    expect(bench.at(1_000).steps).toEqual(["kill 0"]);
    bench.done("kill");
    expect(bench.at(2_999).steps).toEqual([]);
    expect(bench.at(3_000).steps).toEqual(["remove 0"]);
    expect(bench.done("remove").steps).toEqual(["detach"]);
    expect(bench.done("detach").reports).toEqual(["stopped 0"]);
    expect(bench.machine.summary()).toEqual([]);
    const { seq } = defined(bench.machine.get(web.id), "the promise").report;
    bench.feed({ kind: "acked", acks: [{ promise: web.id, seq: seq - 1 }] });
    expect(bench.machine.get(web.id)).toBeDefined();
    bench.feed({ kind: "acked", acks: [{ promise: web.id, seq }] });
    expect(bench.machine.get(web.id)).toBeUndefined();
    expect(bench.disk.get(web.id)?.kind).toBe("tombstone");
    bench.admit(web);
    expect(bench.effects).toEqual([{ kind: "admission", admitted: [], refused: [web.id] }]);
  });

  test("does not kill a container that exits in time", () => {
    const bench = new Bench().admit(web).up().release().done("stop").ended(0, 0);
    expect(bench.steps).toEqual(["remove 0"]);
  });

  test("aborts a pull in progress and has nothing to stop", () => {
    const bench = new Bench().admit(web).release();
    expect(bench.kinds).toContain("abort");
    expect(bench.fail("ensure-image").reports).toEqual(["stopped 0"]);
  });

  test("of an unknown promise is confirmed, and a late award is refused even after a restart", () => {
    const bench = new Bench().release();
    expect(bench.reports).toEqual(["stopped 0 not in this node's book"]);
    expect(bench.kinds).toEqual(["persist", "report"]);
    const again = new Bench({ records: [...bench.disk.values()] }).admit(web);
    expect(again.effects).toEqual([{ kind: "admission", admitted: [], refused: [web.id] }]);
    again.at(supervisorDefaults.forgetAfterMs);
    expect(again.disk.size).toBe(0);
    expect(again.machine.released().size).toBe(0);
  });

  test("drops a stopped promise after an hour without an ack", () => {
    const bench = new Bench().admit(web).release().fail("ensure-image");
    bench.at(supervisorDefaults.forgetAfterMs);
    expect(bench.machine.entries()).toEqual([]);
  });

  test("a different promise that reuses a known id is refused", () => {
    const bench = new Bench().admit(web).up().admit(web);
    expect(bench.effects).toContainEqual({ kind: "admission", admitted: [web.id], refused: [] });
    bench.admit({ ...web, replica: web.replica + 1 });
    expect(bench.effects).toContainEqual({ kind: "admission", admitted: [], refused: [web.id] });
    expect(bench.machine.get(web.id)?.terms.replica).toBe(web.replica);
  });

  test("a leaving node stops all replicas and admits no new ones", () => {
    const bench = new Bench().admit(web).up().feed({ kind: "stop-all", reason: "the node leaves" });
    expect(bench.steps).toEqual(["stop 0"]);
    bench.admit(simulatedTerms(2, 1, "always"));
    expect(bench.effects).toEqual([{ kind: "admission", admitted: [], refused: ["g/2"] }]);
  });
});

describe("reports", () => {
  test("from a rolled-back promise table are numbered higher than those the cohort has seen", () => {
    const bench = new Bench().admit(web);
    const records = [...bench.disk.values()];
    const heard = new Bench({ records }).machine.get(web.id)?.report.seq ?? 0;
    const again = new Bench({ records, wallMs: 1_060_000 });
    expect(defined(again.machine.get(web.id), "the promise").report.seq).toBeGreaterThan(heard);
  });

  test("are resent with backoff until they are acked", () => {
    const bench = new Bench().admit(web).up();
    const times: number[] = [];
    for (let i = 0; i < 6; i++) {
      bench.at(defined(bench.machine.deadline(), "a deadline"));
      if (bench.reports.length > 0) times.push(bench.now / 1_000);
    }
    expect(times).toEqual([1, 3, 7, 15, 31]);
    // After the ack, only the observation in flight is pending.
    bench.feed({ kind: "acked", acks: [{ promise: web.id, seq: 2 }] });
    expect(bench.machine.deadline()).toBeUndefined();
  });

  test("go to a new cohort, not to a deposed one", () => {
    const bench = new Bench().admit(web).up();
    const later: CohortRef = { ...cohort, epoch: 2, voters: ["n2"] };
    expect(bench.feed({ kind: "cohort-changed", cohort: later }).reports).toEqual(["running 0"]);
    expect(bench.feed({ kind: "cohort-changed", cohort }).effects).toEqual([]);
    expect(bench.machine.get(web.id)?.cohort).toEqual(later);
    expect(bench.feed({ kind: "inquired", group: "g", isAnew: false }).reports).toEqual(["running 0"]);
    expect(bench.feed({ kind: "inquired", group: "another", isAnew: false }).reports).toEqual([]);
  });
});

test("the later of two cohort updates from one leader wins, in any order of arrival", () => {
  const bench = new Bench().admit(web).up();
  const at = (asOf: number, disk: string): CohortRef => ({
    ...cohort,
    asOf,
    place: { on: [`disk=${disk}`] },
  });
  const hear = (word: CohortRef) => {
    bench.feed({ kind: "cohort-changed", cohort: word });
    return bench.machine.get(web.id)?.cohort.place?.on;
  };
  expect(hear(at(5, "ssd"))).toEqual(["disk=ssd"]);
  expect(hear(at(9, "ssd"))).toEqual(["disk=ssd"]);
  expect(hear(at(7, "hdd"))).toEqual(["disk=ssd"]);
  expect(hear(at(10, "hdd"))).toEqual(["disk=hdd"]);
});

test("promises are transferred to the cohort that succeeds their own", () => {
  const bench = new Bench().admit(web).up();
  const next: CohortRef = { ...cohort, group: "next", voters: ["n2"], groupsBefore: ["g"] };
  const deposed: CohortRef = { ...next, epoch: 0 };
  expect(bench.feed({ kind: "cohort-changed", cohort: deposed }).reports).toEqual([]);
  expect(bench.feed({ kind: "cohort-changed", cohort: next }).reports).toEqual(["running 0"]);
  expect(bench.machine.get(web.id)).toMatchObject({ terms: { id: web.id, group: "next" }, cohort: next });
  expect(bench.steps).toEqual([]);
});

describe("a restarted agent", () => {
  const after = (
    bench: Bench,
    containers: ObservedContainer[],
    endpoints: ObservedEndpoint[] = [endpoint],
  ): Bench => new Bench({ records: [...bench.disk.values()], containers, endpoints });

  test("leaves running containers alone", () => {
    const bench = after(new Bench().admit(web).up(), [container(0, "running")]);
    expect(bench.steps).toEqual([]);
    expect(bench.reports).toEqual(["running 0"]);
  });

  test("counts a start that the previous agent did not record", () => {
    const bench = after(new Bench().admit(web).done("ensure-image").done("attach").done("create"), [
      container(0, "running"),
    ]);
    expect(bench.reports).toEqual(["running 0"]);
    expect(bench.ended(0, 1).done("ensure-image").done("create").done("start").reports).toEqual([
      "running 1",
    ]);
  });

  test("restarts a container that exited while the agent was down", () => {
    const bench = after(new Bench().admit(web).up(), [container(0, "exited", { exitCode: 1 })]);
    expect(bench.steps).toEqual(["ensure-image 0"]);
    expect(bench.done("ensure-image").steps).toEqual(["create 1"]);
  });

  test("recreates a half-created container, even if it must run only once", () => {
    const once = simulatedTerms(1, 0, "never");
    const halfMade = { ...container(0, "unknown", {}, once), isUnbegun: true };
    const bench = after(new Bench().admit(once).done("ensure-image").done("attach"), [halfMade]);
    // The process that was creating the container may still be running.
    expect(bench.steps).toEqual(["remove 0"]);
    expect(bench.done("remove").done("ensure-image").steps).toEqual(["create 1"]);
    expect(bench.done("create").done("start").reports).toEqual(["running 0"]);
  });

  test("keeps the output of the run that a half-created container was going to replace", () => {
    const bench = new Bench().admit(web).up().ended(0, 1);
    const halfMade = { ...container(1, "unknown"), isUnbegun: true };
    const next = after(bench, [container(0, "exited", { exitCode: 1 }), halfMade]);
    expect(next.steps).toEqual(["remove 1"]);
    expect(next.done("remove").done("ensure-image").steps).toEqual(["create 2"]);
    const create = next.effects.find((effect) => effect.kind === "step" && effect.step === "create");
    expect(create).toMatchObject({ container: { replaces: container(0, "exited").id } });
  });

  test("starts a missing container with a new id and a new network", () => {
    const bench = after(new Bench().admit(web).up(), [], []);
    bench.done("remove").done("ensure-image");
    expect(bench.steps).toEqual(["attach"]);
  });

  test("does not rerun a container that must run only once", () => {
    const once = simulatedTerms(1, 0, "never");
    const bench = after(new Bench().admit(once).up(), []);
    expect(bench.machine.get(once.id)?.report.phase).toBe("completed");
    expect(bench.steps).toEqual([]);
  });

  test("continues a release", () => {
    const bench = after(new Bench().admit(web).up().release(), [container(0, "running")]);
    expect(bench.steps).toEqual(["stop 0"]);
  });

  test("removes containers without a promise, and leaves foreign containers alone", () => {
    const other = simulatedTerms(9, 0, "always");
    const stranger: ObservedContainer = { id: "theirs", labels: {}, phase: "running" };
    const stray = { id: endpointIdOf(other), networkNamespace: "/netns/9" };
    const bench = new Bench({
      containers: [container(0, "running", {}, other), stranger],
      endpoints: [stray],
    });
    const swept = bench.effects.flatMap((effect) => (effect.kind === "sweep" ? [effect.target.id] : []));
    expect(swept).toEqual([containerIdOf(other, 0, 0), endpointIdOf(other)]);
  });

  test("removes resources that a step of the previous agent created late", () => {
    const other = simulatedTerms(9, 1, "always");
    const bench = after(new Bench().admit(web).up(), [container(0, "running")]);
    while (!bench.kinds.includes("observe")) bench.at(defined(bench.machine.deadline(), "a deadline"));
    const { observation } = defined(
      bench.effects.find((effect) => effect.kind === "observe"),
      "an observation",
    );
    const late = { id: endpointIdOf(other), networkNamespace: "/netns/9" };
    const containers = [container(0, "running"), container(1, "created"), container(3, "exited", {}, other)];
    bench.feed({ kind: "observed", observation, containers, endpoints: [endpoint, late] });
    const swept = bench.effects.flatMap((effect) => (effect.kind === "sweep" ? [effect.target.id] : []));
    expect(swept).toEqual([containerIdOf(web, 0, 1), containerIdOf(other, 0, 3), endpointIdOf(other)]);
    expect(bench.steps).toEqual([]);
    // A failed sweep is retried automatically.
    const target = { what: "container", id: containerIdOf(web, 0, 1) } as const;
    const error = { code: "failed", message: "busy", permanent: false, owner: "machine" } as const;
    bench.feed({ kind: "sweep-ended", target, error });
    const failedAt = bench.now;
    while (!bench.kinds.includes("sweep")) bench.at(defined(bench.machine.deadline(), "a deadline"));
    expect(bench.now - failedAt).toBe(1_000);
  });

  test("handles exits that arrive before the initial container list", () => {
    const before = new Bench().admit(web).up();
    const machine = new SupervisorMachine(supervisorDefaults);
    expect(
      machine.step({ kind: "container-ended", status: container(0, "exited", { exitCode: 1 }) }, 0),
    ).toEqual([]);
    const records = [...before.disk.values()];
    const effects = machine.step(
      { kind: "start", records, containers: [container(0, "running")], endpoints: [endpoint], wallMs: 0 },
      0,
    );
    expect(effects.some((effect) => effect.kind === "step" && effect.step === "ensure-image")).toBe(true);
  });
});

describe("container ids", () => {
  test("are safe, readable, and unique for each run of each promise", () => {
    const odd = { ...web, name: `-Shop_${"x".repeat(80)}` };
    for (const id of [containerIdOf(web, 0, 12), containerIdOf(odd, 0, 1_000_000), endpointIdOf(odd)])
      expect(id).toMatch(/^[a-z0-9][a-z0-9.-]{0,126}$/);
    expect(containerIdOf(web, 0, 0)).toStartWith("web-0-");
    const ids = [
      containerIdOf(web, 0, 0),
      containerIdOf(web, 0, 1),
      containerIdOf({ ...web, id: "g/2" }, 0, 0),
      containerIdOf({ ...web, id: "h/1" }, 0, 0),
    ];
    expect(new Set(ids).size).toBe(4);
  });
});
