/**
 * The smallest complete driver of the supervisor, with a promise table in SQLite, and containers, images and
 * network in memory. `bun examples/supervisor.ts` admits a promise, crashes its container, restarts the agent on
 * the same table and machine, and releases the promise. The real driver is src/node/promises/promise-table-driver.ts.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { asCause } from "../src/model/causes/cause.ts";
import { MemoryFabric, MemoryNetwork } from "../src/adapters/fabrics/memory-fabric.ts";
import { MemoryMachine, waitingProgram } from "../src/adapters/runtimes/memory-machine.ts";
import { MemoryRuntime } from "../src/adapters/runtimes/memory-runtime.ts";
import { SqliteStore } from "../src/adapters/stores/sqlite-store.ts";
import { SystemClock } from "../src/adapters/system/system-clock.ts";
import { containerLabels } from "../src/core/supervisor/containers/container-ids.ts";
import { SupervisorMachine } from "../src/core/supervisor/machine.ts";
import type {
  ContainerRun,
  SupervisorEffect,
  SupervisorInput,
  StepEffect,
} from "../src/core/supervisor/protocol.ts";
import type { PromiseTableRecord } from "../src/core/supervisor/promises/records.ts";
import { supervisorDefaults } from "../src/core/supervisor/options.ts";
import { replicaAddress } from "../src/model/network/address.ts";
import type { CohortRef, InstanceReport, PromiseTerms } from "../src/model/cohort/promise.ts";
import { portsOf, requestOf, singleContainer } from "../src/model/deployment/template.ts";

const clock = new SystemClock();

/** The state that survives an agent restart. */
export interface ExampleHost {
  readonly directory: string;
  readonly machine: MemoryMachine;
  readonly network: MemoryNetwork;
}

export class ExampleAgent {
  readonly #supervisor = new SupervisorMachine(supervisorDefaults);
  readonly #store: SqliteStore;
  readonly #runtime: MemoryRuntime;
  readonly #fabric: MemoryFabric;
  readonly #listen: (report: InstanceReport) => void;
  readonly #effects: SupervisorEffect[] = [];
  #isBusy = false;
  #isStopped = false;
  #cancelTimer = (): void => {};

  constructor(host: ExampleHost, listen: (report: InstanceReport) => void) {
    this.#store = SqliteStore.open(host.directory);
    this.#runtime = new MemoryRuntime({ machine: host.machine });
    this.#fabric = new MemoryFabric({ network: host.network });
    this.#listen = listen;
  }

  async start(): Promise<void> {
    this.#runtime.watch((status) => this.feed({ kind: "container-ended", status }));
    const stored = await this.#store.scan("promises");
    const records: PromiseTableRecord[] = stored.map(({ value }) =>
      JSON.parse(new TextDecoder().decode(value)),
    );
    const [containers, endpoints] = await Promise.all([this.#runtime.list(), this.#fabric.list()]);
    this.feed({ kind: "start", records, containers, endpoints, wallMs: clock.wallMs() });
  }

  /** Stops the agent. Its containers keep running. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelTimer();
    await this.#runtime.close();
    await this.#store.close();
  }

  feed(input: SupervisorInput): void {
    if (this.#isStopped) return;
    this.#effects.push(...this.#supervisor.step(input, clock.now()));
    void this.#executeEffects();
    this.#cancelTimer();
    const deadline = this.#supervisor.deadline();
    if (deadline !== undefined) this.#cancelTimer = clock.at(deadline, () => this.feed({ kind: "timeout" }));
  }

  /** Executes the effects in order. An effect after a `persist` waits until the write is durable. */
  async #executeEffects(): Promise<void> {
    if (this.#isBusy) return;
    this.#isBusy = true;
    for (let effect = this.#effects.shift(); effect !== undefined; effect = this.#effects.shift()) {
      if (effect.kind === "persist") await this.#persist(effect.records, effect.removed);
      else if (effect.kind === "step") void this.#step(effect);
      else if (effect.kind === "report") this.#report(effect.report);
    }
    this.#isBusy = false;
  }

  #persist(records: readonly PromiseTableRecord[], removed: readonly string[]): Promise<void> {
    const puts = records.map((record) => ({
      kind: "put" as const,
      table: "promises" as const,
      key: record.kind === "promise" ? record.terms.id : record.promise,
      value: new TextEncoder().encode(JSON.stringify(record)),
    }));
    const deletes = removed.map((key) => ({ kind: "delete" as const, table: "promises" as const, key }));
    return this.#store.commit([...puts, ...deletes]);
  }

  /** Stands in for the deployment's leader: receives every report and acknowledges it. */
  #report(report: InstanceReport): void {
    this.#listen(report);
    queueMicrotask(() => this.feed({ kind: "acked", acks: [{ promise: report.promise, seq: report.seq }] }));
  }

