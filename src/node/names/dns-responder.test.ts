import { expect, test } from "bun:test";
import { decode, encode, type OptAnswer, type Packet, type RecordType } from "dns-packet";
import * as fc from "fast-check";
import { createRng } from "../../core/rng.ts";
import { defined } from "../../model/assert.ts";
import { DnsResponder } from "./dns-responder.ts";
import type { NamedDeployment, NameDirectory } from "./name-directory.ts";
import { reverseNameOf } from "./reverse-names.ts";

const replicas = (count: number, more: object = {}): NamedDeployment["replicas"] =>
  Array.from({ length: count }, (_, replica) => ({
    replica,
    ipv4: `10.208.4.${replica + 10}`,
    ipv6: `fd12:3456:0:0:1:0:0:${(replica + 1).toString(16)}`,
    ...more,
  }));

const web: NamedDeployment = {
  namespace: "shop",
  name: "web",
  service: { ipv4: "10.223.0.7", ipv6: "fd12:3456:0:0:1:0:ffff:ffff" },
  ports: [
    { container: 80, protocol: "tcp" },
    { container: 443, protocol: "tcp" },
    { container: 53, protocol: "udp" },
  ],
  replicas: replicas(3),
};
const db: NamedDeployment = {
  ...web,
  name: "db",
  service: { ipv4: "10.223.0.8", ipv6: "fd12:3456:0:0:2:0:ffff:ffff" },
  ports: [{ container: 5432, protocol: "tcp" }],
  replicas: [],
};

/** Maps each alias to the names of the deployments that have it. */
const aliases = new Map([
  ["my_db", ["db"]],
  ["web", ["db"]],
  ["auth.example.com", ["web"]],
  ["auth.blog", ["web"]],
  ["all", ["web", "db"]],
]);

/**
 * 10.208.4.10 is a replica in `shop`. Deployment lookups fail in the namespace `silent`, and it is unknown
 * whether the namespace `lost` exists.
 */
function answersOf(...deployments: readonly NamedDeployment[]): DnsResponder {
  const directory: NameDirectory = {
    namespaceAt: (address) => (address === "10.208.4.10" ? "shop" : undefined),
    resolversAt: (address) =>
      ({ "10.208.4.11": ["192.0.2.53"], "10.208.4.12": [], "10.208.4.13": ["10.208.4.9"] })[address],
    reachableResolversAt: async (address) => (address === "10.208.4.11" ? ["192.0.2.53"] : []),
    find: async (namespace, name) => {
      if (["lost", "silent"].includes(namespace)) throw new Error("nobody answers");
      return deployments.find((one) => one.namespace === namespace && one.name === name);
    },
    findAliased: async (namespace, alias) => {
      const names = namespace === "shop" ? (aliases.get(alias) ?? []) : [];
      return deployments.filter(({ name }) => names.includes(name));
    },
    findAliasMap: async (namespace, name) =>
      name === "hosted"
        ? { namespace, name, ipv4: undefined, members: [], canonicalName: "db.example.org" }
        : undefined,
    aliasesAt: () => [],
    hasAliasBelow: (namespace, ending) =>
      namespace === "shop" && aliases.keys().some((one) => one.endsWith(`.${ending}`)),
    hasNamespace: async (namespace) => ["shop", "silent"].includes(namespace),
    networks: () => ["fd12:3456::/32", "10.208.4.0/23", "10.223.0.0/16"],
    ownerOf: (address) =>
      deployments.find(({ service, replicas: all }) =>
        [service, ...all].some(({ ipv4, ipv6 }) => ipv4 === address || ipv6 === address),
      ),
  };
  return new DnsResponder({ directory, rng: createRng(7), logger: { info() {} } });
}

const extension: OptAnswer = {
  type: "OPT",
  name: ".",
  udpPayloadSize: 4_096,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: 0,
  flag_do: false,
  options: [],
};

interface Sent {
  readonly of?: readonly NamedDeployment[];
  readonly from?: string;
  readonly isStream?: boolean;
  readonly additionals?: Packet["additionals"];
}

