import { expect, test } from "bun:test";
import type { NodeNetworkView } from "../../../../model/network/network-views.ts";
import type { FleetViews } from "../../../../client/queries/drain-preview.ts";
import { formatProblem, reportsOf } from "../../../terminal/failure.ts";
import type { Wait } from "./fleet.ts";
import { baselineOf } from "./health.ts";
import { upgradeMachine } from "./machine-upgrade.ts";
import type { Inspection, Machine, UpgradeRecord } from "./machine.ts";
import { checkMachines } from "./preflight.ts";
import { database, fleetViews, nodeView } from "../../../testing/fleet-views.ts";

const oldBuild = { version: "0.5.0 (a)", digest: "a" };
const newBuild = { version: "0.6.0 (b)", digest: "b" };
const allSteps = ["claim", "label", "install", "label", "reboot", "unlabel", "release"];

/** The machine n1 and its fleet. */
class Fake implements Machine {
  readonly url = "ssh://n1";
  readonly steps: string[] = [];
  views: FleetViews = fleetViews();
  build = oldBuild;
  record: UpgradeRecord | undefined;
  fault: "start" | "health" | undefined;
  network: readonly NodeNetworkView[] = [];
  interruptsAt = -1;
  #interruption = new AbortController();

  report = async () => {};
  probe = async () => "1";
  stage = async () => newBuild;
  read = async () => this.views;
  reboot = () => this.#step("reboot");
  setLabel = (_node: string, isSet: boolean) => this.#step(isSet ? "label" : "unlabel");
  claim = (record: UpgradeRecord) => this.#step("claim", { record });
  release = () => this.#step("release", { record: undefined });
  rollBack = () => this.#step("rollBack", { build: oldBuild });

  async install(): Promise<void> {
    if (this.fault === "start") throw new Error("no start");
    await this.#step("install", { build: newBuild });
  }

  async until({ problemsOf, check }: Wait): Promise<FleetViews> {
    await check?.();
    const isBroken = this.fault === "health" && this.build === newBuild;
    const problems = problemsOf(
      isBroken ? fleetViews({ ...database(), running: 0, replicas: [] }) : this.views,
    );
    if (problems.length > 0) throw new Error(problems.join());
    return this.views;
  }

  async inspect(): Promise<Inspection> {
    const { build, record, steps } = this;
    return {
      agent: {
        id: "n1",
        name: "n1",
        build,
        program: "",
        socket: "",
        starter: "service",
        isPackaged: false,
        startsAtBoot: true,
      },
      record,
      bootId: "n1",
      isInstalled: true,
      hasStarted: build === newBuild,
      hasRebooted: steps.includes("reboot"),
    };
  }

  /** Returns the result as JSON, or the error's text. */
  async upgrade({ isForced = false, ownBootId = "client" } = {}): Promise<string> {
    this.#interruption = new AbortController();
    const { signal } = this.#interruption;
    const options = {
      fleet: this,
      baseline: baselineOf([this.views]),
      reboots: true,
      isForced,
      ownBootId,
      network: async () => ({ nodes: this.network, unreachable: [] }),
      resumed: [],
      signal,
    };
    try {
      const checked = await checkMachines([this], this.views, options);
      return JSON.stringify(await Promise.all(checked.map((one) => upgradeMachine(one, options))));
    } catch (error) {
      return reportsOf(error)
        .map(({ problem }) => formatProblem(problem))
        .join("");
    }
  }

  async #step(name: string, change: object = {}): Promise<void> {
    Object.assign(this, change);
    if (this.steps.push(name) === this.interruptsAt) this.#interruption.abort();
    this.#interruption.signal.throwIfAborted();
  }
}

const fakeWith = (change: Partial<Fake>): Fake => Object.assign(new Fake(), change);
const upgraded = { version: "0.6.0" };
const lastMachine = {
  ...fleetViews(),
  nodes: [nodeView("n1"), nodeView("n2", upgraded), nodeView("n3", upgraded)],
};

test("a machine has the label during its installation and its reboot", async () => {
  const fake = new Fake();
  expect(await fake.upgrade()).toContain('"result":"upgraded","rebooted":true,"warnings":[]');
  expect(fake.steps).toEqual(allSteps);
});

test.each(allSteps.map((_step, at) => at + 1))(
  "a run that is interrupted after step %d and repeated disrupts nothing twice",
  async (interruptsAt) => {
    const fake = fakeWith({ interruptsAt });
    expect(await fake.upgrade()).toContain("aborted");
    expect(await fake.upgrade()).toContain('"to":"0.6.0 (b)"');
    expect(fake.steps.filter((step) => !/claim|label/.test(step))).toEqual(["install", "reboot", "release"]);
    expect(fake.steps.at(-2)).toBe("unlabel");
  },
);

