/**
 * The ingress overview: the hosts that deployments declare, combined with the status from the ingress
 * controllers of all nodes. The browser dashboard also imports this file, so the file must not use Bun or
 * Node.js APIs. All text is stripped of control characters.
 */
import { anyHost } from "../../model/ingress/site-values.ts";
import { joined } from "../../format/counting.ts";
import type { Blocked } from "../../model/ingress/owners.ts";
import { formatSitePath, readSites, type Site, type Sites } from "../../model/ingress/site.ts";
import {
  ingressName,
  type BackendStatus,
  type CertificateStatus,
  type Counters,
  type IngressControllerStatus,
  type NameStatus,
  type StoreFault,
} from "../../model/ingress/status.ts";
import { verifierUseOf } from "../../model/ingress/verifiers.ts";
import type { DeploymentName } from "../../model/ids.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { sanitize } from "../../model/sanitize.ts";
import type { WatchedDeployment } from "../../model/watch/stream.ts";
import { formatAge } from "../../format/duration.ts";

/**
 * The status of one node's ingress controller, or in `silence` the reason why there is none. `isExpected`
 * means that the controller was not queried, because its node is dead or its replica is not running.
 */
export type IngressControllerReading =
  | { readonly node: string; readonly status: IngressControllerStatus }
  | { readonly node: string; readonly silence: string; readonly isExpected?: true };

export type IngressReading =
  | { readonly kind: "absent" }
  /**
   * The caller is not an operator, and so may not query the ingress controllers. `isSeen` means that the
   * ingress exists and the caller has access to the ingress's namespace.
   */
  | { readonly kind: "withheld"; readonly isSeen: boolean; readonly storeFault?: StoreFault }
  | { readonly kind: "failed"; readonly message: string }
  | {
      readonly kind: "read";
      readonly ingressControllers: readonly IngressControllerReading[];
      readonly storeFault?: StoreFault;
    };

/** A deployment that declares ingress hosts. */
export interface Declarer extends Sites {
  readonly deployment: DeploymentName;
  readonly running: number;
  readonly desired: number;
}

export function declarerOf(
  is: Pick<WatchedDeployment, "namespace" | "name" | "status" | "programs" | "ports" | "running" | "desired">,
): Declarer | undefined {
  const { programs, ports, running, desired, status } = is;
  const settings = programs?.[ingressName];
  if (settings === undefined || status !== "active") return undefined;
  return { deployment: deploymentName(is), running, desired, ...readSites(settings, ports) };
}

export interface NameRow extends Blocked {
  /** The host plus its path or port, such as `shop.example.org/api` or `mail.example.org:993`. */
  readonly name: string;
  readonly host: string;
  readonly kind: Site["kind"];
  /** Absent for a wildcard and for TLS passthrough. */
  readonly url?: string;
  readonly deployment: DeploymentName;
  readonly port?: number;
  readonly redirectTo?: string;
  /** The deployment that verifies the requests, if the host has `auth`. */
  readonly verifier?: DeploymentName;
  /** Set only if the name routes to replicas. */
  readonly replicas?: { readonly ready: number; readonly desired: number };
  /** Absent if the name needs no certificate, or no ingress controller has reported one. */
  readonly certificate?: Certificate;
  /** The request counters, summed over `machines`. */
  readonly counters?: Counters;
  /** The nodes that responded and know the name. */
  readonly machines: readonly NameOnMachine[];
}

/**
 * A host's certificate status across all nodes. If the nodes serve different certificates, `served` is the
 * certificate that expires first.
 */
export interface Certificate extends Omit<CertificateStatus, "host"> {
  /** Nodes that serve no certificate although others do. */
  readonly missingOn?: readonly string[];
}

export interface NameOnMachine
  extends Pick<NameStatus, "ready" | "down" | "backends" | "counters" | "verifierFault">, Blocked {
  readonly node: string;
  readonly certificate?: Certificate;
  readonly countedMs?: number;
}

export function responsesOf(reading: IngressReading | undefined) {
  return reading?.kind === "read" ? reading.ingressControllers.filter((one) => "status" in one) : [];
}

