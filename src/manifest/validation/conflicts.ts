/**
 * Cross-field validation: finds conflicts between fields that are each valid alone. The same checks run on
 * manifests and on specs that arrive through the API.
 */
import { exactBytes } from "../../format/bytes.ts";
import { formatCpu } from "../../format/cpu.ts";
import { isHealthCheck } from "../../model/container/health-check.ts";
import { devicePartsOf } from "../../model/container/device.ts";
import { portsConflict, placeOf, type HostPort } from "../../model/network/host-port.ts";
import { bytesOfContent, isBase64 } from "../../model/container/file-content.ts";
import { isSealed, secretBytesMax } from "../../model/container/secret-file.ts";
import {
  anyPort,
  type ContainerResources,
  type ContainerTemplate,
  type FileSpec,
  type Mount,
  type PortSpec,
  type ReplicaTemplate,
} from "../../model/deployment/spec.ts";
import {
  requestsKey,
  needsImages,
  noImageName,
  reservationOf,
  type ScratchMount,
} from "../../model/deployment/template.ts";
import { isPlaceFor, isSystemPath } from "../../model/container/system-paths.ts";
import { isWithin } from "../../model/container/tree-path.ts";
import { containerSharingConflicts, sharingConflicts } from "./sharing-conflicts.ts";
import { containerRows } from "../tables/spec-fields.ts";
import { socketDirectoryInside, socketName } from "../../model/permissions/program.ts";
import { oneOffConflicts } from "../schemas/one-off-schema.ts";
import { vmConflicts } from "../schemas/vm-schema.ts";
import { remoteConflicts } from "../schemas/remote-schema.ts";
import { ownConfigConflicts } from "../schemas/config-schema.ts";
import { floatingIpConflicts } from "../schemas/floating-ip-schema.ts";
import type { Conflict } from "./conflict.ts";
import { configSetConflicts } from "../schemas/config-set-schema.ts";
import { isCdiName } from "../../model/container/cdi.ts";
import type { StatedPort } from "../values/fields.ts";

type Path = Conflict["path"];

/**
 * Returns the conflicts of a template. `at` gives the path of a container's fields, which is empty in the
 * single-container form.
 */
export function conflictsOf(
  template: ReplicaTemplate,
  at: (list: "containers" | "initContainers", index: number) => Path,
): readonly Conflict[] {
  const conflicts: Conflict[] = [];
  const names = new Map<string, Path>();
  const ports: { readonly port: PortSpec; readonly container: number; readonly path: Path }[] = [];
  for (const list of ["initContainers", "containers"] as const)
    template[list].forEach((container, index) => {
      const path = at(list, index);
      const first = names.get(container.name);
      if (first !== undefined)
        conflicts.push({
          path: [...path, "name"],
          message: `is also the name of ${formatConflictPath(first)}`,
        });
      names.set(container.name, first ?? path);
      const own = [
        ...containerConflicts(container, template.stopTimeoutMs),
        ...(needsImages(template) ? [] : programConflicts(container)),
        ...(template.extraHosts === undefined ? [] : hostsConflicts(container)),
        ...(template.api === undefined ? [] : socketConflicts(container)),
        ...orderConflicts(container, template),
        ...containerSharingConflicts(container, template),
      ];
      for (const conflict of own) conflicts.push({ ...conflict, path: [...path, ...conflict.path] });
      if (list === "containers")
        container.ports.forEach((port, at) =>
          ports.push({ port, container: index, path: [...path, "ports", at] }),
        );
      else conflicts.push(...initConflicts(container, path));
    });
  return [
    ...conflicts,
    ...sidecarConflicts(template, at("containers", 0)),
    ...sysctlConflicts(template),
    ...sharingConflicts(template),
    ...oneOffConflicts(template),
    ...vmConflicts(template),
    ...floatingIpConflicts(template),
    ...ownConfigConflicts(template),
    ...configSetConflicts(template),
    ...scratchConflicts(template, at),
    ...portConflicts(ports),
  ];
}

