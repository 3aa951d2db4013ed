import { describe, expect, test } from "bun:test";
import { asCause } from "../../model/causes/cause.ts";
import { defined } from "../../model/assert.ts";
import type { CohortRef, PromiseTerms } from "../../model/cohort/promise.ts";
import { containerIdOf, containerLabels, endpointIdOf } from "./containers/container-ids.ts";
import { SupervisorMachine } from "./machine.ts";
import type {
  SupervisorEffect,
  SupervisorInput,
  ObservedContainer,
  ObservedEndpoint,
  StepFailure,
  StepName,
} from "./protocol.ts";
import type { PromiseTableRecord } from "./promises/records.ts";
import { supervisorDefaults } from "./options.ts";
import { simulatedTerms } from "./testing/simulated-terms.ts";

const cohort: CohortRef = { group: "g", deployment: "d", epoch: 1, term: 1, voters: ["n1"] };
const web = simulatedTerms(1, 0, "always");

/** Drives a supervisor with a fake clock. `effects` holds the effects of the last input. */
class Harness {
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
    return this.feed({ kind: "release", promises: [promise], reason: asCause("scaled down"), cohort });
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
    const harness = new Harness().admit(web);
    expect(harness.kinds[0]).toBe("persist");
    expect(harness.kinds.toSorted()).toEqual(["admission", "persist", "step"]);
    expect(harness.steps).toEqual(["ensure-image 0"]);
    expect(harness.done("ensure-image").steps).toEqual(["attach"]);
    expect(harness.done("attach").steps).toEqual(["create 0"]);
    expect(harness.done("create").steps).toEqual(["start 0"]);
    harness.done("start");
    expect(harness.kinds).toEqual(["persist", "report"]);
    expect(harness.reports).toEqual(["running 0"]);
  });

  test("a duplicate award gets a second response but starts only once", () => {
    const harness = new Harness().admit(web).admit(web);
    expect(harness.kinds).toEqual(["persist", "admission"]);
    expect(harness.machine.entries().length).toBe(1);
  });

  test("a slow start is reported", () => {
    const harness = new Harness().admit(web);
    expect(harness.machine.deadline()).toBe(250);
    expect(harness.at(249).reports).toEqual([]);
    expect(harness.at(250).reports).toEqual(["starting 0"]);
  });

  test("concurrent pulls, starts and stops are limited, and the oldest promise goes first", () => {
    const many = Array.from({ length: 20 }, (_, i) => simulatedTerms(i, i, "always"));
    const harness = new Harness().admit(...many);
    expect(harness.steps.length).toBe(supervisorDefaults.stepsMax);
    harness.done("ensure-image", "g/0");
    // The finished pull frees capacity for another pull, and its promise continues in the start lane.
    expect(harness.steps).toEqual(["attach", "ensure-image 0"]);
    harness.feed({ kind: "stop-all", reason: asCause("leaving") });
    expect(harness.kinds.filter((kind) => kind === "abort").length).toBe(supervisorDefaults.stepsMax);
  });

  test.each(["docker", "vm"])("starts that hang under %s do not delay a replica under runc", (runtime) => {
    const stepsMax = supervisorDefaults[runtime === "vm" ? "stepsMax" : "startsMax"];
    const harness = new Harness();
    for (let at = 0; at < stepsMax; at++) {
      const terms = simulatedTerms(at, at, "always");
      harness.admit({ ...terms, template: { ...terms.template, runtime } }).done("ensure-image", terms.id);
      expect(harness.done("attach", terms.id).steps).toEqual(["create 0"]);
    }
    const other = simulatedTerms(stepsMax, stepsMax, "always");
    expect(harness.admit(other).done("ensure-image", other.id).steps).toEqual(["attach"]);
  });

  test("a slot's next promise waits until the previous one has stopped", () => {
    const next = simulatedTerms(2, 0, "always");
    const harness = new Harness().admit(web).up().release();
    harness.admit(next);
    expect(harness.steps).toEqual([]);
    expect(harness.reports).toEqual([
      `admitted 0 waiting for the previous replica (${web.id}) to stop on this node`,
    ]);
    harness.done("stop").ended(0, 143).done("remove");
    expect(harness.steps).toEqual(["detach"]);
    harness.done("detach");
    expect(harness.steps).toEqual(["ensure-image 0"]);
  });
});