async function sendQuery(name: string, type: RecordType | "ANY", asked: Sent = {}) {
  const { of = [web, db], from = "10.208.4.10", isStream = false, additionals = [] } = asked;
  const questions = [{ name, type: type as RecordType }];
  const packet = encode({ type: "query", id: 4_711, flags: 256, questions, additionals });
  const reply = await answersOf(...of).reply({ packet, from, isStream });
  if (reply.kind !== "answer") return reply.kind;
  const answer = decode(Buffer.from(reply.packet));
  expect(answer).toMatchObject({ id: 4_711, type: "response", flag_rd: true, flag_ra: true, questions });
  return { ...answer, bytes: reply.packet.length };
}

/** Returns the sorted records of the response, such as `A 10.223.0.7`, or the failure code. */
async function resolveRecords(
  name: string,
  type: RecordType | "ANY",
  asked?: Sent,
): Promise<readonly string[] | string> {
  const answer = await sendQuery(name, type, asked);
  if (typeof answer === "string") return answer;
  const code = (answer.flags ?? 0) & 15;
  if (code !== 0)
    return defined({ 2: "failed", 3: "no such name", 5: "refused" }[code], `a word for ${code}`);
  return (answer.answers ?? [])
    .map((one) => ("data" in one ? `${one.type} ${JSON.stringify(one.data)}` : ""))
    .toSorted();
}

const serviceOfWeb = ['A "10.223.0.7"'];

test("a deployment resolves by its name, and by the bare name within its namespace", async () => {
  for (const name of ["web", "web.shop", "web.shop.muster.internal", "WEB.shop.Muster.Internal"])
    expect(await resolveRecords(name, "A")).toEqual(serviceOfWeb);
  expect(await resolveRecords("web", "AAAA")).toEqual(['AAAA "fd12:3456::1:0:ffff:ffff"']);
  expect(await resolveRecords("web", "ANY")).toHaveLength(2);
  // The host has no namespace. Its external queries are refused, because they would be forwarded back to the
  // host.
  expect(await resolveRecords("web", "A", { from: "169.254.1.2" })).toBe("refused");
  expect(await resolveRecords("web.shop", "A", { from: "169.254.1.2" })).toEqual(serviceOfWeb);
});

test("a deployment resolves by its aliases as by its name", async () => {
  const ofDb = ['A "10.223.0.8"'];
  for (const name of ["my_db", "My_DB.shop", "my_db.shop.muster.internal", "my_db.shop.svc.cluster.local"])
    expect(await resolveRecords(name, "A")).toEqual(ofDb);
  expect(await resolveRecords("2.auth.example.com", "A")).toEqual(['A "10.208.4.12"']);
  expect(await resolveRecords("auth.example.com", "A")).toEqual(serviceOfWeb);
  const [service] =
    (await sendQuery("_5432._tcp.my_db", "SRV").then((one) => typeof one === "object" && one.answers)) || [];
  expect(service).toMatchObject({ data: { port: 5432, target: "db.shop.muster.internal" } });
  // A shared alias resolves to all of its deployments, and a deployment name takes precedence over an alias.
  expect(await resolveRecords("all", "A")).toEqual([...serviceOfWeb, ...ofDb]);
  expect(await resolveRecords("replicas.all", "A")).toHaveLength(3);
  expect(await resolveRecords("web", "A")).toEqual(serviceOfWeb);
  expect(await resolveRecords("my_web", "A")).toBe("outside");
  expect(await resolveRecords("my_db.blog", "A")).toBe("outside");
});

test("external names go to the replica's own resolvers, and fail for a replica without outbound access", async () => {
  const packet = encode({ type: "query", id: 1, questions: [{ name: "example.com", type: "A" }] });
  const reply = async (from: string) => answersOf(web).reply({ packet, from, isStream: false });
  expect(await reply("10.208.4.10")).toEqual({ kind: "outside" });
  expect(await reply("10.208.4.11")).toEqual({ kind: "outside", resolvers: ["192.0.2.53"] });
  expect(await resolveRecords("example.com", "A", { from: "10.208.4.12" })).toBe("no such name");
  expect(await resolveRecords("web.shop", "A", { from: "10.208.4.12" })).toEqual(serviceOfWeb);
});

