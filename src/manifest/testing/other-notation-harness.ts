/** Test helper that rewrites a manifest in a different but equivalent notation. */
import { exactBytes } from "../../format/bytes.ts";
import { formatCpu } from "../../format/cpu.ts";
import { formatDuration } from "../../format/duration.ts";
import { isAutoscaled } from "../../model/deployment/autoscaling.ts";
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

function choicesOf(coins: () => boolean) {
  const lines = (map: Readonly<Record<string, string>>): Written =>
    coins()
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
  const mixed = <T>(list: readonly T[]): readonly T[] => (coins() ? list.toReversed() : list);
  const duration = (ms: number): string => (coins() ? `${ms}ms` : formatDuration(ms));
  const amount = (count: number): string => (coins() ? `${count}` : exactBytes(count));
  const unless = <T>(isDefault: boolean, value: T): T | undefined =>
    isDefault && coins() ? undefined : value;
  const mounted = (what: Mount): Written => {
    const { target } = what;
    if (
      what.kind === "volume" &&
      (what.cache ?? what.perReplica ?? what.shared ?? what.subpath) !== undefined
    )
      return writtenMount(what);
    if (target.includes(":") || (what.kind === "bind" && what.source.includes(":")) || coins())
      return writtenMount(what);
    if (what.kind === "tmpfs") return `tmpfs:${target}/${what.sizeBytes === 0 ? "" : `:${what.sizeBytes}`}`;
    const access = what.readOnly ? "ro" : "rw";
    if (what.kind === "volume") return `${what.volume}:/.${target}:${access}`;
    return `${what.source}:/.${target}:${access},r${what.propagation ?? "private"}`;
  };
  const capability = (known: string): string => (coins() ? `cap_${known.toLowerCase()}` : known);
  return { lines, variables, mixed, duration, amount, unless, mounted, capability };
}

function otherContainer(
  given: ContainerTemplate,
  written: { readonly [key: string]: Written | undefined },
  coins: () => boolean,
) {
  const { lines, variables, mixed, amount, unless, mounted, capability } = choicesOf(coins);
  return {
    ...written,
    pull: unless(given.pull === "missing", given.pull),
    env: variables(given.env),
    resources: {
      cpu: unless(
        given.resources.cpuMillis === 0,
        coins() ? `${given.resources.cpuMillis / 1000}` : formatCpu(given.resources.cpuMillis),
      ),
      memory: amount(given.resources.memoryBytes),
      cpuReservation: unless(
        given.resources.reservedCpuMillis === undefined,
        formatCpu(reservationOf(given.resources).cpuMillis),
      ),
      memoryReservation: unless(
        given.resources.reservedMemoryBytes === undefined,
        amount(reservationOf(given.resources).memoryBytes),
      ),
      pids: unless(given.resources.pids === 4096, `${given.resources.pids}`),
      disk: amount(given.resources.ephemeralBytes),
    },
    devices: given.devices === undefined ? undefined : mixed(given.devices),
    ulimits:
      given.ulimits === undefined
        ? undefined
        : lines(
            Object.fromEntries(
              Object.entries(given.ulimits).map(([key, value]) => [
                key,
                value.replace(/^(.+):\1$/, "$1").replaceAll("unlimited", coins() ? "-1" : "unlimited"),
              ]),
            ),
          ),
    stopSignal: given.stopSignal?.replace(/^SIG/, "").toLowerCase(),
    capabilities: {
      add: mixed([...given.capabilities.add, ...given.capabilities.add]).map(capability),
      drop: mixed(given.capabilities.drop).map(capability),
    },
    readOnlyRoot: unless(!given.readOnlyRoot, `${given.readOnlyRoot}`),
    mounts: mixed(given.mounts).map(mounted),
    files: mixed(given.files).map(({ path: where, content, binary, mode, owner, secret, from, reload }) => ({
      path: where,
      content,
      binary: unless(binary === undefined, `${binary === true}`),
      from,
      reload: reload?.replace(/^SIG/, "").toLowerCase(),
      mode: unless(mode === 0o644, `0o${mode.toString(8).padStart(3, "0")}`),
      owner,
      secret: unless(secret === undefined, `${secret === true}`),
    })),
    logs: { size: amount(given.logs.fileBytes), files: `${given.logs.files}` },
    ...(given.ports.length === 0
      ? {}
      : {
          ports: mixed(given.ports).map((opened): Written =>
            coins() && opened.direct === undefined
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
 * Returns a manifest for the spec in a randomly chosen notation. `coins` returns a random boolean for each
 * choice.
 */
export function equivalentManifest(
  one: DeploymentSpec,
  coins: () => boolean,
): { readonly [key: string]: Written | undefined } {
  const { lines, mixed, duration, unless } = choicesOf(coins);
  const written = writtenSpec(one);
  const asList = (list: Written | undefined) => (Array.isArray(list) ? list : []);
  const [containers, inits] = [asList(written["containers"]), asList(written["initContainers"])].map(
    (list, at) =>
      list.map((item, index) => {
        const given = (at === 0 ? one.template.containers : one.template.initContainers)[index];
        if (given === undefined) throw new Error("a container was not written");
        return otherContainer(given, item, coins);
      }),
  );
  const replica = {
    ...written,
    replicas: isAutoscaled(one) ? undefined : unless(one.replicas === 1, `${one.replicas}`),
    allow: unless(one.allow === undefined, mixed([...(one.allow ?? []), ...(one.allow ?? [])])),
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
        coins() ? host.replace(":", "=") : host.toUpperCase().replace("HOST-GATEWAY", "host-gateway"),
      )
      .toReversed(),
    stopTimeout: duration(one.template.stopTimeoutMs),
    containers,
    initContainers: unless((inits ?? []).length === 0, inits),
  };
  const [only, second] = containers ?? [];
  if (only === undefined || second !== undefined || (inits ?? []).length > 0 || !coins()) return replica;
  if (one.template.containers[0]?.name !== "main") return replica;
  return { ...only, ...replica, containers: undefined, initContainers: undefined };
}