/** Checks that all mounts of one scratch directory agree on its settings. */
function scratchConflicts(
  template: ReplicaTemplate,
  at: Parameters<typeof conflictsOf>[1],
): readonly Conflict[] {
  const seen = new Map<string, ScratchMount>();
  const conflicts: Conflict[] = [];
  for (const list of ["initContainers", "containers"] as const)
    for (const [container, { mounts }] of template[list].entries())
      for (const [index, mount] of mounts.entries()) {
        if (mount.kind !== "scratch") continue;
        const first = seen.get(mount.name) ?? mount;
        seen.set(mount.name, first);
        if (first.memory !== mount.memory || (first.sizeBytes ?? 0) !== (mount.sizeBytes ?? 0))
          conflicts.push({
            path: [...at(list, container), "mounts", index],
            message: `differs from the mount of ${mount.name} at ${first.target}: give every mount of a scratch directory the same memory and size`,
          });
      }
  return conflicts;
}

/** Checks that a container of `runtime: process` has a command instead of an image. */
function programConflicts(container: ContainerTemplate): readonly Conflict[] {
  const conflicts: Conflict[] = [];
  if (container.image !== noImageName)
    conflicts.push({
      path: ["image"],
      message: `the process runtime does not use an image: set image to ${noImageName}`,
    });
  if ((container.entrypoint ?? container.command ?? []).length === 0)
    conflicts.push({ path: ["command"], message: "command is missing: the process runtime requires it" });
  return conflicts;
}

/**
 * Rejects a sidecar as the first container. `muster logs`, `muster exec` and a job's output use the first
 * container by default, so it must be the main one.
 */
function sidecarConflicts({ containers: [first] }: ReplicaTemplate, path: Path): readonly Conflict[] {
  const message =
    "the first container cannot be a sidecar: list the main program first; sidecars still start before it";
  return first?.sidecar === true ? [{ path: [...path, "sidecar"], message }] : [];
}

function orderConflicts({ sidecar, startsBefore }: ContainerTemplate, template: ReplicaTemplate): Conflict[] {
  const names = [...template.initContainers, ...template.containers.slice(0, 1)].map(({ name }) => name);
  if (startsBefore === undefined || (sidecar && names.includes(startsBefore))) return [];
  const message = sidecar ? `must be one of ${names.join(", ")}` : "requires sidecar: true";
  return [{ path: ["startsBefore"], message }];
}

function socketConflicts({ mounts, files }: ContainerTemplate): readonly Conflict[] {
  const taken = [socketDirectoryInside, `${socketDirectoryInside}/${socketName}`];
  const message = `${socketDirectoryInside} is reserved for the API socket: choose another path`;
  return [
    ...mounts.flatMap(({ target }, at) => (taken.includes(target) ? { path: ["mounts", at], message } : [])),
    ...files.flatMap(({ path }, at) => (taken.includes(path) ? { path: ["files", at], message } : [])),
  ];
}

/**
 * Rejects IPC sysctls together with `userNamespace`. The runtime sets sysctls after it has entered the user
 * namespace, and the kernel forbids IPC sysctls there.
 */
function sysctlConflicts({ sysctls = {}, initContainers, containers }: ReplicaTemplate): readonly Conflict[] {
  if (![...initContainers, ...containers].some(({ userNamespace }) => userNamespace)) return [];
  return Object.keys(sysctls)
    .filter((name) => !name.startsWith("net."))
    .map((name) => ({
      path: ["sysctls", name],
      message: `${name} cannot be set with userNamespace, which allows only net.* sysctls`,
    }));
}

/**
 * Rejects a file or mount at /etc/hosts in a replica with `extraHosts`, because one would override the other.
 */
