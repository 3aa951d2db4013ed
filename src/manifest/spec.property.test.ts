/**
 * Property tests: any spec round-trips through all of its representations. These are the manifest, the API
 * request, the wire form and the encoded bytes. Equivalent notations have the same hash, and every spec that
 * the API accepts reaches a peer intact.
 */
import { exactBytes } from "../format/bytes.ts";
import { formatCpu } from "../format/cpu.ts";
import { formatDuration } from "../format/duration.ts";
import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import * as v from "valibot";
import { capabilityNames } from "../model/container/capability.ts";
import { configNamePattern } from "../model/storage/config.ts";
import { dependencyConditions } from "../model/deployment/start-order.ts";
import { cpuPercentMax, isAutoscaled } from "../model/deployment/autoscaling.ts";
import { rounds } from "../../test/rounds.ts";
import type { Probe, ProbeAction } from "../model/container/probe.ts";
import { sealedPrefix, visibleContent, withFiles } from "../model/container/secret-file.ts";
import { signalNames } from "../model/container/signal.ts";
import {
  anyPort,
  deploymentName,
  networkModes,
  ofMachine,
  type ContainerTemplate,
  type FileSpec,
  type DeploymentSpec,
  type Mount,
  type PortSpec,
  type ReplicaTemplate,
} from "../model/deployment/spec.ts";
import type { UpdatePolicy } from "../model/deployment/update-policy.ts";
import { decode, encode } from "../wire/encoding/codec.ts";
import { templateHashOf } from "../wire/encoding/digest.ts";
import { specSchema as peerSpecSchema } from "../wire/schemas/domain.ts";
import { templateSchema } from "../wire/schemas/template.ts";
import { differences } from "./differences.ts";
import { withoutConflicts, withScale, withSleep } from "./testing/fitting-harness.ts";
import type { Json } from "../model/deployment/programs.ts";
import { hostConflicts } from "./schemas/hosts-schema.ts";
import { settings, text } from "./testing/texts-harness.ts";
import { vmSpec } from "./testing/vm-harness.ts";
import { manifestText, shortManifest } from "./manifest-text.ts";
import { deploymentsIn } from "../model/deployment/declaration.ts";
import { parseManifests } from "../applying/manifests.ts";
import { dependenciesOf } from "./schemas/after-schema.ts";
import { parseCpu, parseMemory, parseDuration } from "./values/quantity.ts";
import { canonicalSpec, canonicalTemplate, writtenSpec } from "./tables/spec-fields.ts";
import { schemaErrors } from "./testing/json-schema-harness.ts";
import { equivalentManifest } from "./testing/other-notation-harness.ts";
import {
  idleMsMax,
  sleepDefaults,
  sleepModes,
  sleepTimeMsMin,
  waitMsMax,
} from "../model/deployment/sleep.ts";
import type { AliasMap, AllowedPorts } from "../model/network/reach.ts";
import { apiScopes } from "../model/permissions/caller.ts";
import type { Place } from "../model/scheduling/place.ts";
import { specSchema } from "../server/requests/spec-body.ts";

const name = fc.stringMatching(/^[a-z0-9][a-z0-9-]{0,8}[a-z0-9]$/).filter((text) => text !== "tmpfs");
const port = fc.integer({ min: 1, max: 65_535 });
const durationMs = fc.oneof(
  fc.integer({ min: 1, max: 3_600_000 }),
  fc.constantFrom(1_000, 60_000, 3_600_000, 90_000, 500),
);
const bytes = fc.oneof(
  fc.constant(0),
  fc.integer({ min: 2 ** 20, max: 2 ** 40 }),
  fc.integer({ min: 1, max: 4_096 }).map((mebibytes) => mebibytes * 2 ** 20),
);
const path = fc
  .array(fc.stringMatching(/^[a-z0-9_.@ -]{1,6}$/), { minLength: 1, maxLength: 3 })
  .map((parts) => parts.filter((part) => part !== "." && part !== ".."))
  .filter((parts) => parts.length > 0 && parts[0] !== "proc")
  .map((parts) => `/${parts.join("/")}`);