/** Returns the table's rows, sorted by host and then by path. */
export function nameRows(
  declarers: readonly Declarer[],
  reading: IngressReading | undefined,
): readonly NameRow[] {
  const ingressControllers = responsesOf(reading).map(({ node, status }) => ({
    node: sanitize(node),
    status,
    names: Map.groupBy(status.names, ({ deployment, host }) => `${deployment} ${host}`),
    certificates: new Map(status.certificates.map((one) => [one.host, one])),
  }));
  // Prefer the controller that requests certificates from the CA, because that controller has the most recent
  // errors.
  const requesterFirst = ingressControllers.toSorted(
    (a, b) => Number(b.status.isOrdering) - Number(a.status.isOrdering),
  );
  const rowOf = ({ deployment, running, desired }: Declarer, site: Site): NameRow => {
    const { host, kind } = site;
    const hasCertificate = kind !== "tls" && host !== anyHost;
    const machines = ingressControllers.flatMap(({ node, status: { countedMs }, names, certificates }) => {
      const reported = statusOfSite(site, names.get(`${deployment} ${host}`) ?? []);
      if (reported === undefined) return [];
      const { ready, down, counters, isExclusive } = reported;
      const [takenBy, reserved] = [reported.takenBy, reported.reserved].map((text) => text && sanitize(text));
      const backends = reported.backends?.map(sanitizeBackend);
      const fault = reported.verifierFault;
      const verifierFault = fault && { message: sanitize(fault.message), next: sanitize(fault.next) };
      const one = hasCertificate ? certificates.get(host) : undefined;
      const certificate = one && certificateOf([{ node, one }]);
      return [
        present({
          node,
          ready,
          down,
          backends,
          counters,
          verifierFault,
          takenBy,
          reserved,
          isExclusive,
          certificate,
          countedMs,
        }),
      ];
    });
    const { takenBy, reserved, isExclusive } = machines.find((one) => one.takenBy !== undefined) ?? {};
    const known = requesterFirst.flatMap(({ node, certificates }) => {
      const one = certificates.get(host);
      return one === undefined ? [] : [{ node, one }];
    });
    const name =
      kind === "tls"
        ? `${host}:${site.listen}`
        : `${host}${formatSitePath(site) === "/" ? "" : formatSitePath(site)}`;
    const routesToReplicas = kind === "web" || kind === "tls";
    const getsRequests = routesToReplicas && Object.values(site.backends ?? { all: 1 }).some(Boolean);
    return present({
      name: sanitize(name),
      host,
      kind,
      url:
        kind === "tls" || host.startsWith("*") ? undefined : sanitize(`https://${name.replace(/[*$]$/, "")}`),
      deployment: sanitize(deployment),
      port: routesToReplicas ? site.port : undefined,
      redirectTo: kind === "redirect" ? sanitize(site.to) : undefined,
      verifier: verifierUseOf({ deployment: sanitize(deployment), site })?.verifier,
      replicas: getsRequests ? { ready: running, desired } : undefined,
      takenBy,
      reserved,
      isExclusive,
      certificate: hasCertificate && takenBy === undefined ? certificateOf(known) : undefined,
      counters: sumOf(machines.flatMap(({ counters }) => counters ?? [])),
      machines,
    });
  };
  const order = (a: string, b: string): number => Number(a > b) - Number(a < b);
  return declarers
    .flatMap((declarer) => declarer.sites.map((site) => rowOf(declarer, site)))
    .toSorted(
      (a, b) =>
        order(a.host, b.host) ||
        order(a.name, b.name) ||
        Number("takenBy" in a) - Number("takenBy" in b) ||
        order(a.deployment, b.deployment),
    );
}

function sanitizeBackend({ node, address, reason, ...rest }: BackendStatus): BackendStatus {
  return present({
    ...rest,
    node: sanitize(node),
    address: sanitize(address),
    reason: reason && sanitize(reason),
  });
}

