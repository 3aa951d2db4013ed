/**
 * The single definition of a replica template's fields and the kind of each value. The validation of each
 * kind depends on where the template comes from, so the definition takes a set of rules. This file has the
 * rules for data from peers and disk, and the API server has stricter ones for requests.
 */
import { bindTypes } from "../../model/deployment/spec.ts";
import * as v from "valibot";
import type { Probe, Probes } from "../../model/container/probe.ts";
import {
  anyPort,
  destinations,
  networkModes,
  ofMachine,
  propagations,
  pullPolicies,
  restartPolicies,
  type ContainerTemplate,
  type FileSpec,
  type PortSpec,
  type ReplicaTemplate,
  type Resolvers,
  type OneOff,
  type Unikernel,
  vmMachines,
} from "../../model/deployment/spec.ts";
import { countSchema, millisSchema, measureSchema, messageSchema } from "./scalars.ts";
import { configNamePattern, configNameRule, embeddedConfigsMax } from "../../model/storage/config.ts";
import { volumeOwnerPattern, volumeOwnerRule } from "../../model/storage/guest-volume.ts";
import { apiScopes } from "../../model/permissions/caller.ts";
import { protocols } from "../../model/network/protocol.ts";
import {
  type EmbeddedConfig,
  type OwnConfig,
  remoteTypes,
  type CsiDriverSpec,
  type CsiSource,
  ownConfigsMax,
  type ConfigSet,
  type SetEntry,
} from "../../model/storage/sources.ts";
import { snapshotIdPattern } from "../../model/storage/snapshot.ts";
import { setEntriesMax } from "../../model/storage/config-set.ts";
import { isCdiName } from "../../model/container/cdi.ts";

/** A schema that accepts unknown input and produces a `T`. */
export type Checked<T> = v.GenericSchema<unknown, T>;

/** One schema for each kind of value. `what` describes the expected value in error messages. */
export interface TemplateRules {
  object<const Entries extends v.ObjectEntries>(
    entries: Entries,
  ): Checked<v.InferOutput<v.ObjectSchema<Entries, undefined>>>;
  list<T>(what: string, item: Checked<T>): Checked<T[]>;
  /** Containers of one replica. */
  containers<T>(item: Checked<T>): Checked<T[]>;
  /** A union of objects, discriminated by `kind`. */
  kinds<const Options extends readonly v.GenericSchema[]>(
    what: string,
    options: Options,
  ): Checked<v.InferOutput<Options[number]>>;
  choice<const Options extends readonly string[]>(options: Options): Checked<Options[number]>;
  readonly flag: Checked<boolean>;
  /** True or absent. */
  readonly mark: Checked<true>;

  readonly text: Checked<string>;
  readonly document: Checked<string>;
  readonly missing: Checked<string>;
  readonly args: Checked<string[]>;
  /** An executable and its arguments. */
  readonly program: Checked<string[]>;
  readonly name: Checked<string>;
  readonly image: Checked<string>;
  readonly path: Checked<string>;
  /** The path of a file inside a container. */
  readonly target: Checked<string>;
  /** A path inside a volume. */
  readonly subpath: Checked<string>;
  readonly user: Checked<string>;
  readonly group: Checked<string>;
  readonly signal: Checked<string>;
  /** A signal, or `none`. */
  readonly reload: Checked<string>;
  readonly capability: Checked<string>;
  readonly volume: Checked<string>;
  readonly runtime: Checked<string>;
  readonly hostname: Checked<string>;
  readonly subdomain: Checked<string>;
  readonly extraHost: Checked<string>;
  /** The IP address of a DNS server. */
  readonly resolver: Checked<string>;
  readonly domain: Checked<string>;
  readonly resolverOption: Checked<string>;
  readonly device: Checked<string>;
  readonly httpPath: Checked<string>;
  readonly content: Checked<string>;
  readonly configContent: Checked<string>;
  readonly labels: Checked<Record<string, string>>;
  readonly variables: Checked<ContainerTemplate["env"]>;
  readonly headers: Checked<Record<string, string>>;
  readonly ulimits: Checked<Record<string, string>>;
  readonly csiParameters: Checked<Record<string, string>>;
  readonly sysctls: Checked<Record<string, string>>;

  readonly port: Checked<number>;
  readonly publishedPort: Checked<number>;
  /** An IPv4 or IPv6 address of a machine. */
  readonly address: Checked<string>;
  readonly cpu: Checked<number>;
  /** Bytes, or 0 for no limit. */
  readonly memory: Checked<number>;
  readonly size: Checked<number>;
  /** The size of /dev/shm, which always has a limit. */
  readonly sharedMemory: Checked<number>;
  readonly pids: Checked<number>;
  readonly groupId: Checked<number>;
  readonly mode: Checked<number>;
  readonly logBytes: Checked<number>;
  readonly logFiles: Checked<number>;
  readonly delay: Checked<number>;
  readonly duration: Checked<number>;
  readonly threshold: Checked<number>;
  readonly stopTimeout: Checked<number>;
}