test("a single replica resolves by its number and by its host name", async () => {
  for (const name of ["2.web", "web-2.web", "2.web.shop", "2.web.shop.muster.internal"])
    expect(await resolveRecords(name, "A")).toEqual(['A "10.208.4.12"']);
  expect(await resolveRecords("2.web", "AAAA")).toEqual(['AAAA "fd12:3456::1:0:0:3"']);
  expect(await resolveRecords("replicas.web", "A")).toEqual([
    'A "10.208.4.10"',
    'A "10.208.4.11"',
    'A "10.208.4.12"',
  ]);
  for (const name of ["3.web", "02.web", "x.web.shop.muster.internal", "1.2.web.shop.muster.internal"])
    expect(await resolveRecords(name, "A")).toBe(name === "02.web" ? "outside" : "no such name");
});

test("an existing name gets a successful, possibly empty, response for every type", async () => {
  const onlyIpv4 = { ...web, replicas: replicas(2, { families: ["ipv4"] }) };
  expect(await resolveRecords("web", "AAAA", { of: [onlyIpv4] })).toEqual([]);
  expect(await resolveRecords("web", "A", { of: [onlyIpv4] })).toEqual(serviceOfWeb);
  expect(await resolveRecords("1.web", "AAAA", { of: [onlyIpv4] })).toEqual([]);
  expect(await resolveRecords("web", "MX")).toEqual([]);
  expect(await resolveRecords("muster.internal", "A")).toEqual([]);
  const answer = await sendQuery("web.shop.muster.internal", "MX");
  expect(answer).toMatchObject({ authorities: [{ type: "SOA", name: "muster.internal" }] });
});

test("a service resolves to the address families that all of its replicas listen on", async () => {
  const mixed = { ...web, replicas: [...replicas(2, { families: ["ipv4"] }), ...replicas(1)] };
  expect(await resolveRecords("web", "ANY", { of: [mixed] })).toEqual(serviceOfWeb);
  const [first, second] = [replicas(1, { families: ["ipv4"] }), replicas(1, { families: ["ipv6"] })];
  expect(
    await resolveRecords("web", "ANY", { of: [{ ...web, replicas: [...first, ...second] }] }),
  ).toHaveLength(2);
});

test("a deployment without ready replicas still resolves", async () => {
  expect(await resolveRecords("db", "A")).toEqual(['A "10.223.0.8"']);
  expect(await resolveRecords("0.db", "A")).toBe("no such name");
});

test("a service whose clients wait for a replica keeps the address families of its former replicas", async () => {
  const waiting = { ...web, replicas: [], formerReplicas: replicas(1, { families: ["ipv4"] }) };
  expect(await resolveRecords("web", "ANY", { of: [waiting] })).toEqual(serviceOfWeb);
});

test("SRV queries return the port and the target", async () => {
  const target = { priority: 0, weight: 0, port: 5432, target: "db.shop.muster.internal" };
  for (const name of ["_5432._tcp.db", "_postgresql._tcp.db", "_5432._tcp.db.shop.muster.internal"])
    expect(await resolveRecords(name, "SRV")).toEqual([`SRV ${JSON.stringify(target)}`]);
  expect(await sendQuery("_5432._tcp.db", "SRV")).toMatchObject({
    additionals: [
      { type: "A", name: target.target, data: "10.223.0.8" },
      { type: "AAAA", name: target.target },
    ],
  });
  expect(await resolveRecords("_443._tcp.replicas.web", "SRV")).toHaveLength(3);
  // With two ports, a port name is ambiguous.
  for (const name of ["_https._tcp.web", "_5432._udp.db", "_81._tcp.web"])
    expect(await resolveRecords(name, "SRV")).toBe("no such name");
  expect(await resolveRecords("_5432._tcp.db", "A")).toEqual([]);
});