function statusOfSite(site: Site, names: readonly NameStatus[]): NameStatus | undefined {
  const [path, listen] = site.kind === "tls" ? ["/", site.listen] : [formatSitePath(site), undefined];
  const alike = names.filter(
    (one) => one.path === path && one.port === ("port" in site ? site.port : undefined),
  );
  return alike.find((one) => one.listen === listen);
}

type Present<T> = { [K in keyof T as undefined extends T[K] ? never : K]: T[K] } & {
  [K in keyof T as undefined extends T[K] ? K : never]?: Exclude<T[K], undefined>;
};

function present<const T extends object>(fields: T): Present<T> {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as Present<T>;
}

function certificateOf(
  reported: readonly { readonly node: string; readonly one: CertificateStatus }[],
): Certificate | undefined {
  if (reported.length === 0) return undefined;
  const [served] = reported
    .flatMap(({ one }) => one.served ?? [])
    .toSorted((a, b) => a.notAfterMs - b.notAfterMs);
  const missingOn = reported.flatMap(({ node, one }) => (one.served === undefined ? [node] : []));
  const obstacle = reported.find(({ one }) => one.obstacle !== undefined)?.one.obstacle;
  return present({
    served,
    isDeclared: reported.some(({ one }) => one.isDeclared) || undefined,
    obstacle:
      obstacle &&
      present({
        message: sanitize(obstacle.message),
        next: obstacle.next && sanitize(obstacle.next),
        retryAtMs: obstacle.retryAtMs,
      }),
    missingOn: served !== undefined && missingOn.length > 0 ? missingOn : undefined,
  });
}

function sumOf(all: readonly Counters[]): Counters | undefined {
  if (all.length === 0) return undefined;
  const sum = (of: (one: Counters) => number): number => all.reduce((total, one) => total + of(one), 0);
  const requests = sum((one) => one.requests);
  return {
    requests,
    clientErrors: sum((one) => one.clientErrors),
    errors: sum((one) => one.errors),
    ...(all.some((one) => "abandoned" in one) ? { abandoned: sum((one) => one.abandoned ?? 0) } : {}),
    meanMs: requests === 0 ? 0 : Math.round(sum((one) => one.meanMs * one.requests) / requests),
    longestMs: Math.max(...all.map((one) => one.longestMs)),
  };
}

/** Returns the footnotes of the table: which data is missing, and which period the counters cover. */
export function notesOf(reading: IngressReading | undefined): readonly string[] {
  if (reading === undefined || reading.kind === "absent") return [];
  if (reading.kind === "failed") return [sanitize(`showing only the declared hosts: ${reading.message}`)];
  if (reading.kind === "withheld")
    return [
      `showing only the declared hosts. Only operators can see ${reading.isSeen ? "certificates" : "whether the fleet has an ingress, certificates"}, requests, and the hosts of other namespaces`,
    ];
  const spans = responsesOf(reading).flatMap(({ status }) => status.countedMs ?? []);
  const [least, most] = [formatAge(Math.min(...spans)), formatAge(Math.max(...spans))];
  const over =
    least === most
      ? `counters cover the last ${most}`
      : `counters cover the last ${least} to ${most}, depending on the machine`;
  const lacking = reading.ingressControllers.flatMap((one) => {
    if ("silence" in one) return [{ node: one.node, why: one.silence }];
    return one.status.countedMs === undefined
      ? [{ node: one.node, why: "its proxy reports no counters" }]
      : [];
  });
  return [
    ...(spans.length === 0 ? [] : [`${over}; a proxy resets its counters when it reloads or restarts`]),
    ...[...Map.groupBy(lacking, ({ why }) => why)].map(([why, all]) => {
      const reason = all.length === 1 ? why : (pluralReasons.get(why) ?? why);
      return sanitize(`counters do not include ${joined(all.map(({ node }) => node))}: ${reason}`);
    }),
  ];
}

/** The plural forms of the reasons why a node has no counters. */
const pluralReasons: ReadonlyMap<string, string> = new Map([
  ["the machine is dead", "the machines are dead"],
  ["its proxy reports no counters", "their proxies report no counters"],
]);
