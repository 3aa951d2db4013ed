/**
 * Merges an agent's settings from layers. Each value comes from the last layer that sets it, and its origin
 * is recorded.
 */
import { hostname } from "node:os";
import { join } from "node:path";
import { formatBytes } from "../../../format/bytes.ts";
import { formatCpu } from "../../../format/cpu.ts";
import { formatDuration } from "../../../format/duration.ts";
import { formatIpv4Range } from "../../../model/network/ipv4-range.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { defaultRange } from "../../../node/network/blocks/address-blocks.ts";
import type { NodeOptions } from "../../../node/options.ts";
import { usersDirectoryDefault } from "../../../api/socket-names.ts";
import { defaultPort, parseRecoverAfter } from "../../terminal/flags.ts";
import { readSetting } from "../../terminal/input.ts";
import { rangeConflict } from "./address-ranges.ts";
import { transportsOf, webSocketOptions } from "./transport-settings.ts";
import { childCommand } from "../self-command.ts";
import { formatTable } from "../../terminal/table.ts";
import { settingNames, type SettingName, type UpConfig } from "./up-config.ts";
import { commit, version } from "../../version.ts";

export interface Layer {
  /** The name shown to users: `flag`, `environment`, the file's path, or `default`. */
  readonly name: string;
  readonly config: UpConfig;
}

export interface Settings {
  readonly config: UpConfig;
  readonly origins: ReadonlyMap<SettingName, string>;
}

/** Defaults for the settings that a node requires. */
const defaults = () =>
  ({
    name: hostname(),
    listen: `[::]:${defaultPort}`,
    join: [],
    labels: [],
    refuseImages: [],
    refuseNamespaces: [],
    refuseAccess: [],
    plainHttpRegistries: [],
    registryMirrors: [],
    imageDiskHigh: 95,
    imageDiskLow: 85,
    oldLogsAge: 7 * 24 * 3_600_000,
    oldLogsSize: 1024 ** 3,
    layerSharing: "on",
    standbyImages: "on",
    routing: "off",
    // A lab machine has a private /run, so these defaults never reach the daemons of the lab's host.
    containerdSocket: "/run/containerd/containerd.sock",
    dockerSocket: "/run/docker.sock",
    encryption: "auto",
    recoverAfter: "5s",
    failureTimeoutFactor: 1,
    peopleDir: usersDirectoryDefault,
    logLevel: "info",
    logFormat: "json",
  }) satisfies UpConfig;

export const defaultLayer = (): Layer => ({ name: "default", config: defaults() });

/**
 * Merges the layers; later layers win. Labels are merged by key. `invite` and `inviteFile` count as one
 * setting, so a layer that sets either of them overrides both.
 */
export function mergeLayers(layers: readonly Layer[]): Settings {
  let config: UpConfig = {};
  const origins = new Map<SettingName, string>();
  for (const layer of layers) {
    const given = settingNames.filter((name) => layer.config[name] !== undefined);
    if (given.includes("invite") || given.includes("inviteFile")) {
      const { invite: _invite, inviteFile: _file, ...rest } = config;
      config = rest;
      origins.delete("invite");
      origins.delete("inviteFile");
    }
    const labels = [...(config.labels ?? []), ...(layer.config.labels ?? [])];
    config = { ...config, ...layer.config, labels };
    for (const name of given) {
      const before = origins.get(name);
      const adds = name === "labels" && before !== undefined && before !== "default";
      origins.set(name, adds && layer.config.labels?.length !== 0 ? `${before}, ${layer.name}` : layer.name);
    }
  }
  const clash = rangeConflict(
    config.replicaRange ?? formatIpv4Range(defaultRange),
    config.serviceRange ?? "",
  );
  if (clash !== undefined)
    throw new ProblemError({
      code: "invalid-request",
      message: clash,
      next: "choose ranges that do not overlap",
    });
  config = { ...config, transport: [...transportsOf(config)] };
  return { config: withOrderedThresholds(config, origins), origins };
}

/**
 * Checks that imageDiskLow does not exceed imageDiskHigh after merging: layers that are each valid can still
 * conflict. A default imageDiskLow is lowered to fit.
 */
function withOrderedThresholds(config: UpConfig, origins: ReadonlyMap<SettingName, string>): UpConfig {
  const { imageDiskHigh = 100, imageDiskLow = 0 } = config;
  const from = origins.get("imageDiskLow");
  if (imageDiskLow <= imageDiskHigh) return config;
  if (from === "default") return { ...config, imageDiskLow: imageDiskHigh };
  throw new ProblemError({
    code: "invalid-request",
    message: `imageDiskLow (${imageDiskLow} %, ${from}) is above imageDiskHigh (${imageDiskHigh} %, ${origins.get("imageDiskHigh")})`,
    next: "lower imageDiskLow: image cleanup starts when disk usage reaches imageDiskHigh, and stops at imageDiskLow",
  });
}

