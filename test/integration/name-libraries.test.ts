/**
 * Tests of DNS lookups through several resolver libraries, which differ in how they handle search domains and
 * missing record types.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { decode, encode } from "dns-packet";
import { createRng } from "../../src/core/rng.ts";
import { DnsResponder } from "../../src/node/names/dns-responder.ts";
import type { NamedAlias, NamedDeployment } from "../../src/node/names/name-directory.ts";
import { run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { makeNameServerRig } from "./name-server-rig.ts";

const service = { ipv4: "10.223.0.7", ipv6: "fd12:3456::1:0:ffff:ffff" };
const outside = "192.0.2.7";
const noSuchName = 3;

function deployment(name: string, count: number, more: object = {}): NamedDeployment {
  const replicas = Array.from({ length: count }, (_, replica) => ({
    replica,
    ipv4: `10.208.4.${replica + 10}`,
    ipv6: `fd12:3456::1:0:0:${(replica + 1).toString(16)}`,
    ...more,
  }));
  return { namespace: "shop", name, service, ports: [], replicas };
}

const deployments = [
  deployment("web", 2),
  deployment("four", 2, { families: ["ipv4"] }),
  deployment("six", 2, { families: ["ipv6"] }),
  deployment("many", 60),
];

const aliases = [
  { name: "front", ipv4: "10.223.0.9" },
  { name: "peers", ipv4: undefined },
].map(({ name, ipv4 }): NamedAlias => ({
  namespace: "shop",
  name,
  ipv4,
  members: [{ ...deployment("web", 2), map: { name }, hostname: undefined }],
}));

/** The upstream resolver: two names have only an IPv4 address, and no other name exists. */
function resolver(packet: Uint8Array): Uint8Array {
  const { id = 0, questions = [] } = decode(Buffer.from(packet));
  const [{ name, type } = { name: "", type: "A" }] = questions;
  const isKnown = name === "example.com" || name === "shop.lan";
  const answers = isKnown && type === "A" ? [{ type: "A" as const, name, ttl: 5, data: outside }] : [];
  return encode({ type: "response", id, flags: isKnown ? 0 : noSuchName, questions, answers });
}

const programs = [...networkPrograms, "getent", "unshare", "musl-gcc"];
describe.if(canRun("DNS with several resolver libraries", programs))(
  "DNS lookups with several resolver libraries",
  () => {
    let rig: Awaited<ReturnType<typeof makeNameServerRig>>;
    const directory = mkdtempSync(join(tmpdir(), "muster-libraries-"));
    const resolverFile = join(directory, "resolv.conf");
    const musl = join(directory, "name-lookup");
    const script = join(directory, "look-up.ts");

    beforeAll(async () => {
      rig = await makeNameServerRig();
      await rig.resolve("127.0.0.2", resolver);
      rig.name("127.0.0.2");
      // A library may query an address family only if the machine has an address of that family.
      await run(...rig.inside, "ip", "address", "add", "fd12:3456::1:0:0:1/128", "dev", "lo", "nodad");
      writeFileSync(
        resolverFile,
        "search shop.muster.internal muster.internal lan\nnameserver 169.254.1.1\noptions timeout:30\n",
      );
      writeFileSync(
        script,
        `const found = await Bun.dns.lookup(process.argv[2], { backend: "c-ares" });
       console.log(found.map(({ address }) => address).join("\\n"));`,
      );
      await run("musl-gcc", "-static", "-o", musl, join(import.meta.dir, "name-lookup.c"));
      const answers = new DnsResponder({
        directory: {
          namespaceAt: () => "shop",
          resolversAt: () => undefined,
          reachableResolversAt: async () => [],
          find: async (namespace, name) =>
            deployments.find((one) => one.namespace === namespace && one.name === name),
          findAliased: async () => [],
          findAliasMap: async (namespace, name) =>
            aliases.find((one) => one.namespace === namespace && one.name === name),
          aliasesAt: () => [],
          hasAliasBelow: () => false,
          hasNamespace: async (namespace) => namespace === "shop",
          networks: () => [],
          ownerOf: () => undefined,
        },
        logger: { info() {} },
        rng: createRng(1),
      });
      // Queries here come from the node's own address, for which nothing is forwarded upstream, so use a
      // replica's address.
      await rig.open().start(async (question) => answers.reply({ ...question, from: "10.208.4.10" }));
    });
    afterAll(async () => {
      await rig?.dispose();
      rmSync(directory, { recursive: true, force: true });
    });

    const libraries = {
      glibc: ["getent", "ahosts"],
      musl: [musl],
      "c-ares": [process.execPath, script],
    };

    for (const [library, command] of Object.entries(libraries)) {
      /** Returns the distinct addresses of a name, or undefined if it does not exist. */
      const lookUp = async (name: string): Promise<readonly string[] | undefined> => {
        const asked = `mount --bind ${resolverFile} /etc/resolv.conf && exec "$@"`;
        const words = ["unshare", "--mount", "sh", "-c", asked, "sh", ...command, name];
        const said = await run(...rig.inside, ...words).catch(() => undefined);
        const addresses = said?.split("\n").flatMap((line) => line.split(" ")[0] || []);
        return addresses && [...new Set(addresses)].toSorted();
      };

      test(`${library} resolves names with one or both address families`, async () => {
        const both = [service.ipv4, service.ipv6];
        for (const name of ["web", "web.shop", "web.shop.muster.internal"])
          expect([name, await lookUp(name)]).toEqual([name, both]);
        expect(await lookUp("four")).toEqual([service.ipv4]);
        expect(await lookUp("six")).toEqual([service.ipv6]);
        expect(await lookUp("example.com")).toEqual([outside]);
        expect(await lookUp("shop")).toEqual([outside]);
        expect(await lookUp("nobody")).toBeUndefined();
      });

      test(`${library} resolves an alias map and its replicas under every Kubernetes suffix`, async () => {
        for (const suffix of ["", ".shop", ".shop.svc", ".shop.svc.cluster.local"]) {
          expect([suffix, await lookUp(`front${suffix}`)]).toEqual([suffix, ["10.223.0.9"]]);
          expect([suffix, await lookUp(`web-1.peers${suffix}`)]).toEqual([suffix, ["10.208.4.11"]]);
        }
        expect(await lookUp("peers")).toEqual(["10.208.4.10", "10.208.4.11"]);
      });

      test(`${library} resolves more replicas than fit in one response`, async () => {
        const found = (await lookUp("replicas.many")) ?? [];
        const known = new Set(deployments.at(-1)?.replicas.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]));
        expect(found.filter((address) => !known.has(address))).toEqual([]);
        expect(found.length).toBeGreaterThan(20);
      });
    }
  },
);