test("PTR queries return the service or replica that has the address", async () => {
  const names = (name: string) => [`PTR "${name}.muster.internal"`, `PTR "${name}.svc.cluster.local"`];
  expect(await resolveRecords("7.0.223.10.in-addr.arpa", "PTR")).toEqual(names("web.shop"));
  expect(await resolveRecords("11.4.208.10.in-addr.arpa", "PTR")).toEqual(names("1.web.shop"));
  const ipv6 = "fd123456000000000001000000000002".split("").toReversed().join(".");
  expect(await resolveRecords(`${ipv6}.ip6.arpa`, "PTR")).toEqual(names("1.web.shop"));
  expect(await resolveRecords("1.1.168.192.in-addr.arpa", "PTR")).toBe("outside");
});

test("fleet addresses of unfollowed deployments get generic names that resolve back", async () => {
  for (const [address, type, label] of [
    ["10.208.5.200", "A", "ip-10-208-5-200"],
    ["10.223.9.9", "A", "ip-10-223-9-9"],
    ["169.254.1.1", "A", "ip-169-254-1-1"],
    ["fd12:3456::7:0:0:1", "AAAA", "ip-fd12-3456-0-0-7-0-0-1"],
  ] as const) {
    expect(await resolveRecords(reverseNameOf(address), "PTR")).toEqual([`PTR "${label}.muster.internal"`]);
    expect(await resolveRecords(`${label}.muster.internal`, type)).toEqual([`${type} "${address}"`]);
  }
  for (const address of ["10.208.6.1", "fd12:3457::1"])
    expect(await resolveRecords(reverseNameOf(address), "PTR")).toBe("outside");
  expect(await resolveRecords("208.10.in-addr.arpa", "PTR")).toBe("outside");
  for (const label of ["ip-192-0-2-1", "ip-10-208-5-300", "ip--"])
    expect(await resolveRecords(`${label}.muster.internal`, "A")).toBe("no such name");
});

test("names within a fleet namespace are not forwarded upstream", async () => {
  for (const name of [
    "gone.shop",
    "My_Gone.Shop",
    "1.gone.shop",
    "replicas.gone.shop",
    "_80._tcp.gone.shop",
    "gone.shop.svc",
  ])
    expect([name, await resolveRecords(name, "A")]).toEqual([name, "no such name"]);
  expect(await resolveRecords("db.silent", "A")).toBe("failed");
  for (const name of ["shop", "www.example.shop", "example.dev", "www.example.silent"])
    expect([name, await resolveRecords(name, "A")]).toEqual([name, "outside"]);
});

test("an empty non-terminal exists, except for clients that would end their search at it", async () => {
  const asked = { additionals: [extension] };
  for (const name of [
    "shop.muster.internal",
    "_tcp.db.shop.muster.internal",
    "example.com.shop.muster.internal",
    "svc.cluster.local",
    "shop.svc.cluster.local",
    "shop.pod.cluster.local",
    "4.208.10.in-addr.arpa",
  ])
    expect([name, await resolveRecords(name, "A", asked), await resolveRecords(name, "NS")]).toEqual([
      name,
      [],
      [],
    ]);
  for (const name of [
    "none.muster.internal",
    "_udp.db.shop.muster.internal",
    "ample.com.shop.muster.internal",
  ])
    expect(await resolveRecords(name, "A", asked)).toBe("no such name");
  expect(await resolveRecords("shop.muster.internal", "A")).toBe("no such name");
});

test("names of the client's namespace come before those of another namespace", async () => {
  const of = [web, { ...db, namespace: "blog", name: "auth" }, { ...db, namespace: "web", name: "tasks" }];
  expect(await resolveRecords("auth.blog", "A", { of })).toEqual(serviceOfWeb);
  expect(await resolveRecords("tasks.web", "A", { of })).toHaveLength(3);
  expect(await resolveRecords("auth.blog.muster.internal", "A", { of })).toEqual(['A "10.223.0.8"']);
  expect(await resolveRecords("7.web", "A", { of: [web, { ...db, namespace: "web", name: "7" }] })).toBe(
    "no such name",
  );
});