test("an address that an endpoint gets later is reported, and reported again on request", () => {
  const harness = new Harness().admit(web).up();
  const reports = () =>
    harness.effects.flatMap((effect) => (effect.kind === "report" ? [effect.report] : []));
  const before = defined(harness.machine.get(web.id), "its entry").report.seq;
  while (!harness.kinds.includes("observe")) harness.at(defined(harness.machine.deadline(), "a deadline"));
  const { observation } = defined(
    harness.effects.find((effect) => effect.kind === "observe"),
    "an observation",
  );
  const network = { ipv4: "10.208.4.2" };
  const endpoints = [{ ...endpoint, network }];
  harness.feed({ kind: "observed", observation, containers: [container(0, "running")], endpoints });
  expect(reports()).toMatchObject([{ phase: "running", seq: before + 1, network }]);
  harness.feed({ kind: "inquired", group: "g", isAnew: true });
  expect(reports()).toMatchObject([{ phase: "running", seq: before + 2, network }]);
});

test("host ports that the node chose are reported, also after an agent restart", () => {
  const chosenPorts = [{ container: 80, protocol: "tcp", published: 20_123 }] as const;
  const harness = new Harness().admit(web).done("ensure-image");
  harness.feed({
    kind: "step-done",
    promise: web.id,
    step: "attach",
    networkNamespace: "/netns/1",
    chosenPorts,
  });
  harness.done("create").done("start");
  const output = ({ effects }: Harness) =>
    effects.flatMap((effect) => (effect.kind === "report" ? [effect.report] : []));
  expect(output(harness)).toMatchObject([{ phase: "running", chosenPorts }]);
  const moved = [{ ...chosenPorts[0], published: 20_124 }];
  const next = new Harness({
    records: [...harness.disk.values()],
    containers: [container(0, "running")],
    endpoints: [{ ...endpoint, chosenPorts: moved }],
  });
  expect(output(next)).toMatchObject([{ phase: "running", chosenPorts: moved }]);
});

describe("restarts", () => {
  /** Makes the running attempt exit, and returns the delay until the next one starts. */
  const delayAfterEnd = (harness: Harness, attempt: number): number => {
    const before = harness.now;
    harness.ended(attempt, 1);
    while (harness.steps.length === 0) harness.at(defined(harness.machine.deadline(), "a deadline"));
    expect(harness.steps).toEqual([`create ${attempt + 1}`]);
    harness.done("create").done("start");
    return harness.now - before;
  };

  test("the first is immediate, then the backoff doubles from 1 s to 60 s", () => {
    const harness = new Harness().admit(web).up();
    const delays = Array.from({ length: 9 }, (_, attempt) => delayAfterEnd(harness, attempt) / 1_000);
    expect(delays).toEqual([0, 1, 2, 4, 8, 16, 32, 60, 60]);
  });

  test("a long run resets the backoff", () => {
    const harness = new Harness().admit(web).up();
    delayAfterEnd(harness, 0);
    expect(delayAfterEnd(harness, 1)).toBe(1_000);
    harness.now += 60_000;
    expect(delayAfterEnd(harness, 2)).toBe(0);
  });

  test("the first restart produces one report, which has the exit code", () => {
    const harness = new Harness().admit(web).up();
    expect(harness.ended(0, 3).reports).toEqual([]);
    harness.done("create").done("start");
    expect(harness.reports).toEqual(["running 1"]);
    expect(harness.machine.get(web.id)?.report.exitCode).toBe(3);
  });

  test("a replica completes under `never`, and under `on-failure` after exit code 0", () => {
    for (const [policy, exitCode] of [
      ["never", 1],
      ["never", 0],
      ["on-failure", 0],
    ] as const) {
      const terms = simulatedTerms(1, 0, policy);
      const harness = new Harness().admit(terms).up().ended(0, exitCode, terms);
      expect(harness.steps).toEqual([]);
      expect(harness.reports).toEqual([`completed 0 exited with ${exitCode}`]);
    }
    const failing = new Harness()
      .admit(simulatedTerms(1, 0, "on-failure"))
      .up()
      .ended(0, 1);
    expect(failing.steps).toEqual(["create 1"]);
  });

  test("the previous container is kept until its replacement is created", () => {
    const harness = new Harness().admit(web).up().ended(0, 1);
    const replaced = (): string | undefined =>
      harness.effects.find((effect) => effect.kind === "step")?.container?.replaces;
    expect(replaced()).toBe(container(0, "exited").id);
    // The previous container is still listed, because only it has logs.
    expect(harness.machine.get(web.id)?.containers[0]?.id).toBe(container(0, "exited").id);
    harness.fail("create").at(1_000);
    expect(harness.steps).toEqual(["remove 1"]);
    expect(harness.done("remove").steps).toEqual(["create 2"]);
    expect(replaced()).toBe(container(0, "exited").id);
    harness.fail("create").release();
    expect(harness.steps).toEqual(["remove 2"]);
    expect(harness.done("remove").steps).toEqual(["remove 0"]);
    expect(harness.done("remove").steps).toEqual(["detach"]);
  });

  test("an exit counts once, even if it is reported twice or before the start completes", () => {
    const harness = new Harness().admit(web).done("ensure-image").done("attach").done("create");
    expect(harness.ended(0, 1).steps).toEqual([]);
    expect(harness.done("start").steps).toEqual(["create 1"]);
    expect(harness.ended(0, 1).steps).toEqual([]);
    harness.done("create").done("start");
    expect(harness.reports).toEqual(["running 1"]);
  });
});

