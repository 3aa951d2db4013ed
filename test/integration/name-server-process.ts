/**
 * An agent's name server in a process that a test can kill. Every name in the namespace `shop` resolves to a
 * deployment.
 */
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { NetworkNamespaces } from "../../src/adapters/fabrics/host/kernel/network-namespace.ts";
import { HostNameServer, hostNameServerDefaults } from "../../src/adapters/names/host-name-server.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { createRng } from "../../src/core/rng.ts";
import { DnsResponder } from "../../src/node/names/dns-responder.ts";
import { quiet } from "./fabric-rig.ts";

const [network = "", holderPath = "", file = "", port = ""] = process.argv.slice(2);
const service = { ipv4: "10.223.0.7", ipv6: "fd12:3456:0:0:1:0:ffff:ffff" };
const answers = new DnsResponder({
  directory: {
    namespaceAt: () => "shop",
    resolversAt: () => undefined,
    reachableResolversAt: async () => [],
    find: async (namespace, name) =>
      namespace === "shop" ? { namespace, name, service, ports: [], replicas: [] } : undefined,
    findAliased: async () => [],
    findAliasMap: async () => undefined,
    aliasesAt: () => [],
    hasAliasBelow: () => false,
    hasNamespace: async () => false,
    networks: () => [],
    ownerOf: () => undefined,
  },
  logger: { info() {} },
  rng: createRng(1),
});
const namespaces = new NetworkNamespaces(openNetworkCalls());
const server = new HostNameServer(
  { clock: new SystemClock(), log: quiet },
  { ...hostNameServerDefaults, holderPath, resolvers: { file, port: Number(port) } },
);
await server.serveIn((open) => namespaces.within(network, open));
await server.start(async (question) => answers.reply(question));
console.log("ready");
