/** Resolution of a DNS name as a replica would see it, for `muster resolve`. */
import { isIP } from "node:net";
import { advise } from "../../../model/problems/advice-text.ts";
import type { DeploymentEndpoints } from "../../../model/network/endpoints.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { NameView } from "../../../model/network/network-views.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import type { DnsRecord } from "../../../wire/network/dns-message.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { Namespaces } from "../../fleet/namespaces.ts";
import type { EndpointsDriver } from "../../endpoints/endpoints-driver.ts";
import { FleetNames } from "../../names/fleet-names.ts";
import type { NamedAlias, NamedDeployment } from "../../names/name-directory.ts";
import { addressOfReverse, reverseNameOf } from "../../names/reverse-names.ts";
import type { FollowedNames } from "../../network/dns/followed-names.ts";
import { areMutuallyOpen } from "../../network/services/open-namespaces.ts";
import { formatAliasMap } from "../../../model/network/reach.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { emptyAliasProblem } from "../../names/alias-records.ts";

export interface NameRequestsPorts {
  readonly names: FollowedNames;
  readonly discovery: Pick<Discovery, "sample">;
  readonly endpointsDriver: Pick<EndpointsDriver, "current">;
  readonly namespaces: Pick<Namespaces, "open">;
}

interface Resolution {
  /** True if no node could provide the answer. */
  readonly isUnavailable: boolean;
  /**
   * Set if the name is not forwarded to the upstream resolvers because a Muster namespace shadows it. The
   * value is that namespace.
   */
  readonly hiddenBy: string | undefined;
  readonly records: readonly DnsRecord[];
  readonly alias: NamedAlias | undefined;
}

export async function resolveName(
  ports: NameRequestsPorts,
  query: string,
  from: string,
): Promise<Outcome<NameView, Problem>> {
  const queryName = query.replace(/\.$/, "");
  const name = isIP(queryName) === 0 ? queryName : reverseNameOf(queryName);
  const resolution = await lookUpName(ports.names, name, from);
  const { isUnavailable, records, alias } = resolution;
  if (isUnavailable)
    return refused({
      code: "unreachable",
      message: `cannot resolve ${query}: the nodes that store its record do not respond`,
      ...advise`${{ kind: "list-nodes" }} shows which machines are missing`,
    });
  if (alias?.members.length === 0) return refused(emptyAliasProblem(alias));
  if (alias !== undefined && records.length === 0) return refused(aliasProblem(query, alias));
  const members = alias?.members.map((member) => ({ ...member, namespace: alias.namespace }));
  const [owner, ...others] = members ?? ownersOf(ports.names, name, records);
  const known = owner && ports.endpointsDriver.current(deploymentIdOf(owner.namespace, owner.name));
  if (owner === undefined || known?.endpoints === undefined)
    return refused(
      (await portProblem(ports.names, name, from)) ?? unknownProblem(query, name, from, resolution),
    );
  const { endpoints, isFresh } = known;
  return ok({
    query,
    from,
    records: records.map((record) => ({ type: record.type, value: valueOf(record) })),
    namespace: owner.namespace,
    name: owner.name,
    deployment: endpoints.deployment,
    ...(others.length === 0 ? {} : { others: others.map(deploymentName) }),
    ...deploymentView(ports, owner, from),
    ...omitUndefined({
      members: members?.map((one) => ({
        name: one.name,
        alias: one.map,
        ...deploymentView(ports, one, from),
      })),
    }),
    group: endpoints.group,
    index: endpoints.index,
    isFresh,
  });
}

function deploymentView(
  { endpointsDriver, discovery, namespaces }: NameRequestsPorts,
  { namespace, name, replicas }: Pick<NamedDeployment, "namespace" | "name" | "replicas">,
  from: string,
): Pick<NameView, "callers" | "callerPorts" | "replicas"> {
  const endpoints = endpointsDriver.current(deploymentIdOf(namespace, name))?.endpoints;
  if (endpoints === undefined) return { replicas: [] };
  const nodes = new Map<NodeId, string>(discovery.sample().map((one) => [one.id, one.name]));
  const listed = [...endpoints.replicas, ...(endpoints.unready ?? [])];
  const nodeOf = new Map(listed.map(({ replica, node }) => [replica, nodes.get(node) ?? node]));
  return {
    ...callersFrom(from, endpoints, namespaces.open),
    replicas: replicas.map(({ replica, ipv4, ipv6 }) => ({
      replica,
      nodeName: nodeOf.get(replica) ?? "",
      ipv4,
      ipv6,
    })),
  };
}

/** Returns the error for a name of an alias map that has no records. */
function aliasProblem(query: string, { namespace, name, ipv4, members }: NamedAlias): Problem {
  const start = `${query} does not resolve, because the alias ${name} in the namespace ${namespace}`;
  if (ipv4 === undefined && members.every(({ replicas }) => replicas.length === 0))
    return {
      code: "not-found",
      message: `${start} includes no such replica`,
      next: "wait until the replica is ready, or set unready: true in the alias",
    };
  return {
    code: "not-found",
    message: `${start} has no such port`,
    next: members.map((member) => `${member.name} declares ${formatAliasMap(member.map)}`).join("; "),
  };
}

