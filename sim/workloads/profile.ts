/** Storm profiles: the fleet size, deployments and fault mix that a seed selects. */
import type { Prerequisites } from "../../src/model/deployment/start-order.ts";
import type { Place } from "../../src/model/scheduling/constraints.ts";
import type { Probe } from "../../src/model/container/probe.ts";
import type { Rng } from "../../src/core/rng.ts";
import type { ContainerTemplate, PortSpec, ReplicaTemplate } from "../../src/model/deployment/spec.ts";
import {
  containerDefaults,
  containerResourcesDefault,
  singleContainer,
  templateDefaults,
} from "../../src/model/deployment/template.ts";
import type { LogOptions } from "../../src/node/log-options.ts";

/**
 * The probability of each action per simulation step, in percent. If the probabilities sum to less than 100,
 * some steps do nothing.
 */
export interface Weights {
  readonly request: number;
  readonly powerOff: number;
  readonly killAgent: number;
  readonly bringBack: number;
  readonly cut: number;
  readonly heal: number;
  readonly crashContainer: number;
  readonly weather: number;
  readonly stopAgent: number;
  readonly fillDisk: number;
  readonly slowDisk: number;
  readonly skewClock: number;
  readonly join: number;
  readonly leave: number;
  readonly destroy: number;
  /** A node's disk is rolled back to an earlier state. */
  readonly setBack: number;
  /** A node is drained, cordoned or opened again. */
  readonly drain: number;
  /** Most voters of a deployment lose power at once. */
  readonly majority: number;
}

export interface Profile {
  readonly name: string;
  readonly nodes: number;
  /** The fleet never grows past this many machines. */
  readonly nodesMax: number;
  readonly deployments: readonly string[];
  /** The `after` dependencies, by deployment. */
  readonly after?: Readonly<Record<string, Prerequisites>>;
  /** The placement rules, by deployment. If set, nodes are also tainted from time to time. */
  readonly place?: Readonly<Record<string, Place>>;
  /** Deployments with `guarantee: exclusive`. */
  readonly exclusive?: readonly string[];
  /** Deployments that are mostly declared with a sleep policy. */
  readonly sleeping?: readonly string[];
  /** Specs have the fields of `withExtraFields`. */
  readonly hasExtraFields?: boolean;
  /** In a quorum loss, one of the failed nodes may return with an older disk. */
  readonly hasOldDisks?: boolean;
  /** The network is partitioned repeatedly (see `PartitionSchedule`). */
  readonly isPartitioned?: boolean;
  /** Delay before recovery after quorum loss. Undefined disables recovery. */
  readonly recoverAfterMs?: number;
  /** Probability that a declared version crash-loops. */
  readonly badVersions?: number;
  readonly runtimeFailures: number;
  readonly log: LogOptions;
  readonly weights: Weights;
  /** Maximum number of replicas in a request. */
  readonly replicasMax: number;
  /**
   * Probability that the agents that store a write are killed at the moment when the write is acknowledged.
   */
  readonly killOnAckRate: number;
  /** Initial minimum and maximum duration of a disk sync. */
  readonly syncMs: readonly [number, number];
}

const everything: Weights = {
  request: 14,
  powerOff: 4,
  killAgent: 4,
  bringBack: 14,
  cut: 5,
  heal: 9,
  crashContainer: 4,
  weather: 4,
  stopAgent: 3,
  fillDisk: 2,
  slowDisk: 2,
  skewClock: 1,
  join: 1,
  leave: 2,
  destroy: 2,
  setBack: 0,
  drain: 0,
  majority: 0,
};

const withoutPartitions: Weights = { ...everything, cut: 0, weather: 0 };
const usersOnly: Weights = {
  ...withoutPartitions,
  request: 40,
  powerOff: 0,
  killAgent: 0,
  stopAgent: 0,
  fillDisk: 0,
  slowDisk: 0,
  leave: 0,
  destroy: 0,
};

const nodesMax = 9;