/**
 * Requires a schema for every field of `T`, including optional ones, because a field without a schema would
 * be silently dropped.
 */
export type FieldsOf<T> = Readonly<Record<keyof T, v.GenericSchema>>;

const optional = v.exactOptional;

export const configNameSchema = v.pipe(v.string(), v.regex(configNamePattern, `expected ${configNameRule}`));
const volumeOwnerSchema = v.pipe(v.string(), v.regex(volumeOwnerPattern, `expected ${volumeOwnerRule}`));
export const declinedSchema = v.object({ version: countSchema, setMs: millisSchema, cause: messageSchema });
export const embeddedConfigSchema: Checked<EmbeddedConfig> = v.object({
  name: configNameSchema,
  version: countSchema,
  setMs: millisSchema,
  content: v.pipe(v.string(), v.maxLength(1_048_576)),
  binary: optional(v.literal(true)),
  secret: optional(v.literal(true)),
  declined: optional(declinedSchema),
} satisfies FieldsOf<EmbeddedConfig>);
export const embeddedConfigsSchema: Checked<readonly EmbeddedConfig[]> = v.pipe(
  v.array(embeddedConfigSchema),
  v.maxLength(embeddedConfigsMax),
);

function ownConfigsOf(is: TemplateRules): Checked<readonly OwnConfig[]> {
  const config = is.object({
    name: configNameSchema,
    content: is.configContent,
    binary: optional(is.mark),
    secret: optional(is.mark),
    registry: optional(is.text),
  } satisfies FieldsOf<OwnConfig>);
  return v.pipe(
    v.array(config, "expected a list of configs"),
    v.maxLength(ownConfigsMax, `more than ${ownConfigsMax} configs`),
  );
}

function configSetsOf(is: TemplateRules): Checked<readonly ConfigSet[]> {
  const entry = is.object({
    name: is.subpath,
    from: optional(configNameSchema),
    text: optional(is.configContent),
    mode: optional(is.mode),
  } satisfies FieldsOf<SetEntry>);
  const entries = v.pipe(v.array(entry), v.maxLength(setEntriesMax));
  return is.list("config sets", is.object({ name: configNameSchema, entries }));
}

export function portOf(is: TemplateRules): Checked<PortSpec> {
  return is.object({
    container: is.port,
    published: optional(is.publishedPort),
    local: optional(is.mark),
    address: optional(is.address),
    direct: optional(is.mark),
    protocol: is.choice(protocols),
  } satisfies FieldsOf<PortSpec>);
}

function actionsOf(is: TemplateRules) {
  return {
    exec: is.object({ kind: v.literal("exec"), command: is.program }),
    http: is.object({
      kind: v.literal("http"),
      port: is.port,
      path: is.httpPath,
      scheme: is.choice(["http", "https"]),
      headers: is.headers,
      followRedirects: optional(is.mark),
    }),
    tcp: is.object({ kind: v.literal("tcp"), port: is.port }),
    grpc: is.object({ kind: v.literal("grpc"), port: is.port, service: is.text }),
  };
}

function probeOf(is: TemplateRules): Checked<Probe> {
  const { exec, http, tcp, grpc } = actionsOf(is);
  return is.object({
    action: is.kinds("an action of kind exec, http, tcp or grpc", [exec, http, tcp, grpc]),
    initialDelayMs: is.delay,
    periodMs: is.duration,
    timeoutMs: is.duration,
    successThreshold: is.threshold,
    failureThreshold: is.threshold,
    stopTimeoutMs: optional(is.stopTimeout),
  } satisfies FieldsOf<Probe>);
}

function csiDefaultsOf(is: TemplateRules) {
  return {
    parameters: optional(is.csiParameters),
    secret: optional(configNameSchema),
    fsType: optional(is.text),
  };
}

function csiSourceOf(is: TemplateRules): Checked<CsiSource> {
  return is.object({
    driver: is.name,
    id: optional(is.text),
    sizeBytes: optional(is.size),
    access: optional(is.choice(["many"])),
    ...csiDefaultsOf(is),
  } satisfies FieldsOf<CsiSource>);
}