const names = (pattern: RegExp) =>
  fc.dictionary(
    fc.stringMatching(pattern).filter((key) => !["__proto__", "constructor", "prototype"].includes(key)),
    text,
    { maxKeys: 4, noNullPrototype: true },
  );

const action: fc.Arbitrary<ProbeAction> = fc.oneof(
  fc.record({ kind: fc.constant("exec" as const), command: fc.array(text, { minLength: 1, maxLength: 3 }) }),
  fc.record({
    kind: fc.constant("http" as const),
    port,
    path: fc.stringMatching(/^\/[!-~]{0,8}$/),
    scheme: fc.constantFrom("http" as const, "https" as const),
    headers: names(/^[A-Za-z-]{1,8}$/).map((headers) =>
      Object.fromEntries(
        Object.entries(headers).map(([key, value]) => [key, value.replaceAll(/[\r\n]/g, "")]),
      ),
    ),
  }),
  fc.record({ kind: fc.constant("tcp" as const), port }),
  fc.record({ kind: fc.constant("grpc" as const), port, service: text }),
);

const probe = (most: number): fc.Arbitrary<Probe> =>
  fc
    .record({
      action,
      initialDelayMs: fc.oneof(fc.constant(0), durationMs),
      periodMs: durationMs,
      timeoutMs: durationMs,
      successThreshold: fc.integer({ min: 1, max: most }),
      failureThreshold: fc.integer({ min: 1, max: 1_000 }),
    })
    .map((one) => ({ ...one, timeoutMs: Math.min(one.timeoutMs, one.periodMs) }));

const portSpec: fc.Arbitrary<PortSpec> = fc
  .record(
    {
      container: port,
      published: fc.oneof(port, fc.constant(anyPort)),
      local: fc.constant(true as const),
      address: fc.constantFrom("192.0.2.7", "127.0.0.5", "2001:db8::7"),
      direct: fc.constant(true as const),
      protocol: fc.constantFrom("tcp" as const, "udp" as const),
    },
    { requiredKeys: ["container", "protocol"] },
  )
  .map(({ local, address, direct, ...plain }) => {
    const rest =
      direct === undefined || (plain.published ?? anyPort) === anyPort ? plain : { ...plain, direct };
    if (rest.published === undefined) return rest;
    if (local === true) return { ...rest, local };
    return address === undefined || rest.published === anyPort ? rest : { ...rest, address };
  });

const volume = { kind: fc.constant("volume" as const), volume: name, target: path, readOnly: fc.boolean() };
const mount: fc.Arbitrary<Mount> = fc.oneof(
  fc.record({ ...volume, shared: fc.constant(true as const) }),
  fc.record(
    {
      ...volume,
      cache: fc.constant(true as const),
      perReplica: fc.constant(true as const),
      bare: fc.constant(true as const),
      subpath: fc.constantFrom("a", "media/clips"),
    },
    { requiredKeys: ["kind", "volume", "target", "readOnly"] },
  ),
  fc.record(
    {
      kind: fc.constant("bind" as const),
      source: path,
      target: path,
      readOnly: fc.boolean(),
      propagation: fc.constant("slave" as const),
    },
    { requiredKeys: ["kind", "source", "target", "readOnly"] },
  ),
  fc
    .record({ kind: fc.constant("scratch" as const), target: path, readOnly: fc.boolean() })
    .chain((scratch) =>
      fc.constantFrom<Mount>(
        { ...scratch, name: "disk", subpath: "a/b", group: 0, groupChange: "on-root-mismatch" },
        { ...scratch, name: "ram", memory: true, sizeBytes: 2 ** 26 },
      ),
    ),
  fc.record(
    { kind: fc.constant("tmpfs" as const), target: path, sizeBytes: bytes, exec: fc.constant(true as const) },
    { requiredKeys: ["kind", "target", "sizeBytes"] },
  ),
);