test("a query is refused when the replica may reach none of its resolvers", async () => {
  expect(await resolveRecords("example.com", "A", { from: "10.208.4.13" })).toBe("refused");
});

test("tasks is Swarm's alias for replicas, unless a deployment has that name", async () => {
  for (const name of [
    "tasks.web",
    "tasks.web.shop",
    "tasks.web.shop.muster.internal",
    "tasks.auth.example.com",
  ])
    expect(await resolveRecords(name, "A")).toEqual(await resolveRecords("replicas.web", "A"));
  const of = [
    { ...web, name: "shop" },
    { ...db, name: "tasks" },
  ];
  expect(await resolveRecords("tasks.shop", "A", { of })).toEqual(['A "10.223.0.8"']);
});

test("name compression fits 28 replicas into 512 bytes", async () => {
  const answer = await sendQuery("replicas.web.shop.muster.internal", "A", {
    of: [{ ...web, replicas: replicas(28) }],
  });
  expect(answer).toMatchObject({
    flag_tc: false,
    answers: Array.from({ length: 28 }, () => ({ name: "replicas.web.shop.muster.internal" })),
  });
});

test("external names are forwarded, even if the fleet lookup fails", async () => {
  for (const name of ["example.com", "www.example.com", "printer", "web.lost", "_http._tcp.example.com", "."])
    expect(await resolveRecords(name, "A")).toBe("outside");
  expect(await resolveRecords("web.lost.muster.internal", "A")).toBe("failed");
  // Search domains generate many nonexistent names. Forwarding them would leak them to external resolvers.
  expect(await resolveRecords("example.com.shop.muster.internal", "A")).toBe("no such name");
  expect(await resolveRecords("printer.muster.internal", "A")).toBe("no such name");
});

/**
 * The cases of "Kubernetes DNS-Based Service Discovery" 1.0.1, by section. A deployment corresponds to a
 * ClusterIP service, and its `replicas` name to a headless service. Ports have no names, so a number or any
 * name selects the only port.
 */
test.each([
  ["2.2 schema version", "dns-version.cluster.local", "TXT", 1],
  ["2.3.1 address of a service", "web.shop.svc.cluster.local", "A", serviceOfWeb],
  ["2.3.1 address of a service without endpoints", "db.shop.svc.cluster.local", "A", ['A "10.223.0.8"']],
  ["2.3.1 no such service", "none.shop.svc.cluster.local", "A", "no such name"],
  ["2.3.2 port of a service", "_https._tcp.db.shop.svc.cluster.local", "SRV", 1],
  [
    "2.3.2 a port that the service does not have",
    "_53._tcp.db.shop.svc.cluster.local",
    "SRV",
    "no such name",
  ],
  ["2.3.3 reverse lookup of a service address", "7.0.223.10.in-addr.arpa", "PTR", 2],
  ["2.4.1 addresses of endpoints", "replicas.web.shop.svc.cluster.local", "A", 3],
  ["2.4.1 no endpoint is ready", "replicas.db.shop.svc.cluster.local", "A", "no such name"],
  ["2.4.1 one endpoint by its hostname", "web-1.web.shop.svc.cluster.local", "A", ['A "10.208.4.11"']],
  ["2.4.2 port of each endpoint", "_443._tcp.replicas.web.shop.svc.cluster.local", "SRV", 3],
  ["2.4.3 reverse lookup of an endpoint address", "11.4.208.10.in-addr.arpa", "PTR", 2],
  ["2.6 an address encoded in a name", "10-3-0-1.shop.pod.cluster.local", "A", ['A "10.3.0.1"']],
  ["a name that the search domain cluster.local completes", "web.shop.svc", "A", serviceOfWeb],
  ["names are case-insensitive", "Web.SHOP.svc.Cluster.Local", "A", serviceOfWeb],
] as const)("Kubernetes: %s", async (_, name, type, expected) => {
  const found = await resolveRecords(name, type);
  if (typeof expected === "number") expect(found).toHaveLength(expected);
  else expect(found).toEqual(expected);
});

