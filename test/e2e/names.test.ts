/**
 * Tests that replicas resolve each other by name and stay reachable while agents are killed and replicas
 * change.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, mustRun, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { stateOf } from "./machine-state.ts";
import { drainOnTerm, Requests } from "./requests.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

/** Serves the replica's hostname. */
const server = ["/bin/httpd", "-f", "-p", "5432", "-h", "/etc"];

describe.skipIf(missing.length > 0)("names", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("e2enames", 3);
    await fleet.text("n1", "run", "--name", "db", "--replicas", "3", "-p", "5432", fleet.image, ...server);
    await fleet.text("n1", "run", "--name", "web", fleet.image);
    await fleet.untilExactly("n1", "db", 3);
    await fleet.untilExactly("n1", "web", 1);
  });
  afterAll(async () => fleet?.down());

  /**
   * Returns a command that runs a host program, with its C library, in the network and with the resolvers of
   * `web`'s replica.
   */
  const asWeb = (...command: readonly string[]): readonly string[] => {
    const pid = defined(fleet.containers("web")[0]?.pids[0], "the replica of web");
    const file = join(fleet.directory, "resolv.conf");
    copyFileSync(`/proc/${pid}/root/etc/resolv.conf`, file);
    const script = `mount --bind ${file} /etc/resolv.conf && exec "$@"`;
    return [
      "nsenter",
      `--net=/proc/${pid}/ns/net`,
      "unshare",
      "--mount",
      "sh",
      "-c",
      script,
      "sh",
      ...command,
    ];
  };
  const hostAt = async (name: string): Promise<string> => {
    const { out, errors } = await run(
      asWeb("curl", "-sS", "--max-time", "20", `http://${name}:5432/hostname`),
    );
    return (out || errors).trim();
  };

  test("a replica reaches a deployment and each of its replicas by name", async () => {
    const reached = new Set<string>();
    await waitFor("the service routes to all replicas", async () => {
      reached.add(await hostAt("db"));
      return ["db-0", "db-1", "db-2"].every((one) => reached.has(one)) || notYet([...reached].join(", "));
    });
    for (const name of ["2.db", "db-2.db", "2.db.default", "2.db.default.svc.cluster.local"])
      expect(await hostAt(name)).toBe("db-2");
  });

  test("names resolve across an agent restart", async () => {
    const { machine } = defined(fleet.containers("web")[0], "the replica of web");
    // The default of two attempts would give the agent only 10 s to start.
    const lookUp = () => mustRun([...asWeb("env", "RES_OPTIONS=attempts:5", "getent", "ahosts", "db")]);
    await lookUp();
    await fleet.lab("kill-agent", machine);
    const asked = Array.from({ length: 20 }, lookUp);
    await fleet.lab("start-agent", machine);
    for (const out of await Promise.all([...asked, lookUp()])) expect(out).toMatch(/^10\.223\./m);
  });

  test("no request fails while replicas are replaced and scaled, and a machine leaves", async () => {
    const file = join(fleet.directory, "page.yaml");
    const manifest = {
      ...{ name: "page", image: fleet.image, replicas: 4, ports: ["8080:80"] },
      // The server daemonises, so the shell does not have to wait for it.
      command: ["/bin/sh", "-c", `httpd -p 80 -h /etc; ${drainOnTerm}; while :; do sleep 1 & wait $!; done`],
      probes: { readiness: { http: "80/hostname", period: "1s", timeout: "900ms" } },
    };
    // JSON is valid YAML.
    await Bun.write(file, JSON.stringify(manifest));
    await fleet.text("n1", "apply", "-f", file, "--wait");
    const urls = [1, 2].map((number) => `http://10.99.0.${number}:8080/hostname`);
    // `--wait` covers the replicas, but not the published port of each machine.
    for (const url of urls)
      await waitFor(`${url} responds`, () =>
        fleet
          .inSwitch("curl", "-sSf", "--max-time", "20", url)
          .catch((error: unknown) => notYet(String(error))),
      );
    const requests = new Requests(fleet, urls);
    await fleet.text("n1", "restart", "page", "--wait");
    await fleet.text("n2", "scale", "page", "2", "--wait");
    await fleet.text("n1", "scale", "page", "4", "--wait");
    await fleet.text("n3", "down");
    const { answered, failures } = await requests.end();
    expect(failures).toEqual([]);
    expect(answered).toBeGreaterThanOrEqual(100);
    const { links, routes, rules, mounts } = await stateOf(fleet, "n3");
    expect({ links, rules, mounts }).toEqual({ links: ["lo", "eth0"], rules: [], mounts: [] });
    expect(routes.filter((route) => !/ dev eth0\b/.test(route))).toEqual([]);
  });

  test("a link that loses packets is named, and the replicas behind it keep only their own names", async () => {
    const { machine } = defined(fleet.containers("web")[0], "the replica of web");
    const far = defined(
      fleet.containers("db").find((one) => one.machine !== machine),
      "a replica of db elsewhere",
    );
    const [from, to] = [machine, far.machine].map((name) => `p${name.slice(1)}`);
    // Pings and replica traffic use UDP. Loss on the agents' TCP connections would only slow the commands down.
    const rule = `iifname ${from} oifname ${to} meta l4proto udp numgen random mod 100 < 30 drop`;
    await fleet.inSwitch("nft", `add rule bridge lab cuts ${rule}`);
    const addresses = async (name: string): Promise<readonly string[]> =>
      (await mustRun(asWeb("getent", "ahostsv4", name))).match(/^\S+/gm) ?? [];
    const shows = (command: string, text: string): Promise<unknown> =>
      waitFor(`${command} names the link`, async () => {
        const { out, errors } = await fleet.on(machine, command);
        return (out + errors).includes(text) || notYet(out + errors);
      });
    await shows("ps", `the link from ${machine} to ${far.machine} loses packets`);
    await shows("net", "connections avoid this path");
    const [address] = await addresses(`${far.replica}.db`);
    expect(await addresses("replicas.db")).not.toContain(defined(address, "the replica's address"));
    for (let count = 0; count < 10; count++)
      expect(await hostAt("db")).toMatch(new RegExp(`^db-[^${far.replica}]$`));
  });
});
