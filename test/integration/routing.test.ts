/** Tests of adding, listing and deleting addresses, routes and rules in the real kernel. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { NetlinkSocket } from "../../src/linux/network/netlink.ts";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import {
  addAddress,
  addRoute,
  addRule,
  deleteListedRoute,
  deleteRoute,
  deleteRule,
  addIfMissing,
  isOurs,
  listAddresses,
  listedKey,
  listRoutes,
  listRules,
  replaceRoute,
  parseRoute,
  routeKey,
  type Route,
} from "../../src/linux/network/routing.ts";
import { enterFreshNetwork, run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

describe.if(canRun("routing", networkPrograms))("routing", () => {
  let leave: () => void;
  const libc = openNetworkCalls();
  let socket: NetlinkSocket;
  let link = 0;

  beforeEach(async () => {
    leave = await enterFreshNetwork();
    await run("ip", "link", "add", "one", "type", "veth", "peer", "name", "two");
    for (const name of ["one", "two"]) await run("ip", "link", "set", name, "up");
    socket = new NetlinkSocket(libc);
    link = socket.link("one")?.index ?? 0;
    addAddress(socket, { address: "fe80::7/64", link });
    addAddress(socket, { address: "10.1.0.1/32", link });
  });
  afterEach(() => {
    socket.close();
    leave();
  });

  const routes = (): readonly Route[] => [
    { to: "10.2.0.0/23", link, via: "fe80::9", source: "10.1.0.1" },
    { to: "10.3.0.1/32", link, metric: 7 },
    { to: "0.0.0.0/0", link, via: "10.9.9.9", isOnLink: true, table: 1_000 },
    { to: "169.254.1.1/32", link, type: "local" },
    { to: "fd12::/32", link, via: "fe80::9", metric: 2_048 },
    { to: "::/0", link, via: "fe80::9", table: 101 },
    { to: "::1/128", link, type: "local", metric: 4_096 },
  ];

  test("an added route is found by its key and can be deleted", async () => {
    const known = () =>
      new Set([4, 6].flatMap((version) => listRoutes(socket, version === 4 ? 4 : 6).map(listedKey)));
    for (const route of routes()) {
      expect(known().has(routeKey(route))).toBeFalse();
      addRoute(socket, route);
      replaceRoute(socket, route);
      expect(known().has(routeKey(route))).toBeTrue();
    }
    expect(await run("ip", "route")).toContain(
      "10.2.0.0/23 via inet6 fe80::9 dev one proto static src 10.1.0.1",
    );
    for (const route of routes()) {
      deleteRoute(socket, route);
      deleteRoute(socket, route);
    }
    // The kernel may add routes of its own meanwhile.
    expect(routes().filter((route) => known().has(routeKey(route)))).toEqual([]);
  });

  test("routes can be listed per link, and deleted as listed", async () => {
    for (const route of routes()) addRoute(socket, route);
    socket.enableStrictCheck();
    for (const version of [4, 6] as const) {
      const wanted = routes().filter(({ to }) => to.includes(":") === (version === 6));
      const ours = () => listRoutes(socket, version, link).filter(isOurs);
      expect(ours().map(listedKey).toSorted()).toEqual(wanted.map(routeKey).toSorted());
      expect(listRoutes(socket, version, link + 1_000)).toEqual([]);
      for (const listed of ours()) deleteListedRoute(socket, listed);
      expect(ours()).toEqual([]);
    }
  });

  test("a route added by another program can be read and deleted", async () => {
    await run("ip", "address", "add", "fd34:0:0:0::1/64", "dev", "one");
    await run("ip", "route", "add", "10.4.0.0/24", "dev", "one", "table", "1000");
    expect(listAddresses(socket)).toContainEqual({ address: "fd34::1/64", link });
    const made = () => listRoutes(socket, 4).flatMap((listed) => parseRoute(listed) ?? []);
    expect(made()).toEqual([{ to: "10.4.0.0/24", link, table: 1_000, metric: 0 }]);
    for (const route of made()) deleteRoute(socket, route);
    expect(made()).toEqual([]);
  });

  test("adding and deleting a rule are idempotent", async () => {
    for (const version of [4, 6] as const) {
      const rule = { version, preference: 100, mark: 0x100, table: 1_000 };
      const list = () => run("ip", `-${version}`, "rule");
      const before = await list();
      expect([addIfMissing(() => addRule(socket, rule)), addIfMissing(() => addRule(socket, rule))]).toEqual([
        true,
        false,
      ]);
      expect(await list()).toContain("from all fwmark 0x100/0x100 lookup 1000");
      expect(listRules(socket, version)).toContainEqual({ ...rule, mask: 0x100 });
      deleteRule(socket, rule);
      deleteRule(socket, rule);
      expect(await list()).toBe(before);
    }
  });
});