test("a query in the Kubernetes zone gets targets in that zone", async () => {
  const target = "db.shop.svc.cluster.local";
  expect(await resolveRecords(`_5432._tcp.${target}`, "SRV")).toEqual([
    `SRV ${JSON.stringify({ priority: 0, weight: 0, port: 5432, target })}`,
  ]);
});

test("a large response is truncated over UDP and complete over TCP", async () => {
  const of = [{ ...web, replicas: replicas(100) }];
  const plain = await sendQuery("replicas.web", "A", { of });
  const larger = await sendQuery("replicas.web", "A", { of, additionals: [extension] });
  const whole = await sendQuery("replicas.web", "A", { of, isStream: true });
  if (typeof plain === "string" || typeof larger === "string" || typeof whole === "string")
    throw new Error("no answer");
  expect(plain).toMatchObject({ flag_tc: true, additionals: [] });
  expect(plain.bytes).toBeLessThanOrEqual(512);
  expect(plain.answers?.length).toBeGreaterThan(10);
  expect(larger).toMatchObject({ flag_tc: true, additionals: [{ type: "OPT" }] });
  expect(larger.bytes).toBeLessThanOrEqual(1_232);
  expect(larger.answers?.length).toBeGreaterThan(plain.answers?.length ?? 0);
  expect(whole.flag_tc).toBe(false);
  expect(new Set(whole.answers?.map((one) => "data" in one && one.data)).size).toBe(100);
  // Truncation does not always drop the same replicas.
  const first = plain.answers?.map((one) => "data" in one && one.data);
  expect(first).not.toEqual(
    replicas(100)
      .slice(0, first?.length)
      .map(({ ipv4 }) => ipv4),
  );
});

test("a malformed packet gets a valid response or none", async () => {
  const answers = answersOf(web, db);
  const questions = [{ name: "web.shop.muster.internal", type: "A" as const }];
  const valid = encode({ type: "query", id: 1, flags: 256, questions });
  const damaged = fc
    .array(fc.tuple(fc.nat(valid.length - 1), fc.nat(255)), { maxLength: 6 })
    .map((changes) => {
      const bytes = Uint8Array.from(valid);
      for (const [at, value] of changes) bytes[at] = value;
      return bytes;
    });
  const cut = fc.nat(valid.length).map((length) => valid.subarray(0, length));
  await fc.assert(
    fc.property(fc.oneof(damaged, cut, fc.uint8Array({ maxLength: 600 })), async (packet) => {
      const reply = await answers.reply({ packet, from: "10.208.4.10", isStream: false });
      if (reply.kind !== "answer") return;
      expect(reply.packet.length).toBeLessThanOrEqual(1_232);
      expect(decode(Buffer.from(reply.packet))).toMatchObject({
        type: "response",
        id: Buffer.from(packet).readUInt16BE(0),
      });
    }),
    { numRuns: 2_000 },
  );
});

test("a response packet is ignored", async () => {
  const packet = encode({ type: "response", id: 1, questions: [{ name: "web", type: "A" }] });
  expect(await answersOf(web).reply({ packet, from: "10.208.4.10", isStream: false })).toEqual({
    kind: "silence",
  });
});

test("the external target of a CNAME record is resolved upstream", async () => {
  const questions = [{ name: "hosted", type: "A" } as const];
  const reply = await answersOf().reply({
    packet: encode({ id: 7, questions }),
    from: "10.208.4.10",
    isStream: false,
  });
  const { query, response } = defined(reply.kind === "outside" ? reply.rewrite : undefined, "a new query");
  expect(decode(Buffer.from(query)).questions).toMatchObject([{ name: "db.example.org", type: "A" }]);
  const record = { type: "A", name: "db.example.org", data: "192.0.2.7" } as const;
  expect(decode(Buffer.from(response(encode({ type: "response", answers: [record] }))))).toMatchObject({
    id: 7,
    questions,
    answers: [{ type: "CNAME", name: "hosted", data: "db.example.org" }, record],
  });
  expect(decode(Buffer.from(response(Uint8Array.of(1))))).toMatchObject({ rcode: "SERVFAIL" });
});
