/** The objects of `metrics.k8s.io`, for `kubectl top` and k9s. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { sleep } from "../../../client/sleep.ts";
import type { KubernetesObject } from "../../../kubernetes/object.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ratesBetween, type ContainerRate, type Rates } from "../../../model/usage/usage-rates.ts";
import type { UsageView } from "../../../model/usage/usage.ts";
import { metricsVersion } from "./extra-resources.ts";
import { deploymentObjectsOf } from "./objects/deployment-objects.ts";
import type { Inputs } from "./objects/kinds.ts";
import { timestampOf } from "./objects/metadata.ts";
import { nodeOf } from "./objects/nodes.ts";

/** The range of the time between the two readings of a CPU rate. */
const windowMs = { min: 1_000, max: 30_000 };

interface Reading {
  readonly usage: UsageView;
  readonly atMs: number;
}

interface Sample extends Rates {
  readonly timestamp: string;
  readonly window: string;
}

export class UsageSampler {
  readonly #client: MusterClient;
  #last: Reading | undefined;
  #pending: Promise<Sample> | undefined;

  constructor(client: MusterClient) {
    this.#client = client;
  }

  /** Concurrent calls share one sample. */
  sample(): Promise<Sample> {
    return (this.#pending ??= this.#measure().finally(() => (this.#pending = undefined)));
  }

  async #measure(): Promise<Sample> {
    const before =
      this.#last && performance.now() - this.#last.atMs < windowMs.max ? this.#last : await this.#read();
    await sleep(Math.max(0, before.atMs + windowMs.min - performance.now()));
    const after = await this.#read();
    const window = `${Math.round(after.atMs - before.atMs)}ms`;
    return { ...ratesBetween(before.usage, after.usage), timestamp: timestampOf(Date.now()), window };
  }

  async #read(): Promise<Reading> {
    return (this.#last = { usage: await this.#client.usage("fleet"), atMs: performance.now() });
  }
}

export function usageOf({
  cpuMillis,
  memoryBytes,
  isMemoryUnknown,
}: Pick<ContainerRate, "cpuMillis" | "memoryBytes" | "isMemoryUnknown">): object {
  return { cpu: `${cpuMillis}m`, ...(!isMemoryUnknown && { memory: `${Math.ceil(memoryBytes / 1024)}Ki` }) };
}

function metricsOf(
  { kind, metadata: { namespace, name, labels } }: KubernetesObject,
  { timestamp, window }: Sample,
): KubernetesObject {
  const metadata = omitUndefined({ namespace, name, labels, creationTimestamp: timestamp });
  return { apiVersion: metricsVersion, kind: `${kind}Metrics`, metadata, timestamp, window };
}

export function nodeMetricsOf({ nodes }: Inputs, sample: Sample): readonly KubernetesObject[] {
  const rates = new Map(sample.nodes.map((rate) => [rate.node, rate]));
  return nodes.flatMap((node) => {
    const rate = rates.get(node.name);
    return rate ? [{ ...metricsOf(nodeOf(node), sample), usage: usageOf(rate) }] : [];
  });
}

export function podMetricsOf({ deployments }: Inputs, sample: Sample): readonly KubernetesObject[] {
  const rates = Map.groupBy(sample.containers, ({ namespace, name, replica, node }) =>
    [namespace, name, replica, node].join(),
  );
  return deployments.flatMap((state) =>
    deploymentObjectsOf(state).pods.flatMap(({ object, replica, instance }) => {
      const own =
        rates.get([state.view.namespace, state.view.name, replica, instance?.nodeName].join()) ?? [];
      const containers = new Map(
        own.map((rate) => [rate.container, { name: rate.container, usage: usageOf(rate) }]),
      );
      return containers.size === 0
        ? []
        : [{ ...metricsOf(object, sample), containers: [...containers.values()] }];
    }),
  );
}