/**
 * Returns the deployments in the namespace `from` that may connect to the resolved deployment, or no field if
 * all of them may. Uses the same logic as the kernel's network policy rules.
 */
function callersFrom(
  from: string,
  { namespace, allow = [], allowPorts = [], private: isPrivate }: DeploymentEndpoints,
  open: readonly string[] | undefined,
): Pick<NameView, "callers" | "callerPorts"> {
  if ((isPrivate !== true && areMutuallyOpen(from, namespace, open)) || allow.includes(`${from}/*`))
    return {};
  const callerPorts = allowPorts.filter((entry) => entry.from.startsWith(`${from}/`));
  return {
    callers: allow.filter((caller) => caller.startsWith(`${from}/`)),
    ...(callerPorts.length === 0 ? {} : { callerPorts }),
  };
}

/**
 * Resolves a name for a replica in the namespace `home`. The result includes additional records, such as the
 * addresses of an SRV target.
 */
async function lookUpName(directory: FollowedNames, name: string, home: string): Promise<Resolution> {
  const names = new FleetNames({ directory });
  const found = await Promise.all(typesOf(name).map((type) => names.find({ name, type, home })));
  return {
    isUnavailable: found.some(({ kind }) => kind === "unavailable"),
    hiddenBy: found.find((one) => one.kind === "no-such-name")?.namespace,
    alias: found.find((one) => one.kind === "found" || one.kind === "no-such-name")?.alias,
    records: found.flatMap((one) =>
      one.kind === "found" ? [...one.answers, ...(one.additionals ?? [])] : [],
    ),
  };
}

/** Returns the record types that clients query for this kind of name. */
function typesOf(name: string): readonly string[] {
  if (addressOfReverse(name.toLowerCase()) !== undefined) return ["PTR"];
  return name.startsWith("_") ? ["SRV"] : ["A", "AAAA"];
}

/** Returns the deployments that own the addresses, without duplicates. */
function ownersOf(
  names: FollowedNames,
  name: string,
  records: readonly DnsRecord[],
): readonly NamedDeployment[] {
  const reverse = addressOfReverse(name.toLowerCase());
  const ofRecords = records.filter(({ type }) => type === "A" || type === "AAAA").map(valueOf);
  const addresses = reverse === undefined ? ofRecords : [reverse];
  return [...new Set(addresses.flatMap((address) => names.ownerOf(address) ?? []))];
}

/** Formats a record's value as `dig` does. */
function valueOf(record: DnsRecord): string {
  if (record.type !== "SRV") return "data" in record ? String(record.data) : "";
  const { priority = 0, weight = 0, port, target } = record.data;
  return `${priority} ${weight} ${port} ${target}`;
}

/** Returns an error if an SRV name refers to an existing deployment that does not declare the port. */
async function portProblem(names: FollowedNames, name: string, from: string): Promise<Problem | undefined> {
  const [, label = "", protocol = "", rest] = /^_([^.]+)\._(tcp|udp)\.(.+)$/i.exec(name) ?? [];
  if (rest === undefined) return undefined;
  const [owner] = ownersOf(names, rest, (await lookUpName(names, rest, from)).records);
  if (owner === undefined) return undefined;
  const declared = [...new Set(owner.ports.map((port) => `${port.container}/${port.protocol}`))];
  const isNumber = /^\d+$/.test(label);
  const lacking = isNumber ? `no port ${label}/${protocol}` : `no single ${protocol} port`;
  return {
    code: "not-found",
    message: `${owner.namespace}/${owner.name} declares ${lacking}, so ${name} does not resolve`,
    next:
      declared.length === 0
        ? `declare the port in the deployment's manifest, such as ports: [${isNumber ? label : "5432"}]`
        : `the deployment declares ${declared.join(", ")}`,
  };
}

function unknownProblem(
  query: string,
  name: string,
  from: string,
  { hiddenBy, records }: Resolution,
): Problem {
  const answerNote = records.length === 0 ? "" : `; replicas get ${records.map(valueOf).join(", ")}`;
  if (addressOfReverse(name.toLowerCase()) !== undefined)
    return {
      code: "not-found",
      message: `no deployment that this machine routes to has the address ${query}${answerNote}`,
      ...advise`${{ kind: "resolve" }} NAME shows a deployment's addresses, and makes them known to this machine`,
    };
  if (hiddenBy !== undefined)
    return {
      code: "not-found",
      message: `the fleet has no name ${query}, and does not forward the query upstream because ${hiddenBy} is a namespace`,
      ...advise`${{ kind: "list-deployments", namespace: hiddenBy }} lists its deployments; to reach an external host with that name, add it to extraHosts`,
    };
  if (records.length > 0)
    return {
      code: "not-found",
      message: `${query} is not the name of a deployment${answerNote}`,
      ...advise`${{ kind: "list-deployments" }} lists the deployments`,
    };
  return {
    code: "not-found",
    message: `${query} is not the DNS name of a deployment for replicas in the namespace ${from}`,
    ...advise`a replica's query for it is forwarded to the machine's resolvers; ${{ kind: "list-deployments" }} lists the deployments`,
  };
}
