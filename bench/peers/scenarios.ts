/** The measurements, which are the same for every orchestrator. */
import { command } from "../../src/lab/command.ts";
import { omitUndefined } from "../../src/model/omit-undefined.ts";
import { cpuSeconds, memoryMiB, watchOtherCpu } from "./cgroups.ts";
import type { Cluster, Machine } from "./cluster.ts";
import type { Orchestrator } from "./driver.ts";
import { completeSince, type Service } from "./figures.ts";
import { limitRegistry } from "./large-image.ts";
import type { Scenario } from "./plan.ts";
import { now, replicaArguments } from "./replica-events.ts";
import type { Measurement } from "./report.ts";

export interface ScenarioOptions {
  /** The number of services in a busy fleet. */
  readonly services: number;
  /** The image of `pull` and `image-failover`, which otherwise use the machines' BusyBox. */
  readonly pulledImage: string | undefined;
  readonly failoverTimeoutSeconds: number;
  readonly record: (measurement: Measurement) => void;
  readonly onPowerCut: () => void;
}

const majorityWaitSeconds = 60;
/** The time between the start of a single replica and the power cut, before the random delay. */
const calmSeconds = 16;
const usage = { idle: { settleSeconds: 30, seconds: 20 }, busy: { settleSeconds: 20, seconds: 10 } };
/** A busy fleet grows in steps, because an overloaded machine would miss the tuned heartbeats. */
const servicesPerStep = 10;

function serviceOf(number: number, replicas: number, pulledImage?: string): Service {
  return { name: `s${number}`, replicas, args: replicaArguments(number), ...omitUndefined({ pulledImage }) };
}

export class Scenarios {
  readonly #cluster: Cluster;
  readonly #orchestrator: Orchestrator;
  readonly #options: ScenarioOptions;
  readonly #services: Service[] = [];
  #created = 0;

  constructor(cluster: Cluster, orchestrator: Orchestrator, options: ScenarioOptions) {
    this.#cluster = cluster;
    this.#orchestrator = orchestrator;
    this.#options = options;
  }

  async run(scenario: Scenario): Promise<void> {
    if (scenario === "pull") return this.#pull();
    if (scenario === "image-failover") return this.#imageFailover();
    if (scenario === "busy" || scenario === "busy-failover") {
      const missing = (): number => this.#options.services - this.#services.length;
      while (missing() > 0) await this.#deploy(Math.min(servicesPerStep, missing()), 2);
    } else if (this.#created === 0) await this.#deploy(1, 9);
    // For these scenarios, the nine replicas were a warm-up.
    if (scenario === "idle" || scenario === "start") await this.#removeAll();

    if (scenario === "idle" || scenario === "busy") return this.#usage(scenario);
    return scenario === "start" ? this.#starts() : this.#failover(scenario);
  }

  async #starts(): Promise<void> {
    for (let sample = 0; sample < 5; sample++) await this.#timeStart("start");
    await this.#removeAll();
  }

  async #pull(): Promise<void> {
    await this.#deploy(1, 1);
    await this.#removeAll();
    // All machines share one file system, so a sync during the pull would also write the setup's files.
    await command(["sync", "--file-system", this.#cluster.logs]);
    await this.#timeStart("pull", this.#options.pulledImage);
  }

  async #timeStart(row: "start" | "pull", pulledImage?: string): Promise<void> {
    await this.#cluster.sleep(0.5 + Math.random() / 2);
    const [otherCpu, requestedAt] = [watchOtherCpu(this.#cluster.cgroup), now()];
    await this.#deploy(1, 1, pulledImage);
    this.#options.record({ row, value: this.#completeSince() - requestedAt, otherCpu: otherCpu() });
  }

  /** Cuts the power of the only replica's machine. The replica of `pull` serves, if that scenario ran first. */
  async #imageFailover(): Promise<void> {
    if (this.#services.length === 0) await this.#deployOnFollower();
    await limitRegistry(this.#cluster);
    await this.#cluster.sleep(calmSeconds);
    await this.#failover("image-failover");
  }

  /** Keeps the replica off a cluster-wide leader, whose loss would add an election to the failover. */
  async #deployOnFollower(): Promise<void> {
    const orchestrator = this.#orchestrator;
    const deploy = () => this.#deploy(1, 1, this.#options.pulledImage);
    if (orchestrator.cordon === undefined) return deploy();
    let leader = "";
    await this.#cluster.until("the leader is cordoned", async () => {
      leader = (await orchestrator.leader(serviceOf(1, 1))) ?? "";
      return leader !== "" && orchestrator.cordon?.(leader, true);
    });
    await deploy();
    await this.#cluster.until("the leader is uncordoned", () => orchestrator.cordon?.(leader, false));
  }