describe("failures", () => {
  test("are retried with backoff, and the report has the reason", () => {
    const harness = new Harness().admit(web).fail("ensure-image", { message: "no route" });
    expect(harness.reports).toEqual(["backoff 0 cannot get the image: no route"]);
    expect(harness.at(999).steps).toEqual([]);
    expect(harness.at(1_000).steps).toEqual(["ensure-image 0"]);
    harness.fail("ensure-image");
    expect(harness.at(2_999).steps).toEqual([]);
    expect(harness.at(3_000).steps.length).toBe(1);
  });

  test("of a denied pull are no longer reported once the image has arrived", () => {
    const harness = new Harness().admit(web).fail("ensure-image", { permanent: true, owner: "spec" });
    harness.at(30_000).done("ensure-image").feed({ kind: "inquired", group: web.group, isAnew: true });
    expect(JSON.stringify(harness.machine.get(web.id)?.report)).not.toContain("needsChange");
  });

  test("that are permanent are retried after a long delay", () => {
    const harness = new Harness().admit(web).fail("ensure-image", { permanent: true });
    expect(harness.at(29_999).steps).toEqual([]);
    expect(harness.at(30_000).steps.length).toBe(1);
  });

  test("caused by the machine return the promise after a few attempts, with the reason", () => {
    const harness = new Harness().admit(web).done("ensure-image").done("attach");
    const error = { owner: "machine", message: "no space left on device" } as const;
    for (const tries of [1, 2]) {
      harness.fail("create", error);
      expect(harness.machine.get(web.id)?.desired).toBe("running");
      harness.at(harness.now + 1_000 * tries).done("remove");
    }
    harness.fail("create", error).done("remove").done("detach");
    const reason = "this machine cannot run it: no space left on device";
    expect(harness.machine.get(web.id)).toMatchObject({ report: { phase: "stopped", message: reason } });
    expect(harness.machine.released().has(web.id)).toBe(true);
  });

  test("remove a possibly half-created container, and its id is not reused", () => {
    const harness = new Harness().admit(web).done("ensure-image").done("attach").fail("create");
    expect(harness.at(1_000).steps).toEqual(["remove 0"]);
    expect(harness.done("remove").steps).toEqual(["create 1"]);
  });

  test("recreate a container that has disappeared", () => {
    const harness = new Harness().admit(web).up();
    harness.at(defined(harness.machine.deadline(), "the next resend or observation"));
    while (!harness.kinds.includes("observe")) harness.at(defined(harness.machine.deadline(), "a deadline"));
    const observe = defined(
      harness.effects.find((effect) => effect.kind === "observe"),
      "an observation",
    );
    harness.feed({ kind: "observed", observation: observe.observation, containers: [] });
    expect(harness.steps).toEqual(["create 1"]);
  });
});

