/** The risks that come from the machines on which a deployment can run, and from the addresses of its ports. */
import { devicePartsOf } from "../container/device.ts";
import { isWithin } from "../container/tree-path.ts";
import type { DeploymentSpec } from "../deployment/spec.ts";
import { boundPathsOf, portsOf, usesData } from "../deployment/template.ts";
import { isEverywhere } from "../scheduling/constraints.ts";
import type { NodePlacement } from "../scheduling/node-placement.ts";
import { editOf } from "./edits.ts";
import { candidatesOf, distinct, hasDevices, neededDevices, runningOn, suitableNodes } from "./machines.ts";
import type { FleetFacts, Risk, Subject } from "./risk.ts";
import { isCdiName } from "../container/cdi.ts";
import { dataBindsOf, hasLocalData, tyingBindsOf } from "../storage/replica-data.ts";

/** Every machine is assumed to have these paths. Nodes do not report which other paths they have. */
const commonPaths = [
  ...["null", "zero", "full", "random", "urandom", "tty", "shm"].map((name) => `/dev/${name}`),
  "/proc",
  "/sys",
  "/etc/localtime",
  "/etc/timezone",
  "/etc/ssl/certs",
  "/lib/modules",
];

export function placementRisks(subject: Subject, fleet: FleetFacts): readonly Risk[] {
  return [
    ...schedulingRisks(subject, fleet),
    ...restartRisks(subject),
    ...hostRisks(subject),
    ...addressRisks(subject, fleet),
  ];
}

function schedulingRisks(subject: Subject, fleet: FleetFacts): readonly Risk[] {
  const { spec, view } = subject;
  // A planned change of the rules may move the replicas.
  const rulesOf = (one: DeploymentSpec): string => [one.place?.on, neededDevices(one)].join();
  const running = view !== undefined && rulesOf(view.spec) === rulesOf(spec) ? runningOn(subject) : [];
  if (running.length > 1) return [];
  // A cordon keeps no replica away from its data.
  const hasData = (usesData(spec.template) || hasLocalData(spec)) && view !== undefined;
  const candidates = hasData ? suitableNodes(spec, fleet) : candidatesOf(spec, fleet);
  const nodes = distinct([...running, ...candidates.slice(0, 2).map(({ name }) => name)]);
  if (nodes.length > 1) return [];
  const isPinned = candidatesOf({ ...spec, place: { ...spec.place, on: [] } }, fleet).length > 1;
  const devices = neededDevices(spec);
  const isEquipped = (report: NodePlacement): boolean => hasDevices(report, devices);
  if (devices.length > 0 && (fleet.placement ?? []).filter(isEquipped).length < 2)
    return [{ cause: "device", nodes, objects: devices, edits: [] }];
  const objects = isPinned ? (spec.place?.on ?? []) : [];
  return [{ cause: "place", nodes, objects, edits: isPinned ? [editOf("place", spec)] : [] }];
}

function restartRisks(subject: Subject): readonly Risk[] {
  const { spec } = subject;
  if (spec.template.restart !== "never" || spec.job !== undefined || isEverywhere(spec.place)) return [];
  const nodes = runningOn(subject);
  const edits = [editOf("restart", spec)];
  return [
    { cause: "restart-never", nodes, objects: [], edits, ...(nodes.length > 1 && { isPartial: true }) },
  ];
}

function hostRisks(subject: Subject): readonly Risk[] {
  const { spec } = subject;
  const nodes = runningOn(subject);
  if (nodes.length > 1 || isEverywhere(spec.place)) return [];
  const isSpecific = (path: string): boolean =>
    path !== "/" && path !== "/dev" && !commonPaths.some((common) => isWithin(path, common));
  const isDevice = (path: string): boolean => isWithin(path, "/dev");
  // A path with data is a certain risk, or else the user has declared that all machines share it.
  const declared = dataBindsOf(spec.template).filter(({ shared }) => shared);
  const known = [...tyingBindsOf(spec), ...declared].map(({ source }) => source);
  const bound = boundPathsOf(spec.template).filter((path) => isSpecific(path) && !known.includes(path));
  const { initContainers, containers } = spec.template;
  const devices = [...initContainers, ...containers]
    .flatMap((container) => container.devices ?? [])
    .filter((device) => !isCdiName(device))
    .map((device) => devicePartsOf(device).source)
    .filter(isSpecific);
  const ports = portsOf(spec.template).flatMap(({ direct, published }) =>
    direct === true && spec.replicas === 1 ? `${published}` : [],
  );
  const risks: readonly Risk[] = [
    {
      cause: "bind-mount",
      nodes,
      objects: bound.filter((path) => !isDevice(path)),
      edits: [],
      isUncertain: true,
    },
    {
      cause: "device",
      nodes,
      objects: distinct([...devices, ...bound.filter(isDevice)]),
      edits: [],
      isUncertain: true,
    },
    { cause: "direct-port", nodes, objects: ports, edits: [editOf("direct", spec)] },
  ];
  return risks.filter(({ objects }) => objects.length > 0);
}

function addressRisks({ spec }: Subject, { network, subjects }: FleetFacts): readonly Risk[] {
  const addresses = distinct(portsOf(spec.template).flatMap(({ address }) => address ?? []));
  return addresses.flatMap((address): readonly Risk[] => {
    const nodes = (network?.nodes ?? []).flatMap((one) =>
      one.addresses?.includes(address) === true ? one.nodeName : [],
    );
    const isFloating = subjects.some((one) => one.spec.template.floatingIp?.address === address);
    return nodes.length !== 1 || isFloating
      ? []
      : [{ cause: "address", nodes, objects: [address], edits: [editOf("address", spec)] }];
  });
}
