/**
 * The settings of `muster up`. The settings file and the environment accept the same settings as the flags,
 * and flags take precedence.
 */
import { isAbsolute, resolve } from "node:path";
import * as v from "valibot";
import { manualCommand } from "../../../model/problems/advice-text.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { noUsersDirectory, usersDirectoryDefault } from "../../../api/socket-names.ts";
import { closedObject } from "../../../manifest/validation/check.ts";
import { checkDocument } from "../../../manifest/validation/errors.ts";
import { listOf, parsedText } from "../../../manifest/schemas/text-schemas.ts";
import { nearest } from "../../../manifest/validation/nearest.ts";
import { parseName, parsePortNumber } from "../../../manifest/values/fields.ts";
import { parseCpu, parseMemory, parseDisk, parseDuration } from "../../../manifest/values/quantity.ts";
import type { Fault } from "../../../manifest/yaml/source.ts";
import {
  defaultPort,
  encryptionUses,
  logFormats,
  logLevels,
  parseAccessWord,
  parseBind,
  parseEncryption,
  parseFailureTimeoutFactor,
  parseImagePattern,
  parseLabel,
  parseListen,
  parseLogFormat,
  parseLogLevel,
  parseMirror,
  parseNodeName,
  parseRecoverAfter,
  parsePercent,
  parseRegistry,
} from "../../terminal/flags.ts";
import { parseReplicaRange, parseServiceRange } from "./address-ranges.ts";
import {
  parseJoinAddress,
  parseTransport,
  parseWebSocketUrl,
  webSocketPortDefault,
  parseAdvertised,
} from "./transport-settings.ts";
import { parseViewSize } from "../../../model/fleet/view-size.ts";
import { refusableRuntimes, type RefusableRuntime } from "../../../model/fleet/node-policy.ts";

/** The `muster up` flag for a setting. */
interface FlagDefinition {
  /** The flag in commander's syntax, such as `--cpu <amount>`. */
  readonly flag: string;
  readonly help: string;
  readonly choices?: readonly string[];
  /** The commander name of an option that conflicts with this one. */
  readonly conflicts?: string;
}

interface SettingDefinition extends Partial<FlagDefinition> {
  readonly isList: boolean;
  /** Returns a validation error for the value or list item, or undefined if it is valid. */
  readonly validate: (text: string) => string | undefined;
}

function defineSetting(
  parse: (text: string) => Outcome<unknown, string>,
  isList: boolean,
  flag?: FlagDefinition,
): SettingDefinition {
  const validate = (text: string): string | undefined => {
    const outcome = parse(text);
    return outcome.ok ? undefined : outcome.error;
  };
  return { ...flag, isList, validate };
}

function scalarSetting<T>(what: string, parse: (text: string) => Outcome<T, string>, flag?: FlagDefinition) {
  return v.exactOptional(
    v.pipe(parsedText(what, parse), v.metadata({ words: defineSetting(parse, false, flag) })),
  );
}

function listSetting<T>(what: string, parse: (text: string) => Outcome<T, string>, flag?: FlagDefinition) {
  return v.exactOptional(
    v.pipe(
      listOf(`a list of ${what}`, parsedText(what, parse)),
      v.metadata({ words: defineSetting(parse, true, flag) }),
    ),
  );
}

/** Returns a parser that validates the text with `parse` and returns it unchanged. */
function checkedBy(parse: (text: string) => Outcome<unknown, string>) {
  return (text: string): Outcome<string, string> => {
    const parsed = parse(text);
    return parsed.ok ? ok(text) : parsed;
  };
}

function parseRefusedRuntime(text: string): Outcome<RefusableRuntime, string> {
  const name = refusableRuntimes.find((known) => known === text);
  return name === undefined ? refused(`is not one of ${refusableRuntimes.join(", ")}`) : ok(name);
}

function parseSwitch(text: string): Outcome<boolean, string> {
  return /^(true|false)$/i.test(text)
    ? ok(text.toLowerCase() === "true")
    : refused("is neither true nor false");
}

function parseOnOff(text: string): Outcome<"on" | "off", string> {
  return text === "on" || text === "off" ? ok(text) : refused("is not one of on, off");
}

function parseAbsolutePath(text: string): Outcome<string, string> {
  return isAbsolute(text) ? ok(resolve(text)) : refused("is not an absolute path");
}

function parseUsersDirectory(text: string): Outcome<string, string> {
  if (text === noUsersDirectory) return ok(text);
  return isAbsolute(text) ? ok(resolve(text)) : refused('is neither an absolute path nor "off"');
}

/**
 * The single definition of each setting. The file schema, environment variables, flags and --show-config
 * output are derived from `entries`. Every setting is optional.
 */
