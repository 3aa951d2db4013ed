import { expect, test } from "bun:test";
import { FleetNames } from "./fleet-names.ts";
import type { AliasMember, NamedAlias } from "./name-directory.ts";

function member(name: string, target: number, addresses: readonly string[], hostname?: string): AliasMember {
  const replicas = addresses.map((ipv4, replica) => ({ replica, ipv4, ipv6: "fd12::1" }));
  return {
    name,
    hostname,
    replicas,
    map: { name: "", ports: [{ name: "http", port: 80, target, protocol: "tcp" }] },
  };
}

const members = [
  member("canary", 9090, ["10.208.0.3"], "bird"),
  member("web", 8080, ["10.208.0.1", "10.208.0.2"]),
];
const peers: NamedAlias = { namespace: "shop", name: "peers", ipv4: undefined, members };
const aliases: readonly NamedAlias[] = [
  peers,
  { ...peers, name: "web", ipv4: "10.223.0.9" },
  { ...peers, name: "shop", ipv4: "10.223.0.8" },
  { ...peers, name: "empty", members: [member("web", 80, [])] },
];
const service = { ipv4: "10.223.0.1", ipv6: "fd12::ffff" };
const names = new FleetNames({
  directory: {
    namespaceAt: () => "shop",
    resolversAt: () => undefined,
    reachableResolversAt: async () => [],
    find: async (namespace, name) =>
      namespace === "shop" && ["web", "db", "lost"].includes(name)
        ? { namespace, name, service, ports: [], replicas: [] }
        : undefined,
    findAliased: async () => [],
    findAliasMap: async (namespace, name) => {
      if (name === "lost") throw new Error("timed out");
      return aliases.find((one) => one.namespace === namespace && one.name === name);
    },
    aliasesAt: () => [peers],
    hasAliasBelow: () => false,
    hasNamespace: async (namespace) => namespace === "shop",
    networks: () => ["10.208.0.0/23"],
    ownerOf: () => undefined,
  },
});

async function lookUp(name: string, type: string): Promise<string> {
  const found = await names.find({ name, type, home: "shop" });
  if (found.kind !== "found") return found.kind;
  return found.answers
    .map((one) => (one.type === "SRV" ? `${one.data.target}:${one.data.port}` : "data" in one && one.data))
    .join(" ")
    .replaceAll(".shop.svc.cluster.local", ".~");
}

test.each([
  ["web", "A", "10.223.0.9"],
  ["web", "AAAA", ""],
  ["db", "A", service.ipv4],
  ["peers", "A", "10.208.0.3 10.208.0.1 10.208.0.2"],
  ["Web-1.peers", "A", "10.208.0.2"],
  ["web-1.peers", "AAAA", ""],
  ["web-2.peers", "A", "no-such-name"],
  ["bird.peers", "A", "10.208.0.3"],
  ["canary-0.web", "A", "10.208.0.3"],
  ["0.web", "A", "10.208.0.1"],
  ["empty", "A", "no-such-name"],
  ["_http._tcp.web", "SRV", "web.~:80"],
  ["_80._tcp.web", "SRV", "web.~:80"],
  ["_http._udp.web", "SRV", "no-such-name"],
  ["_grpc._tcp.web", "SRV", "no-such-name"],
  ["_http._tcp.peers", "SRV", "bird.peers.~:9090 web-0.peers.~:8080 web-1.peers.~:8080"],
  ["peers", "SRV", "bird.peers.~:9090 web-0.peers.~:8080 web-1.peers.~:8080"],
])("%s %s gives %p under every suffix", async (name, type, answer) => {
  for (const suffix of ["", ".shop", ".shop.svc", ".shop.svc.cluster.local", ".shop.muster.internal"])
    expect([suffix, await lookUp(name + suffix, type)]).toEqual([suffix, answer]);
});

test("an alias map hides no external name that ends in it", async () => {
  expect(await lookUp("example.web", "A")).toBe("outside");
});

test("a failed lookup of an alias map does not fall back to the deployment of that name", async () => {
  expect(await lookUp("lost.shop", "A")).toBe("unavailable");
});

test("a replica's address resolves to its name below the alias", async () => {
  expect(await lookUp("2.0.208.10.in-addr.arpa", "PTR")).toBe("web-1.peers.~");
});
