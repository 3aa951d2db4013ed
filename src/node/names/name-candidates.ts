/**
 * Parses a DNS name into its possible interpretations. A name under `muster.internal` or Kubernetes'
 * `svc.cluster.local` is fully qualified. A shorter name is ambiguous, and the first interpretation that
 * exists wins: `web.shop` is either the deployment `web` in the namespace `shop`, or an external name.
 *
 * The server resolves short names itself, because C libraries differ in when they append search domains. For
 * example, musl never appends them to a name with a dot.
 */
import { protocols, type Protocol } from "../../model/network/protocol.ts";

export const fleetZone = "muster.internal";
export const kubernetesZone = "svc.cluster.local";
/** Docker Swarm's label for all replicas of a service, as in `tasks.web`. Equivalent to `replicas`. */
const swarmReplicas = "tasks";

/** Returns the DNS search domains of a namespace, which complete short names such as `web` and `web.shop`. */
export function searchDomainsOf(namespace: string): readonly string[] {
  return [`${namespace}.${fleetZone}`, fleetZone];
}

/** The target of a name: the deployment's service address, all of its replicas, or one replica. */
export type Addressee = "service" | "replicas" | number;

export interface NameCandidate {
  readonly namespace: string;
  readonly name: string;
  readonly part: Addressee;
  /**
   * The port labels of an SRV name, such as `_5432._tcp`. If `label` is absent, the name starts with the
   * protocol label alone, such as `_tcp`.
   */
  readonly port?: { readonly label?: string; readonly protocol: Protocol };
  /** The zone to use for names in the response. */
  readonly zone: typeof fleetZone | typeof kubernetesZone;
}

export interface AliasCandidate extends Pick<NameCandidate, "namespace" | "name" | "port"> {
  /** The labels before the alias, which select replicas. Empty for the alias itself. */
  readonly host: string;
}

export interface NameCandidates {
  /** Interpretations that treat the name as an alias map, or as a name below one. These are tried first. */
  readonly mapped: readonly AliasCandidate[];
  readonly readings: readonly NameCandidate[];
  /** Interpretations that treat the name as an alias, tried if no deployment has the name. */
  readonly aliased: readonly NameCandidate[];
  /**
   * The namespace that a short name appears to be in. If the fleet has that namespace, the query is not
   * forwarded upstream.
   */
  readonly namespace?: string | undefined;
  /** For a name in a fleet zone, the labels before the zone. Such names are never forwarded upstream. */
  readonly labels?: readonly string[];
}

/**
 * Returns the interpretations of `name`, which must be in lower case and have no trailing dot.
 * `clientNamespace` is the namespace of the replica that sent the query.
 */
export function candidatesOf(name: string, clientNamespace: string | undefined): NameCandidates {
  const candidates = parseName(name, clientNamespace);
  // Programs have this name built in. Each namespace may have its own alias map for it.
  if (clientNamespace === undefined || !/^kubernetes\.default\.svc(\.cluster\.local)?$/.test(name))
    return candidates;
  return { ...candidates, mapped: [{ namespace: clientNamespace, name, host: "" }, ...candidates.mapped] };
}

function parseName(name: string, clientNamespace: string | undefined): NameCandidates {
  for (const zone of [fleetZone, kubernetesZone] as const) {
    if (name === zone || name.endsWith(`.${zone}`)) {
      const labels = name === zone ? [] : name.slice(0, -zone.length - 1).split(".");
      return { labels, ...candidatesAt([{ labels, zone }]) };
    }
  }
  const labels = name.split(".");
  // A partial Kubernetes name, which the search domain `cluster.local` would complete.
  if (labels.length > 2 && labels.at(-1) === "svc")
    return shortNameCandidates({ labels: labels.slice(0, -1), zone: kubernetesZone });
  return shortNameCandidates({ labels, zone: fleetZone }, clientNamespace);
}