describe("release", () => {
  test("stops, waits, kills, removes and detaches, then drops the promise after the ack", () => {
    const harness = new Harness().admit(web).up().release();
    expect(harness.steps).toEqual(["stop 0"]);
    expect(harness.reports).toEqual(["stopping 0"]);
    harness.done("stop");
    expect(harness.at(999).steps).toEqual([]);
    expect(harness.at(1_000).steps).toEqual(["kill 0"]);
    harness.done("kill");
    expect(harness.at(2_999).steps).toEqual([]);
    expect(harness.at(3_000).steps).toEqual(["remove 0"]);
    expect(harness.done("remove").steps).toEqual(["detach"]);
    expect(harness.done("detach").reports).toEqual(["stopped 0"]);
    expect(harness.machine.summary()).toEqual([]);
    const { seq } = defined(harness.machine.get(web.id), "the promise").report;
    harness.feed({ kind: "acked", acks: [{ promise: web.id, seq: seq - 1 }] });
    expect(harness.machine.get(web.id)).toBeDefined();
    harness.feed({ kind: "acked", acks: [{ promise: web.id, seq }] });
    expect(harness.machine.get(web.id)).toBeUndefined();
    expect(harness.disk.get(web.id)?.kind).toBe("tombstone");
    harness.admit(web);
    expect(harness.effects).toEqual([{ kind: "admission", admitted: [], refused: [web.id] }]);
  });

  test("does not kill a container that exits in time", () => {
    const harness = new Harness().admit(web).up().release().done("stop").ended(0, 0);
    expect(harness.steps).toEqual(["remove 0"]);
  });

  test("aborts a pull in progress and has nothing to stop", () => {
    const harness = new Harness().admit(web).release();
    expect(harness.kinds).toContain("abort");
    expect(harness.fail("ensure-image").reports).toEqual(["stopped 0"]);
  });

  test.each(["vm", "runc"])("aborts a create only if it boots a VM (%s)", (runtime) => {
    const harness = new Harness().admit({ ...web, template: { ...web.template, runtime } });
    harness.done("ensure-image").done("attach").release();
    expect(harness.kinds.includes("abort")).toBe(runtime === "vm");
    expect(harness.fail("create").steps).toEqual(["remove 0"]);
  });

  test("of an unknown promise is confirmed, and a late award is refused even after a restart", () => {
    const harness = new Harness().release();
    expect(harness.reports).toEqual(["stopped 0 not in this node's book"]);
    expect(harness.kinds).toEqual(["persist", "report"]);
    const again = new Harness({ records: [...harness.disk.values()] }).admit(web);
    expect(again.effects).toEqual([{ kind: "admission", admitted: [], refused: [web.id] }]);
    again.at(supervisorDefaults.forgetAfterMs);
    expect(again.disk.size).toBe(0);
    expect(again.machine.released().size).toBe(0);
  });

  test("drops a stopped promise after an hour without an ack", () => {
    const harness = new Harness().admit(web).release().fail("ensure-image");
    harness.at(supervisorDefaults.forgetAfterMs);
    expect(harness.machine.entries()).toEqual([]);
  });

  test("a different promise that reuses a known id is refused", () => {
    const harness = new Harness().admit(web).up().admit(web);
    expect(harness.effects).toContainEqual({ kind: "admission", admitted: [web.id], refused: [] });
    harness.admit({ ...web, replica: web.replica + 1 });
    expect(harness.effects).toContainEqual({ kind: "admission", admitted: [], refused: [web.id] });
    expect(harness.machine.get(web.id)?.terms.replica).toBe(web.replica);
  });

  test("a leaving node stops all replicas and admits no new ones", () => {
    const harness = new Harness()
      .admit(web)
      .up()
      .feed({ kind: "stop-all", reason: asCause("the node leaves") });
    expect(harness.steps).toEqual(["stop 0"]);
    harness.admit(simulatedTerms(2, 1, "always"));
    expect(harness.effects).toEqual([{ kind: "admission", admitted: [], refused: ["g/2"] }]);
  });
});

