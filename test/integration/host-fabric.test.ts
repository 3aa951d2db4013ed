import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, readlinkSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { interfacePrefix } from "../../src/adapters/fabrics/host/kernel-names.ts";
import type { PortSpec } from "../../src/model/deployment/spec.ts";
import type { Endpoint } from "../../src/ports/fabric.ts";
import { waitFor } from "../wait-for.ts";
import { makeFabricRig, run, type FabricRig } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

const runsHere = canRun("host fabric on this machine", networkPrograms);
/** The wait for a response that must not come. */
const silenceSeconds = 2;
const addressOf = (last: number): string => `fd12:3456:789a:bcde:f012:3456:0:${last.toString(16)}`;
const web = { container: 80, published: 18080, protocol: "tcp" as const };

describe.if(runsHere)("host fabric on this machine", () => {
  let rig: FabricRig;
  let files: string;
  let outside: string;
  const servers: Bun.Subprocess[] = [];

  /**
   * Adds a neighbour machine on its own link, at fd99::2 and 10.99.0.2. This machine has fd99::1 and
   * 10.99.0.1.
   */
  const addNeighbour = async (): Promise<void> => {
    outside = join(files, "outside");
    writeFileSync(outside, "");
    await run("unshare", `--net=${outside}`, "true");
    const configure = [
      "link add up0 type veth peer name eth0 netns outside",
      "addr add 10.99.0.1/24 dev up0",
      "addr add fd99::1/64 dev up0 nodad",
      "link set up0 up",
    ];
    const anchor = Bun.spawn(["nsenter", `--net=${outside}`, "sleep", "1000"], {
      stdio: ["ignore", "ignore", "ignore"],
    });
    servers.push(anchor);
    await waitFor("the anchor is in its namespace", async () =>
      readlinkSync(`/proc/${anchor.pid}/ns/net`) === readlinkSync("/proc/thread-self/ns/net")
        ? undefined
        : true,
    );
    for (const line of configure) await run("ip", ...line.replace("outside", String(anchor.pid)).split(" "));
    for (const line of [
      "link set lo up",
      "addr add 10.99.0.2/24 dev eth0",
      "addr add fd99::2/64 dev eth0 nodad",
      "link set eth0 up",
    ])
      await run("nsenter", `--net=${outside}`, "ip", ...line.split(" "));
  };
  /** Serves the text `name` on all addresses of a namespace. */
  const serve = async (namespace: string, port: number, name: string): Promise<void> => {
    writeFileSync(join(files, `${name}.txt`), `${name}\n`);
    const command = ["busybox", "httpd", "-f", "-p", `[::]:${port}`, "-h", files];
    servers.push(
      Bun.spawn(["nsenter", `--net=${namespace}`, ...command], { stdio: ["ignore", "ignore", "ignore"] }),
    );
    await waitFor("the server responds", () =>
      fetchFrom(namespace, `http://127.0.0.1:${port}/${name}.txt`).then(
        () => true,
        () => undefined,
      ),
    );
  };
  const fetchFrom = async (namespace: string | undefined, url: string, seconds = 120): Promise<string> => {
    const enter = namespace === undefined ? [] : ["nsenter", `--net=${namespace}`];
    const wget = ["busybox", "wget", "-q", "-Y", "off", "-O", "-", url];
    return (await run(...enter, "timeout", String(seconds), ...wget)).trim();
  };
  const attach = (id: string, last: number, ports: readonly PortSpec[] = []): Promise<Endpoint> =>
    rig.fabric.attach({ id, owner: `shop/${id}`, ipv6: addressOf(last), ports });

  beforeEach(async () => {
    rig = await makeFabricRig();
    files = mkdtempSync(join(tmpdir(), "muster-net-"));
    outside = "";
  });
  afterEach(async () => {
    for (const server of servers.splice(0)) {
      server.kill("SIGKILL");
      await server.exited;
    }
    if (outside !== "") await run("umount", outside);
    rmSync(files, { recursive: true, force: true });
    await rig.dispose();
    expect(readFileSync("/proc/self/mounts", "utf8")).not.toContain(rig.options.statePath);
  });

  test("all allowed paths work over IPv4 and IPv6", async () => {
    await addNeighbour();
    const a = await attach("a", 1, [web]);
    const b = await attach("b", 2);
    await serve(a.networkNamespace, 80, "a");
    await serve(outside, 81, "world");
    const reached = async (from: string | undefined, url: string) =>
      expect(await fetchFrom(from, url)).toBe("a");
    // The replica's own address is reachable from its node and from another replica.
    for (const from of [undefined, b.networkNamespace]) {
      await reached(from, `http://[${a.ipv6}]/a.txt`);
      await reached(from, `http://${a.ipv4}/a.txt`);
    }
    // The published port is reachable from outside, the machine, another replica and the replica itself.
    for (const from of [outside, undefined, b.networkNamespace, a.networkNamespace]) {
      await reached(from, "http://10.99.0.1:18080/a.txt");
      await reached(from, "http://[fd99::1]:18080/a.txt");
    }
    await reached(undefined, "http://127.0.0.1:18080/a.txt");
    await reached(undefined, "http://[::1]:18080/a.txt");
    expect(await fetchFrom(a.networkNamespace, "http://10.99.0.2:81/world.txt")).toBe("world");
    expect(await fetchFrom(a.networkNamespace, "http://[fd99::2]:81/world.txt")).toBe("world");
  });

  test("a local port is reachable only from the node", async () => {
    await addNeighbour();
    const a = await attach("a", 1, [{ ...web, local: true }]);
    const b = await attach("b", 2);
    await serve(a.networkNamespace, 80, "a");
    for (const host of ["127.0.0.1", "[::1]"])
      expect(await fetchFrom(undefined, `http://${host}:18080/a.txt`)).toBe("a");
    const urls = ["http://10.99.0.1:18080/a.txt", "http://[fd99::1]:18080/a.txt"];
    const outcomes = await Promise.allSettled(
      [outside, b.networkNamespace].flatMap((from) =>
        urls.map((url) => fetchFrom(from, url, silenceSeconds)),
      ),
    );
    expect(outcomes.map(({ status }) => status)).toEqual(Array(4).fill("rejected"));
  });

  test("an unpublished port is unreachable, even if a neighbour adds a route", async () => {
    await addNeighbour();
    const a = await attach("a", 1);
    await serve(a.networkNamespace, 80, "a");
    await run("nsenter", `--net=${outside}`, "ip", "route", "add", `${a.ipv4}/32`, "via", "10.99.0.1");
    await run("nsenter", `--net=${outside}`, "ip", "route", "add", `${a.ipv6}/128`, "via", "fd99::1");
    const urls = [`http://${a.ipv4}/a.txt`, `http://[${a.ipv6}]/a.txt`];
    const outcomes = await Promise.allSettled(urls.map((url) => fetchFrom(outside, url, silenceSeconds)));
    expect(outcomes.map((outcome) => outcome.status)).toEqual(["rejected", "rejected"]);
  });

  test("detach removes the link, routes, namespace and port", async () => {
    const a = await attach("a", 1, [web]);
    const server = Bun.spawn(["nsenter", `--net=${a.networkNamespace}`, "sleep", "1000"]);
    servers.push(server);
    // A lingering process keeps the namespace alive, but its link must still be removed.
    await rig.fabric.detach("a");
    expect(await run("ip", "-o", "link")).not.toContain(interfacePrefix);
    expect(await run("ip", "-o", "route")).toBe("");
    expect(await run("ip", "-6", "-o", "route", "show", "table", "all")).not.toContain("fd12:");
    expect(await run("nft", "list", "tables")).toBe("");
  });

  test("after a reboot, an endpoint is recreated with the same addresses", async () => {
    const before = await attach("a", 1, [web]);
    await rig.losePower();
    const next = rig.open();
    expect(await next.attach({ id: "a", owner: "shop/a", ipv6: addressOf(1), ports: [web] })).toEqual(before);
    await serve(before.networkNamespace, 80, "a");
    expect(await fetchFrom(undefined, "http://127.0.0.1:18080/a.txt")).toBe("a");
  });

  test("after a reboot, lost endpoints are not listed", async () => {
    await attach("a", 1, [web]);
    await rig.losePower();
    expect(await rig.open().list()).toEqual([]);
  });

  test("a failed attach leaves nothing behind", async () => {
    await attach("a", 1);
    // The attach fails because the kernel rejects a multicast address on a link.
    const outcome = await rig.fabric
      .attach({ id: "bad", owner: "shop/bad", ipv6: "ff02::1", ports: [web] })
      .then(
        () => "attached",
        () => "refused",
      );
    expect(outcome).toBe("refused");
    expect((await rig.fabric.list()).map(({ id }) => id)).toEqual(["a"]);
    expect((await run("ip", "-o", "link")).split(interfacePrefix).length).toBe(2);
    expect(await rig.fabric.portHolder({ port: 18080, protocol: "tcp" })).toBeUndefined();
  });

  test("listening ports are reported with their reachable address families", async () => {
    const { networkNamespace } = await attach("a", 1);
    const sockets = [
      "['0.0.0.0', 80], ['::', 81], ['::', 82, true], ['127.0.0.1', 83], ['::1', 84], ['::ffff:10.0.0.1', 85]",
      "([host, port, ipv6Only = false]) => require('net').createServer().listen({ host, port, ipv6Only })",
    ];
    const script = `[${sockets[0]}].map(${sockets[1]}).at(-1).on('error', () => {})`;
    servers.push(Bun.spawn(["nsenter", `--net=${networkNamespace}`, process.execPath, "--eval", script]));
    const seen = await waitFor("all sockets listen", async () => {
      const listeners = await rig.fabric.listeners("a");
      return listeners.length === 3 ? listeners : undefined;
    });
    expect(seen.toSorted((a, b) => a.port - b.port)).toEqual([
      { port: 80, protocol: "tcp", families: ["ipv4"] },
      { port: 81, protocol: "tcp", families: ["ipv4", "ipv6"] },
      { port: 82, protocol: "tcp", families: ["ipv6"] },
    ]);
    expect(await rig.fabric.listeners("nobody")).toEqual([]);
    expect(await rig.fabric.families("a")).toEqual(["ipv4", "ipv6"]);
    await run(
      "nsenter",
      `--net=${networkNamespace}`,
      "sh",
      "-c",
      "echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6",
    );
    expect(await rig.fabric.families("a")).toEqual(["ipv4"]);
    expect(await rig.fabric.families("nobody")).toEqual([]);
  });

  test("a port's owner is identified by program and PID", async () => {
    const server = Bun.listen({ hostname: "::", port: 18090, socket: { data: () => {} } });
    expect(await rig.fabric.portHolder({ port: 18090, protocol: "tcp" })).toContain(`pid ${process.pid}`);
    // A host program is also reported if a replica published the port first.
    server.stop(true);
    expect(await rig.fabric.portHolder({ port: 18090, protocol: "tcp" })).toBeUndefined();
    await attach("a", 1, [{ ...web, published: 18090 }]);
    expect(await rig.fabric.portHolder({ port: 18090, protocol: "tcp" })).toBe("shop/a");
    const late = Bun.listen({ hostname: "::", port: 18090, socket: { data: () => {} } });
    expect(await rig.fabric.portHolder({ port: 18090, protocol: "tcp" })).toContain(`pid ${process.pid}`);
    late.stop(true);
  });
});