test.each(["start", "health"] as const)(
  "a machine is rolled back and not rebooted if its %s fails",
  async (fault) => {
    const fake = fakeWith({ fault });
    expect(await fake.upgrade()).toContain("n1 is back on 0.5.0 (a)");
    expect(fake.steps.slice(-3)).toEqual(["rollBack", "unlabel", "release"]);
    expect(fake.steps).not.toContain("reboot");
  },
);

test("a machine is rolled back and not rebooted if its new agent restarts just before the reboot", async () => {
  const fake = new Fake();
  fake.probe = async () => (fake.steps.length > allSteps.lastIndexOf("label") ? "2" : "1");
  expect(await fake.upgrade()).toContain("n1 is back on 0.5.0 (a)");
  expect(fake.steps).not.toContain("reboot");
});

test("the last machine of a release is rolled back only if its new agent never came up", async () => {
  expect(await fakeWith({ views: lastMachine, fault: "start" }).upgrade()).toContain("n1 is back on 0.5.0");
  const fake = fakeWith({ views: lastMachine, fault: "health" });
  expect(await fake.upgrade()).toContain("n1 keeps 0.6.0");
  expect(fake.steps).not.toContain("rollBack");
});

test.each([
  ["there would be no quorum", { status: "dead" }, "client"],
  ["the upgrade of n3 is running", { labels: { "muster-upgrade": "unfinished" } }, "client"],
  ["is this computer", {}, "n1"],
] as const)("the refusal '%s' changes nothing", async (message, third, ownBootId) => {
  const fake = fakeWith({ views: fleetViews(database(), third) });
  expect(await fake.upgrade({ ownBootId })).toContain(message);
  expect(fake.steps).toEqual([]);
});

test("a forced upgrade accepts the loss of a quorum", async () => {
  const fake = fakeWith({ views: fleetViews(database(), { status: "dead" }) });
  expect(await fake.upgrade({ isForced: true })).toContain('"result":"upgraded"');
});

test("a repeated run leaves a machine alone during its shutdown", async () => {
  const fake = fakeWith({ interruptsAt: allSteps.indexOf("reboot") + 1 });
  await fake.upgrade();
  fake.views = { ...fake.views, nodes: fake.views.nodes.with(0, nodeView("n1", { isShuttingDown: true })) };
  expect(await fake.upgrade()).toContain("ssh://n1 is shutting down");
  expect(fake.steps.at(-1)).toBe("reboot");
});

test("the last machine on a protocol is not rolled back, even if its peers have its version number", async () => {
  const nodes = lastMachine.nodes.map((node) =>
    nodeView(node.name, { protocol: node.name === "n1" ? 6 : 7 }),
  );
  expect(await fakeWith({ views: { ...lastMachine, nodes }, fault: "health" }).upgrade()).toContain(
    "n1 keeps",
  );
});

const missing = [{ reason: "wg is not installed" }];
const off = [{ reason: "the agent runs with --encryption off" }];
test.each<[string, boolean, Partial<NodeNetworkView>, Partial<NodeNetworkView>]>([
  ["a machine without WireGuard", true, { plain: missing }, {}],
  ["a blocked port", true, { plain: [{ peer: "n2", reason: "no reply over WireGuard yet" }] }, {}],
  ["encryption off on one machine", true, { plain: off }, { plain: [{ peer: "n1", reason: "not in use" }] }],
  ["encryption off on both machines", false, { plain: off }, { plain: off }],
  ["only a path through NAT", false, { plain: missing }, { paths: [] }],
  ["encrypted paths", false, {}, {}],
])("the upgrade of a fleet with %s is refused: %p", async (_name, isRefused, ...views) => {
  const machine = new Fake();
  machine.views = { ...machine.views, nodes: machine.views.nodes.map((node) => ({ ...node, protocol: 6 })) };
  machine.network = views.map((view, index) => ({
    ...{ node: `n${index + 1}`, nodeName: `n${index + 1}`, block: "10.208.0.0/23", encryption: "none" },
    ...{ mtuBytes: 1_450, problems: [], repairs: [], heldPorts: [], ...view },
  }));
  const result = await machine.upgrade();
  expect(/install WireGuard.*--encryption off/.test(result), result).toBe(isRefused);
  expect(machine.steps.length === 0).toBe(isRefused);
});
