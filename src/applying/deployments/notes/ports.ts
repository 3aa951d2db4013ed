/**
 * Notes on published ports: their clients, and warnings if no node has their address, or a firewall drops their
 * traffic.
 */
import { absentPlaces, placeOf, type HostPort } from "../../../model/network/host-port.ts";
import type { NetworkView } from "../../../model/network/network-views.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import { firewallProblems } from "../../../model/problems/network-diagnosis.ts";
import { fleetNetworkView, isPublished } from "../../../client/queries/diagnosis-context.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { Note } from "../../note.ts";
import { allPortsOf } from "../../../model/network/published-aliases.ts";
import {
  exposureChanges,
  exposureKey,
  exposuresOf,
  hasPrivatePort,
  withExposure,
  withKeptPorts,
} from "../../../model/network/exposure.ts";
import {
  formatPortName,
  formatStatement,
  joinPortRanges,
  type Notation,
} from "../../../model/network/port-advice.ts";
import { formatClients } from "../../../format/published-ports.ts";
import { machinesBehind } from "../../../client/earlier-release.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { shortList } from "../../../model/short-list.ts";

type ExposureNote = Extract<Note, { kind: "exposure" }>;
type Publisher = Pick<DeploymentSpec, "namespace" | "name" | "template">;

export const openingStart = "to admit clients from the Internet, write";

/** Returns the network state of all nodes, or undefined if no spec publishes a port. */
export async function networkFor(
  client: MusterClient,
  specs: readonly Publisher[],
): Promise<NetworkView | undefined> {
  if (!specs.some(isPublished)) return undefined;
  return fleetNetworkView(client, { isNeeded: specs.some((spec) => addressBoundPortsOf(spec).length > 0) });
}

export function portNotes(spec: Publisher, network: NetworkView | undefined): readonly Note[] {
  if (network === undefined) return [];
  const walls = firewallProblems(allPortsOf(spec), spec.template, network.nodes, new Set());
  return [
    ...absentPlaces(addressBoundPortsOf(spec), network.nodes).map((place): Note => ({
      kind: "port-nowhere",
      place,
    })),
    ...walls.map((problem): Note => ({ kind: "firewall", problem })),
  ];
}

/** `views` are the deployments that the specs replace. Without `services`, the specs come from flags. */
export async function exposureNotes(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  views: readonly DeploymentView[],
  { services }: { readonly services?: readonly string[] } = {},
): Promise<(spec: DeploymentSpec) => readonly ExposureNote[]> {
  const behind = specs.some(isPublished) ? await machinesBehind(client) : [];
  const current = views.map(({ spec }) => spec);
  const beforeOf = (spec: DeploymentSpec) =>
    current.find((one) => deploymentName(one) === deploymentName(spec));
  const isClosing = specs.some((spec) => closingPorts(spec, beforeOf(spec)).length > 0);
  const silent = ((isClosing ? await client.nodes().catch(ignoreRefusal) : undefined) ?? []).flatMap(
    ({ name, status }) => (status === "suspect" || status === "dead" ? name : []),
  );
  return (spec) => {
    const inFile = services?.includes(deploymentName(spec)) === true ? "compose" : "manifest";
    const notation = spec.template.document === undefined ? (services ? inFile : "flag") : "kubernetes";
    return clientNotes(withKeptPorts(spec, current), beforeOf(spec), notation, { behind, silent });
  };
}

/** Returns the names of the ports that the spec turns private. */
function closingPorts(spec: DeploymentSpec, before: DeploymentSpec | undefined): readonly string[] {
  const changes = before === undefined ? [] : exposureChanges(before, withExposure(spec, before));
  return changes.flatMap(({ key, to }) => (to === "private" ? key : []));
}

/** Says which ports are public and private, and how to open each new port that is private by default. */
function clientNotes(
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
  notation: Notation,
  { behind, silent }: Readonly<Record<"behind" | "silent", readonly string[]>>,
): readonly ExposureNote[] {
  const ports = allPortsOf(spec).filter(({ published, local }) => published !== undefined && local !== true);
  if (ports.length === 0) return [];
  const { exposure } = behind.length > 0 ? { exposure: undefined } : withExposure(spec, before);
  const groups = Map.groupBy(ports, (port) => formatClients(port, exposure));
  const parts = [...groups].map(
    ([clients, some]) =>
      `${clients} ${some.length === 1 ? "port" : "ports"} ${joinPortRanges(some.map(formatPortName)).join(", ")}`,
  );
  const old = exposuresOf(before);
  const closed = (groups.get("private") ?? []).filter(
    (port) => exposure?.[exposureKey(port)] === undefined && old.get(exposureKey(port)) !== "private",
  );
  const texts = closed.map((port) =>
    formatStatement(
      port,
      notation === "manifest" && !portsOf(spec.template).includes(port) ? "alias" : notation,
      true,
    ),
  );
  // Only Compose has a notation for ranges.
  const shown = notation === "compose" ? joinPortRanges(texts) : [...new Set(texts)];
  if (shown.length > 0)
    parts.push(
      `${openingStart} ${shown.slice(0, 3).join(notation === "flag" ? " " : ", ")}${shown.length > 3 ? " and so on" : ""}`,
    );
  if (behind.length > 0 && hasPrivatePort(withExposure(spec, undefined)))
    parts.push(`no port is private while an earlier release runs on ${behind.join(", ")}`);
  const closing = shortList(closingPorts(spec, before), 5);
  if (closing !== "" && silent.length > 0)
    parts.push(
      `port ${closing} stays public on ${shortList(silent, 5)} until the fleet reaches the agent there`,
    );
  return [{ kind: "exposure", reason: parts.join("; ") }];
}

function addressBoundPortsOf({ template }: Publisher): readonly HostPort[] {
  return portsOf(template)
    .map(placeOf)
    .filter(({ address }) => address !== undefined);
}