function hostsConflicts({ files, mounts }: ContainerTemplate): readonly Conflict[] {
  const message = "replaces /etc/hosts and would override extraHosts: use only one of the two";
  return [
    ...files.flatMap(({ path }, at) =>
      path === "/etc/hosts" ? [{ path: ["files", at, "path"], message }] : [],
    ),
    ...mounts.flatMap(({ target }, at) =>
      target === "/etc/hosts" ? [{ path: ["mounts", at], message }] : [],
    ),
  ];
}

/** Returns errors for the fields that init containers cannot have. */
function initConflicts(container: ContainerTemplate, path: Path): readonly Conflict[] {
  return containerRows
    .filter(({ key, notOfInit }) => notOfInit === true && requestsKey(container, key))
    .map(({ name }) => ({ path: [...path, name], message: `an init container has no ${name}` }));
}

function portConflicts(
  ports: readonly { readonly port: PortSpec; readonly container: number; readonly path: Path }[],
): readonly Conflict[] {
  const conflicts: Conflict[] = [];
  const published: { readonly place: HostPort; readonly path: Path }[] = [];
  const inside = new Map<string, { readonly container: number; readonly path: Path }>();
  const seen = new Set<string>();
  for (const { port, container, path } of ports) {
    const own = `${port.container}/${port.protocol}`;
    const holder = inside.get(own);
    if (holder === undefined) inside.set(own, { container, path });
    else if (holder.container !== container) {
      conflicts.push({
        path,
        message: `${own} is already used by ${formatConflictPath(holder.path)}: the containers of a replica share one network`,
      });
      continue;
    } else if (seen.has(`${own} ${port.published ?? ""} ${port.address ?? ""}`)) {
      conflicts.push({ path, message: `is a duplicate of ${formatConflictPath(holder.path)}` });
      continue;
    }
    seen.add(`${own} ${port.published ?? ""} ${port.address ?? ""}`);
    conflicts.push(...placeConflicts(port).map((message) => ({ path, message })));
    if (port.published === undefined || port.published === anyPort) continue;
    const place = placeOf(port);
    const first = published.find((other) => portsConflict(other.place, place));
    if (first === undefined) published.push({ place, path });
    else conflicts.push({ path, message: `publishes the same port as ${formatConflictPath(first.path)}` });
  }
  return conflicts;
}

function placeConflicts({
  published,
  local,
  address,
  direct,
  public: isPublic,
}: StatedPort): readonly string[] {
  if (isPublic !== undefined && published === undefined)
    return ["has public but is not published: set published"];
  if (isPublic === true && local === true) return ["is both public and local: remove one"];
  if (isPublic === false && address !== undefined)
    return ["has an address, which admits every client, so it cannot be private: remove one"];
  if (direct === true && published === undefined) return ["is direct but not published: set published"];
  if (direct === true && published === anyPort)
    return ["is published as auto, which is always direct: leave direct out"];
  if (published === undefined && local === true) return ["is local but not published: set published"];
  if (address === undefined) return [];
  if (published === undefined) return ["has an address but is not published: set published"];
  // Replicas would reach any host process with this port number there.
  if (address.startsWith("169.254.1."))
    return ["has an address of the link between replicas and their node: use an address of a machine"];
  if (local === true) return ["has both local and address: write two ports instead"];
  return published === anyPort
    ? ["has an address, so it cannot be published as auto: the replica's node may not have that address"]
    : [];
}

/** Checks bind mounts with shared propagation. Anything mounted inside one would also appear on the host. */
function sharedConflicts({ mounts, files, userNamespace }: ContainerTemplate): readonly Conflict[] {
  return mounts.flatMap((mount, index): readonly Conflict[] => {
    if (mount.kind !== "bind" || mount.propagation !== "shared") return [];
    const path = ["mounts", index];
    if (userNamespace)
      return [{ path, message: "cannot use shared propagation with userNamespace: use slave propagation" }];
    const targets = [...mounts.map(({ target }) => target), ...files.map((file) => file.path)];
    const inner = targets.find((target) => target !== mount.target && isWithin(target, mount.target));
    return inner === undefined
      ? []
      : [
          {
            path,
            message: `has shared propagation and contains ${inner}, which would also be mounted on the host`,
          },
        ];
  });
}

