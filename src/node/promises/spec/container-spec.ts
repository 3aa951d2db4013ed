/** Builds the runtime's container spec from a promise's terms and an image. Pure. */
import { containerLabels, endpointIdOf } from "../../../core/supervisor/containers/container-ids.ts";
import type { ContainerRun } from "../../../core/supervisor/protocol.ts";
import type { Image } from "../../../model/images/image.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { ContainerTemplate, MountOwnership, RuntimeSettings } from "../../../model/deployment/spec.ts";
import {
  machineNamespacesOf,
  sharedOf,
  type MachineNamespace,
  type ScratchMount,
} from "../../../model/deployment/template.ts";
import type { ContainerMount, ContainerSpec } from "../../../ports/container-runtime.ts";
import { kubernetesZone, searchDomainsOf } from "../../names/name-candidates.ts";
import { placeOfVolume } from "./volume-locations.ts";
import { assert, defined } from "../../../model/assert.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { defaultHostname } from "../../../model/deployment/dns-label.ts";

/** The directory that records which mounts have got their `group`. No mount can have a name with a dot. */
export const groupMarkers = "group.markers";

/** The inputs for a container's run, in addition to the terms of its promise. */
export interface ContainerStart {
  readonly run: ContainerRun;
  readonly networkNamespace?: string;
  /** The replica's IP addresses. Inside the container, the replica's host name resolves to them. */
  readonly addresses: readonly string[];
  /** Undefined if this node runs no DNS server. */
  readonly nameServer?: string;
  /** The host directory of each volume, by the `key` from `placeOfVolume`. */
  readonly volumes: ReadonlyMap<string, string>;
  /** The host directory of each volume that a `VolumeMounter` provides, by the mount's target. */
  readonly mounted?: ReadonlyMap<string, string>;
  /** The host path of each scratch directory, by name. */
  readonly scratch?: ReadonlyMap<string, string>;
  /** The host path of each `configSet` mount, by target. */
  readonly sets?: ReadonlyMap<string, string>;
  /** The node's name. */
  readonly machineName: string;
}

export function containerSpecOf(terms: PromiseTerms, image: Image, start: ContainerStart): ContainerSpec {
  const { id, attempt, template } = start.run;
  const { runtime, vm, subdomain, containers, initContainers } = terms.template;
  const machineNamespaces = machineNamespacesOf(terms.template);
  const isInMachine = (one: MachineNamespace): boolean => machineNamespaces.includes(one);
  const hostname = hostnameOf(terms, isInMachine("network") ? start.machineName : undefined);
  const isWarm = terms.template.warm === true && containers.some(({ name }) => name === template.name);
  const isAlone = containers.length + initContainers.length === 1;
  const closesInput = template.stdin === true && template.stdinOnce === true && template.terminal !== true;
  return {
    id,
    labels: containerLabels(terms, template.name, attempt),
    layers: image.layers,
    args: argumentsOf(template, image),
    env: environmentOf(template, image, hostname),
    workingDirectory: template.workingDirectory ?? (image.config.workingDirectory || "/"),
    user: template.user ?? image.config.user,
    hostname,
    ...(subdomain === undefined ? {} : { domain: `${subdomain}.${terms.namespace}.${kubernetesZone}` }),
    ...networkOf(terms, start),
    ...(machineNamespaces.length === 0 ? {} : { machineNamespaces }),
    ...(isAlone || isInMachine("ipc") ? {} : { sandbox: endpointIdOf(terms) }),
    ...(terms.template.shareProcesses && { pidSandbox: endpointIdOf(terms) }),
    ...sharedOf(terms.template),
    ...template.resources,
    ...settingsOf(template),
    mounts: template.mounts.map((mount): ContainerMount => {
      if (mount.kind === "tmpfs") return mount;
      if (mount.kind === "configSet") {
        const source = defined(start.sets?.get(mount.target), "the directory of a config set");
        return {
          kind: "bind",
          source,
          target: mount.target,
          readOnly: true,
          ...omitUndefined({ subpath: mount.subpath }),
        };
      }
      const ownership = ownershipOf(mount, start);
      if (mount.kind === "scratch") return { ...scratchMountOf(mount, start), ...ownership };
      if (mount.kind !== "volume") return { ...mount, ...ownership };
      const mounted = start.mounted?.get(mount.target);
      const source = mounted ?? start.volumes.get(placeOfVolume(terms, mount).key) ?? "";
      const { target, readOnly, subpath } = mount;
      if (mount.snapshot !== undefined) return { kind: "bind", source, target, readOnly, isUntrusted: true };
      return {
        kind: "bind",
        source,
        target,
        readOnly,
        ...(mount.bare === true ? { isBare: true } : { isVolume: true }),
        ...(mounted === undefined ? {} : { mayHang: true }),
        ...ownership,
        ...omitUndefined({ subpath }),
      };
    }),
    ...omitUndefined({ imageVolumes: image.config.volumes, runtime, vm }),
    ...(isWarm ? { snapshotScope: `${terms.deployment} ${terms.group} ${terms.templateHash}` } : {}),
    ...(terms.template.oneOff !== undefined || closesInput ? { hasOneCaller: true } : {}),
    ...omitUndefined({ replaces: start.run.replaces }),
  };
}

