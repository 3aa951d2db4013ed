/** Test helper that rewrites a manifest in a different but equivalent notation. */
import { exactBytes } from "../../format/bytes.ts";
import { formatCpu } from "../../format/cpu.ts";
import { formatDuration } from "../../format/duration.ts";

import {
  anyPort,
  type ContainerTemplate,
  type DeploymentSpec,
  type Mount,
} from "../../model/deployment/spec.ts";
import { reservationOf } from "../../model/deployment/template.ts";
import { writtenPort } from "../values/fields.ts";
import { writtenMount } from "../schemas/mount-schema.ts";
import { writtenSpec } from "../tables/spec-fields.ts";
import type { Written } from "../schemas/text-schemas.ts";
import { variablesForm } from "../schemas/variable-schema.ts";

function choicesOf(randomBoolean: () => boolean) {
  const lines = (map: Readonly<Record<string, string>>): Written =>
    randomBoolean()
      ? Object.entries(map)
          .map(([key, value]) => `${key}=${value}`)
          .toReversed()
      : map;
  // Use the `NAME=value` list form only if no variable has `from`, which that form cannot express.
  const variables = (env: ContainerTemplate["env"]): Written => {
    const texts = Object.entries(env).flatMap(([key, value]) =>
      typeof value === "string" ? [[key, value] as const] : [],
    );
    return texts.length === Object.keys(env).length
      ? lines(Object.fromEntries(texts))
      : (variablesForm.write(env) ?? {});
  };
  const mixed = <T>(list: readonly T[]): readonly T[] => (randomBoolean() ? list.toReversed() : list);
  const duration = (ms: number): string => (randomBoolean() ? `${ms}ms` : formatDuration(ms));
  const amount = (count: number): string => (randomBoolean() ? `${count}` : exactBytes(count));
  const unless = <T>(isDefault: boolean, value: T): T | undefined =>
    isDefault && randomBoolean() ? undefined : value;
  const mounted = (what: Mount): Written => {
    const { target } = what;
    if (
      what.kind === "volume" &&
      (what.cache ?? what.bare ?? what.perReplica ?? what.shared ?? what.subpath) !== undefined
    )
      return writtenMount(what);
    if (
      what.kind === "scratch" ||
      what.kind === "configSet" ||
      target.includes(":") ||
      (what.kind === "bind" && what.source.includes(":")) ||
      "exec" in what ||
      randomBoolean()
    )
      return writtenMount(what);
    if (what.kind === "tmpfs") return `tmpfs:${target}/${what.sizeBytes === 0 ? "" : `:${what.sizeBytes}`}`;
    const access = what.readOnly ? "ro" : "rw";
    if (what.kind === "volume") return `${what.volume}:/.${target}:${access}`;
    return `${what.source}:/.${target}:${access},r${what.propagation ?? "private"}`;
  };
  const capability = (known: string): string => (randomBoolean() ? `cap_${known.toLowerCase()}` : known);
  return { lines, variables, mixed, duration, amount, unless, mounted, capability };
}