/** Includes names that YAML would parse as non-strings. */
const from = fc.oneof(
  fc.stringMatching(configNamePattern),
  fc.constantFrom("null", "true", "1.10", "0x1F", "1e3"),
);
const program = fc.array(text, { maxLength: 3 });
const initFields = {
  name,
  image: fc.constantFrom("nginx", "nginx:1.27", "127.0.0.1:5000/team/app:1.2"),
  pull: fc.constantFrom("missing" as const, "always" as const, "never" as const),
  env: fc
    .tuple(names(/^[A-Za-z_][A-Za-z0-9_]{0,6}$/), fc.option(from, { freq: 2 }))
    .map(([texts, one]): ContainerTemplate["env"] =>
      one === null ? texts : { ...texts, PW: { from: one } },
    ),
  resources: fc.record(
    {
      cpuMillis: fc.integer({ min: 0, max: 100_000 }),
      memoryBytes: bytes,
      pids: fc.integer({ min: 1, max: 4_194_304 }),
      ephemeralBytes: bytes,
      reservedCpuMillis: fc.integer({ min: 0, max: 100_000 }),
      reservedMemoryBytes: bytes,
      reservedDiskBytes: bytes,
    },
    { requiredKeys: ["cpuMillis", "memoryBytes", "pids", "ephemeralBytes"] },
  ),
  capabilities: fc
    .shuffledSubarray([...capabilityNames, "ALL"], { maxLength: 4 })
    .map((some) => ({ add: some.slice(0, 2), drop: some.slice(2) })),
  readOnlyRoot: fc.boolean(),
  allowNewPrivileges: fc.boolean(),
  userNamespace: fc.boolean(),
  mounts: fc.array(mount, { maxLength: 3 }),
  files: fc.array(
    fc
      .record(
        {
          path,
          content: text,
          mode: fc.integer({ min: 0, max: 0o7777 }),
          owner: fc.constantFrom("0", "app:web"),
        },
        { requiredKeys: ["path", "content", "mode"] },
      )
      .chain((file): fc.Arbitrary<FileSpec> =>
        from.chain((from) =>
          fc.constantFrom<FileSpec>(
            file,
            { ...file, content: sealedPrefix + "a".repeat(128), secret: true },
            { ...file, content: "/u0A", binary: true },
            { path: file.path, mode: file.mode, secret: true },
            { path: file.path, mode: file.mode, from },
            { path: file.path, mode: file.mode, from, reload: "SIGHUP" },
            { path: file.path, mode: file.mode, from, reload: "none" },
          ),
        ),
      ),
    { maxLength: 2 },
  ),
  logs: fc.record({
    fileBytes: fc.integer({ min: 65_536, max: 2 ** 40 }),
    files: fc.integer({ min: 1, max: 100 }),
  }),
};
const initOptional = {
  entrypoint: program,
  command: program,
  workingDirectory: path,
  user: fc.constantFrom("0", "1000:1000", "app:web"),
  init: fc.constant(true as const),
  privileged: fc.constant(true as const),
  allSystemCalls: fc.constant(true as const),
  groups: fc.constantFrom(["44"], ["44", "video"]),
  devices: fc.constantFrom(["/dev/fuse"], ["/dev/sdb:/dev/disk:r", "/dev/tty1:rw"]),
  ulimits: fc.dictionary(
    fc.constantFrom("nofile", "memlock", "core"),
    fc.constantFrom("0:0", "1024:2048", "7:unlimited", "unlimited:unlimited"),
    { minKeys: 1, noNullPrototype: true },
  ),
};
const emptyProbes: ContainerTemplate["probes"] = {};
const init: fc.Arbitrary<ContainerTemplate> = fc.record(
  { ...initFields, ...initOptional, ports: fc.constant([]), probes: fc.constant(emptyProbes) },
  {
    requiredKeys: [
      "name",
      "image",
      "pull",
      "env",
      "resources",
      "capabilities",
      "readOnlyRoot",
      "allowNewPrivileges",
      "userNamespace",
      "mounts",
      "files",
      "logs",
      "ports",
      "probes",
    ],
  },
);
const container: fc.Arbitrary<ContainerTemplate> = fc
  .tuple(
    init,
    fc.array(portSpec, { maxLength: 3 }),
    fc.oneof(
      fc.record({ startup: probe(1), readiness: probe(9), liveness: probe(1) }, { requiredKeys: [] }),
      fc.record({ startup: probe(1), asksImage: fc.constant(true as const) }, { requiredKeys: [] }),
    ),
    fc.record(
      {
        preStop: action.filter((one) => one.kind === "exec" || one.kind === "http"),
        stopSignal: fc.constantFrom(...signalNames, "SIGRTMIN+3"),
        sidecar: fc.constant(true as const),
        postStart: fc.constant({ kind: "sleep", durationMs: 1_500 } as const),
        group: fc.constant("44"),
        nonRoot: fc.constant(true as const),
        stdinOnce: fc.constant(true as const),
        stdin: fc.constant(true as const),
        terminal: fc.constant(true as const),
      },
      { requiredKeys: [] },
    ),
  )
  .map(([fields, ports, probes, stop]) => ({ ...fields, ports, probes, ...stop }));