describe("reports", () => {
  test("from a rolled-back promise table are numbered higher than those the cohort has seen", () => {
    const harness = new Harness().admit(web);
    const records = [...harness.disk.values()];
    const received = new Harness({ records }).machine.get(web.id)?.report.seq ?? 0;
    const again = new Harness({ records, wallMs: 1_060_000 });
    expect(defined(again.machine.get(web.id), "the promise").report.seq).toBeGreaterThan(received);
  });

  test("are resent with backoff until they are acked", () => {
    const harness = new Harness().admit(web).up();
    const times: number[] = [];
    for (let i = 0; i < 6; i++) {
      harness.at(defined(harness.machine.deadline(), "a deadline"));
      if (harness.reports.length > 0) times.push(harness.now / 1_000);
    }
    expect(times).toEqual([1, 3, 7, 15, 31]);
    // After the ack, only the observation in flight is pending.
    harness.feed({ kind: "acked", acks: [{ promise: web.id, seq: 2 }] });
    expect(harness.machine.deadline()).toBeUndefined();
  });

  test("go to a new cohort, not to a deposed one", () => {
    const harness = new Harness().admit(web).up();
    const later: CohortRef = { ...cohort, epoch: 2, voters: ["n2"] };
    expect(harness.feed({ kind: "cohort-changed", cohort: later }).reports).toEqual(["running 0"]);
    expect(harness.feed({ kind: "cohort-changed", cohort }).effects).toEqual([]);
    expect(harness.machine.get(web.id)?.cohort).toEqual(later);
    expect(harness.feed({ kind: "inquired", group: "g", isAnew: false }).reports).toEqual(["running 0"]);
    expect(harness.feed({ kind: "inquired", group: "another", isAnew: false }).reports).toEqual([]);
  });
});

test("the later of two cohort updates from one leader wins, in any order of arrival", () => {
  const harness = new Harness().admit(web).up();
  const at = (asOf: number, disk: string): CohortRef => ({
    ...cohort,
    asOf,
    place: { on: [`disk=${disk}`] },
  });
  const hear = (word: CohortRef) => {
    harness.feed({ kind: "cohort-changed", cohort: word });
    return harness.machine.get(web.id)?.cohort.place?.on;
  };
  expect(hear(at(5, "ssd"))).toEqual(["disk=ssd"]);
  expect(hear(at(9, "ssd"))).toEqual(["disk=ssd"]);
  expect(hear(at(7, "hdd"))).toEqual(["disk=ssd"]);
  expect(hear(at(10, "hdd"))).toEqual(["disk=hdd"]);
});

test("a cohort update without a log index opens no port", () => {
  const harness = new Harness().admit(web).up();
  harness.feed({ kind: "cohort-changed", cohort: { ...cohort, asOf: 5, exposure: {} } });
  harness.feed({ kind: "cohort-changed", cohort: { ...cohort, exposure: { "8080/tcp": "public" } } });
  expect(harness.machine.get(web.id)?.cohort.exposure).toEqual({});
});

test("a cohort update from the leader of an earlier term is ignored", () => {
  const harness = new Harness().admit(web).up();
  for (const term of [3, 2]) harness.feed({ kind: "cohort-changed", cohort: { ...cohort, term } });
  expect(harness.machine.get(web.id)?.cohort.term).toBe(3);
});

test("promises are transferred to the cohort that succeeds their own", () => {
  const harness = new Harness().admit(web).up();
  const next: CohortRef = { ...cohort, group: "next", voters: ["n2"], groupsBefore: ["g"] };
  const deposed: CohortRef = { ...next, epoch: 0 };
  expect(harness.feed({ kind: "cohort-changed", cohort: deposed }).reports).toEqual([]);
  expect(harness.feed({ kind: "cohort-changed", cohort: next }).reports).toEqual(["running 0"]);
  expect(harness.machine.get(web.id)).toMatchObject({ terms: { id: web.id, group: "next" }, cohort: next });
  expect(harness.steps).toEqual([]);
});