  async #usage(state: keyof typeof usage): Promise<void> {
    const { cgroup, machines, events } = this.#cluster;
    await this.#cluster.sleep(usage[state].settleSeconds);
    const [others, before, startedAt] = [watchOtherCpu(cgroup), cpuSeconds(cgroup), now()];
    await this.#cluster.sleep(usage[state].seconds);
    const [percent, otherCpu] = [(100 * (cpuSeconds(cgroup) - before)) / (now() - startedAt), others()];
    if (this.#completeSince() > startedAt) throw new Error("a replica stopped during the measurement");
    const replicas = new Set(events.running().map(({ pid }) => pid));
    const memory = machines.reduce((sum, machine) => sum + memoryMiB(machine.cgroup, replicas), 0);
    this.#options.record({ row: `${state}-memory`, value: memory / machines.length, otherCpu });
    this.#options.record({ row: `${state}-cpu`, value: percent / machines.length, otherCpu });
  }

  async #failover(row: Exclude<Scenario, "idle" | "busy" | "start" | "pull">): Promise<void> {
    const cluster = this.#cluster;
    // A fixed delay could always hit the same phase of a heartbeat.
    await cluster.sleep(3 + 2 * Math.random());
    await this.#untilComplete();
    const leaderName = this.#services[0] && (await this.#orchestrator.leader(this.#services[0]));
    const running = cluster.events.running();
    const countOn = ({ index }: Machine): number => running.filter(({ machine }) => machine === index).length;
    const fullestFirst = cluster.machines.toSorted((a, b) => countOn(b) - countOn(a));
    const leader = fullestFirst.find(({ name }) => name === leaderName);
    const follower = fullestFirst.find(({ name }) => name !== leaderName);
    if (leader === undefined || follower === undefined) throw new Error("the cluster has no leader");
    const losesLeader = row === "leader" || (row === "image-failover" && countOn(leader) > 0);
    const victims = row === "majority" ? [leader, follower] : [losesLeader ? leader : follower];
    const lost = victims.reduce((sum, victim) => sum + countOn(victim), 0);
    if (lost === 0) throw new Error("no replica runs on the machine that should lose power");

    const [otherCpu, cutAt] = [watchOtherCpu(cluster.cgroup), now()];
    await cluster.cutPower(victims);
    this.#options.onPowerCut();
    const timeout = row === "majority" ? majorityWaitSeconds : this.#options.failoverTimeoutSeconds;
    let seconds = Infinity;
    while (seconds === Infinity && now() < cutAt + timeout) {
      await cluster.sleep(0.2);
      seconds = this.#completeSince() - cutAt;
    }
    if (seconds === Infinity && row !== "majority")
      throw new Error(
        `${cluster.events.running().length} of ${running.length} replicas run after ${timeout} s`,
      );
    this.#options.record({ row, value: seconds === Infinity ? null : seconds, otherCpu: otherCpu(), lost });
  }

  async #deploy(count: number, replicas: number, pulledImage?: string): Promise<void> {
    for (let made = 0; made < count; made++) {
      const service = serviceOf(++this.#created, replicas, pulledImage);
      this.#services.push(service);
      await this.#orchestrator.deploy(service);
    }
    await this.#untilComplete();
  }

  async #removeAll(): Promise<void> {
    for (const service of this.#services.splice(0))
      await this.#cluster.until(`${service.name} is removed`, () => this.#orchestrator.remove(service));
    await this.#untilComplete();
  }

  #untilComplete(): Promise<void> {
    const count = this.#services.reduce((sum, { replicas }) => sum + replicas, 0);
    return this.#cluster.until(
      `exactly ${count} replicas run`,
      () => this.#completeSince() < Infinity && this.#cluster.events.running().length === count,
    );
  }

  #completeSince(): number {
    return completeSince(this.#services, this.#cluster.events.running());
  }
}