const template: fc.Arbitrary<ReplicaTemplate> = fc
  .record(
    {
      labels: names(/^[a-z0-9]([a-z0-9./-]{0,6}[a-z0-9])?$/),
      initContainers: fc.array(init, { maxLength: 2 }),
      containers: fc.oneof(
        container.map((only) => [{ ...only, name: "main" }]),
        fc.array(container, { minLength: 1, maxLength: 3 }),
      ),
      restart: fc.constantFrom("always" as const, "on-failure" as const, "never" as const),
      restartLimit: fc.integer({ min: 1, max: 1_000 }),
      stopTimeoutMs: durationMs,
      stopTogether: fc.constant(true as const),
      runtime: fc.constantFrom("runc", "/usr/bin/crun"),
      hostname: fc.constantFrom("web", "web.example.com"),
      subdomain: fc.constant("peers"),
      extraHosts: fc.array(fc.constantFrom("db:192.0.2.7", "db:::1", "my_db.example.com:host-gateway"), {
        minLength: 1,
        maxLength: 3,
      }),
      sysctls: fc.constantFrom<Readonly<Record<string, string>>[]>(
        { "net.core.somaxconn": "1024" },
        { "net.ipv4.ip_local_port_range": "1024 65000", "net.ipv4.tcp_syncookies": "0" },
      ),
      sharedMemoryBytes: fc.integer({ min: 4_096, max: 2 ** 40 }),
      networkMode: fc.constantFrom(...networkModes),
      resolvers: fc.record(
        {
          servers: fc.constantFrom(["192.0.2.53"], ["2001:db8::53", "192.0.2.53"]),
          domains: fc.constantFrom(["."], ["example.com", "my_lab"]),
          options: fc.constantFrom(["rotate"], ["ndots:2", "timeout:1"]),
        },
        { requiredKeys: [], noNullPrototype: true },
      ),
      ...{ pid: fc.constant(ofMachine), ipc: fc.constant(ofMachine), api: fc.constantFrom(...apiScopes) },
    },
    { requiredKeys: ["labels", "initContainers", "containers", "restart", "stopTimeoutMs"] },
  )
  .map(withoutConflicts)
  .map(canonicalTemplate);

const caller = fc.tuple(name, fc.oneof(name, fc.constant("*"))).map((parts) => parts.join("/"));

const fullName = fc.tuple(name, name).map((parts) => parts.join("/"));
const condition = fc.constantFrom(...dependencyConditions);