  async #step(effect: StepEffect): Promise<void> {
    const { promise, step, container } = effect;
    const of =
      container === undefined ? { promise, step } : { promise, step, container: container.template.name };
    try {
      this.feed({ kind: "step-done", ...of, ...(await this.#perform(effect)) });
    } catch (error) {
      this.feed({
        kind: "step-failed",
        ...of,
        error: { code: "failed", message: String(error), permanent: false, owner: "spec" },
      });
    }
  }

  async #perform({ step, terms, container, endpointId }: StepEffect): Promise<{ networkNamespace?: string }> {
    if (step === "attach") {
      const ipv6 = replicaAddress("fd000000", terms.deployment, terms.replica);
      const { networkNamespace } = await this.#fabric.attach({
        id: endpointId,
        owner: terms.name,
        ipv6,
        ports: portsOf(terms.template),
      });
      return { networkNamespace };
    }
    if (step === "detach") await this.#fabric.detach(endpointId);
    if (container === undefined) return {};
    if (step === "create") await this.#runtime.create(containerSpec(terms, container));
    if (step === "start") await this.#runtime.start(container.id);
    if (step === "stop") await this.#runtime.signal(container.id, 15);
    if (step === "kill") await this.#runtime.signal(container.id, 9);
    if (step === "remove") await this.#runtime.remove(container.id);
    return {};
  }
}

function containerSpec(terms: PromiseTerms, { id, attempt, template, replaces }: ContainerRun) {
  const labels = containerLabels(terms, template.name, attempt);
  const rest = { layers: ["/"], args: ["web"], env: [], workingDirectory: "/", user: "", hostname: "web" };
  const before = replaces === undefined ? {} : { replaces };
  return { id, labels, ...rest, ...before, ...requestOf(terms.template) };
}

export const exampleCohort: CohortRef = {
  group: "g",
  deployment: "0".repeat(32),
  epoch: 1,
  term: 1,
  voters: [],
};

export const exampleTerms: PromiseTerms = {
  id: "g/1",
  group: "g",
  deployment: exampleCohort.deployment,
  namespace: "default",
  name: "web",
  epoch: 1,
  replica: 0,
  templateHash: "1",
  template: singleContainer({ image: "web:1" }, { stopTimeoutMs: 1_000 }),
};

export function exampleHost(directory: string): ExampleHost {
  const machine = new MemoryMachine({ clock }, { programOf: () => waitingProgram });
  return { directory, machine, network: new MemoryNetwork() };
}

/** Runs the scenario that the file header describes, and passes one line per event to the callback. */
export async function runScenario(host: ExampleHost, print: (line: string) => void): Promise<void> {
  let wake: (report: InstanceReport) => void = () => {};
  const listen = (report: InstanceReport): void => {
    print(`${report.promise} is ${report.phase}, restarts ${report.restarts}`);
    wake(report);
  };
  const until = (holds: (report: InstanceReport) => boolean): Promise<void> =>
    new Promise((resolve) => {
      wake = (report) => holds(report) && resolve();
    });
  const first = new ExampleAgent(host, listen);
  await first.start();
  first.feed({ kind: "admit", terms: [exampleTerms], cohort: exampleCohort, wallMs: clock.wallMs() });
  await until(({ phase }) => phase === "running");
  print("the program crashes");
  host.machine.end(host.machine.all()[0]?.spec.id ?? "", 1);
  await until(({ phase, restarts }) => phase === "running" && restarts === 1);
  print("the agent ends, and another starts");
  await first.stop();
  const second = new ExampleAgent(host, listen);
  await second.start();
  await until(({ phase }) => phase === "running");
  second.feed({
    kind: "release",
    promises: [exampleTerms.id],
    reason: asCause("the example is finished"),
    cohort: exampleCohort,
  });
  await until(({ phase }) => phase === "stopped");
  await second.stop();
}

if (import.meta.main) {
  if (process.argv.length > 2) {
    console.error("usage: bun examples/supervisor.ts    (it takes no arguments)");
    process.exit(2);
  }
  const directory = mkdtempSync(join(tmpdir(), "muster-keeper-"));
  await runScenario(exampleHost(directory), (line) => console.log(line));
  rmSync(directory, { recursive: true });
}
