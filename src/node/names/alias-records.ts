/**
 * The DNS records of alias maps. They are IPv4 only, and the names in them are under `svc.cluster.local`, like
 * the fully qualified host name that `subdomain` gives a replica.
 */
import { isIPv4 } from "node:net";
import { defaultHostname } from "../../model/deployment/dns-label.ts";
import { withoutLossy, type MaybeLossy } from "../../model/network/lossy-replicas.ts";
import type { AliasPort } from "../../model/network/reach.ts";
import type { DnsRecord } from "../../wire/network/dns-message.ts";
import { kubernetesZone, type AliasCandidate } from "./name-candidates.ts";
import type { AliasMember, NamedAlias, NamedReplica } from "./name-directory.ts";
import type { Problem } from "../../model/problems/problem.ts";

interface AliasQuery {
  readonly written: string;
  readonly type: string;
  readonly ttl: number;
}

/** An address with its fully qualified name, and the ports at which clients reach it. */
interface Target extends MaybeLossy {
  readonly name: string;
  readonly ipv4: string;
  readonly ports: readonly AliasPort[];
}

/**
 * Returns the alias with only the members and replicas that `host` selects. Returns undefined if no replica of
 * a member could have that name, so that an alias `app` does not hide `example.app`.
 */
export function selectReplicas(alias: NamedAlias, host: string): NamedAlias | undefined {
  if (host === "") return alias;
  const number = Number(/\d+$/.exec(host)?.[0] ?? 0);
  // `2.web` keeps meaning one replica when a canary joins the deployment `web` under the alias `web`.
  const namesake = alias.members.find(({ name }) => name === alias.name);
  const members = alias.members.flatMap((member) => {
    if (host === member.hostname || host === "replicas") return member;
    const isNumbered =
      host === defaultHostname(member.name, number) ||
      (host === `${number}` && member === (namesake ?? member));
    return isNumbered
      ? { ...member, replicas: member.replicas.filter(({ replica }) => replica === number) }
      : [];
  });
  return members.length === 0 ? undefined : { ...alias, ipv4: undefined, members };
}

/** Returns the records for a query, or undefined if the alias has no such address or port. */
export function aliasRecords(
  alias: NamedAlias,
  wanted: AliasCandidate["port"],
  { written, type, ttl }: AliasQuery,
): Readonly<Record<"answers" | "additionals", readonly DnsRecord[]>> | undefined {
  const { canonicalName: data } = alias;
  if (data !== undefined && wanted === undefined) {
    // An address as the target is a common mistake, which worked with kube-dns.
    const record = { type: isIPv4(data) ? "A" : "CNAME", name: written, ttl, data } as const;
    return { answers: record.type === "CNAME" || type === "A" ? [record] : [], additionals: [] };
  }
  const isWanted = ({ name, port, protocol }: AliasPort): boolean =>
    wanted === undefined ||
    (protocol === wanted.protocol && [undefined, name, `${port}`].includes(wanted.label));
  const targets = withoutLossy(
    targetsOf(alias)
      .map((target) => ({ ...target, ports: target.ports.filter(isWanted) }))
      .filter(({ ports }) => wanted === undefined || ports.length > 0),
  );
  if (targets.length === 0) return undefined;
  const addressRecord = (name: string, data: string): DnsRecord => ({ type: "A", name, ttl, data });
  if (wanted === undefined && (type === "A" || type === "ANY"))
    return { answers: targets.map(({ ipv4 }) => addressRecord(written, ipv4)), additionals: [] };
  if (type !== "SRV" || (wanted !== undefined && wanted.label === undefined))
    return { answers: [], additionals: [] };
  return {
    // Programs list their peers with an SRV query for the bare alias, which may have no ports.
    answers: targets.flatMap(({ name, ports }) =>
      (ports.length === 0 ? [0] : [...new Set(ports.map(({ target }) => target))]).map((port): DnsRecord => ({
        type,
        name: written,
        ttl,
        data: { priority: 0, weight: 0, port, target: name },
      })),
    ),
    additionals: targets.map(({ name, ipv4 }) => addressRecord(name, ipv4)),
  };
}

/** Returns the names that the alias gives to an address. */
export function aliasNamesAt(alias: NamedAlias, address: string): readonly string[] {
  return targetsOf(alias).flatMap(({ name, ipv4 }) => (ipv4 === address ? name : []));
}

function targetsOf({ namespace, name, ipv4, members }: NamedAlias): readonly Target[] {
  const domain = `${name}.${namespace}.${kubernetesZone}`;
  if (ipv4 !== undefined) {
    const ports = members.flatMap(({ map }) => map.ports ?? []).map((one) => ({ ...one, target: one.port }));
    return [{ name: domain, ipv4, ports }];
  }
  return members.flatMap((member) =>
    member.replicas.map((replica) => ({
      name: `${hostOf(member, replica)}.${domain}`,
      ipv4: replica.ipv4,
      ports: member.map.ports ?? [],
      // Programs discover their peers through an alias with `unready`, so that list stays complete.
      isLossy: replica.isLossy === true && member.map.unready !== true,
    })),
  );
}

/** Returns a host name that only this replica of the member has. */
function hostOf({ name, hostname, replicas }: AliasMember, { replica }: NamedReplica): string {
  return hostname !== undefined && replicas.length === 1 ? hostname : defaultHostname(name, replica);
}

/** Returns the error of a command that looks for the deployments behind a document's alias. */
export function emptyAliasProblem({ namespace, name, ipv4, canonicalName }: NamedAlias): Problem {
  const answer = canonicalName ?? `${ipv4}, which refuses connections`;
  return {
    code: "not-found",
    message: `no deployment in the namespace ${namespace} has the alias ${name}; the name resolves to ${answer}`,
  };
}
