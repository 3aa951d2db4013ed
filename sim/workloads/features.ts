/**
 * The faults and features of storms. Each storm has a random subset, because one fault can hide another: a
 * fleet that keeps losing power never finishes a drain (Groce et al., "Swarm Testing", 2012).
 */
import { pick, randomStream } from "../world/random-stream.ts";

/** The probability that a storm of average intensity has each fault. */
const faultShares = {
  "power loss": 0.5,
  "planned reboot": 0.4,
  "planned agent restart": 0.4,
  "agent kill": 0.5,
  "agent pause": 0.4,
  "kill at acknowledgement": 0.2,
  "quorum loss": 0.25,
  "restored machine": 0.35,
  "disk rollback": 0.4,
  "full disk": 0.4,
  "slow disk": 0.4,
  "one-way link failure": 0.3,
  "link failure": 0.3,
  "isolated node": 0.3,
  partition: 0.3,
  "nested partitions": 0.2,
  "fault at a heal": 0.3,
  "packet loss": 0.4,
  "clock skew": 0.4,
  "container crash": 0.5,
  "runtime failure": 0.3,
  "failing version": 0.25,
  "moved image tag": 0.5,
  "label change": 0.25,
  drain: 0.25,
  join: 0.4,
  leave: 0.4,
  "destroyed node": 0.4,
} as const;

/** The probability that a storm's fleet or workload has each property. */
const setupShares = {
  "long round trips": 0.15,
  NAT: 0.2,
  "frequent snapshots": 0.5,
  "automatic recovery": 0.6,
  "full nodes": 0.15,
  "disk reservations": 0.5,
  "exclusive deployment": 0.2,
  "immovable replicas": 0.2,
  "sleeping replicas": 0.25,
  "extra fields": 0.3,
  "watch clients": 0.15,
  documents: 0.15,
  "store clients": 0.15,
} as const;

export type Feature = keyof typeof faultShares | keyof typeof setupShares;
export const featureNames = Object.keys({ ...faultShares, ...setupShares }) as readonly Feature[];

/** Factors for the shares of all faults. The checks are strictest in a storm with few faults. */
const intensities: readonly number[] = [0.1, 0.5, 1, 1, 1.5];

export function featuresOf(seed: number): ReadonlySet<Feature> {
  const intensity = pick(randomStream(seed, "intensity"), intensities) ?? 1;
  const shares = { ...faultShares, ...setupShares };
  return new Set(
    featureNames.filter(
      (name) =>
        randomStream(seed, `has ${name}`).next() < shares[name] * (name in faultShares ? intensity : 1),
    ),
  );
}

/** Yields the seeds whose storms have all of the named faults and features. */
export function* seedsWith(names: readonly string[], from: number, step = 1): Generator<number> {
  const wanted = new Set(names);
  const [unknown] = wanted.difference(new Set(featureNames));
  if (unknown !== undefined)
    throw new Error(`no fault or feature is called "${unknown}"; there are: ${featureNames.join(", ")}`);
  for (let seed = from; ; seed += step) if (wanted.isSubsetOf(featuresOf(seed))) yield seed;
}
