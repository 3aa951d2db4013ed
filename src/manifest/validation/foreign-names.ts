/**
 * Field names from Kubernetes, Compose and Docker. Used only for suggestions in errors, never accepted as
 * input.
 */
import { allRows } from "../tables/spec-fields.ts";

/**
 * Foreign names of Muster's nested fields, such as `probes.liveness`. The names for top-level fields are in
 * the field tables, under `otherNames`.
 */
const ofMembers: readonly (readonly [theirs: string, ours: string])[] = [
  ["activeDeadlineSeconds", "timeLimit"],
  ["concurrencyPolicy", "overlap"],

  ["parallelism", "parallel"],
  ["startingDeadlineSeconds", "startWithin"],
  ["cap_add", "capabilities.add"],
  ["cap_drop", "capabilities.drop"],
  ["containerPort", "container"],
  ["cpus", "cpu"],
  ["emptyDir", "scratch"],
  ["ephemeral-storage", "disk"],
  ["host_ip", "address"],
  ["hostIP", "address"],
  ["hostPath", "bind"],
  ["hostPort", "published"],
  ["httpGet", "http"],
  ["httpHeaders", "headers"],
  ["initialDelaySeconds", "initialDelay"],
  ["interval", "period"],
  ["livenessProbe", "probes.liveness"],
  ["max-file", "files"],
  ["max-size", "size"],
  ["mem_limit", "resources.memory"],
  ["mem_reservation", "resources.memoryReservation"],
  ["mountPath", "target"],
  ["periodSeconds", "period"],
  ["pids_limit", "resources.pids"],
  ["constraints", "place.on"],
  ["max_replicas_per_node", "place.perNode"],
  ["nodeName", "place.on"],
  ["nodeSelector", "place.on"],
  ["priorityClassName", "place.priority"],
  ["tolerations", "place.tolerate"],
  ["readinessProbe", "probes.readiness"],
  ["retries", "failureThreshold"],
  ["start_period", "initialDelay"],
  ["startupProbe", "probes.startup"],
  ["tcpSocket", "tcp"],
  ["timeoutSeconds", "timeout"],
];

export const otherNames: ReadonlyMap<string, string> = new Map([
  ...ofMembers,
  ...allRows.flatMap(({ name, compose, otherNames: others = [] }) => {
    const theirs = compose === undefined || compose.key === name ? others : [compose.key, ...others];
    return theirs.map((other) => [other, name] as const);
  }),
]);

/** Fields that users may write at the top level, but that Muster nests. */
const misplaced: ReadonlyMap<string, string> = new Map([["schedule", "job.schedule"]]);

/**
 * Returns Muster's path for a field name from another tool, if the path starts with one of the `known`
 * fields.
 */
export function ourNameOf(name: string, known: readonly string[]): string | undefined {
  const ours = otherNames.get(name) ?? misplaced.get(name);
  return ours !== undefined && known.includes(ours.split(".")[0] ?? "") ? ours : undefined;
}