const containerSpec: fc.Arbitrary<DeploymentSpec> = fc
  .record(
    {
      namespace: name,
      name,
      replicas: fc.integer({ min: 0, max: 10_000 }),
      template,
      allow: fc.array(caller, { maxLength: 3 }),
      isPrivate: fc.boolean(),
      aliases: fc.array(fc.constantFrom("my_db", "db", "db.example.com"), { maxLength: 3 }),
      aliasMaps: fc.subarray<AliasMap>([
        { name: "db" },
        { name: "peers", each: true, unready: true },
        {
          name: "web",
          ports: [
            { name: "http", port: 80, target: 8080, protocol: "tcp" },
            { port: 53, target: 53, protocol: "udp" },
          ],
        },
      ]),
      allowPorts: fc.subarray<AllowedPorts>([
        { from: "a/*", ports: [{ first: 53, last: 53, protocol: "udp" }] },
        { from: "a/*", ports: [{ first: 8000, last: 8100, protocol: "tcp" }] },
      ]),
      application: name,
      update: fc.constantFrom<UpdatePolicy[]>(
        { parallel: 3, watchMs: 90_000, order: "stop-first" },
        { readyWithinMs: 500, onFailure: "pause" },
        { strategy: "manual", maxUnavailable: "25%" },
        { watchTraffic: false },
      ),
      place: fc.constantFrom<Place[]>(
        { on: ["runs!=a/b"] },
        { prefer: ["b", "a"], priority: "low" },
        { strategy: "pack" },
      ),
      guarantee: fc.constant("exclusive" as const),
      programs: fc.dictionary(fullName, settings, { minKeys: 1, maxKeys: 2, noNullPrototype: true }),
      hosts: fc.subarray<Json>(
        [
          { host: "a.org", port: 80 },
          { host: "*.a.org", path: "/api*", port: 81, sticky: true, headers: { Server: "", "X-N": 0 } },
          { host: "www.a.org", redirectTo: "a.org" },
          { host: "a.org", listen: 993, port: 993, protocol: "tls" },
        ],
        { minLength: 1 },
      ),
      range: fc
        .tuple(fc.integer({ min: 1, max: 5_000 }), fc.nat(5_000), fc.integer({ min: 1, max: cpuPercentMax }))
        .map(([min, more, cpuPercent]) => ({ min, max: min + more, cpuPercent })),
      sleep: fc.oneof(
        fc.constant(sleepDefaults),
        fc.record({
          mode: fc.constantFrom(...sleepModes),
          idleMs: fc.integer({ min: sleepTimeMsMin, max: idleMsMax }),
          waitMs: fc.integer({ min: sleepTimeMsMin, max: waitMsMax }),
        }),
      ),
      others: fc.dictionary(fc.oneof(name, fullName), condition, { maxKeys: 3 }),
    },
    {
      requiredKeys: ["namespace", "name", "replicas", "template", "allow", "isPrivate", "aliases", "others"],
    },
  )
  .map(({ allow, isPrivate, aliases, others, range: scale, sleep, ...fixed }) => {
    const rest = withSleep(withScale(fixed, scale), sleep);
    const { after: { [deploymentName(rest)]: _own, ...after } = {} } = dependenciesOf(others, rest.namespace);
    return canonicalSpec({ ...rest, allow, aliases, after, ...(isPrivate ? { private: true } : {}) });
  });

const spec = fc.oneof({ arbitrary: containerSpec, weight: 5 }, vmSpec);

function parsedOne(manifest: string): DeploymentSpec {
  const parsed = parseManifests([{ file: "in.json", text: manifest }], "default");
  if (!parsed.ok) throw new Error(JSON.stringify([parsed.error.places, manifest]));
  const [only] = deploymentsIn(parsed.value);
  if (only === undefined) throw new Error("nothing was parsed");
  return only;
}

const runs = { numRuns: rounds(50, 1_000) };

describe("every spec", () => {
  test("round-trips through a manifest, a request body and the wire encoding", async () => {
    await fc.assert(
      fc.property(spec, (one) => {
        expect(parsedOne(JSON.stringify(writtenSpec(one)))).toEqual(one);
        const body: unknown = JSON.parse(JSON.stringify(one));
        expect<unknown>(v.parse(specSchema, body)).toEqual(one);
        expect<unknown>(v.parse(peerSpecSchema, decode(encode(one)))).toEqual(one);
        expect<unknown>(v.parse(templateSchema, one.template)).toEqual(one.template);
        expect<unknown>(v.parse(templateSchema, decode(encode(one.template)))).toEqual(one.template);
      }),
      runs,
    );
  });

  test("round-trips through its shortest manifest", async () => {
    await fc.assert(
      fc.property(spec, (one) => {
        expect(parsedOne(manifestText(shortManifest(one)))).toEqual(one);
      }),
      { numRuns: Math.ceil(runs.numRuns / 2) },
    );
  });

  test("is valid for the JSON Schema in each of its notations", async () => {
    await fc.assert(
      fc.property(spec, fc.iterator(fc.boolean(), { minLength: Infinity }), (one, stream) => {
        const other = equivalentManifest(one, () => stream.next().value === true);
        const texts = [
          manifestText(shortManifest(one)),
          JSON.stringify(writtenSpec(one)),
          JSON.stringify(other),
        ];
        expect(texts.flatMap(schemaErrors)).toEqual([]);
      }),
      runs,
    );
  });

  test("has an empty diff with itself and a non-empty diff with any other spec", async () => {
    await fc.assert(
      fc.property(spec, spec, (one, other) => {
        expect(differences(one, one)).toEqual([]);
        const renamed = { ...other, namespace: one.namespace, name: one.name };
        const isSame =
          templateHashOf(one.template) === templateHashOf(renamed.template) &&
          one.replicas === renamed.replicas;
        expect(differences(one, renamed).length > 0).toBe(!isSame);
      }),
      runs,
    );
  });
});