function mountOf(is: TemplateRules): Checked<ContainerTemplate["mounts"][number]> {
  const { path: target } = is;
  const ownership = { group: optional(is.groupId), groupChange: optional(is.choice(["on-root-mismatch"])) };
  return is.kinds("a mount of kind volume, scratch, bind or tmpfs", [
    is.object({
      kind: v.literal("volume"),
      volume: is.volume,
      target,
      readOnly: is.flag,
      cache: optional(is.mark),
      perReplica: optional(is.mark),
      csi: optional(csiSourceOf(is)),
      shared: optional(is.mark),
      bare: optional(is.mark),
      ...ownership,
      from: optional(volumeOwnerSchema),
      snapshot: optional(v.pipe(v.string(), v.regex(snapshotIdPattern, "expected the ID of a snapshot"))),
      subpath: optional(is.subpath),
      remote: optional(
        is.object({ type: is.choice(remoteTypes), device: is.text, options: optional(is.text) }),
      ),
    }),
    is.object({
      kind: v.literal("bind"),
      source: is.path,
      target,
      readOnly: is.flag,
      propagation: optional(is.choice(propagations)),
      subpath: optional(is.subpath),
      create: optional(is.choice(["directory", "file"])),
      bindType: optional(is.choice(bindTypes)),
      shared: optional(is.mark),
      ...ownership,
    }),
    is.object({
      kind: v.literal("configSet"),
      name: configNameSchema,
      target,
      subpath: optional(is.subpath),
      group: optional(is.groupId),
    }),
    is.object({ kind: v.literal("tmpfs"), target, sizeBytes: is.size, exec: optional(is.mark) }),
    is.object({
      kind: v.literal("scratch"),
      name: is.volume,
      target,
      readOnly: is.flag,
      subpath: optional(is.subpath),
      memory: optional(is.mark),
      ...ownership,
      sizeBytes: optional(is.size),
    }),
  ]);
}

function containerOf(is: TemplateRules): Checked<ContainerTemplate> {
  const { exec, http } = actionsOf(is);
  const sleep = is.object({ kind: v.literal("sleep"), durationMs: is.delay });
  const hook = is.kinds("an action of kind exec, http or sleep", [exec, http, sleep]);
  const probe = probeOf(is);
  const capabilities = is.list("capabilities", is.capability);
  return is.object({
    name: is.name,
    image: is.image,
    pull: is.choice(pullPolicies),
    entrypoint: optional(is.args),
    command: optional(is.args),
    env: is.variables,
    envFrom: optional(configNameSchema),
    expand: optional(is.mark),
    workingDirectory: optional(is.path),
    user: optional(is.user),
    group: optional(is.group),
    exitMessageFile: optional(is.target),
    nonRoot: optional(is.mark),
    resources: is.object({
      cpuMillis: is.cpu,
      memoryBytes: is.memory,
      pids: is.pids,
      ephemeralBytes: is.memory,
      reservedCpuMillis: optional(is.cpu),
      reservedMemoryBytes: optional(is.memory),
      reservedDiskBytes: optional(is.memory),
    }),
    ports: is.list("ports", portOf(is)),
    probes: is.object({
      startup: optional(probe),
      readiness: optional(probe),
      liveness: optional(probe),
      asksImage: optional(is.mark),
    } satisfies FieldsOf<Probes>),
    postStart: optional(hook),
    preStop: optional(hook),
    startsBefore: optional(is.name),
    sidecar: optional(is.mark),
    stopSignal: optional(is.signal),
    capabilities: is.object({ add: capabilities, drop: capabilities }),
    readOnlyRoot: is.flag,
    allowNewPrivileges: is.flag,
    userNamespace: is.flag,
    init: optional(is.mark),
    stdin: optional(is.mark),
    stdinOnce: optional(is.mark),
    terminal: optional(is.mark),
    ulimits: optional(is.ulimits),
    privileged: optional(is.mark),
    allSystemCalls: optional(is.mark),
    groups: optional(is.list("groups", is.group)),
    devices: optional(is.list("devices", is.device)),
    mounts: is.list("mounts", mountOf(is)),
    files: is.list(
      "files",
      is.object({
        path: is.target,
        content: optional(is.content),
        binary: optional(is.mark),
        mode: is.mode,
        owner: optional(is.user),
        secret: optional(is.mark),
        from: optional(configNameSchema),
        reload: optional(is.reload),
      } satisfies FieldsOf<FileSpec>),
    ),
    logs: is.object({ fileBytes: is.logBytes, files: is.logFiles }),
  } satisfies FieldsOf<ContainerTemplate>);
}

