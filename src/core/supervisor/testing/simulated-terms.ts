/**
 * Builds the terms of a promise (its IDs, replica number and template) for the supervisor's tests, with
 * either one plain container or a given template.
 */
import type { Probe, ProbeAction } from "../../../model/container/probe.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { ContainerTemplate, ReplicaTemplate, RestartPolicy } from "../../../model/deployment/spec.ts";
import { containerDefaults, singleContainer, templateDefaults } from "../../../model/deployment/template.ts";
import { defined } from "../../../model/assert.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Rng } from "../../rng.ts";

export function simulatedTerms(
  ordinal: number,
  replica: number,
  what: RestartPolicy | ReplicaTemplate,
): PromiseTerms {
  const plain = (restart: RestartPolicy): ReplicaTemplate =>
    singleContainer({ image: "web:1" }, { restart, stopTimeoutMs: 1_000 });
  return {
    id: `g/${ordinal}`,
    group: "g",
    deployment: "d",
    namespace: "test",
    name: "web",
    epoch: 1,
    replica,
    templateHash: "t",
    template: typeof what === "string" ? plain(what) : what,
  };
}

/** Returns true if the template allows its containers to exit permanently. */
export function canEnd({ restart, restartLimit }: ReplicaTemplate): boolean {
  return restart !== "always" || restartLimit !== undefined;
}

export function containerOf(name: string, more: Partial<ContainerTemplate> = {}): ContainerTemplate {
  return { ...containerDefaults, image: `${name}:1`, ...more, name };
}

export function replicaOf(
  containers: readonly ContainerTemplate[],
  more: Partial<ReplicaTemplate> = {},
): ReplicaTemplate {
  return { ...templateDefaults, stopTimeoutMs: 1_000, ...more, containers };
}

export function probeOf(more: Partial<Probe> = {}): Probe {
  return {
    action: { kind: "tcp", port: 80 },
    initialDelayMs: 0,
    periodMs: 1_000,
    timeoutMs: 500,
    successThreshold: 1,
    failureThreshold: 3,
    ...more,
  };
}

function pick<Item>(rng: Rng, items: readonly Item[]): Item {
  return defined(items[rng.int(items.length)], "a random item");
}

/**
 * Returns a template with one to three containers, up to two init containers, and random probes, hooks and volumes.
 */
export function randomTemplate(rng: Rng): ReplicaTemplate {
  const many = (names: readonly string[]): readonly string[] => names.slice(0, pick(rng, [0, 0, 1, 2]));
  const names = ["app", "proxy", "scribe"].slice(0, pick(rng, [1, 1, 2, 3]));
  const initNames = many(["fetch", "unpack"]);
  const isPod = rng.next() < 0.4;
  const sidecar = { sidecar: true, startsBefore: pick(rng, [...initNames, "app"]) } as const;
  return replicaOf(
    names.map((name) => ({ ...randomContainer(rng, name), ...(isPod && name === "proxy" && sidecar) })),
    {
      ...(isPod && { stopTogether: true }),
      initContainers: initNames.map((name) => containerOf(name)),
      restart: pick(rng, ["always", "always", "on-failure", "never"]),
      ...(rng.next() < 0.2 ? { restartLimit: pick(rng, [1, 3]) } : {}),
      stopTimeoutMs: pick(rng, [0, 1_000]),
    },
  );
}

const volume = { kind: "volume", volume: "data", target: "/data", readOnly: false } as const;

function randomContainer(rng: Rng, name: string): ContainerTemplate {
  const action: ProbeAction = pick(rng, [
    { kind: "tcp", port: 80 },
    { kind: "exec", command: ["true"] },
  ]);
  const maybe = (): Probe | undefined =>
    rng.next() < 0.3
      ? probeOf({
          action,
          initialDelayMs: pick(rng, [0, 700]),
          periodMs: pick(rng, [500, 2_000]),
          failureThreshold: pick(rng, [1, 3]),
          successThreshold: pick(rng, [1, 2]),
        })
      : undefined;
  const [startup, readiness, liveness] = [maybe(), maybe(), maybe()];
  return containerOf(name, {
    mounts: pick<ContainerTemplate["mounts"]>(rng, [
      [],
      [],
      [volume],
      [{ ...volume, remote: { type: "nfs", device: "nas:/" } }],
    ]),
    pull: pick(rng, ["missing", "always"]),
    probes: {
      ...omitUndefined({ startup }),
      ...(readiness === undefined ? (rng.next() < 0.2 ? { asksImage: true } : {}) : { readiness }),
      ...omitUndefined({ liveness }),
    },
    ...(rng.next() < 0.2 ? { postStart: { kind: "sleep", durationMs: 1 } } : {}),
    ...(rng.next() < 0.2 ? { preStop: { kind: "exec", command: ["drain"] } } : {}),
  });
}
