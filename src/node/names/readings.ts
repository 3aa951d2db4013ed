/**
 * What a name may stand for. Below `muster.internal`, and Kubernetes' `svc.cluster.local`, it has one meaning. A shorter one
 * may have several, of which the first that exists is right: `web.shop` is the deployment `web` of the namespace `shop`,
 * or a name outside. C libraries add search domains to some of the short ones only, and differ in which (musl never does
 * when there is a dot), so these are answered as they are.
 */
import { protocols, type Protocol } from "../../model/spec.ts";

export const fleetZone = "muster.internal";
export const kubernetesZone = "svc.cluster.local";
/** Docker Swarm's word for `replicas`. */
const swarmReplicas = "tasks";

/** Where the programs of a namespace look for short names: `web`, `web.shop`. */
export function searchDomainsOf(namespace: string): readonly string[] {
  return [`${namespace}.${fleetZone}`, fleetZone];
}

/** A deployment as a whole, each of its replicas, or one of them. */
export type Addressee = "service" | "replicas" | number;

export interface Reading {
  readonly namespace: string;
  readonly name: string;
  readonly part: Addressee;
  /** Of a question where a service is: `_5432._tcp`. Without a label it is `_tcp`, below which the ports are. */
  readonly port?: { readonly label?: string; readonly protocol: Protocol };
  /** Names in the answer are told below it. */
  readonly zone: typeof fleetZone | typeof kubernetesZone;
}

export interface Readings {
  readonly readings: readonly Reading[];
  /** With another name of the deployment in place of its own, for when nothing has that one. */
  readonly aliased: readonly Reading[];
  /** Of a short name that has the form of one in a namespace: where the fleet has that namespace, nobody else is asked. */
  readonly namespace?: string | undefined;
  /** Of a name in a zone of the fleet, which nobody else knows: its labels before the zone. */
  readonly labels?: readonly string[];
}

/** `name` in lower case, without a dot at its end. `home` is the namespace of who asks. */
export function readingsOf(name: string, home: string | undefined): Readings {
  for (const zone of [fleetZone, kubernetesZone] as const) {
    if (name === zone || name.endsWith(`.${zone}`)) {
      const labels = name === zone ? [] : name.slice(0, -zone.length - 1).split(".");
      return { labels, ...readingsAt([{ labels, zone }]) };
    }
  }
  const labels = name.split(".");
  // The start of a name of Kubernetes that its search domain `cluster.local` would complete.
  if (labels.length > 2 && labels.at(-1) === "svc")
    return shortReadings({ labels: labels.slice(0, -1), zone: kubernetesZone });
  return shortReadings({ labels, zone: fleetZone }, home);
}

function shortReadings(written: Place, home?: string): Readings {
  const { others } = portAhead(written.labels);
  const atHome = home === undefined ? [] : [{ ...written, labels: [...written.labels, home] }];
  // `tasks` is a likely name of a deployment: `tasks.shop` is that one, before it is the replicas of `shop`.
  const places = others[0] === swarmReplicas ? [written, ...atHome] : [...atHome, written];
  const [namespace, name, part, ...rest] = others.toReversed();
  const hasForm =
    name !== undefined && rest.length === 0 && (part === undefined || partOf(part, name) !== undefined);
  return { namespace: hasForm ? namespace : undefined, ...readingsAt(places) };
}

/** Labels that end with a namespace. */
interface Place extends Pick<Reading, "zone"> {
  readonly labels: readonly string[];
}

function readingsAt(places: readonly Place[]): Pick<Readings, "readings" | "aliased"> {
  return { readings: places.flatMap(read), aliased: places.flatMap(readAliased) };
}

function read({ labels, zone }: Place): readonly Reading[] {
  const { others, ...port } = portAhead(labels);
  const [namespace, name, part, ...rest] = others.toReversed();
  // No deployment has such a name, and nobody has to be asked.
  if (!namespace || !name || name.includes("_") || rest.length > 0) return [];
  const wanted = part === undefined ? "service" : partOf(part, name);
  return wanted === undefined ? [] : [{ namespace, name, part: wanted, ...port, zone }];
}

/** Other names may have dots: a part is told from them only by trying both. */
function readAliased({ labels, zone }: Place): readonly Reading[] {
  const { others, ...port } = portAhead(labels);
  const namespace = others.at(-1);
  const [first = "", ...more] = others.slice(0, -1);
  if (!namespace || first === "") return [];
  const whole = { namespace, name: [first, ...more].join("."), part: "service", ...port, zone } as const;
  const part = more.length === 0 ? undefined : partOf(first, more.join("."));
  return part === undefined ? [whole] : [whole, { ...whole, name: more.join("."), part }];
}

function portAhead(
  labels: readonly string[],
): Pick<Reading, "port"> & { readonly others: readonly string[] } {
  const [first = "", second = ""] = labels;
  const alone = protocols.find((one) => first === `_${one}`);
  if (alone !== undefined && !second.startsWith("_"))
    return { port: { protocol: alone }, others: labels.slice(1) };
  const protocol = protocols.find((one) => second === `_${one}`);
  if (!first.startsWith("_") || protocol === undefined) return { others: labels };
  return { port: { label: first.slice(1), protocol }, others: labels.slice(2) };
}

/** A replica goes by its number, and by its host name, which is what its programs know of themselves: `web-2`. */
function partOf(label: string, name: string): Addressee | undefined {
  if (label === "replicas" || label === swarmReplicas) return "replicas";
  const number = label.startsWith(`${name}-`) ? label.slice(name.length + 1) : label;
  return /^(0|[1-9]\d{0,9})$/.test(number) ? Number(number) : undefined;
}

/** The full name of a part of a deployment. */
export function nameOf(reading: Reading): string {
  const { namespace, name, part, zone } = reading;
  return `${part === "service" ? "" : `${part}.`}${name}.${namespace}.${zone}`;
}