const entries = {
  name: scalarSetting("a name", parseNodeName, {
    flag: "--name <name>",
    help: "name of this node (default: the hostname)",
  }),
  zone: scalarSetting("a zone", parseNodeName, {
    flag: "--zone <zone>",
    help: "zone of this machine, such as a rack or data center",
  }),
  listen: scalarSetting("an address such as 10.0.0.1:7440", parseBind, {
    flag: "--listen <address>",
    help: `address to bind (default: [::]:${defaultPort})`,
  }),
  advertise: scalarSetting("an address such as 10.0.0.1:7440", parseAdvertised, {
    flag: "--advertise <address>",
    help: "address that other nodes use to reach this one, if it differs from the bound address",
  }),
  outboundOnly: scalarSetting("true or false", parseSwitch, {
    flag: "--outbound-only",
    help: "other nodes cannot connect to this one, as behind NAT, and must use relays (default: detected)",
  }),
  transport: listSetting("tls or websocket", parseTransport, {
    flag: "--transport <names>",
    help: "tls, websocket (for networks that allow only HTTPS), or tls,websocket (default: tls, or websocket if --join has only URLs)",
  }),
  websocketListen: scalarSetting(
    "an address such as 127.0.0.1:7480",
    (text) => (/^\d+$/.test(text) ? parseBind(text) : parseListen(text)),
    {
      flag: "--websocket-listen <address>",
      help: `address to bind for WebSocket connections (default: as --listen, with port ${webSocketPortDefault} if both transports are on)`,
    },
  ),
  websocketUrl: scalarSetting("a URL such as wss://fleet.example.com/n1", parseWebSocketUrl, {
    flag: "--websocket-url <url>",
    help: "URL at which a reverse proxy forwards to this node's WebSocket listener",
  }),
  join: listSetting("addresses", parseJoinAddress, {
    flag: "--join <addresses>",
    help: "comma-separated addresses or wss:// URLs of fleet members to join; may be repeated",
  }),
  invite: scalarSetting("a token", ok, {
    flag: "--invite <token>",
    help: "invite token for joining (prefer --invite-file or $MUSTER_INVITE, which ps does not show)",
    conflicts: "inviteFile",
  }),
  inviteFile: scalarSetting("a path", ok, {
    flag: "--invite-file <path>",
    help: "file that contains the invite token",
  }),
  labels: listSetting("key=value", checkedBy(parseLabel), {
    flag: "--label <key=value>",
    help: "label of this node; may be repeated",
  }),
  refuseImages: listSetting("an image or a pattern such as docker.io/*", parseImagePattern, {
    flag: "--refuse-image <pattern>",
    help: "never run matching images on this machine, such as docker.io/* or *:latest; may be repeated",
  }),
  refuseNamespaces: listSetting("a namespace", parseName, {
    flag: "--refuse-namespace <name>",
    help: "never run replicas of this namespace on this machine; may be repeated",
  }),
  refuseAccess: listSetting("privileged, paths or api", parseAccessWord, {
    flag: "--refuse-access <kind>",
    help: "deny replicas this access on this machine: privileged (extra privileges), paths (host paths) or api (a socket to the agent); may be repeated",
  }),
  refuseRuntimes: listSetting("runtimes", parseRefusedRuntime, {
    flag: "--refuse-runtime <name>",
    help: "never use this runtime on this machine, such as docker, or emulated for VMs without KVM; may be repeated",
  }),
  cpu: scalarSetting("an amount of CPU such as 2", parseCpu, {
    flag: "--cpu <amount>",
    help: "CPU to offer to replicas, overriding the detected amount",
  }),
  memory: scalarSetting("an amount of memory such as 4Gi", parseMemory, {
    flag: "--memory <amount>",
    help: "memory to offer to replicas, overriding the detected amount",
  }),
  disk: scalarSetting("an amount of disk space such as 100Gi", parseDisk, {
    flag: "--disk <amount>",
    help: "disk space that replicas may reserve (default: 90% of the data file system)",
  }),
  plainHttpRegistries: listSetting("HOST:PORT", parseRegistry, {
    flag: "--plain-http-registry <host:port>",
    help: "registry to access over HTTP without TLS; may be repeated",
  }),
  registryMirrors: listSetting("REGISTRY=HOST:PORT", checkedBy(parseMirror), {
    flag: "--registry-mirror <registry=host:port>",
    help: "mirror to try first for a registry's images, such as docker.io=10.0.0.1:5000; may be repeated",
  }),
  imageDiskHigh: scalarSetting("a percentage", parsePercent),
  imageDiskLow: scalarSetting("a percentage", parsePercent),
  oldLogsAge: scalarSetting("a duration such as 7d", parseDuration, {
    flag: "--old-logs-age <time>",
    help: "how long to keep the logs of removed containers (default: 7d)",
  }),
  oldLogsSize: scalarSetting("an amount of disk space such as 1Gi", parseDisk, {
    flag: "--old-logs-size <amount>",
    help: "disk space for the logs of removed containers; 0 keeps none (default: 1Gi)",
  }),
  layerSharing: scalarSetting("on or off", parseOnOff, {
    flag: "--layer-sharing <mode>",
    help: "download large image layers from other machines, and serve them (default: on)",
    choices: ["on", "off"],
  }),
  standbyImages: scalarSetting("on or off", parseOnOff, {
    flag: "--standby-images <mode>",
    help: "keep the images of other machines' replicas, for a quick failover (default: on)",
    choices: ["on", "off"],
  }),
  cgroupParent: scalarSetting("a cgroup such as /muster", ok, {
    flag: "--cgroup-parent <path>",
    help: "parent cgroup of all containers (default: a systemd scope, or /muster/NODE)",
  }),
  vmDir: scalarSetting("an absolute path", parseAbsolutePath, {
    flag: "--vm-dir <dir>",
    help: "directory of the guest that muster vm prepare builds (default: vm-guest in the data directory)",
  }),
  containerdSocket: scalarSetting("an absolute path", parseAbsolutePath, {
    flag: "--containerd-socket <path>",
    help: "socket for the runtime containerd (default: /run/containerd/containerd.sock)",
  }),
  dockerSocket: scalarSetting("an absolute path", parseAbsolutePath, {
    flag: "--docker-socket <path>",
    help: "socket for the runtime docker (default: /run/docker.sock)",
  }),
  cniNetwork: scalarSetting("a path", ok, {
    flag: "--cni-network <file>",
    help: "CNI configuration list that gives each replica an additional network interface",
  }),
  encryption: scalarSetting("auto, on or off", parseEncryption, {
    flag: "--encryption <mode>",
    help: '"auto" and "on" require WireGuard for replica traffic between machines; "off" allows plain traffic with the machines that also allow it (default: auto)',
    choices: encryptionUses,
  }),
  routing: scalarSetting("on or off", parseOnOff, {
    flag: "--routing <mode>",
    help: "let the IP forwarding that the agent enables route between all networks, such as for a VPN (default: off)",
    choices: ["on", "off"],
  }),
  replicaRange: scalarSetting("a range such as 172.20.0.0/14", parseReplicaRange, {
    flag: "--replica-range <range>",
    help: "IPv4 range for replicas; each machine takes 512 addresses (default: 10.208.0.0/12)",
  }),
  serviceRange: scalarSetting("a range such as 172.24.0.0/16", parseServiceRange, {
    flag: "--service-range <range>",
    help: "IPv4 range for the service addresses that deployment names resolve to (default: 10.223.0.0/16, or another free range)",
  }),
  recoverAfter: scalarSetting("a duration, or never", checkedBy(parseRecoverAfter), {
    flag: "--recover-after <time>",
    help: "how long a majority of a deployment's voters must be dead before the remaining nodes recover it, or never (default: 5s)",
  }),
  failureTimeoutFactor: scalarSetting("a whole number from 1 to 10", parseFailureTimeoutFactor, {
    flag: "--failure-timeout-factor <number>",
    help: "multiply the failure detector's timeouts and this node's leases by 1 to 10, for overloaded machines; failover slows by the same factor (default: 1)",
  }),
  viewSize: scalarSetting("an even number such as 48", parseViewSize, {
    flag: "--view-size <number>",
    help: "create a very large fleet, whose machines each know only this many neighbours, such as 48; cannot change later (default: every machine knows all others)",
  }),
  apiPort: scalarSetting("a port number", parsePortNumber, {
    flag: "--api-port <port>",
    help: "also serve the API on 127.0.0.1; clients need the token in the data directory's api-token file",
  }),
  metricsListen: scalarSetting("an address such as 127.0.0.1:9440", parseListen, {
    flag: "--metrics-listen <address>",
    help: "also serve /metrics and /targets on this address, without authentication",
  }),
  peopleDir: scalarSetting("a path, or off", parseUsersDirectory, {
    flag: "--people-dir <dir>",
    help: `directory for the sockets of users with access, or off (default: ${usersDirectoryDefault})`,
  }),
  logLevel: scalarSetting("a level", parseLogLevel, {
    flag: "--log-level <level>",
    help: "minimum log level (default: info)",
    choices: logLevels,
  }),
  logFormat: scalarSetting("a format", parseLogFormat, {
    flag: "--log-format <format>",
    help: "json for log collectors, text for humans (default: json)",
    choices: logFormats,
  }),
};

