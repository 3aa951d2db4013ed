/** The fleet size and the deployments that a seed selects for its storm. */
import type { Dependencies } from "../../src/model/deployment/start-order.ts";
import type { Probe } from "../../src/model/container/probe.ts";
import type { ContainerTemplate, PortSpec, ReplicaTemplate } from "../../src/model/deployment/spec.ts";
import {
  containerDefaults,
  containerResourcesDefault,
  singleContainer,
  templateDefaults,
} from "../../src/model/deployment/template.ts";
import { pick, randomStream } from "../world/random-stream.ts";
import { featuresOf, type Feature } from "./features.ts";
import type { Place } from "../../src/model/scheduling/place.ts";

export interface Profile {
  readonly features: ReadonlySet<Feature>;
  readonly nodes: number;
  /** The fleet never grows past this many machines. */
  readonly nodesMax: number;
  readonly deployments: readonly string[];
  /** The `after` dependencies, by deployment. */
  readonly after?: Readonly<Record<string, Dependencies>>;
  /** The placement rules, by deployment. */
  readonly place?: Readonly<Record<string, Place>>;
  /** Maximum number of replicas in a request. */
  readonly replicasMax: number;
  /** Probability of a user request in each step. */
  readonly requestRate: number;
}

/** Draws each choice that the caller has not made. */
export function profileOf(seed: number, given: Partial<Profile> = {}): Profile {
  const choose = <T>(name: string, values: readonly [T, ...T[]]): T =>
    pick(randomStream(seed, name), values) ?? values[0];
  const { features = featuresOf(seed) } = given;
  const second = choose("deployment", ["shop", "big", "job", "many"]);
  const deployments = [
    ...(features.has("full nodes") ? ["big", "shop"] : ["web", second]),
    ...(features.has("sleeping replicas") ? ["duo"] : []),
  ];
  const place = Object.fromEntries(deployments.map((name) => [name, { on: ["disk!=hdd"] }]));
  return {
    features,
    nodes: choose("nodes", [1, 2, 3, 3, 3, 4, 4, 4, 5, 5, 5, 6, 6, 7]),
    nodesMax: 9,
    deployments,
    ...(features.has("label change") && { place }),
    replicasMax: choose("replicas", [4, 6, 6, 9]),
    requestRate: choose("request rate", [0.14, 0.14, 0.25, 0.4]),
    ...given,
  };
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