/** Returns the spec as it is exported. An exported manifest never contains an unsealed secret. */
function asTold(one: DeploymentSpec): DeploymentSpec {
  const template = withFiles(one.template, (file) => {
    const { content: _content, ...rest } = file;
    const content = visibleContent(file);
    return content === undefined ? rest : { ...rest, content };
  });
  return { ...one, template, ...(isAutoscaled(one) ? { replicas: one.scale.min } : {}) };
}

/** Returns a copy with one nested value replaced. */
function replacedAt(value: unknown, at: { left: number }, other: unknown): unknown {
  at.left -= 1;
  if (at.left === 0) return other;
  if (Array.isArray(value)) return value.map((item) => replacedAt(item, at, other));
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, member]) => [key, replacedAt(member, at, other)]),
  );
}

test("a spec that the API accepts is valid for peers and manifests, and a rejected one gets an error path", async () => {
  const strange = fc.oneof(
    fc.constantFrom(
      0,
      -1,
      1.5,
      2 ** 53,
      "",
      "..",
      "/",
      "/../x",
      "ALL",
      "tmpfs",
      "SIGTERM",
      "x".repeat(70_000),
    ),
    fc.constantFrom(true, false, null, [], {}, [[]], ["a"], { kind: "exec", command: [] }, "\0", "\ud800"),
    fc.string({ unit: "binary", maxLength: 20 }),
    fc.integer(),
    name,
  );
  let taken = 0;
  await fc.assert(
    fc.property(spec, fc.integer({ min: 1, max: 120 }), strange, (one, left, other) => {
      const body: unknown = replacedAt(JSON.parse(JSON.stringify(one)), { left }, other);
      const parsed = v.safeParse(specSchema, body);
      if (!parsed.success) {
        for (const issue of parsed.issues) expect(issue.message).not.toBe("");
        return;
      }
      taken += 1;
      const received = decode(encode(parsed.output.template));
      expect<unknown>(v.parse(templateSchema, received)).toEqual(parsed.output.template);
      // The agent does not validate ingress settings, but the manifest schema does.
      if (hostConflicts(parsed.output).length > 0) return;
      expect(parsedOne(JSON.stringify(writtenSpec(parsed.output)))).toEqual(asTold(parsed.output));
    }),
    { numRuns: 4 * runs.numRuns },
  );
  expect(taken).toBeGreaterThan(0);
});

test("equivalent notations give the same spec and the same hash", async () => {
  await fc.assert(
    fc.property(spec, fc.iterator(fc.boolean(), { minLength: Infinity }), (one, stream) => {
      const coins = (): boolean => stream.next().value === true;
      const other = parsedOne(JSON.stringify(equivalentManifest(one, coins)));
      expect(other).toEqual(one);
      expect(templateHashOf(other.template)).toBe(templateHashOf(one.template));
    }),
    runs,
  );
});

test("an exactly formatted amount parses back to the same value", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 2 ** 20, max: Number.MAX_SAFE_INTEGER }), (count) => {
      expect(parseMemory(exactBytes(count))).toEqual({ ok: true, value: count });
    }),
  );
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 999_999_999 }), (count) => {
      expect(parseDuration(formatDuration(count))).toEqual({ ok: true, value: count });
      expect(parseCpu(formatCpu(count))).toEqual({ ok: true, value: count });
    }),
  );
});