describe("a restarted agent", () => {
  const after = (
    harness: Harness,
    containers: ObservedContainer[],
    endpoints: ObservedEndpoint[] = [endpoint],
  ): Harness => new Harness({ records: [...harness.disk.values()], containers, endpoints });

  test("leaves running containers alone", () => {
    const harness = after(new Harness().admit(web).up(), [container(0, "running")]);
    expect(harness.steps).toEqual([]);
    expect(harness.reports).toEqual(["running 0"]);
  });

  test("counts a start that the previous agent did not record", () => {
    const harness = after(new Harness().admit(web).done("ensure-image").done("attach").done("create"), [
      container(0, "running"),
    ]);
    expect(harness.reports).toEqual(["running 0"]);
    expect(harness.ended(0, 1).done("ensure-image").done("create").done("start").reports).toEqual([
      "running 1",
    ]);
  });

  test("restarts a container that exited while the agent was down", () => {
    const harness = after(new Harness().admit(web).up(), [container(0, "exited", { exitCode: 1 })]);
    expect(harness.steps).toEqual(["ensure-image 0"]);
    expect(harness.done("ensure-image").steps).toEqual(["create 1"]);
  });

  test("recreates a half-created container, even if it must run only once", () => {
    const once = simulatedTerms(1, 0, "never");
    const halfMade = { ...container(0, "unknown", {}, once), isUnbegun: true };
    const harness = after(new Harness().admit(once).done("ensure-image").done("attach"), [halfMade]);
    // The process that was creating the container may still be running.
    expect(harness.steps).toEqual(["remove 0"]);
    expect(harness.done("remove").done("ensure-image").steps).toEqual(["create 1"]);
    expect(harness.done("create").done("start").reports).toEqual(["running 0"]);
  });

  test("keeps the output of the run that a half-created container was going to replace", () => {
    const harness = new Harness().admit(web).up().ended(0, 1);
    const halfMade = { ...container(1, "unknown"), isUnbegun: true };
    const next = after(harness, [container(0, "exited", { exitCode: 1 }), halfMade]);
    expect(next.steps).toEqual(["remove 1"]);
    expect(next.done("remove").done("ensure-image").steps).toEqual(["create 2"]);
    const create = next.effects.find((effect) => effect.kind === "step" && effect.step === "create");
    expect(create).toMatchObject({ container: { replaces: container(0, "exited").id } });
  });

  test("starts a missing container with a new id and a new network", () => {
    const harness = after(new Harness().admit(web).up(), [], []);
    harness.done("remove").done("ensure-image");
    expect(harness.steps).toEqual(["attach"]);
  });

  test("does not rerun a container that must run only once", () => {
    const once = simulatedTerms(1, 0, "never");
    const harness = after(new Harness().admit(once).up(), []);
    expect(harness.machine.get(once.id)?.report.phase).toBe("completed");
    expect(harness.steps).toEqual([]);
  });

  test("continues a release", () => {
    const harness = after(new Harness().admit(web).up().release(), [container(0, "running")]);
    expect(harness.steps).toEqual(["stop 0"]);
  });

  test("removes containers without a promise, and leaves foreign containers alone", () => {
    const other = simulatedTerms(9, 0, "always");
    const stranger: ObservedContainer = { id: "theirs", labels: {}, phase: "running" };
    const stray = { id: endpointIdOf(other), networkNamespace: "/netns/9" };
    const harness = new Harness({
      containers: [container(0, "running", {}, other), stranger],
      endpoints: [stray],
    });
    const swept = harness.effects.flatMap((effect) => (effect.kind === "sweep" ? [effect.target.id] : []));
    expect(swept).toEqual([containerIdOf(other, 0, 0), endpointIdOf(other)]);
  });

  test("removes resources that a step of the previous agent created late", () => {
    const other = simulatedTerms(9, 1, "always");
    const harness = after(new Harness().admit(web).up(), [container(0, "running")]);
    while (!harness.kinds.includes("observe")) harness.at(defined(harness.machine.deadline(), "a deadline"));
    const { observation } = defined(
      harness.effects.find((effect) => effect.kind === "observe"),
      "an observation",
    );
    const late = { id: endpointIdOf(other), networkNamespace: "/netns/9" };
    const containers = [container(0, "running"), container(1, "created"), container(3, "exited", {}, other)];
    harness.feed({ kind: "observed", observation, containers, endpoints: [endpoint, late] });
    const swept = harness.effects.flatMap((effect) => (effect.kind === "sweep" ? [effect.target.id] : []));
    expect(swept).toEqual([containerIdOf(web, 0, 1), containerIdOf(other, 0, 3), endpointIdOf(other)]);
    expect(harness.steps).toEqual([]);
    // A failed sweep is retried automatically.
    const target = { what: "container", id: containerIdOf(web, 0, 1) } as const;
    const error = { code: "failed", message: "busy", permanent: false, owner: "machine" } as const;
    harness.feed({ kind: "sweep-ended", target, error });
    const failedAt = harness.now;
    while (!harness.kinds.includes("sweep")) harness.at(defined(harness.machine.deadline(), "a deadline"));
    expect(harness.now - failedAt).toBe(1_000);
  });

  test("handles exits that arrive before the initial container list", () => {
    const before = new Harness().admit(web).up();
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