/** Draws a profile and a fleet size. */
export function profileOf(rng: Rng): Profile {
  const kind = rng.int(8);
  const base = {
    nodes: 3 + rng.int(5),
    nodesMax,
    deployments: ["web", ["shop", "big", "job", "many"][rng.int(4)] ?? "shop"],
    runtimeFailures: rng.int(3) === 0 ? 0.05 : 0,
    log:
      rng.int(2) === 0
        ? { entriesPerSnapshot: 8, tailEntries: 2 }
        : { entriesPerSnapshot: 200, tailEntries: 50 },
    weights: everything,
    replicasMax: 6,
    killOnAckRate: 0,
    syncMs: [0.3, 1.3] as const,
  };
  switch (kind) {
    case 0:
      return { ...base, name: "no partitions", weights: withoutPartitions };
    case 1:
      return {
        ...base,
        name: "growing",
        nodes: 1 + rng.int(2),
        weights: { ...everything, join: 8, leave: 0, destroy: 0 },
      };
    case 2:
      return { ...base, name: "full", deployments: ["big", "shop"], weights: { ...everything, request: 20 } };
    case 3:
      return { ...base, name: "wide", nodes: 5 + rng.int(3), replicasMax: 9 };
    case 4:
      return { ...base, name: "pauses", weights: { ...everything, stopAgent: 12, cut: 2 } };
    case 5:
      return { ...base, name: "users", weights: usersOnly };
    case 7:
      return {
        ...base,
        name: "answers",
        weights: { ...usersOnly, bringBack: 30 },
        killOnAckRate: 0.3,
        // Unsynced writes are lost with the agent, so slow syncs put more at risk.
        syncMs: [5, 100],
      };
    default:
      return { ...base, name: "everything" };
  }
}

/**
 * Returns the profile for repeated partitions. No node loses power and no container crashes, so only the
 * fleet itself can stop a replica.
 */
export function partitionedProfile({ nodes, log }: Profile): Profile {
  return {
    name: "parted",
    nodes: Math.max(4, nodes),
    nodesMax,
    deployments: ["web", "shop", "many"],
    isPartitioned: true,
    runtimeFailures: 0,
    log,
    weights: { ...usersOnly, request: 25, heal: 0, crashContainer: 0, join: 0, killAgent: 1 },
    replicasMax: 4,
    killOnAckRate: 0,
    syncMs: [0.3, 1.3],
  };
}

/** Adds a deployment with several containers and probes, and lets every deployment sleep that can. */
export function withSleep(profile: Profile): Profile {
  const deployments = [...profile.deployments, "duo"];
  const sleeping = deployments.filter((name) => name !== "job" && profile.exclusive?.includes(name) !== true);
  return { ...profile, deployments, sleeping };
}

const mebibyte = 1024 * 1024;

/** Returns a template whose process exits two seconds after each start. */
export function failingTemplate(): ReplicaTemplate {
  const resources = { ...containerResourcesDefault, cpuMillis: 100, memoryBytes: 16 * mebibyte };
  return singleContainer({ image: "job", command: ["3"], resources }, { stopTimeoutMs: 1_000 });
}

export function isFailing(template: ReplicaTemplate): boolean {
  return template.restart === "always" && template.containers[0]?.image === "job";
}

/**
 * Returns the template for a version of the named deployment. A simulated node has 4,000 millicores and 1
 * GiB.
 */
export function templateOf(name: string, version: number): ReplicaTemplate {
  const container: ContainerTemplate = {
    ...containerDefaults,
    image: "web",
    env: { VERSION: String(version) },
    resources: { ...containerResourcesDefault, cpuMillis: 100, memoryBytes: 16 * mebibyte },
  };
  const replica = { stopTimeoutMs: 1_000 };
  switch (name) {
    case "shop": {
      const ports: readonly PortSpec[] = [{ container: 80, published: 8_080, protocol: "tcp" }];
      return singleContainer({ ...container, ports }, replica);
    }
    case "bank":
    case "big": {
      const resources = { ...container.resources, cpuMillis: 1_500, memoryBytes: 400 * mebibyte };
      return singleContainer({ ...container, resources }, replica);
    }
    case "job":
      return singleContainer(
        { ...container, image: "job", command: [String(version % 2)] },
        { ...replica, restart: version % 2 === 0 ? "on-failure" : "never" },
      );
    case "duo":
      return {
        ...templateDefaults,
        ...replica,
        initContainers: [{ ...container, name: "prepare", image: "job", command: ["0"] }],
        containers: [
          {
            ...container,
            name: "app",
            probes: {
              startup: { ...probe, periodMs: 500, failureThreshold: 3 },
              readiness: probe,
              liveness: probe,
            },
          },
          { ...container, name: "proxy", preStop: { kind: "http", port: 80, ...page } },
        ],
      };
    default:
      return singleContainer(container, replica);
  }
}

const page = { path: "/", scheme: "http", headers: {} } as const;
const probe: Probe = {
  action: { kind: "tcp", port: 80 },
  initialDelayMs: 0,
  periodMs: 5_000,
  timeoutMs: 1_000,
  successThreshold: 1,
  failureThreshold: 1,
};