function otherContainer(
  container: ContainerTemplate,
  written: { readonly [key: string]: Written | undefined },
  randomBoolean: () => boolean,
) {
  const { lines, variables, mixed, amount, unless, mounted, capability } = choicesOf(randomBoolean);
  return {
    ...written,
    pull: unless(container.pull === "missing", container.pull),
    env: variables(container.env),
    resources: {
      cpu: unless(
        container.resources.cpuMillis === 0,
        randomBoolean()
          ? `${container.resources.cpuMillis / 1000}`
          : formatCpu(container.resources.cpuMillis),
      ),
      memory: amount(container.resources.memoryBytes),
      cpuReservation: unless(
        container.resources.reservedCpuMillis === undefined,
        formatCpu(reservationOf(container.resources).cpuMillis),
      ),
      diskReservation: amount(container.resources.reservedDiskBytes ?? 0),
      memoryReservation: unless(
        container.resources.reservedMemoryBytes === undefined,
        amount(reservationOf(container.resources).memoryBytes),
      ),
      pids: unless(container.resources.pids === 4096, `${container.resources.pids}`),
      disk: amount(container.resources.ephemeralBytes),
    },
    devices: container.devices === undefined ? undefined : mixed(container.devices),
    ulimits:
      container.ulimits === undefined
        ? undefined
        : lines(
            Object.fromEntries(
              Object.entries(container.ulimits).map(([key, value]) => [
                key,
                value
                  .replace(/^(.+):\1$/, "$1")
                  .replaceAll("unlimited", randomBoolean() ? "-1" : "unlimited"),
              ]),
            ),
          ),
    stopSignal: container.stopSignal?.replace(/^SIG/, "").toLowerCase(),
    capabilities: {
      add: mixed([...container.capabilities.add, ...container.capabilities.add]).map(capability),
      drop: mixed(container.capabilities.drop).map(capability),
    },
    readOnlyRoot: unless(!container.readOnlyRoot, `${container.readOnlyRoot}`),
    mounts: mixed(container.mounts).map(mounted),
    files: mixed(container.files).map(
      ({ path: where, content, binary, mode, owner, secret, from, reload }) => ({
        path: where,
        content,
        binary: unless(binary === undefined, `${binary === true}`),
        from,
        reload: reload?.replace(/^SIG/, "").toLowerCase(),
        mode: unless(mode === 0o644, `0o${mode.toString(8).padStart(3, "0")}`),
        owner,
        secret: unless(secret === undefined, `${secret === true}`),
      }),
    ),
    logs: { size: amount(container.logs.fileBytes), files: `${container.logs.files}` },
    ...(container.ports.length === 0
      ? {}
      : {
          ports: mixed(container.ports).map((opened): Written =>
            randomBoolean() && opened.direct === undefined
              ? writtenPort(opened)
              : {
                  container: `${opened.container}`,
                  published:
                    opened.published === undefined
                      ? undefined
                      : opened.published === anyPort
                        ? "auto"
                        : `${opened.published}`,
                  address: opened.address,
                  direct: unless(opened.direct !== true, `${opened.direct === true}`),
                  local: unless(opened.local !== true, `${opened.local === true}`),
                  protocol: unless(opened.protocol === "tcp", opened.protocol),
                },
          ),
        }),
  };
}

/**
 * Returns a manifest for the spec in a randomly chosen notation. `randomBoolean` returns a random boolean for each
 * choice.
 */
export function equivalentManifest(
  one: DeploymentSpec,
  randomBoolean: () => boolean,
): { readonly [key: string]: Written | undefined } {
  const { lines, mixed, duration, unless } = choicesOf(randomBoolean);
  const written = writtenSpec(one);
  const asList = (list: Written | undefined) => (Array.isArray(list) ? list : []);
  const [containers, inits] = [asList(written["containers"]), asList(written["initContainers"])].map(
    (list, at) =>
      list.map((item, index) => {
        const container = (at === 0 ? one.template.containers : one.template.initContainers)[index];
        if (container === undefined) throw new Error("a container was not written");
        return otherContainer(container, item, randomBoolean);
      }),
  );
  const replica = {
    ...written,
    replicas: written["replicas"] === undefined ? undefined : unless(one.replicas === 1, `${one.replicas}`),
    allow:
      one.allowPorts !== undefined
        ? written["allow"]
        : unless(one.allow === undefined, mixed([...(one.allow ?? []), ...(one.allow ?? [])])),
    after: lines(one.after ?? {}),
    labels: lines(one.template.labels),
    sysctls:
      one.template.sysctls === undefined
        ? undefined
        : lines(
            Object.fromEntries(
              Object.entries(one.template.sysctls).map(([key, value]) => [key, value.replace(" ", "\t ")]),
            ),
          ),
    extraHosts: one.template.extraHosts
      ?.map((host) =>
        randomBoolean() ? host.replace(":", "=") : host.toUpperCase().replace("HOST-GATEWAY", "host-gateway"),
      )
      .toReversed(),
    stopTimeout: duration(one.template.stopTimeoutMs),
    containers,
    initContainers: unless((inits ?? []).length === 0, inits),
  };
  const [only, second] = containers ?? [];
  if (only === undefined || second !== undefined || (inits ?? []).length > 0 || !randomBoolean())
    return replica;
  if (one.template.containers[0]?.name !== "main") return replica;
  return { ...only, ...replica, containers: undefined, initContainers: undefined };
}