function shortNameCandidates(written: Place, clientNamespace?: string): NameCandidates {
  const { others } = splitPortLabels(written.labels);
  const inClientNamespace =
    clientNamespace === undefined ? [] : [{ ...written, labels: [...written.labels, clientNamespace] }];
  // `tasks.shop` is ambiguous, and `tasks` is a plausible deployment name. Try the deployment `tasks` in the
  // namespace `shop` first, and then all replicas of the deployment `shop`.
  const places =
    others[0] === swarmReplicas ? [written, ...inClientNamespace] : [...inClientNamespace, written];
  const [namespace, name, part, ...rest] = others.toReversed();
  const hasForm =
    name !== undefined && rest.length === 0 && (part === undefined || partOf(part, name) !== undefined);
  return { namespace: hasForm ? namespace : undefined, ...candidatesAt(places) };
}

/** A list of labels whose last label is a namespace. */
interface Place extends Pick<NameCandidate, "zone"> {
  readonly labels: readonly string[];
}

function candidatesAt(places: readonly Place[]): Pick<NameCandidates, "mapped" | "readings" | "aliased"> {
  return {
    mapped: places.flatMap(readMapped),
    readings: places.flatMap(read),
    aliased: places.flatMap(readAliased),
  };
}

function read({ labels, zone }: Place): readonly NameCandidate[] {
  const { others, ...port } = splitPortLabels(labels);
  const [namespace, name, part, ...rest] = others.toReversed();
  // No deployment can have such a name, so no lookup is needed.
  if (!namespace || !name || name.includes("_") || rest.length > 0) return [];
  const wanted = part === undefined ? "service" : partOf(part, name);
  return wanted === undefined ? [] : [{ namespace, name, part: wanted, ...port, zone }];
}

/**
 * Aliases may contain dots, so the first label is tried both as part of the alias and as a replica selector.
 */
function readAliased({ labels, zone }: Place): readonly NameCandidate[] {
  const { others, ...port } = splitPortLabels(labels);
  const namespace = others.at(-1);
  const [first = "", ...more] = others.slice(0, -1);
  if (!namespace || first === "") return [];
  const fullName = { namespace, name: [first, ...more].join("."), part: "service", ...port, zone } as const;
  const part = more.length === 0 ? undefined : partOf(first, more.join("."));
  return part === undefined ? [fullName] : [fullName, { ...fullName, name: more.join("."), part }];
}

/** Both aliases and host names may contain dots, so every split is tried, the longest alias first. */
function readMapped({ labels }: Place): readonly AliasCandidate[] {
  const { others, ...port } = splitPortLabels(labels);
  const namespace = others.at(-1) ?? "";
  return others.slice(0, -1).map((_, at) => ({
    namespace,
    name: others.slice(at, -1).join("."),
    host: others.slice(0, at).join("."),
    ...port,
  }));
}

function splitPortLabels(
  labels: readonly string[],
): Pick<NameCandidate, "port"> & { readonly others: readonly string[] } {
  const [first = "", second = ""] = labels;
  const alone = protocols.find((one) => first === `_${one}`);
  if (alone !== undefined && !second.startsWith("_"))
    return { port: { protocol: alone }, others: labels.slice(1) };
  const protocol = protocols.find((one) => second === `_${one}`);
  if (!first.startsWith("_") || protocol === undefined) return { others: labels };
  return { port: { label: first.slice(1), protocol }, others: labels.slice(2) };
}

/**
 * Parses a replica selector. A replica is addressed by its slot number or by its host name, such as `web-2`.
 */
function partOf(label: string, name: string): Addressee | undefined {
  if (label === "replicas" || label === swarmReplicas) return "replicas";
  const number = label.startsWith(`${name}-`) ? label.slice(name.length + 1) : label;
  return /^(0|[1-9]\d{0,9})$/.test(number) ? Number(number) : undefined;
}

/** Returns the fully qualified name of a service or replica. */
export function nameOf(reading: NameCandidate): string {
  const { namespace, name, part, zone } = reading;
  return `${part === "service" ? "" : `${part}.`}${name}.${namespace}.${zone}`;
}