function ownershipOf(
  { group, groupChange, readOnly }: MountOwnership & { readonly readOnly: boolean },
  { scratch }: ContainerStart,
): Pick<Extract<ContainerMount, { readonly kind: "bind" }>, "ownership"> {
  if (group === undefined || readOnly) return {};
  const markers = defined(scratch?.get(groupMarkers), "the directory of the group markers");
  return { ownership: { group, trustsRoot: groupChange !== undefined, markers } };
}

function scratchMountOf(
  { name, target, readOnly, subpath, memory, sizeBytes = 0 }: ScratchMount,
  { scratch }: ContainerStart,
): ContainerMount {
  return {
    kind: "bind",
    source: defined(scratch?.get(name), "a scratch directory"),
    target,
    readOnly,
    ...omitUndefined({ subpath }),
    ...(memory === true || readOnly ? {} : { scratchBytesMax: sizeBytes }),
  };
}

/** Returns the container's network namespace, addresses and DNS settings. */
function networkOf(
  { namespace, template: { networkMode } }: PromiseTerms,
  { networkNamespace, addresses, nameServer }: ContainerStart,
): Pick<ContainerSpec, "networkNamespace" | "addresses" | "names"> {
  if (networkMode === "none") return {};
  // A replica on the host network uses the IPv4 address of its own network endpoint as the DNS server. The
  // endpoint's network namespace forwards the queries to the node's DNS server, which can thus tell which
  // replica sent them.
  const server = networkMode === "host" ? addresses.find((address) => !address.includes(":")) : nameServer;
  return {
    ...(nameServer === undefined || server === undefined
      ? {}
      : { names: { server, domains: searchDomainsOf(namespace) } }),
    // Omit the replica's addresses on the host network. The container's host name would resolve to them, and
    // a process that binds to its host name would fail, because the host does not have those addresses.
    ...(networkMode === "host" ? {} : { addresses }),
    ...(networkMode === "host" || networkNamespace === undefined ? {} : { networkNamespace }),
  };
}

/** Returns the template fields that are passed to the runtime unchanged. */
function settingsOf({
  name: _name,
  image: _image,
  pull: _pull,
  entrypoint: _entrypoint,
  command: _command,
  env: _env,
  envFrom: _envFrom,
  expand: _expand,
  workingDirectory: _workingDirectory,
  user: _user,
  resources: _resources,
  ports: _ports,
  probes: _probes,
  preStop: _preStop,
  postStart: _postStart,
  startsBefore: _startsBefore,
  sidecar: _sidecar,
  stopSignal: _stopSignal,
  mounts: _mounts,
  ...settings
}: ContainerTemplate): RuntimeSettings {
  return settings;
}

/** Returns the replica's host name, which all of its containers share. */
export function hostnameOf(
  { name, replica, template }: PromiseTerms,
  machineName: string | undefined,
): string {
  return template.hostname ?? machineName ?? defaultHostname(name, replica);
}

/**
 * Follows Docker: overriding the entrypoint drops the image's command, overriding the command keeps the
 * image's entrypoint, and an entrypoint of one empty string means none.
 */
export function argumentsOf(template: ContainerTemplate, { config }: Image): readonly string[] {
  const entrypoint = template.entrypoint ?? config.entrypoint;
  const command = template.command ?? (template.entrypoint === undefined ? config.command : []);
  const isNone = entrypoint.length === 1 && entrypoint[0] === "";
  return isNone ? command : [...entrypoint, ...command];
}

const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

function environmentOf(template: ContainerTemplate, { config }: Image, hostname: string): readonly string[] {
  const lines = new Map<string, string>();
  for (const line of [defaultPath, `HOSTNAME=${hostname}`, ...config.env]) lines.set(nameOf(line), line);
  for (const [key, value] of Object.entries(template.env)) {
    assert(typeof value === "string", "config variables must be resolved before this point");
    lines.set(key, `${key}=${value}`);
  }
  return [...lines.values()];
}

function nameOf(line: string): string {
  const end = line.indexOf("=");
  return end === -1 ? line : line.slice(0, end);
}
