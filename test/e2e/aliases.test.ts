/** Tests of alias maps, subdomains and allowed ports with real containers. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { readIfExists } from "../../src/linux/files.ts";
import { defined } from "../../src/model/assert.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, mustRun, run } from "./binary.ts";
import { Fleet, retried } from "./fleet.ts";
import { drainOnTerm } from "./requests.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const namespace = "aliases";
const idle = `${drainOnTerm}; while :; do sleep 3600 & wait $!; done`;

const isHttpd = (pid: number): boolean => readIfExists(`/proc/${pid}/comm`) === "httpd\n";

describe.skipIf(missing.length > 0)("alias maps", () => {
  let fleet: Fleet;

  const apply = async (manifests: readonly object[], ...flags: readonly string[]): Promise<void> => {
    const text = manifests.map((one) => JSON.stringify({ image: fleet.image, ...one })).join("\n---\n");
    expect(await fleet.withInput("n1", text, "apply", "-f", "-", ...flags)).toMatchObject({ code: 0 });
  };
  /** A deployment that serves its host name on `port`, which the client may reach, and on 99, which it may not. */
  const server = (name: string, replicas: number, port: number) => ({
    name,
    replicas,
    command: ["sh", "-c", `httpd -p 99 -h /etc; httpd -p ${port} -h /etc; ${idle}`],
    probes: { readiness: { tcp: port, period: "1s", timeout: "900ms" } },
    aliases: [{ name: "stable", ports: [{ name: "http", port: 8000, target: port }, "9000:99"] }],
    private: true,
    allow: [{ from: `${namespace}/shopper`, ports: [port] }],
  });
  const containerOf = (name: string, replica = 0) =>
    defined(
      fleet.containers(name).find((one) => one.replica === replica),
      `replica ${replica} of ${name}`,
    );
  /** Returns a command that runs a host program with a replica's network, host name and resolver files. */
  const inside = async (name: string, replica: number, ...command: readonly string[]): Promise<string[]> => {
    const pid = defined(containerOf(name, replica).pids[0], "the first process");
    const directory = join(fleet.directory, `etc-${name}-${replica}`);
    for (const file of ["hosts", "resolv.conf"])
      await Bun.write(join(directory, file), await Bun.file(`/proc/${pid}/root/etc/${file}`).text());
    const script = 'for file in hosts resolv.conf; do mount --bind "$0/$file" /etc/$file; done; exec "$@"';
    return [
      "nsenter",
      "-t",
      `${pid}`,
      "--net",
      "--uts",
      "unshare",
      "--mount",
      "sh",
      "-ec",
      script,
      directory,
      ...command,
    ];
  };
  const client = (address: string, ...count: readonly string[]) =>
    inside(
      "shopper",
      0,
      process.execPath,
      join(import.meta.dir, "alias-client.ts"),
      `http://${address}/hostname`,
      ...count,
    );
  const request = async (address: string, count: number): Promise<Readonly<Record<string, number>>> =>
    JSON.parse(await mustRun(await client(address, `${count}`)));
  const untilResponse = (address: string, response: RegExp) =>
    waitFor(`${address} responds with ${response}`, async () => {
      const [found = ""] = Object.keys(await request(address, 1));
      return response.test(found) || notYet(found);
    });

  beforeAll(async () => {
    fleet = await Fleet.shared(namespace);
    await apply([server("stable", 4, 80), server("canary", 1, 81), { name: "shopper" }], "--wait");
  });
  afterAll(async () => fleet?.down());

  test("a canary with one replica of five gets 15 to 25 % of 1,000 connections, at its own port", async () => {
    await waitFor("the client's machine knows all five replicas", () =>
      fleet
        .client(containerOf("shopper").machine)
        .resolve("replicas.stable", namespace)
        .then(({ records }) => records.length === 5 || notYet(JSON.stringify(records)), retried),
    );
    // The kernel picks at random, so one fair sample in about 15,000 is out of bounds. A busy machine may also
    // omit a node for a moment. Three misses in a row mean that the shares are wrong.
    const isFair = (counts: readonly number[]) =>
      counts.length === 5 && counts.every((one) => one >= 150 && one <= 250);
    let counts: Readonly<Record<string, number>> = {};
    for (let sample = 0; sample < 3 && !isFair(Object.values(counts)); sample += 1)
      counts = await request("stable:8000", 1_000);
    expect(Object.keys(counts).filter((name) => !name.startsWith("stable-"))).toEqual(["canary-0"]);
    expect(counts["canary-0"]).toBeWithin(150, 251);
  });

  test("only the allowed port is open, and a trace names the rule", async () => {
    for (const host of ["canary", "canary-0.stable"]) await untilResponse(`${host}:81`, /^canary-0$/);
    for (const address of ["stable:9000", "stable:80", "canary:99", "canary-0.stable:99"])
      expect(Object.keys(await request(address, 3))).toEqual([expect.stringMatching(/connect/i)]);
    const expected = {
      8000: /canary\/0 on \w+: reachable[^]*routes to port 81 of/,
      9000: /STOPS: aliases\/canary allows aliases\/shopper only on 81/,
      80: /the alias stable has no port 80\/tcp/,
    };
    for (const [port, pattern] of Object.entries(expected))
      await waitFor(`the trace to port ${port} matches ${pattern}`, async () => {
        const { out, errors } = await fleet.on("n1", "net", "trace", "shopper", "stable", "--port", port);
        return pattern.test(out + errors) || notYet(out + errors);
      });
  });

  test("private peers resolve and reach each other while their init containers run", async () => {
    const init = { name: "init", image: fleet.image, command: ["sh", "-c", `httpd -p 80 -h /etc; ${idle}`] };
    const aliases = [
      { name: "peers", each: true, unready: true },
      { name: "ready-peers", each: true },
    ];
    await apply([
      { name: "peer", replicas: 2, subdomain: "peers", private: true, aliases, initContainers: [init] },
    ]);
    // A count of processes would not do: runc has three short-lived ones in the cgroup while it creates a container.
    await waitFor(
      "both init containers serve",
      () => fleet.containers("peer").filter(({ pids }) => pids.some(isHttpd)).length === 2,
    );
    for (const [own, other] of [
      [0, 1],
      [1, 0],
    ] as const) {
      const url = `http://peer-${other}.peers.${namespace}.svc/hostname`;
      await waitFor(`${url} responds`, async () => {
        const { out, errors } = await run(
          await inside("peer", own, "curl", "-sS", "--noproxy", "*", "-m", "20", url),
        );
        return out === `peer-${other}\n` || notYet(errors);
      });
    }
    expect(await mustRun(await inside("peer", 1, "sh", "-c", "hostname -f; hostname -i"))).toMatch(
      /^peer-1\.peers\.aliases\.svc\.cluster\.local\n10(\.\d+){3}\n$/,
    );
    expect((await run(await inside("peer", 0, "getent", "hosts", "peer-1.ready-peers."))).code).toBe(2);
  });

  test.if(isLong)("a rolling update behind an alias loses no connection", async () => {
    await using child = Bun.spawn(await client("stable:8000"), { stdio: ["pipe", "pipe", "inherit"] });
    const reader = child.stdout.getReader();
    await reader.read();
    await fleet.text("n1", "restart", "stable", "--wait");
    await child.stdin.end();
    const counts: Readonly<Record<string, number>> = JSON.parse(
      new TextDecoder().decode((await reader.read()).value),
    );
    expect(Object.keys(counts).filter((name) => !/^(stable|canary)-\d+$/.test(name))).toEqual([]);
    expect(Object.keys(counts).length).toBeGreaterThan(5);
  });

  test.if(isLong)("an alias reaches a sleeping replica, and one on the host network", async () => {
    const other = (name: string, port: number) => ({
      name,
      command: ["sh", "-c", `httpd -p ${port} -h /etc; ${idle}`],
      ports: [port],
      hostname: name,
      aliases: [{ name: `to-${name}`, ports: [`80:${port}`] }],
      private: true,
      allow: [{ from: `${namespace}/*`, ports: [port] }],
    });
    await apply(
      [
        { ...other("dozer", 82), scale: { min: 0, idle: "1s" } },
        { ...other("hosted", 18_245), network: "host" },
      ],
      "--wait",
    );
    await untilResponse("to-hosted", /^hosted$/);
    await waitFor(
      "the replica sleeps",
      async () => (await fleet.inspect("n1", "dozer")).replicas[0]?.sleep === "asleep" || undefined,
    );
    expect(await request("to-dozer", 1)).toEqual({ dozer: 1 });
  });
});