export const configSchema = v.pipe(
  closedObject(entries),
  v.forward(
    v.check(
      ({ imageDiskHigh = 100, imageDiskLow = 0 }) => imageDiskLow <= imageDiskHigh,
      ({ input }) =>
        `${input.imageDiskLow} % is above imageDiskHigh (${input.imageDiskHigh} %); image cleanup starts when disk usage reaches imageDiskHigh, and stops at imageDiskLow`,
    ),
    ["imageDiskLow"],
  ),
);

export type UpConfig = Readonly<v.InferOutput<ReturnType<typeof v.object<typeof entries>>>>;
export type SettingName = keyof typeof entries;

export const settingNames: readonly SettingName[] = Object.keys(entries).filter(isSettingName);

export function definitionOf(name: SettingName): SettingDefinition {
  return v.getMetadata(entries[name].wrapped).words;
}

function isSettingName(name: string): name is SettingName {
  return Object.hasOwn(entries, name);
}

/** Settings as raw command-line values. List items are comma-separated or given by repeated flags. */
export type FlagTexts = Readonly<Record<string, string | readonly string[]>>;

/**
 * Validates the flags together. Each value was already checked during parsing, so an error here is a conflict
 * between settings, and is reported by setting name.
 */
export function flagsConfig(given: FlagTexts): Outcome<UpConfig, Problem> {
  const config = checkDocument(configSchema, {
    value: given,
    place: ([name]) => ({ path: typeof name === "string" ? name : "the flags" }),
  });
  return config.ok
    ? config
    : refused({
        code: "invalid-request",
        message: "the flags are invalid; nothing was started",
        places: config.error,
      });
}