function containerConflicts(container: ContainerTemplate, stopTimeoutMs: number): readonly Conflict[] {
  const conflicts: Conflict[] = [
    ...sharedConflicts(container),
    ...remoteConflicts(container),
    ...reservationConflicts(container.resources),
    ...mountConflicts(container.mounts, container.resources.memoryBytes),
    ...fileConflicts(container.files, container.mounts),
    ...contentConflicts(container.files),
    ...deviceConflicts(container),
    ...privilegeConflicts(container),
  ];
  if (container.preStop !== undefined && stopTimeoutMs === 0)
    conflicts.push({ path: ["preStop"], message: "cannot run, because the stop timeout is 0" });
  const both = container.capabilities.add.findIndex((name) => container.capabilities.drop.includes(name));
  if (both >= 0)
    conflicts.push({
      path: ["capabilities", "add", both],
      message: `${container.capabilities.add[both] ?? ""} is both added and dropped`,
    });
  const { asksImage, ...probes } = container.probes;
  if (asksImage === true && probes.readiness !== undefined)
    conflicts.push({
      path: ["probes"],
      message: "has both the image's health check and a readiness probe; set only one",
    });
  if (probes.readiness?.stopTimeoutMs !== undefined)
    conflicts.push({ path: ["probes", "readiness"], message: "stops no container: remove its grace period" });
  for (const [name, probe] of Object.entries(probes)) {
    if (probe.timeoutMs > probe.periodMs && !isHealthCheck(name, probe))
      conflicts.push({
        path: ["probes", name],
        message: "the probe's timeout is longer than its period, so checks would overlap",
      });
    if (name !== "readiness" && probe.successThreshold !== 1)
      conflicts.push({
        path: ["probes", name],
        message: "successThreshold must be 1: only a readiness probe allows a higher value",
      });
  }
  return conflicts;
}

/** Rejects a reservation above the limit, which would hold capacity that the container cannot use. */
function reservationConflicts(resources: ContainerResources): readonly Conflict[] {
  const { cpuMillis, memoryBytes } = resources;
  const reserved = reservationOf(resources);
  const messages = [
    cpuMillis > 0 && reserved.cpuMillis > cpuMillis
      ? `reserves more CPU (${formatCpu(reserved.cpuMillis)}) than its limit (${formatCpu(cpuMillis)})`
      : "",
    memoryBytes > 0 && reserved.memoryBytes > memoryBytes
      ? `reserves more memory (${exactBytes(reserved.memoryBytes)}) than its limit (${exactBytes(memoryBytes)})`
      : "",
  ];
  return messages.flatMap((message) => (message === "" ? [] : [{ path: ["resources"], message }]));
}

function mountConflicts(mounts: readonly Mount[], memoryBytes: number): readonly Conflict[] {
  return mounts.flatMap((mount, index): readonly Conflict[] => {
    const path = ["mounts", index];
    if (mount.kind === "tmpfs" && memoryBytes > 0 && mount.sizeBytes > memoryBytes)
      return [
        {
          path,
          message:
            "is a tmpfs larger than the container's memory limit; tmpfs files count towards that limit",
        },
      ];
    const { target } = mount;
    if (mount.kind === "bind" ? !isPlaceFor(mount.source, target) : isSystemPath(target))
      return [{ path, message: `has the target ${target}, which is a reserved system path` }];
    const other = mounts.findIndex((one) => one.target === target);
    return other < index ? [{ path, message: `has the same target as mounts[${other}]` }] : [];
  });
}

/**
 * Rejects `userNamespace` and `capabilities` on a privileged container, which already has all of root's
 * privileges.
 */