export function templateOf(is: TemplateRules): Checked<ReplicaTemplate> {
  const containers = is.containers(containerOf(is));
  return is.object({
    labels: is.labels,
    initContainers: containers,
    containers: v.pipe(containers, v.minLength(1, "expected at least one container")),
    restart: is.choice(restartPolicies),
    restartLimit: optional(is.threshold),
    stopTimeoutMs: is.stopTimeout,
    runtime: optional(is.runtime),
    vm: optional(
      is.object({ boot: is.target, machine: optional(is.choice(vmMachines)) } satisfies FieldsOf<Unikernel>),
    ),
    warm: optional(is.mark),
    copies: optional(v.literal(2, "expected 2")),
    writeThrough: optional(is.mark),
    csi: optional(
      is.object({
        name: is.name,
        fences: optional(is.mark),
        controller: optional(is.name),
        ...csiDefaultsOf(is),
      } satisfies FieldsOf<CsiDriverSpec>),
    ),
    hostname: optional(is.hostname),
    subdomain: optional(is.subdomain),
    sharedMemoryBytes: optional(is.sharedMemory),
    extraHosts: optional(is.list("hosts", is.extraHost)),
    sysctls: optional(is.sysctls),
    networkMode: optional(is.choice(networkModes)),
    reach: optional(is.list("destinations", is.choice(destinations))),
    floatingIp: optional(is.object({ address: is.address, routed: optional(is.mark) })),
    resolvers: optional(
      is.object({
        servers: optional(is.list("resolvers", is.resolver)),
        domains: optional(is.list("domains", is.domain)),
        options: optional(is.list("options", is.resolverOption)),
      } satisfies FieldsOf<Resolvers>),
    ),
    pid: optional(is.choice([ofMachine])),
    shareProcesses: optional(is.mark),
    timeLimitMs: optional(countSchema),
    stopTogether: optional(is.mark),
    ipc: optional(is.choice([ofMachine])),
    oneOff: optional(
      is.object({ from: optional(is.name), replica: optional(countSchema) } satisfies FieldsOf<OneOff>),
    ),
    document: optional(is.document),
    missing: optional(is.missing),
    api: optional(is.choice(apiScopes)),
    configs: optional(embeddedConfigsSchema),
    ownConfigs: optional(ownConfigsOf(is)),
    configSets: optional(configSetsOf(is)),
  } satisfies FieldsOf<ReplicaTemplate>);
}

const port = v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(65_535));
const argument = v.pipe(v.string(), v.maxLength(131_072));
const word = v.pipe(v.string(), v.minLength(1), v.maxLength(1_024));
const path = v.pipe(v.string(), v.maxLength(4_096), v.startsWith("/"));
const args = v.pipe(v.array(argument), v.maxLength(4_096));
const texts = v.record(v.string(), v.string());

/**
 * The rules for data from peers and disk. The limits are higher than for API requests, because a newer
 * release may allow larger values. Unknown fields are dropped.
 */
export const peerRules: TemplateRules = {
  object: (entries) => v.object(entries),
  list: (_what, item) => v.pipe(v.array(item), v.maxLength(256)),
  containers: (item) => v.pipe(v.array(item), v.maxLength(64)),
  kinds: (_what, options) => v.union(options),
  choice: (options) => v.picklist(options),
  flag: v.boolean(),
  mark: v.literal(true),
  text: v.string(),
  document: v.string(),
  missing: word,
  args,
  program: args,
  name: word,
  image: word,
  path,
  target: path,
  subpath: v.pipe(v.string(), v.minLength(1), v.maxLength(4_096)),
  user: word,
  group: word,
  signal: word,
  reload: word,
  capability: word,
  volume: word,
  runtime: word,
  hostname: word,
  subdomain: word,
  extraHost: word,
  resolver: word,
  domain: word,
  resolverOption: word,
  device: v.union([path, v.pipe(v.string(), v.check(isCdiName))]),
  httpPath: v.pipe(v.string(), v.maxLength(4_096)),
  content: v.pipe(v.string(), v.maxLength(1_048_576)),
  configContent: v.string(),
  labels: texts,
  variables: v.record(v.string(), v.union([argument, v.object({ from: configNameSchema })])),
  headers: texts,
  ulimits: texts,
  csiParameters: texts,
  sysctls: texts,
  port,
  publishedPort: v.union([v.literal(anyPort), port]),
  address: v.pipe(v.string(), v.ip()),
  cpu: countSchema,
  memory: countSchema,
  size: countSchema,
  sharedMemory: countSchema,
  pids: countSchema,
  mode: countSchema,
  groupId: countSchema,
  logBytes: countSchema,
  logFiles: countSchema,
  delay: countSchema,
  duration: countSchema,
  threshold: countSchema,
  stopTimeout: countSchema,
};

export const templateSchema = templateOf(peerRules);
export const ownConfigsSchema = ownConfigsOf(peerRules);
export const configSetsSchema = configSetsOf(peerRules);
export const probeSchema = probeOf(peerRules);
/** Has room for the ports of a template and for those that aliases publish. */
export const portsSchema = v.pipe(v.array(portOf(peerRules)), v.maxLength(512));
export const resourcesSchema = v.object({
  cpuMillis: measureSchema,
  memoryBytes: measureSchema,
  diskBytes: v.exactOptional(measureSchema),
});