/** `MUSTER_` environment variables that are not agent settings. */
const otherVariables: ReadonlySet<string> = new Set([
  "MUSTER_CONFIG",
  "MUSTER_DATA_DIR",
  "MUSTER_SOCKET",
  "MUSTER_HOST",
  "MUSTER_CONTEXT",
  "MUSTER_NAMESPACE",
  "MUSTER_RELEASE_URL",
  "MUSTER_INSTALL_DIR",
  "MUSTER_LAB",
  "MUSTER_LAB_BUFFERED_COPIES",
  "MUSTER_LAB_DROP_FLUSHES",
]);

/** Returns a setting's environment variable: `plainHttpRegistries` becomes `MUSTER_PLAIN_HTTP_REGISTRIES`. */
export function variableOf(name: SettingName): string {
  return `MUSTER_${name.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase()}`;
}

/**
 * Returns the settings from the environment. Lists are comma-separated, and an empty variable is ignored. An
 * unknown `MUSTER_` variable is an error, because it is probably a misspelled setting that would silently
 * have no effect.
 */
export function environmentConfig(
  env: Readonly<Record<string, string | undefined>>,
): Outcome<UpConfig, Problem> {
  const faults: Fault[] = [];
  const variables = new Map(settingNames.map((name) => [variableOf(name), name]));
  const given: Record<string, unknown> = {};
  for (const [variable, text] of Object.entries(env)) {
    if (!variable.startsWith("MUSTER_") || text === undefined || text === "") continue;
    const name = variables.get(variable);
    if (name !== undefined)
      given[name] = definitionOf(name).isList ? text.split(",").map((item) => item.trim()) : text;
    else if (!otherVariables.has(variable))
      faults.push({ path: variable, message: unknownVariable(variable, [...variables.keys()]) });
  }
  const config = checkDocument(configSchema, {
    value: given,
    place: ([name]) => ({
      path: typeof name === "string" && isSettingName(name) ? variableOf(name) : "the environment",
    }),
  });
  if (!config.ok) faults.push(...config.error);
  if (given["invite"] !== undefined && given["inviteFile"] !== undefined)
    faults.push({
      path: "MUSTER_INVITE_FILE",
      message: "set either MUSTER_INVITE or MUSTER_INVITE_FILE, not both",
    });
  if (faults.length === 0 && config.ok) return config;
  const count = faults.length === 1 ? "1 error" : `${faults.length} errors`;
  return refused({
    code: "invalid-request",
    message: `${count} in the environment; nothing was started`,
    places: faults,
    next: `correct or unset the variables named above; ${manualCommand("reference/settings")} lists the settings`,
  });
}

/**
 * Suggests the most similar known variable. The `MUSTER_` prefix is ignored, because it would make all names
 * look similar.
 */
function unknownVariable(variable: string, known: readonly string[]): string {
  const bare = (name: string): string => name.slice("MUSTER_".length);
  const suggestion = nearest(bare(variable), [...known, ...otherVariables].map(bare));
  return suggestion === undefined
    ? "is not a known setting"
    : `is not a known setting; did you mean MUSTER_${suggestion}?`;
}