/** Converts the settings to node options. `inviteFile` is ignored here; `withInvite` reads it. */
export function nodeOptions(config: UpConfig, dataDirectory: string): NodeOptions {
  const {
    invite,
    inviteFile: _inviteFile,
    labels: _labels,
    registryMirrors: _mirrors,
    cpu,
    memory,
    disk,
    imageDiskHigh,
    imageDiskLow,
    oldLogsAge,
    oldLogsSize,
    apiPort: _apiPort,
    peopleDir: _peopleDir,
    transport: _transport,
    websocketListen: _websocketListen,
    websocketUrl: _websocketUrl,
    recoverAfter,
    ...same
  } = { ...defaults(), ...config };
  if (same.name === "")
    throw new ProblemError({
      code: "invalid-request",
      message: "this machine has no hostname, and other nodes reject a node without a name",
      next: "set a hostname, or give the node a name with --name",
    });
  return {
    ...same,
    dataDirectory,
    vmDir: config.vmDir ?? join(dataDirectory, "vm-guest"),
    ...omitUndefined({ invite }),
    labels: labelsOf(config),
    ...omitUndefined({ cpuMillis: cpu, memoryBytes: memory, diskBytes: disk }),
    ...recoveryOf(recoverAfter),
    ...webSocketOptions(config, same.listen),
    selfCommand: childCommand(),
    registryMirrors: mirrorsOf(config),
    imageDiskHighPercent: imageDiskHigh,
    imageDiskLowPercent: imageDiskLow,
    oldLogsAgeMs: oldLogsAge,
    oldLogsBytes: oldLogsSize,
    version,
    commit,
  };
}

function recoveryOf(text: string): Pick<NodeOptions, "recoverAfterMs"> {
  const recoverAfterMs = parseRecoverAfter(text);
  return recoverAfterMs.ok && recoverAfterMs.value !== undefined
    ? { recoverAfterMs: recoverAfterMs.value }
    : {};
}

function labelsOf(config: UpConfig): Readonly<Record<string, string>> {
  return Object.fromEntries(
    (config.labels ?? []).map((text) => {
      const at = text.indexOf("=");
      return [text.slice(0, at), text.slice(at + 1)];
    }),
  );
}

/** Groups the mirrors by registry, keeping their order. */
function mirrorsOf({ registryMirrors = [] }: UpConfig): Readonly<Record<string, readonly string[]>> {
  const pairs = registryMirrors.map((text) => {
    const at = text.indexOf("=");
    return { registry: text.slice(0, at), mirror: text.slice(at + 1) };
  });
  const byRegistry = Map.groupBy(pairs, ({ registry }) => registry);
  return Object.fromEntries(
    [...byRegistry].map(([registry, own]) => [registry, own.map(({ mirror }) => mirror)]),
  );
}

/**
 * Returns the config with `invite` read from `inviteFile`: the first line that is neither empty nor a
 * comment.
 */
export async function withInvite(config: UpConfig, interrupted: AbortSignal): Promise<UpConfig> {
  const { invite, inviteFile: path } = config;
  if (invite !== undefined || path === undefined) return config;
  const messageFields = {
    code: "invalid-request",
    next: "write the output of `muster invite --token` to that file",
  } as const;
  const text = (await readSetting(path, { ...messageFields, what: "the invite" }, interrupted)).toString();
  const line = text.split("\n").find((one) => one.trim() !== "" && !one.startsWith("#"));
  if (line === undefined)
    throw new ProblemError({ ...messageFields, message: `the invite file ${path} contains no invite token` });
  return { ...config, invite: line.trim() };
}

export interface ShownSetting {
  readonly setting: SettingName;
  readonly value: string;
  readonly from: string;
}

/** Returns every setting with its origin. Secrets are hidden. */
export function shownSettings({ config, origins }: Settings): readonly ShownSetting[] {
  return settingNames.map((setting) => ({
    setting,
    value: formatValue(setting, config),
    from: origins.get(setting) ?? "default",
  }));
}

function formatValue(setting: SettingName, config: UpConfig): string {
  const value = config[setting];
  if (setting === "invite") return value === undefined ? "" : "(hidden)";
  if (setting === "labels")
    return Object.entries(labelsOf(config))
      .map(([key, one]) => `${key}=${one}`)
      .join(",");
  if (setting === "cpu" && config.cpu !== undefined) return formatCpu(config.cpu);
  if (setting === "memory" && config.memory !== undefined) return formatBytes(config.memory);
  if (setting === "disk" && config.disk !== undefined) return formatBytes(config.disk);
  if (setting === "oldLogsSize" && config.oldLogsSize !== undefined) return formatBytes(config.oldLogsSize);
  if (setting === "oldLogsAge" && config.oldLogsAge !== undefined) return formatDuration(config.oldLogsAge);
  if (value === undefined) return "";
  return Array.isArray(value) ? value.join(",") : String(value);
}

export function formatSettings(settings: readonly ShownSetting[]): string {
  return formatTable(
    ["SETTING", "VALUE", "FROM"],
    settings.map(({ setting, value, from }) => [setting, value, from]),
  );
}