function privilegeConflicts(container: ContainerTemplate): readonly Conflict[] {
  if (container.privileged !== true) return [];
  const { add, drop } = container.capabilities;
  const conflicting = [
    container.userNamespace ? "userNamespace" : "",
    add.length + drop.length > 0 ? "capabilities" : "",
  ].filter((name) => name !== "");
  return conflicting.map((name) => ({
    path: [name],
    message: "cannot be combined with privileged, which grants all privileges of root on the host",
  }));
}

function deviceConflicts({ devices = [], userNamespace }: ContainerTemplate): readonly Conflict[] {
  if (userNamespace && devices.length > 0)
    return [
      {
        path: ["devices"],
        message: "cannot be combined with userNamespace, whose users have no access to host devices",
      },
    ];
  const targets = devices.map((device) => (isCdiName(device) ? device : devicePartsOf(device).target));
  return targets.flatMap((target, at) => {
    const first = targets.indexOf(target);
    return first === at || devices[first] === devices[at]
      ? []
      : [{ path: ["devices", at], message: `has the same target as devices[${first}]` }];
  });
}

function fileConflicts(files: readonly FileSpec[], mounts: readonly Mount[]): readonly Conflict[] {
  return files.flatMap((file, index): readonly Conflict[] => {
    const path = ["files", index, "path"];
    const mount = mounts.find(({ target }) => isWithin(target, file.path));
    if (mount !== undefined)
      return [
        {
          path,
          message:
            mount.target === file.path
              ? `is the target of the mount ${mount.target}`
              : `is a parent directory of the mount ${mount.target}`,
        },
      ];
    const other = files.findIndex(
      (one, at) => isWithin(file.path, one.path) && (one.path !== file.path || at < index),
    );
    if (other < 0) return [];
    const same = files[other]?.path === file.path;
    return [
      {
        path,
        message: same
          ? `is the same path as files[${other}]`
          : `lies inside files[${other}], which is a file`,
      },
    ];
  });
}

function contentConflicts(files: readonly FileSpec[]): readonly Conflict[] {
  return files.flatMap((file, index): readonly Conflict[] => {
    const { content, binary, secret, from, reload } = file;
    const path = ["files", index, "content"];
    if (from === undefined && reload !== undefined)
      return [
        {
          path: ["files", index, "reload"],
          message: 'requires "from": only a file that comes from a config or secret can be reloaded',
        },
      ];
    if (from !== undefined && content !== undefined)
      return [{ path, message: 'cannot be combined with "from", which already provides the content' }];
    if (from !== undefined && binary === true)
      return [
        {
          path: ["files", index, "binary"],
          message:
            'cannot be combined with "from", because the referenced config already specifies whether its content is binary',
        },
      ];
    if (from !== undefined)
      return secret === true
        ? [
            {
              path: ["files", index, "secret"],
              message: 'cannot be combined with "from": a file that comes from a secret is always secret',
            },
          ]
        : [];
    if (content === undefined && secret !== true)
      return [
        { path, message: "content is missing: only a secret file may omit it to keep its current content" },
      ];
    if (secret !== true && isSealed(content ?? ""))
      return [
        { path, message: "is sealed (encrypted), but only secret files are decrypted: add secret: true" },
      ];
    if (content === undefined || isSealed(content)) return [];
    if (binary === true && !isBase64(content))
      return [{ path, message: "is not valid base64, which binary: true requires" }];
    const isTooLong = secret === true && bytesOfContent(file).byteLength > secretBytesMax;
    return isTooLong
      ? [{ path, message: `is larger than ${secretBytesMax / 1024} KiB, the limit for a secret file` }]
      : [];
  });
}

function formatConflictPath(path: Path): string {
  return (
    path.map((key, at) => (typeof key === "number" ? `[${key}]` : at === 0 ? key : `.${key}`)).join("") ||
    "the container"
  );
}
